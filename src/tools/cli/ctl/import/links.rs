//! The connections to both sides.

use super::{Errand, ImportError, link::AmqpClient, side::Side};

/// The connections that are currently open.
#[derive(Default)]
pub(super) struct AmqpClients {
    from: Option<AmqpClient>,
    to: Option<AmqpClient>,
}

impl AmqpClients {
    /// Opens the connections that are not open.
    ///
    /// # Errors
    ///
    /// Fails if a connection cannot be opened.
    pub(super) async fn open(&mut self, errand: &Errand) -> Result<(), ImportError> {
        if self.from.is_none() {
            self.from = Some(AmqpClient::open(&errand.from, errand.patience).await?);
        }
        if self.to.is_none() {
            self.to = Some(AmqpClient::open(&errand.to, errand.patience).await?);
        }
        Ok(())
    }

    /// # Errors
    ///
    /// Fails if a connection is not open.
    pub(super) fn both(&self) -> Result<(&AmqpClient, &AmqpClient), ImportError> {
        let not_open = |side| ImportError::Lost { side, reason: "its connection is not open".to_owned() };
        let from = self.from.as_ref().ok_or_else(|| not_open(Side::RabbitMq))?;
        let to = self.to.as_ref().ok_or_else(|| not_open(Side::FerryMq))?;
        Ok((from, to))
    }

    /// Closes both connections, because only the requeued messages show what was in flight.
    pub(super) async fn forget(&mut self) {
        for link in [self.from.take(), self.to.take()].into_iter().flatten() {
            link.close().await;
        }
    }
}
