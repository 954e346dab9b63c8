//! The subject of a rate limit: the requests that are counted together. Each subject has an identifier, which selects
//! the counter, and a display name.

use std::net::{IpAddr, Ipv6Addr};

use http::HeaderName;
use http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION};
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use tidegate_entity::declare::{Check, Field};
use tidegate_entity::syntax::path_readings::other_readings;
use uuid::Uuid;

use crate::decode::header_config::header_name;
use crate::decode::request_headers::{forward_only_first, spelled_values};

/// The bytes that identify a subject. Up to 64 bytes are stored inline; a longer identifier, from a long header value,
/// is allocated.
pub(crate) type Identifier = SmallVec<[u8; 64]>;

/// Maximum number of characters of a subject's name.
const NAME_LEN_MAX: usize = 128;
/// Maximum number of characters that are shown of a header value. At most a quarter of a value is shown, because the
/// value may be an API key.
const HEADER_PREFIX_LEN: usize = 8;

/// The option of all limits that can count by client IP.
pub const IPV6_PREFIX_FIELD: Field = Field::integer("ipv6_prefix").tidegate_only().checks(&[Check::Between(1, 128)]);

/// The option `ipv6_prefix`: IPv6 clients whose addresses agree in this many leading bits are one subject. By default,
/// each address is a subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Ipv6Prefix(Option<u8>);

/// The attribute of a request that identifies its subject: the option `limit_by` or `identifier`.
#[derive(Clone)]
pub enum LimitBy {
    /// The consumer's id, or else the credential's.
    Consumer,
    /// The consumer's `username`, or else as `Consumer`.
    Username,
    /// The consumer's `custom_id`, or else as `Consumer`.
    CustomId,
    /// The group that the instance is scoped to.
    ConsumerGroup(Option<Uuid>),
    Credential,
    /// The client's IP address.
    Address,
    Route,
    Service,
    /// The service; all requests without one are one subject. Shares no counter with `Service`.
    ServiceOrNone,
    Header(HeaderName),
    /// All requests for this path are one subject.
    Path(Box<str>),
}

impl Ipv6Prefix {
    /// Returns the identifier of a client: its address, or its network and the length of the prefix.
    #[inline(always)]
    pub fn identifier(self, client: IpAddr) -> Identifier {
        let Some((network, length)) = self.network(client) else { return address_identifier(client) };
        let mut identifier = address_identifier(network.into());
        identifier.push(length);
        identifier
    }

    /// Returns the name of a client, such as `192.0.2.7` or `2001:db8::/64`.
    pub fn display_name(self, client: IpAddr) -> String {
        match self.network(client) {
            Some((network, length)) => format!("{network}/{length}"),
            None => client.to_canonical().to_string(),
        }
    }

    /// Returns the network of a client and the length of its prefix; `None` if the client counts by its whole address.
    #[inline(always)]
    fn network(self, client: IpAddr) -> Option<(Ipv6Addr, u8)> {
        let length = self.0.filter(|length| *length < 128)?;
        let IpAddr::V6(address) = client.to_canonical() else { return None };
        Some((Ipv6Addr::from_bits(address.to_bits() & !(u128::MAX >> length)), length))
    }
}

impl LimitBy {
    /// Parses the name of an attribute. `header` and `path`: the options `header_name` and `path`.
    pub fn named(name: &str, header: Option<&str>, path: Option<&str>) -> Result<Self, String> {
        Ok(match name {
            "consumer" | "consumer.id" => Self::Consumer,
            "consumer.username" => Self::Username,
            "consumer.custom_id" => Self::CustomId,
            "consumer-group" => Self::ConsumerGroup(None),
            "credential" => Self::Credential,
            "ip" => Self::Address,
            "route" => Self::Route,
            "service" => Self::Service,
            "header" => Self::Header(header_name(header.ok_or("the identifier header needs header_name")?)?),
            "path" => Self::Path(path.ok_or("the identifier path needs path")?.into()),
            _ => return Err(format!("cannot limit by {name}")),
        })
    }

    /// Keeps other values of the header than the counted one from the upstream. A client could otherwise spend the
    /// limit of one subject and be served as another.
    #[inline]
    pub fn forward_only_subject(&self, exchange: &mut Exchange<'_>) {
        if let LimitBy::Header(name) = self {
            forward_only_first(exchange, name);
        }
    }

