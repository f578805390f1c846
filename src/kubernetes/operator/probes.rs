//! Serves `/livez` and `/readyz`, and `/metrics` on a separate port. One request per connection, bounded in size and
//! time.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ferrymq_admin_api::{Accepted, Lent, listen};
use ferrymq_core::{ConnectionPermits, PermitLimits, unless_lost};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::timeout,
};

use crate::{
    error::OperatorError,
    metrics::{CONTENT, Metrics},
};

/// How long a client may take to send its request, and to read the part of the response that the kernel does not
/// buffer.
const REQUEST_LIMIT: Duration = Duration::from_secs(2);
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Whether the operator is ready: it reaches the API server, or waits for the lease of another.
#[derive(Debug, Clone, Default)]
pub(crate) struct Readiness(Arc<AtomicBool>);

impl Readiness {
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// An HTTP response.
struct Answer {
    status: &'static str,
    content: &'static str,
    body: String,
}

impl Answer {
    fn text(status: &'static str, body: &str) -> Self {
        Self { status, content: "text/plain", body: body.to_owned() }
    }
}

/// Serves the probes until it is dropped.
pub(crate) async fn serve(address: SocketAddr, readiness: Readiness) -> Result<(), OperatorError> {
    let answer = move |path: &str| match path {
        "/livez" => Answer::text("200 OK", "ok"),
        "/readyz" if readiness.get() => Answer::text("200 OK", "ok"),
        "/readyz" => Answer::text("503 Service Unavailable", "the API server was not reached yet"),
        _ => Answer::text("404 Not Found", "there are /livez and /readyz"),
    };
    serve_answers("probes", address, answer).await
}

/// Serves the metrics until it is dropped.
pub(crate) async fn serve_metrics(address: SocketAddr, metrics: Metrics) -> Result<(), OperatorError> {
    let answer = move |path: &str| match path {
        "/metrics" => match metrics.page() {
            Ok(body) => Answer { status: "200 OK", content: CONTENT, body },
            Err(reason) => Answer::text("500 Internal Server Error", &reason),
        },
        _ => Answer::text("404 Not Found", "there is /metrics"),
    };
    serve_answers("metrics", address, answer).await
}

async fn serve_answers(
    what: &'static str,
    address: SocketAddr,
    answer: impl Fn(&str) -> Answer + Clone + Send + 'static,
) -> Result<(), OperatorError> {
    let listener =
        listen(&address.to_string()).await.map_err(|source| OperatorError::Listen { what, address, source })?;
    accept(listener, answer).await;
    Ok(())
}

async fn accept(listener: TcpListener, answer: impl Fn(&str) -> Answer + Clone + Send + 'static) {
    let places = ConnectionPermits::new(PermitLimits::PROBED);
    loop {
        places.until_welcome().await;
        let Ok((socket, address)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let Ok((place, lost)) = places.take(address.ip(), true) else { continue };
        let answer = answer.clone();
        tokio::spawn(async move {
            let (accepted, socket) = Accepted::new(socket);
            let served = async {
                // Ignore errors: a client that does not wait gets no response.
                let _ = say(socket, answer).await;
                accepted.drain().await;
            };
            unless_lost(lost, served).await;
            accepted.close();
            drop(place);
        });
    }
}

async fn read_request(socket: &mut Lent) -> std::io::Result<String> {
    let mut request = [0; 2_048];
    let mut read = 0;
    while read < request.len() && !request.windows(4).any(|end| end == b"\r\n\r\n") {
        let Some(rest) = request.get_mut(read..) else { break };
        match socket.read(rest).await? {
            0 => break,
            count => read += count,
        }
    }
    Ok(String::from_utf8_lossy(request.get(..read).unwrap_or_default()).into_owned())
}

async fn say(mut socket: Lent, answer: impl Fn(&str) -> Answer) -> std::io::Result<()> {
    let request = timeout(REQUEST_LIMIT, read_request(&mut socket)).await??;
    let Answer { status, content, body } = answer(request.split(' ').nth(1).unwrap_or_default());
    let answer = format!(
        "HTTP/1.1 {status}\r\ncontent-type: {content}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    drop(body);
    timeout(ANSWER_LIMIT, socket.write_all(answer.as_bytes())).await?
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn nobody_keeps_the_probes_out_by_connecting_and_saying_nothing() {
        let listener = listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let served = tokio::spawn(accept(listener, |_| Answer::text("200 OK", "ok")));
        let mut silent = Vec::new();
        for _ in 0..200 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut kubelet = TcpStream::connect(address).await.unwrap();
        kubelet.write_all(b"GET /livez HTTP/1.1\r\n\r\n").await.unwrap();
        let mut said = String::new();
        kubelet.read_to_string(&mut said).await.unwrap();
        assert!(said.starts_with("HTTP/1.1 200 OK"), "{said}");
        served.abort();
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_slow_client_gets_all_of_a_page_and_one_that_loses_its_place_leaves_nothing_of_it_behind() {
        let listener = listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let served = tokio::spawn(accept(listener, |_| Answer::text("200 OK", &"#".repeat(100_000))));
        let mut clients = Vec::new();
        for _ in 0..=PermitLimits::PROBED.of_one_address {
            let client = tokio::net::TcpSocket::new_v4().unwrap();
            client.set_recv_buffer_size(4096).unwrap();
            let mut client = client.connect(address).await.unwrap();
            client.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").await.unwrap();
            client.read_u8().await.unwrap();
            clients.push(client);
        }
        assert!(clients.last_mut().unwrap().read_to_end(&mut Vec::new()).await.unwrap() > 100_000);
        let error = clients[0].read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        served.abort();
    }
}
