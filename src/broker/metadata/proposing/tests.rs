use std::{pin::pin, time::Duration};

use ferrymq_catalogue::{Answer, BindingRecord, Command, ExchangeRecord, NodeRecord};
use ferrymq_core::ExchangeKind;
use futures::FutureExt;
use tokio::{task::yield_now, time::timeout};

use crate::{
    lifecycle::PlacementRefusal,
    link::{Reply, decode, encode},
    metadata::CatalogueMachine,
    node::{
        Parts,
        fixture::{lead_catalogue, leader},
    },
};

const IN_TIME: Duration = Duration::from_secs(30);

/// Holds something up behind its look, as it is about to propose, and puts these commands into the log meanwhile. They are not
/// applied yet when it goes on.
async fn held_up<T>(node: &Parts, asked: impl Future<Output = T>, meanwhile: &[Command]) -> T {
    let open = node.catalogue.replica.get().unwrap();
    let mut asked = pin!(asked);
    let has_looked = async {
        // A turn that is given back goes to who waits for it.
        while let Ok(turn) = open.proposing.try_lock() {
            yield_now().await;
            assert!(asked.as_mut().now_or_never().is_none());
            drop(turn);
        }
    };
    timeout(IN_TIME, has_looked).await.unwrap();
    for command in meanwhile {
        open.group.propose(CatalogueMachine::encode(command).unwrap()).await.unwrap();
    }
    timeout(IN_TIME, asked).await.unwrap()
}

#[tokio::test]
async fn a_node_is_not_removed_that_may_have_got_shards_again_since_it_was_seen_to_hold_none() {
    let (node, ..) = leader().await;
    let group = lead_catalogue(&node).await;
    let drain = |draining| Command::SetDraining { ordinal: 1, draining };
    // No removal goes by a shard that nobody leads.
    group.machine().catalogue.records.shards.clear();
    group.machine().catalogue.apply(Command::AddNode(NodeRecord::at(1)));
    group.machine().catalogue.apply(drain(true));
    let is_there = || group.machine().catalogue.node_of(1).is_some();

    let outcome = held_up(&node, node.lifecycle.remove_node(1), &[drain(false), drain(true)]).await;
    assert!(matches!(outcome, Err(PlacementRefusal::Unavailable(_))), "{outcome:?}");
    assert!(is_there());

    let of_clients = Command::DeleteQueue { virtual_host: "/".into(), name: "q".into(), id: None };
    assert_eq!(held_up(&node, node.lifecycle.remove_node(1), &[of_clients, drain(true)]).await, Ok(()));
    assert!(!is_there());
    assert_eq!(node.catalogue.level(), 1, "the cluster keeps its way back");
}

#[tokio::test]
async fn a_shard_is_not_given_up_where_a_node_has_come_in_since_all_were_asked() {
    let (node, queue, _) = leader().await;
    let group = lead_catalogue(&node).await;
    let shard = queue.shard % 12 + 1;
    group.machine().catalogue.apply(Command::ShardBegun { shard });

    let outcome =
        held_up(&node, node.lifecycle.give_up_shard(shard, false, None), &[Command::AddNode(NodeRecord::at(1))]).await;
    assert!(matches!(outcome, Err(PlacementRefusal::Unavailable(_))), "{outcome:?}");
    assert!(!group.machine().catalogue.is_lost(shard));
}

#[tokio::test]
async fn the_leader_has_no_shard_go_on_with_a_node_that_was_replaced_since_another_one_asked_it() {
    let (node, queue, _) = leader().await;
    let group = lead_catalogue(&node).await;
    let comes_in = async |uuid: &str| {
        let command = Command::AddNode(NodeRecord { uuid: uuid.into(), ..NodeRecord::at(1) });
        group.propose(CatalogueMachine::encode(&command).unwrap()).await.unwrap().applied().await.unwrap().0
    };
    let (with_mirror, empty) = (comes_in("with a mirror").await, comes_in("empty").await);
    for (seen, left_on, is_given_up) in [(with_mirror, 2, false), (empty, 3, true)] {
        let command = CatalogueMachine::encode(&Command::ShardGivenUp { shard: queue.shard, left_on }).unwrap();
        // `Call::Propose`, as it comes over a link.
        let call = decode(&encode(&(2_u8, command.to_vec(), Some(seen)))).unwrap();
        let reply = timeout(IN_TIME, node.answer_call(2, call)).await.unwrap();
        assert!(matches!(reply, Ok(Reply::Answer { .. })), "{reply:?}");
        assert_eq!(group.machine().catalogue.is_lost(queue.shard), is_given_up);
    }
}

#[tokio::test]
async fn a_removal_without_an_answer_is_sent_again_only_where_it_has_not_taken_effect() {
    let host = || "/".to_owned();
    let exchange = ExchangeRecord { kind: ExchangeKind::Direct, durable: true, auto_delete: false, internal: false };
    let binding = |key: &str| BindingRecord { exchange: "e".into(), queue: "q".into(), key: key.into() };
    let declare = Command::DeclareExchange { virtual_host: host(), name: "e".into(), exchange };
    let bind = Command::Bind { virtual_host: host(), binding: binding("k") };
    let unbind = |key: &str| Command::Unbind { virtual_host: host(), binding: binding(key) };
    let delete = |name: &str| Command::DeleteExchange { virtual_host: host(), name: name.into(), if_unused: false };
    for (removal, meanwhile, stays) in [
        (unbind("k"), unbind("k"), true),
        (unbind("k"), unbind("another"), false),
        (delete("e"), delete("e"), true),
        (delete("e"), delete("another"), false),
    ] {
        let (node, ..) = leader().await;
        for command in [&declare, &bind] {
            node.catalogue.replica.get().unwrap().group.machine().catalogue.apply(command.clone());
        }
        // Nobody leads, so it gets no answer. It cannot tell its own attempt from what is written meanwhile.
        let mut asked = pin!(node.catalogue.propose_for_client(removal.clone()));
        assert!(asked.as_mut().now_or_never().is_none());
        lead_catalogue(&node).await;
        for command in [&meanwhile, &declare, &bind] {
            assert_eq!(node.catalogue.propose(command.clone()).await.unwrap(), Answer::Done);
        }
        assert_eq!(timeout(IN_TIME, asked).await.unwrap().unwrap(), Answer::Done);
        let is_there = node.catalogue.read(|catalogue| catalogue.answer_if_unchanged(&removal).is_none()).unwrap();
        assert_eq!(is_there, stays);
    }
}
