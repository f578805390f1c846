//! `confirm.select`: RabbitMQ's extension, publisher confirms.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{ConfirmSelect, ConfirmSelectOk},
    confirms::Confirms,
    connection::Connection,
    fault::Exception,
};

pub(crate) fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: &ConfirmSelect,
) -> Result<(), Exception> {
    let channel = connection.channel(number)?;
    if channel.transaction.is_some() {
        return Err(Exception::precondition("cannot switch from tx to confirm mode"));
    }
    channel.confirms.get_or_insert_with(Confirms::new);
    if !method.nowait {
        connection.send(number, ConfirmSelectOk {});
    }
    Ok(())
}
