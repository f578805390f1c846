//! Queues that are taken out of their topics, and put back.

use ferrymq_broker::{Binding, Topic, TopicRefusal};
use ferrymq_core::BindingDeclaration;

use super::{topics::topic, *};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_queue_that_a_client_has_bound_stays_when_it_is_taken_out_of_its_topic() {
    in_time(async {
        for (is_removed, keeps_bindings) in [(false, true), (false, false), (true, true)] {
            let cluster = Cluster::of(1).await;
            let (node, client) = (cluster.node(0), cluster.client(0).await);
            client.declare("billing").await;
            let (source, routing_key) = (ExchangeName::new("amq.direct").unwrap(), RoutingKey::new("bill").unwrap());
            let queue = QueueName::new("billing").unwrap();
            let binding = BindingDeclaration { source: source.clone(), queue, routing_key, arguments: <_>::default() };
            client.session.bind(binding).await.unwrap();
            let life = |queues: &[&str]| {
                let bindings = vec![Binding { source: "amq.direct".into(), routing_key: "life".into() }];
                Topic { bindings, ..topic("life", queues) }
            };
            node.declare_topic(life(&["billing", "own"]), None).await.unwrap();
            if is_removed {
                node.remove_topic("/", "life", "o", true, false, Some(&[][..])).await.unwrap();
            } else {
                // A binding that goes in the same edit is not taken for a client's.
                let edited = if keeps_bindings { life(&[]) } else { topic("life", &[]) };
                let view = node.declare_topic(edited.clone(), None).await.unwrap();
                assert_eq!((view.topic, view.drift), (edited, String::new()));
            }
            assert_eq!(client.messages("billing").await, Ok(0));
            let gone = client.messages("own").await;
            assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
            for (key, is_bound) in [("bill", true), ("life", false)] {
                let sent = Message { exchange: source.clone(), ..message(key, "m") };
                let published = client.session.publish(sent, None, None).await.unwrap();
                assert_eq!(matches!(published, Published::Routed), is_bound, "{key}");
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_adopts_nothing_is_told_how_it_gets_a_queue_back_with_its_messages() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        let refusing = |queues: &[&str]| Topic { adopt: false, ..topic("life", queues) };
        node.declare_topic(refusing(&["paid"]), None).await.unwrap();
        client.publish("paid", "m").await;
        client.all_confirmed().await;
        node.declare_topic(refusing(&[]), None).await.unwrap();
        let refused = node.declare_topic(refusing(&["paid"]), None).await;
        let Err(TopicRefusal::Incompatible(why)) = refused else { panic!("{refused:?}") };
        assert!(why.contains("; set that to AdoptIfCompatible once") && why.contains("a queue's messages"), "{why}");
        node.declare_topic(topic("life", &["paid"]), None).await.unwrap();
        assert_eq!(node.declare_topic(refusing(&["paid"]), None).await.unwrap().drift, "");
        assert_eq!(client.messages("paid").await, Ok(1));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_queue_that_moves_to_another_topic_takes_what_is_published_to_it_meanwhile() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        node.declare_topic(topic("giver", &["moved", "dropped"]), None).await.unwrap();
        let view = node.declare_topic_moving(topic("giver", &[]), &["moved".to_owned()], None).await.unwrap();
        assert_eq!((view.topic, view.drift), (topic("giver", &[]), String::new()));
        assert_eq!(client.messages("moved").await, Ok(0));
        let gone = client.messages("dropped").await;
        assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
        client.publish("moved", "m").await;
        client.all_confirmed().await;
        assert_eq!(node.declare_topic(topic("taker", &["moved"]), None).await.unwrap().drift, "");
        assert_eq!(client.messages("moved").await, Ok(1));
    })
    .await;
}
