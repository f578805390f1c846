//! Drains or undrains a broker, like `ferrymq ctl drain` but from outside the pods.

use std::{io::Write, time::Duration};

use ferrymq_admin_api::Draining;

use crate::mq::{
    PluginError,
    access::{Access, Broker},
    status::bar,
    write,
};

/// The interval for polling the progress.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Drains a broker and prints the progress. Interrupting the command does not stop the drain.
pub(crate) async fn drain(access: &Access, broker: &str, out: &mut impl Write) -> Result<(), PluginError> {
    let (cluster, ordinal) = parts(broker)?;
    // Unless paused, the operator would undo the drain at once to match the spec.
    if !access.cluster(cluster).await?.spec.paused {
        return Err(PluginError::NotPaused { broker: broker.to_owned(), cluster: cluster.to_owned() });
    }
    let other = tell(access, broker, true).await?;
    let mut first = None;
    let mut told = None;
    loop {
        let view = other.client.cluster().await?;
        let node = view.nodes.iter().find(|node| node.ordinal == ordinal).filter(|node| node.draining);
        let Some(node) = node else {
            return Err(PluginError::Call(format!(
                "{broker} is not being emptied any more; somebody has undone it, or a new queue needs it"
            )));
        };
        if node.replicas == 0 {
            return write(
                out,
                &format!("{broker} holds nothing; `kubectl mq undrain {broker}` gives it its share again\n"),
            );
        }
        let holds = i32::try_from(node.replicas).unwrap_or(i32::MAX);
        if told.replace(holds) != Some(holds) {
            let first = *first.get_or_insert(holds);
            write(out, &format!("{broker} is emptied  {}  {holds} shards to go\n", bar(first - holds, first)))?;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Cancels a drain, so that the broker gets its share of shards again.
pub(crate) async fn undrain(access: &Access, broker: &str, out: &mut impl Write) -> Result<(), PluginError> {
    tell(access, broker, false).await?;
    write(out, &format!("{broker} gets its share again\n"))
}

/// Asks the cluster to drain or undrain `broker`. Returns the broker that received the request.
async fn tell(access: &Access, broker: &str, draining: bool) -> Result<Broker, PluginError> {
    let (cluster, ordinal) = parts(broker)?;
    access.cluster(cluster).await?;
    let (other, view) = access.any_broker(cluster).await?;
    if !view.nodes.iter().any(|node| node.ordinal == ordinal) {
        let (name, namespace) = (broker.to_owned(), access.namespace.clone());
        return Err(PluginError::NotFound { kind: "broker", name, namespace });
    }
    other.client.drain(&Draining { ordinal, draining }).await?;
    Ok(other)
}

/// Cluster and ordinal of a broker's pod.
fn parts(broker: &str) -> Result<(&str, u32), PluginError> {
    let parts = broker.rsplit_once('-').filter(|(cluster, _)| !cluster.is_empty());
    let parts = parts.and_then(|(cluster, ordinal)| Some((cluster, ordinal.parse().ok()?)));
    parts.ok_or_else(|| PluginError::NotABroker(broker.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_its_cluster_and_its_ordinal() {
        assert_eq!(parts("orders-eu-12").unwrap(), ("orders-eu", 12));
        assert!(["orders", "orders-x", "-1"].into_iter().all(|name| parts(name).is_err()));
    }
}
