//! Parses the tags of upstreams that are settings.

use std::time::Duration;

use crate::kinds::setting_tags::{CIRCUIT_BREAKER, LOCALITY, MAX_CONNECTIONS, PROBES, SLOW_START};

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
        for tag in tags {
            let warning = settings.apply(tag);
            settings.warnings.extend(warning);
        }
        settings
    }

    /// Applies one tag. Returns a warning if it is a setting with an invalid value.
    fn apply(&mut self, tag: &str) -> Option<&'static str> {
        if let Some(value) = LOCALITY.value_of(tag) {
            self.locality = match value {
                "nearest" => Some(LocalityTag::Nearest),
                "region" => Some(LocalityTag::Region),
                _ => None,
            };
            self.locality.is_none().then_some(LOCALITY.warning)
        } else if let Some(value) = SLOW_START.value_of(tag) {
            let time = seconds(value);
            self.slow_start = time.unwrap_or_default().min(SLOW_START_MAX);
            time.is_none().then_some(SLOW_START.warning)
        } else if let Some(value) = MAX_CONNECTIONS.value_of(tag) {
            self.max_connections = value.parse().ok().filter(|max| *max > 0);
            self.max_connections.is_none().then_some(MAX_CONNECTIONS.warning)
        } else if let Some(value) = CIRCUIT_BREAKER.value_of(tag) {
            let percentage = value.strip_suffix('%').and_then(|part| part.parse().ok());
            self.failures_max = percentage.filter(|part| *part < 100);
            self.failures_max.is_none().then_some(CIRCUIT_BREAKER.warning)
        } else if let Some(value) = PROBES.value_of(tag) {
            self.shares_probes = value == "shared";
            (!self.shares_probes).then_some(PROBES.warning)
        } else {
            None
        }
    }
}

/// Parses a time such as `30s`.
fn seconds(text: &str) -> Option<Duration> {
    text.strip_suffix('s')?.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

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
