//! Which calls a limit applies to, and what it counts of them.

use std::net::IpAddr;

use http::{HeaderName, HeaderValue};
use ipnet::IpNet;
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::{ClaimedGroups, GroupList};
use tidegate_core::plugin::limit_headers::room::LimitLabel;
use tidegate_core::traffic::models::TokenCounts;
use tidegate_counters::counter::AnyLimit;
use tidegate_entity::syntax::path_readings::other_readings;
use tidegate_plugin_kit::decode::header_config::header_name;
use tidegate_plugin_kit::limiting::subject::{Ipv6Prefix, LimitBy, printable};
use uuid::Uuid;

use crate::model::name::ModelName;

/// The option `tokens_count_strategy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) enum Measure {
    #[default]
    #[serde(rename = "total_tokens")]
    Total,
    #[serde(rename = "prompt_tokens")]
    Prompt,
    #[serde(rename = "completion_tokens")]
    Completion,
    /// Counted in millionths.
    #[serde(rename = "cost")]
    Cost,
}

/// An element of `policies` or of `llm_providers`.
pub(crate) struct Policy {
    /// The name in headers and messages.
    pub label: String,
    /// All must hold. Without any, the policy is for the calls to which no other applies.
    pub conditions: Vec<Condition>,
    /// Whether this is an element of `llm_providers`.
    pub is_of_provider: bool,
    pub limits: Vec<PolicyLimit>,
}

pub(crate) struct PolicyLimit {
    /// With the namespace, selects the counters.
    pub id: Uuid,
    pub measure: Measure,
    pub limit: AnyLimit,
    /// The end of the names of its headers, such as `minute-openai`.
    pub suffix: String,
    /// `None` if clients get no headers.
    pub label: Option<LimitLabel>,
}

/// An element of `match`.
#[derive(Deserialize)]
pub(crate) struct ConditionConfig {
    #[serde(rename = "type")]
    pub kind: String,
    pub key: Option<String>,
    pub values: Option<Vec<String>>,
    pub partition_by: Option<bool>,
}

pub(crate) struct Condition {
    pub property: Property,
    /// Empty: any value.
    pub values: Vec<String>,
    /// Whether each value has its own counters.
    pub is_partition: bool,
    /// For `Property::Model`, the normal form of each value.
    models: Vec<ModelName>,
    ipv6_prefix: Ipv6Prefix,
}

#[derive(PartialEq, Eq)]
pub(crate) enum Property {
    ConsumerId,
    Username,
    CustomId,
    /// With whether `values` are names, and not ids.
    ConsumerGroup(bool),
    Header(HeaderName),
    /// With `values` as networks.
    Address(Vec<IpNet>),
    Path,
    Model,
    Provider,
}

/// The names of the model that a client has asked for.
#[derive(Clone, Copy)]
pub(crate) struct CallNames<'a> {
    pub provider: &'a str,
    pub model: &'a str,
    /// The model's own name, if `model` is its alias. Clients can ask for either, so policies match both.
    pub aliased: Option<&'a str>,
}

/// The values that select the counters of a policy, each with its condition.
pub(crate) type Partition<'p> = SmallVec<[(&'p Condition, Vec<u8>); 2]>;

impl Measure {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Total => "total_tokens",
            Self::Prompt => "prompt_tokens",
            Self::Completion => "completion_tokens",
            Self::Cost => "cost_millionths",
        }
    }

    /// Returns the amount of a call with these tokens and this cost.
    pub(crate) fn of(self, tokens: TokenCounts, millionths: f64) -> u64 {
        match self {
            Self::Total => tokens.total(),
            Self::Prompt => tokens.prompt,
            Self::Completion => tokens.completion,
            // The margin keeps a rounding error from adding a whole unit.
            Self::Cost => (millionths - 1e-6).ceil() as u64,
        }
    }

    /// Returns an amount in the unit of the config.
    pub(crate) fn shown(self, amount: u64) -> f64 {
        if self == Self::Cost { amount as f64 / 1e6 } else { amount as f64 }
    }
}

impl Policy {
    /// Returns `None` unless all conditions hold.
    pub(crate) fn partition(&self, exchange: &Exchange<'_>, names: CallNames<'_>) -> Option<Partition<'_>> {
        let mut partition = Partition::new();
        for condition in &self.conditions {
            let value = condition.value(exchange, names)?;
            partition.extend(condition.is_partition.then_some((condition, value)));
        }
        Some(partition)
    }

    /// Whether the policy would apply to a call if that were for the right model.
    pub(crate) fn depends_on_model(&self, exchange: &Exchange<'_>, names: CallNames<'_>) -> bool {
        let is_model = |condition: &Condition| condition.property == Property::Model;
        self.conditions.iter().any(is_model)
            && self.conditions.iter().all(|it| is_model(it) || it.value(exchange, names).is_some())
    }

    /// Returns the values that the policy lists for the model or the provider.
    pub(crate) fn listed(&self, property: &Property) -> &[String] {
        self.conditions.iter().find(|it| it.property == *property).map_or(&[], |condition| &condition.values)
    }
}

