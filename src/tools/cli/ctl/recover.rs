//! Recovers a cluster that lost most of its volumes at once, using the remaining data.

use std::time::SystemTime;

use ferrymq_admin_api::{Client, RecoveryRequest, RecoveryView};

use super::{CtlError, backup::shown};

pub(super) async fn run(client: &Client, yes: bool) -> Result<String, CtlError> {
    let RecoveryView { queues, newest, missing, others } = client.recover(&RecoveryRequest { yes }).await?;
    let listed = |lines: Vec<String>, none: &str| match &lines[..] {
        [] => format!("  {none}\n"),
        lines => lines.iter().map(|line| format!("  {line}\n")).collect(),
    };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let of = match newest {
        Some(at) => {
            let minutes = now.saturating_sub(at / 1000) / 60;
            format!("the last change that it has was made {minutes} minutes ago, at {}", shown(newest))
        }
        None => "of when that is cannot be told".to_owned(),
    };
    let next = if yes {
        "the cluster goes on with this. The broker is started again now, and takes in those that are empty; queues wait until \
         most of their mirrors are filled. `ferrymq ctl cluster` shows how far that is"
    } else {
        "nothing is changed yet: `ferrymq ctl recover --yes` has the cluster go on with this, for good"
    };
    Ok(format!(
        "this broker has {queues}; {of}\n\nwhat may be missing:\n{}\nthe other brokers:\n{}\n{next}\n",
        listed(missing, "nothing that was confirmed"),
        listed(others, "there are none")
    ))
}
