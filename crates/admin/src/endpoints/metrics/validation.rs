//! The metric of the invalid requests that a plugin has let pass, because it only notifies.

use tidegate_base::clock::unix_ms;
use tidegate_base::order::Order;
use tidegate_cluster::core::view::Cluster;

use crate::endpoints::metrics::page::{MetricsPage, escaped};

/// The table of the would-be refusals bounds the number of series.
pub(super) fn render(page: &mut MetricsPage, cluster: &dyn Cluster) {
    let help = "Invalid requests that passed because their validation only notifies.";
    page.counter("tidegate_validation_would_refuse_total", help);

    let entries = cluster.counters().into_iter().flat_map(|counters| counters.shadow().entries(unix_ms()));
    let mut invalid = Vec::from_iter(entries.filter_map(|(subject, operation)| Some((subject, operation?))));
    invalid.order_by_key(|(subject, _)| subject.subject);
    for (subject, operation) in invalid {
        let (consumer, operation) = (escaped(&subject.name.identifier), escaped(&operation.name));
        let labels = format!("plugin_id=\"{}\",consumer=\"{consumer}\",operation=\"{operation}\"", subject.plugin);
        page.listed_sample(&labels, subject.requests);
    }
}
