//! The connections to both sides.

use super::{Errand, ImportError, link::Link, side::Side};

/// The connections that are currently open.
#[derive(Default)]
pub(super) struct Links {
    from: Option<Link>,
    to: Option<Link>,
}

impl Links {
    /// Opens the connections that are not open.
    ///
    /// # Errors
    ///
    /// Fails if a connection cannot be opened.
    pub(super) async fn open(&mut self, errand: &Errand) -> Result<(), ImportError> {
        if self.from.is_none() {
            self.from = Some(Link::open(&errand.from, errand.patience).await?);
        }
        if self.to.is_none() {
            self.to = Some(Link::open(&errand.to, errand.patience).await?);
        }
        Ok(())
    }

    /// # Errors
    ///
    /// Fails if a connection is not open.
    pub(super) fn both(&self) -> Result<(&Link, &Link), ImportError> {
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
