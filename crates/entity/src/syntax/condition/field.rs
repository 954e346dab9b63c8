//! The fields that a condition can read, and their names.

use std::fmt;

use crate::syntax::condition::value::ConditionValue;

/// A property of a request, or of the entities that it has met.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ConditionField {
    Method,
    /// In lower case, without the port.
    Host,
    /// The normalised path. `http.path_segments` is computed from it.
    Path,
    /// One value of a header. The name is in lower case, with underscores in place of hyphens.
    Header(Box<str>),
    HeaderList(Box<str>),
    /// One value of a query argument.
    Query(Box<str>),
    QueryList(Box<str>),
    Protocol,
    Sni,
    SourceIp,
    SourcePort,
    DestinationIp,
    DestinationPort,
    Route(EntityMember),
    Service(EntityMember),
    Consumer(EntityMember),
    Credential(EntityMember),
    GroupNames,
    GroupIds,
    /// A member of `kong.ctx.shared`.
    Shared(Box<str>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum EntityMember {
    Id,
    /// The `name`, or else the `username`.
    Name,
    CustomId,
    Tags,
}

/// The fields with a fixed name.
pub(super) static NAMED: [(&str, ConditionField); 23] = [
    ("http.method", ConditionField::Method),
    ("http.host", ConditionField::Host),
    ("http.path", ConditionField::Path),
    ("net.protocol", ConditionField::Protocol),
    ("net.tls.sni", ConditionField::Sni),
    ("net.src.ip", ConditionField::SourceIp),
    ("net.src.port", ConditionField::SourcePort),
    ("net.dst.ip", ConditionField::DestinationIp),
    ("net.dst.port", ConditionField::DestinationPort),
    ("route.id", ConditionField::Route(EntityMember::Id)),
    ("route.name", ConditionField::Route(EntityMember::Name)),
    ("route.tags", ConditionField::Route(EntityMember::Tags)),
    ("service.id", ConditionField::Service(EntityMember::Id)),
    ("service.name", ConditionField::Service(EntityMember::Name)),
    ("service.tags", ConditionField::Service(EntityMember::Tags)),
    ("consumer.id", ConditionField::Consumer(EntityMember::Id)),
    ("consumer.username", ConditionField::Consumer(EntityMember::Name)),
    ("consumer.custom_id", ConditionField::Consumer(EntityMember::CustomId)),
    ("consumer.tags", ConditionField::Consumer(EntityMember::Tags)),
    ("consumer_group.names", ConditionField::GroupNames),
    ("consumer_group.ids", ConditionField::GroupIds),
    ("credential.name", ConditionField::Credential(EntityMember::Name)),
    ("credential.tags", ConditionField::Credential(EntityMember::Tags)),
];

/// Returns the field for one key of a map.
pub(super) type FieldOfKey = fn(&str) -> ConditionField;

/// The maps, of which each key is a field.
pub(super) static MAPS: [(&str, FieldOfKey); 5] = [
    ("http.headers", |name| ConditionField::Header(header_key(name))),
    ("http.headers_list", |name| ConditionField::HeaderList(header_key(name))),
    ("http.queries", |name| ConditionField::Query(name.into())),
    ("http.queries_list", |name| ConditionField::QueryList(name.into())),
    ("kong.ctx.shared", |name| ConditionField::Shared(name.into())),
];

impl ConditionField {
    /// Whether the value is the same for all requests of a route.
    pub fn is_of_route(&self) -> bool {
        matches!(self, Self::Route(_) | Self::Service(_))
    }

    /// Whether the field is null until a login has identified the client.
    pub fn is_of_login(&self) -> bool {
        matches!(self, Self::Consumer(_) | Self::Credential(_) | Self::GroupNames | Self::GroupIds)
    }

    pub(super) fn is_list(&self) -> bool {
        match self {
            Self::Route(member) | Self::Service(member) | Self::Consumer(member) | Self::Credential(member) => {
                *member == EntityMember::Tags
            }
            other => matches!(other, Self::HeaderList(_) | Self::QueryList(_) | Self::GroupNames | Self::GroupIds),
        }
    }
}

impl fmt::Display for ConditionField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Header(key) | Self::HeaderList(key) | Self::Query(key) | Self::QueryList(key) | Self::Shared(key)) =
            self
        else {
            return f.write_str(NAMED.iter().find(|(_, field)| field == self).map_or("", |(name, _)| name));
        };
        let map = MAPS.iter().find(|(_, field_of)| field_of(key) == *self).map_or("", |(name, _)| name);
        if key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            write!(f, "{map}.{key}")
        } else {
            write!(f, "{map}[{}]", ConditionValue::text(&**key))
        }
    }
}

fn header_key(name: &str) -> Box<str> {
    name.to_ascii_lowercase().replace('-', "_").into()
}
