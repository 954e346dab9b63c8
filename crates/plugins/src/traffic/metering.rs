//! The plugin `metering`: records the requests, units and tokens of each consumer for `GET /usage/report`.
//!
//! A request counts once, with its response: as refused if a plugin has refused it, and otherwise as let through. It also
//! counts if its client leaves before, because the service may have done the work. A request without a consumer counts
//! only if it is let through, so that failed logins make no rows. An answer of an earlier plugin, such as that to a
//! preflight request, is no use of the service.

use serde_json::Value;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::extensions::Extensions;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_core::traffic::models::ModelCall;
use tidegate_entity::declare::RecordSchema;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_limits::meter::MeteredRequest;
use tidegate_limits::meter::entry::{COST_SCALE, UsageCounts, UsageKey};
use tidegate_plugin_kit::limiting::units::{COST_HEADER_FIELD, COUNT_STATUSES_FIELD, UnitRules, route_units};

/// The definition of `metering`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// After the limits in windows, and before the plugins that change a response or call a server in place of the service.
static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "metering",
    priority: 895,
    config: RecordSchema::of(&[COST_HEADER_FIELD, COUNT_STATUSES_FIELD]),
    ..PluginDeclaration::EMPTY
};

struct Metering(UnitRules);

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(Metering(UnitRules::new(build.config)?)))
}

impl Plugin for Metering {
    fn limits(&self) -> DeclaredLimits {
        DeclaredLimits::metered()
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: true, ..Phases::default() }
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn reads_response_map(&self) -> bool {
        false
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        begin(exchange);
        Step::Continue
    }

    fn access_refused(&self, exchange: &mut Exchange<'_>) {
        if exchange.consumer.is_some() && exchange.extensions.find::<MeteredRequest>().is_none() {
            begin(exchange);
        }
        match exchange.extensions.find_mut::<MeteredRequest>() {
            Some(request) if exchange.consumer.is_some() => request.refuse(),
            Some(request) => request.ignore(),
            None => {}
        }
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let units = self.0.take_units(exchange, head);
        match exchange.extensions.find_mut::<MeteredRequest>() {
            Some(request) if self.0.counts(head.status) => request.admit(units),
            Some(request) => request.ignore(),
            None => {}
        }
    }

    fn model_call_ended(&self, call: &ModelCall, extensions: &Extensions) {
        if let Some(request) = extensions.find::<MeteredRequest>() {
            request.add(&UsageCounts {
                prompt_tokens: call.tokens.prompt,
                completion_tokens: call.tokens.completion,
                cost: (call.cost * COST_SCALE).round() as u64,
                ..UsageCounts::default()
            });
        }
    }
}

fn begin(exchange: &mut Exchange<'_>) {
    let key = UsageKey {
        consumer: exchange.consumer.map(|consumer| consumer.id).unwrap_or_default(),
        credential: exchange.credential.map(|credential| credential.id).unwrap_or_default(),
        service: exchange.service_id.unwrap_or_default(),
    };
    let names =
        exchange.consumer.map(|consumer| [consumer.username.as_deref(), consumer.custom_id()]).unwrap_or_default();
    let service =
        || exchange.details.service()?.indexed_members().get("name").and_then(Value::as_str).map(str::to_owned);
    let now_ms = exchange.counters.cluster_ms(exchange.now_ms);
    let request = exchange.counters.meter().begin(key, names, service, route_units(exchange), now_ms);
    exchange.extensions.insert(request);
}
