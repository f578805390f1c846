//! The only way from a request to a port.
//!
//! | file | what is in it |
//! |---|---|
//! | `rules.rs` | what a user's tags allow |
//! | `attempt.rs` | records an action in the audit trail, however it ends |
//! | `describe.rs` | the words of the audit trail |

mod attempt;
mod describe;
mod rules;

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value;

use self::attempt::Attempt;
use crate::{
    Applied, AuditEvent, AuditTrail, Binding, BindingFilter, Browse, Browsed, Change, Channel, ClientFilter, Cluster,
    Connection, Consumer, Disposal, Draft, Exchange, Fetched, Listing, Messages, Metadata, Monitor, ObjectTotals,
    Outcome, Policy, Principal, Query, Queue, QueueOrder, Result, Role, Scope, Selection, Topic, User, VirtualHost,
    audit::Category,
};

/// The ports of one broker. It is cheap to clone.
#[derive(Clone)]
pub struct Overseer {
    /// The cluster's metadata.
    pub metadata: Arc<dyn Metadata>,
    /// Its figures.
    pub monitor: Arc<dyn Monitor>,
    /// Its messages.
    pub messages: Arc<dyn Messages>,
    /// This broker's audit trail.
    pub audit: Arc<AuditTrail>,
}

/// The ports, as one user may use them. It is cheap to clone.
///
/// [`Scope::All`] means all virtual hosts that the user may see. Each method returns the error of its port, or
/// [`Error::Forbidden`](crate::Error::Forbidden) if the user lacks a tag or names another virtual host.
#[derive(Clone)]
pub struct Access {
    ports: Overseer,
    principal: Arc<Principal>,
}

impl Access {
    /// Lets an authenticated user in, if it has any [`Role`].
    pub fn new(ports: Overseer, principal: Principal) -> Result<Self> {
        let access = Self { ports, principal: Arc::new(principal) };
        access.audit_refusal("user.login", rules::require(&access.principal, Role::Management))?;
        Ok(access)
    }

    /// Returns the user.
    #[must_use]
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Refuses a user without the role, and audits that. [`Principal::has`] only asks.
    pub fn require(&self, role: Role) -> Result<()> {
        self.audit_refusal("access.check", rules::require(&self.principal, role))
    }

    /// Audits an action that no port sees, such as an export.
    pub fn note(&self, action: &str, object: &str, detail: &str) {
        self.attempt(Category::Routine, action, object.to_owned(), detail.to_owned()).conclude(None);
    }

    /// Lists virtual hosts.
    pub async fn virtual_hosts(&self, hosts: &Scope) -> Result<Vec<VirtualHost>> {
        self.ports.metadata.virtual_hosts(&self.scope("vhost.read", hosts)?).await
    }

    /// Lists users, for an administrator.
    pub async fn users(&self, query: &Query) -> Result<Listing<User>> {
        self.audit_refusal("user.read", rules::require(&self.principal, Role::Administrator))?;
        self.ports.metadata.users(query).await
    }

    /// Returns a user, for an administrator.
    pub async fn user(&self, name: &str) -> Result<User> {
        self.audit_refusal("user.read", rules::require(&self.principal, Role::Administrator))?;
        self.ports.metadata.user(name).await
    }

    /// Lists policies.
    pub async fn policies(&self, hosts: &Scope) -> Result<Vec<Policy>> {
        self.ports.metadata.policies(&self.scope("policy.read", hosts)?).await
    }

    /// Returns the global parameters to a policymaker. Others get only the cluster's name and tags.
    pub async fn global_parameters(&self) -> Result<BTreeMap<String, Value>> {
        let mut parameters = self.ports.metadata.global_parameters().await?;
        parameters.retain(|name, _| rules::identifies_cluster(name) || self.principal.has(Role::Policymaker));
        Ok(parameters)
    }

    /// Lists exchanges.
    pub async fn exchanges(&self, query: &Query) -> Result<Listing<Exchange>> {
        self.ports.metadata.exchanges(&self.narrow("exchange.read", query)?).await
    }

    /// Returns an exchange.
    pub async fn exchange(&self, vhost: &str, name: &str) -> Result<Exchange> {
        self.audit_refusal("exchange.read", rules::may_see(&self.principal, vhost))?;
        self.ports.metadata.exchange(vhost, name).await
    }

    /// Lists bindings.
    pub async fn bindings(&self, query: &Query, filter: &BindingFilter) -> Result<Listing<Binding>> {
        self.ports.metadata.bindings(&self.narrow("binding.read", query)?, filter).await
    }

