//! The permissions withheld from a user while the brokers keep a password that may need replacing. Pure.
//!
//! Whoever knows that password must gain nothing, but revocations must not wait. Expressions cannot be compared, so
//! only changes that certainly revoke nothing are withheld. Any other change to an expression takes effect at once.

use ferrymq_admin_api::{Permission, Restrictions, TopicPermission};

/// What the status says while something is withheld.
pub(super) const SENTENCE: &str = "so long the brokers keep the password of before, and the user gets no new virtual host, no \
                                   new tag, no expression where it had none, and no .*, and keeps topic permissions that were taken out; \
                                   other changes of its permissions count at once";

/// The expression that allows every name.
const EVERYTHING: &str = ".*";

/// Returns `wanted` without the changes that certainly only add to `in_force`.
pub(super) fn without_additions(wanted: &[Permission], in_force: &[Permission]) -> Vec<Permission> {
    let permitted = |new: &Permission| {
        let old = in_force.iter().find(|old| old.virtual_host == new.virtual_host)?;
        Some(Permission {
            virtual_host: new.virtual_host.clone(),
            configure: expression(&new.configure, &old.configure),
            write: expression(&new.write, &old.write),
            read: expression(&new.read, &old.read),
        })
    };
    wanted.iter().filter_map(permitted).collect()
}

/// Returns `wanted` without the changes that certainly only loosen `in_force`. Removing a topic permission allows every
/// key, so it is kept.
pub(super) fn still_restricted(wanted: &Restrictions, in_force: &Restrictions) -> Restrictions {
    let mut all = in_force.topic_permissions.clone();
    for new in &wanted.topic_permissions {
        match all.iter_mut().find(|old| old.virtual_host == new.virtual_host && old.exchange == new.exchange) {
            Some(TopicPermission { write, read, .. }) => {
                *write = expression(&new.write, write);
                *read = expression(&new.read, read);
            }
            None => all.push(new.clone()),
        }
    }
    all.sort();
    Restrictions { topic_permissions: all, ..*wanted }
}

fn expression(wanted: &str, in_force: &str) -> String {
    let only_adds = in_force.is_empty() || wanted == EVERYTHING;
    if only_adds { in_force.to_owned() } else { wanted.to_owned() }
}
