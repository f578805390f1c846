//! A log that may have lost its tail skips offsets, so that a reader that returns with an old offset misses no new
//! messages: docs/decisions/0045-offsets-after-a-loss.md.

use std::time::Duration;

use ferrymq_catalogue::{Command, LEVEL_OF_SKIPPING};
use ferrymq_core::Refusal;
use ferrymq_queue::{CommandWriter, Request};
use ferrymq_replication::task;
use tokio::time::{Instant, sleep};

use super::CatalogueClient;
use crate::timeouts::PAUSE;

impl CatalogueClient {
    /// Makes the logs of `shard` skip offsets. This must happen before the shard that continues them can start, because
    /// a replica checks only once.
    ///
    /// If the cluster cannot reach the required level within `patience`, the logs skip nothing: their messages must not
    /// wait for an absent broker or an upgrade.
    pub(crate) async fn skip_offsets(&self, shard: u32, patience: Duration) -> Result<(), Refusal> {
        let time = task::time_of_day().saturating_add_signed(self.peers.ahead().unwrap_or(0));
        let Some(upto) = self.read(|catalogue| catalogue.beyond_all_offsets(shard, time))? else { return Ok(()) };
        let until = Instant::now() + patience;
        while !self.may_use(LEVEL_OF_SKIPPING) {
            if Instant::now() >= until {
                tracing::warn!(
                    shard,
                    "the logs of this shard give the offsets of what they have lost again, as a broker is away or runs an \
                     earlier version: have their readers begin at a time before the loss, once"
                );
                return Ok(());
            }
            sleep(PAUSE).await;
        }
        self.propose(Command::SkipOffsets { shard, upto }).await?;
        tracing::info!(
            shard,
            offset = upto,
            "the logs of this shard may have lost their ends, and go on at this offset"
        );
        Ok(())
    }

    /// Returns the request that makes the logs of `shard` skip offsets, if any must. It belongs to no node, and uses
    /// the highest target offset as its run. So the shard applies it once, however many leaders write it.
    pub(crate) fn request_to_skip(&self, shard: u32) -> Option<Request> {
        let skipped = self.read(|catalogue| catalogue.skipped_in(shard)).ok()?;
        let session = skipped.iter().map(|(_, upto)| *upto).max()?;
        let mut commands = CommandWriter::default();
        for (log, upto) in skipped {
            commands.skip(log, upto);
        }
        Some(Request { node: 0, session, sequence: 1, commands: commands.take() })
    }
}
