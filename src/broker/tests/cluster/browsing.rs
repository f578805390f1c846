//! Browsing, and moving selected messages, through the port that the console uses.

use ferrymq_amqp::JsonTranslator;
use ferrymq_broker::OverseerSettings;
use ferrymq_core::{Identity, LogDeclaration, Overflow, QueueAttributes};
use ferrymq_overseer::{Browse, Browsed, Disposal, Draft, Error, Messages, Outcome, Search, Selection};

use super::*;

/// Three nodes with their ports, and the default user.
struct Console {
    cluster: Cluster,
    ports: Vec<Arc<dyn Messages>>,
    who: Identity,
    /// The node that is asked.
    at: usize,
}

impl Console {
    async fn start() -> Self {
        let cluster = Cluster::of(3).await;
        let settings = || OverseerSettings {
            cluster: "test".into(),
            translator: Arc::new(JsonTranslator),
            register: Arc::default(),
            process: Arc::new(|_| {}),
        };
        let ports = (0..3).map(|ordinal| cluster.node(ordinal).overseer(settings()).messages).collect();
        let who = cluster.node(0).authenticate(login("guest", "guest", [127, 0, 0, 1].into())).await.unwrap();
        cluster.all_healthy().await;
        Self { cluster, ports, who, at: 0 }
    }

    async fn fill(&self, declaration: QueueDeclaration, bodies: &[&str]) {
        let mut client = self.cluster.client(self.at).await;
        let name = client.session.declare_queue(declaration).await.unwrap().name;
        for body in bodies {
            client.publish(name.as_str(), body).await;
        }
        client.all_confirmed().await;
    }

    async fn browse(&self, queue: &str, wanted: Browse) -> Browsed {
        self.ports[self.at].browse(&self.who, "/", queue, &wanted).await.unwrap()
    }

    async fn bodies(&self, queue: &str) -> Vec<Bytes> {
        self.browse(queue, all()).await.messages.into_iter().map(|message| message.body).collect()
    }

    async fn select(&self, queue: &str, numbers: &[u64]) -> Selection {
        let incarnation = self.browse(queue, all()).await.incarnation;
        Selection { vhost: "/".into(), queue: queue.into(), incarnation, numbers: numbers.to_vec() }
    }

    async fn dispose(&self, queue: &str, numbers: &[u64], disposal: Disposal) -> Outcome {
        self.ports[self.at].dispose(&self.who, &self.select(queue, numbers).await, &disposal).await.unwrap()
    }

    /// Empties a queue, and checks that no message is marked as redelivered.
    async fn drain(&self, queue: &str) -> Vec<Bytes> {
        let fetched = self.ports[self.at].fetch(&self.who, "/", queue, 100, false).await.unwrap();
        assert!(fetched.iter().all(|it| !it.message.redelivered), "{fetched:?}");
        fetched.into_iter().map(|it| it.message.body).collect()
    }
}

fn all() -> Browse {
    Browse { limit: 100, body_bytes: 100, ..Browse::default() }
}

fn numbers(browsed: &Browsed) -> Vec<u64> {
    browsed.messages.iter().map(|message| message.number).collect()
}

fn handled(done: u64, gone: u64) -> Outcome {
    Outcome { done, gone, problem: None }
}

