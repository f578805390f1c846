use std::{fs, time::SystemTime};

use ferrymq_tls::{Authority, CA_FILE, CERTIFICATE_FILE, KEY_FILE, Usage};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const NAME: &str = "orders-nodes.shop.svc";

fn authority() -> Authority {
    Authority::make("orders", SystemTime::now(), Duration::from_secs(3600)).unwrap()
}

/// The files of a broker, of this authority.
fn side(authority: &Authority) -> (TempDir, Arc<Reloaded<ClusterTlsConfig>>) {
    let directory = tempfile::tempdir().unwrap();
    let made =
        authority.issue(&[NAME.to_owned()], Usage::BothEnds, SystemTime::now(), Duration::from_secs(600)).unwrap();
    for (file, text) in
        [(CERTIFICATE_FILE, &made.certificate), (KEY_FILE, &made.key), (CA_FILE, &authority.pem().certificate)]
    {
        fs::write(directory.path().join(file), text).unwrap();
    }
    let side = Reloaded::load(directory.path(), name()).unwrap();
    (directory, side)
}

fn name() -> ServerName<'static> {
    ServerName::try_from(NAME).unwrap()
}

async fn listening(side: &Arc<Reloaded<ClusterTlsConfig>>) -> (SecureListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (SecureListener::new(listener, side.clone(), Arc::default()), address)
}

fn network(side: &Arc<Reloaded<ClusterTlsConfig>>) -> SecureNetwork {
    SecureNetwork { side: side.clone(), name: name(), complaints: Arc::default() }
}

/// Whether a word goes there and another one back.
async fn talks(one: Stream, other: Stream) -> bool {
    let (mut one, mut other) = (one, other);
    one.output.write_all(b"to").await.unwrap();
    one.output.flush().await.unwrap();
    let mut word = [0; 2];
    other.input.read_exact(&mut word).await.unwrap();
    other.output.write_all(&word).await.unwrap();
    other.output.flush().await.unwrap();
    one.input.read_exact(&mut word).await.unwrap();
    &word == b"to"
}

#[tokio::test]
async fn links_of_one_cluster_speak_tls() {
    let authority = authority();
    let ((_a, here), (_b, there)) = (side(&authority), side(&authority));
    let (mut listener, address) = listening(&here).await;
    let network = network(&there);
    let (accepted, dialled) = tokio::join!(listener.accept(), network.connect(&address));
    assert!(talks(dialled.unwrap(), accepted.unwrap().0).await);
}

#[tokio::test]
async fn a_link_without_tls_is_refused() {
    let (_a, here) = side(&authority());
    let (mut listener, address) = listening(&here).await;
    let mut socket = TcpStream::connect(&address).await.unwrap();
    socket.write_all(&[60, 0, 0, 0, 1]).await.unwrap();
    let mut answer = Vec::new();
    tokio::select! {
        _ = listener.accept() => panic!("it was taken for a link"),
        read = socket.read_to_end(&mut answer) => assert!(read.is_err() || answer.is_empty()),
    }
}

#[tokio::test]
async fn a_certificate_of_another_cluster_opens_no_link() {
    let ((_a, here), (_b, stranger)) = (side(&authority()), side(&authority()));
    let (_listener, address) = listening(&here).await;
    assert!(network(&stranger).connect(&address).await.is_err());
}

#[tokio::test]
async fn strangers_who_begin_links_and_say_nothing_keep_no_broker_out() {
    let authority = authority();
    let ((_a, here), (_b, there)) = (side(&authority), side(&authority));
    let (mut listener, address) = listening(&here).await;
    let mut strangers = Vec::new();
    for _ in 0..2 * PLACES.all {
        strangers.push(TcpStream::connect(&address).await.unwrap());
    }
    let dialled = network(&there).connect(&address).await.unwrap();
    assert!(talks(dialled, listener.accept().await.unwrap().0).await);
}

#[tokio::test]
async fn links_do_not_gather_while_nobody_takes_them() {
    let authority = authority();
    let ((_a, here), (_b, there)) = (side(&authority), side(&authority));
    let ((_listener, address), network) = (listening(&here).await, network(&there));
    let mut one = network.connect(&address).await.unwrap();
    let mut other = network.connect(&address).await.unwrap();
    tokio::select! {
        _ = one.input.read_u8() => {}
        _ = other.input.read_u8() => {}
        () = tokio::time::sleep(4 * HANDSHAKE) => panic!("both are kept"),
    }
}
