//! The plugin `concurrency-limiting`: limits the number of requests that a subject, such as a consumer, may have in
//! progress. Kong has no such plugin.
//!
//! The slot of a request is stored in the extensions of its exchange, which the proxy drops when the exchange ends.
//! The slots belong to the node and not to the instance, so they remain when the configuration changes.

use std::borrow::Cow;
use std::slice;
use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::plugin::exchange::body_demand::{BodyDemand, BodyPurpose};
use tidegate_core::plugin::limit_headers::room::{LimitLabel, LimitRoom};
use tidegate_core::plugin::limit_headers::state::LimitRefusal;
use tidegate_core::plugin::limit_reports::{report, report_refusal};
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Step};
use tidegate_counters::counter::Consistency;
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::verdict::LimitRule;
use tidegate_counters::in_flight::{HeldSlot, SlotLimit};
use tidegate_entity::Entity;
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema, format};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts};
use tidegate_plugin_kit::limiting::facts::{
    COUNTED_HEADER, IPV6_PREFIX_RULE, looser_policy, other_subject, subject, summary,
};
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::shares_requests as is_shared;
use tidegate_plugin_kit::decode::header_config;
use tidegate_plugin_kit::fields::flag;
use tidegate_plugin_kit::limiting::subject::{IPV6_PREFIX_FIELD, Ipv6Prefix, LimitBy};
use tidegate_plugin_kit::steps::{refuse, wait_then};

/// The definition of `concurrency-limiting`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `concurrency-limiting`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "parallel simultaneous in flight connections bulkhead overload throttle throttling queue",
    main_fields: &["limit", "limit_by", "policy", "queue_size"],
    reach: Reach::OwnRequests,
    secrets: COUNTED_HEADER,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |config| {
            let amounts = [format!("{} at once", config["limit"])];
            summary(&amounts, &subject(config, "consumer"), CountSharing::ByPolicy.consistency(config))
        },
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Maximum("limit"),
            FieldRule::Custom(&["limit_by", "header_name"], other_subject),
            FieldRule::Custom(&["policy"], looser_policy),
            IPV6_PREFIX_RULE,
            FieldRule::Harmless(&["queue_*", "error_*", "hide_client_headers"]),
        ],
    }),
    counting: Some(Counting::BY_INSTANCE),
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "concurrency-limiting",
    // After the rate limits, so that a request which they refuse does not wait; before the plugins that call servers.
    priority: 890,
    config: RecordSchema::of(&[
        Field::integer("limit").required().checks(&[Check::Between(1, 1_000_000)]),
        Field::string("limit_by").required().default(Literal::Str("consumer")).checks(&[Check::OneOf(&[
            "consumer",
            "credential",
            "ip",
            "header",
            "route",
            "service",
        ])]),
        Field::string("header_name").checks(&[Check::Format(&format::HEADER_NAME)]),
        Field::string("policy")
            .required()
            .default(Literal::Str("local"))
            .checks(&[Check::OneOf(&["local", "cluster"])]),
        Field::integer("queue_size").required().default(Literal::Int(0)).checks(&[Check::Between(0, 100_000)]),
        Field::integer("queue_timeout").required().default(Literal::Int(5_000)).checks(&[Check::Between(1, 600_000)]),
        flag("hide_client_headers", false).required(),
        Field::integer("error_code").required().default(Literal::Int(429)).checks(&[Check::Between(400, 599)]),
        Field::string("error_message").required().default(Literal::Str("Too many requests in progress")),
        IPV6_PREFIX_FIELD,
    ]),
    rules: &[DocumentRule::when(
        "config.limit_by",
        FieldMatch::Eq("header"),
        "config.header_name",
        FieldMatch::Required,
    )],
    ..PluginDeclaration::EMPTY
};

static NAMES: [StaticHeaderName; 2] = [header_name!("x-concurrency-limit"), header_name!("x-concurrency-remaining")];

#[derive(Deserialize)]
struct Config {
    limit: u32,
    limit_by: String,
    #[serde(default)]
    ipv6_prefix: Ipv6Prefix,
    header_name: Option<String>,
    queue_size: usize,
    queue_timeout: u64,
    hide_client_headers: bool,
    error_code: u16,
    error_message: String,
}

