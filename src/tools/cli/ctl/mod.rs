//! `ferrymq ctl`: calls a broker's admin API and prints the response for people. It also inspects a stopped broker's
//! data, inspects or restores an archive, and imports from RabbitMQ.
//!
//! | file | what is in it |
//! |---|---|
//! | `arguments.rs` | what is typed |
//! | `target.rs` | which broker is meant, and its token |
//! | `print.rs` | answers as tables |
//! | `virtual_hosts.rs`, `policies.rs` | what `ctl vhost` and `ctl policy` do |
//! | `drain.rs` | what `ctl drain` and `ctl remove` do |
//! | `give_up.rs` | what `ctl give-up` does |
//! | `recover.rs` | what `ctl recover` does |
//! | `journal.rs` | what `ctl journal` does |
//! | `backup/` | what `ctl backup` does, which asks an archive |
//! | `restore/` | what `ctl restore` does, which runs a broker for it |
//! | `import/` | what `ctl import` does |

mod arguments;
mod backup;
mod drain;
mod give_up;
mod import;
mod journal;
mod policies;
mod print;
mod recover;
mod restore;
mod target;
mod virtual_hosts;

use ferrymq_admin_api::{CallError, Client, Formation, QueueLookup, Reason};
use futures::future::LocalBoxFuture;

pub use arguments::{Arguments, Command, Journal};
pub use backup::{ArchiveArguments, BackupArguments, BackupCommand, BackupError, Moment};
pub use import::{Hidden, ImportArguments, ImportError, Side};
pub use policies::{PolicyCommand, PolicyName};
pub use restore::{RestoreArguments, RestoreError};
pub use target::TargetError;
pub use virtual_hosts::HostCommand;

use crate::told::told;

/// Why a `ctl` command failed.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    /// The target broker cannot be determined.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// The call to the broker failed. The message includes the cause, because it is the last one that the user reads.
    #[error("{0}")]
    Call(String),
    /// The command is rejected as given.
    #[error("{0}")]
    Usage(String),
    /// The file with the formation cannot be read.
    #[error("cannot read the formation from {file}: {reason}")]
    Formation {
        /// The file.
        file: String,
        /// The cause.
        reason: String,
    },
    /// A broker's data cannot be inspected. The message includes the cause.
    #[error("{0}")]
    Look(String),
    /// An archive cannot be inspected.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The restore failed.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The import failed or is incomplete.
    #[error(transparent)]
    Import(#[from] ImportError),
}

impl CtlError {
    /// Returns the process exit code for this error.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            // For these commands, 1 means that a problem was found.
            Self::Look(_) | Self::Backup(_) => 2,
            Self::Restore(error) if !error.is_of_the_archive() => 2,
            _ => 1,
        }
    }
}

/// The result of a `ctl` command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The text to print.
    pub text: String,
    /// The process exit code: 0, unless the requested check or outcome does not hold.
    pub exit_code: u8,
}

impl From<String> for Answer {
    fn from(text: String) -> Self {
        Self { text, exit_code: 0 }
    }
}

impl From<CallError> for CtlError {
    fn from(error: CallError) -> Self {
        Self::Call(told(&error))
    }
}

/// Runs the command and returns its output.
///
/// # Errors
///
/// [`CtlError`].
pub fn run(arguments: &Arguments) -> LocalBoxFuture<'_, Result<Answer, CtlError>> {
    Box::pin(carry_out(arguments))
}

async fn carry_out(arguments: &Arguments) -> Result<Answer, CtlError> {
    let client = || target::client(arguments);
    Ok(match &arguments.command {
        Command::Node => print::node(&client()?.node().await?).into(),
        Command::Cluster => print::cluster(&client()?.cluster().await?).into(),
        Command::Topics => print::topics(&client()?.topics().await?.topics).into(),
        Command::Users => print::users(&client()?.users().await?).into(),
        Command::Queue { name, vhost } => {
            let lookup = QueueLookup { virtual_host: vhost.clone(), name: name.clone() };
            print::queue(client()?.queue(&lookup).await?).into()
        }
        Command::Vhost(command) => virtual_hosts::run(&client()?, command.clone()).await?.into(),
        Command::Policy(command) => policies::run(&client()?, command.clone()).await?.into(),
        Command::SafeToStop => {
            let safety = client()?.safe_to_stop().await?;
            Answer { text: print::safety(&safety), exit_code: u8::from(!safety.safe) }
        }
        Command::HandOver => hand_over(&client()?).await?.into(),
        Command::Drain { ordinal, undo, no_wait } => drain::run(&client()?, *ordinal, *undo, *no_wait).await?.into(),
        Command::Remove { ordinal } => drain::remove(&client()?, *ordinal, drain::LEAVES_WITHIN).await?.into(),
        Command::GiveUp { shard, yes, fingerprint } => {
            give_up::run(&client()?, *shard, *yes, fingerprint.clone()).await?.into()
        }
        Command::Recover { yes } => recover::run(&client()?, *yes).await?.into(),
        Command::Form { file } => form(&client()?, file).await?.into(),
        Command::Journal(command) => journal::run(command).await?,
        Command::Backup(arguments) => match &arguments.command {
            BackupCommand::Verify { backup: Some(backup), restore_in: Some(directory), archive } => {
                restore::drill(archive, backup, directory).await?
            }
            _ => backup::run(arguments).await?,
        },
        Command::Restore(arguments) => restore::run(arguments).await?,
        Command::Import(arguments) => import::run(arguments, arguments.with_admin.then(client).transpose()?).await?,
    })
}

/// Called before the pod stops. A node without a cluster has nothing to hand over, and may stop.
async fn hand_over(client: &Client) -> Result<String, CtlError> {
    match client.hand_over().await {
        Ok(()) => Ok("this broker has handed over all that another one can lead now\n".to_owned()),
        Err(error) if error.refusal().is_some_and(|refusal| refusal.reason == Reason::NotFormed) => {
            Ok("this broker belongs to no cluster: it leads nothing\n".to_owned())
        }
        Err(error) => Err(error.into()),
    }
}

async fn form(client: &Client, file: &str) -> Result<String, CtlError> {
    let wrong = |reason: String| CtlError::Formation { file: file.to_owned(), reason };
    let text = if file == "-" { std::io::read_to_string(std::io::stdin()) } else { std::fs::read_to_string(file) };
    let formation: Formation = serde_json::from_str(&text.map_err(|error| wrong(error.to_string()))?)
        .map_err(|error| wrong(error.to_string()))?;
    client.form(&formation).await?;
    Ok(format!("cluster {} is formed\n", formation.cluster_id))
}

#[cfg(test)]
mod tests;
