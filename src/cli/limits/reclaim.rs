//! `tidegate limits reclaim`: returns the lost rights of strict limits to the cluster.

use std::time::Duration;

use tidegate_admin::answers::counters::ReclaimReport;

use crate::cli::client::NodeClient;
use crate::cli::terminal::{pretty, printable, utc_time};

/// The node waits for the weights, for the answers of its peers, and for their counts.
const TIMEOUT: Duration = Duration::from_secs(90);
const RESPONSE_LEN_MAX: usize = 1 << 20;

pub(super) async fn run(admin: NodeClient, is_json: bool) -> Result<String, String> {
    let admin = admin.with_limits(TIMEOUT, RESPONSE_LEN_MAX);
    let response = admin.post("/cluster/strict/reclaim", "application/json", "{}".to_owned()).await?;
    if is_json {
        return Ok(pretty(&response.json()?));
    }

    let report: ReclaimReport = response.read()?;
    let mut text = String::new();
    for (period, part) in report.shares.iter().filter(|(_, part)| **part > 0.0) {
        let period = printable(period);
        text +=
            &format!("Reclaimed {:.0} % of the strict limits per {period}, less the counted requests\n", part * 100.0);
    }
    if text.is_empty() {
        text += "No share of a strict limit was missing\n";
    }

    // Always said: a lost node may have had only borrowed permits, and one that is back with an empty disk has no time.
    text += "Clients can exceed their limits by any requests that a lost node or disk had not reported\n";
    for (node, since_s) in &report.unknown_since {
        let since = utc_time(*since_s).unwrap_or_default();
        text +=
            &format!("Requests to {} are unknown from {since} on: as many may be admitted again\n", printable(node));
    }
    Ok(text)
}
