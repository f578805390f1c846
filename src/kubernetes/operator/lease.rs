//! Leader election: the operator that holds the Lease is the active one.
//!
//! The Lease is acquired and renewed by `replace` with the resourceVersion that was read, so one of two concurrent
//! attempts fails. Expiry is measured on our own clock, from when we last saw the Lease change, so the clocks need not
//! agree. The holder stops acting well before others may start. Deleting the Lease counts as any other change: the
//! holder stays active and recreates it.

use std::time::Duration;

use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
    jiff::Timestamp,
};
use kube::{Api, Client, api::PostParams};
use tokio::time::Instant;

use crate::{
    error::{OperatorError, is_conflict},
    settings::LeaseSettings,
};

/// How long a Lease stays valid without renewal.
const LASTS: Duration = Duration::from_secs(30);

/// The holder gives up after this long without a renewal, even in the middle of a pause or a call.
const GIVEN_UP: Duration = Duration::from_secs(25);

/// How often a waiting operator polls the Lease.
const EVERY: Duration = Duration::from_secs(2);

/// How often the holder renews the Lease. Three renewals may fail before it gives up.
const RENEWED: Duration = Duration::from_secs(6);

/// How soon the holder rereads the Lease after a conflict, since another operator may have taken it.
const AFTER_CONFLICT: Duration = Duration::from_millis(500);

/// The longest that one call may take.
const CALL: Duration = Duration::from_secs(5);

/// The Lease, as this operator sees it.
pub(crate) struct Election {
    api: Api<Lease>,
    settings: LeaseSettings,
    seen: Seen,
    /// Whether the last answered attempt found that another operator holds the Lease.
    is_anothers: bool,
    /// The start time of the attempt that acquired the Lease.
    won: Instant,
}

/// The last observed version of the Lease, and when it was first seen.
#[derive(Debug, Default)]
struct Seen {
    version: Option<String>,
    since: Option<Instant>,
}

impl Seen {
    /// Whether the Lease has stayed at `version` for at least `LASTS`.
    fn expired(&mut self, version: Option<&str>, now: Instant) -> bool {
        if self.since.is_none() || self.version.as_deref() != version {
            self.version = version.map(str::to_owned);
            self.since = Some(now);
        }
        self.since.is_some_and(|since| now.duration_since(since) >= LASTS)
    }
}

impl Election {
    pub(crate) fn new(client: Client, settings: LeaseSettings) -> Self {
        Self {
            api: Api::namespaced(client, &settings.namespace),
            settings,
            seen: Seen::default(),
            is_anothers: false,
            won: Instant::now(),
        }
    }

