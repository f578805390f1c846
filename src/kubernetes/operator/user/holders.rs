//! Which of the `User`s that want one name had it last. The brokers forget that with the user, which is removed before a `User`
//! with a new uid takes it over: by age alone the one that waited could get it, and shut out the clients of the other.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ferrymq_admin_api::Owner;
use ferrymq_api::User;
use kube::ResourceExt;

use crate::{siblings, watched::Resources};

/// The uids of those that had a name while another one wanted it. Neither the cluster nor the name of a `User` can be changed.
#[derive(Default)]
pub(crate) struct Holders(Mutex<HashSet<String>>);

impl Holders {
    /// Keeps in mind which of those that want a name is called as the owner that the brokers have.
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

    /// The one of those that want a name that had it last, where that is known.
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
