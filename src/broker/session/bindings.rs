//! Binds and unbinds queues and exchanges.

use ferrymq_catalogue::{Destination, ExtendedBinding, rights::Permission};
use ferrymq_core::{ExchangeName, Kind, QueueName, Refusal, RoutingKey};

use super::{Session, exchanges::not_on_default_exchange};

impl Session {
    /// Creates a binding. Redeclares an auto-delete exchange that was deleted since this session declared it: see
    /// `exchanges.rs`.
    pub(super) async fn add_binding(&self, binding: ExtendedBinding) -> Result<(), Refusal> {
        self.may_bind(&binding).await?;
        let mut outcome = self.change_binding(&binding, true).await;
        // Both ends may have gone.
        for _ in 0..2 {
            let Err(Refusal::NotFound { kind: Kind::Exchange, name, .. }) = &outcome else { break };
            let Some(exchange) = self.promised.find(name) else { break };
            self.have_exchange(&exchange).await?;
            outcome = self.change_binding(&binding, true).await;
        }
        outcome?;
        // A recreated exchange would silently lack this binding, whichever end it is.
        self.promised.forget(&binding.source);
        if let Destination::Exchange(name) = &binding.destination {
            self.promised.forget(name);
        }
        Ok(())
    }

    /// Removes a binding. It is no error if the binding or one of its ends does not exist.
    pub(super) async fn remove_binding(&self, binding: ExtendedBinding) -> Result<(), Refusal> {
        self.await_rejected().await;
        let removal = async {
            self.may_bind(&binding).await?;
            self.change_binding(&binding, false).await
        };
        match removal.await {
            Err(Refusal::NotFound { .. }) => Ok(()),
            outcome => outcome,
        }
    }

    /// Checks that the user may write to the destination and read from the source, and catches up.
    async fn may_bind(&self, binding: &ExtendedBinding) -> Result<(), Refusal> {
        let source = ExchangeName::new(binding.source.as_str())?;
        let queue = match &binding.destination {
            Destination::Queue(name) => {
                let queue = QueueName::new(name.as_str())?;
                self.may(Permission::Write, &queue)?;
                Some(queue)
            }
            Destination::Exchange(name) => {
                let exchange = ExchangeName::new(name.as_str())?;
                self.access.to_exchange(&self.node, Permission::Write, &exchange)?;
                not_on_default_exchange(&exchange)?;
                None
            }
        };
        self.access.to_exchange(&self.node, Permission::Read, &source)?;
        // Bindings refer to names, and involve no shard that could report that the queue known here is gone.
        self.node.catalogue.catch_up().await?;
        self.access.to_topic(&self.node, Permission::Read, &source, &RoutingKey::new(binding.key.as_str())?)?;
        if let Some(queue) = queue {
            self.known_queue(&queue)?;
        }
        not_on_default_exchange(&source)
    }

    async fn change_binding(&self, binding: &ExtendedBinding, is_wanted: bool) -> Result<(), Refusal> {
        let host = self.host.as_str();
        let command =
            self.node.catalogue.read(|catalogue| catalogue.binding_command(host, binding.clone(), is_wanted))?;
        self.change(command).await.map(|_| ())
    }
}
