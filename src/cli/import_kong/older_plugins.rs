//! Converts the plugin configs of older releases of Kong, with the effect that Kong's migrations have.
//!
//! Renamed fields such as `redis_host` need no conversion, because the plugins accept their old names.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_store::postgres::KongRelease;

/// The metrics that Kong 2.8 always has, and later releases only on request.
const OPTIONAL_METRICS: [&str; 4] =
    ["status_code_metrics", "latency_metrics", "bandwidth_metrics", "upstream_health_metrics"];

/// Converts a row of the table `plugins`. Kong ignores the fields that it has given up, so any release may have them.
pub(super) fn convert(row: &mut Doc, release: KongRelease) {
    let is_before = |major, minor| release < KongRelease { major, minor };
    let name = row.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
    let Some(Value::Object(config)) = row.get_mut("config") else { return };
    match name.as_str() {
        "pre-function" | "post-function" => {
            if let Some(code) = config.remove("functions").filter(|code| is_before(3, 0) && code.get(0).is_some()) {
                config.insert("access".to_owned(), code);
            }
        }
        "aws-lambda" => drop(config.remove("proxy_scheme")),
        "http-log" if is_before(3, 0) => join_headers(config),
        "prometheus" if is_before(3, 0) => config.extend(OPTIONAL_METRICS.map(|name| (name.to_owned(), true.into()))),
        "opentelemetry" if is_before(3, 4) => {
            if let Some(size) = member(config, "queue", "max_batch_size").filter(|size| **size == 1) {
                *size = 200.into();
            }
        }
        "ai-proxy" if is_before(3, 7) => {
            let lacks_statistics = config.get("route_type").is_some_and(|it| it == "llm/v1/completions")
                && config.get("model").is_some_and(|model| model["provider"] == "anthropic");
            if let Some(is_on) = member(config, "logging", "log_statistics").filter(|_| lacks_statistics) {
                *is_on = false.into();
            }
        }
        _ => {}
    }
}

/// Gives each header one value in place of a list. Lua writes an empty list as `[]` or `{}`.
fn join_headers(config: &mut Doc) {
    let Some(Value::Object(headers)) = config.get_mut("headers") else { return };
    headers.retain(|_, value| value.is_string() || value.get(0).is_some());
    for value in headers.values_mut() {
        if let Some(list) = value.as_array() {
            *value = Vec::from_iter(list.iter().filter_map(Value::as_str)).join(", ").into();
        }
    }
    if headers.is_empty() {
        config.remove("headers");
    }
}

fn member<'a>(config: &'a mut Doc, record: &str, name: &str) -> Option<&'a mut Value> {
    config.get_mut(record)?.get_mut(name)
}
