//! Reads definitions and message counts from RabbitMQ's management API. Every call has a timeout and a limit on the
//! response size.

use std::{path::Path, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use ferrymq_tls::Trust;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{Request, StatusCode, Uri, header};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::{
    ImportError,
    definitions::{Binding, Definitions, Exchange, Permission, Policy, Queue, TopicPermission, User},
    side::Endpoint,
};
use crate::{escaped::escaped, told::told};

/// The timeout of a call. A broker with 100,000 queues is slow to answer.
const CALL: Duration = Duration::from_secs(60);
/// The size limit of a response, in bytes.
const MOST_BYTES: usize = 256 << 20;
/// Queues per page; this is RabbitMQ's maximum.
const PAGE: usize = 500;

/// One page of a list.
#[derive(Deserialize)]
struct Page<T> {
    items: Vec<T>,
    page_count: usize,
}

/// A client of the management API.
pub(super) struct Management {
    http: Client<HttpsConnector<HttpConnector>, Empty<Bytes>>,
    base: String,
    user: String,
    authorization: String,
}

impl Management {
    /// Creates a client for the API at `base`, with the credentials of `from`.
    ///
    /// # Errors
    ///
    /// Fails if the address is invalid, or the authorities for TLS are missing or unusable.
    pub(super) fn new(base: &str, from: &Endpoint, authorities: Option<&Path>) -> Result<Self, ImportError> {
        let base = base.trim_end_matches('/').to_owned();
        let wrong = |reason: &str| ImportError::Management { base: base.clone(), reason: reason.to_owned() };
        let uri = base
            .parse::<Uri>()
            .ok()
            .filter(|uri| !base.contains('@') && matches!(uri.scheme_str(), Some("http" | "https")));
        // A certificate lists an IPv6 address without brackets.
        let host = uri.as_ref().and_then(Uri::host).map(|host| host.trim_start_matches('[').trim_end_matches(']'));
        let Some(host) = host.filter(|host| !host.is_empty()) else {
            return Err(ImportError::Management {
                base: "--from-management".to_owned(),
                reason: "is no address of it; it should look like http://rabbit:15672".to_owned(),
            });
        };
        let trust = match authorities {
            Some(path) => {
                let pem = std::fs::read(path).map_err(|error| {
                    wrong(&format!(
                        "cannot read the authorities from {}: {error}; name their file by --from-management-ca-file",
                        path.display()
                    ))
                })?;
                Some(Trust::new(&pem, host).map_err(|error| wrong(&told(&error)))?)
            }
            None if base.starts_with("https:") => {
                return Err(wrong(
                    "it is not known whom to trust; name the file with the authorities of its certificate by --from-management-ca-file",
                ));
            }
            None => None,
        };
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(Duration::from_secs(10)));
        connector.enforce_http(false);
        let builder = HttpsConnectorBuilder::new();
        let connector = match trust {
            Some(trust) => {
                builder.with_tls_config(trust.client.clone()).https_only().enable_http1().wrap_connector(connector)
            }
            // This connector is only used for plain HTTP.
            None => builder.with_tls_config(nobody()).https_or_http().enable_http1().wrap_connector(connector),
        };
        let credentials = BASE64_STANDARD.encode(format!("{}:{}", from.user(), from.password()));
        Ok(Self {
            http: Client::builder(TokioExecutor::new()).build(connector),
            base,
            user: from.user().to_owned(),
            authorization: format!("Basic {credentials}"),
        })
    }

    /// Returns the definitions and permissions of a virtual host.
    ///
    /// # Errors
    ///
    /// Fails if the API is unreachable, refuses, or has no such virtual host. Data that only an administrator may see
    /// is omitted for other users.
    pub(super) async fn definitions(&self, virtual_host: &str) -> Result<Definitions, ImportError> {
        let name = escaped(virtual_host);
        let mut definitions = Definitions {
            // Not paginated: an exchange that shifts to a page already read would go unnoticed, whereas a queue's
            // binding reveals it.
            exchanges: self.get::<Vec<Exchange>>(&format!("/api/exchanges/{name}?disable_stats=true")).await?,
            queues: self.list::<Queue>(&format!("/api/queues/{name}")).await?,
            bindings: self.get::<Vec<Binding>>(&format!("/api/bindings/{name}")).await?,
            policies: self.seen::<Policy>(&format!("/api/policies/{name}")).await?,
            operator_policies: self.newer::<Policy>(&format!("/api/operator-policies/{name}")).await?,
            users: self.seen::<User>("/api/users").await?,
            permissions: self.seen::<Permission>(&format!("/api/vhosts/{name}/permissions")).await?,
            topic_permissions: self.newer::<TopicPermission>(&format!("/api/vhosts/{name}/topic-permissions")).await?,
            user_limits: self.newer("/api/user-limits").await?,
            host_limits: self.newer(&format!("/api/vhost-limits/{name}")).await?,
            default_queue_type: self.default_queue_type(virtual_host).await?,
            may_predate_4: self.major_version().await.is_none_or(|major| major < 4),
        };
        definitions.apply_policies();
        Ok(definitions)
    }

    async fn major_version(&self) -> Option<u32> {
        let overview: Value = self.get("/api/overview?disable_stats=true").await.ok()?;
        overview["rabbitmq_version"].as_str()?.split('.').next()?.parse().ok()
    }

    async fn default_queue_type(&self, virtual_host: &str) -> Result<Option<String>, ImportError> {
        let hosts = self.seen::<Value>("/api/vhosts?disable_stats=true").await?.unwrap_or_default();
        let host = hosts.iter().find(|host| host["name"] == virtual_host);
        Ok(host.and_then(|host| host["default_queue_type"].as_str()).map(str::to_owned))
    }

    /// Returns the queues of a virtual host, with only the fields that decide whether their messages are moved. Not
    /// paginated: each queue deleted meanwhile would shift another to a page already read.
    ///
    /// # Errors
    ///
    /// As [`definitions`](Self::definitions).
    pub(super) async fn queues(&self, virtual_host: &str) -> Result<Vec<Queue>, ImportError> {
        let (name, columns) = (escaped(virtual_host), "name,type,durable,auto_delete,exclusive");
        self.get(&format!("/api/queues/{name}?disable_stats=true&columns={columns}")).await
    }

    /// Returns the queues of a virtual host with totals from each queue's node, because statistics are older and can be
    /// turned off. Not paginated, because RabbitMQ would query all queues for each page.
    ///
    /// # Errors
    ///
    /// As [`definitions`](Self::definitions).
    pub(super) async fn totals(&self, virtual_host: &str) -> Result<Vec<Value>, ImportError> {
        let (name, columns) =
            (escaped(virtual_host), "name,state,members,online,messages_ready,messages_unacknowledged");
        self.get(&format!("/api/queues/{name}?disable_stats=true&enable_queue_totals=true&columns={columns}")).await
    }

    /// Fetches a list page by page.
    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, ImportError> {
        let mut all = Vec::new();
        let mut number = 1;
        loop {
            let page: Page<T> = self.get(&format!("{path}?pagination=true&page={number}&page_size={PAGE}")).await?;
            all.extend(page.items);
            if number >= page.page_count {
                return Ok(all);
            }
            number += 1;
        }
    }

    /// Fetches a list. Returns `None` if the user may not see it.
    async fn seen<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Vec<T>>, ImportError> {
        match self.ask(path).await? {
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Ok(None),
            (status, body) => self.read(path, status, &body).map(Some),
        }
    }

    /// Like `seen`, for a list that RabbitMQ does not have before 3.7.
    async fn newer<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Vec<T>>, ImportError> {
        match self.ask(path).await? {
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, _) => Ok(None),
            (status, body) => self.read(path, status, &body).map(Some),
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ImportError> {
        let (status, body) = self.ask(path).await?;
        self.read(path, status, &body)
    }

    async fn ask(&self, path: &str) -> Result<(StatusCode, Bytes), ImportError> {
        let request = Request::get(format!("{}{path}", self.base))
            .header(header::AUTHORIZATION, &self.authorization)
            .body(Empty::new())
            .map_err(|error| self.wrong(told(&error)))?;
        let call = async {
            let answer = self.http.request(request).await.map_err(|error| {
                let advice = "is its plugin on (rabbitmq-plugins enable rabbitmq_management), and the address right?";
                self.wrong(format!("cannot be reached: {}; {advice}", told(&error)))
            })?;
            let status = answer.status();
            let body = Limited::new(answer.into_body(), MOST_BYTES).collect().await;
            let body = body.map_err(|error| self.wrong(format!("its answer to {path} stopped half-way: {error}")))?;
            Ok((status, body.to_bytes()))
        };
        let answered = tokio::time::timeout(CALL, call).await;
        answered.unwrap_or_else(|_| Err(self.wrong(format!("did not answer {path} within {} s", CALL.as_secs()))))
    }

    fn read<T: DeserializeOwned>(&self, path: &str, status: StatusCode, body: &[u8]) -> Result<T, ImportError> {
        match status {
            StatusCode::OK => {}
            StatusCode::UNAUTHORIZED => {
                let user = &self.user;
                let reason = format!(
                    "does not let in user '{user}': the password is wrong, or the user lacks the tag `management` \
                     (rabbitmqctl set_user_tags {user} administrator)"
                );
                return Err(self.wrong(reason));
            }
            StatusCode::NOT_FOUND => {
                return Err(
                    self.wrong(format!("has no {path}: the virtual host of --from is not there, or not this user's"))
                );
            }
            other => {
                let text: String = String::from_utf8_lossy(body).chars().take(200).collect();
                return Err(self.wrong(format!("answered {path} with {other}: {text}")));
            }
        }
        serde_json::from_slice(body)
            .map_err(|error| self.wrong(format!("answered {path} with something that is not understood: {error}")))
    }

    fn wrong(&self, reason: String) -> ImportError {
        ImportError::Management { base: self.base.clone(), reason }
    }
}

/// TLS that trusts nobody.
fn nobody() -> rustls::ClientConfig {
    rustls::ClientConfig::builder().with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::import::side::Side;

    #[test]
    fn any_name_is_a_part_of_a_path() {
        assert_eq!(escaped("/"), "%2F");
        assert_eq!(escaped("a b/é?"), "a%20b%2F%C3%A9%3F");
    }

    #[test]
    fn what_is_no_address_and_whom_nobody_can_vouch_for_are_refused() {
        ferrymq_tls::install();
        let from = Endpoint::new(Side::RabbitMq, &"amqp://mover:secret@rabbit".parse().unwrap(), None).unwrap();
        for (base, told) in [
            ("rabbit:15672", "it should look like"),
            ("http://mover:secret@rabbit:15672", "it should look like"),
            ("http://:15672", "it should look like"),
            ("https://rabbit:15671", "--from-management-ca-file"),
        ] {
            let Err(error) = Management::new(base, &from, None) else { panic!("{base} was taken") };
            assert!(error.to_string().contains(told) && !error.to_string().contains("secret"), "{error}");
        }
        assert!(Management::new("http://rabbit:15672/", &from, None).is_ok());
    }

    #[test]
    fn an_address_of_ipv6_is_as_good_as_a_name_for_a_certificate() {
        ferrymq_tls::install();
        let from = Endpoint::new(Side::RabbitMq, &"amqp://mover@[fd00::7]".parse().unwrap(), None).unwrap();
        assert!(Management::new(&from.management(), &from, None).is_ok());
        let empty = tempfile::NamedTempFile::new().unwrap();
        let refusal = |base: &str| match Management::new(base, &from, Some(empty.path())) {
            Err(ImportError::Management { reason, .. }) => Some(reason),
            _ => None,
        };
        assert_eq!(refusal("https://[fd00::7]:15671"), refusal("https://rabbit:15671"), "only the authorities lack");
    }
}
