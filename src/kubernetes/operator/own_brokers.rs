//! Decides which brokers belong to a cluster, for all code that calls them. Pure.
//!
//! Kubernetes only says where to look. A pod counts as a broker once it presents a certificate from the cluster's CA;
//! until then it is sent nothing, not even the token. It belongs to this cluster if it reports the cluster id recorded
//! in the status.

use ferrymq_api::MessageQueue;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::{names, objects::controller};

/// Returns the ordinal of a pod with the cluster's labels, if the pod may be a broker. `set` is the uid of the
/// StatefulSet, if any. A pod without a controller is between two StatefulSets: the next one adopts it by name.
pub(crate) fn ordinal(pod: &Pod, cluster: &str, set: Option<&str>) -> Option<u32> {
    let may_be = controller(pod).is_none_or(|owner| Some(owner.uid.as_str()) == set);
    names::ordinal(cluster, &pod.name_any()).filter(|_| may_be)
}

/// The id of the cluster that a resource has formed or found.
pub(crate) fn recorded_id(resource: &MessageQueue) -> Option<&str> {
    Some(resource.status.as_ref()?.formation.as_ref()?.cluster_id.as_str())
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeMap,
        sync::{Arc, Mutex},
        time::{Duration, SystemTime},
    };

    use bytes::Bytes;
    use ferrymq_admin_api::{CallError, Client as AdminClient, InMemory, InMemoryAnswer, InMemoryCall, Phase};
    use ferrymq_tls::{Authority, CA_FILE};
    use k8s_openapi::ByteString;
    use kube::{Client, client::Body};
    use serde_json::{Value, json};

    use crate::{fixture::node, links::find, model::answered_by, names};

    /// A pod at the address 10.0.0.`host`, which the StatefulSet of this uid controls.
    fn pod(name: &str, host: u8, set: Option<&str>, ready: &str) -> Value {
        let owner = |uid: &str| json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": uid, "controller": true});
        let owners: Vec<Value> = set.into_iter().map(owner).collect();
        let ip = format!("10.0.0.{host}");
        json!({"metadata": {"name": name, "ownerReferences": owners},
            "status": {"podIP": ip, "conditions": [{"type": "Ready", "status": ready}]}})
    }

    /// The address of the broker of cluster `c` that is found among these pods, and those of all that were spoken to. The
    /// one at 10.0.0.7 is of another cluster.
    async fn found(pods: Vec<Value>) -> (String, Vec<String>) {
        let authority = Authority::make("orders", SystemTime::now(), Duration::from_secs(86_400)).unwrap();
        let data = BTreeMap::from([
            (names::TOKEN_FILE, ByteString(b"token".to_vec())),
            (CA_FILE, ByteString(authority.pem().certificate.clone().into_bytes())),
        ]);
        let server = move |request: http::Request<Body>| {
            let said = match request.uri().path() {
                path if path.ends_with("/pods") => {
                    json!({"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": pods})
                }
                path if path.contains("/secrets/") => json!({"metadata": {}, "data": data}),
                _ => json!({"metadata": {"uid": "set"}}),
            };
            let answer = http::Response::new(Body::from(said.to_string().into_bytes()));
            std::future::ready(Ok::<_, tower::BoxError>(answer))
        };
        let kubernetes = Client::new(tower::service_fn(server), "shop");
        let spoken_to = Arc::new(Mutex::new(Vec::<String>::new()));
        let heard = Arc::clone(&spoken_to);
        let brokers: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
            let id = if call.base.contains("10.0.0.7") { "another" } else { "c" };
            heard.lock().unwrap().push(call.base);
            let said = json!(node(0, Phase::Serving, Some(id))).to_string();
            Box::pin(std::future::ready(Some((http::StatusCode::OK, Bytes::from(said)))))
        });
        let key = ("shop".to_owned(), "orders".to_owned());
        let who = |client: AdminClient| std::future::ready(Ok::<_, CallError>(client.base().to_owned()));
        let (_, asked) = answered_by(brokers, find(&kubernetes, &key, Some("c"), who)).await.unwrap();
        let spoken_to = spoken_to.lock().unwrap().clone();
        (asked, spoken_to)
    }

    #[tokio::test]
    async fn a_broker_that_is_not_ready_is_asked_after_those_that_are_and_a_pod_of_others_never() {
        let (asked, spoken_to) = found(vec![
            // These have the labels, and no StatefulSet of the cluster would take them.
            pod("stranger", 8, None, "True"),
            pod("orders-9", 9, Some("another"), "True"),
            // One that is cut off from the others answers as well, and can change nothing.
            pod("orders-1", 1, Some("set"), "False"),
            pod("orders-2", 2, Some("set"), "True"),
        ])
        .await;
        assert!(asked.contains("10.0.0.2"), "{asked}");
        assert_eq!(spoken_to, [asked]);
    }

    #[tokio::test]
    async fn a_broker_of_another_cluster_is_passed_over() {
        let (asked, _) =
            found(vec![pod("orders-0", 7, Some("set"), "True"), pod("orders-1", 1, Some("set"), "True")]).await;
        assert!(asked.contains("10.0.0.1"), "it would be told passwords, and say that a user is gone: {asked}");
    }
}
