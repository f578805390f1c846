//! `ferrymq`: the operator, the broker, and what people type, in one binary. Under the name `kubectl-mq` it is a plugin of
//! kubectl, and nothing else.

use std::{
    convert::Infallible,
    env,
    io::IsTerminal,
    path::{Path, PathBuf},
    pin::pin,
    process::ExitCode,
    sync::mpsc,
    thread,
    time::Duration,
};

use anyhow::{Context, anyhow, ensure};
use clap::{Parser, Subcommand};
use ferrymq_admin_api::Configuration;
use ferrymq_allocator::{Allocator, Purger};
use ferrymq_cli::{
    ctl::{self, CtlError},
    dev::asked_to_stop,
    mq,
};
use tokio::runtime::Builder;

mod launch;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// How often a broker gives back the memory that it has freed.
const PURGE_EVERY: Duration = Duration::from_millis(250);

/// Message queues for Kubernetes.
#[derive(Parser)]
#[command(name = "ferrymq", version, about, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs the operator; the chart sets its environment.
    Operator,
    /// Runs one broker; the operator writes its configuration.
    Broker {
        /// The configuration, as JSON.
        #[arg(long, default_value = "/etc/ferrymq/broker.json")]
        config: PathBuf,
    },
    /// Runs a whole cluster on this machine, from the same YAML as on Kubernetes.
    Dev(ferrymq_cli::dev::Arguments),
    /// Asks a broker, or tells it something; or looks at the data of one that does not run.
    Ctl(ctl::Arguments),
    /// Measures how fast a broker is: FerryMQ, or another that speaks AMQP 0-9-1.
    Bench(ferrymq_bench::Arguments),
    /// Prints the custom resource definitions.
    Crds,
}

fn main() -> ExitCode {
    let called = env::args_os().next().unwrap_or_default();
    if Path::new(&called).file_name().is_some_and(|name| name == mq::PROGRAM) {
        return plugin();
    }
    let arguments = Arguments::parse();
    log(&arguments.command);
    ferrymq_tls::install();
    #[cfg(target_os = "linux")]
    without_huge_pages();
    match run(arguments.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("ferrymq: {error:#}");
            error.downcast_ref().map_or(ExitCode::FAILURE, |error: &CtlError| error.exit_code().into())
        }
    }
}

/// Where a machine gives them to all, memory is resident 2 MiB at a time, and what is given back is filled up again.
#[cfg(target_os = "linux")]
fn without_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::info!(%error, "transparent huge pages cannot be turned off: more memory may be resident");
    }
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    let (mut one_thread, mut threads) = (Builder::new_current_thread(), Builder::new_multi_thread());
    match command {
        // It waits for others most of the time; a thread more is memory more.
        Command::Operator => {
            on(&mut one_thread, ferrymq_operator::run(ferrymq_operator::Settings::from_environment()?))??;
        }
        Command::Broker { config } => {
            let configuration = ferrymq_server::read_configuration(&config)?;
            on(threads.worker_threads(ferrymq_server::worker_threads(&configuration)), broker(configuration))??;
        }
        Command::Dev(arguments) => on(&mut threads, async {
            ferrymq_cli::dev::run(&arguments, &launch::InThisProcess, asked_to_stop(), &mut std::io::stdout()).await
        })??,
        Command::Ctl(arguments) => {
            // Before the runtime ends, which waits for a lookup that hangs.
            let answer =
                on(&mut threads, async { ctl::run(&arguments).await.inspect(|answer| print!("{}", answer.text)) })??;
            return Ok(answer.exit_code.into());
        }
        // It shares its machine with what it measures, and costs the least on one thread.
        Command::Bench(arguments) => on(&mut one_thread, async {
            ferrymq_bench::run(&arguments, asked_to_stop(), &mut std::io::stdout(), &mut std::io::stderr()).await
        })??,
        Command::Crds => print!("{}", ferrymq_api::crds_yaml()?),
    }
    Ok(ExitCode::SUCCESS)
}

/// Does this on such a runtime, which ends with it.
fn on<T>(runtime: &mut Builder, work: impl Future<Output = T>) -> std::io::Result<T> {
    Ok(runtime.enable_all().build()?.block_on(work))
}

