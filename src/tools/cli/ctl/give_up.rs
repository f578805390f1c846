//! Gives up a shard that cannot regain a quorum.

use ferrymq_admin_api::{Client, ShardRemoval};

use super::CtlError;

pub(super) async fn run(
    client: &Client,
    shard: u32,
    yes: bool,
    fingerprint: Option<String>,
) -> Result<String, CtlError> {
    if !yes || fingerprint.is_none() {
        let loss = client.give_up_shard(&ShardRemoval { shard, dry_run: true, fingerprint: None }).await?;
        let tied = loss.fingerprint.as_ref().map(|it| format!(" --fingerprint {it}")).unwrap_or_default();
        let told = format!(
            "no majority of shard {shard} can come back. Where it is given up, {}\n\n\
             nothing is changed yet: `ferrymq ctl give-up {shard} --yes{tied}` gives it up",
            loss.message
        );
        if !yes {
            return Ok(format!("{told}\n"));
        }
        // A broker of an earlier build returns no fingerprint, and uses whatever data remains when the request arrives.
        if loss.fingerprint.is_some() {
            return Err(CtlError::Call(told));
        }
    }
    let loss = client.give_up_shard(&ShardRemoval { shard, dry_run: false, fingerprint }).await?;
    Ok(format!("shard {shard} is given up: {}\n", loss.message))
}
