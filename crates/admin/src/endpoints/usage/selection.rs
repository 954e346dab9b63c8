//! The arguments of the endpoints for usage: whose counters they are about.

use std::net::{IpAddr, Ipv6Addr};

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use serde_json::Value;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::time;
use tidegate_base::clock::unix_s;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::syntax::path;
use tidegate_entity::validate::foreign_id;
use tidegate_limits::counter::consumption::Meter;
use tidegate_limits::counter::{AnyPeriod, Period};
use tidegate_plugins::bundled;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::customer_name::{self, AmbiguousName};
use crate::entities::AdminRequest;

/// The arguments that identify counters; at least one is required.
pub(crate) const IDENTIFIERS: [&str; 7] = ["consumer", "credential", "ip", "header", "path", "service", "route"];
/// The arguments that leave out some of these counters.
pub(crate) const FILTERS: [&str; 3] = ["plugin", "period", "unit"];
/// The arguments that the Admin API handles for every path.
const GENERAL: [&str; 3] = ["wait", "timeout_ms", "dry_run"];

/// The message of a response with status 400 or 404, or another response.
pub(super) enum ConsumptionError {
    Invalid(String),
    Missing(String),
    Failed(Box<Reply>),
}

/// The arguments in the query and the body of a request.
pub(super) struct ConsumptionArguments(pub Vec<(String, String)>);

/// A client, or without one a route or service, and the filters.
#[derive(Clone, Default)]
pub(super) struct ConsumptionSelection {
    pub consumer: Option<Uuid>,
    /// The argument `consumer` if no entity has that id or name: it may be the subject of an external user.
    pub user: Option<String>,
    /// The credential that was named, or else all credentials of the consumer.
    pub credentials: Vec<Uuid>,
    pub ip: Option<ClientIp>,
    pub headers: HeaderMap,
    /// The normalised path.
    pub path: Option<Vec<u8>>,
    /// Whether the path is that of an earlier request, and no argument.
    pub is_path_assumed: bool,
    pub service: Option<Uuid>,
    pub route: Option<Uuid>,
    /// The id of a plugin entity, or the name of a plugin.
    pub plugin: Option<String>,
    pub period: Option<AnyPeriod>,
    pub unit: Option<String>,
    /// Whether the counters that the client does not own are selected too.
    pub is_wide: bool,
}

/// The argument `ip`: an address, or an IPv6 network as limits with `ipv6_prefix` show it.
#[derive(Clone, Copy)]
pub(crate) struct ClientIp {
    pub address: IpAddr,
    pub prefix_length: Option<u8>,
}

impl ClientIp {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let Some((address, length)) = text.split_once('/') else {
            return Some(Self { address: text.parse().ok()?, prefix_length: None });
        };
        let length: u8 = length.parse().ok().filter(|length| *length < 128)?;
        let network = address.parse::<Ipv6Addr>().ok()?.to_bits() & !(u128::MAX >> length);
        Some(Self { address: Ipv6Addr::from_bits(network).into(), prefix_length: Some(length) })
    }

    /// Whether a counter of `address` is meant. A network selects only the counters of exactly that network, so that a
    /// reset does not reach a part of it, or more than it.
    fn selects(self, meter: &Meter) -> bool {
        let Some(length) = self.prefix_length else { return true };
        let network = format!("{}/{length}", self.address);
        meter.identifier.split([',', ' ', '=']).any(|part| part == network)
    }
}

impl ConsumptionError {
    pub(super) fn reply(self) -> Reply {
        match self {
            Self::Invalid(text) => reply::bad_request(&text),
            Self::Missing(text) => reply::message(StatusCode::NOT_FOUND, &text),
            Self::Failed(reply) => *reply,
        }
    }

    pub(super) fn unknown(argument: &str, key: &str) -> Self {
        Self::Missing(format!("{argument}: none has the id or name '{key}'"))
    }

    pub(super) fn without_configuration() -> Self {
        reply::message(StatusCode::SERVICE_UNAVAILABLE, "this node has no configuration: ask another").into()
    }
}

impl From<Reply> for ConsumptionError {
    fn from(reply: Reply) -> Self {
        Self::Failed(Box::new(reply))
    }
}

