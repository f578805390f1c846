//! Checks all entries of a file, and then applies them.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
};

use ferrymq_overseer::{Access, Answer, Change, Destination, Error, Result, Scope};
use futures::{TryStreamExt, stream::FuturesUnordered};

use super::document::{Document, Item, Meaning, Section};

/// The number of entries that are applied at a time. Clients' own declarations must still get through.
const CONCURRENCY: usize = 16;
/// The most problems that are listed.
const MAX_LISTED: usize = 100;
/// The exchanges that every virtual host has.
const BUILT_IN: [&str; 5] = ["amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic"];
/// The beginnings of the arguments and policy keys that only tune how RabbitMQ stores a queue.
const TUNING: [&str; 7] =
    ["ha-", "queue-mode", "queue-version", "queue-leader-locator", "queue-master-locator", "max-in-memory-", "stream-"];

/// Something that entries refer to. Exchanges and queues have their virtual host first.
#[derive(PartialEq, Eq, Hash)]
pub(crate) enum Reference {
    VirtualHost(String),
    User(String),
    Exchange(String, String),
    Queue(String, String),
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::VirtualHost(name) => write!(f, "vhost '{name}'"),
            Self::User(name) => write!(f, "user '{name}'"),
            Self::Exchange(vhost, name) => write!(f, "exchange '{name}' in vhost '{vhost}'"),
            Self::Queue(vhost, name) => write!(f, "queue '{name}' in vhost '{vhost}'"),
        }
    }
}

/// The cluster that a file is imported into.
pub(crate) trait ImportTarget: Sync {
    fn validate(&self, change: &Change) -> Result<()>;
    fn has<'a>(&'a self, reference: &'a Reference) -> Answer<'a, bool>;
    fn store<'a>(&'a self, change: &'a Change) -> Answer<'a, ()>;
}

impl ImportTarget for Access {
    fn validate(&self, change: &Change) -> Result<()> {
        self.check(change)
    }

    fn has<'a>(&'a self, reference: &'a Reference) -> Answer<'a, bool> {
        Box::pin(async move {
            let found = match reference {
                Reference::VirtualHost(name) => self.virtual_hosts(&Scope::one(name)).await.map(|it| !it.is_empty()),
                Reference::User(name) => self.user(name).await.map(|_| true),
                Reference::Exchange(vhost, name) => self.exchange(vhost, name).await.map(|_| true),
                Reference::Queue(vhost, name) => {
                    self.named_queues(vhost, std::slice::from_ref(name)).await.map(|it| !it.is_empty())
                }
            };
            if matches!(found, Err(Error::NotFound(_))) { Ok(false) } else { found }
        })
    }

    fn store<'a>(&'a self, change: &'a Change) -> Answer<'a, ()> {
        Box::pin(async move { self.import(change).await.map(drop) })
    }
}

/// The entries that cannot be imported.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    pub(crate) count: usize,
    /// A sentence for each of the first ones.
    pub(crate) listed: Vec<String>,
}

impl Problems {
    fn add(&mut self, item: &Item<'_>, why: &str) {
        self.count += 1;
        if self.listed.len() < MAX_LISTED {
            self.listed.push(format!("{item}: {why:.700}"));
        }
    }

    fn refuse(&self, advice: &str) -> Result<()> {
        if self.count == 0 {
            return Ok(());
        }
        let more = if self.count > self.listed.len() { "\nand more" } else { "" };
        Err(Error::Invalid(format!("nothing was imported; {advice}:\n{}{more}", self.listed.join("\n"))))
    }
}

/// Imports a file, and returns what was skipped. Without `skip`, any problem refuses the whole file.
pub(crate) async fn run(target: &dyn ImportTarget, document: &Document<'_>, skip: bool) -> Result<Problems> {
    let mut checker = Checker { target, document, known: HashMap::new(), tuning: BTreeSet::new() };
    let (mut accepted, mut malformed, mut skipped) = (Vec::new(), Problems::default(), Problems::default());
    for item in &document.items {
        tokio::task::coop::consume_budget().await;
        match document.read(item) {
            Err(why) => malformed.add(item, &why.to_string()),
            Ok(Meaning::Unsupported(why)) => skipped.add(item, why),
            Ok(Meaning::Changes(changes)) => match checker.check(item, changes).await {
                Ok(()) => accepted.push(item),
                // Without it, its user could do more than the file allows.
                Err(Error::Invalid(why)) if item.section == Section::TopicPermissions => malformed.add(item, &why),
                Err(Error::Invalid(why) | Error::NotFound(why) | Error::Forbidden(why)) => skipped.add(item, &why),
                Err(unavailable) => return Err(unavailable),
            },
        }
        if malformed.count > MAX_LISTED || (!skip && skipped.count > MAX_LISTED) {
            break;
        }
    }
    malformed.refuse("correct these entries")?;
    if !skip {
        skipped.refuse("correct these entries, or add ?skip=unsupported to import the rest")?;
    }
    if !checker.tuning.is_empty() {
        tracing::info!(keys = ?checker.tuning, "imported definitions have settings that only tune RabbitMQ");
    }
    drop(checker);

    let (mut running, mut section) = (FuturesUnordered::new(), Section::VirtualHosts);
    for item in accepted {
        // Entries before the policies may change the same user or virtual host, so they go one by one.
        let room = if item.section == section && section >= Section::Policies { CONCURRENCY } else { 1 };
        while running.len() >= room {
            running.try_next().await?;
        }
        section = item.section;
        running.push(apply(target, document, item));
    }
    while running.try_next().await?.is_some() {}
    Ok(skipped)
}

