//! Virtual hosts, policies, attributes of topics and limits of users, as the admin API sets and shows them.

use ferrymq_broker::{ApplyTo, HostRefusal, HostSettings, Managed, Policy, PolicyKind, TopicPermission, UserRefusal};
use ferrymq_core::QueueAttributes;

use super::{Cluster, in_time, topics::topic, users::reader};

fn length(most: u64) -> QueueAttributes {
    QueueAttributes { max_length: Some(most), ..QueueAttributes::default() }
}

pub(crate) fn cap(host: &str, pattern: &str) -> Policy {
    Policy {
        virtual_host: host.into(),
        kind: PolicyKind::Regular,
        name: "cap".into(),
        pattern: pattern.into(),
        apply_to: ApplyTo::Queues,
        priority: 0,
        attributes: length(1),
        alternate_exchange: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_managed_set_is_taken_whole_and_only_a_change_raises_the_level() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let settings = HostSettings { max_queues: Some(5), ..HostSettings::default() };
        let set = |pattern| Managed {
            virtual_hosts: [("shop".to_owned(), settings)].into(),
            policies: vec![cap("shop", pattern)],
        };
        node.set_managed(Managed::default(), None).await.unwrap();
        let refused = node.set_managed(set("("), None).await.unwrap_err();
        assert!(matches!(&refused, HostRefusal::Invalid(why) if why.contains("'cap' in vhost 'shop'")), "{refused}");
        assert_eq!(node.put_policy(cap("shop", "")).await, Err(HostRefusal::NotFound("shop".into())));
        assert_eq!(node.cluster().await.unwrap().level, 1);

        let seen = Some(node.catalogue_entry().await.unwrap());
        node.set_managed(set("^a"), seen).await.unwrap();
        assert!(matches!(node.set_managed(set("^late"), seen).await, Err(HostRefusal::Unavailable(_))));
        assert!(matches!(node.remove_virtual_host("shop".into()).await, Err(HostRefusal::Invalid(_))));
        let shop = node.virtual_hosts().await.unwrap().remove(1);
        assert_eq!((shop.managed, shop.settings, shop.policies), (true, settings, vec![(cap("shop", "^a"), true)]));

        node.set_managed(Managed::default(), None).await.unwrap();
        let shop = node.virtual_hosts().await.unwrap().remove(1);
        assert_eq!((shop.managed, shop.settings, shop.policies), (false, HostSettings::default(), Vec::new()));
        node.remove_virtual_host("shop".into()).await.unwrap();
        assert_eq!(node.virtual_hosts().await.unwrap().len(), 1);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_echoes_its_attributes_and_a_queue_that_it_leaves_keeps_them() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let mut life = topic("life", &["plain", "capped"]);
        node.declare_topic(life.clone(), None).await.unwrap();
        node.put_policy(cap("/", "^capped$")).await.unwrap();
        let attributes = QueueAttributes { dead_letter_exchange: Some("gone".into()), ..length(10) };
        life.queues[1].attributes = attributes.clone();
        let view = node.declare_topic(life.clone(), None).await.unwrap();
        assert_eq!((&view.topic, view.drift.as_str(), &view.queues[0].effective), (&life, "", &None));
        let effective = view.queues[1].effective.as_ref().unwrap();
        assert_eq!((effective.attributes.max_length, effective.policy.as_deref()), (Some(1), Some("cap")));
        assert!(effective.dead_letter_exchange_missing);

        node.remove_policy("/".into(), PolicyKind::Regular, "cap".into()).await.unwrap();
        node.declare_topic_moving(topic("life", &["plain"]), &["capped".into()], None).await.unwrap();
        assert_eq!(node.queue("/", "capped").await.unwrap().unwrap().effective.unwrap().attributes, attributes);
        assert_eq!(node.queue("/", "other").await, Ok(None));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_only_the_limits_of_a_user_is_taken() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (node, mut user) = (cluster.node(0), reader("a", "one"));
        for most in [None, Some(2), None] {
            user.limits.max_connections = most;
            node.declare_user(user.clone(), None).await.unwrap();
            let listed = node.users().await.unwrap().into_iter().find_map(|view| view.declared);
            assert_eq!(listed.unwrap().limits, user.limits);
        }
        let [virtual_host, exchange, write, read] = ["/", "amq.topic", "(", ""].map(str::to_owned);
        user.limits.topic_permissions.push(TopicPermission { virtual_host, exchange, write, read });
        assert!(matches!(node.declare_user(user, None).await, Err(UserRefusal::Invalid(_))));
    })
    .await;
}
