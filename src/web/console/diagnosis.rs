//! Says why a queue is stuck. The first cause that holds is the one to mend first, so only that one is named.

use ferrymq_overseer::{Channel, Queue, QueueFigures, QueueKind};

use crate::pages::format::{counted, duration, rate};

/// Busy consumers are often without room. They count as stuck after this many milliseconds without a settlement.
const STUCK_AFTER: u64 = 10_000;
/// Rates are measured over seconds, so a smaller ratio between them is noise.
const GROWTH: f64 = 1.1;

/// How much attention something needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    Good,
    Neutral,
    Warning,
    Critical,
}

/// What is known besides the queue itself.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Evidence<'a> {
    pub(crate) now: u64,
    /// Why the cluster makes publishers wait.
    pub(crate) publishers_blocked: Option<&'a str>,
    /// The channel of one of the queue's consumers.
    pub(crate) channel: Option<&'a Channel>,
}

/// The state of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Diagnosis {
    pub(crate) severity: Severity,
    /// A word or two for lists.
    pub(crate) label: &'static str,
    /// What is the case.
    pub(crate) sentence: String,
    /// What to do about it; empty if there is nothing to do.
    pub(crate) advice: &'static str,
}

fn found(severity: Severity, label: &'static str, sentence: &str, advice: &'static str) -> Diagnosis {
    Diagnosis { severity, label, sentence: sentence.to_owned(), advice }
}

/// Returns the state of a queue.
pub(crate) fn diagnose(queue: &Queue, evidence: Evidence<'_>) -> Diagnosis {
    let Some(leader) = &queue.leader else {
        let (online, all) = (queue.online.len(), queue.members.len());
        let sentence = format!("The queue has no leader: {online} of {all} mirrors can be reached.");
        let advice = "Nothing goes in or out until most of its mirrors run. Bring the missing brokers back.";
        return found(Severity::Critical, "No leader", &sentence, advice);
    };
    let Some(figures) = &queue.figures else {
        let sentence = format!("The queue's leader, {leader}, did not answer.");
        return found(Severity::Warning, "Unknown", &sentence, "If this lasts, read the log of that broker.");
    };
    if let Some(why) = evidence.publishers_blocked {
        let sentence = format!("Publishers are held back: {}.", why.trim_end_matches('.'));
        let advice = "They go on when there is room. Consume or purge messages, or give the brokers more room.";
        return found(Severity::Critical, "Blocked", &sentence, advice);
    }
    // A log keeps what was read, so its length says nothing about its readers.
    let waiting = if queue.kind == QueueKind::Stream { 0 } else { figures.ready + figures.unacknowledged };
    if waiting > 0
        && let Some(diagnosis) = of_consumers(figures, waiting, evidence)
    {
        return diagnosis;
    }
    let traffic = &figures.traffic;
    if traffic.published.rate > 0.0 || traffic.delivered.rate > 0.0 || traffic.acknowledged.rate > 0.0 {
        found(Severity::Good, "Flowing", "Messages are flowing.", "")
    } else if waiting > 0 {
        let held = counted(figures.unacknowledged, "message");
        found(Severity::Good, "Working", &format!("Consumers hold {held}, and nothing new comes in."), "")
    } else {
        let advice = "If you expect messages, compare the publisher's exchange and routing key with the bindings.";
        let sentence = match traffic.published.total {
            0 => "Nothing has been published to this queue yet.",
            _ => "Nothing is being published to this queue.",
        };
        found(Severity::Neutral, "Idle", sentence, advice)
    }
}