    /// Returns once this operator holds the Lease.
    pub(crate) async fn win(&mut self) {
        loop {
            let started = Instant::now();
            match tokio::time::timeout(CALL, self.attempt()).await {
                Ok(Ok(true)) => {
                    self.won = started;
                    return;
                }
                Ok(Ok(false)) | Err(_) => {}
                // Another operator was faster.
                Ok(Err(error)) if is_conflict(&error) => self.is_anothers = true,
                Ok(Err(error)) => tracing::warn!(%error, lease = %self.settings.name, "the Lease cannot be had"),
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    /// Keeps the Lease; returns when it is lost.
    pub(crate) async fn keep(&mut self) -> OperatorError {
        let mut last = self.won;
        while let Ok(Some(renewed)) = tokio::time::timeout_at(last + GIVEN_UP, self.renew()).await {
            last = renewed;
        }
        OperatorError::LeaseLost
    }

    /// Retries until the Lease is renewed. Returns the start time of the successful attempt, or `None` if another
    /// operator holds the Lease.
    async fn renew(&mut self) -> Option<Instant> {
        let mut pause = RENEWED;
        loop {
            tokio::time::sleep(pause).await;
            pause = RENEWED;
            let started = Instant::now();
            match tokio::time::timeout(CALL, self.attempt()).await {
                Ok(Ok(true)) => return Some(started),
                Ok(Ok(false)) => return None,
                Ok(Err(error)) => {
                    tracing::warn!(%error, lease = %self.settings.name, "the Lease was not renewed");
                    // A conflict does not tell who holds the Lease: a label may have changed, or a renewal may have
                    // arrived late.
                    if is_conflict(&error) {
                        pause = AFTER_CONFLICT;
                    }
                }
                Err(_) => tracing::warn!(lease = %self.settings.name, "the Lease was not renewed in time"),
            }
        }
    }

    /// Releases the Lease, so that the next operator need not wait.
    pub(crate) async fn give_back(&self) {
        let give_back = async {
            let Ok(Some(mut lease)) = self.api.get_opt(&self.settings.name).await else { return };
            let Some(spec) = lease.spec.as_mut().filter(|spec| self.is_ours(spec)) else { return };
            spec.holder_identity = None;
            let _ = self.api.replace(&self.settings.name, &PostParams::default(), &lease).await;
        };
        let _ = tokio::time::timeout(CALL, give_back).await;
    }

    fn is_ours(&self, spec: &LeaseSpec) -> bool {
        spec.holder_identity.as_deref() == Some(&self.settings.holder)
    }

    /// Acquires or renews the Lease if it is free, ours or expired. Returns whether it is ours now.
    async fn attempt(&mut self) -> Result<bool, kube::Error> {
        let is_ours = self.take().await?;
        self.is_anothers = !is_ours;
        Ok(is_ours)
    }

    async fn take(&mut self) -> Result<bool, kube::Error> {
        let parameters = PostParams::default();
        let now = MicroTime(Timestamp::now());
        let Some(mut lease) = self.api.get_opt(&self.settings.name).await? else {
            if self.is_anothers && !self.seen.expired(None, Instant::now()) {
                return Ok(false);
            }
            let lease = Lease {
                metadata: ObjectMeta { name: Some(self.settings.name.clone()), ..ObjectMeta::default() },
                spec: Some(self.spec(None, now)),
            };
            return self.api.create(&parameters, &lease).await.map(|_| true);
        };
        let held = lease
            .spec
            .as_ref()
            .is_some_and(|spec| spec.holder_identity.as_deref().is_some_and(|holder| !holder.is_empty()));
        let ours = lease.spec.as_ref().is_some_and(|spec| self.is_ours(spec));
        let expired = self.seen.expired(lease.metadata.resource_version.as_deref(), Instant::now());
        if held && !ours && !expired {
            return Ok(false);
        }
        lease.spec = Some(self.spec(lease.spec.filter(|_| ours), now));
        self.api.replace(&self.settings.name, &parameters, &lease).await.map(|_| true)
    }

    fn spec(&self, before: Option<LeaseSpec>, now: MicroTime) -> LeaseSpec {
        let acquired = before.as_ref().and_then(|spec| spec.acquire_time.clone());
        LeaseSpec {
            holder_identity: Some(self.settings.holder.clone()),
            lease_duration_seconds: i32::try_from(LASTS.as_secs()).ok(),
            acquire_time: acquired.or_else(|| Some(now.clone())),
            renew_time: Some(now),
            ..before.unwrap_or_default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_expires_by_our_own_clock_from_when_it_changed_last() {
        let mut seen = Seen::default();
        let start = Instant::now();
        assert!(!seen.expired(Some("1"), start));
        assert!(!seen.expired(Some("1"), start + LASTS - Duration::from_millis(1)));
        assert!(!seen.expired(Some("2"), start + LASTS), "it was renewed meanwhile");
        assert!(seen.expired(Some("2"), start + LASTS + LASTS));
    }

    #[test]
    fn who_cannot_renew_gives_up_before_others_may_begin() {
        assert!(GIVEN_UP + EVERY < LASTS);
    }
}
