//! The earlier dead-letter exchanges and keys of a queue, which routed letters still go out with.

use std::{collections::BTreeMap, mem, sync::Arc};

use serde::{Deserialize, Serialize};

use super::letter::Letter;
use crate::QueueConfig;

/// An origin keeps so many earlier epochs. Beyond that, the letters of the oldest go out with the current configuration.
const MAX_EARLIER: usize = 64;

/// An epoch of an origin lasts until its dead-letter exchange or key changes. A restore counts the letters again.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Epochs {
    current: u32,
    /// The pinned letters of the current epoch.
    #[serde(skip)]
    letters: u64,
    earlier: BTreeMap<u32, Earlier>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Earlier {
    config: Arc<QueueConfig>,
    #[serde(skip)]
    letters: u64,
}

impl Epochs {
    pub(super) fn has_advanced(&self) -> bool {
        self.current > 0 || !self.earlier.is_empty()
    }

    /// Ends the current epoch, which had this configuration.
    pub(super) fn advance(&mut self, config: Arc<QueueConfig>) {
        if self.letters > 0 {
            self.earlier.insert(self.current, Earlier { config, letters: mem::take(&mut self.letters) });
        }
        if self.earlier.len() > MAX_EARLIER {
            self.earlier.pop_first();
        }
        self.current = self.current.wrapping_add(1);
    }

    /// Returns a scheduled letter as it is routed now. A letter that keeps its target keeps its epoch too.
    pub(crate) fn stamp(&self, letter: Letter) -> Letter {
        if letter.only.is_some() { letter } else { Letter { epoch: self.current, ..letter } }
    }

    pub(super) fn earlier_config(&self, epoch: u32) -> Option<&Arc<QueueConfig>> {
        self.earlier.get(&epoch).map(|earlier| &earlier.config)
    }

    pub(super) fn hold(&mut self, epoch: u32) {
        if let Some(letters) = self.letters_of(epoch) {
            *letters += 1;
        }
    }

    pub(super) fn release(&mut self, epoch: u32) {
        let Some(letters) = self.letters_of(epoch) else { return };
        *letters = letters.saturating_sub(1);
        if *letters == 0 {
            self.earlier.remove(&epoch);
        }
    }

    fn letters_of(&mut self, epoch: u32) -> Option<&mut u64> {
        if epoch == self.current {
            return Some(&mut self.letters);
        }
        self.earlier.get_mut(&epoch).map(|earlier| &mut earlier.letters)
    }
}
