//! Publishes tokens, and exchanges them for new ones in transactions.

use std::{num::NonZeroU16, time::Duration};

use ferrymq_core::{Confirmation, Delivery, DeliveryId, Event, Refusal, Settlement, Tag, Transaction};
use ferrymq_testkit::{Chance, Sighting, Verdict};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    COMMIT_TAKES, Tokens,
    topology::{DEAD, EXPIRING, PLAIN, RANKED, SHORT, WORK},
};
use crate::{
    clients::{CHANNEL, GET_PATIENCE, PATIENCE, Producer, REST, name},
    front_end::Ask,
    world::lock,
};

/// A queue that is named twice is picked twice as often.
const PUBLISHED_TO: [u32; 7] = [PLAIN, WORK, EXPIRING, SHORT, SHORT, RANKED, RANKED];
const COMMITTED_TO: [u32; 8] = [PLAIN, PLAIN, WORK, WORK, WORK, EXPIRING, EXPIRING, SHORT];
const TAKEN_FROM: [u32; 5] = [PLAIN, WORK, WORK, SHORT, DEAD];

/// A delivery, and what is to become of it.
type Choice = (DeliveryId, Sighting, Settlement);

impl Tokens {
    /// Publishes new tokens with confirms, now and then over another connection.
    pub(super) async fn publish(self, mut chance: Chance) {
        while let Some(mut producer) = self.connect(&mut chance).await {
            let leave_at = Instant::now() + chance.millis(2000, 15_000);
            let mut unanswered = 0;
            while self.stays(&producer, leave_at) {
                for _ in 0..=chance.below(3) {
                    let (token, message) = self.issue(&PUBLISHED_TO, &mut chance);
                    let transfer = lock(&self.ledger).begin(self.story.now(), Vec::new(), vec![token]);
                    let tag = Tag { channel: CHANNEL, sequence: transfer as u64 };
                    producer.connection.tell(Ask::Publish(message, tag));
                    unanswered += 1;
                }
                unanswered -= self.record_confirms(&mut producer, chance.millis(1, 400)).await;
            }
            // The answers that come late are those to requests that were sent again.
            let until = Instant::now() + PATIENCE;
            while unanswered > 0 && producer.is_served() && Instant::now() < until {
                unanswered -= self.record_confirms(&mut producer, Duration::from_millis(100)).await;
            }
        }
    }

    /// Records the confirms that come within this time, and returns how many they are.
    async fn record_confirms(&self, producer: &mut Producer<'_>, time: Duration) -> usize {
        let (until, mut count) = (Instant::now() + time, 0);
        while let Some(event) = producer.connection.next(until).await {
            let Event::Confirms { confirms, .. } = event else { continue };
            count += confirms.len();
            for (transfer, confirmation) in confirms {
                let verdict = match confirmation {
                    Confirmation::Stored => Verdict::Confirmed,
                    Confirmation::Rejected => Verdict::Refused,
                };
                lock(&self.ledger).answer(self.story.now(), transfer as usize, verdict);
            }
        }
        // A session that has ended answers at once.
        sleep_until(until).await;
        count
    }

    /// Takes tokens by a consumer or by gets, and settles them.
    pub(super) async fn transact(self, mut chance: Chance) {
        while let Some(mut producer) = self.connect(&mut chance).await {
            let leave_at = Instant::now() + chance.millis(500, 5000);
            let consumed = chance.pick(&TAKEN_FROM).copied().filter(|_| chance.one_in(2));
            if let Some(queue) = consumed
                && (!self.stays(&producer, leave_at) || producer.subscribe(queue, NonZeroU16::new(3)).await.is_none())
            {
                continue;
            }
            while self.stays(&producer, leave_at) {
                let Some(taken) = take(&mut producer, consumed, &mut chance).await else { break };
                let choices = self.choose(&producer, taken, &mut chance);
                sleep(chance.millis(1, 500)).await;
                if !choices.is_empty() && !self.commit(&producer, &choices, &mut chance).await {
                    break;
                }
            }
        }
    }

    fn stays(&self, producer: &Producer<'_>, until: Instant) -> bool {
        !self.clients.is_to_stop() && self.clients.does() != REST && producer.is_served() && Instant::now() < until
    }

    /// Rejects or requeues some deliveries at once, and returns what a transaction is to do with the others.
    fn choose(&self, producer: &Producer<'_>, taken: Vec<(u32, Delivery)>, chance: &mut Chance) -> Vec<Choice> {
        let mut choices: Vec<Choice> = Vec::new();
        for (queue, delivery) in taken {
            let seen = self.see(queue, &delivery);
            // It was taken back and has come again. A transaction settles each message once.
            if let Some(at) =
                choices.iter().position(|(_, other, _)| (other.queue, other.message) == (queue, seen.message))
            {
                producer.connection.tell(Ask::Settle(vec![choices.remove(at).0], Settlement::Requeue));
            }
            let settlement = match chance.below(8) {
                0 => Settlement::Requeue,
                1 | 2 if queue == WORK => Settlement::Fail,
                3 | 4 if queue == WORK => Settlement::Discard,
                _ => Settlement::Accept,
            };
            if settlement == Settlement::Accept || chance.one_in(2) {
                choices.push((delivery.id, seen, settlement));
                continue;
            }
            if settlement == Settlement::Discard {
                lock(&self.ledger).reject(seen.token);
            }
            producer.connection.tell(Ask::Settle(vec![delivery.id], settlement));
        }
        choices
    }

    /// Commits these settlements together with new tokens. Returns whether an answer came.
    async fn commit(&self, producer: &Producer<'_>, choices: &[Choice], chance: &mut Chance) -> bool {
        let issued = (0..=chance.below(3)).map(|_| self.issue(&COMMITTED_TO, chance));
        let (issues, publishes) = issued.map(|(token, message)| (token, (message, None))).unzip();
        let (settles, settlements) = choices.iter().map(|&(id, seen, how)| ((seen, how), (id, how))).unzip();
        let transfer = lock(&self.ledger).begin(self.story.now(), settles, issues);
        self.committing.notify_waiters();
        // Some clients leave in the middle of their commit.
        let patience = if chance.one_in(12) { chance.millis(1, COMMIT_TAKES) } else { PATIENCE };
        let asked = producer.connection.ask(|answer| Ask::Commit(Transaction { publishes, settlements }, answer));
        let verdict = match timeout(patience, asked).await {
            // An unroutable token shows as lost.
            Ok(Some(Ok(_))) => Verdict::Confirmed,
            Ok(Some(Err(Refusal::Unavailable { .. })) | None) | Err(_) => return false,
            Ok(Some(Err(_))) => Verdict::Refused,
        };
        lock(&self.ledger).answer(self.story.now(), transfer, verdict);
        true
    }
}

/// Returns what has come for the consumer, or else what a few gets bring; none where a get is not answered.
async fn take(producer: &mut Producer<'_>, consumed: Option<u32>, chance: &mut Chance) -> Option<Vec<(u32, Delivery)>> {
    let mut taken = Vec::new();
    for _ in 0..=chance.below(3) {
        if let Some(queue) = consumed {
            producer.listen(chance.millis(1, 100)).await;
            taken.extend(producer.arrived.drain(..).map(|delivery| (queue, delivery)));
        } else {
            let queue = *chance.pick(&TAKEN_FROM)?;
            let asked = producer.connection.ask(|answer| Ask::Get(name(queue), answer));
            taken.extend(timeout(GET_PATIENCE, asked).await.ok()??.map(|gotten| (queue, gotten.delivery)));
        }
    }
    Some(taken)
}
