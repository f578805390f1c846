//! What may happen to a user now. Pure.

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

/// Characters of a password that is made.
const MADE: usize = 32;

/// What the version of a password begins with that the brokers were told while the Secret for clients did not have it. They
/// keep that in mind because the Secret cannot: it was not to be written.
const AHEAD: &str = "ahead-of/";

/// What may happen to a user now; and, once it was tried, what became of it.
#[derive(Clone, PartialEq)]
pub(crate) enum Plan {
    /// The spec cannot be.
    Invalid(String),
    /// The cluster is not there.
    ClusterNotFound(String),
    /// The cluster is being deleted.
    ClusterGoing(String),
    /// The cluster does not answer yet.
    ClusterNotReady(String),
    /// Another resource, or the cluster itself, has the name.
    Conflict(String),
    /// The Secret for its clients would have the name of another.
    NameTaken(String),
    /// There is no password where the spec says that there is one.
    PasswordMissing(String),
    /// A virtual host is not there.
    VirtualHostNotFound(String),
    /// The brokers do not know topic permissions and limits.
    BrokersTooOld,
    /// Nothing is changed while the cluster is paused; the broker has what is asked for, or not.
    Paused(bool),
    /// The Secret for its clients is to be written.
    WriteBinding(Box<Secret>),
    /// The Secret for its clients was not taken, or does not stay as it is written.
    BindingRefused(Trouble),
    /// The broker is to be told.
    Declare(Box<Declare>),
    /// The broker has what is asked for.
    Settled,
}

impl Plan {
    /// Whether the resource must not go without the brokers being told.
    pub(crate) fn needs_finalizer(&self, user: &CheckedUser, observed: &Observed) -> bool {
        matches!(self, Self::Declare(_)) || has_it(user, observed)
    }

    /// Whether there is nothing more to do. What a pause holds back is looked at again soon: the watch that tells of its end may
    /// be ahead of the one by which the cluster is read.
    pub(crate) fn is_settled(&self) -> bool {
        matches!(self, Self::Settled | Self::Paused(true))
    }
}

/// What a broker is told, and why.
#[derive(Clone, PartialEq)]
pub(crate) struct Declare {
    pub(crate) declaration: UserDeclaration,
    pub(crate) why: Why,
    /// A resource that is no more, and in whose name the user still is; empty where it was left between two owners.
    pub(crate) stale_owner: Option<String>,
    /// What there is to say of the user once the broker is told.
    pub(crate) then: Plan,
}

/// Why a broker is told.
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
        // The Secret can be there before the brokers are: pods that need it may start.
        Err(NotUsable::NotReady(why)) => Err(why),
        Ok(formed) => Ok(formed),
    };
    // Of two that were made in one second, the one that has the name keeps it.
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

/// What the broker is told although something is wrong with a Secret, or that obstacle where there is nothing to tell: an old
/// password, and what is taken away, must not count until somebody has helped.
pub(crate) fn despite(user: &CheckedUser, observed: &Observed, mut obstacle: Plan) -> Plan {
    let may_change = matches!(observed.cluster, ClusterState::Formed(formed) if !formed.paused);
    if !may_change || observed.link.is_none() {
        return obstacle;
    }
    // A password that was made is read from the Secret for clients, and what has that name may be somebody else's.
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

/// The password that was read; but none where it is from a Secret for clients that the brokers have left behind: what that holds
/// was replaced, and must not come back.
fn password_that_counts<'a>(user: &CheckedUser, observed: &'a Observed) -> Option<&'a Result<Password, String>> {
    let is_replaced =
        user.password.is_none() && told_ahead(user, observed).is_some_and(|told| made_after(observed) != Some(told));
    observed.password.as_ref().filter(|_| !is_replaced)
}

/// A password that the Secret for clients does not have, under a version that says so.
fn ahead(user: &CheckedUser, observed: &Observed, password: &Password) -> Password {
    // With the state of that Secret in it, no mark that the Secret has from an earlier time is of this version.
    let anew = || format!("{AHEAD}{}/{}", observed.binding.as_ref().map(version).unwrap_or_default(), password.version);
    let told = told_ahead(user, observed).filter(|told| told.ends_with(&format!("/{}", password.version)));
    Password { text: password.text.clone(), version: told.map_or_else(anew, str::to_owned) }
}

