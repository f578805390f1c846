//! The ports. They check permissions on queues and exchanges, as for any client; [`Access`](crate::Access) checks tags.

use std::{collections::BTreeMap, net::IpAddr};

use ferrymq_core::{ExchangeDeclaration, Headers, Identity, Login, LoginRefused, Message, QueueDeclaration};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::{
    Applied, AuditEvent, Binding, BindingFilter, Browse, Browsed, Change, Channel, ClientFilter, Cluster, Connection,
    Consumer, Disposal, Draft, Exchange, ExchangeDefinition, Fetched, Listing, ObjectTotals, Outcome, Policy,
    Principal, Query, Queue, QueueDefinition, QueueOrder, Result, Scope, Selection, Table, Topic, User, VirtualHost,
};

/// A port's answer. It may be dropped at any point, and then leaves nothing stuck.
pub type Answer<'a, T> = BoxFuture<'a, Result<T>>;

/// The cluster's metadata. Reads see every confirmed change, unless the broker is cut off from a quorum.
pub trait Metadata: Send + Sync {
    /// Checks a password.
    fn authenticate(&self, login: Login) -> BoxFuture<'_, std::result::Result<Principal, LoginRefused>>;
    /// Looks up a user that signed in earlier. Returns `None` if it could not log in from `address` now.
    fn principal<'a>(&'a self, user: &'a str, address: IpAddr) -> Answer<'a, Option<Principal>>;
    /// Lists virtual hosts by name.
    fn virtual_hosts<'a>(&'a self, hosts: &'a Scope) -> Answer<'a, Vec<VirtualHost>>;
    /// Lists users by name. It ignores [`Query::hosts`].
    fn users<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<User>>;
    /// Returns a user.
    fn user<'a>(&'a self, name: &'a str) -> Answer<'a, User>;
    /// Lists policies of both kinds.
    fn policies<'a>(&'a self, hosts: &'a Scope) -> Answer<'a, Vec<Policy>>;
    /// Returns the global parameters.
    fn global_parameters(&self) -> Answer<'_, BTreeMap<String, Value>>;
    /// Lists exchanges, with the default exchange.
    fn exchanges<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<Exchange>>;
    /// Returns an exchange.
    fn exchange<'a>(&'a self, vhost: &'a str, name: &'a str) -> Answer<'a, Exchange>;
    /// Lists bindings in a stable order. It ignores [`Query::name`] and [`Query::reverse`].
    fn bindings<'a>(&'a self, query: &'a Query, filter: &'a BindingFilter) -> Answer<'a, Listing<Binding>>;
    /// Lists topics.
    fn topics<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<Topic>>;
    /// Checks a change as far as that is possible without applying it: its form, and conflicts with what exists.
    ///
    /// # Errors
    ///
    /// Why it would be refused. That something which it refers to does not exist yet is no error.
    fn check(&self, change: &Change) -> Result<()>;
    /// Applies a change with the permissions of `who`. It refuses to alter what a resource of Kubernetes declares.
    fn apply<'a>(&'a self, who: &'a Identity, change: &'a Change) -> Answer<'a, Applied>;
    /// Applies a change of imported definitions, for which an administrator needs no permission on the virtual host.
    fn import<'a>(&'a self, who: &'a Identity, change: &'a Change) -> Answer<'a, Applied>;
}

