//! Exchanges.

use ferrymq_overseer::{Change, Exchange};
use serde_json::Value;

use super::{
    Call, Reply,
    list::ListOptions,
    source::{Batch, source},
};
use crate::definitions::{merge, object, read, write};

fn row(exchange: Exchange) -> Value {
    merge(write::exchange(exchange.definition), object! { "policy": exchange.policy, "ferrymq_owner": exchange.owner })
}

pub(super) async fn list(call: &Call) -> Reply {
    let options = ListOptions::of(call).await?;
    let is_sorted = options.is_by_name(call).await?;
    let source = source(&call.access, |access, query| async move {
        Ok(Batch::new(access.exchanges(&query).await?, |it| Some(row(it))))
    });
    options.answer(source, is_sorted).await
}

pub(super) async fn get(call: &Call) -> Reply {
    call.show(row(call.access.exchange(call.part("vhost"), call.part("exchange")).await?))
}

pub(super) async fn put(call: &Call) -> Reply {
    call.apply(Change::DeclareExchange(read::exchange(&call.entry()?)?)).await
}

pub(super) async fn delete(call: &Call) -> Reply {
    let (vhost, name) = (call.part("vhost").into(), call.part("exchange").into());
    call.set(Change::DeleteExchange { vhost, name, if_unused: call.flag("if-unused")? }).await
}
