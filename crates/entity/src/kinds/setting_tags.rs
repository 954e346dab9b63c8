//! The tags that are settings. They are not fields, because Kong's tools remove unknown fields.
//!
//! The parsers, the warnings about misspelt tags and `docs/reference/tags.md` all use these declarations.

use std::time::Duration;

use serde_json::Value;

use crate::doc::Doc;
use crate::syntax::misspelling;

/// The declaration of a tag of the form `NAME:VALUE`.
#[derive(Debug)]
pub struct SettingTag {
    /// The name and its colon.
    pub prefix: &'static str,
    /// Names of the kinds of entities on which the tag has an effect.
    pub kinds: &'static [&'static str],
    /// Each valid value with its effect, or one example if the value is a number or a name.
    pub effects: &'static [(&'static str, &'static str)],
    /// The section of the manual that explains the feature.
    pub guide: &'static str,
    /// The warning about an invalid value.
    pub(crate) warning: &'static str,
}

/// All declarations, in the order of the manual.
pub const ALL: &[SettingTag] = &[
    LOCALITY,
    FLY_REPLAY,
    FLY_REPLAY_CACHE,
    HTTP_VERSION,
    PROXY_PROTOCOL,
    SERVER_KEEPALIVE,
    WARM_CONNECTIONS,
    INTERIM_RESPONSES,
    SLOW_START,
    MAX_CONNECTIONS,
    CIRCUIT_BREAKER,
    PROBES,
    REGION,
    PUBLIC_RESPONSES,
    REPLICA_LAG,
    COST,
    BILLING_DAY,
    INTENT,
    PLUGIN_INTENT,
    MIRRORS,
    KEY_NAME,
];

pub(crate) const LOCALITY: SettingTag = SettingTag {
    prefix: "locality:",
    kinds: &["services", "upstreams"],
    effects: &[
        ("nearest", "Requests go to the node's region, or else to the nearest other one"),
        ("region", "Requests never leave the node's region"),
    ],
    guide: "docs/traffic/regions.md#the-nearest-region",
    warning: "the tag locality must have the value nearest or region",
};

pub(crate) const FLY_REPLAY: SettingTag = SettingTag {
    prefix: "fly-replay:",
    kinds: &["services"],
    effects: &[
        ("follow", "The gateway repeats a request where the response header `fly-replay` says"),
        ("pass", "That header reaches Fly's proxy. Only for services that you trust"),
    ],
    guide: "docs/traffic/regions.md#writes-to-the-primary-region",
    warning: "the tag fly-replay must have the value follow or pass",
};

pub(crate) const FLY_REPLAY_CACHE: SettingTag = SettingTag {
    prefix: "fly-replay-cache:",
    kinds: &["services"],
    effects: &[("pass", "Fly's proxy may apply a passed replay to later requests, which then bypass the gateway")],
    guide: "docs/traffic/regions.md#leave-replays-to-flys-proxy",
    warning: "the tag fly-replay-cache must have the value pass",
};

pub(crate) const HTTP_VERSION: SettingTag = SettingTag {
    prefix: "http-version:",
    kinds: &["services"],
    effects: &[
        ("1.1", "The default of an `http` or `https` service"),
        ("2", "Such a service gets its requests by HTTP/2"),
    ],
    guide: "docs/traffic/grpc.md#http2-for-other-services",
    warning: "the tag http-version must have the value 1.1 or 2",
};

pub(crate) const PROXY_PROTOCOL: SettingTag = SettingTag {
    prefix: "proxy-protocol:",
    kinds: &["services"],
    effects: &[
        ("v1", "Connections to a `tcp` or `tls` service begin with a PROXY protocol header in text"),
        ("v2", "They begin with the binary header"),
        ("off", "They have no header, even with `nginx_sproxy_proxy_protocol = on`"),
    ],
    guide: "docs/traffic/streams.md#the-address-of-the-client",
    warning: "the tag proxy-protocol must have the value v1, v2 or off",
};

pub(crate) const SERVER_KEEPALIVE: SettingTag = SettingTag {
    prefix: "server-keepalive:",
    kinds: &["services"],
    effects: &[("5s", "The server closes idle connections after this time, a whole number of `s` or `ms`")],
    guide: "docs/traffic/connections.md#when-an-idle-connection-is-used",
    warning: "the tag server-keepalive must have a whole number above 0 with s or ms as value, such as 5s or 500ms",
};

