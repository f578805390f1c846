//! Decides the next action for a user. Pure.

use ferrymq_admin_api::{Permission, UserDeclaration, UserDeclared};
use ferrymq_api::CheckedUser;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

use crate::{
    cluster_state::{ClusterState, NotUsable},
    message_queue::{dereference::random, stale_keys, trouble::Trouble},
    names::{self, MADE_AFTER_ANNOTATION, WRITTEN_ANNOTATION},
    objects::{controller, fingerprint},
    user::{
        binding,
        dereference::{Observed, Password, made_password, version},
        orphans::lost_owner,
        withheld,
    },
};

/// The length of a generated password.
const MADE: usize = 32;

/// The version prefix of a password that was sent to the brokers while the client Secret did not have it. The brokers
/// record this fact because the Secret could not be written.
const AHEAD: &str = "ahead-of/";

/// The next action for a user or, once that was attempted, its outcome.
#[derive(Clone, PartialEq)]
pub(crate) enum Plan {
    /// The spec is invalid.
    Invalid(String),
    /// The cluster is not there.
    ClusterNotFound(String),
    /// The cluster is being deleted.
    ClusterGoing(String),
    /// The cluster does not answer yet.
    ClusterNotReady(String),
    /// Another resource, or the cluster itself, has the name.
    Conflict(String),
    /// Another Secret already has the name of its client Secret.
    NameTaken(String),
    /// The password that the spec refers to is missing.
    PasswordMissing(String),
    /// A virtual host is not there.
    VirtualHostNotFound(String),
    /// The brokers do not know topic permissions and limits.
    BrokersTooOld,
    /// The brokers do not support tags, and have applied everything else.
    TagsIgnored,
    /// Nothing is changed while the cluster is paused. The flag says whether the broker already matches the spec.
    Paused(bool),
    /// The Secret for its clients is to be written.
    WriteBinding(Box<Secret>),
    /// The client Secret was refused, or keeps being overwritten.
    BindingRefused(Trouble),
    /// The user must be declared to the broker.
    Declare(Box<Declare>),
    /// The broker has what is asked for.
    Settled,
}

impl Plan {
    /// Whether the brokers must be informed before the resource is deleted.
    pub(crate) fn needs_finalizer(&self, user: &CheckedUser, observed: &Observed) -> bool {
        matches!(self, Self::Declare(_)) || has_it(user, observed)
    }

    /// Whether there is nothing more to do. A change held back by a pause is retried soon: the watch that reports the
    /// end of the pause may be ahead of the one that the cluster is read from.
    pub(crate) fn is_settled(&self) -> bool {
        matches!(self, Self::Settled | Self::Paused(true))
    }
}

/// A declaration to send to a broker, and the reason for it.
#[derive(Clone, PartialEq)]
pub(crate) struct Declare {
    pub(crate) declaration: UserDeclaration,
    pub(crate) why: Why,
    /// The uid of a deleted resource that still owns the user. Empty if the user was left between two owners.
    pub(crate) stale_owner: Option<String>,
    /// The outcome to report once the declaration has succeeded.
    pub(crate) then: Plan,
}

/// The reason for a declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Why {
    New,
    Password,
    Permissions,
}

pub(crate) fn next(user: &CheckedUser, observed: &Observed) -> Plan {
    let formed = match observed.cluster.usable("User", &user.cluster, &user.namespace) {
        Err(NotUsable::NotFound(why)) => return Plan::ClusterNotFound(why),
        Err(NotUsable::Going(why)) => return Plan::ClusterGoing(why),
        // The Secret can be written before the brokers are up, so that pods that need it can start.
        Err(NotUsable::NotReady(why)) => Err(why),
        Ok(formed) => Ok(formed),
    };
    // Of two resources created in the same second, the one that holds the name keeps it.
    if let Some(rival) = observed.rival.as_ref().filter(|_| !has_it(user, observed)) {
        return Plan::Conflict(format!(
            "user {} of cluster {} belongs to User {rival}; give this one another name, or delete one of them",
            user.name, user.cluster
        ));
    }
    let password = match password_that_counts(user, observed) {
        Some(Err(why)) => return despite(user, observed, Plan::PasswordMissing(why.clone())),
        Some(Ok(password)) => Some(password),
        None => None,
    };
    let is_paused = formed.as_ref().is_ok_and(|formed| formed.paused);
    if !is_paused && let Some(plan) = bind(user, observed, password) {
        return if matches!(plan, Plan::WriteBinding(_)) { plan } else { despite(user, observed, plan) };
    }
    if let Err(why) = formed {
        return Plan::ClusterNotReady(why);
    }
    if observed.link.is_none() {
        return Plan::ClusterNotReady(observed.silence.clone());
    }
    let Some(password) = password else { return Plan::Paused(false) };
    let plan = tell(user, observed, password);
    if is_paused { Plan::Paused(plan == Plan::Settled) } else { plan }
}

