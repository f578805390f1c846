//! `basic.ack`, `basic.nack`, `basic.reject`: sections 1.8.3.13, 1.8.3.14, and RabbitMQ's extension.

use ferrymq_core::{Session, Settlement};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{BasicAck, BasicNack, BasicReject},
    connection::Connection,
    counts::MessageCounter,
    fault::Exception,
    unsettled::UnknownTag,
};

pub(crate) fn ack<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: &BasicAck,
) -> Result<(), Exception> {
    settle(connection, number, Settlement::Accept, method.delivery_tag, method.multiple)
}

pub(crate) fn nack<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: &BasicNack,
) -> Result<(), Exception> {
    let settlement = if method.requeue { Settlement::Requeue } else { Settlement::Discard };
    settle(connection, number, settlement, method.delivery_tag, method.multiple)
}

pub(crate) fn reject<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: &BasicReject,
) -> Result<(), Exception> {
    // Unlike a nack, this counts against the delivery limit, as in RabbitMQ 4.3.
    let settlement = if method.requeue { Settlement::Fail } else { Settlement::Discard };
    settle(connection, number, settlement, method.delivery_tag, false)
}

fn unknown(UnknownTag(tag): UnknownTag) -> Exception {
    Exception::precondition(format!("unknown delivery tag {tag}"))
}

fn settle<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    settlement: Settlement,
    tag: u64,
    multiple: bool,
) -> Result<(), Exception> {
    let channel = connection.channel(number)?;
    if channel.transaction.is_some() {
        return channel.unsettled.defer(tag, multiple, settlement).map_err(unknown);
    }
    // Moved out of the connection, because both are borrowed mutably below.
    let mut unsettled = std::mem::take(&mut channel.unsettled);
    let (before, mut known) = (unsettled.len(), Ok(()));
    connection.settle_later(settlement, |ids| known = unsettled.settle(tag, multiple, ids));
    let settled = before - unsettled.len();
    connection.channel(number)?.unsettled = unsettled;
    known.map_err(unknown)?;
    if settlement == Settlement::Accept {
        connection.peer.counted.add(MessageCounter::Acknowledged, settled);
    }
    connection.settled(number, settled);
    connection.deliver_held(number);
    Ok(())
}
