//! `connection.blocked` and `connection.unblocked`: notifies a publisher of why it is blocked.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{ConnectionBlocked, ConnectionUnblocked},
    connection::Connection,
};

/// A connection's alarm state. Only a connection that publishes is notified, because some clients send nothing at all
/// while they are blocked, not even acknowledgements.
#[derive(Debug, Default)]
pub(crate) struct Alarm {
    /// Why publishers are blocked, if they are.
    reason: Option<String>,
    /// This connection is waiting for memory.
    pub(crate) short: bool,
    /// The present alarm has held back a publish or a commit of this connection.
    pub(crate) told: bool,
    /// The client was sent `connection.blocked`, for an alarm or a shutdown, and no `connection.unblocked` since.
    is_blocked: bool,
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Raises the alarm for `reason`, or clears it if that is `None`.
    pub(crate) fn on_alarm(&mut self, reason: Option<String>) {
        self.alarm.reason = reason;
        self.notify_of_alarm();
    }

    /// Notifies the client of the alarm state, if it is a publisher.
    pub(crate) fn notify_of_alarm(&mut self) {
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

    /// Sends `connection.blocked`, if the client supports it.
    pub(crate) fn block(&mut self, blocked: ConnectionBlocked) {
        if self.peer.blocked {
            self.alarm.is_blocked = true;
            self.send(0, blocked);
        }
    }

    /// Sends `connection.unblocked`, if the client was blocked.
    pub(crate) fn unblock(&mut self) {
        if std::mem::take(&mut self.alarm.is_blocked) {
            self.send(0, ConnectionUnblocked {});
        }
    }
}
