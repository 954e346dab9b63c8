//! Which requests count together: those of one namespace that agree in one attribute, or in all of a compound.

use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use uuid::Uuid;

use crate::limiting::subject::{self, LimitBy, printable, tagged};

/// Selects the counters of a request.
pub(crate) struct SubjectSelector {
    /// The hash of the option `namespace`, or else the id of the instance.
    pub namespace: Uuid,
    /// Not empty.
    pub attributes: Vec<Attribute>,
}

/// One part of an identifier. A request that lacks it counts by its consumer's id where that is meant, else by its
/// address.
pub(crate) enum Attribute {
    Basic(LimitBy),
    Username,
    CustomId,
    Route,
    /// The group that the instance is scoped to.
    ConsumerGroup(Option<Uuid>),
    /// The service, for `service-protection`, which shares no counter with `rate-limiting-advanced`. All requests
    /// without a service count together.
    ProtectedService,
}

impl SubjectSelector {
    pub(crate) fn subject(&self, exchange: &Exchange<'_>) -> u64 {
        let hash = |bytes: &[u8]| exchange.counters.subject(self.namespace, Uuid::nil(), bytes);
        if let [attribute] = &self.attributes[..] {
            return hash(&attribute.bytes(exchange));
        }
        // Each part has its length before it, so that no two combinations have the same bytes.
        let mut compound = SmallVec::<[u8; 128]>::from_slice(b"+");
        for part in self.attributes.iter().map(|attribute| attribute.bytes(exchange)) {
            compound.extend_from_slice(&(part.len() as u32).to_le_bytes());
            compound.extend_from_slice(&part);
        }
        hash(&compound)
    }

    /// As `LimitBy::forward_only_subject`, for all attributes.
    pub(crate) fn forward_only_subject(&self, exchange: &mut Exchange<'_>) {
        for attribute in &self.attributes {
            if let Attribute::Basic(limit_by) = attribute {
                limit_by.forward_only_subject(exchange);
            }
        }
    }

    /// Returns the kind and the name of the request's subject, as `LimitBy::display_name` does.
    pub(crate) fn display_name(&self, exchange: &Exchange<'_>) -> (&'static str, String) {
        if let [attribute] = &self.attributes[..] {
            return attribute.display_name(exchange);
        }
        let parts = self.attributes.iter().map(|attribute| attribute.display_name(exchange));
        ("compound", parts.map(|(kind, name)| format!("{kind}={name}")).collect::<Vec<_>>().join(", "))
    }

    /// Returns the kinds of the attributes that identify the request's subject.
    pub(crate) fn kinds(&self, exchange: &Exchange<'_>) -> Vec<&'static str> {
        self.attributes.iter().map(|attribute| attribute.display_name(exchange).0).collect()
    }

    /// Sets the group that the instance is scoped to.
    pub(crate) fn set_consumer_group(&mut self, id: Uuid) {
        for attribute in &mut self.attributes {
            if let Attribute::ConsumerGroup(group) = attribute {
                *group = Some(id);
            }
        }
    }
}

impl Attribute {
    fn bytes(&self, exchange: &Exchange<'_>) -> subject::Identifier {
        match self.find(exchange) {
            Ok(AttributeValue::Id(kind, id)) => tagged(kind.tag, id.as_bytes()),
            Ok(AttributeValue::Text(kind, text)) => tagged(kind.tag, text),
            Err(limit_by) => limit_by.identifier(exchange),
        }
    }

    fn display_name(&self, exchange: &Exchange<'_>) -> (&'static str, String) {
        match self.find(exchange) {
            Ok(AttributeValue::Id(kind, id)) => (kind.name, id.to_string()),
            Ok(AttributeValue::Text(kind, text)) => (kind.name, printable(&String::from_utf8_lossy(text))),
            Err(limit_by) => limit_by.display_name(exchange),
        }
    }

    /// Returns the request's value, or else the attribute of `rate-limiting` that identifies the request.
    fn find<'a>(&'a self, exchange: &Exchange<'a>) -> Result<AttributeValue<'a>, &'a LimitBy> {
        static CONSUMER: LimitBy = LimitBy::Consumer;
        static ADDRESS: LimitBy = LimitBy::Address;
        let id =
            |tag, name, id: Option<Uuid>| id.map(|id| AttributeValue::Id(ValueKind { tag, name }, id)).ok_or(&ADDRESS);
        let text = |tag, text: Option<&'a [u8]>| {
            text.map(|text| AttributeValue::Text(ValueKind { tag, name: "consumer" }, text)).ok_or(&CONSUMER)
        };
        let consumer = exchange.consumer;
        match self {
            Self::Basic(limit_by) => Err(limit_by),
            Self::Username => text(b'n', consumer.and_then(|consumer| consumer.username.as_deref()).map(str::as_bytes)),
            Self::CustomId => {
                text(b'c', consumer.and_then(|consumer| Some(consumer.custom_id_header.as_ref()?.as_bytes())))
            }
            Self::Route => id(b'r', "route", exchange.route_id),
            Self::ConsumerGroup(group) => id(b'g', "consumer-group", *group),
            Self::ProtectedService => id(b's', "service", Some(exchange.service_id.unwrap_or_default())),
        }
    }
}

/// The value of an attribute that `LimitBy` does not have.
enum AttributeValue<'a> {
    Id(ValueKind, Uuid),
    Text(ValueKind, &'a [u8]),
}

struct ValueKind {
    /// First byte of the identifier; differs from those of `LimitBy`.
    tag: u8,
    /// As in `CounterName::limit_by`.
    name: &'static str,
}
