//! The final report of an import.

use std::path::PathBuf;

use super::{
    link::Count,
    plan::{Left, Plan},
    rest,
    state::QueueProgress,
};
use crate::{
    ctl::policies,
    table::{Table, pairs},
};

/// A note on what is neither imported nor listed individually.
const NOT_LOOKED_AT: &str =
    "not looked at: shovels and federation (rabbitmqctl list_parameters -p VHOST); with --queue, users\n";

/// AMQP does not show who owns a queue, and a `Topic` may be created later.
const BINDINGS_OF_TOPICS: &str = "bindings: where a Topic has both the exchange and the queue, it removes those whose keys are \
                                  not in its `routingKeys`, and the queue gets no more by them; name every key there\n";

/// Declaring a partition succeeds with any retention, and AMQP does not show which one it has.
const STREAMS_OF_TOPICS: &str = "streams: one that is there as a partition keeps the `retention` of its Topic, whatever it had in \
                                 RabbitMQ; compare the two\n";

/// A queue whose messages were moved.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) reached: QueueProgress,
    /// The progress file.
    pub(super) file: PathBuf,
    /// What RabbitMQ still has. Messages that its consumers hold are not counted.
    pub(super) left: Count,
    /// The message count from RabbitMQ's management API, including unsettled messages; `None` if it reports none.
    pub(super) total: Option<u64>,
    /// What FerryMQ has.
    pub(super) now: Count,
    /// The problem that verification found, or an empty string; `None` if the queue was not verified.
    pub(super) verified: Option<String>,
}

impl Row {
    /// Returns whether RabbitMQ may have more than `left`. That does not matter if a move has to run again anyway.
    pub(super) fn is_in_doubt(&self) -> bool {
        (self.reached.of.copy || self.left == Count::NOTHING)
            && self.total.is_none_or(|total| total > self.left.messages)
    }

    /// Returns whether a copy ended before its goal although RabbitMQ has more messages than were copied. A quorum
    /// queue's leader reports none as ready once it has sent the last ones, and these may arrive after the reader stops
    /// waiting.
    fn is_cut_short(&self) -> bool {
        self.reached.of.copy && self.reached.moved < self.reached.goal && self.left.messages > self.reached.moved
    }
}

/// Formats what the plan creates.
pub(super) fn plan(plan: &Plan) -> String {
    let mut table = Table::new(["KIND", "NAME", "AS"]);
    if let Some(host) = &plan.host {
        table.row(["vhost".to_owned(), host.name.clone(), rest::settings(host)]);
    }
    for policy in &plan.policies {
        let gives = format!("'{}' {}", policy.pattern, policies::settings(policy));
        table.row(["policy".to_owned(), policy.name.clone(), gives]);
    }
    for exchange in &plan.exchanges {
        let kind = format!("{} {}", exchange.kind, pairs(&exchange.arguments));
        table.row(["exchange".to_owned(), exchange.name.clone(), kind]);
    }
    for queue in &plan.queues {
        let kind = queue.arguments.get("x-queue-type").and_then(|kind| kind.as_str()).unwrap_or("classic");
        let others = pairs(queue.arguments.iter().filter(|(key, _)| *key != "x-queue-type"));
        table.row(["queue".to_owned(), queue.name.clone(), format!("{kind} {others}")]);
    }
    for binding in &plan.bindings {
        let name = format!("{} -> {}", binding.exchange, binding.destination);
        table.row(["binding".to_owned(), name, format!("'{}' {}", binding.routing_key, pairs(&binding.arguments))]);
    }
    format!("carried over:\n{table}\n{}", left(plan))
}

