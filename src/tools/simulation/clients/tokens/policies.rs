//! Changes the rules of queues while tokens move. No change drops a message.

use std::sync::atomic::Ordering;

use ferrymq_broker::{ApplyTo, Policy, PolicyKind};
use ferrymq_core::{Order, Overflow, QueueAttributes};
use ferrymq_testkit::Chance;
use tokio::time::{sleep, timeout};

use super::{
    Tokens,
    topology::{DEAD, MAX_PRIORITY, PLAIN, RANKED, TTL, WORK},
};
use crate::{
    clients::{PATIENCE, REST, name},
    world::lock,
};

impl Tokens {
    /// Gives one queue after another a new policy, until the clients stop.
    pub(super) async fn change_rules(self, mut chance: Chance) {
        for queue in [DEAD, WORK, PLAIN, WORK, RANKED].into_iter().cycle() {
            sleep(chance.millis(1, 800)).await;
            if self.clients.is_to_stop() {
                return;
            }
            let next = policy(queue, any_rules(queue, &mut chance));
            if self.clients.does() != REST && self.put_policy(next, &mut chance).await {
                self.policies_set.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Removes the limit of the dead-letter queue for good: this policy outranks any that is still on its way.
    pub(crate) async fn lift_limit(&self, chance: &mut Chance) {
        let unlimited = Policy { name: "unlimited".into(), priority: 1, ..policy(DEAD, QueueAttributes::default()) };
        while !self.put_policy(unlimited.clone(), chance).await {
            sleep(chance.millis(100, 300)).await;
        }
    }

    /// Returns whether the policy is known to be set.
    async fn put_policy(&self, policy: Policy, chance: &mut Chance) -> bool {
        let up: Vec<_> = lock(&self.clients.directory).iter().flatten().cloned().collect();
        let Some((process, node)) = chance.pick(&up).cloned() else { return false };
        let QueueAttributes { max_priority, order, message_ttl, delivery_limit, max_length, .. } = policy.attributes;
        self.story.tell(format_args!(
            "policy {} is sent: priorities {max_priority:?}, order {order:?}, time to live {message_ttl:?}, \
             delivery limit {delivery_limit:?}, length {max_length:?}",
            policy.name
        ));
        let answer = timeout(PATIENCE, process.spawn(async move { node.put_policy(policy).await })).await;
        matches!(answer, Ok(Ok(Ok(()))))
    }
}

fn any_rules(queue: u32, chance: &mut Chance) -> QueueAttributes {
    let ordered = QueueAttributes { order: chance.one_in(2).then_some(Order::Lifo), ..QueueAttributes::default() };
    match queue {
        PLAIN => QueueAttributes {
            max_priority: chance.pick(&[None, Some(2), Some(MAX_PRIORITY)]).copied().flatten(),
            ..ordered
        },
        WORK => QueueAttributes {
            // With only one value, a token's earliest expiry does not depend on when its shard learns of a change.
            message_ttl: chance.one_in(2).then_some(TTL),
            delivery_limit: chance.pick(&[-1, 0, 1, 2]).copied(),
            ..ordered
        },
        DEAD => QueueAttributes {
            max_length: Some(1 + chance.below(8)),
            overflow: Some(Overflow::RejectPublish),
            ..ordered
        },
        _ => ordered,
    }
}

fn policy(queue: u32, attributes: QueueAttributes) -> Policy {
    Policy {
        virtual_host: "/".into(),
        kind: PolicyKind::Regular,
        name: name(queue).to_string(),
        pattern: format!("^{}$", name(queue)),
        apply_to: ApplyTo::Queues,
        priority: 0,
        attributes,
        alternate_exchange: None,
    }
}
