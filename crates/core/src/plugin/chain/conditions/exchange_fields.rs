//! Reads the fields of conditions from an exchange, with the edits of earlier plugins.

use std::net::IpAddr;

use http::header::CONNECTION;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use tidegate_entity::syntax::condition::value::ConditionValue::{self, Int, Null, Text};
use uuid::Uuid;

use crate::http1::fields::members;
use crate::http1::header_name::{bloom_bit, is_alias};
use crate::plugin::Exchange;
use crate::plugin::directory::groups::ClaimedGroups;
use crate::plugin::values::parameter::arguments;

/// The cost of looking at one header, or at one byte of a list that is split, in the units of `ConditionBudget`.
const SCAN_COST: usize = 30;

/// Returns a member of `kong.ctx.shared`. A function, because the crate that runs Lua depends on this one.
pub type SharedReader = fn(&Exchange<'_>, &str, &ConditionBudget) -> Result<ConditionValue<'static>, Undecided>;

pub(super) struct ExchangeFields<'e, 'a> {
    pub(super) exchange: &'e Exchange<'a>,
    pub(super) read_shared: SharedReader,
}

impl FieldSource for ExchangeFields<'_, '_> {
    fn value(&self, field: &ConditionField, budget: &ConditionBudget) -> Result<ConditionValue<'_>, Undecided> {
        match field {
            ConditionField::Path => Ok(Text(self.exchange.path.into())),
            ConditionField::SourceIp => Ok(ConditionValue::Address(self.exchange.client_ip.to_canonical())),
            _ => self.other_value(field, budget),
        }
    }

    fn is_withheld(&self, header: &str) -> bool {
        let is_listed =
            self.exchange.request.fields().values(&CONNECTION).flat_map(members).any(|it| is_alias(it, header));
        // Clients must list these two, and the proxy passes on what they ask for.
        is_listed && !matches!(header, "upgrade" | "te")
    }
}

impl<'e> ExchangeFields<'e, '_> {
    /// Not inlined, so that the two most frequent fields do not pay for its stack frame.
    #[inline(never)]
    fn other_value(&self, field: &ConditionField, budget: &ConditionBudget) -> Result<ConditionValue<'e>, Undecided> {
        let exchange = self.exchange;
        let details = exchange.details;
        let address = |ip: IpAddr| ConditionValue::Address(ip.to_canonical());
        Ok(match field {
            ConditionField::Method => ConditionValue::text(exchange.method().as_str()),
            ConditionField::Host => ConditionValue::text(details.host().trim_end_matches('.').to_owned()),
            ConditionField::Header(name) | ConditionField::HeaderList(name) => self.header(name, budget)?,
            ConditionField::Query(name) | ConditionField::QueryList(name) => self.argument(name, budget)?,
            ConditionField::Protocol => ConditionValue::text(details.forwarded_scheme()),
            ConditionField::Sni => details.server_name().map_or(Null, ConditionValue::text),
            ConditionField::SourcePort => Int(details.peer_port().into()),
            ConditionField::DestinationIp => details.local_ip().map_or(Null, address),
            ConditionField::DestinationPort => Int(details.external_port().into()),
            ConditionField::Route(member) => member.of(details.route().map(AsRef::as_ref)),
            ConditionField::Service(member) => member.of(details.service().map(AsRef::as_ref)),
            ConditionField::Consumer(member) => member.of(exchange.consumer.map(|consumer| &*consumer.entity)),
            ConditionField::Credential(member) => {
                member.of(exchange.credential.and_then(|it| exchange.directory.credential_entity(it.id)))
            }
            ConditionField::GroupNames => {
                ConditionValue::list_or_null(self.groups().map(|(name, _)| ConditionValue::text(&**name)))
            }
            ConditionField::GroupIds => {
                ConditionValue::list_or_null(self.groups().map(|(_, id)| ConditionValue::text(id.to_string())))
            }
            ConditionField::Shared(key) => (self.read_shared)(exchange, key, budget)?,
            _ => return Err(Undecided::Unknown),
        })
    }

    /// Returns the values of a header in all spellings that servers take for the same.
    fn header(&self, name: &str, budget: &ConditionBudget) -> Result<ConditionValue<'e>, Undecided> {
        let request = self.exchange.request;
        let edits = &self.exchange.request_edits.headers;
        // `is_withheld` reads the options next.
        let option_bytes: usize = request.fields().values(&CONNECTION).map(<[u8]>::len).sum();
        budget.spend(SCAN_COST * (request.fields().count() + option_bytes))?;

        let mut values = Vec::new();
        match request.target.authority() {
            // The host in the target, such as the `:authority` of HTTP/2, takes the place of the header.
            Some(host) if name == "host" && !edits.replaces_spelled(b"host", bloom_bit(b"host")) => {
                values.push(&host[..])
            }
            _ => {
                let named = request.fields().lines().filter(|line| is_alias(line.name, name));
                values.extend(named.filter(|it| !edits.replaces_spelled(it.name, it.bloom_bit)).map(|it| it.value));
            }
        }
        values.extend(edits.lines().filter(|(other, _)| is_alias(other, name)).map(|(_, value)| value.as_bytes()));
        Ok(ConditionValue::list_or_null(values.into_iter().map(|value| Text(value.into()))))
    }

    /// Returns the values of a query argument. One without `=` has the empty text.
    fn argument(&self, name: &str, budget: &ConditionBudget) -> Result<ConditionValue<'e>, Undecided> {
        let query = self.exchange.query();
        budget.spend(SCAN_COST * query.len())?;
        let named = arguments(query).filter(|(other, _)| **other == *name.as_bytes());
        Ok(ConditionValue::list_or_null(named.map(|(_, value)| Text(value.unwrap_or_default()))))
    }

    /// Returns the consumer groups of the consumer, and then the others that a token names.
    fn groups(&self) -> impl Iterator<Item = &'e (Box<str>, Uuid)> {
        let exchange = self.exchange;
        let own = exchange.consumer.and_then(|consumer| exchange.directory.groups.all_groups.get(&consumer.id));
        let own = own.map(|groups| groups.consumer_groups()).unwrap_or_default();
        let claimed = exchange.extensions.find::<ClaimedGroups>().map(|groups| groups.names().consumer_groups());
        own.iter().chain(claimed.into_iter().flatten().filter(move |group| own.binary_search(group).is_err()))
    }
}
