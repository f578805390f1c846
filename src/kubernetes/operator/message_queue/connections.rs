//! Caches connections to brokers between reconciles. Otherwise handshakes would dominate the cost of an idle cluster,
//! for both operator and brokers. They are used for queries only; a mutating request opens its own connection.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ferrymq_admin_api::{Client as AdminClient, ClientError};
use ferrymq_tls::Trust;
use tokio::time::Instant;

use crate::links::admin_client;

/// How long a connection is reused. A broker closes it after a quarter of an hour, and a request in flight at that
/// moment would fail.
const KEPT_FOR: Duration = Duration::from_secs(300);

/// The maximum number of cached connections; each takes a file descriptor. Further brokers get a new connection every
/// time.
const MOST: usize = 256;

/// Clients by the address of their broker.
#[derive(Default)]
pub(crate) struct Connections(Mutex<HashMap<String, Kept>>);

struct Kept {
    since: Instant,
    token: String,
    trust: Trust,
    client: AdminClient,
}

impl Connections {
    /// Returns a client for the broker at `url`. Addresses move between pods, so a client is reused only for the same
    /// token and CA.
    pub(crate) fn to(&self, url: &str, token: &str, trust: &Trust) -> Result<AdminClient, ClientError> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, kept| kept.since.elapsed() < KEPT_FOR);
        if let Some(kept) = all.get(url).filter(|kept| kept.token == token && kept.trust == *trust) {
            return Ok(kept.client.clone());
        }
        let client = admin_client(url, token, trust)?;
        all.remove(url);
        if all.len() < MOST {
            let (token, trust) = (token.to_owned(), trust.clone());
            all.insert(url.to_owned(), Kept { since: Instant::now(), token, trust, client: client.clone() });
        }
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use ferrymq_tls::Authority;

    use super::*;

    const URL: &str = "https://10.0.0.7:7500";

    fn trust() -> Trust {
        let authority = Authority::make("orders brokers", SystemTime::now(), Duration::from_secs(3600)).unwrap();
        Trust::new(authority.pem().certificate.as_bytes(), "orders-nodes.shop.svc").unwrap()
    }

    /// Whether a broker gets another client than the one that was kept.
    async fn is_new(connections: &Connections, token: &str, trust: &Trust) -> bool {
        tokio::time::advance(Duration::from_secs(1)).await;
        connections.to(URL, token, trust).unwrap();
        connections.0.lock().unwrap()[URL].since == Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_serves_one_token_and_one_authority_for_a_while() {
        let (connections, ours, theirs) = (Connections::default(), trust(), trust());
        assert!(is_new(&connections, "ours", &ours).await);
        assert!(!is_new(&connections, "ours", &ours).await);
        assert!(is_new(&connections, "theirs", &ours).await);
        assert!(is_new(&connections, "theirs", &theirs).await);
        tokio::time::advance(KEPT_FOR).await;
        assert!(is_new(&connections, "theirs", &theirs).await);
    }

    #[tokio::test(start_paused = true)]
    async fn many_brokers_do_not_use_up_the_descriptors() {
        let (connections, trust) = (Connections::default(), trust());
        for port in 1..=2 * MOST {
            connections.to(&format!("https://10.0.0.7:{port}"), "token", &trust).unwrap();
        }
        assert_eq!(connections.0.lock().unwrap().len(), MOST);
    }
}
