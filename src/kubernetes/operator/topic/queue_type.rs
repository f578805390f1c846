//! Holds back new queues until their virtual host has the default type that the cluster's spec gives it.
//!
//! A queue keeps the type that it is created with. One that came too early would never get the policies for the other type, nor
//! their dead-letter exchange.

use ferrymq_admin_api::QueueType;
use ferrymq_api::CheckedTopic;

use crate::{cluster_state, context::Context, error::chain, links::Link};

/// Returns why a topic cannot be declared yet. Only a queue that it has not declared before waits, so drift is mended at once.
pub(super) async fn why_wait(topic: &CheckedTopic, link: &Link, context: &Context) -> Option<String> {
    let wanted = wanted(topic, context).filter(|_| adds_queue(topic, link))?;
    let (host, cluster) = (&topic.virtual_host, &topic.cluster);
    let why = match link.client.virtual_hosts().await {
        Ok(views) => {
            // A virtual host that is missing comes with its type, and the brokers refuse the topic until then.
            let view = views.iter().find(|view| view.host.name == *host)?;
            if view.host.default_queue_type.unwrap_or(QueueType::Classic) == wanted {
                return None;
            }
            "the brokers do not have it yet".to_owned()
        }
        Err(error) => chain(&error),
    };
    Some(format!(
        "new queues wait for the defaultQueueType of virtual host '{host}': {why}; see VirtualHostsInSync of \
         MessageQueue {cluster}"
    ))
}

/// Reads the unchecked spec: the type is wanted also while a mistake elsewhere keeps the list from the brokers.
fn wanted(topic: &CheckedTopic, context: &Context) -> Option<QueueType> {
    let cluster = cluster_state::read(&topic.namespace, &topic.cluster, context).1?;
    let host = cluster.spec.virtual_hosts.iter().find(|host| host.name == topic.virtual_host)?;
    host.default_queue_type.map(Into::into)
}

fn adds_queue(topic: &CheckedTopic, link: &Link) -> bool {
    let has = |name: &str| link.view.iter().flat_map(|view| &view.declaration.queues).any(|had| had.name == name);
    topic.queues.iter().any(|queue| !has(&queue.name))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use ferrymq_admin_api::{InMemory, InMemoryAnswer, InMemoryCall, QueueType, VirtualHost, VirtualHostView, routes};
    use http::StatusCode;
    use serde_json::json;

    use crate::{
        fixture::{context_with_cluster, formed, resource, topic, topic_resource, topic_view},
        links::Link,
        topic::{
            apply::carry_out,
            dereference::Observed,
            plan::{Plan, next},
        },
    };

    #[tokio::test]
    async fn a_new_queue_waits_for_the_default_type_of_its_virtual_host() {
        let cluster = "{storage: {size: 1Gi}, virtualHosts: [{name: '/', defaultQueueType: quorum}]}";
        let spec = "{cluster: orders, queues: [{name: work}]}";
        let other_key = "{cluster: orders, queues: [{name: work, routingKeys: [a]}]}";
        for (default_queue_type, before, is_declared) in [
            (None, None, false),
            (None, Some("{cluster: orders}"), false),
            (None, Some(other_key), true),
            (Some(QueueType::Quorum), None, true),
        ] {
            let broker: InMemory = Arc::new(move |call: InMemoryCall| -> InMemoryAnswer {
                let host = VirtualHost { name: "/".to_owned(), default_queue_type, ..VirtualHost::default() };
                let hosts = [VirtualHostView { host, managed: false, queues: 0, policies: Vec::new() }];
                let body = match call.route {
                    routes::VIRTUAL_HOSTS => json!(hosts),
                    routes::CATALOGUE => json!({"entry": 1}),
                    _ => json!(topic_view(&topic(spec))),
                };
                Box::pin(std::future::ready(Some((StatusCode::OK, Bytes::from(body.to_string())))))
            });
            let Link { client, view } = Link::to_nobody(before.map(|before| topic_view(&topic(before))));
            let link = Some(Link { client: client.answered_by(broker), view });
            let (observed, wanted) = (Observed { cluster: formed(), link, ..Observed::default() }, topic(spec));
            let (context, _looked_at) = context_with_cluster(resource(cluster));
            let outcome =
                carry_out(&topic_resource(spec), &wanted, &observed, next(&wanted, &observed), &context).await;
            assert_eq!(matches!(outcome, Plan::Settled { .. }), is_declared, "{before:?}: {outcome:?}");
        }
    }
}
