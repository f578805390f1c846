//! Authenticates clients, and closes the sessions of deleted users and virtual hosts.

use std::{sync::Arc, time::Duration};

use ferrymq_catalogue::Catalogue;
use ferrymq_core::{Event, Identity, Login, LoginRefused, Refusal};
use tokio::{sync::watch, time::timeout};

use super::Sessions;
use crate::access::{number_of, reason_to_close};

/// A login is answered within this time, whatever it waits for. A handshake is closed silently after ten seconds, which
/// clients mistake for a wrong password.
const ANSWER_WITHIN: Duration = Duration::from_secs(7);

impl Sessions {
    pub(crate) async fn check_password(&self, login: Login) -> Result<Identity, LoginRefused> {
        let busy = |_| LoginRefused::Unavailable { reason: "too many logins wait for their turn".into() };
        timeout(ANSWER_WITHIN, self.identify(login)).await.map_err(busy)?
    }

    async fn identify(&self, login: Login) -> Result<Identity, LoginRefused> {
        let user = login.credentials.user.clone();
        let unavailable = |refusal: Refusal| LoginRefused::Unavailable { reason: refusal.to_string() };
        if !self.catalogue.read(Catalogue::is_formed).map_err(unavailable)? {
            return Err(LoginRefused::Unavailable { reason: "its copy of the users is not there yet".into() });
        }
        // The password may have been changed since.
        self.catalogue.know_users().await.map_err(unavailable)?;
        let look_up = || {
            self.catalogue
                .read(|catalogue| (catalogue.records.users.get(&user).cloned(), number_of(&catalogue.standing(&user))))
        };
        let (address, password) = (login.address.to_canonical(), login.credentials.password);
        let (record, number) = loop {
            let (record, number) = look_up().map_err(unavailable)?;
            let stored = record.as_ref().map(|record| record.password_hash.as_str()).filter(|hash| !hash.is_empty());
            let is_right = self.passwords.is_right(&user, stored, &password, address).await;
            // The check may have queued for seconds. If the hash has changed, check again instead of refusing: the
            // password may be the same.
            if look_up().map_err(unavailable)?.0 == record {
                break (record.filter(|_| is_right), number);
            }
        };
        let Some(record) = record else { return Err(LoginRefused::Credentials { user }) };
        if record.loopback_only && !address.is_loopback() {
            return Err(LoginRefused::LoopbackOnly { user });
        }
        Ok(Identity { user: Arc::from(user), number, address })
    }

    /// Closes the sessions of deleted users and virtual hosts, until the node stops.
    pub(crate) async fn close_sessions_of_deleted(self: Arc<Self>, mut users: watch::Receiver<u64>) {
        while users.changed().await.is_ok() && !self.local.is_stopping() {
            let open: Vec<_> = {
                let sessions = self.all();
                let open = sessions.values();
                open.map(|it| (it.user.clone(), it.number, it.host.clone(), it.events.clone())).collect()
            };
            let told = self.catalogue.read(|catalogue| {
                for (user, number, host, events) in &open {
                    if let Some(reason) = reason_to_close(catalogue, user, *number, host) {
                        // The session may be closing.
                        let _ = events.send(Event::Closing(reason));
                    }
                }
                self.passwords.keep(|user| catalogue.records.users.contains_key(user));
            });
            if let Err(error) = told {
                tracing::debug!(%error, "sessions of users that went were not told yet");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use ferrymq_catalogue::{Command, UserRecord};
    use ferrymq_core::Credentials;
    use futures::FutureExt as _;
    use tokio::time::Instant;

    use super::*;
    use crate::node::fixture::{catalogue_of, form_with_queue, lead_catalogue, leader, node};

    fn login(password: &str, address: Ipv4Addr) -> Login {
        let credentials = Credentials { user: "app".into(), password: password.into() };
        Login { credentials, address: address.into() }
    }

    fn is_for_now(refused: &LoginRefused, why: &str) -> bool {
        matches!(refused, LoginRefused::Unavailable { reason } if reason.contains(why))
    }

    #[tokio::test]
    async fn a_login_without_a_majority_is_refused_for_now_while_its_client_waits() {
        let node = node().await;
        catalogue_of(&node).await;
        form_with_queue(&node, None);
        tokio::time::pause();
        let begun = Instant::now();
        let refused = node.sessions.check_password(login("secret", Ipv4Addr::LOCALHOST)).await.err().unwrap();
        assert!(is_for_now(&refused, "majority"), "{refused}");
        assert_eq!(begun.elapsed().as_secs(), 4);
    }

    #[tokio::test]
    async fn a_login_whose_turn_does_not_come_is_refused_for_now_before_its_handshake_ends() {
        let (node, ..) = leader().await;
        lead_catalogue(&node).await;
        node.catalogue.know_users().await.unwrap();
        tokio::time::pause();
        // The second one is given the turn of the address, and gets no further.
        let mut ahead =
            ["one", "two"].map(|guess| Box::pin(node.sessions.check_password(login(guess, Ipv4Addr::LOCALHOST))));
        for guess in &mut ahead {
            assert!(guess.as_mut().now_or_never().is_none());
        }
        let waiting = node.sessions.check_password(login("secret", Ipv4Addr::LOCALHOST));
        let refused = timeout(Duration::from_secs(8), waiting).await.unwrap().err().unwrap();
        assert!(is_for_now(&refused, "turn"), "{refused}");
    }

    #[tokio::test]
    async fn a_login_that_has_waited_for_its_turn_needs_the_password_that_counts_by_then() {
        let (node, ..) = leader().await;
        let group = lead_catalogue(&node).await;
        node.catalogue.know_users().await.unwrap();
        tokio::time::pause();
        let put = |password_hash: String| {
            let user = UserRecord { password_hash, loopback_only: false };
            group.machine().catalogue.apply(Command::PutUser { name: "app".into(), user });
        };
        for (next, gets_in, last) in [("another", false, 1), ("secret", true, 2)] {
            // One from which the password has not come before.
            let address = Ipv4Addr::new(10, 0, 0, last);
            put(node.sessions.passwords.hash("secret".into()).await.unwrap());
            let next = node.sessions.passwords.hash(next.into()).await.unwrap();
            // It keeps the turn of the address.
            assert!(node.sessions.check_password(login("guess", address)).now_or_never().is_none());
            let mut waiting = Box::pin(node.sessions.check_password(login("secret", address)));
            assert!(waiting.as_mut().now_or_never().is_none());
            put(next);
            let refused = timeout(Duration::from_secs(30), waiting).await.unwrap().err();
            assert_eq!(refused, (!gets_in).then(|| LoginRefused::Credentials { user: "app".into() }));
        }
    }
}
