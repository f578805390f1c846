//! Queue totals from RabbitMQ's management API, which cross-check the counts from AMQP.
//!
//! AMQP's count excludes unsettled messages, and is 0 for a quorum queue whose leader does not answer. Totals have
//! neither flaw, but a quorum queue's are about five seconds old. If the two differ, both are fetched again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use lapin::Channel;
use serde_json::Value;

use super::{
    ImportError,
    definitions::Definitions,
    link::{AmqpClient, Count},
    management::Management,
    plan::{self, Plan},
    report::Row,
    state::{QueueProgress, Stage},
};

/// How long one listing is reused for queues that seem empty. RabbitMQ queries every queue for a listing.
const FRESH: Duration = Duration::from_secs(5);
/// The interval between listings while they differ from the counts.
const LOOK: Duration = Duration::from_millis(500);
/// The reason reported for a missed queue that is not in the plan.
const FILLED: &str = "it has messages, and was not listed when this began";
/// The reason reported if such a queue is unavailable.
const UNCOUNTED: &str =
    "it was not listed when this began, and cannot be counted: see that its node runs, and that it has a leader";

/// The messages of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Total {
    ready: u64,
    /// Ready plus unacknowledged messages.
    all: u64,
}

impl Total {
    /// Returns `None` if the queue is unavailable: a node that has not led it since starting reports 0.
    fn of(queue: &Value) -> Option<Self> {
        let nodes = |key: &str| queue[key].as_array().map(Vec::len);
        let is_minority = nodes("online").zip(nodes("members")).is_some_and(|(online, members)| online <= members / 2);
        if is_minority || matches!(queue["state"].as_str(), Some("down" | "minority" | "recovering")) {
            return None;
        }
        let ready = queue["messages_ready"].as_u64()?;
        Some(Self { ready, all: ready.saturating_add(queue["messages_unacknowledged"].as_u64()?) })
    }
}

/// The totals of the queues of a virtual host, as they were last listed.
pub(super) struct Totals {
    management: Management,
    virtual_host: String,
    queues: BTreeMap<String, Total>,
    listed: Option<Instant>,
}

impl Totals {
    pub(super) fn new(management: Management, virtual_host: &str) -> Self {
        Self { management, virtual_host: virtual_host.to_owned(), queues: BTreeMap::new(), listed: None }
    }

    /// Returns the `count` of a quorum queue if it is reliable, or else a later count that is.
    ///
    /// # Errors
    ///
    /// Fails if there is no reliable count within the link's timeout, or RabbitMQ cannot be queried.
    pub(super) async fn believed(
        &mut self,
        from: &AmqpClient,
        channel: &Channel,
        queue: &str,
        mut count: Count,
    ) -> Result<Count, ImportError> {
        let began = Instant::now();
        while from.may_be_unanswered(count) {
            if self.listed.is_none_or(|listed| listed.elapsed() >= FRESH) {
                self.list().await?;
            }
            let is_late = began.elapsed() >= from.patience;
            match self.queues.get(queue).copied() {
                // Unsettled messages may be from an earlier attempt, and requeued by now. Any that stay unsettled are
                // reported at the end.
                Some(total) if total.all == 0 || (is_late && total.ready == 0) => break,
                _ if is_late => return Err(from.no_leader(queue)),
                _ => self.listed = None,
            }
            tokio::time::sleep(LOOK).await;
            count = from.settled_count(channel, queue).await?;
        }
        Ok(count)
    }