/// Formats what is not imported, or may not last.
pub(super) fn left(plan: &Plan) -> String {
    let of_bindings = if plan.bindings.is_empty() { "" } else { BINDINGS_OF_TOPICS };
    let mut kinds = plan.queues.iter().filter_map(|queue| queue.arguments.get("x-queue-type")?.as_str());
    let of_streams = if kinds.any(|kind| kind == "stream") { STREAMS_OF_TOPICS } else { "" };
    if plan.left.is_empty() {
        return format!("nothing was found that is not carried over\n{NOT_LOOKED_AT}{of_bindings}{of_streams}");
    }
    let mut table = Table::new(["KIND", "NAME", "WHY"]);
    for Left { kind, name, why } in &plan.left {
        table.row([(*kind).to_owned(), name.clone(), why.clone()]);
    }
    format!("not carried over:\n{table}{NOT_LOOKED_AT}{of_bindings}{of_streams}")
}

/// Formats the table of queues and the notes on each.
pub(super) fn queues(rows: &[Row]) -> String {
    let mut table = Table::new(["QUEUE", "FOUND", "MOVED", "LEFT", "BEFORE", "NOW", "BYTES", "SHA-256", "VERIFIED"]);
    for Row { reached, left, now, verified, .. } in rows {
        let verified = match verified {
            None => "",
            Some(wrong) if wrong.is_empty() => "yes",
            Some(_) => "NO",
        };
        table.row([
            reached.queue.clone(),
            reached.found.to_string(),
            reached.moved.to_string(),
            left.messages.to_string(),
            reached.there_before.to_string(),
            now.messages.to_string(),
            reached.bytes.to_string(),
            reached.digest.short(),
            verified.to_owned(),
        ]);
    }
    let mut text = format!("{table}(FOUND, LEFT: in RabbitMQ; BEFORE, NOW: in FerryMQ)\n");
    for row in rows {
        for sentence in sentences(row) {
            text.push_str(&sentence);
            text.push('\n');
        }
    }
    text
}

fn sentences(row: &Row) -> Vec<String> {
    let Row { reached, file, left, total, now, verified } = row;
    let queue = &reached.queue;
    let mut told = Vec::new();
    let mut without = |count: u64, what: &str| {
        if count > 0 {
            told.push(format!("{queue}: {count} messages are without {what}"));
        }
    };
    without(reached.without.expiration, "their expiration: the way of their dead letters is not carried over");
    without(reached.without.user, "their user-id, which FerryMQ takes only of the user who publishes");
    without(reached.without.copies, "their header BCC, or a CC that is not an array");
    if reached.doubled > 0 {
        told.push(format!(
            "{queue}: up to {} messages may be there twice, as it was stopped or cut off, or RabbitMQ handed them out again",
            reached.doubled
        ));
    }
    let again = reached.moved_again(left.messages);
    if again > 0 {
        told.push(format!(
            "{queue}: up to {again} messages may be there twice, as RabbitMQ had handed them out before, and MOVED and LEFT \
             are more than FOUND: it forgets acknowledgements when it crashes, or the queue's leader changes"
        ));
    }
    if left.messages > 0 && !reached.of.copy {
        let came = left.messages;
        told.push(format!(
            "{queue}: {came} messages came while it was moved, or RabbitMQ took back as many that were moved; the same \
             command moves them too, and counts those that come a second time"
        ));
    }
    if left.consumers > 0 && !reached.of.copy {
        told.push(format!(
            "{queue}: it has {} consumers in RabbitMQ, who may hold messages that are neither FOUND nor LEFT; stop them, and \
             run the same command again",
            left.consumers
        ));
    }
    if row.is_in_doubt() {
        told.push(match total {
            Some(total) => format!(
                "{queue}: RabbitMQ has {} messages more than LEFT: a program holds them, or the queue has no leader; mend \
                 that, and run the same command again",
                total.saturating_sub(left.messages)
            ),
            None => format!(
                "{queue}: RabbitMQ does not tell whether it has more than LEFT: the queue may have no leader; mend that, and \
                 run the same command again"
            ),
        });
    }
    if reached.moved < reached.goal {
        let missing = reached.goal - reached.moved;
        let what = match row.is_cut_short() {
            true => "were not read, and RabbitMQ has more than were copied; run the same command again",
            false => "went away in RabbitMQ before they were read: expired, or consumed there",
        };
        told.push(format!("{queue}: {missing} messages {what}"));
    }
    let expected = reached.there_before + reached.moved;
    if reached.of.copy && now.messages < expected {
        told.push(format!(
            "{queue}: FerryMQ has {} messages and not {expected}: they were consumed or have expired, or the queue was emptied; to copy this \
             queue anew, delete {} and run the same command again: what FerryMQ still has of it comes twice then",
            now.messages,
            file.display()
        ));
    }
    if let Some(wrong) = verified.as_ref().filter(|wrong| !wrong.is_empty()) {
        told.push(format!("{queue}: NOT verified: {wrong}"));
    }
    told
}

