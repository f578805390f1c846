//! Drains a broker and removes it from its cluster.

use std::time::Duration;

use ferrymq_admin_api::{Client, ClusterStatus, Draining, NodeRemoval, NodeView};

use super::CtlError;

/// The interval for polling the progress.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// How long to wait for a removed broker to lose its vote.
pub(super) const LEAVES_WITHIN: Duration = Duration::from_secs(30);

pub(super) async fn run(client: &Client, ordinal: u32, undo: bool, no_wait: bool) -> Result<String, CtlError> {
    client.drain(&Draining { ordinal, draining: !undo }).await?;
    if undo {
        return Ok(format!("broker {ordinal} gets its share again\n"));
    }
    if no_wait {
        return Ok(format!("broker {ordinal} is being emptied; `ferrymq ctl cluster` shows what it still holds\n"));
    }
    let mut told = None;
    loop {
        let cluster = client.cluster().await?;
        let Some(node) = cluster.nodes.iter().find(|node| node.ordinal == ordinal) else {
            return Ok(format!("broker {ordinal} is none of this cluster any more\n"));
        };
        if !node.draining {
            return Err(CtlError::Call(format!(
                "broker {ordinal} is not being emptied any more; somebody has undone it, or a new queue needs it"
            )));
        }
        if node.replicas == 0 {
            return Ok(format!(
                "broker {ordinal} holds nothing; `ferrymq ctl remove {ordinal}` takes it out of the cluster\n"
            ));
        }
        let state = progress(node, &cluster);
        if told.as_ref() != Some(&state) {
            eprintln!("{state}");
            told = Some(state);
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// Returns a progress line.
pub(super) fn progress(node: &NodeView, cluster: &ClusterStatus) -> String {
    let waits = match cluster.shards_without_leader() {
        0 => String::new(),
        1 => "; a shard has no leader, and waits for a majority of its brokers".to_owned(),
        more => format!("; {more} shards have no leader, and wait for a majority of their brokers"),
    };
    format!("broker {} still holds {} shards, and leads {} of them{waits}", node.ordinal, node.replicas, node.leaders)
}

pub(super) async fn remove(client: &Client, ordinal: u32, patience: Duration) -> Result<String, CtlError> {
    client.remove_node(&NodeRemoval { ordinal }).await?;
    // The node is listed as long as it is a catalogue voter, and the membership change may need its vote.
    let left = async {
        while !client.cluster().await.is_ok_and(|cluster| cluster.nodes.iter().all(|node| node.ordinal != ordinal)) {
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    if tokio::time::timeout(patience, left).await.is_err() {
        // If the client talks to the removed broker itself, that broker may never learn that it has left.
        return Err(CtlError::Call(format!(
            "broker {ordinal} is being removed, and may still vote in the catalogue: keep it running, bring back brokers that \
             are away, and type `ferrymq ctl remove {ordinal}` again, at a broker that stays"
        )));
    }
    Ok(format!("broker {ordinal} is none of this cluster any more; stop it, and do not start it with its data again\n"))
}
