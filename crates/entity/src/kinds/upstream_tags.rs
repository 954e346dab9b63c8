//! Settings of upstreams that Kong does not have. They are tags, because Kong's tools remove unknown fields.

use std::time::Duration;

use serde_json::Value;

use crate::doc::Doc;
use crate::syntax::misspelling;

/// Names of the tags of upstreams that are settings.
pub(crate) const OF_UPSTREAMS: &[&str] = &["locality", "slow-start", "max-connections", "circuit-breaker", "probes"];
/// The same for targets.
pub(crate) const OF_TARGETS: &[&str] = &["region"];

/// Maximum length of a slow start.
const SLOW_START_MAX: Duration = Duration::from_secs(3_600);

/// The tags of an upstream that are settings. Other tags have no effect.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpstreamTags {
    /// `None`: the region of a target does not matter.
    pub locality: Option<LocalityTag>,
    /// From a tag such as `slow-start:30s`. Zero: no slow start.
    pub slow_start: Duration,
    /// From a tag such as `max-connections:100`: maximum number of simultaneous requests to an address.
    pub max_connections: Option<u32>,
    /// From a tag such as `circuit-breaker:50%`: percentage of failed requests above which an address pauses.
    pub failures_max: Option<u8>,
    /// From the tag `probes:shared`: whether the nodes of a region share the active checks.
    pub shares_probes: bool,
    /// Warnings about tags with invalid values, which have no effect. Texts for a `Warning` header.
    pub warnings: Vec<&'static str>,
}

/// Which targets an upstream prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalityTag {
    /// `locality:nearest`: those in the region of the node, then those in the nearest other region.
    Nearest,
    /// `locality:region`: only those in the region of the node.
    Region,
}

impl UpstreamTags {
    /// Returns the settings in the tags of an upstream.
    pub fn parse<'a>(tags: impl Iterator<Item = &'a str>) -> Self {
        let mut settings = Self::default();
        for (name, value) in tags.filter_map(|tag| tag.split_once(':')) {
            let warning = match name {
                "locality" => {
                    settings.locality = match value {
                        "nearest" => Some(LocalityTag::Nearest),
                        "region" => Some(LocalityTag::Region),
                        _ => None,
                    };
                    settings.locality.is_none().then_some("the tag locality must have the value nearest or region")
                }
                "slow-start" => {
                    let time = seconds(value);
                    settings.slow_start = time.unwrap_or_default().min(SLOW_START_MAX);
                    time.is_none().then_some("the tag slow-start must have a value such as 30s")
                }
                "max-connections" => {
                    settings.max_connections = value.parse().ok().filter(|max| *max > 0);
                    let is_invalid = settings.max_connections.is_none();
                    is_invalid.then_some("the tag max-connections must have a number above 0 as value")
                }
                "circuit-breaker" => {
                    let percentage = value.strip_suffix('%').and_then(|part| part.parse().ok());
                    settings.failures_max = percentage.filter(|part| *part < 100);
                    let is_invalid = settings.failures_max.is_none();
                    is_invalid.then_some("the tag circuit-breaker must have a value such as 50%")
                }
                "probes" => {
                    settings.shares_probes = value == "shared";
                    (!settings.shares_probes).then_some("the tag probes must have the value shared")
                }
                _ => None,
            };
            settings.warnings.extend(warning);
        }
        settings
    }
}

/// Returns a warning for each tag of an entity that is almost `NAME:VALUE` with one of the `known` names.
pub(crate) fn misspelt(doc: &Doc, known: &[&str]) -> Vec<String> {
    let warning = |tag: &str| {
        let (name, value) = tag.split_once([':', '='])?;
        let meant = format!("{}:{value}", misspelling::nearest(name, known.iter().copied())?);
        (meant != tag).then(|| format!("the tag '{tag}' has no effect: did you mean '{meant}'?"))
    };
    tags(doc).filter_map(warning).collect()
}

/// Returns the tags of an entity.
pub(crate) fn tags(doc: &Doc) -> impl Iterator<Item = &str> {
    doc.get("tags").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

/// Parses a time such as `30s`.
fn seconds(text: &str) -> Option<Duration> {
    text.strip_suffix('s')?.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_tags_are_named() {
        let doc =
            serde_json::json!({"tags": ["slowstart:30s", "Locality=region", "slow-start:30s", "team:a", "probe"]});
        let expected = [
            "the tag 'slowstart:30s' has no effect: did you mean 'slow-start:30s'?",
            "the tag 'Locality=region' has no effect: did you mean 'locality:region'?",
        ];
        assert_eq!(misspelt(doc.as_object().unwrap(), OF_UPSTREAMS), expected);
    }

    #[test]
    fn valid_tags_are_settings_and_invalid_ones_cause_warnings() {
        let parse = |tags: &str| UpstreamTags::parse(tags.split(' '));
        assert_eq!(parse("team:a eu region:fra"), UpstreamTags::default());
        let mut invalid = parse("locality:far slow-start:30 max-connections:0 circuit-breaker:50 probes:own");
        assert_eq!(std::mem::take(&mut invalid.warnings).len(), 5);
        assert_eq!(invalid, UpstreamTags::default());
        let all = parse("locality:region slow-start:30s max-connections:9 circuit-breaker:50% probes:shared");
        let expected = UpstreamTags {
            locality: Some(LocalityTag::Region),
            slow_start: Duration::from_secs(30),
            max_connections: Some(9),
            failures_max: Some(50),
            shares_probes: true,
            warnings: Vec::new(),
        };
        assert_eq!(all, expected);
    }
}
