//! Brokers that are cut off from the others while they run.

use std::io;

use ferrymq_broker::{Lookup, Network, Stream, without_lookup};
use ferrymq_core::{BindingDeclaration, LogDeclaration};
use ferrymq_testkit::SimulatedDisk;
use tokio::{
    io::{copy_bidirectional, duplex, split},
    net::TcpStream,
    sync::watch,
    time::timeout,
};

use super::*;
use crate::logs::{MARK, unmarked};

/// Links of one node, by TCP. All from or to the port that is told are cut.
struct Links {
    /// Without it, the node connects to the others also while its own port is told.
    own: Option<u16>,
    cut: watch::Receiver<Option<u16>>,
}

impl Network for Links {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        without_lookup(async move {
            let (own, theirs) = (self.own, address.rsplit(':').next().and_then(|port| port.parse::<u16>().ok()));
            let is_cut = move |cut: &Option<u16>| cut.is_some() && (*cut == own || *cut == theirs);
            let mut cut = self.cut.clone();
            if is_cut(&cut.borrow()) {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
            let mut socket = TcpStream::connect(address).await?;
            let (near, mut far) = duplex(64 << 10);
            tokio::spawn(async move {
                tokio::select! {
                    _ = copy_bidirectional(&mut socket, &mut far) => {}
                    _ = cut.wait_for(is_cut) => {}
                }
            });
            let (input, output) = split(near);
            Ok(Stream { input: Box::new(input), output: Box::new(output) })
        })
    }
}

impl Cluster {
    /// Starts every node again, with links that can be cut: those of the port that is sent.
    pub(crate) async fn with_links(&mut self) -> watch::Sender<Option<u16>> {
        let (cut, links) = watch::channel(None);
        for ordinal in 0..self.nodes.len() {
            self.restart_with_links(self.settings(ordinal), Some(self.ports[ordinal]), links.clone()).await;
        }
        cut
    }

