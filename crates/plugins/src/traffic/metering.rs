//! The plugin `metering`: records the requests, units and tokens of each customer for `GET /usage/report`.
//!
//! The request's `Bill` decides what counts. An answer of an earlier plugin, such as that to a preflight request, is no
//! use of the service.

use std::sync::Arc;

use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::RecordSchema;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::limiting::units::{COST_HEADER_FIELD, COUNT_STATUSES_FIELD, UnitRules};

use crate::traffic::quota::bill::Bill;

/// The definition of `metering`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `metering`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "billing invoices monetization analytics customers consumption",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

/// After the limits in windows, and before the plugins that change a response or call a server in place of the service.
static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "metering",
    priority: 895,
    config: RecordSchema::of(&[COST_HEADER_FIELD, COUNT_STATUSES_FIELD]),
    ..PluginDeclaration::EMPTY
};

struct Metering(Option<Arc<UnitRules>>);

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(Metering(UnitRules::new(build.config)?.map(Arc::new))))
}

impl Plugin for Metering {
    fn limits(&self) -> DeclaredLimits {
        DeclaredLimits::metered()
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: self.0.is_some(), ..Phases::default() }
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn reads_response_map(&self) -> bool {
        false
    }

    fn charges(&self) -> bool {
        true
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let bill = Bill::of(exchange);
        if let Some(rules) = &self.0 {
            bill.add_options(rules, false, exchange.now_ms);
        }
        bill.record(exchange);
        Step::Continue
    }

    fn access_refused(&self, exchange: &mut Exchange<'_>) {
        Bill::refuse(exchange, true);
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        Bill::read_head(exchange, head);
    }
}
