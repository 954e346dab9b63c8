//! The events of a node, on their way to the workers that listen.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};

use crate::node::mirror::EntityChange;

/// Maximum length in bytes of the data of an event, as in Kong.
pub const EVENT_BYTES_MAX: usize = 65_535;
/// Maximum length in bytes of the name of a channel.
pub const CHANNEL_BYTES_MAX: usize = 1_024;
/// Maximum number of events that wait for a slow worker. Beyond that it loses the oldest ones.
const WAITING_MAX: usize = 8_192;
/// Maximum size in bytes of the texts in all waiting events. Beyond that new events are refused.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// An event of `kong.cluster_events`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LuaClusterEvent {
    pub channel: String,
    pub data: Bytes,
}

pub(crate) enum NodeEvent {
    /// Posted by Lua code. `data` is serialized.
    Posted {
        source: String,
        name: String,
        data: Bytes,
        worker: Option<usize>,
        is_unique: bool,
    },
    /// Sent by another node.
    Cluster(LuaClusterEvent),
    Invalidated {
        cache: &'static str,
        key: Bytes,
    },
    Purged {
        cache: &'static str,
    },
    Entities(Vec<EntityChange>),
}

pub(crate) struct QueuedEvent {
    pub event: NodeEvent,
    is_taken: AtomicBool,
    _room: OwnedSemaphorePermit,
}

pub(crate) struct EventQueue {
    /// Created for the first listener.
    sender: OnceLock<broadcast::Sender<Arc<QueuedEvent>>>,
    /// One permit per byte.
    room: Arc<Semaphore>,
}

impl Default for EventQueue {
    fn default() -> Self {
        Self { sender: OnceLock::new(), room: Arc::new(Semaphore::new(WAITING_BYTES_MAX)) }
    }
}

impl EventQueue {
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Arc<QueuedEvent>> {
        self.sender.get_or_init(|| broadcast::Sender::new(WAITING_MAX)).subscribe()
    }

    /// Queues an event for all workers that listen. Returns false if there is no room.
    pub(crate) fn post(&self, event: NodeEvent) -> bool {
        let Some(sender) = self.sender.get() else { return true };
        let bytes = u32::try_from(event.text_bytes()).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else { return false };
        let _ = sender.send(Arc::new(QueuedEvent { event, is_taken: AtomicBool::new(false), _room: room }));
        true
    }
}

impl QueuedEvent {
    /// Returns true to the first caller, for events that only one worker handles.
    pub(crate) fn take(&self) -> bool {
        !self.is_taken.swap(true, Ordering::Relaxed)
    }
}

impl NodeEvent {
    fn text_bytes(&self) -> usize {
        match self {
            Self::Posted { source, name, data, .. } => source.len() + name.len() + data.len(),
            Self::Cluster(event) => event.channel.len() + event.data.len(),
            Self::Invalidated { key, .. } => key.len(),
            Self::Purged { .. } | Self::Entities(_) => 0,
        }
    }
}
