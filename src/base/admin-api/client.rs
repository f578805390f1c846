//! The admin API client of the operator, `dev` and `ctl`. Every call has a timeout and a limit on the response size.

mod virtual_hosts;

use std::time::Duration;

use bytes::Bytes;
use ferrymq_tls::Trust;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::{Method, Request, StatusCode, Uri, header};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client as HttpClient, ResponseFuture, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    AdminError, BackupRemoval, BackupRequest, BackupView, ClusterStatus, Draining, Formation, NewUser, NodeRemoval,
    NodeStatus, RecoveryRequest, RecoveryView, Safety, ShardLoss, ShardRemoval, TopicDeclaration, TopicList,
    TopicRemoval, TopicView, UserDeclaration, UserRemoval, UserTaken, UserView, ZoneOfNode, limits, routes,
};

/// The default timeout of a call other than [`Client::hand_over`] and [`Client::recover`]. A declaration takes two
/// calls.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of [`Client::hand_over`]. The node itself gives up after 20 seconds.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(25);

/// The timeout of [`Client::recover`]. The node looks for all its peers, which takes 18 seconds if lookups are slow,
/// and scans its log.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a client cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The base URL is invalid.
    #[error("'{url}' is no address of an admin API; it should look like http://127.0.0.1:7500")]
    Address {
        /// What was given.
        url: String,
    },
    /// The base URL begins with `https` but no trusted authorities were given, or the other way round.
    #[error(
        "'{url}' is to be called by {scheme}; give https together with the authorities of the cluster, and only then"
    )]
    Scheme {
        /// What was given.
        url: String,
        /// The expected scheme.
        scheme: &'static str,
    },
    /// The token cannot be put into a header.
    #[error("the token holds characters that no HTTP header can carry; write a new one of letters and digits")]
    Token,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The broker refused it.
    #[error(transparent)]
    Refused(#[from] AdminError),
    /// The node is unreachable, or the connection broke.
    #[error("{base} cannot be reached")]
    Unreachable {
        /// Who was asked.
        base: String,
        /// The transport error.
        #[source]
        source: hyper_util::client::legacy::Error,
    },
    /// No answer in time.
    #[error("{base} did not answer {route} within {} s", timeout.as_secs_f32())]
    TimedOut {
        /// Who was asked.
        base: String,
        /// For what.
        route: &'static str,
        /// How long the client waited.
        timeout: Duration,
    },
    /// The answer has more bytes than the client reads.
    #[error("the answer of {base} to {route} has more than {most} bytes")]
    TooLarge {
        /// Who was asked.
        base: String,
        /// For what.
        route: &'static str,
        /// The limit in bytes.
        most: usize,
    },
    /// The answer stopped half-way.
    #[error("the answer of {base} to {route} could not be read: {reason}")]
    Broken {
        /// Who was asked.
        base: String,
        /// For what.
        route: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// The response is not a valid admin API response.
    #[error("{base} answered {route} with status {status} and something that is no answer of an admin API: {text}")]
    NotUnderstood {
        /// Who was asked.
        base: String,
        /// For what.
        route: &'static str,
        /// The answer's status.
        status: u16,
        /// The start of the response body.
        text: String,
    },
    /// The request could not be serialized as JSON.
    #[error("the request for {route} cannot be written")]
    Unwritable {
        /// The route of the call.
        route: &'static str,
        /// The cause.
        #[source]
        source: serde_json::Error,
    },
}

impl CallError {
    /// Returns the broker's refusal, if this error is one.
    #[must_use]
    pub fn refusal(&self) -> Option<&AdminError> {
        match self {
            Self::Refused(error) => Some(error),
            _ => None,
        }
    }
}

/// How connections are opened.
#[derive(Clone)]
enum Http {
    Plain(HttpClient<HttpConnector, Full<Bytes>>),
    Secure(HttpClient<HttpsConnector<HttpConnector>, Full<Bytes>>),
}

impl Http {
    fn new(trust: Option<&Trust>) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(Duration::from_secs(2)));
        let mut builder = HttpClient::builder(TokioExecutor::new());
        builder.pool_idle_timeout(Duration::from_secs(20));
        let Some(trust) = trust else { return Self::Plain(builder.build(connector)) };
        connector.enforce_http(false);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(trust.client.clone())
            .https_only()
            // Pods are called by address, but their certificate names the cluster.
            .with_server_name_resolver(FixedServerNameResolver::new(trust.name.clone()))
            .enable_http1()
            .wrap_connector(connector);
        Self::Secure(builder.build(connector))
    }

    fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        match self {
            Self::Plain(client) => client.request(request),
            Self::Secure(client) => client.request(request),
        }
    }
}

