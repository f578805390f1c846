//! Memory accounting for a large frame that has partly arrived.
//!
//! Usually the frame uses the memory pool for input (`wire.rs`). If that is exhausted, it reserves from the main budget
//! before the rest is read, with the same turns and progress checks as a multi-frame body. Nothing else is read along
//! with it then, so an empty input buffer means that it was handled.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{connection::Connection, fault::Stop};

/// The budget reservation of the frame being read.
#[derive(Debug, Default)]
pub(crate) enum Announced {
    /// The frame needs no reservation.
    #[default]
    Nothing,
    /// No memory is available, and the connection does not wait for it yet. Reading is paused.
    PutOff,
    /// The frame has a reservation.
    Paid {
        /// Its part of [`Connection::incoming`].
        bytes: u64,
        /// The bytes that had arrived at the last progress check.
        seen: Option<u64>,
    },
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Releases what remains of the last frame's reservation, and reserves memory for the partly received frame.
    pub(crate) async fn pay_for_frame(&mut self) -> Result<(), Stop> {
        if let Announced::Paid { bytes, .. } = self.announced {
            if !self.wire.input().is_empty() {
                return Ok(());
            }
            self.wire.renew(0);
            self.incoming.give_back(bytes);
        }
        self.announced = Announced::Nothing;
        let Some(size) = self.wire.unpaid_frame() else { return Ok(()) };
        if self.is_clogged() || self.wire.set_apart_for(size) {
            return Ok(());
        }
        let bytes = size as u64;
        if self.channels.behind_bytes() == 0 {
            self.make_room(bytes).await?;
        } else if !self.incoming.try_take(bytes) {
            // Earlier frames go first, as they may contain acknowledgements. Waiting for memory here would block them.
            self.announced = Announced::PutOff;
            return Ok(());
        }
        self.announced = Announced::Paid { bytes, seen: None };
        self.wire.renew(size);
        Ok(())
    }

    /// Transfers the current frame's reservation to the `kept` bytes that outlive it. Returns how many of them are not
    /// covered, and what remains of the reservation.
    pub(crate) fn keep_of_frame(&mut self, kept: u64) -> (u64, u64) {
        let Announced::Paid { bytes, .. } = &mut self.announced else { return (kept, 0) };
        let paid = if self.wire.input().is_empty() { kept.min(*bytes) } else { 0 };
        *bytes -= paid;
        (kept - paid, *bytes)
    }

    /// Returns how many bytes of an unhandled frame with a reservation have arrived since the last call.
    pub(crate) fn came_of_frame(&mut self) -> Option<u64> {
        let Announced::Paid { seen, .. } = &mut self.announced else { return None };
        let now = self.wire.input().len() as u64;
        seen.replace(now).filter(|_| now > 0).map(|before| now.saturating_sub(before))
    }
}