/// An instance of the plugin.
struct ConcurrencyLimiting {
    /// Id of the plugin entity. Each entity has slots of its own.
    id: Uuid,
    limit_by: LimitBy,
    ipv6_prefix: Ipv6Prefix,
    slots: Slots,
}

/// How a request gets a slot, and what its client receives.
#[derive(Clone)]
struct Slots {
    limit: SlotLimit,
    queue_timeout: Duration,
    label: LimitLabel,
    error_code: StatusCode,
    error_message: Cow<'static, str>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let is_shared = CountSharing::ByPolicy.consistency(ConfigView(build.config)) != Consistency::Local;
    Ok(Box::new(ConcurrencyLimiting {
        id: build.id,
        limit_by: LimitBy::named(&config.limit_by, config.header_name.as_deref(), None)?,
        ipv6_prefix: config.ipv6_prefix,
        slots: Slots {
            limit: SlotLimit { places: config.limit, queue_len: config.queue_size, is_shared },
            queue_timeout: Duration::from_millis(config.queue_timeout),
            label: LimitLabel::new(Some(&NAMES), config.limit.into(), !config.hide_client_headers),
            error_code: header_config::final_status(config.error_code)?,
            error_message: config.error_message.into(),
        },
    }))
}

impl ConcurrencyLimiting {
    /// Whether other clients use the slots of this request.
    fn is_shared_by_clients(&self, exchange: &Exchange<'_>) -> bool {
        let is_anonymous = exchange.consumer.is_some() && exchange.credential.is_none();
        matches!(self.limit_by, LimitBy::Route | LimitBy::Service)
            || (is_anonymous && matches!(self.limit_by, LimitBy::Consumer))
    }

    fn subject(&self, exchange: &Exchange<'_>) -> u64 {
        match &self.limit_by {
            LimitBy::Route => exchange.counters.subject(self.id, exchange.route_id.unwrap_or_default(), &[]),
            limit_by => {
                exchange.counters.subject(self.id, Uuid::nil(), &limit_by.identifier_with(exchange, self.ipv6_prefix))
            }
        }
    }
}

impl Plugin for ConcurrencyLimiting {
    fn limits(&self) -> DeclaredLimits {
        DeclaredLimits::default().with_places(self.slots.limit.is_shared)
    }

    fn may_refuse(&self) -> bool {
        true
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let name = self.limit_by.display_name_with(exchange, self.ipv6_prefix);
        let consistency = if self.slots.limit.is_shared { Consistency::Cluster } else { Consistency::Local };
        vec![Meter::new(self.subject(exchange), name, consistency, self.slots.limit.places.into())]
    }

    fn limit_rule(&self, _: &Meter, _: &Entity) -> LimitRule {
        LimitRule::ONE.with_queue(self.slots.limit.queue_len as u64)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.limit_by.forward_only_subject(exchange);
        let subject = self.subject(exchange);
        // A slow upload would take a slot from other clients while the service has nothing to do.
        if self.is_shared_by_clients(exchange) && exchange.details.may_have_body() {
            let slots = self.slots.clone();
            let buffered = BodyDemand::make_for(exchange.extensions, usize::MAX, BodyPurpose::Buffer);
            return wait_then(buffered, move |exchange, _| slots.take(exchange, subject));
        }
        self.slots.take(exchange, subject)
    }
}

impl Slots {
    fn take(&self, exchange: &mut Exchange<'_>, subject: u64) -> Step {
        match exchange.counters.decide_slot(subject, self.limit, self.queue_timeout) {
            Ok(slot) => self.conclude(exchange, slot),
            Err(wait) => {
                let slots = self.clone();
                wait_then(wait.finish(), move |exchange, slot| slots.conclude(exchange, slot))
            }
        }
    }

    /// Lets the request continue with its slot, or refuses it if it has none. The number is that of the free slots.
    fn conclude(&self, exchange: &mut Exchange<'_>, taken: Option<(HeldSlot, u32)>) -> Step {
        let (slot, free) = taken.unzip();
        if slot.is_none() {
            report_refusal(exchange, LimitRefusal::new(true));
        }
        // The slot of this request is free again before its client sends the next one.
        report(exchange, slice::from_ref(&self.label), &|_| LimitRoom::open(free.unwrap_or(0).into(), 1));

        let Some(slot) = slot else { return refuse(self.error_code, self.error_message.clone()) };
        exchange.extensions.push(slot);
        Step::Continue
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
