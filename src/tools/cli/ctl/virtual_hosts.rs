//! `ferrymq ctl vhost`.

use clap::Subcommand;
use ferrymq_admin_api::{Client, QueueType, VirtualHost, VirtualHostRemoval, VirtualHostView};

use super::{CtlError, print::yes_or_no};
use crate::table::{Table, optional};

/// What `ctl vhost` can do. A virtual host that `spec.virtualHosts` names is changed only there.
#[derive(Debug, Clone, Subcommand)]
pub enum HostCommand {
    /// Shows all virtual hosts with their limits.
    List,
    /// Creates a virtual host, or replaces all its settings. Its queues and policies stay.
    Set {
        /// Its name.
        name: String,

        /// The type of new queues that name none: classic or quorum.
        #[arg(long, value_name = "TYPE", value_parser = queue_type)]
        default_queue_type: Option<QueueType>,

        /// The most connections, on all brokers together.
        #[arg(long, value_name = "NUMBER")]
        max_connections: Option<u32>,

        /// The most queues.
        #[arg(long, value_name = "NUMBER")]
        max_queues: Option<u32>,
    },
    /// Deletes a virtual host with all its queues and messages, and closes its connections. Changes nothing without `--yes`.
    Delete {
        /// Its name.
        name: String,

        /// Does it.
        #[arg(long)]
        yes: bool,
    },
}

fn queue_type(word: &str) -> Result<QueueType, &'static str> {
    QueueType::from_word(word).ok_or("classic or quorum is needed")
}

pub(super) async fn run(client: &Client, command: HostCommand) -> Result<String, CtlError> {
    match command {
        HostCommand::List => Ok(list(client.virtual_hosts().await?)),
        HostCommand::Set { name, default_queue_type, max_connections, max_queues } => {
            let host = VirtualHost { name, default_queue_type, max_connections, max_queues };
            client.put_virtual_host(&host).await?;
            Ok(format!("virtual host '{}' is set\n", host.name))
        }
        HostCommand::Delete { name, yes } => {
            let Some(view) = client.virtual_hosts().await?.into_iter().find(|view| view.host.name == name) else {
                return Ok(format!("there is no virtual host '{name}'\n"));
            };
            if !yes {
                return Err(CtlError::Usage(format!(
                    "virtual host '{name}' has {} queues; add --yes to delete it with all its messages",
                    view.queues
                )));
            }
            client.remove_virtual_host(&VirtualHostRemoval { name: view.host.name }).await?;
            Ok(format!("virtual host '{name}' is deleted\n"))
        }
    }
}

fn list(views: Vec<VirtualHostView>) -> String {
    let mut table =
        Table::new(["VHOST", "QUEUES", "MAX QUEUES", "MAX CONNECTIONS", "DEFAULT TYPE", "POLICIES", "IN SPEC"]);
    for VirtualHostView { host, managed, queues, policies } in views {
        table.row([
            host.name,
            queues.to_string(),
            optional(host.max_queues),
            optional(host.max_connections),
            optional(host.default_queue_type.map(QueueType::as_str)),
            policies.len().to_string(),
            yes_or_no(managed),
        ]);
    }
    table.to_string()
}
