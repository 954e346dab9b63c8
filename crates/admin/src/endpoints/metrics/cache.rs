//! Metrics of the responses that `proxy-cache` stores.

use tidegate_core::plugin::tools::response_cache::ResponseCache;

use crate::endpoints::metrics::page::MetricsPage;

pub(super) fn render(page: &mut MetricsPage, cache: &ResponseCache) {
    page.counter("tidegate_cache_requests_total", "Requests of routes with proxy-cache, by the part of the cache.");
    page.by("result", cache.statistics().results());
    page.counter(
        "tidegate_cache_bypasses_total",
        "Requests that were not looked up, and responses that were not stored.",
    );
    page.by("reason", cache.statistics().reasons());

    let occupancy = cache.occupancy();
    page.gauge("tidegate_cache_entries", "Entries of the cache, also expired ones.").value(occupancy.entries);
    page.gauge("tidegate_cache_bytes", "Memory of the entries of the cache.").value(occupancy.bytes);
    page.gauge("tidegate_cache_max_bytes", "The setting proxy_cache_memory_max.").value(occupancy.bytes_max);
    page.counter("tidegate_cache_evictions_total", "Entries that were removed for others.").value(occupancy.evicted);
    page.counter("tidegate_cache_purges_total", "Purges that this node has applied, without writes.")
        .value(cache.purges());
}
