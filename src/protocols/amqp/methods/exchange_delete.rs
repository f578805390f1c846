//! `exchange.delete`: section 1.6.2.3.

use ferrymq_core::{Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{ExchangeDelete, ExchangeDeleteOk},
    convert,
    fault::{Exception, Stop},
    link::Link,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: ExchangeDelete,
) -> Result<(), Stop> {
    let (name, session) = (convert::named_exchange(method.exchange)?, link.session);
    let what = format!("deletion of exchange '{name}'");
    let deleted = move |link: &mut Link<'_, S, T>, deleted: Result<(), Refusal>| {
        deleted.map_err(Exception::from)?;
        if !method.nowait {
            link.send(number, ExchangeDeleteOk {});
        }
        Ok(())
    };
    link.ask_to_remove(
        number,
        method.nowait,
        what,
        async move { session.delete_exchange(&name, method.if_unused).await },
        deleted,
    )
    .await
}
