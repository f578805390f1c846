//! Carries a plan out.

use ferrymq_catalogue::{Command, PermissionRecord, TextKey, UserEdit};
use ferrymq_core::{Identity, Session as _};
use ferrymq_overseer::{Applied, Change, Error, Result};
use futures::FutureExt as _;
use tokio::sync::oneshot;

use super::{MetadataPort, plan::Plan, topology::Operation};
use crate::{
    admin::HostRefusal,
    clients::Pace,
    overseer::session::open_for,
    session::{Purpose, Session},
};

impl MetadataPort {
    pub(super) async fn change(&self, who: &Identity, change: &Change, purpose: Purpose) -> Result<Applied> {
        let catalogue = &self.node.parts().catalogue;
        catalogue.catch_up().await?;
        // It is read before the plan, so that the leader refuses a command whose plan is out of date.
        let seen = catalogue.applied_index();
        let Plan { creates, mut commands, operation, text } = self.plan(change, purpose)?;
        if let Change::PutVirtualHost { name, .. } = change
            && creates
            && purpose == Purpose::Request
            && self.read(|it| it.check_user_is_unowned(&who.user).is_ok())?
        {
            let edit = UserEdit::PutPermission(PermissionRecord::full(name));
            commands.push(Command::EditUser { name: who.user.to_string(), number: who.number, edit });
        }
        for mut command in commands {
            if let Change::PutUser { password, .. } = change {
                self.hash_into(&mut command, password).await?;
            }
            if self.node.parts().shards.spares_disks() {
                self.node.parts().sessions.until_next_addition(&Pace::new(who.address)).await;
            }
            self.propose(command, Some(seen)).await?;
        }
        if let Some((vhost, operation)) = operation {
            let (session, _events) = open_for(&self.node, who, &vhost, purpose).await?;
            match text {
                Some(text) => self.declare_with_text(session, vhost, operation, text).await?,
                None => run(&session, &operation).boxed().await?,
            }
        }
        Ok(if creates { Applied::Created } else { Applied::Done })
    }

    async fn propose(&self, command: Command, seen: Option<u64>) -> Result<()> {
        self.node.parts().admin.change_hosts(command, seen).boxed().await.map_err(|why| match why {
            HostRefusal::Invalid(reason) => Error::Invalid(reason),
            HostRefusal::NotFound(_) => Error::NotFound(why.to_string()),
            HostRefusal::Unavailable(reason) => Error::Unavailable(reason),
        })
    }

    /// Creates a queue or an exchange, and then keeps its arguments. Terraform replaces a queue whose arguments differ,
    /// so nothing is created unless the text can follow, and both steps go on if the request is dropped.
    async fn declare_with_text(
        &self,
        session: Session,
        vhost: String,
        operation: Operation,
        text: String,
    ) -> Result<()> {
        self.check_room(&text)?;
        self.node.parts().catalogue.may_write(&Command::SetText { key: TextKey::Queue(0), text: None })?;
        let (port, (sender, outcome)) = (self.clone(), oneshot::channel());
        let steps = async move {
            let declared = run(&session, &operation).boxed().await;
            // A queue whose shard has no leader is in the catalogue nevertheless.
            if matches!(declared, Ok(()) | Err(Error::Unavailable(_)))
                && let Some(key) = port.key_of_declared(&vhost, &operation)?
            {
                port.propose(Command::SetText { key, text: Some(text) }, None).await?;
            }
            declared
        };
        self.node.parts().local.spawn(async move { drop(sender.send(steps.await)) });
        outcome.await.map_err(|_| Error::Unavailable("this broker is stopping; ask another one".to_owned()))?
    }
}

async fn run(session: &Session, operation: &Operation) -> Result<()> {
    Ok(match operation {
        Operation::DeclareExchange(exchange) => session.declare_exchange(exchange.clone()).await,
        Operation::DeleteExchange { name, if_unused } => session.delete_exchange(name, *if_unused).await,
        Operation::DeclareQueue(queue) => session.declare_queue(queue.clone()).await.map(drop),
        Operation::DeleteQueue { name, if_unused, if_empty } => {
            session.delete_queue(name, *if_unused, *if_empty).await.map(drop)
        }
        Operation::Purge(name) => session.purge_queue(name).await.map(drop),
        Operation::Bind(binding) => session.bind(binding.clone()).await,
        Operation::Unbind(binding) => session.unbind(binding.clone()).await,
        Operation::BindExchange(binding) => session.bind_exchange(binding.clone()).await,
        Operation::UnbindExchange(binding) => session.unbind_exchange(binding.clone()).await,
    }?)
}
