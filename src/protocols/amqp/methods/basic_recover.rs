//! `basic.recover` and `basic.recover-async`: sections 1.8.3.15 and 1.8.3.16.

use ferrymq_core::{Session, Settlement};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{codec::BasicRecoverOk, connection::Connection, fault::Exception};

pub(crate) fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    requeue: bool,
    answer: bool,
) -> Result<(), Exception> {
    if !requeue {
        let sentence = "recover with requeue=false is not supported; use requeue=true";
        return Err(Exception::not_implemented(sentence));
    }
    let mut back = Vec::new();
    connection.channel(number)?.unsettled.take_all(|sent| back.push(sent.id));
    let settled = back.len();
    connection.settle_later(Settlement::Requeue, |ids| ids.extend(back));
    connection.settle_now();
    if answer {
        connection.send(number, BasicRecoverOk {});
    }
    connection.settled(number, settled);
    connection.deliver_held(number);
    Ok(())
}
