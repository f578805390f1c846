//! What is typed, against a broker that answers what it is told to.

use std::{
    fs,
    path::Path,
    sync::{Arc, mpsc},
    time::Duration,
};

use clap::Parser;
use ferrymq_journal::{Journal as Written, Options, Record, SystemDisk};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;

#[derive(Parser)]
struct Typed {
    #[command(flatten)]
    arguments: Arguments,
}

fn typed(line: &str) -> Arguments {
    Typed::try_parse_from(std::iter::once("ctl").chain(line.split(' '))).unwrap().arguments
}

/// A broker that gives one answer, and the configuration file that leads there.
async fn broker(folder: &Path, status: &str, body: &str) -> String {
    broker_of_many(folder, status, &[body]).await
}

/// The same for several answers, one after the other.
async fn broker_of_many(folder: &Path, status: &str, bodies: &[&str]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length");
    let answers: Vec<String> = bodies.iter().map(|body| format!("{head}: {}\r\n\r\n{body}", body.len())).collect();
    tokio::spawn(async move {
        for answer in answers {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 4096];
            let count = socket.read(&mut request).await.unwrap();
            assert!(String::from_utf8_lossy(&request[..count]).contains("authorization: Bearer secret\r\n"));
            socket.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    let (config, token) = (folder.join("broker.json"), folder.join("token"));
    fs::write(&token, "secret\n").unwrap();
    let configuration = serde_json::json!({
        "cluster": "orders", "dataDirectory": "/data", "peerAddress": "orders-{ordinal}:7400",
        "linkListen": "0.0.0.0:7400", "adminListen": format!("0.0.0.0:{port}"), "tokenFile": token, "listeners": [],
    });
    fs::write(&config, configuration.to_string()).unwrap();
    config.display().to_string()
}

#[tokio::test]
async fn a_cluster_is_shown_by_brokers_and_shards() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"{"clusterId":"c","catalogueLeader":11,"messages":5,"queues":2,"level":1,
        "nodes":[{"id":11,"ordinal":0,"uuid":"u-0","zone":"a","reachable":true,"version":"0.1.0","leaders":1,"replicas":1}],
        "shards":[{"id":0,"placedOn":[11],"voters":[11],"leader":11,"inSync":[11],"healthy":true}]}"#;
    let config = broker(folder.path(), "200 OK", body).await;
    let answer = run(&typed(&format!("cluster --config {config}"))).await.unwrap();
    assert_eq!(
        answer.text,
        "cluster c, level 1: 5 messages in 2 queues\n\n\
         BROKER  NODE  REACHABLE  LEADS  REPLICAS  ZONE  VERSION  UUID\n\
         0       11    yes        1      1         a     0.1.0    u-0\n\n\
         SHARD      HEALTHY  LEADER    VOTERS    IN SYNC\n\
         catalogue  yes      broker 0  broker 0  broker 0\n"
    );
}

#[test]
fn a_drain_says_that_it_waits_for_a_shard_whose_leader_has_lost_its_majority() {
    let body = r#"{"clusterId":"c","messages":0,"queues":0,
        "nodes":[{"id":12,"ordinal":1,"uuid":"u-1","reachable":false,"leaders":0,"replicas":1,"draining":true}],
        "shards":[{"id":1,"placedOn":[11,13],"voters":[11,12],"leader":11,"inSync":[11],"healthy":false}]}"#;
    let mut cluster: ferrymq_admin_api::ClusterStatus = serde_json::from_str(body).unwrap();
    assert!(drain::progress(&cluster.nodes[0], &cluster).contains("waits for a majority"));
    cluster.nodes[0].reachable = true;
    assert!(!drain::progress(&cluster.nodes[0], &cluster).contains("waits"), "it catches up by itself");
}

