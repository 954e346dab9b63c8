//! `tidegate tail`: prints the requests of all nodes as they end.

use http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::TailOptions;
use crate::cli::client::NodeClient;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{self, elements, print_error, printable, shortened, try_print};

/// Number of characters to which a URL is cut at most, so that a line fits the terminal.
const URL_CHARS_MIN: usize = 20;

/// Prints requests until the node stops, the reader closes the pipe, or the user interrupts the program.
pub(crate) async fn run(global: &GlobalOptions, options: &TailOptions) -> Result<(), String> {
    let node = SelectedNode::new(global, &options.remote)?;
    let filters = [
        ("route", &options.route),
        ("service", &options.service),
        ("consumer", &options.consumer),
        ("status", &options.status),
        ("min_latency_ms", &options.min_latency_ms),
        ("region", &options.region),
        ("sample", &options.sample),
    ];
    let filters: Vec<_> = filters.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?))).collect();
    for (name, value) in &filters {
        // Not an error, because the entity or the region may be added later.
        if is_unknown(node.admin()?, name, value).await? {
            print_error(&format!("Warning: there is no {name} '{value}', so no request matches until it exists\n"));
        }
    }
    let show =
        |line: &str| match line.strip_prefix("data: ").and_then(|event| serde_json::from_str::<Value>(event).ok()) {
            Some(event) if options.json => try_print(&format!("{event}\n")).is_ok(),
            Some(event) => try_print(&(format_request(&event, terminal::width()) + "\n")).is_ok(),
            None => true,
        };
    node.admin()?.follow("/cluster/tail", &filters, show).await
}

/// Whether a filter names an entity or a region that does not exist.
async fn is_unknown(admin: &NodeClient, filter: &str, value: &str) -> Result<bool, String> {
    Ok(match filter {
        "route" | "service" | "consumer" => {
            let path = format!("/{filter}s/{}", utf8_percent_encode(value, NON_ALPHANUMERIC));
            admin.get(&path, &[]).await?.status == StatusCode::NOT_FOUND
        }
        "region" => {
            let cluster = admin.get("/cluster", &[]).await?.json()?;
            !elements(&cluster["nodes"]).iter().any(|node| node["region"] == value)
        }
        _ => false,
    })
}

/// Returns the line of a request, or of the number of requests that were left out. To fit `width`, a line loses the
/// request's id, then the end of the URL, and then its own end.
fn format_request(event: &Value, width: Option<usize>) -> String {
    if let Some(left_out) = event["left_out"].as_u64() {
        return format!("… {left_out} requests of {} were left out", printable(&event["node"]));
    }
    let time = event["time_ms"].as_i64().and_then(|time| jiff::Timestamp::from_millisecond(time).ok());
    let time = time.map_or_else(String::new, |time| {
        time.to_zoned(jiff::tz::TimeZone::system()).strftime("%H:%M:%S%.3f").to_string()
    });
    let text = |name: &str| printable(&event[name]);
    let (status, latency) =
        (event["status"].as_u64().unwrap_or_default(), event["latency_ms"].as_f64().unwrap_or_default());
    let before = format!("{time} {} {status} {latency:>8.1} ms {} ", text("region"), text("method"));
    let url = text("host") + text("uri").as_str();
    let after = format!("  route={} consumer={}", text("route"), text("consumer"));
    let whole = format!("{before}{url}{after} id={}", text("request_id"));
    let Some(width) = width.filter(|width| whole.chars().count() > *width) else { return whole };
    let room = width.saturating_sub(before.chars().count() + after.chars().count());
    shortened(&format!("{before}{}{after}", shortened(&url, room.max(URL_CHARS_MIN))), width)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn requests_have_one_line_that_fits_the_terminal() {
        let event = json!({ "time_ms": 0, "region": "fra", "status": 200, "latency_ms": 12.34, "method": "GET",
            "host": "a.test", "uri": "/orders/1234567890/items\u{1b}", "route": "r", "request_id": "1f" });
        let check = |width: Option<usize>, expected: &str| {
            let line = format_request(&event, width);
            assert_eq!(line.split_once(" fra 200     12.3 ms GET ").unwrap().1, expected);
            assert!(width.is_none_or(|width| line.chars().count() <= width), "{line}");
        };
        check(None, "a.test/orders/1234567890/items  route=r consumer=- id=1f");
        check(Some(90), "a.test/orders/1234567890/items  route=r consumer=-");
        check(Some(80), "a.test/orders/12345678…  route=r consumer=-");
        check(Some(68), "a.test/orders/12345…  route=r …");
        assert_eq!(format_request(&json!({ "left_out": 3, "node": "a" }), None), "… 3 requests of a were left out");
    }
}
