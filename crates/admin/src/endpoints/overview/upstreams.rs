//! `GET /cluster/upstreams`: the targets and retry budgets of the upstreams, as all nodes see them.
//!
//! Each node decides the health of a target for itself. It reports only what is wrong, so that the answers of a healthy
//! cluster are empty whatever its size.

use std::collections::HashMap;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, ReplyResult};
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_core::balancer::health::HealthState;
use tidegate_core::balancer::pool::{PoolTarget, TargetResolution};
use tidegate_proto::call::messages::{RetryFigures, TargetProblem, UpstreamFinding};
use tidegate_proto::call::topics::UPSTREAM_STATES;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_snapshot::upstream_group::UpstreamGroup;
use uuid::Uuid;

use crate::answers::upstreams::{ProblemOnNode, ShownTarget, ShownUpstream, UpstreamReport};
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};

/// The findings of all nodes.
#[derive(Default)]
struct Findings {
    problems: HashMap<Uuid, Vec<ProblemOnNode>>,
    retries: HashMap<Uuid, RetryFigures>,
}

/// Returns this node's answer to `UPSTREAM_STATES`.
pub(crate) fn answer(live: &LiveSnapshot) -> Vec<UpstreamFinding> {
    let snapshot = live.load();
    let groups = snapshot.iter().flat_map(|snapshot| snapshot.upstreams.iter());
    groups.flat_map(|group| findings(group)).collect()
}

/// Responds with at most `size` upstreams. `upstream`: the id or name of the only one; `search`: a part of the name.
pub(crate) async fn list(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let size = query.size()?;
    let (reports, missing) = node_answers::collect(handles, UPSTREAM_STATES, (), answer(&handles.live)).await;
    let nodes = reports.len();
    let findings = Findings::new(reports);
    let snapshot = handles.live.load();
    let key = query.first("upstream");
    let search = query.first("search").unwrap_or_default().to_lowercase();
    let mut groups: Vec<_> = snapshot.iter().flat_map(|snapshot| snapshot.upstreams.iter()).collect();
    groups.retain(|group| key.is_none_or(|key| *key == *group.name || key.parse() == Ok(group.id)));
    if key.is_some() && groups.is_empty() {
        return Ok(reply::not_found());
    }
    groups.retain(|group| group.name.to_lowercase().contains(&search));
    let is_fine =
        |group: &UpstreamGroup| !group.targets.iter().any(|target| findings.problems.contains_key(&target.id));
    groups.sort_by_cached_key(|group| (is_fine(group), group.name.clone()));
    let data = groups.iter().take(size).map(|group| findings.row(group)).collect();
    Ok(typed::ok(UpstreamReport { data, total: groups.len(), nodes, missing }))
}

fn findings(group: &UpstreamGroup) -> Vec<UpstreamFinding> {
    let pool = group.pool.current();
    let mut states = vec![Vec::new(); pool.targets.len()];
    for address in &pool.addresses {
        if let Some(of_target) = states.get_mut(address.target as usize) {
            of_target.push(address.health.state());
        }
    }
    let targets = pool.targets.iter().zip(&pool.resolutions).zip(states);
    let targets = targets.filter_map(|((target, resolution), states)| {
        Some(UpstreamFinding::Target(target.id, problem(resolution, &states)?))
    });
    let record = *group.pool.retries.locked();
    let budget_used = record.used(unix_s().unsigned_abs());
    let retries = RetryFigures { retries: record.retries, refused: record.refused, budget_used };
    targets.chain((record.retries > 0).then_some(UpstreamFinding::Retries(group.id, retries))).collect()
}

/// Returns what is wrong with a target whose addresses have these states.
fn problem(resolution: &TargetResolution, states: &[HealthState]) -> Option<TargetProblem> {
    let available = states.iter().filter(|state| state.is_available()).count();
    match resolution {
        TargetResolution::Failed(_) => Some(TargetProblem::DnsError),
        _ if available == states.len() => None,
        _ if available > 0 => Some(TargetProblem::Degraded),
        _ if states.iter().all(|state| state.paused(false).is_available()) => Some(TargetProblem::Paused),
        _ => Some(TargetProblem::Unhealthy),
    }
}

impl Findings {
    fn new(reports: Vec<NodeAnswer<Vec<UpstreamFinding>>>) -> Self {
        let mut all = Self::default();
        for NodeAnswer { node, region, response } in reports {
            for finding in response {
                match finding {
                    UpstreamFinding::Target(id, state) => {
                        let problem = ProblemOnNode { node: node.clone(), region: region.clone(), state };
                        all.problems.entry(id).or_default().push(problem);
                    }
                    UpstreamFinding::Retries(id, figures) => {
                        let sum = all.retries.entry(id).or_default();
                        sum.retries = sum.retries.saturating_add(figures.retries);
                        sum.refused = sum.refused.saturating_add(figures.refused);
                        sum.budget_used = sum.budget_used.max(figures.budget_used.min(1.0));
                    }
                }
            }
        }
        all
    }

    fn row(&self, group: &UpstreamGroup) -> ShownUpstream {
        let target = |PoolTarget { id, host, port, weight, region, .. }: &PoolTarget| {
            let target = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
            let problems = self.problems.get(id).cloned().unwrap_or_default();
            ShownTarget { id: *id, target, weight: *weight, region: region.clone(), problems }
        };
        let retries = self.retries.get(&group.id).copied().unwrap_or_default();
        ShownUpstream {
            id: group.id,
            name: group.name.clone(),
            is_checked: group.settings.is_checked,
            circuit_breaker: group.settings.failures_max,
            retries: retries.retries,
            refused_retries: retries.refused,
            retry_budget_used: retries.budget_used,
            targets: group.targets.iter().map(target).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_of_a_target_follows_from_its_addresses() {
        let (up, down) = (HealthState::set_manually(true), HealthState::set_manually(false));
        let of = |states: &[HealthState]| problem(&TargetResolution::Resolved, states);
        assert_eq!([of(&[]), of(&[up, up])], [None, None]);
        assert_eq!(of(&[up, down]), Some(TargetProblem::Degraded));
        assert_eq!(of(&[up.paused(true)]), Some(TargetProblem::Paused));
        assert_eq!(of(&[up.paused(true), down.paused(true)]), Some(TargetProblem::Unhealthy));
        assert_eq!(problem(&TargetResolution::Failed("no name".into()), &[]), Some(TargetProblem::DnsError));
    }
}
