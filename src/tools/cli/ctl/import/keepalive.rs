//! Keeps queues with `expires` from being deleted on either side while an import runs: publishing does not count as use.

use std::time::Duration;

use tokio::task::JoinSet;

use super::{ImportError, link::AmqpClient, plan::Plan, side::Endpoint};

/// Periodically uses the queues that can expire, until the result is dropped.
pub(super) fn start(side: &Endpoint, patience: Duration, plan: &Plan) -> JoinSet<()> {
    let expiring = plan.queues.iter().filter_map(|queue| Some((queue.name.clone(), queue.in_rabbitmq.expires?)));
    let (queues, times): (Vec<String>, Vec<u64>) = expiring.unzip();
    let mut task = JoinSet::new();
    if let Some(shortest) = times.into_iter().min() {
        let (side, pause) = (side.clone(), Duration::from_millis((shortest / 4).clamp(50, 5000)));
        task.spawn(async move {
            // A connection of its own, as those of the import are closed whenever the other side fails.
            while let Err(error) = keep_using(&side, patience, &queues, pause).await {
                tracing::debug!(%error, "cannot keep queues from expiring; connecting again");
                tokio::time::sleep(pause).await;
            }
        });
    }
    task
}

async fn keep_using(
    side: &Endpoint,
    patience: Duration,
    queues: &[String],
    pause: Duration,
) -> Result<(), ImportError> {
    let link = AmqpClient::connect(side, patience).await?;
    let mut channel = link.channel().await?;
    loop {
        tokio::time::sleep(pause).await;
        for queue in queues {
            // It may not be declared yet, which closes the channel.
            if link.count(&channel, queue).await.is_err() {
                channel = link.channel().await?;
            }
        }
    }
}
