//! Says why the usage of a period is incomplete, or cannot be read.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use http::StatusCode;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::unix_ms;
use tidegate_base::problem_codes;
use tidegate_limits::usage::finality::{LostProcess, UsageStanding};
use tidegate_limits::usage::report::{UsageArchive, UsagePeriod};

use crate::answers::usage_report::{MissingProcess, UsageReport};
use crate::endpoints::usage::report::arguments::timestamp;
use crate::handles::AdminHandles;

pub(super) const STOPPING: &str = "this node stops, or its disk does not respond: ask another";

pub(super) fn archive(handles: &AdminHandles) -> Result<Arc<dyn UsageArchive>, &'static str> {
    handles.live.usage.get().and_then(Weak::upgrade).ok_or(STOPPING)
}

pub(super) fn cluster_s(handles: &AdminHandles) -> u64 {
    handles.cluster.counters().map_or(unix_ms(), |counters| counters.cluster_ms(unix_ms())) / 1_000
}

pub(super) fn or_unavailable(reply: Result<Reply, String>) -> Reply {
    reply.unwrap_or_else(|error| reply::message(StatusCode::SERVICE_UNAVAILABLE, &error))
}

pub(super) fn expiry_sentence(period: &UsagePeriod) -> String {
    let first = timestamp(period.range.start).strftime("%F");
    format!("usage before {first} has expired: ask for a later period; usage_retention_days sets how long it is kept")
}

pub(super) fn keep_open(standing: &mut UsageStanding, reason: Option<String>) {
    standing.is_final &= reason.is_none();
    standing.pending.extend(reason);
}

/// Returns a sentence while the node looks for its first peer. Without a database, it cannot know what the others have
/// recorded.
pub(super) fn lack_of_peers(handles: &AdminHandles) -> Option<String> {
    let is_cut_off =
        || handles.ledger.problems().list().iter().any(|(code, _)| *code == problem_codes::SEEDS_UNREACHABLE);
    let is_alone = handles.ledger.store().usage_table().is_none() && handles.cluster.view().nodes.len() == 1;
    let is_looking = is_alone && (!handles.is_proxy_open.load(Ordering::Relaxed) || is_cut_off());
    is_looking.then(|| "this node has reached none of its seeds: start them, or correct cluster_seeds".to_owned())
}

/// Returns a sentence for each reason why usage may be missing.
pub(super) fn warnings(pending: &[String], missing: &[MissingProcess]) -> Vec<String> {
    let mut warnings = Vec::from_iter(pending.iter().cloned().chain(missing.iter().map(MissingProcess::sentence)));
    warnings.dedup();
    warnings
}

impl UsageReport {
    pub(crate) fn warnings(&self) -> Vec<String> {
        warnings(&self.pending, &self.missing)
    }
}

impl MissingProcess {
    pub(super) fn of(LostProcess { node_id, region, started_ms, hour_s }: LostProcess) -> Self {
        let [started_at, hour] = [started_ms / 1_000, hour_s].map(|it| timestamp(it).to_string());
        Self { node: node_id, region, started_at, hour }
    }

    fn sentence(&self) -> String {
        let Self { node, region, hour, .. } = self;
        format!(
            "the node {node} in {region} has crashed or is cut off since the hour from {hour}: its last requests may be missing"
        )
    }
}