async fn apply(target: &dyn ImportTarget, document: &Document<'_>, item: &Item<'_>) -> Result<()> {
    tokio::task::coop::consume_budget().await;
    let Meaning::Changes(changes) = document.read(item)? else { return Ok(()) };
    for change in &changes {
        target.store(change).await.map_err(|why| {
            let sentence = format!("{item}: {why}. A part of the file is imported; it is safe to import it again");
            if matches!(why, Error::Unavailable(_)) { Error::Unavailable(sentence) } else { Error::Invalid(sentence) }
        })?;
    }
    Ok(())
}

struct Checker<'a> {
    target: &'a dyn ImportTarget,
    document: &'a Document<'a>,
    /// What will exist, with the entry that declares it unless it was found in the cluster.
    known: HashMap<Reference, Option<&'a Item<'a>>>,
    tuning: BTreeSet<&'static str>,
}

impl<'a> Checker<'a> {
    async fn check(&mut self, item: &'a Item<'a>, changes: Vec<Change>) -> Result<()> {
        changes.iter().try_for_each(|change| self.target.validate(change))?;
        // The other changes are limits of the same user or virtual host.
        let Some(change) = changes.first() else { return Ok(()) };
        let (declared, needed) = references(change);
        for reference in needed {
            let is_built_in = matches!(&reference, Reference::Exchange(_, name) if BUILT_IN.contains(&name.as_str()));
            if !is_built_in && !self.known.contains_key(&reference) {
                if !self.target.has(&reference).await? {
                    return Err(Error::NotFound(format!("{reference} does not exist, and is not imported")));
                }
                self.known.insert(reference, None);
            }
        }
        self.note_tuning(change);
        let Some(declared) = declared else { return Ok(()) };
        match *self.known.entry(declared).or_insert(Some(item)) {
            Some(first) if !std::ptr::eq(first, item) && self.document.read(first)? != Meaning::Changes(changes) => {
                Err(Error::Invalid(format!("{first} declares it differently")))
            }
            _ => Ok(()),
        }
    }

    fn note_tuning(&mut self, change: &Change) {
        let table = match change {
            Change::DeclareQueue(queue) => &queue.arguments,
            Change::PutPolicy(policy) => &policy.definition,
            _ => return,
        };
        for key in table.keys() {
            self.tuning.extend(TUNING.into_iter().find(|start| key.trim_start_matches("x-").starts_with(start)));
        }
    }
}

/// Returns what a change declares, and what must exist before it.
fn references(change: &Change) -> (Option<Reference>, Vec<Reference>) {
    let host = |name: &str| Reference::VirtualHost(name.to_owned());
    let user = |name: &str| Reference::User(name.to_owned());
    let exchange = |vhost: &str, name: &str| Reference::Exchange(vhost.to_owned(), name.to_owned());
    let queue = |vhost: &str, name: &str| Reference::Queue(vhost.to_owned(), name.to_owned());
    match change {
        Change::PutVirtualHost { name, .. } => (Some(host(name)), Vec::new()),
        Change::PutUser { name, .. } => (Some(user(name)), Vec::new()),
        Change::SetHostLimit { vhost, .. } => (None, vec![host(vhost)]),
        Change::PutPermission { user: name, permission } => (None, vec![user(name), host(&permission.vhost)]),
        Change::PutTopicPermission { user: name, permission } => (None, vec![user(name), host(&permission.vhost)]),
        Change::PutPolicy(policy) => (None, vec![host(&policy.vhost)]),
        Change::DeclareExchange(it) => (Some(exchange(&it.vhost, &it.name)), vec![host(&it.vhost)]),
        Change::DeclareQueue(it) => (Some(queue(&it.vhost, &it.name)), vec![host(&it.vhost)]),
        Change::Bind(it) => {
            let destination = match &it.destination {
                Destination::Queue(name) => queue(&it.vhost, name),
                Destination::Exchange(name) => exchange(&it.vhost, name),
            };
            (None, vec![host(&it.vhost), exchange(&it.vhost, &it.source), destination])
        }
        _ => (None, Vec::new()),
    }
}