/// What `kubectl mq` runs.
fn plugin() -> ExitCode {
    let arguments = mq::Arguments::parse();
    let done = on(&mut Builder::new_current_thread(), async {
        let mut out = std::io::stdout();
        let terminal = out.is_terminal();
        tokio::select! {
            done = mq::run(&arguments, &mut out, terminal) => done.map_err(anyhow::Error::from),
            () = asked_to_stop() => Ok(mq::Ended::Well),
        }
    });
    match done.unwrap_or_else(|error| Err(error.into())) {
        Ok(mq::Ended::Well) => ExitCode::SUCCESS,
        Ok(mq::Ended::Stalled) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("kubectl mq: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn broker(configuration: Configuration) -> anyhow::Result<()> {
    // A copy has the token and the identity of its original, and would take that one's place at all other brokers.
    if let Ok(namespace) = env::var("FERRYMQ_POD_NAMESPACE") {
        ensure!(
            configuration.is_of_namespace(&namespace),
            "this pod is in namespace {namespace}, and is a copy of a broker at {}; it does not start, as it would disturb \
             that cluster. Copy a cluster by a restore of its backup (spec.restoreFrom)",
            configuration.peer_address
        );
    }
    let name = env::var("FERRYMQ_NODE_NAME").context("FERRYMQ_NODE_NAME is not set: it is the pod's name")?;
    let ordinal = name.rsplit('-').next().and_then(|ordinal| ordinal.parse().ok());
    let ordinal = ordinal.with_context(|| format!("FERRYMQ_NODE_NAME is '{name}', which does not end in a number"))?;
    let zone = env::var("FERRYMQ_ZONE").ok().filter(|zone| !zone.is_empty());
    let mut stop = pin!(asked_to_stop());
    // Not dropped half done, while tasks that it has spawned go on.
    let mut start = ferrymq_server::start(configuration, ordinal, zone);
    let running = tokio::select! {
        // It listens first: the first process of a container gets no signal that it does not listen for.
        biased;
        () = &mut stop => {
            tracing::info!("was asked to stop before it had started");
            // To return would be to wait for the thread that opens the journal. It has no clients to let go yet.
            std::process::exit(0)
        }
        started = &mut start => started?,
    };
    running.keep_data_locked();
    running.when_it_hangs(|reason| {
        // The log may be on that disk, too.
        wait_a_moment_for(move || eprintln!("ferrymq: cannot go on: {reason}"));
        // To return would be to wait for the threads that the disk holds. All that was confirmed is synced.
        std::process::exit(1)
    });
    let ended = tokio::select! {
        () = stop => running.stop_unless_it_fails().await,
        // Nothing can be promised any more: the next start reads what is on the disk.
        reason = running.failed() => Err(reason),
        never = purge(&running) => match never {},
    };
    ended.map_err(|reason| anyhow!("cannot go on: {reason}"))
}

/// Does what may never end, and waits for that for a second at most.
fn wait_a_moment_for(work: impl FnOnce() + Send + 'static) {
    let (under_way, ended) = mpsc::channel::<Infallible>();
    // Without a thread it is not done, and not waited for.
    let _ = thread::Builder::new().spawn(move || {
        work();
        drop(under_way);
    });
    let _ = ended.recv_timeout(Duration::from_secs(1));
}

async fn purge(running: &ferrymq_server::Running) -> Infallible {
    let purger = Purger::default();
    loop {
        purger.purge(running.is_thrifty());
        tokio::time::sleep(PURGE_EVERY).await;
    }
}

fn log(command: &Command) {
    match command {
        Command::Broker { .. } => ferrymq_log::start_for_service("ferrymq", env::var("FERRYMQ_NODE_NAME").ok()),
        Command::Operator => ferrymq_log::start_for_service("ferrymq-operator", env::var("POD_NAME").ok()),
        _ => ferrymq_log::start_for_command(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_words_are_waited_for_but_not_for_ever() {
        let (say, said) = mpsc::channel();
        wait_a_moment_for(move || say.send("the disk hangs").unwrap());
        assert_eq!(said.try_recv(), Ok("the disk hangs"));
        let (log, room) = mpsc::channel::<()>();
        wait_a_moment_for(move || room.recv_timeout(Duration::from_secs(30)).unwrap_or_default());
        assert!(log.send(()).is_ok(), "it was waited for until it gave up");
    }
}
