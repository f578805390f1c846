//! A channel's figures in the [`Register`](ferrymq_overseer::Register).
//!
//! They are copied from the channel's own state whenever the connection is about to write or to wait, so they need no
//! timer, and no handler can forget them.

use std::num::NonZeroU16;

use ferrymq_overseer::{ChannelFigures, ChannelRegistration};

use crate::{channel::Channel, confirms::Confirms};

/// What a channel keeps only for the register.
#[derive(Debug, Default)]
pub(crate) struct Listed {
    registration: Option<ChannelRegistration>,
    /// The messages that the client has sent on the channel.
    pub(crate) published: u64,
    is_touched: bool,
}

impl Listed {
    pub(crate) fn new(registration: ChannelRegistration) -> Self {
        Self { registration: Some(registration), ..Self::default() }
    }

    /// Notes that the channel may change. Returns whether this is the first time since its last report.
    #[inline]
    pub(crate) fn touch(&mut self) -> bool {
        !std::mem::replace(&mut self.is_touched, true)
    }
}

/// Copies a channel's figures to the register.
pub(crate) fn report(channel: &mut Channel) {
    channel.listed.is_touched = false;
    let Some(registration) = &channel.listed.registration else { return };
    registration.report(&ChannelFigures {
        confirm: channel.confirms.is_some(),
        transactional: channel.transaction.is_some(),
        prefetch: channel.prefetch.or(channel.shared_prefetch).map_or(0, NonZeroU16::get),
        unacknowledged: channel.unsettled.len() as u64,
        oldest_delivery_at: channel.unsettled.oldest_at(),
        unconfirmed: channel.confirms.as_ref().map_or(0, Confirms::waiting) as u64,
        published: channel.listed.published,
        delivered: channel.last_delivery_tag,
    });
}
