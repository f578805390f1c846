//! `ferrymq ctl import`: copies definitions and messages of a running RabbitMQ into a running FerryMQ.
//!
//! ```text
//!   management API --definitions--> plan --declare--> FerryMQ
//!                                    |
//!                                    v  a queue at a time
//!   RabbitMQ --reader--> mover --writer--> FerryMQ
//!                          |
//!                          v
//!                        state, on the disk                       how far it is; `resume` goes on from it
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `arguments.rs`, `side.rs` | what is typed; where both sides are |
//! | `management.rs`, `definitions.rs` | what RabbitMQ says is declared |
//! | `plan.rs`, `rest.rs`, `declare.rs` | what is to be made of that, and what not; makes it |
//! | `topology.rs` | what routes to a queue, and where its dead letters go |
//! | `admin.rs` | sets the virtual host and its policies |
//! | `rules.rs`, `keepalive.rs` | keep the limits and times of a queue in FerryMQ from removing what is moved |
//! | `link.rs`, `links.rs` | connections, and the lock that goes with each |
//! | `totals.rs` | whether RabbitMQ has more than it counts |
//! | `reader.rs`, `writer.rs`, `window.rs` | reads slices of a queue; publishes them; how large they are |
//! | `message.rs`, `digest.rs` | a message as FerryMQ takes it; digests |
//! | `mover.rs` | moves the messages of a queue |
//! | `state.rs`, `resume.rs`, `walk.rs` | how far it is; what became of what was under way; what FerryMQ has |
//! | `progress.rs`, `report.rs` | what is told meanwhile, and at the end |
//!
//! Invariants: a message is acknowledged in RabbitMQ only after FerryMQ's confirm is recorded on disk; memory is
//! bounded by one slice; no password is printed.

mod admin;
mod arguments;
mod declare;
mod definitions;
mod digest;
mod error;
mod keepalive;
mod link;
mod links;
mod management;
mod message;
mod mover;
mod plan;
mod progress;
mod reader;
mod report;
mod rest;
mod resume;
mod rules;
mod side;
mod state;
mod topology;
mod totals;
mod walk;
mod window;
mod writer;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ferrymq_admin_api::Client;

pub use arguments::{Hidden, ImportArguments};
pub use error::ImportError;
pub use side::Side;

use self::{
    admin::AdminApi,
    link::{AmqpClient, Count},
    links::AmqpClients,
    management::Management,
    plan::{Left, NewQueue, Plan},
    progress::Progress,
    report::Row,
    rules::Rules,
    side::Endpoint,
    state::{Folder, Move, QueueProgress},
    totals::Totals,
    walk::{CUT_SHORT, NOT_READ, walk},
};
use super::Answer;

/// How long requeued messages may take to be ready again.
const COMING_BACK: Duration = Duration::from_secs(5);

/// The settings and resources for moving messages.
struct Errand {
    of: Move,
    folder: Folder,
    from: Endpoint,
    to: Endpoint,
    admin: Option<AdminApi>,
    window: u16,
    patience: Duration,
    verify: bool,
    despite_delivery_limit: bool,
    progress: Progress,
}

impl Errand {
    /// Returns the rules that a queue has in FerryMQ.
    async fn rules(&self, queue: &NewQueue) -> Result<Rules, ImportError> {
        let Some(admin) = &self.admin else { return Ok(Rules::new(queue, None)) };
        Ok(Rules::new(queue, Some(admin.attributes(&queue.name).await?)))
    }

    /// Returns the user that publishes to FerryMQ.
    fn user(&self) -> &str {
        self.to.user()
    }
}

