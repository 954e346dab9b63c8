//! The kind `blocks`: clients whose requests are refused, whatever the routes and plugins are.
//!
//! Kong has no such entity. A block has no unique key, so a client can have several, and is blocked while any of them
//! lasts. With a unique key, a short block could displace a permanent one that another node has written concurrently.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde_json::Value;
use uuid::Uuid;

use crate::declare::fields::{CREATED_AT, ID, TAGS, UPDATED_AT};
use crate::declare::rules::value_at;
use crate::declare::{Check, Declaration, DocumentRule, Field, OnDelete, Violation};
use crate::doc::{Doc, Reference};

/// The fields that select the blocked clients.
pub(crate) const SELECTORS: [&str; 4] = ["consumer", "subject", "issuer", "ip"];

/// Maximum length of a subject, an issuer or a reason, in bytes.
const TEXT_LEN_MAX: usize = 1_024;
const SHORT: &[Check] = &[Check::LenMax(TEXT_LEN_MAX)];

/// `::ffff:0:0/96`, which has the mapped forms of the IPv4 addresses.
const ALL_IPV4: AddressRange = AddressRange { first: 0xffff_0000_0000, last: 0xffff_ffff_ffff };

pub(crate) static DECLARATION: Declaration = Declaration {
    name: "blocks",
    path: Some("blocks"),
    nested_path: "blocks",
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        Field::foreign("consumer", "consumers", OnDelete::Cascade),
        Field::string("subject").checks(SHORT),
        Field::string("issuer").checks(SHORT),
        Field::string("ip").checks(&[Check::Custom(check_range)]),
        Field::string("reason").checks(SHORT),
        TAGS,
    ],
    rules: &[
        DocumentRule::OnlyOneOf(&["consumer", "subject", "ip"]),
        DocumentRule::Custom { name: "", fields: &["subject", "issuer"], check: check_issuer },
    ],
    tag_warnings: Some(|block| Vec::from_iter(value_at(block, "ip").as_str().and_then(stray_bits_warning))),
    ttl: true,
    ..Declaration::EMPTY
};

/// The fields of a block that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
#[non_exhaustive]
pub struct Block {
    pub id: Uuid,
    pub consumer: Option<Reference>,
    pub subject: Option<String>,
    pub issuer: Option<String>,
    pub ip: Option<String>,
    /// Unix time in seconds.
    pub expires_at: Option<i64>,
}

/// One IP address or a CIDR network. An IPv4 address equals its mapped form in IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressRange {
    first: u128,
    last: u128,
}

impl AddressRange {
    /// Returns the position of an address among all addresses.
    #[inline]
    pub fn number_of(address: IpAddr) -> u128 {
        match address {
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            IpAddr::V6(address) => address.to_bits(),
        }
    }

    /// Returns the number of the first address.
    #[inline]
    pub fn first(self) -> u128 {
        self.first
    }

    /// Returns the number of the last address.
    #[inline]
    pub fn last(self) -> u128 {
        self.last
    }

    pub fn has(self, address: IpAddr) -> bool {
        (self.first..=self.last).contains(&Self::number_of(address))
    }

    pub fn contains(self, other: Self) -> bool {
        self.first <= other.first && other.last <= self.last
    }
}

impl FromStr for AddressRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let network = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse::<IpNet>());
        let network =
            network.map_err(|_| format!("'{text}' is no IP address or range: write 203.0.113.7 or 203.0.113.0/24"))?;
        Ok(Self { first: Self::number_of(network.network()), last: Self::number_of(network.broadcast()) })
    }
}

/// Returns a warning about a range with bits set after its prefix, because a mistyped prefix blocks strangers.
pub fn stray_bits_warning(text: &str) -> Option<String> {
    let range = text.parse::<IpNet>().ok()?;
    let address = range.addr();
    let first = range.network();
    (address != first).then(|| {
        format!(
            "'{text}' has bits set after its prefix: write {} for all addresses from {first} to {}, or {address} for \
             this address alone, or correct the prefix",
            range.trunc(),
            range.broadcast()
        )
    })
}

fn check_range(value: &Value) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    if text.parse::<AddressRange>()?.contains(ALL_IPV4) {
        return Err(format!(
            "'{text}' contains every IPv4 address: name a smaller range, or refuse all clients with the plugin \
             request-termination"
        ));
    }
    Ok(())
}

fn check_issuer(doc: &Doc) -> Vec<Violation> {
    let is_alone = !value_at(doc, "issuer").is_null() && value_at(doc, "subject").is_null();
    let text = "names the provider of a user: send a subject too, or leave it out";
    Vec::from_iter(is_alone.then(|| Violation::Field("issuer", text.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_a_range_are_equal() {
        for (one, other) in [
            ("203.0.113.7", "203.0.113.7/32"),
            ("203.0.113.7", "::ffff:203.0.113.7"),
            ("203.0.113.7/24", "203.0.113.0/24"),
            ("203.0.113.0/24", "::ffff:203.0.113.0/120"),
            ("2001:DB8::1/64", "2001:db8:0::/64"),
        ] {
            assert_eq!(one.parse::<AddressRange>().unwrap(), other.parse().unwrap(), "{one}");
        }
    }

    #[test]
    fn a_range_with_all_clients_is_refused() {
        for text in ["0.0.0.0/0", "::/0", "::/64", "::ffff:0:0/96", "10.0.0.0/33", "example.com", "10.0.0.1:80"] {
            assert!(check_range(&text.into()).is_err_and(|error| error.contains(text)), "{text}");
        }
        for text in ["0.0.0.0/1", "::1", "2000::/3"] {
            assert_eq!(check_range(&text.into()), Ok(()));
        }
    }
}
