//! Items of earlier releases that the program no longer uses.

pub mod moved;

use tidegate_counters::counter::strict::ConfiguredLimit;
use tidegate_entity::Entity;
use tidegate_entity::declare::rules::value_at;

use crate::bundled;

/// Whether a plugin entity has `guarantee: strict`, even if the instance is disabled.
pub fn is_strict(plugin: &Entity) -> bool {
    value_at(&plugin.doc(), "config.guarantee") == "strict"
}

/// Returns the strict limits of a plugin entity, even if the instance is disabled.
pub fn strict_limits(plugin: &Entity) -> Vec<ConfiguredLimit> {
    bundled::strict_limits(plugin)
}

/// Whether a plugin entity limits the requests in progress of the whole cluster, even if the instance is disabled.
pub fn shares_requests(plugin: &Entity) -> bool {
    shares_places(plugin, "concurrency-limiting")
}

/// Whether a plugin entity limits the open streams of the whole cluster, even if the instance is disabled.
pub fn shares_streams(plugin: &Entity) -> bool {
    shares_places(plugin, "connection-limiting")
}

/// Whether a plugin entity has a queue of throttled requests that the nodes share, even if the instance is disabled.
pub fn has_shared_queue(plugin: &Entity) -> bool {
    shares_places(plugin, "rate-limiting-advanced")
}

fn shares_places(plugin: &Entity, name: &str) -> bool {
    value_at(&plugin.doc(), "name") == name && bundled::declared_limits(plugin).has_shared_places
}
