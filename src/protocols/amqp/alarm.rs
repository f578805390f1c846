//! `connection.blocked` and `connection.unblocked`: a publisher is told why it waits.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{ConnectionBlocked, ConnectionUnblocked},
    connection::Connection,
};

/// What this connection knows of why publishers wait. Only one that publishes is told: some clients send nothing at all
/// while they are blocked, not even acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct Alarm {
    /// Why publishers wait, where they do.
    reason: Option<String>,
    /// This one waits for memory.
    pub(crate) short: bool,
    /// The present alarm has held back a publish or a commit of this connection.
    pub(crate) told: bool,
    /// The last that the client was sent of the two is `connection.blocked`, for an alarm or because the broker stops.
    is_blocked: bool,
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Publishers wait, for a reason, or wait no more.
    pub(crate) fn on_alarm(&mut self, reason: Option<String>) {
        self.alarm.reason = reason;
        self.tell_alarm();
    }

    /// Tells the client why publishers wait, where it is one.
    pub(crate) fn tell_alarm(&mut self) {
        let short = self.alarm.short.then_some("low on memory");
        match self.alarm.reason.as_deref().or(short) {
            Some(reason)
                if !self.alarm.told && (short.is_some() || self.channels.open().any(|channel| channel.publishing)) =>
            {
                self.alarm.told = true;
                let reason = reason.into();
                self.block(ConnectionBlocked { reason });
            }
            None if self.alarm.told => {
                self.alarm.told = false;
                self.unblock();
            }
            _ => {}
        }
    }

    /// Tells the client to publish no more, where it understands that.
    pub(crate) fn block(&mut self, blocked: ConnectionBlocked) {
        if self.peer.blocked {
            self.alarm.is_blocked = true;
            self.send(0, blocked);
        }
    }

    /// Takes that back, where it was told.
    pub(crate) fn unblock(&mut self) {
        if std::mem::take(&mut self.alarm.is_blocked) {
            self.send(0, ConnectionUnblocked {});
        }
    }
}
