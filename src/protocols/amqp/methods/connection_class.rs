//! The class `connection`, once it is open: section 1.4.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{ConnectionUpdateSecretOk, Method},
    connection::Connection,
    fault::{Code, Exception, Stop},
};

pub(crate) fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    method: &Method,
) -> Result<(), Stop> {
    match method {
        Method::ConnectionClose(_) => {
            // Send the decided confirms before the answer.
            connection.report_confirms();
            Err(Stop::ClosedByClient)
        }
        Method::ConnectionUpdateSecret(_) => {
            // Only tokens expire. For a user with a password the secret changes nothing, as in RabbitMQ.
            connection.send(0, ConnectionUpdateSecretOk {});
            Ok(())
        }
        other => {
            let sentence = format!("unexpected method '{}' on channel 0 of an open connection", other.name());
            Err(Exception::new(Code::CommandInvalid, sentence).into())
        }
    }
}
