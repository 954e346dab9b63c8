//! What the Lua states of all workers share: dicts, caches, entities, events and counters. Nothing here is a Lua value,
//! and nothing takes memory before Lua code uses it. The module `shared` has the Lua functions.
//!
//! A process runs one node, so it has one `LuaNode`. Plugins are loaded before the store is opened, so it is installed
//! with the settings, and gets its `LuaHost` later.
#![cfg_attr(not(feature = "lua"), allow(dead_code))]

pub(super) mod cache;
pub(super) mod dict;
mod entity_keys;
pub mod events;
pub(super) mod mirror;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tidegate_base::lock::Lock;
use tidegate_base::memory::MemoryShare;
use tidegate_counters::counter::Counters;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::journal::JournalPosition;

use crate::node::cache::NodeCache;
use crate::node::dict::SharedDict;
use crate::node::events::{EventQueue, LuaClusterEvent, NodeEvent};
use crate::node::mirror::{EntityChange, EntityMirror};

/// The dicts that Kong declares itself and that plugins borrow, with their sizes in MB.
const KONG_DICTS: [(&str, usize); 7] = [
    ("kong", 5),
    ("kong_locks", 8),
    ("kong_healthchecks", 5),
    ("kong_cluster_events", 5),
    ("kong_rate_limiting_counters", 12),
    ("kong_secrets", 5),
    ("prometheus_metrics", 5),
];
/// The dicts in which Kong keeps its caches. Here they are dicts like the others, and have the size of a cache.
const CACHE_DICTS: [&str; 4] = ["kong_db_cache", "kong_db_cache_miss", "kong_core_db_cache", "kong_core_db_cache_miss"];

static INSTALLED: OnceLock<Arc<LuaNode>> = OnceLock::new();