    /// Returns the message count of a queue that was counted as `left`. If a move was interrupted while acknowledging,
    /// a count that is one window lower may also mean that RabbitMQ has yet to requeue that window from the lost
    /// connection. So this waits until the total agrees or the count changes. After `patience`, the window counts as
    /// possibly duplicated.
    ///
    /// # Errors
    ///
    /// Fails if RabbitMQ cannot be queried.
    pub(super) async fn after_acknowledging<F: Future<Output = Result<Count, ImportError>>>(
        &mut self,
        reached: &mut QueueProgress,
        left: u64,
        patience: Duration,
        count_again: impl Fn() -> F,
    ) -> Result<u64, ImportError> {
        let Stage::Confirmed { messages } = &reached.stage else { return Ok(left) };
        let window = u64::try_from(messages.len()).unwrap_or(u64::MAX);
        if reached.unless_taken(messages.len()).checked_sub(left) != Some(window) {
            return Ok(left);
        }
        let began = Instant::now();
        loop {
            self.list().await?;
            // A stale total includes the window, so it only prolongs the wait, unless it lacks messages that arrived
            // just before.
            if self.queues.get(&reached.queue).is_some_and(|total| total.all == left) {
                return Ok(left);
            }
            let now = count_again().await?;
            // A quorum queue whose leader does not answer also reports `Count::NOTHING`.
            if now.messages != left && now != Count::NOTHING {
                return Ok(now.messages);
            }
            if began.elapsed() >= patience {
                reached.doubled += window;
                return Ok(left);
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Checks that the `read` messages that a copy got from a classic queue on `channel` are still unsettled. When its
    /// leader changes, such a queue silently requeues them, and redelivers them in place of its last messages.
    ///
    /// # Errors
    ///
    /// Fails if RabbitMQ cannot be queried. Returns [`ImportError::Lost`] if it requeued some: the next attempt rereads
    /// the copied messages, and so finds out whether that did harm.
    pub(super) async fn check_held(
        &mut self,
        from: &AmqpClient,
        channel: &Channel,
        queue: &str,
        read: u64,
    ) -> Result<(), ImportError> {
        // With no ready messages, nothing is unread. This saves a listing per queue.
        if from.count(channel, queue).await?.messages == 0 {
            return Ok(());
        }
        self.list().await?;
        // A missing total is reported at the end.
        if self.queues.get(queue).is_some_and(|total| total.all - total.ready < read) {
            let reason =
                format!("it took back messages of queue '{queue}' that the copy held, as when its leader changes");
            return Err(ImportError::Lost { side: from.side, reason });
        }
        Ok(())
    }

    /// Sets the `total` of each row. Retries until it is at most the row's `left`, or the link's timeout has passed.
    ///
    /// # Errors
    ///
    /// Fails if RabbitMQ cannot be queried.
    pub(super) async fn compare(&mut self, from: &AmqpClient, rows: &mut [Row]) -> Result<(), ImportError> {
        let (channel, began) = (from.channel().await?, Instant::now());
        loop {
            self.list().await?;
            for row in rows.iter_mut() {
                if row.is_in_doubt() {
                    row.total = self.queues.get(&row.reached.queue).map(|total| total.all);
                }
                if row.is_in_doubt() {
                    let now = from.count(&channel, &row.reached.queue).await?;
                    // Keep the highest count: the total is older, and includes messages that have since expired or been
                    // consumed.
                    if now.messages >= row.left.messages {
                        row.left = now;
                    }
                }
            }
            if !rows.iter().any(Row::is_in_doubt) || began.elapsed() >= from.patience {
                return Ok(());
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Returns the queues that a new plan would include, that `planned` has not moved, and that have or may have
    /// messages. Each comes with the reason why it was missed.
    ///
    /// # Errors
    ///
    /// Fails if RabbitMQ cannot be queried.
    pub(super) async fn unplanned(
        &mut self,
        from: &AmqpClient,
        planned: &Plan,
    ) -> Result<Vec<(String, &'static str)>, ImportError> {
        let mut names = self.movable().await?;
        // That listing has no arguments or policies, so it includes queues whose messages were left to expire. They are
        // counted too.
        for queue in planned.queues.iter().filter(|queue| queue.has_messages) {
            names.remove(&queue.name);
        }
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let mut counts = Vec::new();
        for name in names {
            let counted = match from.count(&from.channel().await?, &name).await {
                Ok(count) => count.messages,
                // It was deleted since, or its node is down: both are NOT_FOUND.
                Err(ImportError::Refused { .. }) => 0,
                Err(error) => return Err(error),
            };
            counts.push((name, counted));
        }
        // The order matters: a queue that has no total because it was deleted is then also missing from `declared`.
        self.list().await?;
        let declared = self.movable().await?;
        Ok(missed(counts, &self.queues, &declared))
    }

    /// The queues that are declared now, and whose messages a plan would move.
    async fn movable(&self) -> Result<BTreeSet<String>, ImportError> {
        let queues = self.management.queues(&self.virtual_host).await?;
        let now = plan::plan(&Definitions { queues, ..Definitions::default() }, &[]);
        Ok(now.queues.into_iter().filter(|queue| queue.has_messages).map(|queue| queue.name).collect())
    }

    async fn list(&mut self) -> Result<(), ImportError> {
        let queues = self.management.totals(&self.virtual_host).await?;
        self.queues =
            queues.iter().filter_map(|queue| Some((queue["name"].as_str()?.to_owned(), Total::of(queue)?))).collect();
        self.listed = Some(Instant::now());
        Ok(())
    }
}

/// Returns the queues in `counts` that are neither known to be empty nor deleted, and why each was missed.
fn missed(
    counts: Vec<(String, u64)>,
    totals: &BTreeMap<String, Total>,
    declared: &BTreeSet<String>,
) -> Vec<(String, &'static str)> {
    let mut missed = Vec::new();
    for (name, counted) in counts {
        let total = totals.get(&name);
        // Check both: a total lacks messages that just arrived, and a count lacks unsettled ones.
        if counted > 0 || total.is_some_and(|total| total.all > 0) {
            missed.push((name, FILLED));
        } else if total.is_none() && declared.contains(&name) {
            missed.push((name, UNCOUNTED));
        }
    }
    missed
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
    };

    use super::*;
    use crate::ctl::import::{
        digest::Digest,
        side::{Endpoint, Side},
        state::Move,
    };

    fn total(queue: &str) -> Option<Total> {
        Total::of(&serde_json::from_str::<Value>(queue).unwrap())
    }

    #[test]
    fn only_a_queue_that_serves_has_a_total() {
        let counted = |more: &str| total(&format!(r#"{{"messages_ready":2,"messages_unacknowledged":3,{more}}}"#));
        let five = Some(Total { ready: 2, all: 5 });
        assert_eq!(counted(r#""state":"running","online":"""#), five);
        assert_eq!(counted(r#""state":"running","members":["a","b","c"],"online":["a","b"]"#), five);
        assert_eq!(counted(r#""state":"running","members":["a","b"],"online":["a"]"#), None);
        assert_eq!(counted(r#""state":"down""#), None);
        assert_eq!(total(r#"{"state":"running"}"#), None);
    }

    #[test]
    fn a_new_queue_that_cannot_be_counted_is_missed_unless_it_was_deleted() {
        let why = |counted: u64, all: Option<u64>, is_declared: bool| {
            let name = || "new".to_owned();
            let totals: BTreeMap<_, _> = all.into_iter().map(|all| (name(), Total { ready: 0, all })).collect();
            let declared: BTreeSet<_> = is_declared.then(name).into_iter().collect();
            missed(vec![(name(), counted)], &totals, &declared).pop().map(|(_, why)| why)
        };
        assert_eq!(why(0, None, true), Some(UNCOUNTED));
        assert_eq!(why(0, None, false), None);
        assert_eq!(why(0, Some(0), true), None);
        assert_eq!(why(0, Some(2), true), Some(FILLED));
        assert_eq!(why(2, Some(0), true), Some(FILLED));
    }

    /// A management API that has nothing but this `list` at `path`, which has slipped away for whoever reads in pages.
    async fn answer_with_slipping_pages(listener: TcpListener, path: &'static str, list: String) {
        loop {
            let mut socket = BufReader::new(listener.accept().await.unwrap().0);
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                assert_ne!(socket.read_line(&mut request).await.unwrap(), 0);
            }
            let whole = if request.contains(path) { list.as_str() } else { "[]" };
            let body = if request.contains("page=") { r#"{"items":[],"page_count":1}"# } else { whole };
            let answer =
                format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            socket.write_all(answer.as_bytes()).await.unwrap();
        }
    }

    async fn management(path: &'static str, list: &str) -> Management {
        ferrymq_tls::install();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(answer_with_slipping_pages(listener, path, list.to_owned()));
        let from = Endpoint::new(Side::RabbitMq, &"amqp://mover:secret@rabbit".parse().unwrap(), None).unwrap();
        Management::new(&base, &from, None).unwrap()
    }

    async fn listing(list: &str) -> Totals {
        Totals::new(management("/api/queues/", list).await, "/")
    }

    #[tokio::test]
    async fn an_exchange_does_not_slip_between_two_pages() {
        let list = r#"[{"name":"orders","type":"topic","durable":true,"auto_delete":false,"internal":false}]"#;
        let definitions = management("/api/exchanges/", list).await.definitions("/").await.unwrap();
        assert_eq!(definitions.exchanges.len(), 1);
    }

    #[tokio::test]
    async fn a_new_queue_does_not_slip_between_two_pages() {
        let totals =
            listing(r#"[{"name":"new","type":"quorum","durable":true,"auto_delete":false,"exclusive":false}]"#).await;
        assert_eq!(totals.movable().await.unwrap(), BTreeSet::from(["new".to_owned()]));
    }

    /// What is left and what may come twice, where three of ten were being acknowledged, and seven were counted.
    async fn after_counting_seven(held: u64, counted_again: u64) -> (u64, u64) {
        let mut totals =
            listing(&format!(r#"[{{"name":"paid","messages_ready":7,"messages_unacknowledged":{held}}}]"#)).await;
        let mut reached =
            QueueProgress::begun(&Move::new("rabbit".to_owned(), "ferry".to_owned(), false), "paid", 10, 0);
        (reached.moved, reached.stage) = (3, Stage::Confirmed { messages: vec![Digest::default(); 3] });
        let count_again = || std::future::ready(Ok(Count { messages: counted_again, consumers: 0 }));
        let left = totals.after_acknowledging(&mut reached, 7, Duration::ZERO, count_again).await.unwrap();
        (left, reached.doubled)
    }

    #[tokio::test]
    async fn a_window_that_is_not_back_yet_is_not_taken_for_acknowledged() {
        assert_eq!(after_counting_seven(0, 7).await, (7, 0), "it was acknowledged");
        assert_eq!(after_counting_seven(3, 10).await, (10, 0), "it comes back late");
        assert_eq!(after_counting_seven(3, 7).await, (7, 3), "it stays held");
        assert_eq!(after_counting_seven(3, 0).await, (7, 3), "no leader answers");
    }
}
