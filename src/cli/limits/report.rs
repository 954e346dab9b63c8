//! `tidegate usage`: prints the usage that `metering` has recorded in a period.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::ReportOptions;
use crate::cli::client::{NodeClient, RESPONSE_BYTES_MAX};
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, elements, json_or, print, print_error, printable, table, without_controls};

/// Time limit for a page, which may sum many days.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of rows of a table or of JSON, which are kept in memory.
const ROWS_MAX: usize = 200_000;
const NOT_FINAL: &str = "not final: the period has not ended, or a node may add to it\n";

/// The columns of the table, each with the members of which it shows the first that is set.
const COLUMNS: [(&str, &[&str]); 10] = [
    ("CONSUMER", &["username", "custom_id", "consumer_id"]),
    ("CREDENTIAL", &["credential_id"]),
    ("SERVICE", &["service", "service_id"]),
    ("REGION", &["region"]),
    ("TIME", &["hour", "day"]),
    ("REQUESTS", &["requests"]),
    ("REFUSED", &["refused"]),
    ("UNITS", &["units"]),
    ("INPUT TOKENS", &["prompt_tokens"]),
    ("OUTPUT TOKENS", &["completion_tokens"]),
];

pub(crate) async fn run(global: &GlobalOptions, options: &ReportOptions) -> Result<(), String> {
    let admin = SelectedNode::new(global, &options.remote)?.admin()?.clone().with_limits(TIMEOUT, RESPONSE_BYTES_MAX);
    let ReportOptions { from, to, by, consumer, service, .. } = options;
    let named = [("from", from), ("to", to), ("by", by), ("consumer", consumer), ("service", service)];
    let mut arguments = Vec::from_iter(named.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?))));
    arguments.push(if options.csv { ("format", "csv") } else { ("size", "1000") });
    if !options.csv {
        let report = all_pages(&admin, &arguments).await?;
        print(&json_or(options.json, &report, format_report));
        return outcome(options, report["final"] == true);
    }
    let headers = admin.download("/usage/report", &arguments, &mut std::io::stdout()).await?;
    if let Some(warning) = headers.get("warning").and_then(|value| value.to_str().ok()) {
        print_error(&format!("warning: {}\n", without_controls(&warning.replace("299 tidegate ", ""))));
    }
    let is_final = headers.get("tidegate-usage-final").is_some_and(|value| value == "true");
    if !is_final {
        print_error(NOT_FINAL);
    }
    outcome(options, is_final)
}

fn outcome(options: &ReportOptions, is_final: bool) -> Result<(), String> {
    if options.require_final && !is_final { Err("the period is not final: ask again later".to_owned()) } else { Ok(()) }
}

/// Returns the last page with the rows of all.
async fn all_pages(admin: &NodeClient, arguments: &[(&str, &str)]) -> Result<Value, String> {
    let (mut page, mut rows) = (admin.get("/usage/report", arguments).await?.json()?, Vec::new());
    while rows.len() < ROWS_MAX {
        rows.extend_from_slice(elements(&page["data"]));
        let Some(next) = page["next"].as_str() else {
            page.as_object_mut().ok_or("GET /usage/report returned no object")?.insert("data".to_owned(), rows.into());
            return Ok(page);
        };
        page = admin.get(next, &[]).await?.json()?;
    }
    Err(format!("the report has more than {ROWS_MAX} rows: use --csv"))
}

fn format_report(report: &Value) -> String {
    let rows = elements(&report["data"]);
    let value =
        |row: &Value, members: &[&str]| members.iter().map(|name| &row[name]).find(|value| !value.is_null()).cloned();
    let is_shown = |name: &str, members| {
        rows.iter().filter_map(|row| value(row, members)).any(|value| value != 0 || !name.ends_with("TOKENS"))
    };
    let header = COLUMNS.map(|(name, members)| if is_shown(name, members) { name } else { "" });
    let cells = rows.iter().map(|row| COLUMNS.map(|(_, members)| cell(&value(row, members).unwrap_or_default())));
    let mut text = if rows.is_empty() {
        "The plugin metering has recorded nothing in this period.\n".to_owned()
    } else {
        table(header, 5, cells)
    };
    text += &format!("\nfrom {} to {}\n", printable(&report["from"]), printable(&report["to"]));
    text += if report["final"] == true { "final\n" } else { NOT_FINAL };
    let missing =
        elements(&report["missing"]).iter().map(|process| ["node", "hour"].map(|name| printable(&process[name])));
    for [node, hour] in BTreeSet::from_iter(missing) {
        text += &format!("the last requests of the node {node} in the hour from {hour} may be missing\n");
    }
    elements(&report["pending"]).iter().fold(text, |text, sentence| text + &printable(sentence) + "\n")
}
