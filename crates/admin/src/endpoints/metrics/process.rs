//! Metrics of this process under the names that Kong has for nginx and Lua, so that Kong's dashboards show them.

use uuid::Uuid;

use crate::endpoints::info::memory;
use crate::endpoints::metrics::page::MetricsPage;

/// Adds metrics of timers, which are always 0, and of memory. The resident memory of this process is reported as the
/// memory of Lua and as nginx's shared memory, and the machine's memory as the capacity of the shared memory.
pub(super) fn render(page: &mut MetricsPage, node: Uuid) {
    page.gauge("kong_nginx_timers", "Number of Nginx timers");
    page.by("state", [("running", 0), ("pending", 0)]);
    let (used, total) = memory();
    let labels = format!("node_id=\"{node}\",shared_dict=\"kong\",kong_subsystem=\"http\"");
    let process = format!("node_id=\"{node}\",pid=\"{}\",kong_subsystem=\"http\"", std::process::id());
    page.gauge("kong_memory_workers_lua_vms_bytes", "Allocated bytes in worker Lua VM").sample(&process, used);
    page.gauge("kong_memory_lua_shared_dict_bytes", "Allocated slabs in bytes in a shared_dict").sample(&labels, used);
    page.gauge("kong_memory_lua_shared_dict_total_bytes", "Total capacity in bytes of a shared_dict");
    page.sample(&labels, total);
}