    /// Lists topics.
    pub async fn topics(&self, query: &Query) -> Result<Listing<Topic>> {
        self.ports.metadata.topics(&self.narrow("topic.read", query)?).await
    }

    /// Checks a change without applying it.
    pub fn check(&self, change: &Change) -> Result<()> {
        self.audit_refusal("definitions.check", rules::may_apply(&self.principal, change))?;
        self.ports.metadata.check(change)
    }

    /// Applies a change.
    pub async fn apply(&self, change: &Change) -> Result<Applied> {
        let (action, object, detail) = describe::change(change);
        let mut attempt = self.attempt(Category::Change, action, object, detail);
        attempt.check(rules::may_apply(&self.principal, change))?;
        attempt.finish(self.ports.metadata.apply(&self.principal.identity, change).await)
    }

    /// Applies a change of imported definitions, for an administrator.
    pub async fn import(&self, change: &Change) -> Result<Applied> {
        let (action, object, detail) = describe::change(change);
        // A file may have a hundred thousand of these, which would displace all other changes from memory.
        let is_bulk = matches!(change, Change::DeclareQueue(_) | Change::DeclareExchange(_) | Change::Bind(_));
        let mut attempt =
            self.attempt(if is_bulk { Category::Routine } else { Category::Change }, action, object, detail);
        attempt.add("imported");
        attempt.check(rules::require(&self.principal, Role::Administrator))?;
        attempt.finish(self.ports.metadata.import(&self.principal.identity, change).await)
    }

    /// Returns the brokers and the shards, for [`Role::Monitoring`].
    pub async fn cluster(&self) -> Result<Cluster> {
        self.audit_refusal("cluster.read", rules::require(&self.principal, Role::Monitoring))?;
        self.health().await
    }

    /// Returns the same for any role. The caller shows only conclusions and listeners, and no broker's figures.
    pub async fn health(&self) -> Result<Cluster> {
        self.ports.monitor.cluster().await
    }

    /// Returns the sums over some virtual hosts.
    pub async fn totals(&self, hosts: &Scope) -> Result<ObjectTotals> {
        self.ports.monitor.totals(&self.scope("vhost.read", hosts)?).await
    }

    /// Lists queues with their figures.
    pub async fn queues(&self, query: &Query, order: QueueOrder) -> Result<Listing<Queue>> {
        self.ports.monitor.queues(&self.narrow("queue.read", query)?, order).await
    }

    /// Lists queues without their figures.
    pub async fn declared_queues(&self, query: &Query) -> Result<Listing<Queue>> {
        self.ports.monitor.declared_queues(&self.narrow("queue.read", query)?).await
    }

    /// Returns those of the named queues that exist.
    pub async fn named_queues(&self, vhost: &str, names: &[String]) -> Result<Vec<Queue>> {
        self.audit_refusal("queue.read", rules::may_see(&self.principal, vhost))?;
        self.ports.monitor.named_queues(vhost, names).await
    }

    /// Returns a queue.
    pub async fn queue(&self, vhost: &str, name: &str) -> Result<Queue> {
        self.audit_refusal("queue.read", rules::may_see(&self.principal, vhost))?;
        self.ports.monitor.queue(vhost, name).await
    }

    /// Lists connections. Those of other users need [`Role::Monitoring`].
    pub async fn connections(&self, query: &Query, filter: &ClientFilter) -> Result<Listing<Connection>> {
        let filter =
            self.audit_refusal("connection.read", rules::clients(&self.principal, filter, Role::Monitoring))?;
        self.ports.monitor.connections(&self.narrow("connection.read", query)?, &filter).await
    }

    /// Lists channels. Those of other users need [`Role::Monitoring`].
    pub async fn channels(&self, query: &Query, filter: &ClientFilter) -> Result<Listing<Channel>> {
        let filter = self.audit_refusal("channel.read", rules::clients(&self.principal, filter, Role::Monitoring))?;
        self.ports.monitor.channels(&self.narrow("channel.read", query)?, &filter).await
    }

    /// Lists consumers. As with RabbitMQ, whoever sees a queue sees all its consumers.
    pub async fn consumers(&self, query: &Query, filter: &ClientFilter) -> Result<Listing<Consumer>> {
        self.ports.monitor.consumers(&self.narrow("consumer.read", query)?, filter).await
    }

