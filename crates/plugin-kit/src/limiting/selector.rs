//! Which requests count together: those of one namespace that agree in one attribute, or in all of a compound.

use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use uuid::Uuid;

use crate::limiting::subject::{Ipv6Prefix, LimitBy};

/// Selects the counters of a request.
pub struct CounterSelector {
    /// The hash of the option `namespace`, or else the id of the instance.
    pub namespace: Uuid,
    /// Not empty.
    pub attributes: Vec<LimitBy>,
    pub ipv6_prefix: Ipv6Prefix,
}

impl CounterSelector {
    pub fn subject(&self, exchange: &Exchange<'_>) -> u64 {
        let hash = |bytes: &[u8]| exchange.counters.subject(self.namespace, Uuid::nil(), bytes);
        if let [attribute] = &self.attributes[..] {
            return hash(&attribute.identifier_with(exchange, self.ipv6_prefix));
        }
        // Each part has its length before it, so that no two combinations have the same bytes.
        let mut compound = SmallVec::<[u8; 128]>::from_slice(b"+");
        for part in self.attributes.iter().map(|attribute| attribute.identifier_with(exchange, self.ipv6_prefix)) {
            compound.extend_from_slice(&(part.len() as u32).to_le_bytes());
            compound.extend_from_slice(&part);
        }
        hash(&compound)
    }

    /// As `LimitBy::forward_only_subject`, for all attributes.
    pub fn forward_only_subject(&self, exchange: &mut Exchange<'_>) {
        self.attributes.iter().for_each(|attribute| attribute.forward_only_subject(exchange));
    }

    /// Returns the kind and the name of the request's subject, as `LimitBy::display_name_with` does.
    pub fn display_name(&self, exchange: &Exchange<'_>) -> (&'static str, String) {
        if let [attribute] = &self.attributes[..] {
            return attribute.display_name_with(exchange, self.ipv6_prefix);
        }
        let parts = self.attributes.iter().map(|attribute| attribute.display_name_with(exchange, self.ipv6_prefix));
        ("compound", parts.map(|(kind, name)| format!("{kind}={name}")).collect::<Vec<_>>().join(", "))
    }

    /// Returns the kinds of the attributes that identify the request's subject.
    pub fn kinds(&self, exchange: &Exchange<'_>) -> Vec<&'static str> {
        self.attributes.iter().map(|attribute| attribute.display_name_with(exchange, self.ipv6_prefix).0).collect()
    }

    /// Sets the group that the instance is scoped to.
    pub fn set_consumer_group(&mut self, id: Uuid) {
        for attribute in &mut self.attributes {
            if let LimitBy::ConsumerGroup(group) = attribute {
                *group = Some(id);
            }
        }
    }
}
