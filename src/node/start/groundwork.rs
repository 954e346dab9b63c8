//! The parts of a node that hold or compile its configuration. They take most of the time of a start, and they write no
//! file of the node, so a successor can create them while its predecessor serves.

use std::sync::Arc;

use tidegate_admin::endpoints::info::uuid_of_node;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::transport::Identity;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_core::plugin::tools::{NodeIdentity, Tools};
use tidegate_limits::counter::CounterOptions;
use tidegate_lua::node::LuaNode;
use tidegate_proto::call::messages::KeyUse;
use tidegate_snapshot::live::LiveSnapshot;
use tokio_util::sync::CancellationToken;

use crate::node::counts::DiskCounts;
use crate::node::listener_resources::ListenerResources;
use crate::node::lua::relay::EventRelay;
use crate::node::outbound::NodeOutbound;
use crate::node::plugin_tools::LedgerEntityWriter;
use crate::node::process::identity::hostname;
use crate::node::stores::{self, OpenedStore};
use crate::node::tasks::publisher::Publisher;
use crate::node::tasks::sessions::EmptySessions;
use crate::node::telemetry::Telemetry;
use crate::node::{cluster, lua, plugin_tools};
use crate::settings::Settings;

/// The parts that need nothing of the node's state.
pub(super) struct ProcessParts {
    pub listener_resources: ListenerResources,
    pub identity: Option<Identity>,
    /// Cancelled to make the node leave the cluster and stop, for example by the Admin API. A stop signal cancels
    /// it only during a hand-over.
    pub leave: CancellationToken,
    pub telemetry: Telemetry,
}

pub(super) struct Groundwork {
    pub node_id: String,
    pub opened: OpenedStore,
    pub counts: DiskCounts,
    pub sessions: EmptySessions,
    pub live: Arc<LiveSnapshot>,
    pub lua: Arc<LuaNode>,
    /// `None` without a mesh.
    pub relay: Option<EventRelay>,
    pub plugin_tasks: Supervisor,
    pub tools: Tools,
    pub publisher: Publisher,
    /// From `KeyUseMap::read_ahead`.
    pub key_uses: Vec<KeyUse>,
    /// Whether the configuration and the counts are those of a process that was serving a moment ago. The proxy then opens
    /// without waiting for the database or a peer.
    pub is_current: bool,
    /// Whether the node was released a moment ago, in a zero-downtime restart.
    pub is_handed_over: bool,
}

impl Groundwork {
    pub(super) fn new(settings: &Settings, process: &ProcessParts, opened: OpenedStore) -> Result<Self, String> {
        let node_id = stores::node_id(settings)?;
        let ledger = &opened.ledger;
        let mut counting = CounterOptions { capacity: settings.node.limit_counters_max, ..CounterOptions::default() };
        if let Some(identity) = &process.identity {
            counting.key = cluster::counter_key(identity)?;
        }
        let counts = DiskCounts::load(&settings.node.prefix, counting);
        let (lua, relay) = lua::attach(settings, ledger, &counts.loaded.counters);

        let live = Arc::new(LiveSnapshot::default());
        let sessions = EmptySessions::new(settings);
        let plugin_tasks = Supervisor::new(ledger.problems().clone());
        let (cache_bytes, cached_body_bytes) = settings.proxy.cache_sizes;
        let tools = Tools {
            secrets: settings.node.secrets.clone(),
            body_buffer_bytes: settings.proxy.body_buffer_bytes,
            lua: settings.node.lua.clone(),
            tracing: settings.node.traces,
            log_feed: process.telemetry.feed.clone(),
            response_cache: Arc::new(ResponseCache::with_body_max(cache_bytes, cached_body_bytes)),
            ..plugin_tools::of_node(
                NodeIdentity { id: uuid_of_node(&node_id), hostname: hostname() },
                settings.node.prefix.clone(),
                NodeOutbound::new(settings.proxy.upstream.trusted_certificates.clone())
                    .reserving_in(process.listener_resources.reply_memory.clone()),
                LedgerEntityWriter::new(ledger.clone(), live.clone(), settings.node.enabled_plugins()),
                plugin_tasks.clone(),
                sessions.replica.clone(),
            )
        };

        let unsupported = settings.node.unsupported_plugins;
        let flavor = settings.node.router_flavor;
        let region = settings.node.region.as_str().into();
        let publisher = Publisher::new(ledger.clone(), live.clone(), tools.clone(), unsupported, flavor, region);
        let publisher = publisher.with_route_order(settings.node.route_order).with_lua(lua.clone());
        Ok(Self {
            node_id,
            opened,
            counts,
            sessions,
            live,
            lua,
            relay,
            plugin_tasks,
            tools,
            publisher,
            key_uses: Vec::new(),
            is_current: false,
            is_handed_over: false,
        })
    }
}