/// A call that is answered within the process.
#[cfg(feature = "in-memory")]
#[derive(Debug, Clone)]
pub struct InMemoryCall {
    /// The node's address.
    pub base: String,
    /// The HTTP method.
    pub method: Method,
    /// The route.
    pub route: &'static str,
    /// The request body, as JSON.
    pub body: Bytes,
}

/// The status and body of a response; `None` if the node is unreachable.
#[cfg(feature = "in-memory")]
pub type InMemoryAnswer = std::pin::Pin<Box<dyn Future<Output = Option<(StatusCode, Bytes)>> + Send>>;

/// A handler that answers calls within the process.
#[cfg(feature = "in-memory")]
pub type InMemory = std::sync::Arc<dyn Fn(InMemoryCall) -> InMemoryAnswer + Send + Sync>;

/// A client of one node's admin API. Cheap to clone; the clones share their connections.
#[derive(Clone)]
pub struct Client {
    #[cfg(feature = "in-memory")]
    in_memory: Option<InMemory>,
    http: Http,
    trust: Option<Trust>,
    base: String,
    authorization: Option<header::HeaderValue>,
    pub(crate) timeout: Duration,
    pub(crate) is_wary: bool,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("base", &self.base).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a client for the node at `base` (`http://10.0.0.7:7500`). Ignores white space around the token.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the address or the token is invalid.
    pub fn new(base: &str, token: &str) -> Result<Self, ClientError> {
        Self::with(base, token, None)
    }

    /// Creates a client for the node at `base` (`https://10.0.0.7:7500`), which must present a trusted certificate.
    ///
    /// # Errors
    ///
    /// [`ClientError`] if the address or the token is invalid.
    pub fn over_tls(base: &str, token: &str, trust: &Trust) -> Result<Self, ClientError> {
        Self::with(base, token, Some(trust))
    }

    fn with(base: &str, token: &str, trust: Option<&Trust>) -> Result<Self, ClientError> {
        let base = base.trim_end_matches('/').to_owned();
        let uri = base.parse::<Uri>().ok().filter(|uri| uri.authority().is_some());
        let scheme = if trust.is_some() { "https" } else { "http" };
        match uri.as_ref().and_then(Uri::scheme_str) {
            Some(given) if given == scheme => {}
            Some("http" | "https") => return Err(ClientError::Scheme { url: base, scheme }),
            _ => return Err(ClientError::Address { url: base }),
        }
        let mut authorization =
            header::HeaderValue::try_from(format!("Bearer {}", token.trim())).map_err(|_| ClientError::Token)?;
        authorization.set_sensitive(true);
        let http = Http::new(trust);
        Ok(Self {
            #[cfg(feature = "in-memory")]
            in_memory: None,
            http,
            trust: trust.cloned(),
            base,
            authorization: Some(authorization),
            timeout: CALL_TIMEOUT,
            is_wary: false,
        })
    }

    /// Makes `nodes` answer this client's calls within the process.
    #[cfg(feature = "in-memory")]
    #[must_use]
    pub fn answered_by(mut self, nodes: InMemory) -> Self {
        self.in_memory = Some(nodes);
        self
    }

    /// Sets the timeout of calls.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Makes the client reject large responses. Meant for callers that talk to the nodes of many clusters.
    #[must_use]
    pub fn wary(mut self) -> Self {
        self.is_wary = true;
        self
    }

    /// The same client for another node of the cluster.
    ///
    /// # Errors
    ///
    /// [`ClientError::Address`] if the address is invalid.
    pub fn at(&self, base: &str) -> Result<Self, ClientError> {
        let other = Self::with(base, "", self.trust.as_ref())?;
        Ok(Self { base: other.base, ..self.clone() })
    }

    /// The node's address.
    #[must_use]
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Whether the node serves clients.
    ///
    /// # Errors
    ///
    /// [`CallError`]; a node that is not ready is no error.
    pub async fn ready(&self) -> Result<bool, CallError> {
        let (status, _) = self.call(Method::GET, routes::READYZ, Bytes::new(), self.timeout).await?;
        Ok(status.is_success())
    }