    /// Closes connections. Those of other users need [`Role::Administrator`].
    pub async fn close(&self, filter: &ClientFilter, reason: &str) -> Result<u64> {
        let mut attempt =
            self.attempt(Category::Change, "connection.close", describe::clients(filter), reason.to_owned());
        let allowed = attempt.check(rules::clients(&self.principal, filter, Role::Administrator))?;
        let mut closed = self.ports.monitor.close(&allowed, reason).await;
        if closed == Ok(0) && allowed != *filter {
            // The connection may be another user's, and "it has gone" would then be wrong.
            closed = rules::require(&self.principal, Role::Administrator).and(closed);
        }
        if let Ok(number) = closed {
            attempt.add(&format!("{number} closed"));
        }
        attempt.finish(closed)
    }

    /// Lists recent audit events, for an administrator.
    pub async fn audit(&self, query: &Query) -> Result<Listing<AuditEvent>> {
        self.audit_refusal("audit.read", rules::require(&self.principal, Role::Administrator))?;
        self.ports.monitor.audit(query).await
    }

    /// Reads messages, and changes nothing.
    pub async fn browse(&self, vhost: &str, queue: &str, wanted: &Browse) -> Result<Browsed> {
        let object = describe::object("queue", queue, vhost);
        let mut attempt = self.attempt(Category::Routine, "message.read", object, describe::search(&wanted.search));
        attempt.check(rules::may_use(&self.principal, vhost))?;
        let browsed = self.ports.messages.browse(&self.principal.identity, vhost, queue, wanted).await;
        if let Ok(browsed) = &browsed {
            attempt.add(&describe::numbers(browsed.messages.iter().map(|message| message.number).collect()));
        }
        attempt.finish(browsed)
    }

    /// Removes messages and returns them.
    pub async fn fetch(&self, vhost: &str, queue: &str, count: usize, reject: bool) -> Result<Vec<Fetched>> {
        let action = if reject { "message.reject" } else { "message.get" };
        let object = describe::object("queue", queue, vhost);
        let mut attempt = self.attempt(Category::Change, action, object, format!("up to {count}"));
        attempt.check(rules::may_use(&self.principal, vhost))?;
        let fetched = self.ports.messages.fetch(&self.principal.identity, vhost, queue, count, reject).await;
        if let Ok(fetched) = &fetched {
            attempt.add(&describe::numbers(fetched.iter().map(|one| one.message.number).collect()));
        }
        attempt.finish(fetched)
    }

    /// Publishes a message, and returns whether it was routed.
    pub async fn publish(&self, vhost: &str, draft: Draft) -> Result<bool> {
        let object = describe::object("exchange", &draft.exchange, vhost);
        let detail = format!("routing key '{:.255}'", draft.routing_key);
        let mut attempt = self.attempt(Category::Routine, "message.publish", object, detail);
        attempt.check(rules::may_use(&self.principal, vhost))?;
        attempt.finish(self.ports.messages.publish(&self.principal.identity, vhost, draft).await)
    }

    /// Retries, moves, copies or deletes selected messages.
    pub async fn dispose(&self, selection: &Selection, disposal: &Disposal) -> Result<Outcome> {
        let (action, detail) = describe::disposal(disposal);
        let object = describe::object("queue", &selection.queue, &selection.vhost);
        let mut attempt = self.attempt(Category::Change, action, object, detail);
        attempt.add(&describe::numbers(selection.numbers.clone()));
        attempt.check(rules::may_use(&self.principal, &selection.vhost))?;
        let outcome =
            attempt.check(self.ports.messages.dispose(&self.principal.identity, selection, disposal).await)?;
        attempt.add(&format!("{} done, {} gone", outcome.done, outcome.gone));
        attempt.conclude(outcome.problem.clone());
        Ok(outcome)
    }

    fn attempt(&self, category: Category, action: &str, object: String, detail: String) -> Attempt<'_> {
        Attempt::new(&self.ports.audit, &self.principal.identity, category, action, object, detail)
    }

    fn audit_refusal<T>(&self, action: &str, decision: Result<T>) -> Result<T> {
        decision.inspect_err(|error| self.attempt(Category::Refusal, action, String::new(), String::new()).fail(error))
    }

    fn scope(&self, action: &str, hosts: &Scope) -> Result<Scope> {
        self.audit_refusal(action, rules::scope(&self.principal, hosts))
    }

    fn narrow(&self, action: &str, query: &Query) -> Result<Query> {
        Ok(Query { hosts: self.scope(action, &query.hosts)?, ..query.clone() })
    }
}