fn of_consumers(figures: &QueueFigures, waiting: u64, evidence: Evidence<'_>) -> Option<Diagnosis> {
    let warning = |label, sentence: &str, advice| Some(found(Severity::Warning, label, sentence, advice));
    let age = |time: u64| evidence.now.saturating_sub(time);
    let traffic = &figures.traffic;
    // A program that polls is no consumer, and still takes messages.
    if figures.consumers == 0 && traffic.delivered.rate <= 0.0 {
        let messages = counted(waiting, "message");
        let sentence = match figures.unconsumed_since {
            Some(since) => format!("Nobody has consumed for {}, and the queue has {messages}.", duration(age(since))),
            None => format!("Nobody consumes, and the queue has {messages}."),
        };
        let advice = "Start the program that consumes from it. If these are dead letters, look at them and retry them.";
        return warning("No consumer", &sentence, advice);
    }
    if let Some(stuck) = figures.stuck_since.map(age).filter(|age| *age >= STUCK_AFTER).map(duration) {
        if figures.consumers_not_reading > 0 {
            let sentence = format!("A client does not read from its connection. Nothing was settled for {stuck}.");
            let advice = "The program hangs or its network is stalled. Close its connection to requeue what it holds.";
            return warning("Not reading", &sentence, advice);
        }
        let mut sentence = format!("Consumers hold all that their prefetch allows, and settled nothing for {stuck}.");
        if let Some(Channel { origin, number, unacknowledged, .. }) = evidence.channel {
            let client = origin.client_name.as_ref().unwrap_or(&origin.peer_host);
            sentence += &format!(" Channel {number} of {client} holds {}.", counted(*unacknowledged, "message"));
        }
        let advice = "The program hangs or does not acknowledge. Close its connection to requeue what it holds.";
        return warning("Stuck", &sentence, advice);
    }
    if traffic.redelivered.rate > 0.0 && traffic.acknowledged.rate <= 0.0 {
        let advice = "Consumers may be failing on the same messages. A delivery limit sets such messages aside.";
        return warning("Redelivering", "Messages are delivered again, and none is acknowledged.", advice);
    }
    let (incoming, outgoing) = (traffic.published.rate, traffic.delivered.rate);
    if figures.ready > 0 && incoming > outgoing * GROWTH {
        let sentence = format!("More comes in than goes out: {} against {}.", rate(incoming), rate(outgoing));
        return warning("Growing", &sentence, "If this lasts, add consumers or raise their prefetch.");
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const AFTER_A_MINUTE: Evidence<'static> = Evidence { now: 60_000, publishers_blocked: None, channel: None };

    fn queue(change: fn(&mut QueueFigures)) -> Queue {
        let mut figures = QueueFigures { ready: 1200, unacknowledged: 10, consumers: 1, ..QueueFigures::default() };
        change(&mut figures);
        Queue { leader: Some("orders-1".into()), figures: Some(figures), ..Queue::default() }
    }

    fn said(queue: &Queue) -> String {
        diagnose(queue, AFTER_A_MINUTE).sentence
    }

    #[test]
    fn a_queue_without_a_leader_counts_its_mirrors() {
        let queue = Queue { members: vec![String::new(); 3], online: vec![String::new()], ..Queue::default() };
        assert_eq!(said(&queue), "The queue has no leader: 1 of 3 mirrors can be reached.");
    }

    #[test]
    fn a_silent_leader_is_named() {
        assert_eq!(said(&Queue { figures: None, ..queue(|_| ()) }), "The queue's leader, orders-1, did not answer.");
    }

    #[test]
    fn blocked_publishers_come_before_missing_consumers() {
        let evidence = Evidence { publishers_blocked: Some("low on disk"), ..AFTER_A_MINUTE };
        assert_eq!(diagnose(&queue(|f| f.consumers = 0), evidence).sentence, "Publishers are held back: low on disk.");
    }

    #[test]
    fn nobody_consumes() {
        assert_eq!(said(&queue(|f| f.consumers = 0)), "Nobody consumes, and the queue has 1,210 messages.");
        let since = queue(|f| (f.consumers, f.unconsumed_since) = (0, Some(0)));
        assert_eq!(said(&since), "Nobody has consumed for 1 min, and the queue has 1,210 messages.");
    }

    #[test]
    fn a_stuck_consumer_is_named() {
        let mut channel = Channel { number: 1, unacknowledged: 10, ..Channel::default() };
        channel.origin.client_name = Some("billing-7".into());
        let evidence = Evidence { channel: Some(&channel), ..AFTER_A_MINUTE };
        assert_eq!(
            diagnose(&queue(|f| f.stuck_since = Some(0)), evidence).sentence,
            "Consumers hold all that their prefetch allows, and settled nothing for 1 min. \
             Channel 1 of billing-7 holds 10 messages."
        );
    }

    #[test]
    fn a_busy_consumer_is_not_stuck() {
        let queue = queue(|f| f.stuck_since = Some(58_000));
        assert_eq!(said(&queue), "Consumers hold 10 messages, and nothing new comes in.");
    }

    #[test]
    fn a_client_does_not_read() {
        let queue = queue(|f| (f.consumers_not_reading, f.stuck_since) = (1, Some(0)));
        assert_eq!(said(&queue), "A client does not read from its connection. Nothing was settled for 1 min.");
    }

    #[test]
    fn messages_go_round_in_circles() {
        let queue = queue(|f| f.traffic.redelivered.rate = 9.0);
        assert_eq!(said(&queue), "Messages are delivered again, and none is acknowledged.");
    }

    #[test]
    fn more_comes_in_than_goes_out() {
        let queue = queue(|f| (f.traffic.published.rate, f.traffic.delivered.rate) = (30.0, 2.5));
        assert_eq!(said(&queue), "More comes in than goes out: 30/s against 2.5/s.");
    }

    #[test]
    fn nothing_was_ever_published() {
        assert_eq!(said(&queue(|f| *f = QueueFigures::default())), "Nothing has been published to this queue yet.");
    }

    #[test]
    fn a_log_needs_no_consumer() {
        let log = Queue { kind: QueueKind::Stream, ..queue(|f| (f.consumers, f.traffic.published.total) = (0, 5)) };
        assert_eq!(said(&log), "Nothing is being published to this queue.");
    }

    #[test]
    fn a_polled_queue_is_flowing() {
        assert_eq!(said(&queue(|f| (f.consumers, f.traffic.delivered.rate) = (0, 3.0))), "Messages are flowing.");
    }
}