fn queue_with(name: &str, set: impl FnOnce(&mut QueueAttributes)) -> QueueDeclaration {
    let mut declaration = queue(name);
    set(&mut declaration.attributes);
    declaration
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn browsing_works_from_every_node_and_changes_nothing() {
    in_time(async {
        let mut console = Console::start().await;
        console.fill(QueueDeclaration { mirrors: Some(1), ..queue("q") }, &["one", "two", "three"]).await;
        for at in 0..3 {
            console.at = at;
            assert_eq!(console.bodies("q").await, ["one", "two", "three"]);
        }
        let newest = console.browse("q", Browse { newest_first: true, limit: 2, ..all() }).await;
        assert_eq!((numbers(&newest), newest.next, newest.total), (vec![3, 2], Some(1), 3));
        let search = Search { text: "ree".into(), ..Search::default() };
        let found = console.browse("q", Browse { search, body_bytes: 2, ..all() }).await;
        assert_eq!((numbers(&found), found.scanned, found.next), (vec![3], 3, None));
        assert_eq!((found.messages[0].body.len(), found.messages[0].body_bytes), (2, 5));

        console.fill(QueueDeclaration { log: Some(LogDeclaration::default()), ..queue("log") }, &["a", "b"]).await;
        assert_eq!(numbers(&console.browse("log", all()).await), [0, 1]);
        assert_eq!(console.dispose("log", &[1], Disposal::Copy("q".into())).await, handled(1, 0));
        assert_eq!(console.drain("q").await, ["one", "two", "three", "b"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_from_the_middle_touches_no_other_message_and_browsing_needs_no_leader() {
    in_time(async {
        let mut console = Console::start().await;
        console.fill(queue("q"), &["1", "2", "3", "4", "5", "6"]).await;
        console.fill(queue("other"), &[]).await;
        let client = console.cluster.client(0).await;
        let held = client.session.get(&queue("q").name).await.unwrap().unwrap().delivery;
        assert_eq!(console.dispose("q", &[4, 1, 9], Disposal::Move("other".into())).await, handled(1, 2));
        assert_eq!(console.dispose("q", &[5], Disposal::Delete).await, handled(1, 0));
        let shard = held.id.shard;
        client.accept(&[held]);
        assert_eq!(client.messages("q").await.unwrap(), 3);
        drop(client);

        let view = console.cluster.healthy_view().await;
        let leader = view.shards.iter().find(|it| it.id == shard).unwrap().leader.unwrap() as usize - 1;
        console.at = (leader + 1) % 3;
        console.cluster.stop(leader).await;
        assert_eq!(console.drain("q").await, ["2", "3", "6"]);
        assert_eq!(console.bodies("other").await, ["4"]);
        console.cluster.stop((leader + 2) % 3).await;
        assert_eq!(console.bodies("other").await, ["4"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_is_retried_in_its_queue_and_stays_if_that_is_gone() {
    in_time(async {
        let console = Console::start().await;
        let work = queue_with("work", |it| {
            it.dead_letter_exchange = Some(String::new());
            it.dead_letter_routing_key = Some("dead".into());
        });
        console.fill(queue("dead"), &[]).await;
        console.fill(work, &["a"]).await;
        let draft = Draft { routing_key: "work".into(), body: "b".into(), ..Draft::default() };
        assert_eq!(console.ports[0].publish(&console.who, "/", draft).await, Ok(true));
        assert_eq!(console.ports[0].fetch(&console.who, "/", "work", 2, true).await.unwrap().len(), 2);
        while console.bodies("dead").await.len() < 2 {}

        assert_eq!(console.dispose("dead", &[2], Disposal::Retry).await, handled(1, 0));
        let search = Search { routing_key: "work".into(), header: "x-death=rejected".into(), ..Search::default() };
        assert_eq!(numbers(&console.browse("work", Browse { search, ..all() }).await), [3]);
        console.cluster.client(0).await.session.delete_queue(&queue("work").name, false, false).await.unwrap();
        let outcome = console.dispose("dead", &[1], Disposal::Retry).await;
        assert!(outcome.done == 0 && outcome.problem.is_some(), "{outcome:?}");
        assert_eq!(console.drain("dead").await, ["a"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_full_target_has_no_room_for_stays_in_place() {
    in_time(async {
        let console = Console::start().await;
        console.fill(queue_with("q", |it| it.delivery_limit = Some(0)), &["a", "a", "b"]).await;
        for (number, name, overflow) in [(1, "rejects", Overflow::RejectPublish), (2, "drops", Overflow::DropHead)] {
            let target = queue_with(name, |it| (it.max_length, it.overflow) = (Some(2), Some(overflow)));
            console.fill(target, &["old"]).await;
            let outcome = console.dispose("q", &[number, 3], Disposal::Move(name.into())).await;
            assert!(outcome.done == 1 && outcome.problem.is_some(), "{outcome:?}");
            assert_eq!(console.bodies(name).await, ["old", "a"]);
        }
        assert_eq!(console.drain("q").await, ["b"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_selection_a_missing_permission_and_an_exclusive_queue_are_refused() {
    in_time(async {
        let console = Console::start().await;
        let (port, node, client) = (&console.ports[0], console.cluster.node(0), console.cluster.client(0).await);
        console.fill(queue("orders.q"), &["old"]).await;
        let stale = console.select("orders.q", &[1]).await;
        client.session.delete_queue(&queue("orders.q").name, false, false).await.unwrap();
        console.fill(queue("orders.q"), &["new"]).await;
        assert!(matches!(port.dispose(&console.who, &stale, &Disposal::Delete).await, Err(Error::Invalid(_))));

        client.session.declare_queue(QueueDeclaration { exclusive: true, ..queue("own") }).await.unwrap();
        assert!(matches!(port.browse(&console.who, "/", "own", &all()).await, Err(Error::Invalid(_))));

        client.declare("other").await;
        node.declare_user(users::reader("a", "one"), None).await.unwrap();
        let reader = node.authenticate(login("reader", "one", [10, 0, 0, 1].into())).await.unwrap();
        assert!(port.browse(&reader, "/", "orders.q", &all()).await.is_ok());
        assert!(matches!(port.browse(&reader, "/", "other", &all()).await, Err(Error::Forbidden(_))));
        let (selection, disposal) = (console.select("orders.q", &[1]).await, Disposal::Move("other".into()));
        assert!(matches!(port.dispose(&reader, &selection, &disposal).await, Err(Error::Forbidden(_))));
        assert_eq!(console.drain("orders.q").await, ["new"]);
    })
    .await;
}
