//! Prints a report or statements, as a table, as JSON or as CSV.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tidegate_admin::answers::usage_report::MissingProcess;
use tidegate_admin_http::reply::ListPage;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::UsageExportOptions;
use crate::cli::client::{NodeClient, NodeResponse, RESPONSE_BYTES_MAX};
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{print, print_error, printable, without_controls};

/// Time limit for a page, which may sum many days.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of rows of a table or of JSON, which are kept in memory.
const ROWS_MAX: usize = 200_000;
const NOT_FINAL: &str = "not final: the period has not ended, or a node may add to it\n";

/// The last page of an answer.
pub(super) trait UsageListing: DeserializeOwned {
    type Row: DeserializeOwned;
    const PATH: &'static str;

    fn is_final(&self) -> bool;

    /// Returns the table of the rows of all pages, and what follows it.
    fn format(&self, rows: &[Self::Row]) -> String;
}

/// `named` has the arguments of the query.
pub(super) async fn run<L: UsageListing>(
    global: &GlobalOptions,
    options: &UsageExportOptions,
    named: &[(&str, &Option<String>)],
) -> Result<(), String> {
    let admin = SelectedNode::new(global, &options.remote)?.admin()?.clone().with_limits(TIMEOUT, RESPONSE_BYTES_MAX);
    let named = named.iter().copied().chain([("text", &options.text)]);
    let mut arguments = Vec::from_iter(named.filter_map(|(name, value)| Some((name, value.as_deref()?))));
    arguments.push(if options.csv { ("format", "csv") } else { ("size", "1000") });

    let is_final = if options.csv {
        print_csv(&admin, L::PATH, &arguments).await?
    } else if options.json {
        let (last, rows) = all_pages::<Value>(&admin, L::PATH, &arguments).await?;
        print(&last.json_with("data", rows.into())?);
        last.read::<L>()?.is_final()
    } else {
        let (last, rows) = all_pages(&admin, L::PATH, &arguments).await?;
        let listing: L = last.read()?;
        print(&listing.format(&rows));
        listing.is_final()
    };

    if options.require_final && !is_final { Err("the period is not final: ask again later".to_owned()) } else { Ok(()) }
}

/// Returns whether the period is final.
async fn print_csv(admin: &NodeClient, path: &str, arguments: &[(&str, &str)]) -> Result<bool, String> {
    let headers = admin.download(path, arguments, &mut std::io::stdout()).await?;
    if let Some(warning) = headers.get("warning").and_then(|value| value.to_str().ok()) {
        print_error(&format!("warning: {}\n", without_controls(&warning.replace("299 tidegate ", ""))));
    }
    let is_final = headers.get("tidegate-usage-final").is_some_and(|value| value == "true");
    if !is_final {
        print_error(NOT_FINAL);
    }
    Ok(is_final)
}

/// Fetches every page. Returns the last response, and the rows of all pages.
async fn all_pages<T: DeserializeOwned>(
    admin: &NodeClient,
    path: &str,
    arguments: &[(&str, &str)],
) -> Result<(NodeResponse, Vec<T>), String> {
    let mut response = admin.get(path, arguments).await?;
    let mut rows = Vec::new();
    while rows.len() < ROWS_MAX {
        let page: ListPage<T> = response.read()?;
        rows.extend(page.data);
        let Some(next) = page.next else { return Ok((response, rows)) };
        response = admin.get(&next, &[]).await?;
    }
    Err(format!("the report has more than {ROWS_MAX} rows: use --csv"))
}

/// Returns whether a period is final, and what it may lack.
pub(super) fn format_standing(is_final: bool, missing: &[MissingProcess], pending: &[String]) -> String {
    let mut text = String::from(if is_final { "final\n" } else { NOT_FINAL });
    let missing = missing.iter().map(|process| (printable(&process.node), printable(&process.hour)));
    for (node, hour) in BTreeSet::from_iter(missing) {
        text += &format!("the last requests of the node {node} in the hour from {hour} may be missing\n");
    }
    for sentence in pending {
        text += &format!("{}\n", printable(sentence));
    }
    text
}