#[tokio::test]
async fn a_broker_that_is_removed_is_to_be_stopped_only_when_it_is_listed_no_more() {
    let folder = tempfile::tempdir().unwrap();
    let with = |nodes: &str| format!(r#"{{"clusterId":"c","messages":0,"queues":0,"shards":[],"nodes":[{nodes}]}}"#);
    let listed =
        with(r#"{"id":12,"ordinal":1,"uuid":"u-1","reachable":true,"leaders":0,"replicas":0,"draining":true}"#);

    let config = broker_of_many(folder.path(), "200 OK", &["", listed.as_str()]).await;
    let client = target::client(&typed(&format!("remove 1 --config {config}"))).unwrap();
    let told = drain::remove(&client, 1, Duration::from_millis(100)).await.unwrap_err().to_string();
    assert!(told.contains("keep it running"), "{told}");

    let config = broker_of_many(folder.path(), "200 OK", &["", listed.as_str(), with("").as_str()]).await;
    let answer = run(&typed(&format!("remove 1 --config {config}"))).await.unwrap();
    assert!(answer.text.contains("stop it"), "{}", answer.text);
}

#[tokio::test]
async fn it_is_said_what_is_lost_with_a_shard_and_how_that_is_given_up() {
    let folder = tempfile::tempdir().unwrap();
    let config =
        broker(folder.path(), "200 OK", r#"{"message":"queues 'a' lose all of their messages, and stay"}"#).await;
    let answer = run(&typed(&format!("give-up 7 --config {config}"))).await.unwrap();
    assert_eq!(
        answer.text,
        "no majority of shard 7 can come back. Where it is given up, queues 'a' lose all of their messages, and stay\n\n\
         nothing is changed yet: `ferrymq ctl give-up 7 --yes` gives it up\n"
    );
}

#[tokio::test]
async fn a_shard_is_given_up_only_by_the_fingerprint_of_its_dry_run_where_the_broker_has_one() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"{"message":"no queue is in it","fingerprint":"0a1b2c3d"}"#;
    let config = broker_of_many(folder.path(), "200 OK", &[body, body]).await;
    let refused = run(&typed(&format!("give-up 7 --yes --config {config}"))).await.unwrap_err().to_string();
    assert!(refused.ends_with("`ferrymq ctl give-up 7 --yes --fingerprint 0a1b2c3d` gives it up"), "{refused}");
    let answer = run(&typed(&format!("give-up 7 --yes --fingerprint 0a1b2c3d --config {config}"))).await.unwrap();
    assert_eq!(answer.text, "shard 7 is given up: no queue is in it\n");

    let earlier = r#"{"message":"no queue is in it"}"#;
    let config = broker_of_many(folder.path(), "200 OK", &[earlier, earlier]).await;
    assert_eq!(run(&typed(&format!("give-up 7 --yes --config {config}"))).await.unwrap().text, answer.text);
}

#[tokio::test]
async fn it_is_said_what_a_cluster_goes_on_with_that_lost_most_of_its_volumes() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"{"queues":"queues 'a'","newest":1700000000000,"missing":[],"others":["broker 1 has lost its data"]}"#;
    let config = broker(folder.path(), "200 OK", body).await;
    let answer = run(&typed(&format!("recover --config {config}"))).await.unwrap();
    let (has, rest) = answer.text.split_once("\n\n").unwrap();
    assert!(has.starts_with("this broker has queues 'a'; the last change") && has.ends_with("at 2023-11-14T22:13:20Z"));
    assert_eq!(
        rest,
        "what may be missing:\n  nothing that was confirmed\n\n\
         the other brokers:\n  broker 1 has lost its data\n\n\
         nothing is changed yet: `ferrymq ctl recover --yes` has the cluster go on with this, for good\n"
    );
}

#[tokio::test]
async fn users_are_shown_with_what_they_may_do() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"{"users":[
        {"name":"billing","declared":{"owner":{"name":"shop/billing","uid":"u"},"passwordVersion":"1",
        "permissions":[{"virtualHost":"/","configure":"","write":"","read":"^orders\\."}]}},
        {"name":"idle","declared":{"owner":null,"passwordVersion":"1","permissions":[]}},
        {"name":"restored","declared":{"owner":null,"passwordVersion":"","permissions":[]}},
        {"name":"user-1","declared":null}]}"#;
    let config = broker(folder.path(), "200 OK", body).await;
    let answer = run(&typed(&format!("users --config {config}"))).await.unwrap();
    assert_eq!(
        answer.text,
        "USER      OWNER         VHOST      CONFIGURE  WRITE  READ\n\
         billing   shop/billing  /          -          -      ^orders\\.\n\
         idle      -             none       -          -\n\
         restored  none: locked  none       -          -\n\
         user-1    the cluster   every one  .*         .*     .*\n"
    );
}

#[tokio::test]
async fn a_broker_without_a_cluster_hands_over_nothing_and_may_stop() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"{"reason":"NotFormed","message":"belongs to no cluster"}"#;
    let config = broker(folder.path(), "409 Conflict", body).await;
    assert!(run(&typed(&format!("hand-over --config {config}"))).await.is_ok());
}

#[tokio::test]
async fn a_broker_that_has_handed_over_may_still_lead_what_no_other_can() {
    let folder = tempfile::tempdir().unwrap();
    let config = broker(folder.path(), "200 OK", "").await;
    let answer = run(&typed(&format!("hand-over --config {config}"))).await.unwrap();
    assert_eq!(answer.text, "this broker has handed over all that another one can lead now\n");
}

#[tokio::test]
async fn the_exit_code_says_whether_a_broker_is_safe_to_stop() {
    let folder = tempfile::tempdir().unwrap();
    for (body, text, exit_code) in [
        (r#"{"safe":true,"reason":""}"#, "yes\n", 0),
        (r#"{"safe":false,"reason":"shard 3 would lose its majority"}"#, "no: shard 3 would lose its majority\n", 1),
    ] {
        let config = broker(folder.path(), "200 OK", body).await;
        let answer = run(&typed(&format!("safe-to-stop --config {config}"))).await.unwrap();
        assert_eq!(answer, Answer { text: text.to_owned(), exit_code });
    }
}

#[tokio::test]
async fn a_refusal_is_said_in_the_brokers_words() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"{"reason":"Unavailable","message":"no majority: 1 of 3 brokers is there"}"#;
    let config = broker(folder.path(), "503 Service Unavailable", body).await;
    let error = run(&typed(&format!("hand-over --config {config}"))).await.unwrap_err();
    assert_eq!(error.to_string(), "no majority: 1 of 3 brokers is there");
}

#[tokio::test]
async fn a_broker_that_is_not_there_is_said_with_its_address_and_why() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    fs::write(&token, "secret").unwrap();
    let line = format!("node --admin http://127.0.0.1:1 --token-file {}", token.display());
    let told = run(&typed(&line)).await.unwrap_err().to_string();
    assert!(told.starts_with("http://127.0.0.1:1 cannot be reached: "), "{told}");
    assert!(told.contains("refused"), "{told}");
}

