//! `exchange.delete`: section 1.6.2.3.

use ferrymq_core::{Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{ExchangeDelete, ExchangeDeleteOk},
    connection::Connection,
    convert,
    fault::Stop,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: ExchangeDelete,
) -> Result<(), Stop> {
    let (name, session) = (convert::named_exchange(method.exchange)?, connection.session);
    let what = format!("deletion of exchange '{name}'");
    let deleted = move |connection: &mut Connection<'_, S, T>, deleted: Result<(), Refusal>| {
        connection.fail_or_answer(number, method.nowait, deleted.map(|()| ExchangeDeleteOk {}))
    };
    connection
        .ask_to_remove(
            number,
            method.nowait,
            what,
            async move { session.delete_exchange(&name, method.if_unused).await },
            deleted,
        )
        .await
}