/// Runs the import and returns its output. The exit code is 1 if FerryMQ does not have the expected messages, a move
/// needs another run, a copy is cut short, a message is unreadable or refused, or RabbitMQ may have more messages than
/// it counts.
///
/// # Errors
///
/// [`ImportError`].
pub(super) async fn run(arguments: &ImportArguments, admin: Option<Client>) -> Result<Answer, ImportError> {
    let from = Endpoint::new(Side::RabbitMq, &arguments.from, arguments.from_password_file.as_deref())?;
    let to = Endpoint::new(Side::FerryMq, &arguments.to, arguments.to_password_file.as_deref())?;
    let base = arguments.from_management.clone().unwrap_or_else(|| from.management());
    let management = Management::new(&base, &from, arguments.from_management_ca_file.as_deref())?;
    let definitions = management.definitions(from.virtual_host()).await?;
    if let Some(name) =
        arguments.queues.iter().find(|name| !definitions.queues.iter().any(|queue| queue.name == **name))
    {
        return Err(ImportError::NoQueue { name: name.clone(), virtual_host: from.virtual_host().to_owned() });
    }
    let mut plan = plan::plan(&definitions, &arguments.queues);
    rest::plan_host(&definitions, to.virtual_host(), admin.is_some(), &mut plan);
    rest::plan_policies(&definitions, admin.is_some(), &mut plan);
    if arguments.queues.is_empty() {
        rest::leave_users(&definitions, to.virtual_host(), &mut plan);
    }
    if admin.is_none() {
        let why = "those that Topics and policies give queues in FerryMQ are not seen, and can drop messages; give --with-admin";
        plan.leave("limits", "", why);
    }
    let warning = rest::leave_virtual_host(from.virtual_host(), to.virtual_host(), &mut plan);
    if arguments.dry_run {
        return Ok(report::plan(&plan).into());
    }
    let errand = Errand {
        of: Move::new(from.to_string(), to.to_string(), arguments.copy),
        folder: Folder::open(&arguments.state)?,
        admin: admin.map(|client| AdminApi { client, host: to.virtual_host().to_owned() }),
        from,
        to,
        window: arguments.window,
        patience: Duration::from_secs(arguments.patience),
        verify: arguments.verify,
        despite_delivery_limit: arguments.despite_delivery_limit,
        progress: Progress::start(),
    };
    if let Some(warning) = warning {
        errand.progress.say(&warning);
    }
    let mut links = AmqpClients::default();
    let _keepalive = [&errand.from, &errand.to].map(|side| keepalive::start(side, errand.patience, &plan));
    define(&errand, &mut links, &mut plan).await?;
    if arguments.definitions_only {
        links.forget().await;
        return Ok(report::plan(&plan).into());
    }
    let mut totals = Totals::new(management, errand.from.virtual_host());
    let (rows, unread) = messages(&errand, &mut links, &mut totals, &mut plan, arguments.queues.is_empty()).await?;
    let is_all_read = unread.is_empty();
    plan.left.extend(unread);
    links.forget().await;
    let text = format!("{}\n{}", report::left(&plan), report::queues(&rows));
    let is_well = is_all_read && report::is_well(&plan, &rows, arguments.copy);
    Ok(Answer { text, exit_code: u8::from(!is_well) })
}

/// Connects and creates everything in `plan`, so that dead-letter routes exist before any message is moved.
async fn define(errand: &Errand, links: &mut AmqpClients, plan: &mut Plan) -> Result<(), ImportError> {
    let Some(admin) = &errand.admin else {
        links.open(errand).await?;
        return declare::declare(links.both()?.1, plan).await;
    };
    admin.create_host().await?;
    links.open(errand).await?;
    admin.put_policies(plan).await?;
    declare::declare(links.both()?.1, plan).await?;
    admin.put_settings(plan).await?;
    let unguarded = admin.unguarded_queues(plan).await?;
    // At once as well: no report is printed where a queue fails.
    unguarded.iter().for_each(|left| errand.progress.say(&left.why));
    plan.left.extend(unguarded);
    Ok(())
}