/// The figures of a cluster. No call waits more than two seconds for a broker.
pub trait Monitor: Send + Sync {
    /// Returns the brokers and the shards.
    fn cluster(&self) -> Answer<'_, Cluster>;
    /// Returns the sums over some virtual hosts.
    fn totals<'a>(&'a self, hosts: &'a Scope) -> Answer<'a, ObjectTotals>;
    /// Lists queues, and asks the leaders of the returned rows for their figures.
    fn queues<'a>(&'a self, query: &'a Query, order: QueueOrder) -> Answer<'a, Listing<Queue>>;
    /// Lists queues by name without asking any leader: `messages` and `figures` are `None`.
    fn declared_queues<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<Queue>>;
    /// Returns those of the named queues that exist, up to [`MAX_ROWS`](crate::MAX_ROWS).
    fn named_queues<'a>(&'a self, vhost: &'a str, names: &'a [String]) -> Answer<'a, Vec<Queue>>;
    /// Returns a queue with its samples.
    fn queue<'a>(&'a self, vhost: &'a str, name: &'a str) -> Answer<'a, Queue>;
    /// Lists connections by broker and age. The name filter also matches the user and the client's own name.
    fn connections<'a>(&'a self, query: &'a Query, filter: &'a ClientFilter) -> Answer<'a, Listing<Connection>>;
    /// Lists channels in the order of their connections.
    fn channels<'a>(&'a self, query: &'a Query, filter: &'a ClientFilter) -> Answer<'a, Listing<Channel>>;
    /// Lists consumers in the order of their channels.
    fn consumers<'a>(&'a self, query: &'a Query, filter: &'a ClientFilter) -> Answer<'a, Listing<Consumer>>;
    /// Closes connections, tells their clients the reason, and returns their number.
    fn close<'a>(&'a self, filter: &'a ClientFilter, reason: &'a str) -> Answer<'a, u64>;
    /// Lists the recent audit events of all brokers, newest first. The name filter matches user, action and object.
    fn audit<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<AuditEvent>>;
}

/// Messages. Reading needs `read` on the queue and publishing needs `write` on the exchange, whatever the user's tags.
pub trait Messages: Send + Sync {
    /// Reads messages in the order of their numbers, and changes nothing. Unsettled ones are included.
    fn browse<'a>(
        &'a self,
        who: &'a Identity,
        vhost: &'a str,
        queue: &'a str,
        wanted: &'a Browse,
    ) -> Answer<'a, Browsed>;
    /// Removes up to `count` messages, or fewer once they have 4 MiB. With `reject`, they are dead-lettered.
    fn fetch<'a>(
        &'a self,
        who: &'a Identity,
        vhost: &'a str,
        queue: &'a str,
        count: usize,
        reject: bool,
    ) -> Answer<'a, Vec<Fetched>>;
    /// Publishes a message and waits for its confirm. Returns whether it was routed.
    fn publish<'a>(&'a self, who: &'a Identity, vhost: &'a str, draft: Draft) -> Answer<'a, bool>;
    /// Retries, moves, copies or deletes selected messages, and touches no other.
    fn dispose<'a>(
        &'a self,
        who: &'a Identity,
        selection: &'a Selection,
        disposal: &'a Disposal,
    ) -> Answer<'a, Outcome>;
}

/// Converts between JSON and AMQP's arguments and properties, so that both are checked by the same code. Every error is
/// [`Error::Invalid`](crate::Error::Invalid), with the sentence that an AMQP client would get.
pub trait Translator: Send + Sync {
    /// Parses a queue's declaration.
    fn queue(&self, queue: &QueueDefinition) -> Result<QueueDeclaration>;
    /// Returns arguments that declare this queue.
    fn queue_arguments(&self, queue: &QueueDeclaration) -> Table;
    /// Parses an exchange's declaration.
    fn exchange(&self, exchange: &ExchangeDefinition) -> Result<ExchangeDeclaration>;
    /// Returns the definition that declares this exchange.
    fn exchange_definition(&self, vhost: &str, exchange: &ExchangeDeclaration) -> ExchangeDefinition;
    /// Parses a binding's arguments.
    fn binding(&self, arguments: &Table) -> Result<Headers>;
    /// Returns a binding's arguments.
    fn binding_arguments(&self, arguments: &Headers) -> Table;
    /// Builds the message that `user` publishes, and returns the partition that it names, if any.
    fn message(&self, user: &str, draft: Draft) -> Result<(Message, Option<u32>)>;
    /// Returns a message's properties as a consumer would get them.
    fn properties(&self, message: &Message) -> Table;
}
