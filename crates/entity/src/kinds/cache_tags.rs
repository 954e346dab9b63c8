//! Parses the tags of the plugin `proxy-cache` that are settings.

use std::time::Duration;

use crate::doc::Doc;
use crate::kinds::setting_tags::{PUBLIC_RESPONSES, REPLICA_LAG, duration};

/// The longest time that the tag `replica-lag` can set.
const REPLICA_LAG_MAX: Duration = Duration::from_secs(60);

/// Returns the time after a write in which the service may still return the old state; zero without the tag.
pub fn replica_lag(plugin: &Doc) -> Duration {
    REPLICA_LAG.values(plugin).filter_map(duration).max().unwrap_or_default().min(REPLICA_LAG_MAX)
}

/// Returns the warnings about the tags of a plugin.
pub(super) fn warnings(plugin: &Doc) -> impl Iterator<Item = &'static str> {
    let ignores_writes = plugin.get("config").is_some_and(|config| config["cache_control"] == false);
    let name = plugin.get("name").and_then(|name| name.as_str());
    let is_other_plugin = name.is_some_and(|name| !name.starts_with("proxy-cache"));
    let checks = [
        (PUBLIC_RESPONSES.has_unlisted_value(plugin), PUBLIC_RESPONSES.warning),
        (REPLICA_LAG.values(plugin).any(|value| duration(value).is_none()), REPLICA_LAG.warning),
        (
            REPLICA_LAG.values(plugin).filter_map(duration).any(|lag| lag > REPLICA_LAG_MAX),
            "the tag replica-lag can set at most 60s, which applies instead",
        ),
        (
            is_other_plugin && !replica_lag(plugin).is_zero(),
            "the tag replica-lag has no effect on this plugin: add it to proxy-cache",
        ),
        (
            ignores_writes && !replica_lag(plugin).is_zero(),
            "the tag replica-lag has no effect, because writes invalidate nothing: set config.cache_control to true",
        ),
    ];
    checks.into_iter().filter_map(|(applies, warning)| applies.then_some(warning))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_longest_valid_lag_applies_and_needs_cache_control() {
        for (tags, cache_control, expected) in [
            (json!([]), false, (0, 0)),
            (json!(["replica-lag:500ms", "replica-lag:2s"]), true, (2_000, 0)),
            (json!(["replica-lag:999s"]), true, (60_000, 1)),
            (json!(["replica-lag:2"]), true, (0, 1)),
            (json!(["replica-lag:2s"]), false, (2_000, 1)),
        ] {
            let plugin = json!({"tags": tags, "config": {"cache_control": cache_control}});
            let plugin = plugin.as_object().unwrap();
            assert_eq!((replica_lag(plugin).as_millis(), warnings(plugin).count()), expected, "{plugin:?}");
        }
    }

    #[test]
    fn the_tag_is_named_on_another_plugin() {
        let count = |name| warnings(json!({"name": name, "tags": ["replica-lag:2s"]}).as_object().unwrap()).count();
        assert_eq!(["proxy-cache", "cors"].map(count), [0, 1]);
    }
}
