//! Parses the configs of plugins. Large ones are parsed once, because each write of a route reviews its plugins.

use std::sync::{Arc, Mutex, Weak};

use serde_json::Value;
use tidegate_base::lock::Lock;
use tidegate_entity::Entity;

/// Memory in bytes of an entity from which its config is kept. Parsing that much takes about 0.1 ms.
const KEPT_BYTES_MIN: usize = 100_000;

/// The large configs of the entities that exist. The memory of an entity allows for such a copy of its document.
static KEPT: Mutex<Vec<(Weak<Entity>, Arc<Value>)>> = Mutex::new(Vec::new());

pub(super) fn config_of(plugin: &Arc<Entity>) -> Arc<Value> {
    let parse = || Arc::new(plugin.members(&["config"]).remove("config").unwrap_or_default());
    let mut kept = KEPT.locked();
    kept.retain(|(entity, _)| entity.strong_count() > 0);
    if plugin.memory_bytes() < KEPT_BYTES_MIN {
        drop(kept);
        return parse();
    }
    if let Some((_, config)) = kept.iter().find(|(entity, _)| entity.as_ptr() == Arc::as_ptr(plugin)) {
        return Arc::clone(config);
    }

    let config = parse();
    kept.push((Arc::downgrade(plugin), Arc::clone(&config)));
    config
}