    /// Returns the node's own status.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn node(&self) -> Result<NodeStatus, CallError> {
        self.get(routes::NODE).await
    }

    /// Returns the cluster's status as the node sees it.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`NotFormed`](crate::Reason::NotFormed) if the node has no cluster.
    pub async fn cluster(&self) -> Result<ClusterStatus, CallError> {
        self.get(routes::CLUSTER).await
    }

    /// Forms the cluster.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn form(&self, formation: &Formation) -> Result<(), CallError> {
        self.send(Method::POST, routes::FORM, formation).await
    }

    /// Whether the node may stop now.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn safe_to_stop(&self) -> Result<Safety, CallError> {
        self.get(routes::SAFE_TO_STOP).await
    }

    /// Transfers all of the node's leaderships to other nodes, except those that no other node can take now.
    ///
    /// # Errors
    ///
    /// [`CallError`], also if the node runs out of time.
    pub async fn hand_over(&self) -> Result<(), CallError> {
        let timeout = self.timeout.max(HAND_OVER_TIMEOUT);
        let (status, body) = self.call(Method::POST, routes::HAND_OVER, Bytes::new(), timeout).await?;
        self.done(routes::HAND_OVER, status, &body)
    }

    /// Starts or cancels draining a node of the cluster. [`Client::cluster`] shows the progress.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`WouldNotFit`](crate::Reason::WouldNotFit) if the other nodes could not hold its
    /// replicas.
    pub async fn drain(&self, draining: &Draining) -> Result<(), CallError> {
        self.send(Method::PUT, routes::DRAINING, draining).await
    }

    /// Sets the zone of a node of the cluster.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`NotFound`](crate::Reason::NotFound) if there is no such node.
    pub async fn set_zone(&self, zone: &ZoneOfNode) -> Result<(), CallError> {
        self.send(Method::PUT, routes::ZONE, zone).await
    }

    /// Removes a drained node from the cluster. Succeeds if the node does not exist.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`WouldNotFit`](crate::Reason::WouldNotFit) if the node still holds replicas.
    pub async fn remove_node(&self, removal: &NodeRemoval) -> Result<(), CallError> {
        self.send(Method::DELETE, routes::NODES, removal).await
    }

    /// Gives up a shard that cannot regain a quorum, and reports what its queues keep. A dry run changes nothing.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`WouldNotFit`](crate::Reason::WouldNotFit) if the shard may regain a quorum.
    pub async fn give_up_shard(&self, removal: &ShardRemoval) -> Result<ShardLoss, CallError> {
        let body = written(routes::SHARDS, removal)?;
        let (status, body) = self.call(Method::DELETE, routes::SHARDS, body, self.timeout).await?;
        self.read(routes::SHARDS, status, &body)
    }

    /// Uses the node's data to recover a cluster that lost most of its volumes, or only describes that data.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`WouldNotFit`](crate::Reason::WouldNotFit) if the request must go to another node.
    pub async fn recover(&self, request: &RecoveryRequest) -> Result<RecoveryView, CallError> {
        let body = written(routes::RECOVERY, request)?;
        let timeout = self.timeout.max(RECOVERY_TIMEOUT);
        let (status, body) = self.call(Method::POST, routes::RECOVERY, body, timeout).await?;
        self.read(routes::RECOVERY, status, &body)
    }

    /// Starts a backup of the cluster, or returns its progress.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`Incompatible`](crate::Reason::Incompatible) if the node does not archive.
    pub async fn back_up(&self, request: &BackupRequest) -> Result<BackupView, CallError> {
        let body = written(routes::BACKUP, request)?;
        let (status, body) = self.call(Method::POST, routes::BACKUP, body, self.timeout).await?;
        self.read(routes::BACKUP, status, &body)
    }

    /// Removes a backup and the data that no other backup needs. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn remove_backup(&self, removal: &BackupRemoval) -> Result<(), CallError> {
        self.send(Method::DELETE, routes::BACKUP, removal).await
    }

    /// Declares a topic and returns its resulting state.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn declare_topic(&self, topic: &TopicDeclaration) -> Result<TopicView, CallError> {
        let (status, body) = self.declare(routes::TOPIC, topic).await?;
        self.read(routes::TOPIC, status, &body)
    }

    /// All topics.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn topics(&self) -> Result<TopicList, CallError> {
        self.get(routes::TOPICS).await
    }

    /// Removes a topic. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn remove_topic(&self, removal: &TopicRemoval) -> Result<(), CallError> {
        self.send(Method::DELETE, routes::TOPIC, removal).await
    }

    /// Declares a user and returns its resulting state.
    ///
    /// # Errors
    ///
    /// [`CallError`]; refused as [`Incompatible`](crate::Reason::Incompatible) if the cluster's own user has that name.
    pub async fn declare_user(&self, user: &UserDeclaration) -> Result<UserView, CallError> {
        let (status, body) = self.declare(routes::USER, user).await?;
        self.read(routes::USER, status, &body)
    }

    /// Removes a user. Succeeds if it does not exist.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn remove_user(&self, removal: &UserRemoval) -> Result<(), CallError> {
        self.send(Method::DELETE, routes::USER, removal).await
    }

    /// Creates the user with full permissions, or changes its password. There is only one such user, so the previous
    /// one is removed. Returns `None` if the broker is too old to return a stamp.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn put_user(&self, user: &NewUser) -> Result<Option<UserTaken>, CallError> {
        let (status, body) = self.declare(routes::USERS, user).await?;
        if status == StatusCode::NO_CONTENT { Ok(None) } else { self.read(routes::USERS, status, &body) }
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, route: &'static str) -> Result<T, CallError> {
        let (status, body) = self.call(Method::GET, route, Bytes::new(), self.timeout).await?;
        self.read(route, status, &body)
    }

    async fn send<T: Serialize>(&self, method: Method, route: &'static str, what: &T) -> Result<(), CallError> {
        let (status, body) = self.call(method, route, written(route, what)?, self.timeout).await?;
        self.done(route, status, &body)
    }

    pub(crate) async fn call(
        &self,
        method: Method,
        route: &'static str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<(StatusCode, Bytes), CallError> {
        let waiting = limits::Waiting::begin();
        let timeout = timeout.min(waiting.longest());
        if timeout.is_zero() {
            return Err(CallError::TimedOut { base: self.base.clone(), route, timeout });
        }
        let most = limits::most_bytes(route, self.is_wary);
        let too_large = || CallError::TooLarge { base: self.base.clone(), route, most };
        #[cfg(feature = "in-memory")]
        if let Some(nodes) = &self.in_memory {
            let answer = nodes(InMemoryCall { base: self.base.clone(), method, route, body });
            return match tokio::time::timeout(timeout, answer).await {
                Ok(Some((_, body))) if body.len() > most => Err(too_large()),
                Ok(answer) => answer.ok_or_else(|| self.broken(route, "nobody is there".to_owned())),
                Err(_) => Err(CallError::TimedOut { base: self.base.clone(), route, timeout }),
            };
        }
        let mut request = Request::builder().method(method).uri(format!("{}{route}", self.base));
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(Full::new(body)).map_err(|error| self.broken(route, error.to_string()))?;
        let exchange = async {
            let answer = self
                .http
                .request(request)
                .await
                .map_err(|source| CallError::Unreachable { base: self.base.clone(), source })?;
            let status = answer.status();
            let body = Limited::new(answer.into_body(), most).collect().await.map_err(|error| {
                if error.is::<LengthLimitError>() { too_large() } else { self.broken(route, error.to_string()) }
            })?;
            Ok((status, body.to_bytes()))
        };
        tokio::time::timeout(timeout, exchange)
            .await
            .unwrap_or_else(|_| Err(CallError::TimedOut { base: self.base.clone(), route, timeout }))
    }

    fn done(&self, route: &'static str, status: StatusCode, body: &[u8]) -> Result<(), CallError> {
        if status.is_success() { Ok(()) } else { Err(self.refusal(route, status, body)) }
    }

    pub(crate) fn read<T: DeserializeOwned>(
        &self,
        route: &'static str,
        status: StatusCode,
        body: &[u8],
    ) -> Result<T, CallError> {
        if !status.is_success() {
            return Err(self.refusal(route, status, body));
        }
        serde_json::from_slice(body).map_err(|_| self.not_understood(route, status, body))
    }

    fn refusal(&self, route: &'static str, status: StatusCode, body: &[u8]) -> CallError {
        match serde_json::from_slice::<AdminError>(body) {
            Ok(error) => CallError::Refused(error),
            Err(_) => self.not_understood(route, status, body),
        }
    }

    fn not_understood(&self, route: &'static str, status: StatusCode, body: &[u8]) -> CallError {
        let text = String::from_utf8_lossy(body).chars().take(200).collect();
        CallError::NotUnderstood { base: self.base.clone(), route, status: status.as_u16(), text }
    }

    pub(crate) fn broken(&self, route: &'static str, reason: String) -> CallError {
        CallError::Broken { base: self.base.clone(), route, reason }
    }
}

pub(crate) fn written<T: Serialize>(route: &'static str, what: &T) -> Result<Bytes, CallError> {
    serde_json::to_vec(what).map(Bytes::from).map_err(|source| CallError::Unwritable { route, source })
}

#[cfg(test)]
mod tests;