impl ConsumptionArguments {
    /// Rejects unknown and repeated arguments, because a correction would otherwise apply to other counters than were
    /// meant. `consumer` is from the path, and `extra` names the further arguments of the endpoint.
    pub(super) fn new(
        ledger: &Ledger,
        request: AdminRequest<'_>,
        consumer: Option<&str>,
        extra: &[&str],
    ) -> Result<Self, ConsumptionError> {
        // As in all paths, a username takes precedence over a `custom_id`.
        let addressed = |key: &str| ledger.read(|catalog| find_named(Kind::CONSUMERS, key, &Draft::new(catalog, 0)));
        let consumer = consumer.map(|key| addressed(key).map_or_else(|| key.to_owned(), |id| id.to_string()));
        let mut pairs = request.query.pairs().to_vec();
        pairs.retain(|(name, _)| !GENERAL.contains(&name.as_str()));
        pairs.extend(consumer.map(|consumer| ("consumer".to_owned(), consumer)));
        for (name, value) in request.body.into_doc() {
            let values = if let Value::Array(values) = value { values } else { vec![value] };
            for value in values {
                match value {
                    Value::String(text) => pairs.push((name.clone(), text)),
                    Value::Number(number) => pairs.push((name.clone(), number.to_string())),
                    _ => return Err(ConsumptionError::Invalid(format!("{name}: expected a string or a number"))),
                }
            }
        }
        let arguments = Self(pairs);
        let known = [&IDENTIFIERS[..], &FILTERS, extra].concat();
        if let Some((name, _)) = arguments.0.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            return Err(ConsumptionError::Invalid(format!("unknown argument '{name}': use {}", known.join(", "))));
        }
        if let Some(name) = known.iter().find(|name| **name != "header" && arguments.all(name).count() > 1) {
            return Err(ConsumptionError::Invalid(format!("{name}: give it only once")));
        }
        Ok(arguments)
    }

    pub(super) fn first(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Returns `ConsumptionSelection::user`.
    pub(super) fn user(&self, ledger: &Ledger) -> Option<String> {
        ledger.read(|catalog| self.select(&Draft::new(catalog, unix_s()))).ok()?.user
    }

    /// Looks up the entities that the arguments name.
    pub(super) fn select(&self, draft: &Draft<'_>) -> Result<ConsumptionSelection, ConsumptionError> {
        if !IDENTIFIERS.iter().any(|name| self.first(name).is_some()) {
            return Err(ConsumptionError::Invalid(format!("name at least one of: {}", IDENTIFIERS.join(", "))));
        }
        let entity = |kind: Kind, name: &str| {
            self.first(name)
                .map(|key| find_named(kind, key, draft).ok_or_else(|| ConsumptionError::unknown(name, key)))
                .transpose()
        };
        let invalid_ip = |text: &str| {
            ConsumptionError::Invalid(format!(
                "ip: '{text}' is not an IP address, or an IPv6 network such as 2001:db8::/64"
            ))
        };
        let key = self.first("consumer");
        let consumer =
            key.map(|key| customer_name::find(draft, key)).transpose().map_err(AmbiguousName::reply)?.flatten();
        let user = key.filter(|_| consumer.is_none());
        if let Some(unknown) = user.filter(|_| self.first("credential").is_some()) {
            return Err(ConsumptionError::unknown("consumer", unknown));
        }
        let (consumer, credentials) = self.identity(consumer, draft)?;
        let plugin = match self.first("plugin") {
            Some(name) if is_plugin_name(name, draft) => Some(name.to_owned()),
            _ => entity(Kind::PLUGINS, "plugin")?.map(|id| id.to_string()),
        };
        Ok(ConsumptionSelection {
            consumer,
            user: user.map(str::to_owned),
            credentials,
            ip: self.first("ip").map(|text| ClientIp::parse(text).ok_or_else(|| invalid_ip(text))).transpose()?,
            headers: self.all("header").map(header).collect::<Result<_, _>>()?,
            path: self.first("path").map(|text| path::normalise(text.as_bytes()).into_owned()),
            is_path_assumed: false,
            service: entity(Kind::SERVICES, "service")?,
            route: entity(Kind::ROUTES, "route")?,
            plugin,
            period: self.first("period").map(period).transpose()?,
            unit: self.first("unit").map(str::to_owned),
            is_wide: false,
        })
    }

    /// Returns the consumer and the credentials of the client. A credential without an entity, such as one of LDAP, has
    /// no consumer.
    fn identity(
        &self,
        consumer: Option<Uuid>,
        draft: &Draft<'_>,
    ) -> Result<(Option<Uuid>, Vec<Uuid>), ConsumptionError> {
        let mut kinds = credential_kinds();
        let Some(text) = self.first("credential") else {
            let entities =
                kinds.flat_map(|kind| consumer.map_or(Vec::new(), |id| draft.children(kind, "consumer", id)));
            return Ok((consumer, entities.map(|entity| entity.id()).collect()));
        };
        // The text is not repeated, because it may be a key.
        let id: Uuid = text
            .parse()
            .map_err(|_| ConsumptionError::Invalid("credential: expected the id of a credential".into()))?;
        let owner = kinds.find_map(|kind| foreign_id(draft.get(kind, id)?.doc().get("consumer")?));
        if consumer.is_some() && owner.is_some() && consumer != owner {
            return Err(ConsumptionError::Invalid(format!("credential: {id} belongs to another consumer")));
        }
        Ok((consumer.or(owner), vec![id]))
    }
}

