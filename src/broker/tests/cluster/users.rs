//! Users: what they may do, how long they may stay, and what outlives a restart.

use ferrymq_broker::{RestoreTarget, User, UserPermission, UserRefusal};
use ferrymq_core::{BindingDeclaration, ExchangeDeclaration, ExchangeKind};
use futures::FutureExt as _;
use tokio::task::coop::unconstrained;

use super::{
    backups::{all_archived, archive_in, archiving, restored},
    *,
};

/// May read what begins with `orders.`, and write nothing.
pub(super) fn reader(owner: &str, password: &str) -> User {
    User {
        name: "reader".into(),
        owner_name: format!("shop/{owner}"),
        owner_uid: owner.into(),
        password: password.into(),
        password_version: format!("of {password}"),
        permissions: vec![permission("", "", "^orders\\.")],
        limits: Default::default(),
        tags: Vec::new(),
    }
}

fn permission(configure: &str, write: &str, read: &str) -> UserPermission {
    UserPermission { virtual_host: "/".into(), configure: configure.into(), write: write.into(), read: read.into() }
}

async fn log_in(node: &Node, password: &str) -> Result<ferrymq_core::Identity, LoginRefused> {
    node.authenticate(login("reader", password, [10, 0, 0, 1].into())).await
}

async fn opened(node: &Node, password: &str) -> Client {
    let identity = log_in(node, password).await.unwrap();
    let (sender, events) = events();
    let session = node.open(&identity, VirtualHostName::root(), sender).await.unwrap();
    Client { session, events, published: 0, confirmed: Vec::new(), arrived: Vec::new() }
}

fn named(name: &str) -> QueueName {
    QueueName::new(name.to_owned()).unwrap()
}

fn exchange(name: &str) -> ExchangeName {
    ExchangeName::new(name.to_owned()).unwrap()
}