thread_local! {
    /// The node of this thread in a process without an installed one.
    pub(super) static DETACHED: RefCell<Arc<LuaNode>> = Arc::new(LuaNode::new(LuaSharedOptions::default())).into();
    static WORKER_NUMBER: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The settings of what Lua states share.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LuaSharedOptions {
    /// Sizes in bytes of the dicts that the operator has declared, by name.
    pub dicts: BTreeMap<String, usize>,
    /// Maximum size in bytes of each cache.
    pub cache_bytes: usize,
    /// A further bound of each cache, unless the operator has chosen its size.
    pub cache_share: Option<MemoryShare>,
    /// Default lifetime of cached values. Zero: unlimited.
    pub ttl: Duration,
    /// Default lifetime of cached misses. Zero: unlimited.
    pub neg_ttl: Duration,
    /// Default time for which an expired value is served after its load has failed.
    pub resurrect_ttl: Duration,
    pub workers: usize,
    /// All settings with secrets masked, for `kong.configuration`.
    pub configuration: serde_json::Value,
}

/// The parts of the node that Lua code reaches.
pub trait LuaHost: Send + Sync {
    /// As `Catalog::in_force_since`, for the node's catalog.
    fn entities_since(&self, position: Option<&JournalPosition>) -> (EntitiesInForce, JournalPosition);

    /// Queues an event for all other nodes.
    fn broadcast(&self, event: &LuaClusterEvent);

    fn counters(&self) -> &Counters;

    /// Returns the same counters, for a call that waits for the successor of this process.
    fn shared_counters(&self) -> Option<Arc<Counters>> {
        None
    }
}

pub struct LuaNode {
    pub(super) options: LuaSharedOptions,
    host: Mutex<Option<Arc<dyn LuaHost>>>,
    pub(super) dicts: BTreeMap<String, Arc<Mutex<SharedDict>>>,
    /// `kong.cache`, `kong.core_cache`, and the cache that sandboxed code gets under both names.
    pub(super) caches: [Arc<NodeCache>; 3],
    pub(super) events: EventQueue,
    mirror: EntityMirror,
    /// Up to where `mirror` has the node's changes; `None` while it is empty. Locked during an update.
    position: Mutex<Option<JournalPosition>>,
    needs_entities: AtomicBool,
    has_entities: AtomicBool,
}

impl LuaNode {
    pub(super) fn new(options: LuaSharedOptions) -> Self {
        let of_kong = KONG_DICTS.map(|(name, megabytes)| (name, megabytes << 20));
        let sizes = of_kong.into_iter().chain(CACHE_DICTS.map(|name| (name, options.cache_bytes)));
        let sizes = sizes.chain(options.dicts.iter().map(|(name, bytes)| (name.as_str(), *bytes)));
        let cache = |name, channel| Arc::new(NodeCache::new(name, channel, options.cache_bytes, options.cache_share));
        Self {
            dicts: sizes.map(|(name, bytes)| (name.to_owned(), Arc::new(Mutex::new(SharedDict::new(bytes))))).collect(),
            caches: [
                cache("kong_db_cache", "invalidations"),
                cache("kong_core_db_cache", "invalidations_kong_core_db_cache"),
                cache("serverless_kong_db_cache", "invalidations_serverless_kong_db_cache"),
            ],
            events: EventQueue::default(),
            mirror: EntityMirror::default(),
            position: Mutex::default(),
            needs_entities: AtomicBool::new(false),
            has_entities: AtomicBool::new(false),
            options,
            host: Mutex::default(),
        }
    }

    /// Returns the node of all Lua code in the process. The first call creates it with `options`.
    pub fn install(options: &LuaSharedOptions) -> Arc<Self> {
        Arc::clone(INSTALLED.get_or_init(|| Arc::new(Self::new(options.clone()))))
    }

    /// Returns the installed node, or else one of this thread with default options.
    pub(super) fn current() -> Arc<Self> {
        INSTALLED.get().cloned().unwrap_or_else(|| DETACHED.with_borrow(Arc::clone))
    }

    /// Connects the running node, in place of an earlier one. Until then there are no entities, counters and peers.
    pub fn attach(&self, host: Box<dyn LuaHost>) {
        *self.host.locked() = Some(host.into());
        self.reload_entities();
    }

    /// Replaces all entities by those of the host, without an event for each that differs.
    pub fn reload_entities(&self) {
        if self.position.locked().take().is_some() {
            self.follow_entities();
            self.purge_caches();
        }
    }

    /// Lets `follow_entities` index the entities if this code is likely to read them. Otherwise the first request that
    /// reads one has to.
    pub(super) fn notice_source(code: &[u8]) {
        if let Some(node) = INSTALLED.get().filter(|_| memchr::memmem::find(code, b"kong.db.").is_some()) {
            node.needs_entities.store(true, Ordering::SeqCst);
        }
    }

    /// Takes over the latest changes of entities, and invalidates what is cached of them. The node calls this before a
    /// change counts as applied. Does nothing as long as no Lua code uses entities.
    pub fn follow_entities(&self) {
        let Some(host) = self.host().filter(|_| self.needs_entities.load(Ordering::SeqCst)) else { return };
        let mut position = self.position.locked();
        let (update, next) = host.entities_since(position.as_ref());
        let is_replacement = matches!(update, EntitiesInForce::All(_));
        let changes = self.mirror.update(update);
        self.has_entities.store(true, Ordering::Release);
        if position.replace(next).is_none() || changes.is_empty() {
            return;
        }
        if is_replacement {
            // Kong does so for a new declarative file, and plugins with keys of their own depend on it.
            self.purge_caches();
        } else {
            for key in changes.iter().flat_map(EntityChange::cache_keys) {
                self.caches.iter().for_each(|cache| cache.remove(key.as_bytes()));
            }
        }
        self.announce(NodeEvent::Entities(changes));
    }

    /// Handles an event of another node.
    pub fn receive(&self, event: LuaClusterEvent) {
        if let Some(cache) = self.caches.iter().find(|cache| cache.channel == event.channel) {
            self.invalidate(cache, event.data.clone());
        }
        self.announce(NodeEvent::Cluster(event));
    }

    /// Empties all caches, for example because invalidations were lost.
    pub fn purge_caches(&self) {
        self.caches.iter().for_each(|cache| self.purge(cache));
    }

    pub(super) fn host(&self) -> Option<Arc<dyn LuaHost>> {
        self.host.locked().clone()
    }

    pub(super) fn broadcast(&self, event: &LuaClusterEvent) {
        if let Some(host) = self.host() {
            host.broadcast(event);
        }
    }

    pub(super) fn purge(&self, cache: &NodeCache) {
        cache.clear();
        self.announce(NodeEvent::Purged { cache: cache.name });
    }

    pub(super) fn invalidate(&self, cache: &NodeCache, key: Bytes) {
        cache.remove(&key);
        self.announce(NodeEvent::Invalidated { cache: cache.name, key });
    }

    /// From now on, `read_entities` has all entities, and their changes invalidate keys and cause events.
    pub(super) fn use_entities(&self) {
        if !self.has_entities.load(Ordering::Acquire) {
            self.needs_entities.store(true, Ordering::SeqCst);
            self.follow_entities();
        }
    }

    pub(super) fn read_entities<R>(&self, read: impl FnOnce(&Catalog) -> R) -> R {
        self.use_entities();
        self.mirror.read(read)
    }

    fn announce(&self, event: NodeEvent) {
        if !self.events.post(event) {
            tracing::warn!("an event for Lua code is dropped, because too many wait for their handlers");
        }
    }
}

impl Default for LuaSharedOptions {
    fn default() -> Self {
        Self {
            dicts: BTreeMap::new(),
            cache_bytes: 128 << 20,
            cache_share: None,
            ttl: Duration::ZERO,
            neg_ttl: Duration::ZERO,
            resurrect_ttl: Duration::from_secs(30),
            workers: 1,
            configuration: serde_json::Value::Null,
        }
    }
}

/// Sets the number of this thread among the workers, from 0.
pub fn set_worker_number(number: usize) {
    WORKER_NUMBER.set(Some(number));
}

/// Returns `None` on other threads than workers.
pub(super) fn worker_number() -> Option<usize> {
    WORKER_NUMBER.get()
}