impl Condition {
    pub(crate) fn new(config: ConditionConfig, ipv6_prefix: Ipv6Prefix) -> Result<Self, String> {
        let values = config.values.unwrap_or_default();
        let network = |text: &String| {
            let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
            network.map_err(|_| format!("'{text}' is neither an address nor a network"))
        };
        let has_ids = values.iter().all(|value| Uuid::try_parse(value).is_ok());
        let property = match (config.kind.as_str(), config.key.as_deref()) {
            ("consumer", None) if has_ids => Property::ConsumerId,
            ("consumer", Some("id")) => Property::ConsumerId,
            ("consumer", None | Some("username")) => Property::Username,
            ("consumer", Some("custom_id")) => Property::CustomId,
            ("consumer", Some(key)) => {
                return Err(format!("the key of a consumer is id, username or custom_id, not '{key}'"));
            }
            ("consumer_group", key @ (None | Some("id" | "name"))) => {
                Property::ConsumerGroup(key.map_or(!has_ids, |key| key == "name"))
            }
            ("consumer_group", Some(key)) => {
                return Err(format!("the key of a consumer_group is id or name, not '{key}'"));
            }
            ("header", key) => Property::Header(header_name(key.ok_or("the type header needs its name as the key")?)?),
            ("ip", _) => Property::Address(values.iter().map(network).collect::<Result<_, _>>()?),
            ("path", _) => Property::Path,
            ("model", _) => Property::Model,
            _ => Property::Provider,
        };
        let models = values.iter().filter(|_| property == Property::Model).map(|it| ModelName::new(it)).collect();
        Ok(Self { property, values, models, ipv6_prefix, is_partition: config.partition_by == Some(true) })
    }

    /// Returns the value of a call; `None` if it has none, or none of the listed ones.
    fn value(&self, exchange: &Exchange<'_>, names: CallNames<'_>) -> Option<Vec<u8>> {
        let is_listed = |value: &[u8]| self.values.is_empty() || self.values.iter().any(|it| it.as_bytes() == value);
        let consumer = exchange.consumer;
        let address = exchange.client_ip.to_canonical();
        let value = match &self.property {
            Property::ConsumerId => consumer?.id_header.as_bytes(),
            Property::Username => consumer?.username.as_deref()?.as_bytes(),
            Property::CustomId => consumer?.custom_id_header.as_ref()?.as_bytes(),
            Property::ConsumerGroup(has_names) => {
                let own = consumer.and_then(|consumer| exchange.directory.groups.find(consumer.id, true));
                let claimed = exchange.extensions.find::<ClaimedGroups>().map(ClaimedGroups::names);
                let mut groups = own.into_iter().chain(claimed).flat_map(GroupList::consumer_groups);
                let key = |(name, id): &&(Box<str>, Uuid)| if *has_names { name.to_string() } else { id.to_string() };
                return groups.find(|group| is_listed(key(group).as_bytes())).map(|(_, id)| id.to_string().into());
            }
            Property::Header(name) => {
                return exchange
                    .header_values(name)
                    .map(HeaderValue::as_bytes)
                    .find(|it| is_listed(it))
                    .map(<[u8]>::to_vec);
            }
            Property::Address(networks) => {
                let is_listed = networks.is_empty() || networks.iter().any(|network| network.contains(&address));
                return is_listed.then(|| self.ipv6_prefix.display_name(address).into());
            }
            // The plainest reading first, so that all spellings of a path share its counters.
            Property::Path => {
                let readings = other_readings(exchange.path).into_iter().rev();
                return readings.chain([exchange.path.to_vec()]).find(|path| is_listed(path));
            }
            Property::Model => {
                let mut names = [names.model].into_iter().chain(names.aliased).map(ModelName::new);
                if self.values.is_empty() {
                    return names.next().map(ModelName::into_bytes);
                }
                // All spellings count under the listed one.
                let position = names.find_map(|name| {
                    let listed = || self.models.iter();
                    listed().position(|it| *it == name).or_else(|| listed().position(|it| it.overlaps(&name)))
                });
                self.values.get(position?)?.as_bytes()
            }
            Property::Provider => names.provider.as_bytes(),
        };
        is_listed(value).then(|| value.to_vec())
    }

    /// Returns the kind of a value that identifies a client, and the value as far as it may be shown.
    pub(crate) fn display_name(&self, value: &[u8], exchange: &Exchange<'_>) -> (Option<&'static str>, String) {
        let text = || printable(&String::from_utf8_lossy(value));
        match &self.property {
            Property::ConsumerId | Property::Username | Property::CustomId => {
                (Some("consumer"), LimitBy::Consumer.display_name_with(exchange, self.ipv6_prefix).1)
            }
            Property::Header(name) => {
                (Some("header"), LimitBy::Header(name.clone()).display_name_with(exchange, self.ipv6_prefix).1)
            }
            Property::ConsumerGroup(_) => (Some("consumer-group"), text()),
            Property::Address(_) => (Some("ip"), text()),
            Property::Path => (Some("path"), text()),
            Property::Model | Property::Provider => (None, text()),
        }
    }
}
