//! What tests of several modules put into queues.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_core::{ExchangeName, Message, Properties, RoutingKey};
use ferrymq_pages::{PageStore, Slot};
use ferrymq_wire::Reader;
use rustix::time::{ClockId, clock_gettime};

use crate::{SavedShard, ShardMachine};

/// Takes every page, and gives none back.
#[derive(Debug, Default)]
pub(crate) struct Losing(AtomicBool);

impl PageStore for Losing {
    fn put(&self, _: &[u8]) -> Option<Slot> {
        Some(Slot { offset: 0, length: 0, checksum: 0 })
    }

    fn get(&self, _: Slot) -> Option<Bytes> {
        self.0.store(true, Ordering::SeqCst);
        None
    }

    fn free(&self, _: Slot) {}

    fn is_broken(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

/// A message with this body.
pub(crate) fn message(body: &str) -> Message {
    Message {
        exchange: ExchangeName::default_exchange(),
        routing_key: RoutingKey::new("q").expect("a letter is a routing key"),
        properties: Properties::default(),
        body: Bytes::copy_from_slice(body.as_bytes()),
        annotations: None,
    }
}

/// All that a saved state is written as.
pub(crate) fn written(saved: &SavedShard) -> Bytes {
    let mut out = Vec::new();
    let written: Result<(), std::convert::Infallible> = saved.write(&mut |piece| {
        out.extend_from_slice(piece);
        Ok(())
    });
    match written {
        Ok(()) => out.into(),
        Err(never) => match never {},
    }
}

/// The same state, once it was written and read.
pub(crate) fn restored(machine: &ShardMachine) -> ShardMachine {
    ShardMachine::restore(&mut Reader::new(written(&machine.save())), None).expect("it was written a line above")
}

/// How long this thread has had a processor: what others do on the machine does not count.
pub(crate) fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("no thread has run for less than no time")
}
