//! lapin moves orders by priority, in transactions, to two queues. One of them lets its messages expire into a third.

use std::time::{Duration, SystemTime};

use futures::StreamExt as _;
use lapin::{
    BasicProperties, Channel, Connection, ConnectionProperties, Consumer, PublisherConfirm,
    options::QueueDeclareOptions,
    types::{AMQPValue, FieldTable},
};

const ORDERS: u8 = 20;

/// Runs against the broker at `uri`, and calls `midway` just before a commit.
pub(crate) fn run(uri: &str, midway: &mut dyn FnMut()) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let in_time = runtime.block_on(async { tokio::time::timeout(Duration::from_secs(90), work(uri, midway)).await });
    in_time.expect("lapin is done within 90 s").unwrap();
}

async fn work(uri: &str, midway: &mut dyn FnMut()) -> lapin::Result<()> {
    let connection = Connection::connect(uri, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    let run = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros();
    let [orders, invoices, waiting, reminders] =
        ["orders", "invoices", "waiting", "reminders"].map(|name| format!("{name}-{run}"));
    declare(&channel, &orders, &[("x-max-priority", AMQPValue::ShortShortUInt(ORDERS))]).await?;
    declare(&channel, &invoices, &[]).await?;
    declare(&channel, &reminders, &[]).await?;
    let expiring = [
        ("x-message-ttl", AMQPValue::LongUInt(300)),
        ("x-dead-letter-exchange", AMQPValue::LongString("".into())),
        ("x-dead-letter-routing-key", AMQPValue::LongString(reminders.as_str().into())),
    ];
    declare(&channel, &waiting, &expiring).await?;
    channel.confirm_select(Default::default()).await?;
    for order in 0..ORDERS {
        assert!(publish(&channel, &orders, order).await?.await?.is_ack());
    }

    let mut moved = Vec::new();
    let mut midway = Some(midway);
    while moved.len() < usize::from(ORDERS) {
        let mover = connection.create_channel().await?;
        mover.tx_select().await?;
        mover.basic_qos(1, Default::default()).await?;
        let mut deliveries = consume(&mover, &orders).await?;
        while moved.len() < usize::from(ORDERS) {
            let delivery = deliveries.next().await.unwrap()?;
            let order = delivery.data[0];
            publish(&mover, &invoices, u8::MAX).await?;
            mover.tx_rollback().await?;
            publish(&mover, &invoices, order).await?;
            publish(&mover, &waiting, order).await?;
            delivery.ack(Default::default()).await?;
            if let Some(midway) = midway.take_if(|_| moved.len() == usize::from(ORDERS / 2)) {
                assert_eq!(moved, Vec::from_iter((ORDERS / 2..ORDERS).rev()), "the order of priorities");
                midway();
            }
            match mover.tx_commit().await {
                Ok(()) => moved.push(order),
                // A new leader may have requeued the order. Then nothing of the transaction may take effect.
                Err(error) if midway.is_none() && error.to_string().contains("PRECONDITION") => break,
                Err(error) => return Err(error),
            }
        }
    }

    // A consumer that is dropped cancels itself in the background, which would race with the close.
    let mut consumers = [consume(&channel, &invoices).await?, consume(&channel, &reminders).await?];
    for consumer in &mut consumers {
        let queue = consumer.queue();
        let deliveries = consumer.take(moved.len());
        let found: Vec<u8> = deliveries.map(|delivery| delivery.unwrap().data[0]).collect().await;
        assert_eq!(found, moved, "{queue} has what was committed, in that order");
    }
    moved.sort_unstable();
    assert_eq!(moved, Vec::from_iter(0..ORDERS), "each order was committed once");
    connection.close(200, "done".into()).await
}

async fn declare(channel: &Channel, queue: &str, arguments: &[(&str, AMQPValue)]) -> lapin::Result<()> {
    let mut table = FieldTable::default();
    for (key, value) in arguments {
        table.insert((*key).into(), value.clone());
    }
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare(queue.into(), durable, table).await.map(drop)
}

/// The number of an order is its body and its priority.
async fn publish(channel: &Channel, queue: &str, order: u8) -> lapin::Result<PublisherConfirm> {
    let properties = BasicProperties::default().with_priority(order);
    channel.basic_publish("".into(), queue.into(), Default::default(), &[order], properties).await
}

async fn consume(channel: &Channel, queue: &str) -> lapin::Result<Consumer> {
    channel.basic_consume(queue.into(), "".into(), Default::default(), FieldTable::default()).await
}
