//! The metric `tidegate_upstream_address_available`: which addresses of upstreams receive requests from this node.

use tidegate_snapshot::target_groups::TargetGroups;

use crate::endpoints::metrics::page::{MetricsPage, escaped};

pub(crate) fn render(page: &mut MetricsPage, upstreams: &TargetGroups) {
    let help = "Whether the address of an upstream is available: it is healthy and not paused.";
    page.gauge("tidegate_upstream_address_available", help);
    for group in upstreams.all() {
        let upstream = escaped(&group.name);
        for address in &group.pool.current().addresses {
            let labels = format!("upstream=\"{upstream}\",address=\"{}\"", address.socket);
            page.listed_sample(&labels, u64::from(address.health.state().is_available()));
        }
    }
}
