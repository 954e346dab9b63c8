//! The configs of the instances of custom plugins, which all workers share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};
use tidegate_core::plugin::BuildContext;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::entry::WORKSPACE;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::Doc;
use uuid::Uuid;

use crate::custom::registry::{self, CustomPlugin};

static LAST_SERIAL: AtomicU64 = AtomicU64::new(0);

/// The config of one instance.
pub struct InstanceConfig {
    pub plugin: &'static CustomPlugin,
    pub id: Uuid,
    /// Differs for each build of an instance in this process.
    pub serial: u64,
    /// The entity's `config`, with the secrets that it refers to.
    pub config: Doc,
    /// The members that Kong adds to the config.
    pub added: Value,
}

impl InstanceConfig {
    pub fn new(plugin: &'static CustomPlugin, build: &BuildContext<'_>, instance_name: Option<&str>) -> Self {
        let scope = build.scope;
        let serial = LAST_SERIAL.fetch_add(1, Ordering::Relaxed) + 1;
        let ids =
            [scope.route, scope.service, scope.consumer].map(|id| id.map(|id| id.to_string()).unwrap_or_default());
        let added = json!({
            "route_id": scope.route,
            "service_id": scope.service,
            "consumer_id": scope.consumer,
            "plugin_instance_name": instance_name,
            "__plugin_id": build.id,
            "__ws_id": WORKSPACE,
            "__key__": format!("plugins:{}:{}::{WORKSPACE}", plugin.declaration.name, ids.join(":")),
            "__seq__": serial,
        });
        Self { plugin, id: build.id, serial, config: build.config.clone(), added }
    }
}

/// The enabled instances of custom plugins in one configuration.
pub struct CustomInstances {
    pub tools: Tools,
    pub configs: Vec<Arc<InstanceConfig>>,
}

impl CustomInstances {
    /// Selects the instances of custom plugins. Returns `None` if this process has no such plugins.
    pub fn among<'a>(instances: impl Iterator<Item = &'a Instance>, tools: &Tools) -> Option<Arc<Self>> {
        let of_custom = instances.filter(|instance| registry::named(&instance.name).is_some());
        let configs = of_custom.filter_map(|instance| instance.plugin.state()?.downcast().ok());
        (!registry::all().is_empty()).then(|| Arc::new(Self { tools: tools.clone(), configs: configs.collect() }))
    }
}