/// Moves the messages. Returns rows for the queues that were read to the end, and notes on the others. If `plan` covers
/// the whole virtual host, records in it the queues that have messages and were not moved.
async fn messages(
    errand: &Errand,
    links: &mut AmqpClients,
    totals: &mut Totals,
    plan: &mut Plan,
    is_whole: bool,
) -> Result<(Vec<Row>, Vec<Left>), ImportError> {
    let (mut done, mut unread) = (Vec::new(), Vec::new());
    for queue in plan.queues.iter().filter(|queue| queue.has_messages) {
        let mut reached = match mover::run(errand, links, totals, queue).await {
            Err(
                error @ (ImportError::Unreadable { .. } | ImportError::Unfit { .. } | ImportError::WouldDrop { .. }),
            ) => {
                // Also print it now, because no report is printed if another queue fails.
                let why = error.to_string();
                errand.progress.say(&why);
                unread.push(Left { kind: "messages", name: queue.name.clone(), why });
                // Closing the connection, which may have ended already, makes RabbitMQ requeue the messages read in
                // that slice.
                links.forget().await;
                links.open(errand).await?;
                continue;
            }
            reached => reached?,
        };
        let (_, to) = links.both()?;
        let now = all_there(to, &reached.queue, reached.there_before + reached.moved).await?;
        let verified = if errand.verify { Some(verify(errand, to, queue, &mut reached, now).await?) } else { None };
        done.push((reached, now, verified));
    }
    let (from, _) = links.both()?;
    // Upstream first: a message that expires meanwhile is counted where it waited, or else where it went.
    let upstream = if is_whole { totals.unplanned(from, plan).await? } else { Vec::new() };
    // Count only now: a moved queue can get more messages while others are moved, even without clients, as dead
    // letters.
    let mut rows = Vec::new();
    for (reached, now, verified) in done {
        let left = still_there(from, &reached).await?;
        let file = errand.folder.file(&reached.queue);
        rows.push(Row { reached, file, left, total: None, now, verified });
    }
    totals.compare(from, &mut rows).await?;
    if is_whole {
        // Check again: the comparison may have taken long, and queues can be declared or filled meanwhile. Each is
        // reported once.
        let missed: BTreeMap<_, _> = upstream.into_iter().chain(totals.unplanned(from, plan).await?).collect();
        for (name, why) in missed {
            plan.miss(&name, why);
        }
    }
    Ok((rows, unread))
}

/// Returns a queue's count in RabbitMQ, once it has requeued a copy's messages or removed a move's consumers.
async fn still_there(from: &AmqpClient, reached: &QueueProgress) -> Result<Count, ImportError> {
    let (copy, moved) = (reached.of.copy, reached.moved);
    count_when(from, &reached.queue, move |now| if copy { now.messages >= moved } else { now.consumers == 0 }).await
}

/// Returns the count of `queue` in FerryMQ once it reaches `expected`, or at once if the queue has consumers.
async fn all_there(to: &AmqpClient, queue: &str, expected: u64) -> Result<Count, ImportError> {
    count_when(to, queue, move |now| now.messages >= expected || now.consumers > 0).await
}

/// Returns the count of `queue` once `is_expected` holds or [`COMING_BACK`] has passed. Requeued messages take a moment
/// to reappear, and the broker that answers may lag slightly behind the queue's leader.
async fn count_when(link: &AmqpClient, queue: &str, is_expected: impl Fn(Count) -> bool) -> Result<Count, ImportError> {
    let (channel, began) = (link.channel().await?, Instant::now());
    loop {
        let now = link.count(&channel, queue).await?;
        if is_expected(now) || began.elapsed() >= COMING_BACK {
            return Ok(now);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Verifies the queue's messages in FerryMQ. Returns the problem, or an empty string if there is none.
async fn verify(
    errand: &Errand,
    to: &AmqpClient,
    queue: &NewQueue,
    reached: &mut QueueProgress,
    now: Count,
) -> Result<String, ImportError> {
    if now.consumers > 0 {
        let consumers = now.consumers;
        return Ok(format!(
            "it has {consumers} consumers in FerryMQ, who take what is to be read; stop them, and run this again"
        ));
    }
    let expected = reached.there_before + reached.moved;
    if now.messages < expected {
        return Ok(format!(
            "FerryMQ has {} messages of it, and not {expected}; were some consumed, or have they expired?",
            now.messages
        ));
    }
    let Some(found) = walk(errand, to, reached, &errand.rules(queue).await?, 0).await? else {
        return Ok(format!("it {NOT_READ}; do without --verify"));
    };
    // Wait for the requeued messages, so that nobody sees them missing.
    all_there(to, &reached.queue, expected).await?;
    if found.holds(reached) {
        return Ok(String::new());
    }
    if found.messages < expected {
        return Ok(format!(
            "it could not be read to its end, but only {} of {expected} messages. {CUT_SHORT}; unless something was \
             consumed meanwhile, raise that mark and run this again, or do without --verify",
            found.messages
        ));
    }
    Ok(format!(
        "what FerryMQ has behind the first {} messages has the digest {}, and what was read from RabbitMQ {}; was something \
         published, consumed, dead-lettered or doubled meanwhile, or do priorities give another order?",
        reached.there_before,
        found.digest.short(),
        reached.digest.short()
    ))
}