/// Returns what to declare despite a problem with a Secret, or `obstacle` if there is nothing to declare. An old
/// password and revoked permissions must not stay valid while the problem waits for a person.
pub(crate) fn despite(user: &CheckedUser, observed: &Observed, mut obstacle: Plan) -> Plan {
    let may_change = matches!(observed.cluster, ClusterState::Formed(formed) if !formed.paused);
    if !may_change || observed.link.is_none() {
        return obstacle;
    }
    // A generated password is read from the client Secret, but the Secret with that name may belong to somebody else.
    let owner = observed.binding.as_ref().and_then(controller);
    let own = observed.binding.as_ref().filter(|_| owner.is_some_and(|owner| owner.uid == user.uid));
    let told = match password_that_counts(user, observed) {
        Some(Ok(password)) if user.password.is_some() => {
            let is_held = own.and_then(made_password).is_some_and(|held| held.text == password.text);
            let password = if is_held { password.clone() } else { ahead(user, observed, password) };
            Some(tell(user, observed, &password))
        }
        Some(Ok(password)) if own.is_some() => Some(tell(user, observed, password)),
        _ => only_permissions(user, observed, &mut obstacle),
    };
    match told {
        Some(Plan::Declare(mut declare)) => {
            declare.then = obstacle;
            Plan::Declare(declare)
        }
        _ => obstacle,
    }
}

/// Returns the password that was read, unless it comes from a client Secret that is behind the brokers. That password
/// was replaced, and must not come back.
fn password_that_counts<'a>(user: &CheckedUser, observed: &'a Observed) -> Option<&'a Result<Password, String>> {
    let is_replaced =
        user.password.is_none() && told_ahead(user, observed).is_some_and(|told| made_after(observed) != Some(told));
    observed.password.as_ref().filter(|_| !is_replaced)
}

/// Returns `password` with a version that marks it as ahead of the client Secret.
fn ahead(user: &CheckedUser, observed: &Observed, password: &Password) -> Password {
    // Include the Secret's own version, so that no earlier annotation on the Secret can match.
    let anew = || format!("{AHEAD}{}/{}", observed.binding.as_ref().map(version).unwrap_or_default(), password.version);
    let told = told_ahead(user, observed).filter(|told| told.ends_with(&format!("/{}", password.version)));
    Password { text: password.text.clone(), version: told.map_or_else(anew, str::to_owned) }
}

/// Returns the broker's password version for `user`, if that password is ahead of the client Secret.
fn told_ahead<'a>(user: &CheckedUser, observed: &'a Observed) -> Option<&'a str> {
    let told = observed.view.as_ref()?.declared.as_ref()?.password_version.as_str();
    (has_it(user, observed) && told.starts_with(AHEAD)).then_some(told)
}

/// Returns the version after which the client Secret's password was generated, if it is annotated with one.
fn made_after(observed: &Observed) -> Option<&str> {
    observed.binding.as_ref()?.annotations().get(MADE_AFTER_ANNOTATION).map(String::as_str)
}

/// Whether the broker has the user with this resource as its owner.
pub(crate) fn has_it(user: &CheckedUser, observed: &Observed) -> bool {
    let declared = observed.view.as_ref().and_then(|view| view.declared.as_ref());
    declared.and_then(|declared| declared.owner.as_ref()).is_some_and(|owner| owner.uid == user.uid)
}

