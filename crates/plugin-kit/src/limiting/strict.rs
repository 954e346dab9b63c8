//! What plugins with `guarantee: strict` share: their fields, and the ids of namespaces.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use tidegate_entity::declare::{Check, Field};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::CounterNamespace;
use uuid::Uuid;

pub const GUARANTEE_FIELD: Field =
    Field::string("guarantee").tidegate_only().checks(&[Check::OneOf(&["forecast", "strict"])]);

/// The field of the config with the longest wait for a permit.
pub const WAIT_FIELD: Field = Field::integer("strict_wait_ms").tidegate_only().checks(&[Check::Between(0, 10_000)]);

/// Longest wait if the field is null: two round trips between the most distant regions, with a margin.
const WAIT_DEFAULT: Duration = Duration::from_secs(1);

/// Returns the longest wait for the value of `WAIT_FIELD`.
pub fn wait_of(wait_ms: Option<u64>) -> Duration {
    wait_ms.map_or(WAIT_DEFAULT, Duration::from_millis)
}

/// Returns the id that stands for a namespace in the subjects of its counters. Without a name, that is the id of the
/// plugin entity.
pub fn namespace_id(name: Option<&str>, plugin: Uuid) -> Uuid {
    let hash = name.map(|name| digest(&SHA256, name.as_bytes()));
    hash.and_then(|hash| hash.as_ref().first_chunk().copied()).map_or(plugin, Uuid::from_bytes)
}

/// Returns the id that takes the place of a namespace for the instances with a label. Stored counts depend on it.
pub fn labelled(namespace: Uuid, label: &str) -> Uuid {
    let of_label = namespace_id(Some(&format!("\0label {label}")), Uuid::nil());
    Uuid::from_u128(namespace.as_u128() ^ of_label.as_u128())
}

/// Returns the `namespace_id` of an instance of a plugin with the field `namespace`.
pub fn namespace_of(config: ConfigView<'_>, plugin: Uuid) -> Uuid {
    let name =
        CounterNamespace::of(config).map(|it| if it.is_shadow { format!("\0shadow {}", it.name) } else { it.name });
    namespace_id(name.as_deref(), plugin)
}
