//! Records an action in the audit trail, however it ends.

use ferrymq_core::Identity;

use crate::{
    AuditEvent, AuditTrail, Error, Result,
    audit::{Category, UNKNOWN_OUTCOME, shorten},
};

/// What a user supplies is cut to this many bytes, so that it cannot push the result out of the event.
const MAX_SUPPLIED_BYTES: usize = 2048;

/// An action in progress. It is recorded on drop, so that a client cannot escape the trail by disconnecting.
pub(super) struct Attempt<'a> {
    trail: &'a AuditTrail,
    category: Category,
    event: AuditEvent,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(
        trail: &'a AuditTrail,
        who: &Identity,
        category: Category,
        action: &str,
        object: String,
        mut detail: String,
    ) -> Self {
        shorten(&mut detail, MAX_SUPPLIED_BYTES);
        let event = AuditEvent {
            user: who.user.to_string(),
            address: who.address.to_string(),
            action: action.to_owned(),
            object,
            detail,
            failure: Some(format!("{UNKNOWN_OUTCOME}: the request ended before it was answered")),
            ..AuditEvent::default()
        };
        Self { trail, category, event }
    }

    /// Appends to the detail.
    pub(super) fn add(&mut self, detail: &str) {
        if !self.event.detail.is_empty() {
            self.event.detail.push_str("; ");
        }
        self.event.detail.push_str(detail);
    }

    /// Passes on the result of a step, and notes its error.
    pub(super) fn check<T>(&mut self, step: Result<T>) -> Result<T> {
        step.inspect_err(|error| self.fail(error))
    }

    /// Passes on the result of the last step, and records it.
    pub(super) fn finish<T>(mut self, result: Result<T>) -> Result<T> {
        self.event.failure = None;
        self.check(result)
    }

    /// Records an action that was carried out, in part if there is a `problem`.
    pub(super) fn conclude(mut self, problem: Option<String>) {
        self.event.failure = problem;
    }

    pub(super) fn fail(&mut self, error: &Error) {
        if let Error::Unavailable(reason) = error {
            self.event.failure = Some(format!("{UNKNOWN_OUTCOME}: {reason}"));
        } else {
            self.category = Category::Refusal;
            self.event.failure = Some(error.to_string());
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.trail.record_as(self.category, AuditEvent { time: crate::now(), ..std::mem::take(&mut self.event) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_is_recorded_even_if_it_is_abandoned() {
        let trail = AuditTrail::default();
        let who = Identity { user: "ann".into(), number: None, address: [10, 0, 0, 1].into() };
        let attempt = || Attempt::new(&trail, &who, Category::Change, "queue.purge", String::new(), String::new());
        attempt().finish(Ok(())).unwrap();
        attempt().finish(Ok(())).unwrap();
        drop(attempt());
        let events = trail.recent();
        assert!(events[0].failure.is_none() && events[1].failure.is_none());
        assert!(events[2].failure.as_ref().unwrap().starts_with(UNKNOWN_OUTCOME));
        assert_eq!(events[2].address, "10.0.0.1");
    }
}
