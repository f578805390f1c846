//! Connections to brokers, kept from one look at their cluster to the next: handshakes would be most of what a cluster at rest
//! costs, the operator and its brokers. They serve for questions only. What changes something has a connection of its own.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ferrymq_admin_api::{Client as AdminClient, ClientError};
use ferrymq_tls::Trust;
use tokio::time::Instant;

use crate::links::admin_client;

/// How long a connection is used. A broker closes it after a quarter of an hour, and a question that crossed that would fail.
const KEPT_FOR: Duration = Duration::from_secs(300);

/// So many are kept at most: each takes a descriptor. Other brokers are connected to anew each time.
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
    /// A client of the broker at this URL. An address goes from pod to pod: no client serves another token or authority.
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
