//! Sorts the response of `GET /cluster/traffic`, and turns it into the rows of a table.

use std::cmp::Ordering;

use clap::ValueEnum;
use serde_json::Value;
use tidegate_base::order::Order;

use crate::cli::terminal::{elements, printable, table};

pub(crate) const COLUMNS: [&str; 8] = ["ROUTE", "REGION", "REQ/S", "4XX/S", "5XX/S", "P50 MS", "P95 MS", "P99 MS"];
/// The members of the response that the columns after the region show.
const FIGURES: [&str; 6] =
    ["requests_per_s", "client_errors_per_s", "server_errors_per_s", "p50_ms", "p95_ms", "p99_ms"];
/// Number of routes in the plain table.
const PLAIN_ROUTES_MAX: usize = 20;

/// A column by which routes can be sorted. The value is its position in `COLUMNS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SortColumn {
    Route = 0,
    Requests = 2,
    #[value(name = "4xx")]
    ClientErrors,
    #[value(name = "5xx")]
    ServerErrors,
    P50,
    P95,
    P99,
}

impl SortColumn {
    /// Returns the column to the right, or to the left. The first column follows the last.
    pub(crate) fn neighbour(self, to_the_right: bool) -> Self {
        let all = Self::value_variants();
        let position = all.iter().position(|column| *column == self).unwrap_or_default();
        all[(position + if to_the_right { 1 } else { all.len() - 1 }) % all.len()]
    }

    /// Compares two routes: names in alphabetical order, figures from the greatest to the least.
    fn compare(self, one: &Value, other: &Value) -> Ordering {
        let Some(member) = (self as usize).checked_sub(Self::Requests as usize).map(|figure| FIGURES[figure]) else {
            return name(one).cmp(&name(other));
        };
        let figure = |route: &Value| route[member].as_f64().unwrap_or(-1.0);
        figure(other).total_cmp(&figure(one))
    }
}

/// Sorts the routes of a response.
pub(crate) fn sort(document: &mut Value, column: SortColumn, is_reversed: bool) {
    if let Some(routes) = document.get_mut("data").and_then(Value::as_array_mut) {
        routes.order_by(|one, other| if is_reversed { column.compare(other, one) } else { column.compare(one, other) });
    }
}

/// Returns a row for each route. A route with traffic in several regions gets a total, and then a row for each region.
pub(crate) fn rows(routes: &[Value]) -> Vec<[String; 8]> {
    let mut rows = Vec::new();
    for route in routes {
        match elements(&route["regions"]) {
            [only] => rows.push(row(name(route), printable(&only["region"]), route)),
            several => {
                rows.push(row(name(route), "all".to_owned(), route));
                rows.extend(several.iter().map(|region| row(String::new(), printable(&region["region"]), region)));
            }
        }
    }
    rows
}

/// Returns a note with the nodes whose traffic is missing, if there are any.
pub(crate) fn missing(document: &Value) -> Option<String> {
    let nodes: Vec<_> = elements(&document["missing"]).iter().map(printable).collect();
    (!nodes.is_empty()).then(|| format!("without {}: no answer", nodes.join(", ")))
}

/// Returns the table for a file or a pipe.
pub(crate) fn format_plain(document: &Value) -> String {
    let routes = elements(&document["data"]);
    let note = missing(document).map(|note| format!("\n{note}\n")).unwrap_or_default();
    table(COLUMNS, 2, rows(&routes[..routes.len().min(PLAIN_ROUTES_MAX)])) + note.as_str()
}

fn name(route: &Value) -> String {
    match (&route["route"]["name"], &route["route"]["id"]) {
        (Value::Null, Value::Null) => "(no route)".to_owned(),
        (Value::Null, id) => printable(id),
        (name, _) => printable(name),
    }
}

fn row(route: String, region: String, figures: &Value) -> [String; 8] {
    // Large figures have no decimal, so that they fit a column of the screen.
    let [requests, client_errors, server_errors, p50, p95, p99] = FIGURES.map(|name| match figures[name].as_f64() {
        Some(figure) if figure >= 99_999.0 => format!("{figure:.0}"),
        Some(figure) if figure > 0.0 && figure < 0.05 => "<0.1".to_owned(),
        Some(figure) => format!("{figure:.1}"),
        None => "-".to_owned(),
    });
    [route, region, requests, client_errors, server_errors, p50, p95, p99]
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
        assert_eq!(format_plain(&json!({ "data": [all, unmatched], "missing": ["node-3"] })), expected);
    }
}
