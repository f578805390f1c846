//! Which of the programs that consume get something.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use tokio::time::Instant;

use crate::world::lock;

/// When each program that consumes got something last. Cheap to clone; the same one.
#[derive(Clone, Default)]
pub(crate) struct Served(Arc<Mutex<BTreeMap<u64, (u32, Instant)>>>);

impl Served {
    /// A program gets something of this queue now, or begins.
    pub(crate) fn serve(&self, program: u64, queue: u32) {
        lock(&self.0).insert(program, (queue, Instant::now()));
    }

    /// The queue of a program that got nothing after this moment; none where all did.
    pub(crate) fn unserved_since(&self, moment: Instant) -> Option<u32> {
        lock(&self.0).values().find(|(_, at)| *at <= moment).map(|(queue, _)| *queue)
    }
}