/// Plans new permissions for an existing user and keeps its password: a revocation must not wait for a Secret. Pure
/// additions do wait, because the password may have leaked; a note on that is appended to `obstacle`.
fn only_permissions(user: &CheckedUser, observed: &Observed, obstacle: &mut Plan) -> Option<Plan> {
    let declared = in_force(user, observed)?;
    // A broker ignores the text if it already has this version. If it has another version by now, it gets a password
    // that nobody knows.
    let kept = Password { text: random(MADE), version: declared.password_version.clone() };
    let mut declaration = declaration(user, &kept);
    let permitted = withheld::without_additions(&declaration.permissions, &declared.permissions);
    let restricted = withheld::still_restricted(&declaration.restrictions, &declared.restrictions);
    declaration.tags.retain(|tag| declared.tags.contains(tag));
    if (permitted != declaration.permissions || declaration.tags != user.tags || restricted != declaration.restrictions)
        && let Plan::PasswordMissing(why)
        | Plan::NameTaken(why)
        | Plan::ClusterNotReady(why)
        | Plan::BindingRefused(Trouble { message: why, .. }) = obstacle
    {
        why.push_str("; ");
        why.push_str(withheld::SENTENCE);
    }
    (declaration.permissions, declaration.restrictions) = (permitted, restricted);
    changes_rights(&declaration, declared).then(|| {
        Plan::Declare(Box::new(Declare { declaration, why: Why::Permissions, stale_owner: None, then: Plan::Settled }))
    })
}

/// Returns the broker's declaration of the user, if this resource owns it and it has a valid password.
fn in_force<'a>(user: &CheckedUser, observed: &'a Observed) -> Option<&'a UserDeclared> {
    let declared = observed.view.as_ref()?.declared.as_ref()?;
    (has_it(user, observed) && !declared.password_version.is_empty()).then_some(declared)
}

/// Combines the new password of a refused declaration with the broker's current permissions. An old password must not
/// stay valid while the spec waits to be fixed.
pub(crate) fn only_password(
    user: &CheckedUser,
    observed: &Observed,
    refused: &UserDeclaration,
) -> Option<UserDeclaration> {
    let declared = in_force(user, observed)?;
    let is_due = declared.password_version != refused.password_version && changes_rights(refused, declared);
    is_due.then(|| UserDeclaration {
        permissions: declared.permissions.clone(),
        restrictions: declared.restrictions.clone(),
        tags: declared.tags.clone(),
        ..refused.clone()
    })
}

fn changes_rights(declaration: &UserDeclaration, declared: &UserDeclared) -> bool {
    declaration.permissions != declared.permissions
        || declaration.restrictions != declared.restrictions
        || declaration.tags != declared.tags
}

/// Turns a missing virtual host into a wait if the cluster's spec names it: resources that are applied together arrive
/// in any order, and Flux gives up at the first one that is stalled.
pub(crate) fn awaiting_hosts(outcome: Plan, user: &CheckedUser, observed: &Observed) -> Plan {
    let set = observed.checked.as_ref().and_then(|cluster| cluster.virtual_hosts.as_ref().ok());
    let comes = |name: &String| name == "/" || set.is_some_and(|set| set.hosts.iter().any(|it| it.host.name == *name));
    let of_topics = user.restrictions.topic_permissions.iter().map(|it| &it.virtual_host);
    let all_come = user.permissions.iter().map(|it| &it.virtual_host).chain(of_topics).all(comes);
    match outcome {
        Plan::VirtualHostNotFound(why) if all_come => {
            Plan::ClusterNotReady(format!("{why}; see VirtualHostsInSync of MessageQueue {}", user.cluster))
        }
        outcome => outcome,
    }
}

/// Returns `user` with the permissions that the broker has for it, or `None` if it has no valid password there.
pub(crate) fn as_permitted(user: &CheckedUser, observed: &Observed) -> Option<CheckedUser> {
    let permission = |permission: &Permission| ferrymq_api::PermissionSpec {
        virtual_host: permission.virtual_host.clone(),
        configure: permission.configure.clone(),
        write: permission.write.clone(),
        read: permission.read.clone(),
    };
    let declared = in_force(user, observed)?;
    let mut permitted = user.clone();
    permitted.permissions = declared.permissions.iter().map(permission).collect();
    permitted.restrictions = declared.restrictions.clone();
    permitted.tags.clone_from(&declared.tags);
    Some(permitted)
}

