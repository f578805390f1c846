//! Links that break in one direction.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use ferrymq_broker::{Lookup, Network, Node, Settings, Stream, Tcp, without_lookup};
use ferrymq_core::{QueueName, Session as _};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpListener,
};

use crate::{Client, Cluster, in_time, until};

const QUEUES: [&str; 4] = ["a", "b", "c", "d"];

/// The links that one node makes to the others. Those that they make to it are whole.
#[derive(Default)]
struct Links {
    /// Nothing is heard over them.
    deaf: AtomicBool,
    /// How often all that there were have broken.
    broken: AtomicU64,
}

impl Links {
    /// All that there are break, and are made anew.
    fn break_all(&self) {
        self.broken.fetch_add(1, Ordering::SeqCst);
        self.deaf.store(false, Ordering::SeqCst);
    }
}

/// One end of such a link.
struct End<T> {
    inner: T,
    links: Arc<Links>,
    made: u64,
}

impl<T> End<T> {
    fn is_whole(&self) -> io::Result<()> {
        let is_whole = self.links.broken.load(Ordering::SeqCst) == self.made;
        if is_whole { Ok(()) } else { Err(io::ErrorKind::ConnectionReset.into()) }
    }
}

struct Fragile(Arc<Links>);

impl Network for Fragile {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        without_lookup(async move {
            let (links, made) = (&self.0, self.0.broken.load(Ordering::SeqCst));
            let Stream { input, output } = Tcp.connect(address).await?;
            Ok(Stream {
                input: Box::new(End { inner: input, links: links.clone(), made }),
                output: Box::new(End { inner: output, links: links.clone(), made }),
            })
        })
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for End<T> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.is_whole()?;
        if self.links.deaf.load(Ordering::SeqCst) {
            // Whoever reads looks again when it pings.
            return Poll::Pending;
        }
        Pin::new(&mut self.inner).poll_read(context, into)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for End<T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.is_whole()?;
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

async fn until_each_has(client: &Client, ready: u64) {
    for queue in QUEUES {
        while client.session.check_queue(&QueueName::new(queue).unwrap()).await.unwrap().messages != ready {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Some of the queues are led by the others, whichever these are.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_get_took_whose_client_left_while_its_answer_was_lost_comes_to_others() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let links = Arc::new(Links::default());
        cluster.stop(0).await;
        cluster.start_as(Settings { network: Arc::new(Fragile(links.clone())), ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let mut other = cluster.client(1).await;
        for queue in QUEUES {
            other.declare(queue).await;
            other.publish(queue, "m").await;
        }
        other.all_confirmed().await;
        let leaving = cluster.client(0).await;
        until_each_has(&leaving, 1).await;

        links.deaf.store(true, Ordering::SeqCst);
        let leaving = Arc::new(leaving.session);
        let gets = QUEUES.map(|queue| {
            let leaving = leaving.clone();
            tokio::spawn(async move {
                let _got = leaving.get(&QueueName::new(queue).unwrap()).await;
                std::future::pending::<()>().await;
            })
        });
        drop(leaving);
        until_each_has(&other, 0).await;
        links.break_all();
        for get in gets {
            get.abort();
            assert!(get.await.unwrap_err().is_cancelled());
        }
        until_each_has(&other, 1).await;
    })
    .await;
}

/// Its links break just then, so that the acknowledgement takes its time, as it does on busy disks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_at_a_broker_that_stops_is_gone() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let links = Arc::new(Links::default());
        cluster.stop(0).await;
        cluster.start_as(Settings { network: Arc::new(Fragile(links.clone())), ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        cluster.all_healthy().await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        client.publish("q", "m").await;
        client.consume("q", 1).await;
        let got = client.receive(1).await;

        cluster.node(0).hand_over().await;
        links.break_all();
        client.accept(&got);
        drop(client);
        cluster.stop(0).await;
        assert_eq!(cluster.node(1).cluster().await.unwrap().messages, 0);
    })
    .await;
}

/// Counts how often the first node is dialled, and leads to no other.
struct ToFirst {
    address: String,
    dialled: AtomicU64,
}

impl Network for ToFirst {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        if address != self.address {
            return Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) });
        }
        self.dialled.fetch_add(1, Ordering::SeqCst);
        Tcp.look_up(address)
    }
}

/// So it is to the others where a request is heard late, and who made it is gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_node_is_not_taken_in_while_another_one_answers_at_its_place() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let first =
            Arc::new(ToFirst { address: format!("127.0.0.1:{}", cluster.ports[0]), dialled: AtomicU64::new(0) });
        let directory = cluster.directory.path().join("late");
        let settings = Settings { directory, network: first.clone(), ..cluster.settings(2) };
        let late = Node::start(settings, TcpListener::bind(("127.0.0.1", 0)).await.unwrap()).await.unwrap();
        until("it has asked twice", || late.membership().is_some() || first.dialled.load(Ordering::SeqCst) > 2).await;
        assert_eq!(late.membership(), None);
        late.stop().await;
        let (view, runs) = (cluster.node(0).cluster().await.unwrap(), cluster.node(2).uuid());
        assert!(view.nodes.iter().any(|node| node.uuid == runs), "{view:?}");
    })
    .await;
}