/// The version of the password that the broker has of this user, where it was told ahead of the Secret for clients.
fn told_ahead<'a>(user: &CheckedUser, observed: &'a Observed) -> Option<&'a str> {
    let told = observed.view.as_ref()?.declared.as_ref()?.password_version.as_str();
    (has_it(user, observed) && told.starts_with(AHEAD)).then_some(told)
}

/// The version after which the password in the Secret for clients was made, where it says so.
fn made_after(observed: &Observed) -> Option<&str> {
    observed.binding.as_ref()?.annotations().get(MADE_AFTER_ANNOTATION).map(String::as_str)
}

/// Whether the broker has this very user.
pub(crate) fn has_it(user: &CheckedUser, observed: &Observed) -> bool {
    let declared = observed.view.as_ref().and_then(|view| view.declared.as_ref());
    declared.and_then(|declared| declared.owner.as_ref()).is_some_and(|owner| owner.uid == user.uid)
}

/// Other permissions for a user that the broker has, with the password that it has: what is taken away must not wait for a Secret.
/// What is only added does wait, as that password may be one that has leaked; the obstacle says so then.
fn only_permissions(user: &CheckedUser, observed: &Observed, obstacle: &mut Plan) -> Option<Plan> {
    let declared = in_force(user, observed)?;
    // Of the version that it keeps a broker does not look at the text. Should it keep another by now, nobody knows this one.
    let kept = Password { text: random(MADE), version: declared.password_version.clone() };
    let mut declaration = declaration(user, &kept);
    let permitted = withheld::without_additions(&declaration.permissions, &declared.permissions);
    let restricted = withheld::still_restricted(&declaration.restrictions, &declared.restrictions);
    if (permitted != declaration.permissions || restricted != declaration.restrictions)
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

/// What the broker has of this very user, where a password of it counts.
fn in_force<'a>(user: &CheckedUser, observed: &'a Observed) -> Option<&'a UserDeclared> {
    let declared = observed.view.as_ref()?.declared.as_ref()?;
    (has_it(user, observed) && !declared.password_version.is_empty()).then_some(declared)
}

/// The new password of a declaration that was refused, with the permissions that the broker has: an old password must not count
/// until the spec is mended.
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
        ..refused.clone()
    })
}

fn changes_rights(declaration: &UserDeclaration, declared: &UserDeclared) -> bool {
    declaration.permissions != declared.permissions || declaration.restrictions != declared.restrictions
}

/// Turns a missing virtual host into a wait where the cluster's spec names it: resources that are applied together come in any
/// order, and Flux gives up at the first one that is stalled.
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

/// A user with the permissions that the broker has of it; none where no password of it counts there.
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
    Some(permitted)
}

/// What is to be done first about the Secret for the user's clients.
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
    // Without this mark another password would be made at each look, and the broker never be told.
    let mark = if password.is_none() { told_ahead(user, observed) } else { made_after(observed) };
    let password = password.map_or_else(|| random(MADE), |password| password.text.clone());
    let mut wanted = binding::secret(user, cluster, &password, observed.authorities.as_deref());
    if let Some(mark) = mark {
        wanted.annotations_mut().insert(MADE_AFTER_ANNOTATION.to_owned(), mark.to_owned());
    }
    let is_there = observed.binding.as_ref().is_some_and(|there| has_all_of(there, &wanted));
    (!is_there).then(|| Plan::WriteBinding(Box::new(wanted)))
}

/// Whether all that is wanted is there, and nothing of the operator's that is wanted no more; others may have added to it.
fn has_all_of(there: &Secret, wanted: &Secret) -> bool {
    let has_entry = |(key, value)| there.data.as_ref().and_then(|data| data.get(key)) == Some(value);
    let value = |secret: &Secret| serde_json::to_value(secret).unwrap_or_default();
    // The mark of an earlier operator is of the values too: who sees it can try passwords against it.
    let shows_password = there.annotations().get(WRITTEN_ANNOTATION) == Some(&fingerprint(&value(wanted)));
    !shows_password
        && wanted.labels().iter().all(|(key, value)| there.labels().get(key) == Some(value))
        && wanted.data.iter().flatten().all(has_entry)
        && stale_keys::of(&value(there), &value(wanted)).is_empty()
}

/// What the broker is to be told, where it is.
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
