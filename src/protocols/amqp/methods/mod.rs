//! One file per method: parse, execute, answer.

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
    /// Like [`Connection::ask`], for a destructive request; `what` names it in the log. If the client wanted an answer
    /// but disconnects, before the request starts or while it is pending, the request is dropped. The client may have
    /// moved to another broker while this one was paused or partitioned, and the request would destroy what it has
    /// created there.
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

    /// Resolves a queue name. An empty name means the queue that the channel declared last.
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