/// Returns whether the import succeeded. After a copy, RabbitMQ still has everything; a move must leave nothing for
/// another run.
pub(super) fn is_well(plan: &Plan, rows: &[Row], copy: bool) -> bool {
    let is_all_moved =
        !plan.needs_another_run && rows.iter().all(|row| row.left.messages == 0 && row.left.consumers == 0);
    (copy || is_all_moved)
        && !rows.iter().any(|row| row.is_in_doubt() || row.is_cut_short())
        && rows.iter().all(|row| row.verified.as_ref().is_none_or(String::is_empty))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::import::{
        plan::{NewBinding, NewQueue},
        state::Move,
    };

    fn row(verified: Option<&str>) -> Row {
        let of = Move::new("rabbit".to_owned(), "ferry".to_owned(), false);
        let mut reached = QueueProgress::begun(&of, "orders", 20, 3);
        (reached.moved, reached.bytes) = (20, 1000);
        let now = Count { messages: 23, consumers: 0 };
        let file = PathBuf::from("state/0a1b.json");
        Row { reached, file, left: Count::NOTHING, total: Some(0), now, verified: verified.map(str::to_owned) }
    }

    #[test]
    fn what_was_not_looked_at_is_said_whatever_was_found() {
        let mut found = Plan::default();
        found.leave("queue", "q", "exclusive");
        for told in [plan(&Plan::default()), plan(&found)] {
            assert!(told.contains("not looked at: shovels") && !told.contains("everything"), "{told}");
        }
    }

    #[test]
    fn where_bindings_are_made_it_is_said_that_a_topic_may_remove_them() {
        let binding = NewBinding { exchange: "orders".into(), destination: "paid".into(), ..NewBinding::default() };
        let mut bound = Plan { bindings: vec![binding], ..Plan::default() };
        assert!(left(&bound).contains("`routingKeys`"));
        bound.leave("queue", "q", "exclusive");
        assert!(left(&bound).contains("`routingKeys`"));
        assert!(!left(&Plan::default()).contains("`routingKeys`"));
    }

    #[test]
    fn where_streams_are_made_it_is_said_that_a_topic_may_keep_less() {
        for kind in ["stream", "quorum"] {
            let queue = NewQueue {
                name: "life-0".into(),
                durable: true,
                arguments: [("x-queue-type".to_owned(), serde_json::Value::from(kind))].into_iter().collect(),
                ..NewQueue::default()
            };
            let told = left(&Plan { queues: vec![queue], ..Plan::default() });
            assert_eq!(told.contains("`retention`"), kind == "stream", "{told}");
        }
    }

    #[test]
    fn a_queue_is_told_with_all_counts() {
        assert_eq!(
            queues(&[row(Some(""))]),
            "QUEUE   FOUND  MOVED  LEFT  BEFORE  NOW  BYTES  SHA-256                           VERIFIED\n\
             orders  20     20     0     3       23   1000   00000000000000000000000000000000  yes\n\
             (FOUND, LEFT: in RabbitMQ; BEFORE, NOW: in FerryMQ)\n"
        );
    }

    #[test]
    fn what_is_to_be_known_of_a_queue_is_said_under_the_table() {
        let mut row = row(Some("it has 22 messages"));
        (row.left.messages, row.reached.doubled, row.reached.without.expiration) = (2, 5, 7);
        let text = queues(std::slice::from_ref(&row));
        for part in ["7 messages are without their expiration", "up to 5", "2 messages came", "NOT verified: it has 22"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!is_well(&Plan::default(), &[row], true));
    }

    #[test]
    fn what_was_handed_out_before_may_be_there_twice_as_far_as_there_was_more_than_was_found() {
        // Twenty were found.
        for (copy, moved, left, redelivered, twice) in [
            // Five acknowledgements are forgotten: in the middle, at the end, and that as the next run sees it.
            (false, 20, 5, 5, 5),
            (false, 20, 5, 0, 0),
            (false, 25, 0, 5, 5),
            // Programs had given back others too; and nothing but that has happened.
            (false, 25, 0, 12, 5),
            (false, 20, 0, 12, 0),
            // Five are new.
            (false, 25, 0, 0, 0),
            (true, 20, 20, 20, 0),
        ] {
            let mut rows = [Row { left: Count { messages: left, consumers: 0 }, total: Some(left), ..row(None) }];
            let reached = &mut rows[0].reached;
            (reached.of.copy, reached.moved, reached.redelivered) = (copy, moved, redelivered);
            let text = queues(&rows);
            assert_eq!(text.contains(&format!("up to {twice} messages may be there twice")), twice > 0, "{text}");
            assert_eq!(text.contains("twice"), twice > 0, "{text}");
            assert_eq!(text.contains("or RabbitMQ took back as many"), left > 0 && !copy, "{text}");
        }
    }

    #[test]
    fn it_is_not_well_where_rabbitmq_has_more_than_it_counts_or_does_not_tell() {
        for copy in [false, true] {
            for (total, said) in [(Some(3), "has 3 messages more than LEFT"), (None, "does not tell")] {
                let mut rows = [Row { total, ..row(None) }];
                rows[0].reached.of.copy = copy;
                assert!(!is_well(&Plan::default(), &rows, copy));
                assert!(queues(&rows).contains(said), "{said}");
            }
        }
    }

    #[test]
    fn a_queue_is_copied_anew_by_deleting_its_own_file() {
        let mut rows = [Row { now: Count::NOTHING, ..row(None) }];
        rows[0].reached.of.copy = true;
        let text = queues(&rows);
        assert!(text.contains("delete state/0a1b.json") && !text.contains("--state"), "{text}");
    }

    #[test]
    fn a_copy_that_ends_before_its_goal_is_not_well_where_rabbitmq_has_more_than_was_copied() {
        for (goal, left, well, said) in [
            (25, 25, false, "5 messages were not read"),
            (25, 20, true, "5 messages went away"),
            (20, 25, true, "orders"),
        ] {
            let mut rows = [Row { left: Count { messages: left, consumers: 0 }, total: Some(left), ..row(None) }];
            (rows[0].reached.of.copy, rows[0].reached.goal) = (true, goal);
            assert_eq!(is_well(&Plan::default(), &rows, true), well, "{goal}, {left}");
            assert!(queues(&rows).contains(said), "{said}");
        }
    }

    #[test]
    fn a_move_that_leaves_messages_or_misses_a_queue_is_not_well() {
        let (whole, missing) = (Plan::default(), Plan { needs_another_run: true, ..Plan::default() });
        let (moved, left) = ([row(None)], [Row { left: Count { messages: 2, consumers: 0 }, ..row(Some("")) }]);
        assert!(is_well(&whole, &moved, false));
        assert!(!is_well(&whole, &left, false));
        assert!(!is_well(&missing, &moved, false));
        assert!(is_well(&missing, &left, true));
    }
}
