//! Metrics of this process: its memory and its volume. Some have the names that Kong has for nginx and Lua, so that Kong's
//! dashboards show them.

use tidegate_base::memory;
use tidegate_base::volume::VolumeSpace;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::endpoints::metrics::page::MetricsPage;

/// Adds metrics of timers, which are always 0, and of memory. The resident memory of this process is reported as the
/// memory of Lua and as nginx's shared memory, and the memory limit as the capacity of the shared memory.
pub(super) fn render(page: &mut MetricsPage, node: Uuid) {
    page.gauge("kong_nginx_timers", "Number of Nginx timers");
    page.by("state", [("running", 0), ("pending", 0)]);
    let used = memory::resident_bytes();
    let labels = format!("node_id=\"{node}\",shared_dict=\"kong\",kong_subsystem=\"http\"");
    let process = format!("node_id=\"{node}\",pid=\"{}\",kong_subsystem=\"http\"", std::process::id());
    page.gauge("kong_memory_workers_lua_vms_bytes", "Allocated bytes in worker Lua VM").sample(&process, used);
    page.gauge("kong_memory_lua_shared_dict_bytes", "Allocated slabs in bytes in a shared_dict").sample(&labels, used);
    page.gauge("kong_memory_lua_shared_dict_total_bytes", "Total capacity in bytes of a shared_dict");
    page.sample(&labels, memory::limit_bytes());
}

/// Adds how full the memory and the volume are.
pub(super) fn capacity(page: &mut MetricsPage, ledger: &Ledger) {
    page.gauge("tidegate_memory_limit_bytes", "Memory that the node may use.").value(memory::limit_bytes());
    page.gauge(
        "tidegate_memory_used_bytes",
        "Resident memory of all processes of the node, without the program's file.",
    )
    .value(memory::node_used_bytes());
    page.gauge(
        "tidegate_memory_draining_bytes",
        "The part of the used memory that processes hold which have handed the node over, or prepare to take it.",
    )
    .value(memory::other_processes_bytes());
    page.gauge("tidegate_configuration_bytes", "Estimated memory of all entities, with their compiled forms.")
        .value(ledger.configuration_bytes());
    page.gauge("tidegate_compiled_schemas_bytes", "Estimated memory of the schemas that validate requests.")
        .value(memory::CompiledMemory::schema_bytes());
    page.gauge("tidegate_configuration_max_bytes", "Memory for entities on the member that has least of it.")
        .value(ledger.room().max_bytes);
    page.gauge("tidegate_tombstones_bytes", "Estimated memory of the embedded store's records of deleted entities.")
        .value(ledger.tombstone_bytes());

    let volume = VolumeSpace::latest();
    page.gauge("tidegate_volume_size_bytes", "Size of the volume that has the prefix.");
    if let Some(volume) = volume {
        page.value(volume.size_bytes);
    }
    page.gauge("tidegate_volume_free_bytes", "Free space on the volume that has the prefix.");
    if let Some(volume) = volume {
        page.value(volume.free_bytes);
    }
}
