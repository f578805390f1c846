//! Objects that the API server refused and that brokers can do without, such as a Service whose port is taken. Each is
//! retried with backoff and reported meanwhile; everything else continues.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    error::ReconcileError,
    message_queue::{TOLD_FROM, setback, trouble::Trouble},
};

/// A refusal this old concerns something that is no longer wanted.
const FORGOTTEN: Duration = Duration::from_secs(900);

/// Refusals, by what was refused.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<HashMap<String, Refusal>>);

struct Refusal {
    times: u32,
    until: Instant,
    trouble: Option<Trouble>,
}

impl Refusals {
    /// Runs `act`, unless it was refused recently. On a refusal, returns the problem to report: at once if it needs a
    /// person, and after a while if it is transient but persists.
    pub(crate) async fn attempt<T>(
        &self,
        what: &str,
        act: impl Future<Output = Result<T, ReconcileError>>,
    ) -> Result<T, Option<Trouble>> {
        let now = Instant::now();
        if let Some(refusal) = self.all().get(what).filter(|refusal| now < refusal.until) {
            return Err(refusal.trouble.clone());
        }
        let error = match act.await {
            Ok(done) => {
                self.all().remove(what);
                return Ok(done);
            }
            Err(error) => error,
        };
        let mut all = self.all();
        all.retain(|_, refusal| now.saturating_duration_since(refusal.until) < FORGOTTEN);
        let times = all.get(what).map_or(0, |refusal| refusal.times).saturating_add(1);
        let trouble = setback::of(&error).filter(|trouble| trouble.stalls || times >= TOLD_FROM);
        tracing::warn!(what, error = %crate::error::chain(&error), times, "the API server did not take something; all else goes on");
        all.insert(what.to_owned(), Refusal { times, until: now + error.pause(times), trouble: trouble.clone() });
        Err(trouble)
    }

    fn all(&self) -> std::sync::MutexGuard<'_, HashMap<String, Refusal>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
