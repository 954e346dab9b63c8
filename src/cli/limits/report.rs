//! `tidegate usage`: prints the usage that `metering` has recorded in a period.

use std::array;
use std::collections::BTreeSet;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tidegate_admin::answers::shared::ListPage;
use tidegate_admin::answers::usage_report::{UsageReport, UsageReportRow};
use uuid::Uuid;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::ReportOptions;
use crate::cli::client::{NodeClient, NodeResponse, RESPONSE_BYTES_MAX};
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, print, print_error, printable, table, without_controls};

/// Time limit for a page, which may sum many days.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of rows of a table or of JSON, which are kept in memory.
const ROWS_MAX: usize = 200_000;
const NOT_FINAL: &str = "not final: the period has not ended, or a node may add to it\n";

const COLUMNS: [&str; 10] = [
    "CONSUMER",
    "CREDENTIAL",
    "SERVICE",
    "REGION",
    "TIME",
    "REQUESTS",
    "REFUSED",
    "UNITS",
    "INPUT TOKENS",
    "OUTPUT TOKENS",
];
/// Number of the first columns, which name a row. The others have counts.
const TEXT_COLUMNS: usize = 5;

pub(crate) async fn run(global: &GlobalOptions, options: &ReportOptions) -> Result<(), String> {
    let admin = SelectedNode::new(global, &options.remote)?.admin()?.clone().with_limits(TIMEOUT, RESPONSE_BYTES_MAX);
    let ReportOptions { from, to, by, consumer, service, .. } = options;
    let named = [("from", from), ("to", to), ("by", by), ("consumer", consumer), ("service", service)];
    let mut arguments = Vec::from_iter(named.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?))));
    arguments.push(if options.csv { ("format", "csv") } else { ("size", "1000") });

    let is_final = if options.csv {
        print_csv(&admin, &arguments).await?
    } else if options.json {
        let (last, rows) = all_pages::<Value>(&admin, &arguments).await?;
        print(&last.json_with("data", rows.into())?);
        last.read::<UsageReport>()?.is_final
    } else {
        let (last, rows) = all_pages(&admin, &arguments).await?;
        let report: UsageReport = last.read()?;
        print(&(format_rows(&rows) + &format_standing(&report)));
        report.is_final
    };

    if options.require_final && !is_final { Err("the period is not final: ask again later".to_owned()) } else { Ok(()) }
}

/// Returns whether the period is final.
async fn print_csv(admin: &NodeClient, arguments: &[(&str, &str)]) -> Result<bool, String> {
    let headers = admin.download("/usage/report", arguments, &mut std::io::stdout()).await?;
    if let Some(warning) = headers.get("warning").and_then(|value| value.to_str().ok()) {
        print_error(&format!("warning: {}\n", without_controls(&warning.replace("299 tidegate ", ""))));
    }
    let is_final = headers.get("tidegate-usage-final").is_some_and(|value| value == "true");
    if !is_final {
        print_error(NOT_FINAL);
    }
    Ok(is_final)
}

/// Fetches every page of a usage report. Returns the last response, and the rows of all pages.
async fn all_pages<T: DeserializeOwned>(
    admin: &NodeClient,
    arguments: &[(&str, &str)],
) -> Result<(NodeResponse, Vec<T>), String> {
    let mut response = admin.get("/usage/report", arguments).await?;
    let mut rows = Vec::new();
    while rows.len() < ROWS_MAX {
        let page: ListPage<T> = response.read()?;
        rows.extend(page.data);
        let Some(next) = page.next else { return Ok((response, rows)) };
        response = admin.get(&next, &[]).await?;
    }
    Err(format!("the report has more than {ROWS_MAX} rows: use --csv"))
}

/// Returns a table with the columns in which some row has a value.
fn format_rows(rows: &[UsageReportRow]) -> String {
    if rows.is_empty() {
        return "The plugin metering has recorded nothing in this period.\n".to_owned();
    }

    let rows: Vec<_> = rows.iter().map(values).collect();
    let is_shown = |column: usize| rows.iter().any(|row| row[column].is_some());
    let header: [&str; COLUMNS.len()] = array::from_fn(|column| if is_shown(column) { COLUMNS[column] } else { "" });
    let cells = rows.iter().map(|row| {
        array::from_fn(|column| match &row[column] {
            None if column >= TEXT_COLUMNS => "0".to_owned(),
            value => cell(value),
        })
    });
    table(header, TEXT_COLUMNS, cells)
}

/// Returns the values of a row by column. Zero tokens are no value.
fn values(row: &UsageReportRow) -> [Option<String>; COLUMNS.len()] {
    let id = |id: Option<Uuid>| id.map(|id| id.to_string());
    let tokens = |count: u64| (count > 0).then(|| count.to_string());
    [
        row.username.clone().or_else(|| row.custom_id.clone()).or_else(|| id(row.consumer_id)),
        id(row.credential_id.flatten()),
        row.service.clone().flatten().or_else(|| id(row.service_id.flatten())),
        row.region.clone(),
        row.hour.clone().or_else(|| row.day.clone()),
        Some(row.requests.to_string()),
        Some(row.refused.to_string()),
        Some(row.units.to_string()),
        tokens(row.prompt_tokens),
        tokens(row.completion_tokens),
    ]
}

/// Returns the period, whether it is final, and what it may lack.
fn format_standing(report: &UsageReport) -> String {
    let mut text = format!("\nfrom {} to {}\n", printable(&report.from), printable(&report.to));
    text += if report.is_final { "final\n" } else { NOT_FINAL };

    let missing = report.missing.iter().map(|process| (printable(&process.node), printable(&process.hour)));
    for (node, hour) in BTreeSet::from_iter(missing) {
        text += &format!("the last requests of the node {node} in the hour from {hour} may be missing\n");
    }
    for sentence in &report.pending {
        text += &format!("{}\n", printable(sentence));
    }
    text
}