/// Returns the plan for the user's client Secret, if that needs attention first.
fn bind(user: &CheckedUser, observed: &Observed, password: Option<&Password>) -> Option<Plan> {
    let Some(cluster) = &observed.checked else {
        return Some(Plan::ClusterNotReady(format!(
            "MessageQueue {} cannot be as it is, and the Secret for clients is not written so long; see its status",
            user.cluster
        )));
    };
    let name = names::user_secret(&user.cluster, &user.resource);
    if let Some(there) = &observed.binding {
        match controller(there) {
            Some(owner) if owner.uid == user.uid => {}
            Some(owner) if owner.kind == "User" && owner.name == user.resource => {
                return Some(Plan::ClusterNotReady(format!(
                    "Secret {name} is of an earlier User of this name, and is still going"
                )));
            }
            _ => {
                return Some(Plan::NameTaken(format!(
                    "there is a Secret {name} already that is not this User's; delete that, or give this User another name"
                )));
            }
        }
    }
    // Without this annotation, each reconcile would generate another password and never send one to the broker.
    let mark = if password.is_none() { told_ahead(user, observed) } else { made_after(observed) };
    let password = password.map_or_else(|| random(MADE), |password| password.text.clone());
    let mut wanted = binding::secret(user, cluster, &password, observed.authorities.as_deref());
    if let Some(mark) = mark {
        wanted.annotations_mut().insert(MADE_AFTER_ANNOTATION.to_owned(), mark.to_owned());
    }
    let is_there = observed.binding.as_ref().is_some_and(|there| has_all_of(there, &wanted));
    (!is_there).then(|| Plan::WriteBinding(Box::new(wanted)))
}

/// Whether `there` has everything in `wanted`, and none of the operator's obsolete entries. Additions by others are
/// allowed.
fn has_all_of(there: &Secret, wanted: &Secret) -> bool {
    let has_entry = |(key, value)| there.data.as_ref().and_then(|data| data.get(key)) == Some(value);
    let value = |secret: &Secret| serde_json::to_value(secret).unwrap_or_default();
    // An earlier operator's fingerprint covers the values too, so anyone who sees it can test passwords against it.
    let shows_password = there.annotations().get(WRITTEN_ANNOTATION) == Some(&fingerprint(&value(wanted)));
    !shows_password
        && wanted.labels().iter().all(|(key, value)| there.labels().get(key) == Some(value))
        && wanted.data.iter().flatten().all(has_entry)
        && stale_keys::of(&value(there), &value(wanted)).is_empty()
}

/// Plans the declaration to send to the broker, if one is needed.
fn tell(user: &CheckedUser, observed: &Observed, password: &Password) -> Plan {
    let declaration = declaration(user, password);
    let declare = |why, stale_owner, declaration| {
        Plan::Declare(Box::new(Declare { declaration, why, stale_owner, then: Plan::Settled }))
    };
    let Some(view) = &observed.view else { return declare(Why::New, None, declaration) };
    let Some(declared) = &view.declared else {
        return Plan::Conflict(format!(
            "user {} belongs to cluster {} itself, and may do everything; give this one another name",
            user.name, user.cluster
        ));
    };
    let wanted = declaration.declared();
    let theirs = declared.owner.as_ref().filter(|owner| owner.uid != user.uid);
    if let Some(owner) = theirs.filter(|owner| observed.living.contains(&owner.uid)) {
        return Plan::Conflict(format!(
            "user {} of cluster {} belongs to User {}; give this one another name, or delete one of them",
            user.name, user.cluster, owner.name
        ));
    }
    let why = match declared {
        _ if *declared == wanted => return Plan::Settled,
        _ if declared.owner != wanted.owner => Why::New,
        _ if declared.password_version != wanted.password_version => Why::Password,
        _ => Why::Permissions,
    };
    declare(why, lost_owner(view, |uid| uid == user.uid), declaration)
}

fn declaration(user: &CheckedUser, password: &Password) -> UserDeclaration {
    user.declaration(&password.text, &password.version)
}

#[cfg(test)]
mod tests;
