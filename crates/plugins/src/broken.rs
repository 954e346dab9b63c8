//! A placeholder for a plugin instance that could not be built. It fails every exchange in which the instance would
//! have run.
//!
//! The placeholder has the scope and the priority of the instance, so an instance with a more specific scope still runs
//! in its place. Omitting the instance would open the routes that it protects. Failing the whole route would also fail
//! requests to which the instance does not apply.

use std::borrow::Cow;

use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::{Exchange, Plugin, Step};
use tidegate_lua::custom::registry;
use uuid::Uuid;

use crate::bundled::definition;

struct BrokenPlugin {
    /// Why the instance could not be built, for the log.
    reason: Box<str>,
}

impl Plugin for BrokenPlugin {
    fn access(&self, _: &mut Exchange<'_>) -> Step {
        Step::Fail(Cow::Owned(self.reason.clone().into_string()))
    }
}

/// Returns the placeholder for instance `id` of plugin `name`. If this node has no such plugin, the placeholder runs
/// first in the chain, so that no other plugin handles the request before it fails.
pub fn instance(id: Uuid, name: &str, reason: &str) -> Instance {
    placeholder(id, name, reason, i32::MAX)
}

/// As `instance`, for an instance that is scoped to a consumer or a consumer group. If this node has no such plugin, the
/// placeholder runs last, because it is selected only after another plugin has identified the consumer.
pub fn instance_for_consumers(id: Uuid, name: &str, reason: &str) -> Instance {
    placeholder(id, name, reason, i32::MIN)
}

fn placeholder(id: Uuid, name: &str, reason: &str, priority_if_unknown: i32) -> Instance {
    let custom = registry::named(name).map(|plugin| &plugin.declaration);
    let declaration = custom.or_else(|| Some(definition(name)?.declaration));
    let priority = declaration.map_or(priority_if_unknown, |declaration| declaration.priority);
    let reason = format!("plugin instance {id} cannot run: {reason}").into();
    Instance { id, name: name.into(), priority, plugin: Box::new(BrokenPlugin { reason }) }
}
