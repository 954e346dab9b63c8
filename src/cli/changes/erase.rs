//! `tidegate erase`: deletes a consumer, and erases its names.

use std::time::Duration;

use serde_json::json;
use tidegate_admin::answers::usage::ErasureReport;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::history::EraseOptions;
use crate::cli::client::RESPONSE_BYTES_MAX;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{confirm, print, print_error, printable};

/// The node searches all usage and the whole history for the name.
const TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn run(global: &GlobalOptions, options: &EraseOptions) -> Result<(), String> {
    let admin = SelectedNode::new(global, &options.remote)?.admin()?.clone().with_limits(TIMEOUT, RESPONSE_BYTES_MAX);
    if !options.dry_run && !options.yes {
        confirm(&format!(
            "Delete {} with its credentials, and erase its names for good?",
            printable(&options.consumer)
        ))?;
    }
    let body = json!({ "consumer": options.consumer, "all": options.all });
    let path = format!("/erasures?dry_run={}", options.dry_run);
    let response = admin.post(&path, "application/json", body.to_string()).await?;

    if let Some(warning) = response.read::<ErasureReport>()?.warning {
        print_error(&format!("Warning: {}\n", printable(&warning)));
    }
    print(&response.json_or(options.json, |report| text(report, options.dry_run))?);
    Ok(())
}

fn text(report: &ErasureReport, is_dry_run: bool) -> String {
    let [deleted, erased] = if is_dry_run { ["Would delete", "Would erase"] } else { ["Deleted", "Erased"] };
    let deletions = report.deleted.iter().map(|id| format!("{deleted} the consumer {id}\n"));
    deletions.chain(report.erased.iter().map(|id| format!("{erased} the names of {id}\n"))).collect()
}
