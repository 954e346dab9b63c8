//! Sorts the response of `GET /cluster/traffic`, and turns it into the rows of a table.

use std::cmp::Ordering;

use clap::ValueEnum;
use tidegate_admin::answers::traffic::{RouteRow, TrafficFigures, TrafficReport};
use tidegate_base::order::Order;

use crate::cli::terminal::{listed, printable, table};

pub(crate) const COLUMNS: [&str; 8] = ["ROUTE", "REGION", "REQ/S", "4XX/S", "5XX/S", "P50 MS", "P95 MS", "P99 MS"];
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
    pub(crate) fn compare(self, one: &RouteRow, other: &RouteRow) -> Ordering {
        let Some(position) = (self as usize).checked_sub(Self::Requests as usize) else {
            return name(one).cmp(&name(other));
        };
        let figure = |route: &RouteRow| in_columns(&route.figures)[position].unwrap_or(-1.0);
        figure(other).total_cmp(&figure(one))
    }
}

pub(crate) fn sort(report: &mut TrafficReport, column: SortColumn, is_reversed: bool) {
    report
        .data
        .order_by(|one, other| if is_reversed { column.compare(other, one) } else { column.compare(one, other) });
}

/// Returns a row for each route. A route with traffic in several regions gets a total, and then a row for each region.
pub(crate) fn rows(routes: &[RouteRow]) -> Vec<[String; 8]> {
    let mut rows = Vec::new();
    for route in routes {
        match &route.regions[..] {
            [only] => rows.push(row(name(route), printable(&only.region), &route.figures)),
            several => {
                rows.push(row(name(route), "all".to_owned(), &route.figures));
                rows.extend(several.iter().map(|part| row(String::new(), printable(&part.region), &part.figures)));
            }
        }
    }
    rows
}

/// Returns a note with the nodes whose traffic is missing, if there are any.
pub(crate) fn missing(report: &TrafficReport) -> Option<String> {
    (!report.missing.is_empty()).then(|| format!("without {}: no answer", listed(&report.missing)))
}

/// Returns the table for a file or a pipe.
pub(crate) fn format_plain(report: &TrafficReport) -> String {
    let routes = &report.data[..report.data.len().min(PLAIN_ROUTES_MAX)];
    let note = missing(report).map(|note| format!("\n{note}\n")).unwrap_or_default();
    table(COLUMNS, 2, rows(routes)) + &note
}

fn name(row: &RouteRow) -> String {
    match &row.route {
        Some(route) => route.name.as_deref().map_or_else(|| route.id.to_string(), printable),
        None => "(no route)".to_owned(),
    }
}

/// Returns the figures of the columns after the region.
fn in_columns(figures: &TrafficFigures) -> [Option<f64>; 6] {
    [
        Some(figures.requests_per_s),
        Some(figures.client_errors_per_s),
        Some(figures.server_errors_per_s),
        figures.p50_ms,
        figures.p95_ms,
        figures.p99_ms,
    ]
}

fn row(route: String, region: String, figures: &TrafficFigures) -> [String; 8] {
    // Large figures have no decimal, so that they fit a column of the screen.
    let [requests, client_errors, server_errors, p50, p95, p99] = in_columns(figures).map(|figure| match figure {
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
        all["route"] = json!({ "name": "shop" });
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
        let report = serde_json::from_value(json!({ "data": [all, unmatched], "missing": ["node-3"] })).unwrap();
        assert_eq!(format_plain(&report), expected);
    }
}
