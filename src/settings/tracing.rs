//! Settings of traces. Errors have Kong's wording.

use tidegate_core::plugin::trace::sampling::{SpanSelection, TraceSettings};
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::settings::reader::SettingsReader;

/// Warns of an `opentelemetry` that has an endpoint for traces while the node records none.
#[derive(Debug)]
pub(super) struct TraceReview(pub TraceSettings);

impl ConfigReview for TraceReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        let has_endpoint = config.get("traces_endpoint").is_some_and(|endpoint| !endpoint.is_null());
        let is_idle = plugin == "opentelemetry" && has_endpoint && self.0.spans.is_none();
        let warning = "no traces are sent, because tracing_instrumentations is off: set it to all";
        Vec::from_iter(is_idle.then(|| warning.to_owned()))
    }
}

/// Reads `tracing_instrumentations` and `tracing_sampling_rate`, or the names that these settings had before Kong 3.2.
pub fn trace_settings(reader: &mut SettingsReader) -> TraceSettings {
    let given = |name: &str, reader: &SettingsReader| Some(reader.list(name)).filter(|types| *types != ["off"]);
    let types = given("tracing_instrumentations", reader).or_else(|| given("opentelemetry_tracing", reader));
    let spans = match selection(&types.unwrap_or_default()) {
        Ok(spans) => spans,
        Err(problem) => {
            reader.add_problem(problem);
            None
        }
    };
    let rate = ["tracing_sampling_rate", "opentelemetry_tracing_sampling_rate"].map(|name| reader.number(name));
    let rate = rate.into_iter().flatten().next();
    if rate.is_some_and(|rate| !(0.0..=1.0).contains(&rate)) {
        reader.add_problem("tracing_sampling_rate must be between 0 and 1".to_owned());
    }
    TraceSettings { spans, sampling_rate: rate.unwrap_or(TraceSettings::default().sampling_rate) }
}

/// Returns the spans of these types; `None` for an empty list.
fn selection(types: &[String]) -> Result<Option<SpanSelection>, String> {
    let mut spans = SpanSelection::default();
    for name in types {
        match name.as_str() {
            "all" => spans = SpanSelection::ALL,
            "router" => spans.router = true,
            "balancer" => spans.balancer = true,
            "dns_query" => spans.dns_query = true,
            "plugin_rewrite" => spans.plugin_rewrite = true,
            "plugin_access" => spans.plugin_access = true,
            "plugin_header_filter" => spans.plugin_header_filter = true,
            // The span of the whole exchange always exists, and the others are not reported.
            "request" | "db_query" | "http_client" => {}
            "off" => return Err("invalid tracing types: off, other types are mutually exclusive".to_owned()),
            other => return Err(format!("invalid tracing type: {other}")),
        }
    }
    Ok((!types.is_empty()).then_some(spans))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_select_spans() {
        let select = |text: &str| selection(&text.split(',').map(str::to_owned).collect::<Vec<_>>());
        let router = SpanSelection { router: true, ..SpanSelection::default() };
        assert_eq!(select("request,router"), Ok(Some(router)));
        assert_eq!(select("all"), Ok(Some(SpanSelection::ALL)));
        assert_eq!(select("x"), Err("invalid tracing type: x".to_owned()));
        assert!(select("router,off").is_err());
        assert_eq!(selection(&[]), Ok(None));
    }
}
