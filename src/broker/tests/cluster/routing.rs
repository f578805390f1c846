//! Declarations with arguments, and routing beyond one key at one exchange.

use ferrymq_core::{
    Annotations, BindingDeclaration, ExchangeBinding, ExchangeDeclaration, ExchangeKind, HeaderValue, Headers,
    QueueAttributes, QueueType,
};

use super::*;

pub(super) fn exchange(name: &str, kind: ExchangeKind) -> ExchangeDeclaration {
    let name = ExchangeName::new(name).unwrap();
    ExchangeDeclaration {
        name,
        kind,
        durable: true,
        auto_delete: false,
        internal: false,
        alternate: None,
        delayed: false,
    }
}

pub(super) fn with_alternate(name: &str, alternate: &str) -> ExchangeDeclaration {
    ExchangeDeclaration { alternate: ExchangeName::new(alternate).ok(), ..exchange(name, ExchangeKind::Direct) }
}

pub(super) fn to_queue(source: &str, name: &str, key: &str) -> BindingDeclaration {
    let ExchangeBinding { source, routing_key, arguments, .. } = to_exchange(source, name, key);
    BindingDeclaration { source, queue: queue(name).name, routing_key, arguments }
}

pub(super) fn to_exchange(source: &str, destination: &str, key: &str) -> ExchangeBinding {
    let [source, destination] = [source, destination].map(|name| ExchangeName::new(name).unwrap());
    ExchangeBinding { source, destination, routing_key: RoutingKey::new(key).unwrap(), arguments: Headers::new() }
}

/// Returns a message with a routing key and blind copies.
pub(super) fn sent_to(exchange: &str, key: &str, bcc: &[&str]) -> Message {
    let bcc = bcc.iter().map(|key| RoutingKey::new(*key).unwrap()).collect();
    let annotations = Annotations { bcc, ..Annotations::default() }.boxed();
    Message { exchange: ExchangeName::new(exchange).unwrap(), annotations, ..message(key, "m") }
}

/// Publishes a message that must be routed, and waits for its confirm.
pub(super) async fn store(client: &mut Client, message: Message) {
    client.published += 1;
    let tag = Tag { channel: 1, sequence: client.published };
    assert!(matches!(client.session.publish(message, None, Some(tag)).await, Ok(Published::Routed)));
    client.all_confirmed().await;
}

async fn lengths(client: &Client) -> [u64; 2] {
    [client.messages("a").await.unwrap(), client.messages("b").await.unwrap()]
}

fn with_ttl(name: &str, ttl: u64) -> QueueDeclaration {
    QueueDeclaration { attributes: QueueAttributes { message_ttl: Some(ttl), ..<_>::default() }, ..queue(name) }
}

fn of_type(name: &str, kind: QueueType) -> QueueDeclaration {
    QueueDeclaration { attributes: QueueAttributes { queue_type: Some(kind), ..<_>::default() }, ..queue(name) }
}