#[tokio::test]
async fn a_configuration_file_that_is_not_there_is_said_with_what_to_do() {
    let told = run(&typed("node --config /nowhere/broker.json")).await.unwrap_err().to_string();
    assert!(told.starts_with("cannot read /nowhere/broker.json: ") && told.contains("--admin"), "{told}");
}

#[tokio::test]
async fn policies_are_listed_and_nothing_is_changed_by_half_a_command() {
    let folder = tempfile::tempdir().unwrap();
    let body = r#"[{"host":{"name":"shop"},"managed":false,"queues":3,
        "policies":[{"managed":true,"policy":{"name":"cap","pattern":"^q","attributes":{"messageTtl":90000}}}]}]"#;
    let config = broker_of_many(folder.path(), "200 OK", &[body, body]).await;
    let ctl = async |line: &str| run(&typed(&format!("{line} --config {config}"))).await;
    let listed = ctl("policy list").await.unwrap().text;
    let row: Vec<_> = listed.lines().last().unwrap().split_whitespace().collect();
    assert_eq!(row, ["shop", "cap", "no", "^q", "all", "0", "yes", "messageTtl=1m30s"]);
    for (line, why) in [
        ("vhost delete shop", "has 3 queues; add --yes"),
        (r#"policy set cap ^q {"max-length":1,"overflw":"reject-publish"}"#, "'overflw' is not supported"),
        ("policy set cap ^q max-length=1", "no JSON object"),
    ] {
        let refused = ctl(line).await.unwrap_err().to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[tokio::test]
async fn a_policy_with_a_key_of_classic_queues_is_not_set_for_quorum_queues() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    fs::write(&token, "secret").unwrap();
    let set = r#"policy set cap ^q {"max-length":1,"queue-mode":"lazy"} --admin http://127.0.0.1:1"#;
    for (kind, is_sent) in [("all", false), ("queues", false), ("quorum_queues", false), ("classic_queues", true)] {
        let line = format!("{set} --apply-to {kind} --token-file {}", token.display());
        let told = run(&typed(&line)).await.unwrap_err().to_string();
        assert!(told.contains(if is_sent { "cannot be reached" } else { "--apply-to classic_queues" }), "{told}");
    }
}

/// A journal of one small record, open.
fn journal(directory: &Path) -> Written {
    let journal = Written::open(Arc::new(SystemDisk), directory, Options::default(), &mut |_| Ok(())).unwrap();
    let (done, outcome) = mpsc::channel();
    let record = Record { stream: 1, kind: 2, sequence: 3, payload: "kept".into() };
    journal.append(vec![record], move |result| done.send(result).unwrap()).unwrap();
    outcome.recv().unwrap().unwrap();
    journal
}

#[tokio::test]
async fn a_journal_is_whole_or_damaged_or_cannot_be_looked_at_and_the_exit_code_says_which() {
    let folder = tempfile::tempdir().unwrap();
    let line = typed(&format!("journal verify {}", folder.path().display()));
    let told = run(&line).await.unwrap_err();
    assert!(told.exit_code() == 2 && told.to_string().contains("neither the data directory"), "{told}");

    let open = journal(folder.path());
    let told = run(&line).await.unwrap_err();
    assert!(told.exit_code() == 2 && told.to_string().contains("in use by a running broker"), "{told}");
    open.close();
    drop(open);

    let whole = run(&line).await.unwrap();
    assert_eq!(
        whole.text,
        "FILE                          RECORDS  BYTES  VERDICT\n\
         00000000000000000001.journal  1        104    whole\n\n\
         all 104 bytes are as they were written\n"
    );
    assert_eq!(whole.exit_code, 0);

    let path = folder.path().join("00000000000000000001.journal");
    let mut bytes = fs::read(&path).unwrap();
    bytes[64 + 36] ^= 1;
    fs::write(&path, bytes).unwrap();
    let damaged = run(&line).await.unwrap();
    assert_eq!(damaged.exit_code, 1);
    for part in ["1.journal  0        64     damaged\n", "1.journal  64      ", "checksum", "they fill it anew"] {
        assert!(damaged.text.contains(part), "{part}: {}", damaged.text);
    }

    let told = run(&typed("journal verify /nowhere")).await.unwrap_err();
    assert!(told.exit_code() == 2 && told.to_string().contains("/nowhere"), "{told}");
}