    /// Returns the identifier of the request's subject; if the request lacks the attribute, that of the client's
    /// address. The first byte is the kind of the identifier, so that a client cannot send a header value that equals
    /// another client's address or id.
    pub fn identifier_with(&self, exchange: &Exchange<'_>, ipv6_prefix: Ipv6Prefix) -> Identifier {
        let id = |tag, id: Option<Uuid>| id.map(|id| tagged(tag, id.as_bytes()));
        let credential = || exchange.credential.map(|credential| credential.id);
        let consumer = || exchange.consumer.map(|consumer| consumer.id).or_else(credential).map(consumer_identifier);
        let found = match self {
            LimitBy::Consumer => consumer(),
            LimitBy::Username => username(exchange).map(|name| tagged(b'n', name)).or_else(consumer),
            LimitBy::CustomId => custom_id(exchange).map(|name| tagged(b'c', name)).or_else(consumer),
            LimitBy::ConsumerGroup(group) => id(b'g', *group),
            LimitBy::Credential => id(b'i', credential()),
            LimitBy::Address => None,
            LimitBy::Route => id(b'r', exchange.route_id),
            LimitBy::Service => id(b'i', exchange.service_id),
            LimitBy::ServiceOrNone => id(b's', Some(exchange.service_id.unwrap_or_default())),
            LimitBy::Header(name) => first_value(exchange, name).map(text_identifier),
            LimitBy::Path(path) => is_path(exchange, path).then(|| text_identifier(path.as_bytes())),
        };
        found.unwrap_or_else(|| ipv6_prefix.identifier(exchange.client_ip))
    }

    /// Returns the kind and the name of the request's subject, for the Admin API's list of limits.
    ///
    /// Header values may be secret. Those of `Authorization`, `Cookie` and `Proxy-Authorization` are not shown, and of
    /// other values only the first characters are.
    pub fn display_name_with(&self, exchange: &Exchange<'_>, ipv6_prefix: Ipv6Prefix) -> (&'static str, String) {
        let id = |kind, id: Option<Uuid>| id.map(|id| (kind, id.to_string()));
        let name = |name: Option<&[u8]>| name.map(|name| ("consumer", printable(&String::from_utf8_lossy(name))));
        let credential = || id("credential", exchange.credential.map(|credential| credential.id));
        let consumer_id = || id("consumer", exchange.consumer.map(|consumer| consumer.id));
        let consumer = || name(username(exchange)).or_else(consumer_id).or_else(credential);
        let found = match self {
            LimitBy::Consumer | LimitBy::Username => consumer(),
            LimitBy::CustomId => name(custom_id(exchange)).or_else(consumer),
            LimitBy::ConsumerGroup(group) => id("consumer-group", *group),
            LimitBy::Credential => credential(),
            LimitBy::Address => None,
            LimitBy::Route => id("route", exchange.route_id),
            LimitBy::Service => id("service", exchange.service_id),
            LimitBy::ServiceOrNone => id("service", Some(exchange.service_id.unwrap_or_default())),
            LimitBy::Header(name) => {
                first_value(exchange, name).map(|value| ("header", masked_header_value(name, value)))
            }
            LimitBy::Path(path) => is_path(exchange, path).then(|| ("path", printable(path))),
        };
        found.unwrap_or_else(|| ("ip", ipv6_prefix.display_name(exchange.client_ip)))
    }
}

/// Returns the identifier that `LimitBy::Consumer` gives the requests of a consumer.
pub fn consumer_identifier(id: Uuid) -> Identifier {
    // Not `tagged`, which takes four times the instructions.
    let mut bytes = [b'i'; 64];
    bytes[1..17].copy_from_slice(id.as_bytes());
    Identifier::from_buf_and_len(bytes, 17)
}

/// Returns the identifier that `LimitBy::Address` gives the requests of a client, without `ipv6_prefix`.
#[inline(always)]
pub fn address_identifier(address: IpAddr) -> Identifier {
    match address.to_canonical() {
        IpAddr::V4(address) => tagged(b'a', &address.octets()),
        IpAddr::V6(address) => tagged(b'a', &address.octets()),
    }
}

/// Returns the identifier of a header value or a path.
#[inline(always)]
pub fn text_identifier(text: &[u8]) -> Identifier {
    tagged(b't', text)
}

fn username<'a>(exchange: &Exchange<'a>) -> Option<&'a [u8]> {
    Some(exchange.consumer?.username.as_deref()?.as_bytes())
}

fn custom_id<'a>(exchange: &Exchange<'a>) -> Option<&'a [u8]> {
    Some(exchange.consumer?.custom_id_header.as_ref()?.as_bytes())
}

#[inline(never)]
fn first_value<'e>(exchange: &'e Exchange<'_>, name: &'e HeaderName) -> Option<&'e [u8]> {
    spelled_values(exchange, name).next()
}

/// Whether a service may read the path of the request as `path`.
#[inline(never)]
fn is_path(exchange: &Exchange<'_>, path: &str) -> bool {
    exchange.path == path.as_bytes() || other_readings(exchange.path).iter().any(|reading| reading == path.as_bytes())
}

