//! The metric `kong_upstream_target_health`: the state of the targets of all upstreams, as this node sees them.

use tidegate_core::balancer::pool::{PoolAddress, PoolTarget, TargetResolution};
use tidegate_snapshot::target_groups::TargetGroups;
use tidegate_snapshot::upstream_group::UpstreamGroup;

use crate::endpoints::metrics::page::{MetricsPage, escaped};

const HELP: &str = "Health status of targets of upstream. \
    States = healthchecks_off|healthy|unhealthy|dns_error, value is 1 when state is populated.";
const STATES: [&str; 4] = ["healthchecks_off", "healthy", "unhealthy", "dns_error"];

/// Adds four series for each address of each target: 1 for its state, 0 for the others. As in Kong, a target whose name
/// cannot be resolved has series with an empty address.
pub(super) fn render(page: &mut MetricsPage, groups: &TargetGroups) {
    page.gauge("kong_upstream_target_health", HELP);
    let mut groups: Vec<_> = groups.iter().collect();
    groups.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    groups.into_iter().for_each(|group| upstream(page, group));
}

fn upstream(page: &mut MetricsPage, group: &UpstreamGroup) {
    let pool = group.pool.current();
    for (position, target) in pool.targets.iter().enumerate() {
        if let Some(TargetResolution::Failed(_)) = pool.resolutions.get(position) {
            series(page, group, target, "", "dns_error");
        }
        for address in pool.addresses.iter().filter(|address| address.target as usize == position) {
            series(page, group, target, &address.socket.to_string(), state(group, address));
        }
    }
}

fn state(group: &UpstreamGroup, address: &PoolAddress) -> &'static str {
    match (group.settings.is_checked, address.health.state().is_available()) {
        (false, _) => "healthchecks_off",
        (true, true) => "healthy",
        (true, false) => "unhealthy",
    }
}

fn series(page: &mut MetricsPage, group: &UpstreamGroup, target: &PoolTarget, address: &str, current: &str) {
    let upstream = escaped(&group.name);
    let host = escaped(&target.host);
    let port = target.port;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    for state in STATES {
        let target = format!("upstream=\"{upstream}\",target=\"{host}:{port}\",address=\"{address}\"");
        let labels = format!("{target},state=\"{state}\",subsystem=\"http\"");
        page.listed_sample(&labels, u64::from(state == current));
    }
}