fn refused<T: std::fmt::Debug>(outcome: Result<T, Refusal>, sentence: &str) {
    match outcome {
        Err(Refusal::Forbidden { reason }) => assert_eq!(reason, sentence),
        other => panic!("{other:?} where this was expected: {sentence}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guest_comes_in_only_from_this_machine_and_only_with_the_password() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let far = node.authenticate(login("guest", "guest", [10, 0, 0, 1].into())).await;
        assert!(matches!(far, Err(LoginRefused::LoopbackOnly { .. })));
        let wrong = node.authenticate(login("guest", "wrong", [127, 0, 0, 1].into())).await;
        assert!(matches!(wrong, Err(LoginRefused::Credentials { .. })));
        let unknown = node.authenticate(login("nobody", "x", [127, 0, 0, 1].into())).await;
        assert!(matches!(unknown, Err(LoginRefused::Credentials { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_does_what_it_may_and_nothing_else() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut owner = cluster.client(0).await;
        for name in ["orders.eu", "invoices"] {
            owner.declare(name).await;
            owner.publish(name, "m").await;
        }
        owner.all_confirmed().await;
        let node = cluster.node(0);
        node.declare_user(reader("a", "one"), None).await.unwrap();
        let mut client = opened(node, "one").await;
        let Client { session, .. } = &client;
        let on = |permission: &str, what: &str, name: &str| {
            format!("{permission} access to {what} '{name}' in vhost '/' refused for user 'reader'")
        };
        refused(session.declare_queue(queue("orders.eu")).await, &on("configure", "queue", "orders.eu"));
        refused(session.delete_queue(&named("orders.eu"), false, false).await, &on("configure", "queue", "orders.eu"));
        refused(session.purge_queue(&named("invoices")).await, &on("read", "queue", "invoices"));
        refused(session.get(&named("invoices")).await, &on("read", "queue", "invoices"));
        refused(session.subscribe(reading("invoices", 1, None)).await, &on("read", "queue", "invoices"));
        let published = session.publish(message("orders.eu", "m"), None, None).await;
        refused(published, &on("write", "exchange", "amq.default"));
        refused(session.may_publish(&exchange("amq.topic")), &on("write", "exchange", "amq.topic"));
        owner.session.may_publish(&exchange("amq.topic")).unwrap();
        let binding = BindingDeclaration {
            source: exchange("amq.topic"),
            queue: named("orders.eu"),
            routing_key: RoutingKey::new("#".to_owned()).unwrap(), arguments: <_>::default() };
        refused(session.bind(binding.clone()).await, &on("write", "queue", "orders.eu"));
        refused(session.unbind(binding).await, &on("write", "queue", "orders.eu"));
        let declared = ExchangeDeclaration {
            name: exchange("new"),
            kind: ExchangeKind::Topic,
            durable: true,
            auto_delete: false,
            internal: false, alternate: None, delayed: false };
        refused(session.declare_exchange(declared).await, &on("configure", "exchange", "new"));
        refused(session.delete_exchange(&exchange("new"), false).await, &on("configure", "exchange", "new"));
        let unnamed = session.declare_queue(queue("")).await;
        assert!(
            matches!(&unnamed, Err(Refusal::Forbidden { reason }) if reason.starts_with("configure access to queue 'amq.gen-")),
            "{unnamed:?}"
        );
        // To look whether something is there, nothing is needed.
        assert_eq!(session.check_queue(&named("invoices")).await.unwrap().messages, 1);
        session.check_exchange(&exchange("amq.topic")).await.unwrap();
        client.consume("orders.eu", 1).await;
        assert_eq!(bodies(&client.receive(1).await), ["m"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_may_not_write_is_refused_before_its_message_is_routed() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let owner = cluster.client(0).await;
        owner.declare("q").await;
        let routing_key = RoutingKey::new(format!("#.{}b.#", "a.".repeat(60))).unwrap();
        let binding = BindingDeclaration {
            source: exchange("amq.topic"),
            queue: named("q"),
            routing_key,
            arguments: <_>::default(),
        };
        owner.session.bind(binding).await.unwrap();
        cluster.node(0).declare_user(reader("a", "one"), None).await.unwrap();
        let client = opened(cluster.node(0), "one").await;
        // It leads to so many places in that pattern that it would be matched on another thread, and waited for.
        let key = ["a"; 120].join(".");
        // Nor is it told which exchanges there are.
        for name in ["amq.topic", "not there"] {
            let publish =
                client.session.publish(Message { exchange: exchange(name), ..message(&key, "m") }, None, None);
            let at_once = unconstrained(publish).now_or_never().expect("nothing is waited for");
            refused(at_once, &format!("write access to exchange '{name}' in vhost '/' refused for user 'reader'"));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_user_may_do_changes_at_once_for_those_that_are_there() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let owner = cluster.client(0).await;
        owner.declare("orders.eu").await;
        let mut user = reader("a", "one");
        cluster.node(0).declare_user(user.clone(), None).await.unwrap();
        for node in cluster.nodes.iter().flatten() {
            assert_eq!(node.users().await.unwrap().len(), 2, "every node knows the user");
        }
        let client = opened(cluster.node(2), "one").await;
        let publish = || client.session.publish(message("orders.eu", "m"), None, None);
        assert!(publish().await.is_err());
        user.permissions = vec![permission("", "^amq\\.default$", "")];
        cluster.node(0).declare_user(user.clone(), None).await.unwrap();
        loop {
            if publish().await.is_ok() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        user.permissions = Vec::new();
        cluster.node(1).declare_user(user, None).await.unwrap();
        loop {
            if publish().await.is_err() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // Without permissions nobody opens the virtual host, and everybody is who it is.
        let identity = log_in(cluster.node(1), "one").await.unwrap();
        let opened = cluster.node(1).open(&identity, VirtualHostName::root(), events().0).await.map(drop);
        refused(opened, "access to vhost '/' refused for user 'reader'");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_stay_when_the_password_changes_and_go_when_the_user_does() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        cluster.client(0).await.declare("orders.eu").await;
        let node = cluster.node(0);
        node.declare_user(reader("a", "one"), None).await.unwrap();
        let mut client = opened(node, "one").await;
        node.declare_user(reader("a", "two"), None).await.unwrap();
        assert!(matches!(log_in(node, "one").await, Err(LoginRefused::Credentials { .. })));
        assert!(log_in(node, "two").await.is_ok());
        assert!(client.session.get(&named("orders.eu")).await.unwrap().is_none());
        // Another's user is left alone.
        node.remove_user("reader", "b", true).await.unwrap();
        assert!(log_in(node, "two").await.is_ok());
        node.remove_user("reader", "a", true).await.unwrap();
        assert!(matches!(log_in(node, "two").await, Err(LoginRefused::Credentials { .. })));
        let refusal = client.session.get(&named("orders.eu")).await;
        refused(refusal, "read access to queue 'orders.eu' in vhost '/' refused for user 'reader'");
        let reason = loop {
            if let Event::Closing(reason) = client.events.recv().await.unwrap() {
                break reason;
            }
        };
        assert_eq!(reason, "user 'reader' was deleted");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_logged_in_as_a_user_that_was_deleted_comes_in_as_no_other_of_its_name() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        node.declare_user(reader("a", "one"), None).await.unwrap();
        let identity = log_in(node, "one").await.unwrap();
        node.remove_user("reader", "a", true).await.unwrap();
        node.declare_user(reader("b", "two"), None).await.unwrap();
        let came_in = node.open(&identity, VirtualHostName::root(), events().0).await.map(drop);
        refused(came_in, "access to vhost '/' refused for user 'reader'");
        opened(node, "two").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_shows_the_stamp_of_the_user_that_it_was_told_last() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let first = node.put_user("ferry".into(), "new".into(), false, None).await.unwrap();
        node.declare_user(reader("a", "one"), None).await.unwrap();
        assert_eq!(node.cluster().await.unwrap().user_stamp, first);
        let second = node.put_user("ferry".into(), "new".into(), false, None).await.unwrap();
        assert_ne!(first, second, "a password could be guessed by it");
        assert_eq!(node.cluster().await.unwrap().user_stamp, second);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_may_do_everything_is_replaced_and_has_no_rights_left() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        node.declare_user(reader("a", "one"), None).await.unwrap();
        let mut guest = cluster.client(0).await;
        let taken = node.put_user("reader".into(), "new".into(), false, None).await;
        assert_eq!(taken, Err(UserRefusal::Owned { owner: "shop/a".into() }));
        node.put_user("ferry".into(), "new".into(), false, None).await.unwrap();
        let names: Vec<String> = node.users().await.unwrap().into_iter().map(|user| user.name).collect();
        assert_eq!(names, ["ferry", "reader"]);
        let here = [127, 0, 0, 1].into();
        assert!(node.authenticate(login("ferry", "new", here)).await.is_ok());
        assert!(matches!(
            node.authenticate(login("guest", "guest", here)).await,
            Err(LoginRefused::Credentials { .. })
        ));
        while !matches!(guest.events.recv().await.unwrap(), Event::Closing(_)) {}
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_are_listed_in_parts() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        node.declare_user(reader("a", "one"), None).await.unwrap();
        let part = async |after: Option<&str>, limit: usize| {
            let (views, more) = node.users_after(after, std::num::NonZeroUsize::new(limit)).await.unwrap();
            (views.into_iter().map(|view| view.name).collect::<Vec<_>>().join(" "), more)
        };
        assert_eq!(part(None, 1).await, ("guest".to_owned(), true));
        assert_eq!(part(None, 2).await, ("guest reader".to_owned(), false));
        assert_eq!(part(Some("guest"), 1).await, ("reader".to_owned(), false));
        assert_eq!(part(Some("h"), 1).await, ("reader".to_owned(), false));
        assert_eq!(part(Some("reader"), 1).await, (String::new(), false));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_users_outlive_a_restart_and_have_one_owner() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let declared = cluster.node(0).declare_user(reader("a", "one"), None).await.unwrap();
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let node = cluster.node(0);
        let users = node.users().await.unwrap();
        assert_eq!(users.iter().find(|user| user.name == "reader"), Some(&declared));
        assert!(users.iter().any(|user| user.name == "guest" && user.declared.is_none()));
        let other = node.declare_user(reader("b", "one"), None).await;
        assert_eq!(other, Err(UserRefusal::Owned { owner: "shop/a".into() }));
        let guest = User { name: "guest".into(), ..reader("a", "one") };
        assert_eq!(node.declare_user(guest, None).await, Err(UserRefusal::OfCluster { name: "guest".into() }));
        let mut wrong = reader("a", "one");
        wrong.permissions[0].write = "orders(".into();
        let said = node.declare_user(wrong, None).await.unwrap_err().to_string();
        assert!(
            said.contains("'orders(', write on '/', is no regular expression: ") && said.contains("unclosed group")
        );
        let mut elsewhere = reader("a", "one");
        elsewhere.permissions[0].virtual_host = "shop".into();
        let said = node.declare_user(elsewhere, None).await;
        assert_eq!(said, Err(UserRefusal::NoVirtualHost { name: "shop".into() }));
        let client = opened(node, "one").await;
        assert!(client.session.publish(message("orders.eu", "m"), None, None).await.is_err());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_that_was_changed_opens_no_broker_that_starts_and_has_not_heard_of_it() {
    in_time(async {
        let mut cluster = Cluster::with_segments(3, 1 << 20).await;
        cluster.node(0).declare_user(reader("a", "old"), None).await.unwrap();
        let mut publisher = cluster.client(0).await;
        publisher.declare("q").await;
        // What the last node knows when it starts: its snapshot of the catalogue, made once its journal has gone on.
        let snapshot = cluster.directory.path().join("2/snapshots/0.snapshot");
        while !snapshot.exists() {
            for _ in 0..10 {
                publisher.publish("q", &"x".repeat(20_000)).await;
            }
            publisher.all_confirmed().await;
        }
        drop(publisher);
        cluster.stop(2).await;
        cluster.node(0).declare_user(reader("a", "new"), None).await.unwrap();
        cluster.stop(0).await;
        cluster.stop(1).await;
        cluster.start(2).await;
        let node = cluster.node(2).clone();
        let answer = async {
            loop {
                match log_in(&node, "old").await {
                    Err(LoginRefused::Unavailable { .. }) => tokio::time::sleep(Duration::from_millis(5)).await,
                    answer => return answer,
                }
            }
        };
        let (answer, ()) = tokio::join!(answer, cluster.start(0));
        assert!(matches!(answer, Err(LoginRefused::Credentials { .. })), "{answer:?}");
        assert!(log_in(&node, "new").await.is_ok());
    })
    .await;
}

/// The operator would take the user for a new one, and declare it with the password that it finds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_starts_lists_no_users_before_it_has_a_majority() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let declared = cluster.node(0).declare_user(reader("a", "one"), None).await.unwrap();
        for ordinal in 0..3 {
            cluster.stop(ordinal).await;
        }
        cluster.start(2).await;
        let alone = cluster.node(2).users().await;
        assert!(matches!(&alone, Err(UserRefusal::Unavailable(why)) if why.contains("majority")), "{alone:?}");
        cluster.start(0).await;
        cluster.start(1).await;
        cluster.all_serve().await;
        assert!(cluster.node(2).users().await.unwrap().contains(&declared));
    })
    .await;
}

/// Who was let in then may have lost that right since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_logs_in_as_a_restored_user_until_somebody_declares_it() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let cluster = archiving(1, &archive).await;
        cluster.node(0).declare_user(reader("a", "one"), None).await.unwrap();
        all_archived(&cluster).await;
        drop(cluster);
        let cluster = restored(1, &archive, RestoreTarget::Latest).await;
        let node = cluster.node(0);
        assert!(matches!(log_in(node, "one").await, Err(LoginRefused::Credentials { .. })));
        // The cluster's own user is there.
        cluster.client(0).await;
        node.declare_user(reader("b", "one"), None).await.unwrap();
        assert!(log_in(node, "one").await.is_ok());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_could_do_everything_in_another_cluster_is_not_restored() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let cluster = archiving(1, &archive).await;
        cluster.node(0).put_user("reader".into(), "one".into(), false, None).await.unwrap();
        all_archived(&cluster).await;
        drop(cluster);
        let cluster = restored(1, &archive, RestoreTarget::Latest).await;
        assert!(matches!(log_in(cluster.node(0), "one").await, Err(LoginRefused::Credentials { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declaration_that_comes_late_brings_back_no_password_and_no_user() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let other = cluster.node(0);
        // Two of them do not lead the catalogue.
        for paused in [0, 1, 2].map(|ordinal| cluster.node(ordinal)) {
            let seen = Some(paused.catalogue_entry().await.unwrap());
            other.declare_user(reader("a", "new"), None).await.unwrap();
            let late = paused.declare_user(reader("a", "old"), seen).await;
            assert!(matches!(late, Err(UserRefusal::Unavailable(_))), "{late:?}");
            assert!(log_in(paused, "new").await.is_ok());

            let seen = Some(paused.catalogue_entry().await.unwrap());
            other.remove_user("reader", "a", true).await.unwrap();
            let late = paused.declare_user(reader("a", "new"), seen).await;
            assert!(matches!(late, Err(UserRefusal::Unavailable(_))), "{late:?}");
            assert_eq!(paused.users().await.unwrap().len(), 1);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_default_user_that_comes_late_replaces_no_later_one_and_holds_up_no_other_user() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let node = cluster.node(0);
        let seen = Some(node.catalogue_entry().await.unwrap());
        let stamp = node.put_user("ferry".into(), "new".into(), false, seen).await.unwrap();
        let late = node.put_user("earlier".into(), "old".into(), false, seen).await;
        assert!(matches!(late, Err(UserRefusal::Unavailable(_))), "{late:?}");
        assert_eq!(node.cluster().await.unwrap().user_stamp, stamp);
        node.declare_user(reader("a", "one"), seen).await.unwrap();
    })
    .await;
}