fn colour(value: &[u8]) -> Headers {
    Headers::from([("colour".to_owned(), HeaderValue::Text(value.to_vec()))])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn arguments_are_compared_and_only_a_declaration_that_takes_effect_raises_the_level() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let session = cluster.client(0).await.session;
        for kind in [QueueType::Classic, QueueType::Quorum] {
            session.declare_queue(of_type("old", kind)).await.unwrap();
        }
        let refused = session.declare_queue(with_ttl("old", 1)).await;
        assert!(matches!(refused, Err(Refusal::Inequivalent { argument: "x-message-ttl", .. })), "{refused:?}");
        let refused =
            session.declare_queue(QueueDeclaration { durable: false, ..of_type("q", QueueType::Quorum) }).await;
        assert_eq!(refused.unwrap_err().to_string(), "invalid property 'non-durable' for queue 'q' in vhost '/'");
        session
            .bind(BindingDeclaration { arguments: colour(b"red"), ..to_queue("amq.direct", "old", "") })
            .await
            .unwrap();
        session.unbind_exchange(to_exchange("amq.direct", "amq.topic", "")).await.unwrap();
        for durable in [true, false, true] {
            session.declare_queue(QueueDeclaration { durable, exclusive: true, ..queue("own") }).await.unwrap();
        }
        assert_eq!(cluster.node(0).cluster().await.unwrap().level, 1);

        for _ in 0..2 {
            session.declare_queue(with_ttl("new", 1)).await.unwrap();
            session.declare_exchange(with_alternate("e", "one")).await.unwrap();
        }
        assert_eq!(cluster.node(0).cluster().await.unwrap().level, 9);
        for other in [with_ttl("new", 2), queue("new")] {
            assert!(matches!(session.declare_queue(other).await, Err(Refusal::Inequivalent { .. })));
        }
        let refused = session.declare_exchange(with_alternate("e", "another")).await;
        assert!(matches!(refused, Err(Refusal::Inequivalent { argument: "alternate-exchange", .. })), "{refused:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn below_level_9_a_queue_type_is_accepted_as_before_and_what_is_new_is_refused() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        cluster.start_as(Settings { level: 8, ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let session = cluster.client(0).await.session;
        session.declare_queue(of_type("a", QueueType::Quorum)).await.unwrap();
        assert!(matches!(session.declare_queue(with_ttl("b", 1)).await, Err(Refusal::Unavailable { .. })));
        assert!(matches!(session.open_replies(1).await, Err(Refusal::Unavailable { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_reaches_each_queue_once_through_copies_headers_and_a_cycle_of_exchanges() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        cluster.start_as(Settings { header_reader: |it| colour(&it.bytes), ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        let first = client.session.publish(sent_to("amq.match", "", &[]), None, None).await;
        assert!(matches!(first, Ok(Published::Unroutable(_))), "{first:?}");
        for (name, value) in [("a", "red"), ("b", "blue")] {
            client.declare(name).await;
            let arguments = colour(value.as_bytes());
            client.session.bind(BindingDeclaration { arguments, ..to_queue("amq.match", name, "") }).await.unwrap();
        }
        client.session.bind_exchange(to_exchange("amq.topic", "amq.match", "eu.*")).await.unwrap();
        client.session.bind_exchange(to_exchange("amq.match", "amq.topic", "")).await.unwrap();
        let mut red = sent_to("amq.topic", "us.a", &["eu.a", "eu.b"]);
        red.properties.bytes = Bytes::from_static(b"red");
        store(&mut client, red.clone()).await;
        assert_eq!(lengths(&client).await, [1, 0]);
        store(&mut client, sent_to("", "a", &["a", "b", "none"])).await;
        assert_eq!(lengths(&client).await, [2, 1]);

        client.session.unbind_exchange(to_exchange("amq.topic", "amq.match", "eu.*")).await.unwrap();
        assert!(matches!(client.session.publish(red, None, None).await, Ok(Published::Unroutable(_))));
        for binding in [to_exchange("", "amq.topic", ""), to_exchange("amq.topic", "", "")] {
            assert!(matches!(client.session.bind_exchange(binding).await, Err(Refusal::Forbidden { .. })));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_behind_takes_the_alternate_exchange_only_where_no_confirmed_binding_matches() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let behind = (0..3).find(|ordinal| !cluster.node(*ordinal).statistics().leads_catalogue).unwrap();
        let (mut first, mut second) = (cluster.client(behind).await, cluster.client(behind).await);
        let other = cluster.client((behind + 1) % 3).await;
        for name in ["a", "b", "going"] {
            first.declare(name).await;
        }
        first.session.declare_exchange(with_alternate("e", "amq.fanout")).await.unwrap();
        first.session.bind(to_queue("amq.fanout", "b", "")).await.unwrap();
        first.session.bind(to_queue("e", "going", "old")).await.unwrap();

        cut.send_replace(Some(cluster.ports[behind]));
        other.session.delete_queue(&queue("going").name, false, false).await.unwrap();
        other.session.bind(to_queue("e", "a", "new")).await.unwrap();
        // Both are routed by the old copy first. The second one is routed again, as its queue is gone.
        let mut both = Box::pin(futures::future::join(
            store(&mut first, sent_to("e", "new", &[])),
            store(&mut second, sent_to("e", "old", &[])),
        ));
        assert!(futures::poll!(&mut both).is_pending());
        cut.send_replace(None);
        both.await;
        assert_eq!(lengths(&other).await, [1, 1]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_exchange_confirms_without_a_binding_and_hides_its_queue() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        for _ in 0..2 {
            let delayed = ExchangeDeclaration { delayed: true, ..exchange("later", ExchangeKind::Direct) };
            client.session.declare_exchange(delayed).await.unwrap();
        }
        let hidden = queue("amq.delayed.1");
        let is_missing = |refusal| matches!(refusal, Refusal::NotFound { .. });
        assert!(client.session.check_queue(&hidden.name).await.is_err_and(is_missing));
        assert!(client.session.purge_queue(&hidden.name).await.is_err_and(is_missing));
        assert_eq!(client.session.delete_queue(&hidden.name, false, false).await, Ok(0));
        for undelayed in [sent_to("", hidden.name.as_str(), &[]), sent_to("later", "k", &[])] {
            assert!(matches!(client.session.publish(undelayed, None, None).await, Ok(Published::Unroutable(_))));
        }
        assert!(matches!(client.session.declare_queue(hidden).await, Err(Refusal::Forbidden { .. })));
        let annotations = Annotations { delay: Some(60_000), ..Annotations::default() }.boxed();
        store(&mut client, Message { annotations, ..sent_to("later", "k", &[]) }).await;
    })
    .await;
}
