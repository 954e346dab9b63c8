//! The kind `targets`: the addresses of an upstream. A target without a port gets the port 8000.

use std::net::Ipv6Addr;

use serde_json::Value;

use crate::declare::fields::{ID, TAGS};
use crate::declare::format;
use crate::declare::violations::Violations;
use crate::declare::{Auto, Check, Declaration, Field, Literal, Nesting, OnDelete};
use crate::doc::{Doc, Reference};
use crate::kinds::setting_tags;

/// Port of a target that is given without one, as in Kong.
const DEFAULT_PORT: u16 = 8000;

pub static DECLARATION: Declaration = Declaration {
    name: "targets",
    nested_path: "targets",
    nested_key: Some("target"),
    fields: &[
        ID,
        Field::number("created_at").auto(Auto::CreatedMs).checks(&[Check::Timestamp]),
        Field::number("updated_at").auto(Auto::UpdatedMs).checks(&[Check::Timestamp]),
        Field::foreign("upstream", "upstreams", OnDelete::Cascade).required(),
        Field::string("target").required().checks(&[Check::Custom(check_address)]),
        Field::integer("weight").default(Literal::Int(100)).checks(&[Check::Between(0, 65535)]),
        TAGS,
        // Added in Kong 3.12.
        Field::boolean("failover").tidegate_only(),
    ],
    unique_together: &["upstream", "target"],
    cache_key: &["upstream", "target"],
    rewrite: Some(normalise_address),
    nesting: Nesting::NewestFirst,
    tag_warnings: Some(|doc| setting_tags::misspelt(doc, "targets")),
    ..Declaration::EMPTY
};

fn check_address(target: &Value) -> Result<(), String> {
    let target = target.as_str().unwrap_or_default();
    let valid = normalised(target).map(drop);
    valid.ok_or_else(|| format!("Invalid target ('{target}'); not a valid hostname or ip address"))
}

/// Replaces `target` by its normal form, so that an address cannot be in an upstream twice.
fn normalise_address(sent: &mut Doc, stored: Option<&Doc>) -> Result<(), Violations> {
    let Some(Value::String(target)) = sent.get_mut("target") else { return Ok(()) };
    match normalised(target) {
        Some(address) => *target = address,
        None if target.is_empty() && stored.is_some() => {}
        None => {
            let value = if stored.is_some() { format!(" ('{target}')") } else { String::new() };
            let text = format!("Invalid target{value}; not a valid hostname or ip address");
            return Err(Violations::field("target", text));
        }
    }
    Ok(())
}

/// Returns `HOST:PORT`: IPv4 addresses without leading zeros, IPv6 addresses in full and in brackets. `None` if the
/// text is not a host name or address with an optional port.
pub fn normalised(target: &str) -> Option<String> {
    (format::HOST_WITH_OPTIONAL_PORT.check)(target).ok()?;
    if target.matches(':').count() > 1 {
        let (address, port) = match target.strip_prefix('[') {
            Some(rest) => rest.split_once(']')?,
            None => (target, ""),
        };
        let segments = address.parse::<Ipv6Addr>().ok()?.segments().map(|segment| format!("{segment:04x}"));
        return Some(format!("[{}]:{}", segments.join(":"), port_of(port.trim_start_matches(':'))?));
    }
    let (host, port) = target.split_once(':').unwrap_or((target, ""));
    let octets: Option<Vec<u8>> = host.split('.').map(|octet| octet.parse().ok()).collect();
    let host = match octets.as_deref() {
        Some([a, b, c, d]) => format!("{a}.{b}.{c}.{d}"),
        _ => host.to_owned(),
    };
    Some(format!("{host}:{}", port_of(port)?))
}

/// Parses a port. Returns the default for an empty text.
fn port_of(text: &str) -> Option<u16> {
    if text.is_empty() { Some(DEFAULT_PORT) } else { text.parse().ok() }
}

/// The fields of a target that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Target {
    pub id: uuid::Uuid,
    pub upstream: Reference,
    /// Address in the form that `normalised` returns.
    pub target: String,
    pub weight: Option<u32>,
    #[serde(default)]
    pub failover: Option<bool>,
    #[serde(default)]
    pub created_at: Option<f64>,
    #[serde(default)]
    pub tags: Option<Vec<String>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_one_form() {
        let check = |target: &str, expected: Option<&str>| {
            assert_eq!(normalised(target).as_deref(), expected, "{target}");
        };
        check("a.test", Some("a.test:8000"));
        check("a.test:80", Some("a.test:80"));
        check("010.0.0.1", Some("10.0.0.1:8000"));
        check("::1", Some("[0000:0000:0000:0000:0000:0000:0000:0001]:8000"));
        check("[2001:DB8::a]:81", Some("[2001:0db8:0000:0000:0000:0000:0000:000a]:81"));
        for invalid in ["a b", "", "a.test:70000", "1.2.3", "[::1", "http://a.test"] {
            check(invalid, None);
        }
        let full = "[2001:0db8:0000:0000:0000:0000:0000:000a]:81";
        check(full, Some(full));
    }
}
