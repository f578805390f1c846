//! A large frame that has begun to come, and whose memory that is.
//!
//! Mostly it is of what is set apart for reading (`wire.rs`). Where none is left of that, the frame takes of the budget before
//! the rest of it is read, under the turns and the patience of a body in several frames. Nothing is read with it then, so it
//! was handled once the input is empty.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{connection::Connection, fault::Stop};

/// What the frame that is read has of the budget.
#[derive(Debug, Default)]
pub(crate) enum Announced {
    /// It needs none.
    #[default]
    Nothing,
    /// There is none, and it is not waited for yet. The client is not read from.
    PutOff,
    /// It has some.
    Paid {
        /// So much of [`Connection::incoming`].
        bytes: u64,
        /// How much of it had come when it was looked last whether the client goes on.
        seen: Option<u64>,
    },
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Gives back what the last frame has left, and sees to it that there is memory for the one that has begun.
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
            // What came before it goes first, and would not while memory is waited for: there may be acknowledgements.
            self.announced = Announced::PutOff;
            return Ok(());
        }
        self.announced = Announced::Paid { bytes, seen: None };
        self.wire.renew(size);
        Ok(())
    }

    /// So many bytes of the frame that is handled are to be kept. They get what it has of the budget; gives how many are left
    /// without, and how much it has still.
    pub(crate) fn keep_of_frame(&mut self, kept: u64) -> (u64, u64) {
        let Announced::Paid { bytes, .. } = &mut self.announced else { return (kept, 0) };
        let paid = if self.wire.input().is_empty() { kept.min(*bytes) } else { 0 };
        *bytes -= paid;
        (kept - paid, *bytes)
    }

    /// Notes how much has come of a frame that has memory of the budget and is not handled yet; gives how much more that is
    /// than the last time.
    pub(crate) fn came_of_frame(&mut self) -> Option<u64> {
        let Announced::Paid { seen, .. } = &mut self.announced else { return None };
        let now = self.wire.input().len() as u64;
        seen.replace(now).filter(|_| now > 0).map(|before| now.saturating_sub(before))
    }
}
