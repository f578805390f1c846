//! One file a method: parse, do, answer.

use ferrymq_core::{ByteString, QueueName, Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::Method,
    connection::{Connection, Then},
    convert,
    fault::{Code, Exception, Stop},
};

pub(crate) mod basic_ack;
pub(crate) mod basic_cancel;
pub(crate) mod basic_consume;
pub(crate) mod basic_get;
pub(crate) mod basic_publish;
pub(crate) mod basic_qos;
pub(crate) mod basic_recover;
pub(crate) mod channel_class;
pub(crate) mod confirm_select;
pub(crate) mod connection_class;
pub(crate) mod exchange_bind;
pub(crate) mod exchange_declare;
pub(crate) mod exchange_delete;
pub(crate) mod queue_bind;
pub(crate) mod queue_declare;
pub(crate) mod queue_delete;
pub(crate) mod queue_purge;
pub(crate) mod tx_class;

impl<'a, S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'a, S, T> {
    /// As [`Connection::ask`], for a request that takes something away; `what` names it in the log. It is given up where the client
    /// has gone without the answer that it wanted, before it begins or while it waits: the client may have gone on at another
    /// broker while this one was paused or cut off, and the request would take what it has made there.
    fn ask_to_remove<R: Send + 'a>(
        &mut self,
        number: u16,
        nowait: bool,
        what: String,
        request: impl Future<Output = R> + Send + 'a,
        then: impl FnOnce(&mut Self, R) -> Result<(), Stop> + Send + 'a,
    ) -> impl Future<Output = Result<(), Stop>> {
        let given_up: Then<'a, S, T> = Box::new(move |connection: &mut Connection<'a, S, T>| {
            tracing::info!(user = %connection.peer.user, what = what.as_str(), "a request is given up: who asked has gone");
            Ok(())
        });
        self.ask_boxed(number, Box::pin(request), then, (!nowait).then_some(given_up))
    }

    /// Fails with the refusal, or sends the answer unless the client wants none.
    fn fail_or_answer(
        &mut self,
        number: u16,
        nowait: bool,
        outcome: Result<impl Into<Method>, Refusal>,
    ) -> Result<(), Stop> {
        let answer = outcome.map_err(Exception::from)?;
        if !nowait {
            self.send(number, answer);
        }
        Ok(())
    }

    /// The queue that is meant: an empty name stands for the one that the channel declared last.
    fn queue(&mut self, number: u16, name: ByteString) -> Result<QueueName, Exception> {
        if !name.is_empty() {
            return Ok(convert::queue_name(name)?);
        }
        self.channel(number)?
            .last_queue
            .clone()
            .ok_or_else(|| Exception::new(Code::NotFound, "no previously declared queue"))
    }
}
