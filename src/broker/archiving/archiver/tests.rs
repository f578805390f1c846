//! How archiving begins.

use std::time::Duration;

use ferrymq_archive::{Archive, ArchiveLocation, Destination, Secret};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    time::{Instant, advance},
};

use crate::archiving::{ArchiveOpener, Archiver, Archiving, fixture::archive_in};

/// Answers as a store with one object that ignores `If-None-Match`: it writes over that one, or refuses to by a policy.
async fn serve(listener: TcpListener, writes_over: bool) {
    let mut object: Option<Vec<u8>> = None;
    while let Ok((client, _)) = listener.accept().await {
        let (mut client, mut head) = (BufReader::new(client), String::new());
        while !head.ends_with("\r\n\r\n") {
            assert!(client.read_line(&mut head).await.unwrap() > 0, "{head}");
        }
        let length: usize =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0").parse().unwrap();
        let mut body = vec![0_u8; length];
        client.read_exact(&mut body).await.unwrap();
        let (status, content) = if !head.starts_with("PUT ") {
            object.clone().map_or(("404 Not Found", Vec::new()), |content| ("200 OK", content))
        } else if writes_over || object.is_none() {
            object = Some(body);
            ("200 OK", Vec::new())
        } else {
            ("403 Forbidden", Vec::new())
        };
        let length = content.len();
        let answer =
            format!("HTTP/1.1 {status}\r\netag: \"1\"\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
        client.write_all(&[answer.into_bytes(), content].concat()).await.unwrap();
    }
}

async fn at_store(writes_over: bool) -> Archive {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = ArchiveLocation::S3 {
        bucket: "backups".into(),
        prefix: String::new(),
        endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
        region: None,
        credentials: Some(("access".into(), Secret::new("secret".into()))),
        authorities: None,
    };
    tokio::spawn(serve(listener, writes_over));
    Archive::new(Destination::open(place).unwrap(), "shop/orders/1", None)
}

#[tokio::test]
async fn an_archive_keeps_when_it_began_whether_its_store_writes_over_or_refuses_to() {
    let directory = TempDir::new().unwrap();
    let archives = [(at_store(true).await, true), (at_store(false).await, false), (archive_in(&directory), false)];
    for (archive, writes_over) in archives {
        for started_at in [10, 20] {
            let opened = archive.clone();
            let archiver = Archiver::new(Archiving {
                archive: ArchiveOpener::new(move || Ok(opened.clone())),
                cluster: "orders".to_owned(),
                most_held_bytes: 0,
                most_bytes_a_second: None,
            });
            assert!(archiver.begin("1", started_at).await, "{:?}", archiver.figures().failing);
            assert_eq!(archiver.figures().writes_over, writes_over);
            assert_eq!(archive.cluster_record().await.unwrap().began_at, 10);
        }
    }
}

/// One whose archive cannot be opened, and that may hold so many bytes.
fn without_archive(most_held_bytes: u64) -> Archiver {
    let archive = ArchiveOpener::new(|| Err("there is none".to_owned()));
    Archiver::new(Archiving { archive, cluster: "orders".to_owned(), most_held_bytes, most_bytes_a_second: None })
}

#[test]
fn more_may_be_held_once_that_is_allowed_and_never_less() {
    let archiver = without_archive(100);
    assert!(!archiver.may_hold(101));
    archiver.allow_held(200);
    archiver.allow_held(0);
    assert!(archiver.may_hold(200) && !archiver.may_hold(201));
}

#[tokio::test(start_paused = true)]
async fn what_waits_is_no_younger_for_an_election() {
    let (archiver, waited) = (without_archive(0), Duration::from_secs(90));
    archiver.note_followed(&[(7, 20, 11), (8, 20, 11)], Instant::now());
    advance(waited).await;
    // The leader of shard 8 has caught up.
    archiver.note_followed(&[(7, 20, 11), (8, 20, 21)], Instant::now());
    archiver.note_applied(8, 21, Instant::now());
    assert_eq!(archiver.figures().lag, Duration::ZERO, "shard 7 is for its leader to tell of");
    archiver.note_applied(7, 21, Instant::now());
    assert_eq!(archiver.figures().lag, waited);
    archiver.keep_only(&[8]);
    assert_eq!(archiver.figures().lag, Duration::ZERO);
    archiver.note_applied(7, 22, Instant::now());
    assert_eq!(archiver.figures().lag, waited, "it leads again");
}
