//! Opens the session of one request. Connection limits neither count nor refuse it.

use ferrymq_core::{EventReceiver, Identity, VirtualHostName, events};
use ferrymq_overseer::Result;

use crate::{
    Node,
    node::check_host,
    session::{Purpose, Session},
};

/// Opens a session with the permissions of `who`.
pub(super) async fn open(node: &Node, who: &Identity, vhost: &str) -> Result<(Session, EventReceiver)> {
    open_for(node, who, vhost, Purpose::Request).await
}

pub(super) async fn open_for(
    node: &Node,
    who: &Identity,
    vhost: &str,
    purpose: Purpose,
) -> Result<(Session, EventReceiver)> {
    let (host, (sender, receiver)) = (VirtualHostName::new(vhost)?, events());
    check_host(node.parts(), vhost).await?;
    Ok((Session::open(node.parts().sessions.clone(), who, host, sender, purpose)?, receiver))
}
