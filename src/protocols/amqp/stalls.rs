//! Requeues deliveries that a shared prefetch holds back, if the channel stays full and the queue has other consumers:
//! see `docs/decisions/0047-what-waits-under-a-shared-prefetch.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use ferrymq_core::{ConsumerId, QueueName, QueueState, Refusal, Session};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Sleep, sleep},
};

use crate::connection::Connection;

/// How often to check whether any held-back delivery was sent.
const LOOK: Duration = Duration::from_secs(5);
/// The number of consecutive checks without progress before deliveries are requeued.
const LOOKS: u32 = 2;
/// Replaces `LOOKS` if the queue has ready messages. No consumer is idle then, and requeued messages are marked as
/// redelivered.
const LOOKS_WITH_BACKLOG: u32 = 12;

/// A pending request to a queue's leader for its state.
type Count<'a> = Pin<Box<dyn Future<Output = Result<QueueState, Refusal>> + Send + 'a>>;

/// A queue whose messages wait on a channel that stays full.
struct Stalled {
    channel: u16,
    queue: QueueName,
    /// Its consumers on that channel that acknowledge.
    consumers: Vec<ConsumerId>,
    has_given_back: bool,
}

/// Tracks a connection's channels that stay full.
#[derive(Default)]
pub(crate) struct Stalls<'a> {
    /// The numbers of channels that were paused, and may still be.
    pub(crate) paused: BTreeSet<u16>,
    look: Option<Pin<Box<Sleep>>>,
    /// The stalled queues found by the last check. The next check waits until all of them were queried.
    to_count: Vec<Stalled>,
    /// The query in flight. There is only one at a time, however many queues a client consumes.
    counting: Option<(Stalled, Count<'a>)>,
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Requeues deliveries that were held back for long, if other consumers can take them.
    pub(crate) fn poll_stalls(&mut self, cx: &mut Context<'_>) {
        while self.stalls.counting.is_none() {
            if let Some(stalled) = self.stalls.to_count.pop() {
                self.count_stalled(stalled);
                break;
            }
            if self.stalls.paused.is_empty() {
                return;
            }
            let look = self.stalls.look.get_or_insert_with(|| Box::pin(sleep(LOOK)));
            if look.as_mut().poll(cx).is_pending() {
                return;
            }
            self.stalls.look = None;
            self.find_stalled();
        }
        let Some((_, count)) = &mut self.stalls.counting else { return };
        let Poll::Ready(state) = count.as_mut().poll(cx) else { return };
        let Some((stalled, _)) = self.stalls.counting.take() else { return };
        match state {
            state if stalled.has_given_back => self.on_back(&stalled, state.is_ok_and(|state| state.messages == 0)),
            Ok(state) => self.give_back_stalled(stalled, &state),
            // The next check retries.
            Err(_) => {}
        }
        // There may be more queues to query, or output to write.
        cx.waker().wake_by_ref();
    }

    fn find_stalled(&mut self) {
        for number in std::mem::take(&mut self.stalls.paused) {
            let Some(channel) = self.channels.get(number).filter(|channel| channel.is_paused) else { continue };
            self.stalls.paused.insert(number);
            channel.held.look();
            if channel.held.looks() < LOOKS {
                continue;
            }
            let mut by_queue: BTreeMap<&QueueName, Vec<ConsumerId>> = BTreeMap::new();
            for (id, consumer) in channel.consumers.iter().filter(|(_, consumer)| !consumer.no_ack) {
                by_queue.entry(&consumer.queue).or_default().push(*id);
            }
            for (queue, consumers) in by_queue {
                // Holding a log message back does not keep it from other consumers.
                if consumers.iter().filter_map(|id| channel.held.first_of(*id)).any(|held| held.id.reader.is_none()) {
                    let queue = queue.clone();
                    self.stalls.to_count.push(Stalled { channel: number, queue, consumers, has_given_back: false });
                }
            }
        }
        // An earlier check may have found thousands.
        self.stalls.to_count.shrink_to_fit();
    }

    /// Queries a queue's state. The answer arrives once all earlier settlements have taken effect.
    fn count_stalled(&mut self, stalled: Stalled) {
        self.settle_now();
        let (session, queue) = (self.session, stalled.queue.clone());
        let count: Count<'_> = Box::pin(async move { session.check_queue(&queue).await });
        self.stalls.counting = Some((stalled, count));
    }

    /// Requeues all deliveries held back from a queue, if they have waited long enough and the queue has other
    /// consumers.
    fn give_back_stalled(&mut self, stalled: Stalled, state: &QueueState) {
        let Some(channel) = self.channels.get(stalled.channel) else { return };
        let looks = if state.messages == 0 { LOOKS } else { LOOKS_WITH_BACKLOG };
        let has_others = state.consumers as usize > stalled.consumers.len();
        // The client may have settled something meanwhile.
        if !has_others || !channel.is_paused || channel.held.looks() < looks {
            return;
        }
        let mut back = Vec::new();
        for id in &stalled.consumers {
            let Some(consumer) = channel.consumers.get_mut(id) else { continue };
            consumer.is_giving_back = true;
            back.push((*id, channel.held.take_keeping_place(*id)));
        }
        for (id, deliveries) in back.into_iter().filter(|(_, deliveries)| !deliveries.is_empty()) {
            self.give_back(id, deliveries);
        }
        self.count_stalled(Stalled { has_given_back: true, ..stalled });
    }

    /// Lets the consumers resume once the requeue has taken effect, or the leader has failed to answer. If others have
    /// taken all the messages, drops the consumers' reserved positions.
    fn on_back(&mut self, stalled: &Stalled, is_taken: bool) {
        let Some(channel) = self.channels.get(stalled.channel) else { return };
        for id in &stalled.consumers {
            let Some(consumer) = channel.consumers.get_mut(id) else { continue };
            consumer.is_giving_back = false;
            let prefetch = consumer.prefetch;
            if is_taken {
                channel.held.give_up_place(*id);
            }
            if !channel.is_paused {
                self.session.limit(*id, channel.limit(prefetch));
            }
        }
        self.deliver_held(stalled.channel);
    }
}
