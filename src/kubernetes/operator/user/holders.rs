//! Remembers which of the `User`s that want the same name held it last. The brokers forget this when the user is
//! removed, which happens before a `User` with a new uid takes over. By age alone, a waiting rival could then win the
//! name and lock out the holder's clients.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_admin_api::Owner;
use ferrymq_api::User;
use kube::ResourceExt;

use crate::{siblings, watched::Resources};

/// The uids of the `User`s that held a name while another wanted it. The cluster and name of a `User` are immutable.
#[derive(Default)]
pub(crate) struct Holders(Mutex<HashSet<String>>);

impl Holders {
    /// Records which resource in `wanting` has the same name as `owner`, the owner known to the brokers.
    pub(super) fn note(&self, wanting: &[Arc<User>], owner: &Owner, users: &Resources<User>) {
        if wanting.len() < 2 {
            return;
        }
        let mut all = self.all();
        for user in wanting {
            let uid = user.uid().unwrap_or_default();
            if siblings::resource_name(owner) != user.metadata.name.as_deref() {
                all.remove(&uid);
            } else if all.insert(uid) {
                let living: HashSet<String> = users.state().iter().filter_map(|it| it.uid()).collect();
                all.retain(|it| living.contains(it));
            }
        }
    }

    /// Returns the resource in `wanting` that held the name last, if known.
    pub(super) fn last(&self, wanting: &[Arc<User>]) -> Option<Owner> {
        let all = self.all();
        wanting.iter().find_map(|user| {
            let uid = user.uid().filter(|uid| all.contains(uid))?;
            Some(Owner { name: user.name_any(), uid })
        })
    }

    fn all(&self) -> MutexGuard<'_, HashSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a resource asks for the user of this name.
pub(super) fn wants(resource: &User, name: &str) -> bool {
    resource.spec.name.as_deref().or(resource.metadata.name.as_deref()) == Some(name)
}
