//! Lists and changes what the catalogue holds: docs/decisions/0067-changes-through-the-management-api.md.
//!
//! | file in `metadata/` | what is in it |
//! |---|---|
//! | `listing.rs` | walks the catalogue in batches, and selects a page |
//! | `plan.rs` | turns a change into a plan, or refuses it; the plans for virtual hosts and policies |
//! | `users.rs` | principals, and the plans for users |
//! | `topology.rs` | the plans for exchanges, queues and bindings |
//! | `apply.rs` | carries a plan out |

mod apply;
mod listing;
mod plan;
mod topology;
mod users;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use ferrymq_catalogue::{BindingScan, Catalogue, ExtendedBinding};
use ferrymq_core::{Identity, Login, LoginRefused};
use ferrymq_overseer::{
    Answer, Applied, Binding, BindingFilter, Change, Error, Exchange, Listing, Metadata, Policy, Principal, Query,
    Result, Scope, Topic, Translator, User, VirtualHost,
};
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::time::timeout;

use self::listing::{BATCH, Named};
use super::describe;
use crate::{Node, session::Purpose};

/// How long a read waits for the catalogue's leader before it uses this node's replica as it is.
const CURRENT_WITHIN: Duration = Duration::from_millis(500);

/// A node's [`Metadata`].
#[derive(Clone)]
pub(super) struct MetadataPort {
    node: Node,
    translator: Arc<dyn Translator>,
}

impl MetadataPort {
    pub(super) fn new(node: Node, translator: Arc<dyn Translator>) -> Self {
        Self { node, translator }
    }

    fn read<T>(&self, read: impl FnOnce(&Catalogue) -> T) -> Result<T> {
        Ok(self.node.parts().catalogue.read(read)?)
    }

    /// Catches up if that is possible. The console must also work while the cluster has no quorum.
    async fn refresh(&self) {
        let _ = timeout(CURRENT_WITHIN, self.node.parts().catalogue.catch_up_unless_cut_off()).await;
    }

    /// Catches up, and returns the names of the existing virtual hosts in `scope`.
    async fn hosts(&self, scope: &Scope) -> Result<Vec<String>> {
        self.refresh().await;
        self.read(|it| it.records.virtual_hosts.keys().filter(|name| scope.contains(name)).cloned().collect())
    }
}

fn not_found(kind: &str, vhost: &str, name: &str) -> Error {
    Error::NotFound(format!("no {kind} '{name:.255}' in vhost '{vhost:.255}'"))
}

impl Metadata for MetadataPort {
    fn authenticate(&self, login: Login) -> BoxFuture<'_, std::result::Result<Principal, LoginRefused>> {
        Box::pin(async move {
            self.refresh().await;
            let (user, address) = (login.credentials.user.clone(), login.address);
            let look_up = || self.read(|it| users::principal(it, &user, address)).ok().flatten();
            let before = look_up().map(|principal| principal.stamp);
            self.node.parts().sessions.check_password(login).await?;
            // A sign-in with an old password must not get the stamp of a new one.
            let changed = || LoginRefused::Unavailable { reason: "the user has just been changed".into() };
            look_up().filter(|principal| Some(&principal.stamp) == before.as_ref()).ok_or_else(changed)
        })
    }

    fn principal<'a>(&'a self, user: &'a str, address: IpAddr) -> Answer<'a, Option<Principal>> {
        Box::pin(async move {
            self.refresh().await;
            self.node.parts().catalogue.know_users().await?;
            self.read(|it| users::principal(it, user, address))
        })
    }

    fn virtual_hosts<'a>(&'a self, hosts: &'a Scope) -> Answer<'a, Vec<VirtualHost>> {
        Box::pin(async move { self.rows(self.hosts(hosts).await?, |it, name| describe::virtual_host(it, name)).await })
    }

    fn users<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<User>> {
        Box::pin(async move {
            self.page(self.names(Named::Users, query).await?, |it, (_, name)| describe::user(it, name)).await
        })
    }

    fn user<'a>(&'a self, name: &'a str) -> Answer<'a, User> {
        Box::pin(async move {
            self.refresh().await;
            self.read(|it| describe::user(it, name))?.ok_or_else(|| users::missing(name))
        })
    }

    fn policies<'a>(&'a self, hosts: &'a Scope) -> Answer<'a, Vec<Policy>> {
        Box::pin(async move {
            self.refresh().await;
            let keys = self.read(|catalogue| {
                let all = catalogue.policies().map(|it| &it.policy).filter(|it| hosts.contains(&it.virtual_host));
                all.map(|it| (it.virtual_host.clone(), it.kind, it.name.clone())).collect()
            })?;
            self.rows(keys, |it, (host, kind, name)| {
                Some(describe::policy(it, &*self.translator, it.policy((host, *kind, name))?))
            })
            .await
        })
    }

    fn global_parameters(&self) -> Answer<'_, BTreeMap<String, Value>> {
        Box::pin(async move {
            self.refresh().await;
            let texts: Vec<(String, String)> =
                self.read(|it| it.global_parameters().map(|(name, text)| (name.into(), text.into())).collect())?;
            Ok(texts.into_iter().filter_map(|(name, text)| Some((name, serde_json::from_str(&text).ok()?))).collect())
        })
    }

    fn exchanges<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<Exchange>> {
        Box::pin(async move {
            let names = self.names(Named::Exchanges, query).await?;
            self.page(names, |it, (host, name)| describe::exchange(it, &*self.translator, host, name)).await
        })
    }

    fn exchange<'a>(&'a self, vhost: &'a str, name: &'a str) -> Answer<'a, Exchange> {
        Box::pin(async move {
            self.refresh().await;
            let found = self.read(|it| describe::exchange(it, &*self.translator, vhost, name))?;
            found.ok_or_else(|| not_found("exchange", vhost, name))
        })
    }

    fn bindings<'a>(&'a self, query: &'a Query, filter: &'a BindingFilter) -> Answer<'a, Listing<Binding>> {
        Box::pin(async move {
            let destination = filter.destination.as_ref().map(topology::destination);
            let (source, destination, implicit) = (filter.source.as_deref(), destination.as_ref(), filter.implicit);
            let scan = |catalogue: &Catalogue, host: &str, after: Option<&ExtendedBinding>| {
                BindingScan { host, source, destination, implicit }.batch(catalogue, after, BATCH)
            };
            let query = Query { reverse: false, ..query.clone() };
            let found = self.select(self.hosts(&query.hosts).await?, &query, scan, |_| true).await?;
            self.binding_page(found, query.limit).await
        })
    }

    fn topics<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<Topic>> {
        Box::pin(async move {
            self.page(self.names(Named::Topics, query).await?, |it, (host, name)| describe::topic(it, host, name)).await
        })
    }

    fn check(&self, change: &Change) -> Result<()> {
        match self.plan(change, Purpose::Import) {
            Ok(_) | Err(Error::NotFound(_)) => Ok(()),
            Err(refusal) => Err(refusal),
        }
    }

    fn apply<'a>(&'a self, who: &'a Identity, change: &'a Change) -> Answer<'a, Applied> {
        Box::pin(self.change(who, change, Purpose::Request))
    }

    fn import<'a>(&'a self, who: &'a Identity, change: &'a Change) -> Answer<'a, Applied> {
        Box::pin(self.change(who, change, Purpose::Import))
    }
}