pub(crate) const WARM_CONNECTIONS: SettingTag = SettingTag {
    prefix: "warm-connections:",
    kinds: &["services"],
    effects: &[
        (
            "8",
            "Each node keeps up to this many warm connections ready for a far server, from 1 to 128. The default is 1",
        ),
        ("on", "The same as 32. With either, Gunicorn and Cheroot get warm connections too"),
        ("off", "No connection is opened in advance"),
    ],
    guide: "docs/traffic/connections.md#warm-connections",
    warning: "the tag warm-connections must have the value on or off, or a number from 1 to 128",
};

pub(crate) const INTERIM_RESPONSES: SettingTag = SettingTag {
    prefix: "interim-responses:",
    kinds: &["services"],
    effects: &[
        ("on", "Responses 102 and 103 also reach HTTP/1.1 clients, and bypass plugins that edit response headers"),
        ("off", "They reach no client"),
    ],
    guide: "docs/traffic/connections.md#interim-responses",
    warning: "the tag interim-responses must have the value on or off",
};

pub(crate) const SLOW_START: SettingTag = SettingTag {
    prefix: "slow-start:",
    kinds: &["upstreams"],
    effects: &[("30s", "A target that becomes available reaches its full share after these seconds, at most 3,600")],
    guide: "docs/traffic/upstreams.md#protect-targets",
    warning: "the tag slow-start must have a value such as 30s",
};

pub(crate) const MAX_CONNECTIONS: SettingTag = SettingTag {
    prefix: "max-connections:",
    kinds: &["upstreams"],
    effects: &[("100", "Maximum number of simultaneous requests of a node to each address")],
    guide: "docs/traffic/upstreams.md#protect-targets",
    warning: "the tag max-connections must have a number above 0 as value",
};

pub(crate) const CIRCUIT_BREAKER: SettingTag = SettingTag {
    prefix: "circuit-breaker:",
    kinds: &["upstreams"],
    effects: &[("50%", "An address pauses if more than this share of its requests fail, from 0 to 99 %")],
    guide: "docs/traffic/upstreams.md#protect-targets",
    warning: "the tag circuit-breaker must have a value such as 50%",
};

pub(crate) const PROBES: SettingTag = SettingTag {
    prefix: "probes:",
    kinds: &["upstreams"],
    effects: &[("shared", "Only two nodes of each region send active checks to an address")],
    guide: "docs/traffic/upstreams.md#protect-targets",
    warning: "the tag probes must have the value shared",
};

pub const REGION: SettingTag = SettingTag {
    prefix: "region:",
    kinds: &["targets"],
    effects: &[("fra", "The region of the target, for `locality` and `fly-replay`")],
    guide: "docs/traffic/upstreams.md#targets-in-several-regions",
    warning: "the tag locality has no effect on a target without a region, which every node takes as local: give each \
              target a tag such as region:fra",
};

pub const PUBLIC_RESPONSES: SettingTag = SettingTag {
    prefix: "public-responses:",
    kinds: &["plugins"],
    effects: &[("shared", "`proxy-cache` shares responses with `Cache-Control: public` between all credentials")],
    guide: "docs/traffic/cache.md#who-shares-a-response",
    warning: "the tag public-responses must have the value shared",
};

pub(crate) const REPLICA_LAG: SettingTag = SettingTag {
    prefix: "replica-lag:",
    kinds: &["plugins"],
    effects: &[("2s", "After a write, `proxy-cache` stores nothing for its URL for this time, at most 60 seconds")],
    guide: "docs/reference/cache.md#how-writes-invalidate-responses",
    warning: "the tag replica-lag must have a whole number above 0 with s or ms as value, such as 2s or 500ms",
};

pub(crate) const COST: SettingTag = SettingTag {
    prefix: "cost:",
    kinds: &["routes"],
    effects: &[("5", "Units of a request for `quota` and `metering`, from 0 to 1,000,000,000. The default is 1")],
    guide: "docs/limits/quotas.md#units",
    warning: "the tag cost must occur once, with a whole number from 0 to 1000000000 such as cost:5",
};

pub(crate) const BILLING_DAY: SettingTag = SettingTag {
    prefix: "billing-day:",
    kinds: &["consumers"],
    effects: &[("15", "The day on which the months of a quota with `anchor=consumer` begin, from 1 to 31")],
    guide: "docs/limits/periods.md#billing-days",
    warning: "the tag billing-day must occur once, with a day from 1 to 31 such as billing-day:15",
};

pub const INTENT: SettingTag = SettingTag {
    prefix: "intent:",
    kinds: &["routes"],
    effects: &[("public", "The paths of the route are public on purpose. Warnings and `routes --check` accept that")],
    guide: "docs/reference/review.md#state-your-intention",
    warning: "the tag intent must have the value public",
};

