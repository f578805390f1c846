//! Direct reply-to.

use ferrymq_core::{Committed, Transaction};

use super::{
    routing::{sent_to, store},
    *,
};

pub(super) async fn next_reply(client: &mut Client) -> (u16, Bytes) {
    match client.events.recv().await.unwrap() {
        Event::Reply { channel, message, .. } => (channel, message.body),
        other => panic!("{other:?} is no reply"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_cross_brokers_in_order_and_reach_only_the_exact_address_while_it_is_open() {
    in_time(async {
        let cluster = Cluster::of(2).await;
        cluster.all_healthy().await;
        let (mut caller, mut server) = (cluster.client(0).await, cluster.client(1).await);
        let address = caller.session.open_replies(7).await.unwrap().to_string();
        let closed = caller.session.open_replies(8).await.unwrap().to_string();
        caller.session.close_replies(8);
        let guessed = format!("{}.{:032}", address.rsplit_once('.').unwrap().0, 0);
        for wrong in [closed.as_str(), guessed.as_str(), "amq.rabbitmq.reply-to.9.1.1.0", "amq.rabbitmq.reply-to."] {
            server.publish(wrong, "lost").await;
            assert!(matches!(server.messages(wrong).await, Err(Refusal::NotFound { .. })), "{wrong}");
        }
        // Together they are more than may wait on a link.
        let replies = ["a", "b", "c", "d"].map(|letter| letter.repeat(1 << 20));
        for body in &replies {
            server.publish(&address, body).await;
        }
        server.declare("copies").await;
        store(&mut server, sent_to("", &address, &["copies"])).await;
        for body in replies.into_iter().chain(["m".to_owned()]) {
            assert!(next_reply(&mut caller).await == (7, Bytes::from(body)));
        }
        assert_eq!((server.messages("copies").await, server.messages(&address).await), (Ok(1), Ok(0)));
        let reply = |body| (message(&address, body), None);
        let commit = |publishes| server.session.commit(Transaction { publishes, settlements: Vec::new() });
        commit(vec![reply("refused"), (sent_to("missing", "", &[]), None)]).await.unwrap_err();
        assert_eq!(commit(vec![reply("committed")]).await, Ok(Committed::default()));
        assert_eq!(next_reply(&mut caller).await.1, "committed");
        drop(caller);
        assert!(matches!(server.messages(&address).await, Err(Refusal::NotFound { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_that_nobody_reads_are_dropped_beyond_the_budget() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (mut caller, mut server) = (cluster.client(0).await, cluster.client(0).await);
        let address = caller.session.open_replies(1).await.unwrap();
        for _ in 0..12 {
            server.publish(address.as_str(), &"x".repeat(1 << 20)).await;
        }
        server.all_confirmed().await;
        // One network address has 8 MiB here.
        assert_eq!(std::iter::from_fn(|| caller.events.try_recv().ok()).count(), 7);
        server.publish(address.as_str(), "again").await;
        assert_eq!(next_reply(&mut caller).await.1, "again");
    })
    .await;
}