impl ConsumptionSelection {
    /// Whether a counter belongs to the selected client.
    ///
    /// The counter of a whole route or service does not belong to any of its clients.
    pub(super) fn owns(&self, meter: &Meter) -> bool {
        let limit_by = &meter.limit_by;
        let has = |attribute: &str| self.has(attribute, meter);
        let is_of_client = |attribute: &&str| !["service", "route"].contains(attribute);
        if limit_by.iter().any(is_of_client) {
            return limit_by.iter().copied().filter(is_of_client).all(has);
        }
        !IDENTIFIERS.into_iter().filter(is_of_client).any(has) && limit_by.iter().copied().any(has)
    }

    /// Returns an attribute of the client that selects a counter, and that the arguments do not give. The
    /// anonymous consumer, for `is_guest`, follows from the route.
    pub(super) fn lack(&self, meter: &Meter, is_guest: bool) -> Option<&'static str> {
        let is_needed = |it: &&str| {
            if is_guest { ["ip", "header", "path"].contains(it) } else { !["service", "route"].contains(it) }
        };
        meter.limit_by.iter().copied().filter(is_needed).find(|attribute| !self.has(attribute, meter))
    }

    fn has(&self, attribute: &str, meter: &Meter) -> bool {
        match attribute {
            "credential" => !self.credentials.is_empty(),
            "ip" => self.ip.is_some_and(|ip| ip.selects(meter)),
            "header" => !self.headers.is_empty(),
            "path" => self.path.is_some(),
            "service" => self.service.is_some(),
            "route" => self.route.is_some(),
            // The other attributes, such as a consumer's group, follow from the consumer.
            _ => self.consumer.is_some(),
        }
    }
}

pub(crate) fn credential_kinds() -> impl Iterator<Item = Kind> {
    bundled::PLUGINS.iter().filter_map(|plugin| Some(plugin.credentials?.kind))
}

/// Parses a period in the form in which responses show it, or with another spelling of its length.
pub(super) fn period(text: &str) -> Result<AnyPeriod, ConsumptionError> {
    let of_length = |suffix: &str, period: fn(u64) -> Option<AnyPeriod>| {
        period(time::count(text.strip_suffix(suffix)?, time::SECOND)?)
    };
    let calendar = Period::ALL.into_iter().find(|period| period.name() == text).map(AnyPeriod::from);
    let calendar = calendar.or((text == "week").then_some(AnyPeriod::WEEK));
    let period = calendar.or(of_length("", AnyPeriod::fixed)).or(of_length(" sliding", AnyPeriod::sliding));
    period.ok_or_else(|| {
        let names = Period::ALL.map(Period::name).join(", ");
        ConsumptionError::Invalid(format!(
            "period: '{text}' is not one of {names}, week, or a length such as '30s' or '30s sliding'"
        ))
    })
}

/// Parses `NAME:VALUE`. The error does not repeat the value, which may be a key.
fn header(line: &str) -> Result<(HeaderName, HeaderValue), ConsumptionError> {
    let parsed = line
        .split_once(':')
        .and_then(|(name, value)| Some((HeaderName::try_from(name.trim()).ok()?, utf8_value(value.trim()).ok()?)));
    parsed.ok_or_else(|| ConsumptionError::Invalid("header: expected NAME:VALUE, as in X-Tenant:acme".into()))
}

/// Looks `key` up as an id, and then as a name, because a name can be a UUID too. Returns the id of the entity.
pub(super) fn find_named(kind: Kind, key: &str, draft: &Draft<'_>) -> Option<Uuid> {
    let by_id = key.parse().ok().and_then(|id| draft.get(kind, id));
    by_id.or_else(|| draft.by_key(kind, kind.endpoint_key?, key)).map(|entity| entity.id())
}

/// Whether a key is the name of a plugin, with or without a label. An `instance_name` can look like a labelled name, and
/// then selects its instance.
fn is_plugin_name(key: &str, draft: &Draft<'_>) -> bool {
    bundled::definition(key)
        .is_some_and(|plugin| plugin.declaration.name == key || find_named(Kind::PLUGINS, key, draft).is_none())
}
