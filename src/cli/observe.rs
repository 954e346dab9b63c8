//! `tidegate tail` and `tidegate top`: the requests of all nodes as they end, and their rates by route and region.

use std::time::Duration;

use serde_json::Value;

use crate::cli::admin_request::{follow_lines, get};
use crate::cli::command_line::Invocation;
use crate::cli::failure::CommandFailure;
use crate::cli::terminal::{is_terminal, print, printable};
use crate::settings::Settings;

/// The options of `tail`, each with the argument of `GET /cluster/tail`.
const FILTERS: [(&str, &str); 7] = [
    ("--route", "route"),
    ("--service", "service"),
    ("--consumer", "consumer"),
    ("--status", "status"),
    ("--min-latency-ms", "min_latency_ms"),
    ("--region", "region"),
    ("--sample", "sample"),
];
/// Period in seconds over which `top` computes rates, unless `--window` is set.
const WINDOW_S: &str = "10";
/// Interval at which `top` updates its table.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of routes that `top` shows.
const ROUTES_MAX: &str = "20";
const COLUMNS: [&str; 8] = ["ROUTE", "REGION", "REQ/S", "4XX/S", "5XX/S", "P50 MS", "P95 MS", "P99 MS"];

/// Prints requests until the node stops or the user interrupts the program.
pub fn tail(invocation: &Invocation, settings: &Settings) -> Result<(), CommandFailure> {
    let filters = FILTERS.iter().filter_map(|(option, argument)| Some((*argument, invocation.option(option)?)));
    follow_lines(settings, "/cluster/tail", &filters.collect::<Vec<_>>(), |line| {
        if let Some(event) = line.strip_prefix("data: ").and_then(|event| serde_json::from_str(event).ok()) {
            print(&format_request(&event));
        }
        true
    })
}

/// Prints a table of the traffic each second, or once with `--once` or if the output is not a terminal.
pub fn top(invocation: &Invocation, settings: &Settings) -> Result<(), CommandFailure> {
    let mut arguments = vec![("window", invocation.option("--window").unwrap_or(WINDOW_S)), ("size", ROUTES_MAX)];
    arguments.extend(invocation.option("--route").map(|route| ("route", route)));
    let is_once = invocation.has("--once") || !is_terminal();
    loop {
        let table = format_traffic(&get(settings, "/cluster/traffic", &arguments)?);
        if is_once {
            print(&table);
            return Ok(());
        }
        // Moves the cursor to the first line and clears the rest of the screen.
        print(&format!("\u{1b}[H\u{1b}[J{table}"));
        std::thread::sleep(UPDATE_INTERVAL);
    }
}

/// Returns the line of a request, or of the number of requests that were left out.
fn format_request(event: &Value) -> String {
    if let Some(left_out) = event["left_out"].as_u64() {
        return format!("… {left_out} requests of {} were left out\n", printable(&event["node"]));
    }
    let time = event["time_ms"].as_i64().and_then(|time| jiff::Timestamp::from_millisecond(time).ok());
    let time = time.map_or_else(String::new, |time| {
        time.to_zoned(jiff::tz::TimeZone::system()).strftime("%H:%M:%S%.3f").to_string()
    });
    format!(
        "{time} {region} {status} {latency:>8.1} ms {method} {host}{uri}  route={route} consumer={consumer} id={id}\n",
        region = printable(&event["region"]),
        status = event["status"],
        latency = event["latency_ms"].as_f64().unwrap_or_default(),
        method = printable(&event["method"]),
        host = printable(&event["host"]),
        uri = printable(&event["uri"]),
        route = printable(&event["route"]),
        consumer = printable(&event["consumer"]),
        id = printable(&event["request_id"]),
    )
}

/// Formats the response of `GET /cluster/traffic`: a row for each route, and one for each region if there are several.
fn format_traffic(document: &Value) -> String {
    let mut rows = vec![COLUMNS.map(str::to_owned)];
    for route in document["data"].as_array().into_iter().flatten() {
        let name = match (&route["route"]["name"], &route["route"]["id"]) {
            (Value::Null, Value::Null) => "(no route)".to_owned(),
            (Value::Null, id) => printable(id),
            (name, _) => printable(name),
        };
        let regions = route["regions"].as_array().map(Vec::as_slice).unwrap_or_default();
        match regions {
            [only] => rows.push(row(name, printable(&only["region"]), route)),
            several => {
                rows.push(row(name, "all".to_owned(), route));
                rows.extend(several.iter().map(|region| row(String::new(), printable(&region["region"]), region)));
            }
        }
    }
    let widths: [usize; 8] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let mut table = String::new();
    for row in &rows {
        // Names are aligned to the left, numbers to the right.
        let cells = row.iter().zip(widths).enumerate().map(|(column, (cell, width))| match column {
            0 | 1 => format!("{cell:<width$}"),
            _ => format!("{cell:>width$}"),
        });
        table += cells.collect::<Vec<_>>().join("  ").trim_end();
        table.push('\n');
    }
    let missing: Vec<_> = document["missing"].as_array().into_iter().flatten().map(printable).collect();
    if !missing.is_empty() {
        table += &format!("\nwithout {}: no answer\n", missing.join(", "));
    }
    table
}

fn row(route: String, region: String, figures: &Value) -> [String; 8] {
    let number = |name: &str| figures[name].as_f64().map_or_else(|| "-".to_owned(), |number| format!("{number:.1}"));
    [
        route,
        region,
        number("requests_per_s"),
        number("client_errors_per_s"),
        number("server_errors_per_s"),
        number("p50_ms"),
        number("p95_ms"),
        number("p99_ms"),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn traffic_is_shown_by_route_and_region() {
        let figures = |region: &str, rate: f64| {
            json!({ "region": region, "requests_per_s": rate, "client_errors_per_s": 0, "server_errors_per_s": 1.25,
                "p50_ms": 3, "p95_ms": null, "p99_ms": 12.5 })
        };
        let mut all = figures("", 30.0);
        all["route"] = json!({ "id": "1", "name": "shop" });
        all["regions"] = json!([figures("fra", 20.0), figures("syd", 10.0)]);
        let mut unmatched = figures("", 1.0);
        unmatched["regions"] = json!([figures("fra", 1.0)]);
        let expected = "\
ROUTE       REGION  REQ/S  4XX/S  5XX/S  P50 MS  P95 MS  P99 MS
shop        all      30.0    0.0    1.2     3.0       -    12.5
            fra      20.0    0.0    1.2     3.0       -    12.5
            syd      10.0    0.0    1.2     3.0       -    12.5
(no route)  fra       1.0    0.0    1.2     3.0       -    12.5

without node-3: no answer
";
        assert_eq!(format_traffic(&json!({ "data": [all, unmatched], "missing": ["node-3"] })), expected);
    }

    #[test]
    fn requests_have_one_line() {
        let event = json!({ "time_ms": 0, "region": "fra", "status": 200, "latency_ms": 12.34, "method": "GET",
            "host": "a.test", "uri": "/x\u{1b}", "route": "r", "request_id": "1f" });
        let line = format_request(&event);
        assert!(line.ends_with(" fra 200     12.3 ms GET a.test/x  route=r consumer=- id=1f\n"), "{line}");
        assert_eq!(format_request(&json!({ "left_out": 3, "node": "a" })), "… 3 requests of a were left out\n");
    }
}
