use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;
use crate::Reason;

/// Answers one connection's first request with this, and gives what was asked.
async fn server(answer: &'static str) -> (String, tokio::task::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    let asked = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut request = vec![0; 4096];
        let count = socket.read(&mut request).await.unwrap();
        socket.write_all(answer.as_bytes()).await.unwrap();
        String::from_utf8_lossy(request.get(..count).unwrap_or_default()).into_owned()
    });
    (base, asked)
}

#[tokio::test]
async fn a_call_shows_the_token_and_gives_the_answer() {
    let body = r#"{"safe":true,"reason":"","later":1}"#;
    let answer: &'static str =
        Box::leak(format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).into_boxed_str());
    let (base, asked) = server(answer).await;
    let safety = Client::new(&base, " secret\n").unwrap().safe_to_stop().await.unwrap();
    assert!(safety.safe);
    let asked = asked.await.unwrap();
    assert!(asked.starts_with("GET /admin/v1/safe-to-stop HTTP/1.1\r\n"), "{asked}");
    assert!(asked.contains("authorization: Bearer secret\r\n"), "{asked}");
}

#[tokio::test]
async fn a_refusal_keeps_the_brokers_reason_and_sentence() {
    let body = r#"{"reason":"NotFormed","message":"orders-0 belongs to no cluster yet"}"#;
    let answer: &'static str =
        Box::leak(format!("HTTP/1.1 409 Conflict\r\ncontent-length: {}\r\n\r\n{body}", body.len()).into_boxed_str());
    let (base, _asked) = server(answer).await;
    let error = Client::new(&base, "secret").unwrap().cluster().await.unwrap_err();
    assert_eq!(error.refusal().map(|refusal| refusal.reason), Some(Reason::NotFormed));
    assert_eq!(error.to_string(), "orders-0 belongs to no cluster yet");
}

#[tokio::test]
async fn a_broker_that_says_nothing_costs_no_more_than_the_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    let client = Client::new(&base, "secret").unwrap().with_timeout(Duration::from_millis(50));
    assert!(matches!(client.node().await, Err(CallError::TimedOut { .. })));
}

#[tokio::test]
async fn something_else_that_speaks_http_is_not_taken_for_a_broker() {
    let (base, _asked) = server("HTTP/1.1 404 Not Found\r\ncontent-length: 5\r\n\r\nnginx").await;
    let error = Client::new(&base, "secret").unwrap().node().await.unwrap_err();
    assert!(matches!(error, CallError::NotUnderstood { status: 404, .. }), "{error}");
}

#[test]
fn an_address_without_a_scheme_is_refused() {
    assert!(matches!(Client::new("10.0.0.1:7500", "t"), Err(ClientError::Address { .. })));
}
