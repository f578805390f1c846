//! Messages of restored logs that are older by now than their retention.

use ferrymq_queue::QueueId;

use crate::{archiving::Backups, shard::Replica};

/// How many of a shard's logs the warning lists by name.
const NAMED: usize = 5;
/// The prefix of the warning. The catalogue stores the warning among the shards' problems, where the prefix identifies
/// it.
const OVERDUE: &str = "messages are restored that are older than their retention";

/// Whether `told` reports only overdue messages, so that the shard is neither incomplete nor blocked. Omissions are
/// always reported before them.
pub(crate) fn is_only_overdue(told: &str) -> bool {
    told.starts_with(OVERDUE)
}

impl Backups {
    /// Returns a warning about the overdue messages of a shard that was just restored, if it has any.
    pub(super) fn overdue_in(&self, replica: &Replica) -> Option<String> {
        let logs = self.catalogue.read(|catalogue| {
            let queues = catalogue.queues_of_shard(replica.group.id()).into_iter().filter_map(QueueId::new);
            let logs = queues.filter_map(|id| {
                let (age, (host, name, _)) = (catalogue.log(id)?.age?, catalogue.queue_by_id(id)?);
                Some((id, age, format!("'{name}' in vhost '{host}'")))
            });
            logs.collect::<Vec<_>>()
        });
        let (logs, now) = (logs.ok()?, replica.group.time());
        let mut overdue: Vec<String> = Vec::new();
        for (id, age, name) in logs {
            let state = replica.group.machine();
            let Some(log) = state.machine().queue(id) else { continue };
            let Some((upto, _)) = log.surplus(now, Some(now.saturating_sub(age)), None, usize::MAX) else { continue };
            overdue.push(format!("{} of {} in {name}", log.len_upto(upto), log.len()));
        }
        if overdue.is_empty() {
            return None;
        }
        let more = overdue.len().saturating_sub(NAMED);
        overdue.truncate(NAMED);
        if more > 0 {
            overdue.push(format!("and some in {more} more logs"));
        }
        Some(format!(
            "{OVERDUE}, and go once something is published to their log, or the brokers run without spec.restoreFrom: {}",
            overdue.join(", ")
        ))
    }
}
