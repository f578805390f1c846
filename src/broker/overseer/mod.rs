//! Implements the ports of the management API and the console. It is the top room, and may call every duty.
//!
//! | file | what is in it |
//! |---|---|
//! | `metadata.rs` | lists and changes what the catalogue holds |
//! | `describe.rs` | converts the catalogue's records to the ports' types |
//! | `monitor.rs` | the figures of queues, clients and brokers |
//! | `messages.rs` | browses, publishes and moves messages |
//! | `session.rs` | opens the session of one request |

mod describe;
mod messages;
mod metadata;
mod monitor;
mod session;

use std::sync::Arc;

use ferrymq_overseer::{NodeFigures, Overseer, Register, Translator};

pub use self::monitor::Attention;
pub(crate) use self::monitor::{MonitorState, answer_peer};
use self::{messages::MessagesPort, metadata::MetadataPort, monitor::MonitorPort};
use crate::Node;

/// What the ports need from the process around a node.
#[derive(Clone)]
pub struct OverseerSettings {
    /// The cluster's name. Its brokers are named `<cluster>-<ordinal>`.
    pub cluster: String,
    /// Converts arguments and properties to and from JSON.
    pub translator: Arc<dyn Translator>,
    /// The connections of this broker.
    pub register: Arc<Register>,
    /// Fills in `process_id`, `processors`, `descriptor_limit`, `disk_free`, `disk_capacity` and `listeners`. It may
    /// block. The node keeps it, so it must not own the node.
    pub process: Arc<dyn Fn(&mut NodeFigures) + Send + Sync>,
}

impl Node {
    /// Returns the ports. From the first call on, the node samples its queues and reports its figures to other
    /// brokers. The settings of later calls are ignored.
    #[must_use]
    pub fn overseer(&self, settings: OverseerSettings) -> Overseer {
        let state = self.parts().monitor.get_or_init(|| MonitorState::start(self.parts(), settings));
        Overseer {
            metadata: Arc::new(MetadataPort::new(self.clone(), state.settings.translator.clone())),
            monitor: Arc::new(MonitorPort::new(self.parts().clone(), state.clone())),
            messages: Arc::new(MessagesPort::new(self.clone(), state.settings.translator.clone())),
            audit: state.audit.clone(),
        }
    }

    /// Counts the queues that this node leads and that need attention, as of the last sample. It does not block.
    #[must_use]
    pub fn attention(&self) -> Attention {
        self.parts().monitor.get().map(|state| state.attention()).unwrap_or_default()
    }
}
