//! The JSON texts that objects were declared with: docs/decisions/0067-changes-through-the-management-api.md.
//!
//! The catalogue does not parse a text. It drops the text when its object is deleted or redefined.

use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use crate::{Answer, Catalogue, Policy, PolicyKind, apply::precondition, policies::identity};

const MAX_TEXT_BYTES: usize = 16 << 10;
const MAX_PARAMETERS: usize = 256;

/// The object that a text belongs to. It is stored by position: new variants come last.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TextKey {
    /// The value of the global parameter of this name, which has no other record.
    Parameter(String),
    /// The description and the tags of a virtual host.
    VirtualHost(String),
    /// The definition of a policy, by virtual host, kind and name.
    Policy(String, PolicyKind, String),
    /// The arguments of an exchange, by virtual host and name.
    Exchange(String, String),
    /// The arguments of a queue, by number.
    Queue(u64),
}

impl TextKey {
    /// Returns the key of a policy's definition.
    pub fn of_policy(policy: &Policy) -> Self {
        Self::Policy(policy.virtual_host.clone(), policy.kind, policy.name.clone())
    }
}

/// Returns the approximate memory use of a text with its key, in the records and in a snapshot.
pub(crate) fn bytes(text: &str) -> u64 {
    const EACH: usize = 512;
    (EACH + 2 * text.len()) as u64
}

/// Checks the size of a text.
///
/// # Errors
///
/// A sentence that names the limit.
pub fn check_text(text: Option<&str>) -> Result<(), String> {
    match text.map_or(0, str::len) {
        ..=MAX_TEXT_BYTES => Ok(()),
        size => Err(format!("the declaration has {size} bytes of JSON, and may have {MAX_TEXT_BYTES}; shorten it")),
    }
}

/// Replaces or removes a text, without any check.
pub(crate) fn store(catalogue: &mut Catalogue, key: TextKey, text: Option<String>) {
    let freed = catalogue.extensions.texts.remove(&key).as_deref().map_or(0, bytes);
    catalogue.named_bytes = catalogue.named_bytes.saturating_sub(freed) + text.as_deref().map_or(0, bytes);
    catalogue.extensions.texts.extend(text.map(|text| (key, text)));
}

/// Returns the answer if the text is unchanged or cannot be set, or its object is gone.
pub(crate) fn unless_changed(catalogue: &Catalogue, key: &TextKey, text: Option<&str>) -> Option<Answer> {
    let current = catalogue.text(key);
    if current == text {
        return Some(Answer::Done);
    }
    let exists = match key {
        TextKey::Parameter(name) if !(1..=255).contains(&name.len()) => {
            return Some(precondition("the name of a global parameter must have 1 to 255 bytes".into()));
        }
        TextKey::Parameter(_) if current.is_none() && catalogue.global_parameters().count() >= MAX_PARAMETERS => {
            return Some(precondition(format!("a cluster may have at most {MAX_PARAMETERS} global parameters")));
        }
        TextKey::Parameter(_) => true,
        TextKey::VirtualHost(name) => catalogue.records.virtual_hosts.contains_key(name),
        TextKey::Policy(host, kind, name) => catalogue.policy((host, *kind, name)).is_some(),
        TextKey::Exchange(host, name) => catalogue.exchange(host, name).is_some(),
        TextKey::Queue(id) => QueueId::new(*id).and_then(|id| catalogue.queue_by_id(id)).is_some(),
    };
    if exists { check_text(text).err().map(precondition) } else { Some(Answer::Done) }
}

pub(crate) fn set(catalogue: &mut Catalogue, key: TextKey, text: Option<String>) -> Answer {
    unless_changed(catalogue, &key, text.as_deref()).unwrap_or_else(|| {
        store(catalogue, key, text);
        Answer::Done
    })
}

/// Returns the answer if a policy and its text are unchanged or cannot be set. A policy of the spec gets no text.
pub(crate) fn unless_policy_changes(catalogue: &Catalogue, policy: &Policy, text: Option<&str>) -> Option<Answer> {
    if let Err(reason) = check_text(text) {
        return Some(precondition(reason));
    }
    let answer = catalogue.unless_policy_changes(policy)?;
    let is_managed = catalogue.policy(identity(policy)).is_some_and(|record| record.managed);
    (answer != Answer::Done || is_managed || catalogue.text(&TextKey::of_policy(policy)) == text).then_some(answer)
}

pub(crate) fn put_policy(catalogue: &mut Catalogue, policy: Policy, text: Option<String>) -> Answer {
    unless_policy_changes(catalogue, &policy, text.as_deref()).unwrap_or_else(|| {
        let key = TextKey::of_policy(&policy);
        let answer = catalogue.put_policy(policy);
        store(catalogue, key, text);
        answer
    })
}