    /// Starts one node again. It does not connect to the port that is sent, and to none while that is `own`.
    pub(crate) async fn restart_with_links(
        &mut self,
        settings: Settings,
        own: Option<u16>,
        cut: watch::Receiver<Option<u16>>,
    ) {
        self.stop(settings.ordinal as usize).await;
        self.start_as(Settings { network: Arc::new(Links { own, cut }), ..settings }).await;
        self.all_serve().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_cut_off_takes_no_queues_from_clients_of_the_others() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        let view = cluster.until_view(0, |view| view.catalogue_leader.is_some()).await;
        let leader = view.nodes.iter().find(|node| Some(node.id) == view.catalogue_leader).unwrap().ordinal as usize;
        let mut owner = cluster.client((leader + 1) % 3).await;
        // One in each shard.
        let names: Vec<String> = (0..12).map(|number| format!("replies{number}")).collect();
        for name in &names {
            owner.session.declare_queue(QueueDeclaration { exclusive: true, ..queue(name) }).await.unwrap();
            owner.publish(name, "m").await;
        }
        owner.all_confirmed().await;
        cut.send_replace(Some(cluster.ports[leader]));
        // Who is away is looked at every five seconds, and is lost the second time.
        let told = timeout(Duration::from_secs(12), owner.events.recv()).await;
        assert!(told.is_err(), "{told:?}");
        cut.send_replace(None);
        cluster.all_serve().await;
        // Behind all that it had for these queues.
        let mut other = cluster.client(leader).await;
        for name in &names {
            other.publish(name, "m").await;
        }
        other.all_confirmed().await;
        for name in &names {
            let state = owner.session.check_queue(&QueueName::new(name.clone()).unwrap()).await;
            assert!(state.as_ref().is_ok_and(|state| state.messages == 2), "{state:?}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_takes_no_queues_from_clients_of_a_broker_that_only_a_third_one_reaches() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut cuts = Vec::new();
        for ordinal in 0..3 {
            let (cut, links) = watch::channel(None);
            Box::pin(cluster.restart_with_links(cluster.settings(ordinal), None, links)).await;
            cuts.push(cut);
        }
        cluster.all_healthy().await;
        let leads = |ordinal: usize| {
            let statistics = cluster.node(ordinal).statistics();
            (statistics.leads_catalogue, statistics.shards.led > 0)
        };
        let mut leader = None;
        until("one leads the catalogue, and shards", || {
            leader = (0..3).find(|ordinal| leads(*ordinal) == (true, true));
            leader.is_some()
        })
        .await;
        let leader = leader.unwrap();
        let other = (leader + 1) % 3;
        let mut owner = cluster.client(other).await;
        // One of either kind in each shard.
        let names: Vec<String> = (0..24).map(|number| format!("q{number}")).collect();
        for (number, name) in names.iter().enumerate() {
            let declaration = QueueDeclaration { exclusive: number < 12, auto_delete: number >= 12, ..queue(name) };
            owner.session.declare_queue(declaration).await.unwrap();
            owner.consume(name, 1).await;
        }

        cuts[leader].send_replace(Some(cluster.ports[other]));
        cuts[other].send_replace(Some(cluster.ports[leader]));
        until("it has handed over", || leads(leader) == (false, false)).await;
        for name in &names {
            owner.publish(name, name).await;
        }
        owner.all_confirmed().await;
        assert_eq!(BTreeSet::from_iter(bodies(&owner.receive(names.len()).await)), BTreeSet::from_iter(names));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_is_closed_whose_exclusive_queue_went_while_its_broker_was_cut_off() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let away = (0..3).find(|ordinal| !cluster.node(*ordinal).statistics().leads_catalogue).unwrap();
        let (mut owner, mut tidy) = (cluster.client(away).await, cluster.client(away).await);
        let other = cluster.client((away + 1) % 3).await;
        let alone = |name: &str| QueueDeclaration { exclusive: true, auto_delete: true, ..queue(name) };
        for (client, name) in [(&owner, "lost"), (&tidy, "deleted"), (&tidy, "left")] {
            client.session.declare_queue(alone(name)).await.unwrap();
        }
        tidy.session.delete_queue(&queue("deleted").name, false, false).await.unwrap();
        let consumer = tidy.consume("left", 1).await;
        tidy.session.cancel(consumer).await;
        // These two have done what could have ended their queues, and did not.
        let (mut refused, mut with_two) = (cluster.client(away).await, cluster.client(away).await);
        for (client, name) in [(&refused, "in use"), (&with_two, "has another")] {
            client.session.declare_queue(alone(name)).await.unwrap();
            client.consume(name, 1).await;
        }
        let deleted = refused.session.delete_queue(&queue("in use").name, true, false).await;
        assert!(matches!(deleted, Err(Refusal::InUse { .. })), "{deleted:?}");
        let second = with_two.consume("has another", 1).await;
        with_two.session.cancel(second).await;

        cut.send_replace(Some(cluster.ports[away]));
        for name in ["lost", "in use", "has another"] {
            while !matches!(other.messages(name).await, Err(Refusal::NotFound { .. })) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        cut.send_replace(None);
        for (what, client) in [
            ("its session is closed", &mut owner),
            ("so is one that was refused a deletion", &mut refused),
            ("so is one that has ended one of two consumers", &mut with_two),
        ] {
            until(what, || matches!(client.events.try_recv(), Ok(Event::Closing(_)))).await;
        }
        let told = tidy.events.try_recv();
        assert!(told.is_err(), "it has ended its queues itself: {told:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_deleted_also_at_a_broker_that_knows_only_an_earlier_one_of_its_name() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let (other, behind) = (cluster.client(0).await, cluster.client(2).await);
        let name = QueueName::new("q").unwrap();
        behind.declare("q").await;
        cut.send_replace(Some(cluster.ports[2]));
        other.session.delete_queue(&name, false, false).await.unwrap();
        other.declare("q").await;
        let mut deleted = Box::pin(behind.session.delete_queue(&name, false, false));
        assert!(futures::poll!(&mut deleted).is_pending());
        cut.send_replace(None);
        deleted.await.unwrap();
        let gone = other.session.check_queue(&name).await;
        assert!(matches!(gone, Err(Refusal::NotFound { .. })), "{gone:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_cut_off_says_of_no_message_that_nobody_wants_it() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let (other, behind) = (cluster.client(0).await, cluster.client(2).await);
        cut.send_replace(Some(cluster.ports[2]));
        other.declare("q").await;
        let mut published = Box::pin(behind.session.publish(message("q", "m"), None, None));
        assert!(futures::poll!(&mut published).is_pending(), "it would be confirmed, and thrown away");
        cut.send_replace(None);
        assert!(matches!(published.await.unwrap(), Published::Routed));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_used_also_at_a_broker_that_knows_only_an_earlier_one_of_its_name() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let (other, behind) = (cluster.client(0).await, cluster.client(2).await);
        other.session.declare_queue(QueueDeclaration { exclusive: true, ..queue("locked") }).await.unwrap();
        behind.declare("gone").await;
        cut.send_replace(Some(cluster.ports[2]));
        let names = ["locked", "gone"].map(|name| QueueName::new(name).unwrap());
        for name in &names {
            other.session.delete_queue(name, false, false).await.unwrap();
            other.declare(name.as_str()).await;
        }
        let session = &behind.session;
        let mut used = Box::pin(futures::future::join_all(names.iter().map(|name| {
            let subscribed = session.subscribe(reading(name.as_str(), 1, None));
            futures::future::try_join4(
                Box::pin(session.check_queue(name)),
                Box::pin(session.purge_queue(name)),
                Box::pin(session.get(name)),
                Box::pin(subscribed),
            )
        })));
        assert!(futures::poll!(&mut used).is_pending());
        cut.send_replace(None);
        let refused: Vec<Refusal> = used.await.into_iter().filter_map(Result::err).collect();
        assert!(refused.is_empty(), "{refused:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_queue_is_locked_also_at_a_broker_that_knows_only_an_earlier_one_of_its_name() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let (owner, behind) = (cluster.client(0).await, cluster.client(2).await);
        behind.declare("q").await;
        cut.send_replace(Some(cluster.ports[2]));
        owner.session.delete_queue(&queue("q").name, false, false).await.unwrap();
        owner.session.declare_queue(QueueDeclaration { exclusive: true, ..queue("q") }).await.unwrap();
        let binding = || BindingDeclaration {
            source: ExchangeName::new("amq.direct").unwrap(),
            queue: queue("q").name,
            routing_key: RoutingKey::new("key").unwrap(),
            arguments: <_>::default(),
        };
        let mut both =
            Box::pin(futures::future::join(behind.session.bind(binding()), behind.session.unbind(binding())));
        assert!(futures::poll!(&mut both).is_pending());
        cut.send_replace(None);
        let both = both.await;
        assert!(matches!(both, (Err(Refusal::Locked { .. }), Err(Refusal::Locked { .. }))), "{both:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_has_no_reader_begin_at_an_earlier_end_of_a_log() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        cluster.all_healthy().await;
        let leader = (0..3).max_by_key(|ordinal| cluster.node(*ordinal).statistics().shards.led).unwrap();
        let mut publisher = cluster.client((leader + 1) % 3).await;
        let (early, mut reader) = (cluster.client(leader).await, cluster.client(leader).await);
        // One in each shard.
        let names: Vec<String> = (0..12).map(|number| format!("l{number}")).collect();
        for name in &names {
            let log = QueueDeclaration { log: Some(LogDeclaration::default()), ..queue(name) };
            early.session.declare_queue(log).await.unwrap();
            publisher.publish(name, "before").await;
        }
        publisher.all_confirmed().await;
        cut.send_replace(Some(cluster.ports[leader]));
        for name in &names {
            publisher.publish(name, "meanwhile").await;
        }
        publisher.all_confirmed().await;
        // These need no majority, in the shards that it has led.
        for position in [LogPosition::First, LogPosition::Offset(0), LogPosition::Offset(1)] {
            let each = names.iter().map(|name| Box::pin(early.session.subscribe(reading(name, 10, Some(position)))));
            assert!(futures::future::select_ok(each).await.is_ok(), "{position:?}");
        }
        let mut each = Vec::new();
        for name in &names {
            for position in [LogPosition::Offset(2), LogPosition::Next] {
                each.push(Box::pin(reader.session.subscribe(reading(name, 10, Some(position)))));
            }
        }
        let mut subscribed = Box::pin(futures::future::try_join_all(each));
        assert!(futures::poll!(&mut subscribed).is_pending());
        cut.send_replace(None);
        let readers = subscribed.await.unwrap().len();
        for name in &names {
            publisher.publish(name, "after").await;
        }
        publisher.all_confirmed().await;
        assert_eq!(bodies(&reader.receive(readers).await), vec!["after"; readers]);
    })
    .await;
}

/// The node that leads most, and a client of it. Each shard has a queue with one message.
async fn leader_with_backlog(cluster: &Cluster) -> (usize, Client) {
    cluster.all_healthy().await;
    let leader = (0..3).max_by_key(|ordinal| cluster.node(*ordinal).statistics().shards.led).unwrap();
    let mut client = cluster.client(leader).await;
    for number in 0..12 {
        let name = format!("q{number}");
        client.declare(&name).await;
        client.publish(&name, "before").await;
    }
    client.all_confirmed().await;
    (leader, client)
}

/// Waits until a node without a majority counts a queue that it leads no more for its own client; gives that queue.
async fn paused_queue(node: &Node, client: &Client) -> String {
    let led = || node.objects("q", 12).queues.pop();
    until("it leads a queue", || led().is_some()).await;
    let name = led().unwrap().name;
    while timeout(Duration::from_secs(1), client.session.check_queue(&queue(&name).name)).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    name
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_does_not_hand_out_again_what_was_settled_elsewhere() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        let (leader, mut behind) = Box::pin(leader_with_backlog(&cluster)).await;
        let mut other = cluster.client((leader + 1) % 3).await;
        cut.send_replace(Some(cluster.ports[leader]));
        let name = Box::pin(paused_queue(cluster.node(leader), &behind)).await;
        let queue = queue(&name).name;
        let got = other.session.get(&queue).await.unwrap().unwrap();
        other.accept(&[got.delivery]);
        assert_eq!(other.session.check_queue(&queue).await.unwrap().messages, 0);

        behind.consume(&name, 0).await;
        let got = timeout(Duration::from_secs(1), Box::pin(behind.session.get(&queue))).await;
        assert!(got.is_err(), "a get is answered");
        cut.send_replace(None);
        other.publish(&name, "after").await;
        assert_eq!(bodies(&behind.receive(1).await), ["after"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_paused_tells_its_figures_and_goes_on_when_its_majority_is_back() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let (leader, mut client) = Box::pin(leader_with_backlog(&cluster)).await;
        cluster.stop((leader + 1) % 3).await;
        cluster.stop((leader + 2) % 3).await;
        let name = Box::pin(paused_queue(cluster.node(leader), &client)).await;
        client.consume(&name, 0).await;
        let figures = cluster.node(leader).objects("q", 12).queues;
        assert!(figures.iter().any(|it| it.name == name && it.ready == 1 && it.consumers == 1), "{figures:?}");
        cluster.start((leader + 2) % 3).await;
        assert_eq!(bodies(&client.receive(1).await), ["before"]);
    })
    .await;
}

/// What the client publishes next would be routed without the binding.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bind_is_refused_at_a_broker_that_does_not_get_the_binding() {
    in_time(async {
        let mut cluster = unmarked(&Arc::default()).await;
        // The catalogue's leader has every change.
        if cluster.node(2).statistics().leads_catalogue {
            cluster.stop(2).await;
            until("another one leads", || (0..2).any(|other| cluster.node(other).statistics().leads_catalogue)).await;
            cluster.start(2).await;
            cluster.all_serve().await;
        }
        let behind = cluster.client(2).await;
        behind.declare("q").await;
        let binding = BindingDeclaration {
            source: ExchangeName::new("amq.direct").unwrap(),
            queue: queue("q").name,
            routing_key: RoutingKey::new(MARK.repeat(2)).unwrap(),
            arguments: <_>::default(),
        };
        let bound = behind.session.bind(binding).await;
        let is_behind = matches!(&bound, Err(Refusal::Unavailable { reason }) if reason.contains("have the change"));
        assert!(is_behind, "{bound:?}");
    })
    .await;
}

/// It hears of the next leader, and cannot note that: its copy of the catalogue stays as it was, and all others answer it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_led_until_its_disk_hung_replaces_no_shard_that_went_to_a_new_broker() {
    in_time(async {
        let mut cluster = Cluster::unformed(4, SEGMENT_BYTES, Archives::default()).await;
        cluster.stop(3).await;
        cluster.nodes.truncate(3);
        let (cut, links) = watch::channel(None);
        let disks = [1, 2, 3].map(SimulatedDisk::new);
        for (ordinal, disk) in disks.iter().enumerate() {
            cluster.stop(ordinal).await;
            let network = Arc::new(Links { own: Some(cluster.ports[ordinal]), cut: links.clone() });
            let disk = Arc::new(disk.clone());
            cluster.start_as(Settings { network, disk, directory: "/data".into(), ..cluster.settings(ordinal) }).await;
        }
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        // One in each shard.
        let names: Vec<String> = (0..12).map(|number| format!("q{number}")).collect();
        for name in &names {
            client.declare(name).await;
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
        let leads = |ordinal: usize| cluster.node(ordinal).statistics().leads_catalogue;
        let mut leader = None;
        until("one leads the catalogue", || {
            leader = (0..3).find(|ordinal| leads(*ordinal));
            leader.is_some()
        })
        .await;
        let leader = leader.unwrap();
        disks[leader].hold_syncs();
        cut.send_replace(Some(cluster.ports[leader]));
        until("another one leads", || leads((leader + 1) % 3) || leads((leader + 2) % 3)).await;
        cut.send_replace(None);
        cluster.nodes.push(None);
        cluster.start(3).await;
        until("the new one has a shard", || cluster.node(3).statistics().shards.led > 0).await;
        // Who had it lets go of it within five seconds. It is looked for as often, and is lost the second time.
        let told = timeout(Duration::from_secs(15), client.events.recv()).await;
        disks[leader].release_syncs();
        assert!(told.is_err(), "{told:?}");
        cluster.all_serve().await;
        cluster.all_healthy().await;
        for name in &names {
            let state = client.session.check_queue(&QueueName::new(name.clone()).unwrap()).await;
            assert!(state.as_ref().is_ok_and(|state| state.messages == 1), "{state:?}");
        }
    })
    .await;
}
