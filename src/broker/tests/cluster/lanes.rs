//! A broker whose heartbeats get through, while another lane of its links does not work.

use std::{
    io,
    pin::Pin,
    sync::Mutex,
    task::{Context, Poll, ready},
};

use ferrymq_broker::{Lookup, Network, Stream, without_lookup};
use tokio::io::AsyncWrite;

use super::{one_way::queues, *};

/// The lanes, as a hello names them.
const ENTRIES: u8 = 2;
const CALLS: u8 = 3;
/// The most bytes of a packet that is not large.
const PACKET: usize = 1400;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The connections of this lane end, and no new one is made.
    Closed(u8),
    /// Large packets are dropped, and nothing behind one of them arrives.
    WrongMtu,
}

/// The network of a broker, with what is wrong with the connections that it makes, and how often it wrote on the lane of calls.
#[derive(Clone, Default)]
pub(super) struct Faulty(Arc<Mutex<Option<Fault>>>, Arc<AtomicU64>);

impl Faulty {
    pub(super) fn writes_of_calls(&self) -> u64 {
        self.1.load(Ordering::Relaxed)
    }

    fn set(&self, fault: Option<Fault>) {
        *self.0.lock().unwrap() = fault;
    }
}

impl Network for Faulty {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        without_lookup(async move {
            let Stream { input, output } = Tcp.connect(address).await?;
            let output = Output { inner: output, network: self.clone(), written: 0, lane: 0, is_stuck: false };
            Ok(Stream { input, output: Box::new(output) })
        })
    }
}

struct Output {
    inner: Box<dyn AsyncWrite + Send + Unpin>,
    network: Faulty,
    written: usize,
    lane: u8,
    is_stuck: bool,
}

impl AsyncWrite for Output {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        // The hello follows its length, and ends with the lane and four bytes of a level.
        if this.written == 4 {
            this.lane = bytes[bytes.len() - 5];
        }
        let fault = *this.network.0.lock().unwrap();
        if fault == Some(Fault::Closed(this.lane)) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        this.is_stuck |= fault == Some(Fault::WrongMtu) && bytes.len() > PACKET;
        if this.is_stuck {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = ready!(Pin::new(&mut this.inner).poll_write(context, bytes))?;
        this.written += written;
        this.network.1.fetch_add(u64::from(this.lane == CALLS), Ordering::Relaxed);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(context)
    }
}

/// Three brokers with a queue in each shard. The first has this network, and leads some of them.
pub(super) async fn cluster_with(network: &Faulty) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::of(3).await;
    cluster.stop(0).await;
    cluster.start_as(Settings { network: Arc::new(network.clone()), ..cluster.settings(0) }).await;
    cluster.all_serve().await;
    let names = queues(&cluster.client(1).await).await;
    until("the first leads shards", || cluster.node(0).statistics().shards.led > 0).await;
    cluster.all_healthy().await;
    (cluster, names)
}

/// Clients of the others get their confirms in spite of the fault, and the first broker leads again once that is over.
async fn the_others_take_over(fault: Fault) {
    let network = Faulty::default();
    let (cluster, names) = Box::pin(cluster_with(&network)).await;
    let mut client = cluster.client(1).await;
    let led = || cluster.node(0).statistics().shards.led;

    network.set(Some(fault));
    for name in &names {
        client.publish(name, &"x".repeat(2 * PACKET)).await;
    }
    until("it leads nothing", || led() == 0).await;
    client.all_confirmed().await;

    network.set(None);
    until("it leads again", || led() > 0).await;
    cluster.all_healthy().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_large_packets_are_dropped_hands_over() {
    in_time(Box::pin(the_others_take_over(Fault::WrongMtu))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_connections_for_entries_hands_over() {
    in_time(Box::pin(the_others_take_over(Fault::Closed(ENTRIES)))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_connections_for_calls_hands_over() {
    in_time(Box::pin(the_others_take_over(Fault::Closed(CALLS)))).await;
}

/// Twelve shards are made during the fault, and any broker may be the first leader of each.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_leader_of_a_shard_hands_over_where_it_can_send_no_entries() {
    in_time(async {
        let network = Faulty::default();
        let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
        cluster.stop(0).await;
        cluster.start_as(Settings { network: Arc::new(network.clone()), ..cluster.settings(0) }).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        cluster.all_healthy().await;
        let mut client = cluster.client(1).await;

        network.set(Some(Fault::Closed(ENTRIES)));
        let leads = |ordinal: usize| cluster.node(ordinal).statistics().leads_catalogue;
        until("another one leads the catalogue", || leads(1) || leads(2)).await;
        for name in (0..12).map(|number| format!("q{number}")) {
            client.session.declare_queue(QueueDeclaration { mirrors: Some(3), ..queue(&name) }).await.unwrap();
            client.publish(&name, "m").await;
        }
        client.all_confirmed().await;
    })
    .await;
}

/// The third is stopped, so that nobody can take over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_that_can_be_sent_no_entries_is_not_in_sync() {
    in_time(async {
        let network = Faulty::default();
        let (mut cluster, _) = Box::pin(cluster_with(&network)).await;
        cluster.stop(2).await;
        let shards = || cluster.node(0).statistics().shards;
        until("two are a majority", || shards().unavailable == 0).await;

        network.set(Some(Fault::Closed(ENTRIES)));
        until("both other mirrors are out of sync", || {
            let shards = shards();
            shards.led > 0 && shards.out_of_sync >= 2 * shards.led && shards.unavailable >= shards.led
        })
        .await;

        network.set(None);
        until("two are a majority again", || shards().unavailable == 0).await;
    })
    .await;
}