/// Returns an identifier: the kind `tag`, then `bytes`.
fn tagged(tag: u8, bytes: &[u8]) -> Identifier {
    let mut identifier = Identifier::with_capacity(1 + bytes.len());
    identifier.push(tag);
    identifier.extend_from_slice(bytes);
    identifier
}

/// Returns the part of a header value that may be shown, followed by an ellipsis.
fn masked_header_value(name: &HeaderName, value: &[u8]) -> String {
    let text = printable(&String::from_utf8_lossy(value));
    let shown = match [AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION].contains(name) {
        true => 0,
        false => HEADER_PREFIX_LEN.min(text.chars().count() / 4),
    };
    text.chars().take(shown).chain(['\u{2026}']).collect()
}

/// Returns at most `NAME_LEN_MAX` characters of the text, without control characters, which could corrupt a terminal.
pub fn printable(text: &str) -> String {
    let mut characters = text.chars().filter(|c| !c.is_control());
    let mut printable: String = characters.by_ref().take(NAME_LEN_MAX).collect();
    if characters.next().is_some() {
        printable.push('\u{2026}');
    }
    printable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ExchangeFixture;

    #[test]
    fn names_are_bounded_and_secrets_are_not_shown() {
        let check = |name: HeaderName, value: &str, expected: &str| {
            assert_eq!(masked_header_value(&name, value.as_bytes()), expected, "{name}: {value}");
        };
        let tenant = HeaderName::from_static("x-tenant");
        check(tenant.clone(), "acme", "a\u{2026}");
        check(tenant.clone(), "key", "\u{2026}");
        check(tenant.clone(), "", "\u{2026}");
        check(tenant.clone(), "a\u{1b}[2Jb", "a\u{2026}");
        check(tenant.clone(), "sk_live_short", "sk_\u{2026}");
        check(tenant, &"0123456789".repeat(9), "01234567\u{2026}");
        check(AUTHORIZATION, "Basic YQ==", "\u{2026}");
        assert_eq!(printable(&"x".repeat(200)).chars().count(), NAME_LEN_MAX + 1);
    }

    #[test]
    fn only_ipv6_clients_are_counted_by_prefix() {
        for (length, client, name) in [
            (Some(64), "2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
            (Some(56), "2001:db8:1:2ff::1", "2001:db8:1:200::/56"),
            (Some(1), "fdaa::1", "8000::/1"),
            (Some(128), "2001:db8::1", "2001:db8::1"),
            (None, "2001:db8::1", "2001:db8::1"),
            (Some(8), "192.0.2.7", "192.0.2.7"),
            (Some(64), "::ffff:192.0.2.7", "192.0.2.7"),
        ] {
            let prefix = Ipv6Prefix(length);
            let client: IpAddr = client.parse().expect("an address");
            assert_eq!(prefix.display_name(client), name);

            let (address, length) = name.split_once('/').unwrap_or((name, ""));
            let mut expected = address_identifier(address.parse().expect("an address"));
            expected.extend(length.parse::<u8>().ok());
            assert_eq!(prefix.identifier(client), expected, "{name}");
        }
    }

    /// Stored counts and the nodes of other versions find a counter by these bytes.
    #[test]
    fn the_identifier_of_each_attribute_is_fixed() {
        let (route, service, group) = (Uuid::from_u128(1), Uuid::from_u128(2), Uuid::from_u128(3));
        let mut fixture = ExchangeFixture::get("/a");
        let (route_id, service_id, client_ip) = (Some(route), Some(service), [10, 0, 0, 1].into());
        let exchange = Exchange { route_id, service_id, client_ip, path: b"/a", ..fixture.exchange() };
        for (limit_by, tag, bytes) in [
            (LimitBy::Route, b'r', &route.as_bytes()[..]),
            (LimitBy::Service, b'i', service.as_bytes()),
            (LimitBy::ServiceOrNone, b's', service.as_bytes()),
            (LimitBy::ConsumerGroup(Some(group)), b'g', group.as_bytes()),
            (LimitBy::Path("/a".into()), b't', b"/a"),
            (LimitBy::Address, b'a', &[10, 0, 0, 1]),
            (LimitBy::ConsumerGroup(None), b'a', &[10, 0, 0, 1]),
            (LimitBy::Username, b'a', &[10, 0, 0, 1]),
            (LimitBy::CustomId, b'a', &[10, 0, 0, 1]),
        ] {
            assert_eq!(limit_by.identifier_with(&exchange, Ipv6Prefix::default()).split_first(), Some((&tag, bytes)));
        }
    }
}