pub const PLUGIN_INTENT: SettingTag = SettingTag {
    prefix: INTENT.prefix,
    kinds: &["plugins"],
    effects: &[("replace", "The instance replaces the wider ones with its name on purpose, so that causes no warning")],
    guide: "docs/reference/review.md#instances-that-replace-each-other",
    warning: "the tag intent of a plugin must have the value replace",
};

pub const MIRRORS: SettingTag = SettingTag {
    prefix: "mirrors:",
    kinds: &["routes"],
    effects: &[
        ("orders", "The route offers the paths of the route with this name or id on purpose, with fewer protections"),
        ("*", "The same, for all routes"),
    ],
    guide: "docs/reference/review.md#state-your-intention",
    // Any value is valid, because the route may be created later.
    warning: "",
};

pub const KEY_NAME: SettingTag = SettingTag {
    prefix: "name:",
    kinds: &["keyauth_credentials"],
    effects: &[("dashboard", "The name of the API key, which the member `name` reads and writes")],
    guide: "docs/access/api-keys.md#create-a-hashed-key",
    // Any text is a name.
    warning: "",
};

impl SettingTag {
    /// Returns the value of `tag`, if it has this name.
    pub fn value_of<'a>(&self, tag: &'a str) -> Option<&'a str> {
        tag.strip_prefix(self.prefix)
    }

    /// Returns the values of all tags of an entity that have this name.
    pub(crate) fn values<'a>(&self, entity: &'a Doc) -> impl Iterator<Item = &'a str> {
        tags(entity).filter_map(move |tag| self.value_of(tag))
    }

    /// Whether an entity has this tag with `value`.
    pub fn is_set_to(&self, entity: &Doc, value: &str) -> bool {
        self.values(entity).any(|other| other == value)
    }

    /// Whether an entity has this tag with a value that `effects` does not list.
    pub(crate) fn has_unlisted_value(&self, entity: &Doc) -> bool {
        self.values(entity).any(|value| self.effects.iter().all(|(listed, _)| *listed != value))
    }

    pub(crate) fn name(&self) -> &'static str {
        self.prefix.trim_end_matches(':')
    }
}

/// Returns a warning for each tag of an entity that is almost a setting of its `kind`.
pub(crate) fn misspelt(entity: &Doc, kind: &str) -> Vec<String> {
    let warning = |tag: &str| {
        let (name, value) = tag.split_once([':', '='])?;
        // Ordinary words such as `content` are too near to `intent`.
        let known = ALL.iter().filter(|known| known.kinds.contains(&kind) && known.prefix != INTENT.prefix);
        let known = known.map(SettingTag::name);
        let meant = format!("{}:{value}", misspelling::nearest(name, known)?);
        (meant != tag).then(|| format!("the tag '{tag}' has no effect: did you mean '{meant}'?"))
    };
    tags(entity).filter_map(warning).collect()
}

/// Parses a value that is a time above 0, such as `5s` or `500ms`.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    let (number, unit_ms) = text.strip_suffix("ms").map(|ms| (ms, 1)).or(text.strip_suffix('s').map(|s| (s, 1_000)))?;
    number.parse::<u32>().ok().filter(|number| *number > 0).map(|number| Duration::from_millis(unit_ms) * number)
}

/// Returns all tags of an entity.
pub(crate) fn tags(entity: &Doc) -> impl Iterator<Item = &str> {
    entity.get("tags").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kind::Kind;

    #[test]
    fn misspelt_tags_are_named() {
        let doc = json!({"tags": ["slowstart:30s", "Locality=region", "slow-start:30s", "team:a", "probe"]});
        let expected = [
            "the tag 'slowstart:30s' has no effect: did you mean 'slow-start:30s'?",
            "the tag 'Locality=region' has no effect: did you mean 'locality:region'?",
        ];
        assert_eq!(misspelt(doc.as_object().unwrap(), "upstreams"), expected);
    }

    #[test]
    fn each_kind_accepts_the_declared_values_and_warns_about_another() {
        // Any text is a region, or the name of a route or a key.
        for tag in ALL.iter().filter(|tag| ![REGION.prefix, MIRRORS.prefix, KEY_NAME.prefix].contains(&tag.prefix)) {
            for kind in tag.kinds {
                let notices = Kind::named(kind).unwrap().notices.unwrap();
                let warns = |value: &str| {
                    let entity = json!({"protocol": "tcp", "tags": [format!("{}{value}", tag.prefix)]});
                    notices(entity.as_object().unwrap()).contains(&tag.warning)
                };
                assert!(tag.effects.iter().all(|(value, _)| !warns(value)), "{kind}: {tag:?}");
                assert!(warns("other"), "{kind}: {tag:?}");
            }
        }
    }
}
