//! Declares the planned objects in FerryMQ.

use lapin::{
    ExchangeKind,
    options::{ExchangeDeclareOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable},
};
use serde_json::{Map, Value};

use super::{
    ImportError,
    link::AmqpClient,
    plan::{NewBinding, NewExchange, NewQueue, Plan},
};

/// Declares exchanges, queues and bindings. Identical existing ones are left unchanged.
///
/// # Errors
///
/// Fails if FerryMQ refuses one, for example because it exists with other arguments, or if the connection is lost.
pub(super) async fn declare(to: &AmqpClient, plan: &Plan) -> Result<(), ImportError> {
    let channel = to.channel().await?;
    // FerryMQ's error text names the argument that differs.
    let refused = |what: String, error: lapin::Error| match to.fault(&what, &error) {
        ImportError::Refused { side, what, reason } => {
            let reason = format!(
                "{reason}; nothing was moved. Delete it there, make both the same, or choose others by --queue"
            );
            ImportError::Refused { side, what, reason }
        }
        other => other,
    };
    for NewExchange { name, kind, durable, auto_delete, internal, arguments } in &plan.exchanges {
        let options = ExchangeDeclareOptions {
            durable: *durable,
            auto_delete: *auto_delete,
            internal: *internal,
            ..Default::default()
        };
        let kind = ExchangeKind::Custom(kind.clone());
        let declared = channel.exchange_declare(name.as_str().into(), kind, options, table(arguments)).await;
        declared.map_err(|error| refused(format!("exchange '{name}'"), error))?;
    }
    for NewQueue { name, durable, arguments, .. } in &plan.queues {
        let options = QueueDeclareOptions { durable: *durable, ..Default::default() };
        let declared = channel.queue_declare(name.as_str().into(), options, table(arguments)).await;
        declared.map_err(|error| refused(format!("queue '{name}'"), error))?;
    }
    for NewBinding { exchange, destination, to_exchange, routing_key, arguments } in &plan.bindings {
        let (name, source, key) = (destination.as_str().into(), exchange.as_str().into(), routing_key.as_str().into());
        let bound = match to_exchange {
            true => channel.exchange_bind(name, source, key, Default::default(), table(arguments)).await,
            false => channel.queue_bind(name, source, key, Default::default(), table(arguments)).await,
        };
        bound.map_err(|error| refused(format!("to bind '{destination}' to exchange '{exchange}'"), error))?;
    }
    Ok(())
}

fn table(arguments: &Map<String, Value>) -> FieldTable {
    let mut table = FieldTable::default();
    for (name, value) in arguments {
        table.insert(name.as_str().into(), field(value));
    }
    table
}

/// The JSON parser bounds the recursion depth.
fn field(value: &Value) -> AMQPValue {
    match value {
        Value::Null => AMQPValue::Void,
        Value::Bool(value) => AMQPValue::Boolean(*value),
        Value::Number(number) => match number.as_i64() {
            Some(whole) => AMQPValue::LongLongInt(whole),
            None => AMQPValue::Double(number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => AMQPValue::LongString(text.as_str().into()),
        Value::Array(values) => AMQPValue::FieldArray(values.iter().map(field).collect::<Vec<_>>().into()),
        Value::Object(fields) => AMQPValue::FieldTable(table(fields)),
    }
}
