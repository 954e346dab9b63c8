//! The mistakes of the demo: a rollout that it starts itself and that the guard takes back, and a draft of another one.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use http::HeaderValue;
use serde_json::json;
use tidegate_admin::answers::rollouts::RolloutSummary;
use tidegate_proto::rollout::RolloutState;
use tokio::time::sleep;

use crate::cli::client::NodeClient;
use crate::cli::demo::ports::RegionPorts;
use crate::cli::demo::text::{DRAFT, console_url};
use crate::cli::terminal::{cell, print, printable};

/// The name of the rollout that the demo starts.
const STARTED: &str = "login-for-all";

const FORM: &str = "application/x-www-form-urlencoded";
/// Number of requests to each region before the start, with which the guard compares.
const ROUNDS_BEFORE: usize = 50;
/// Pause between two requests to a region.
const PAUSE: Duration = Duration::from_millis(20);
/// Time after which the demo stops waiting for the guard.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Creates both rollouts as drafts.
pub(super) async fn prepare(admin: &NodeClient) -> Result<(), String> {
    let batch = |method, path, body| json!([{ "method": method, "path": path, "body": body }]).to_string();
    for (name, batch) in [
        (DRAFT, batch("PATCH", "/plugins/shop-keys", json!({ "config": { "key_names": ["x-api-key"] } }))),
        (STARTED, batch("POST", "/routes/news/plugins", json!({ "name": "key-auth" }))),
    ] {
        admin.post("/rollouts", FORM, format!("name={name}")).await?.json()?;
        let mut in_rollout = admin.clone();
        in_rollout.rollout = Some(HeaderValue::from_static(name));
        in_rollout.post("/batch", "application/json", batch).await?.json()?;
    }
    Ok(())
}

/// Rolls a login for a public route out to the first region, while clients use that route in all regions. Prints what
/// the clients saw.
pub(super) async fn show(admin: &NodeClient, regions: &[RegionPorts]) -> Result<(), String> {
    let first = regions.first().ok_or("the demo has no regions")?;
    for _ in 0..ROUNDS_BEFORE {
        failures_of_round(regions).await;
    }
    print(&format!(
        "\nA mistake: the rollout {STARTED} puts a login on the public route /news, first in {}.\n",
        first.name
    ));
    let path = format!("/rollouts/{STARTED}");
    let stages = json!({ "stages": [{ "regions": [first.name], "seconds": 3_600 }, {}] }).to_string();
    let mut rollout: RolloutSummary = admin.post(&format!("{path}/start"), "application/json", stages).await?.read()?;

    let start = Instant::now();
    let mut failures = vec![0; regions.len()];
    while rollout.state == RolloutState::Running && start.elapsed() < WAIT_MAX {
        for (count, has_failed) in failures.iter_mut().zip(failures_of_round(regions).await) {
            *count += u32::from(has_failed);
        }
        rollout = admin.get(&path, &[("changes", "false")]).await?.read()?;
    }
    let failures = regions.iter().zip(failures).map(|(region, count)| format!("{count} in {}", region.name));
    print(&format!(
        "  After {:.1} s it is {}: {}.\n  Failed requests: {}. See {}{path}\n",
        start.elapsed().as_secs_f64(),
        printable(rollout.state.as_str()),
        cell(&rollout.reason),
        Vec::from_iter(failures).join(", "),
        console_url(first)
    ));
    Ok(())
}

/// Sends one request to each region, and returns for each whether it has failed.
async fn failures_of_round(regions: &[RegionPorts]) -> Vec<bool> {
    sleep(PAUSE).await;
    let has_failed =
        |proxy: NodeClient| async move { !proxy.get("/news", &[]).await.is_ok_and(|it| it.status.is_success()) };
    join_all(regions.iter().map(|region| has_failed(NodeClient::new(region.proxy.into())))).await
}
