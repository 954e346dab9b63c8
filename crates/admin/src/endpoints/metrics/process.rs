//! Metrics of this process under the names that Kong has for nginx and Lua, so that Kong's dashboards show them.

use std::fs;

use uuid::Uuid;

use crate::endpoints::metrics::page::MetricsPage;

/// Adds metrics of timers, which are always 0, and of memory. The resident memory of this process is reported as the
/// memory of Lua and as nginx's shared memory, and the machine's memory as the capacity of the shared memory.
pub(super) fn render(page: &mut MetricsPage, node: Uuid) {
    page.family("kong_nginx_timers", "gauge", "Number of Nginx timers");
    for state in ["running", "pending"] {
        page.sample("kong_nginx_timers", &format!("state=\"{state}\""), 0);
    }
    let read = |path: &str, name: &str| fs::read_to_string(path).ok().and_then(|text| bytes_of(&text, name));
    let (used, total) = (read("/proc/self/status", "VmRSS:"), read("/proc/meminfo", "MemTotal:"));
    let labels = format!("node_id=\"{node}\",shared_dict=\"kong\",kong_subsystem=\"http\"");
    let process = format!("node_id=\"{node}\",pid=\"{}\",kong_subsystem=\"http\"", std::process::id());
    for (name, help, labels, value) in [
        ("kong_memory_workers_lua_vms_bytes", "Allocated bytes in worker Lua VM", &process, used),
        ("kong_memory_lua_shared_dict_bytes", "Allocated slabs in bytes in a shared_dict", &labels, used),
        ("kong_memory_lua_shared_dict_total_bytes", "Total capacity in bytes of a shared_dict", &labels, total),
    ] {
        page.family(name, "gauge", help);
        page.sample(name, labels, value.unwrap_or_default());
    }
}

/// Returns the value of a line such as `VmRSS:   50648 kB`, in bytes.
fn bytes_of(text: &str, name: &str) -> Option<u64> {
    let kilobytes = text.lines().find_map(|line| line.strip_prefix(name))?.trim().strip_suffix(" kB")?;
    Some(kilobytes.parse::<u64>().ok()? * 1024)
}

#[test]
fn sizes_are_converted_to_bytes() {
    assert_eq!(bytes_of("VmPeak:\t  9 kB\nVmRSS:\t   50648 kB\n", "VmRSS:"), Some(50_648 * 1024));
    assert_eq!(bytes_of("VmRSS: many\n", "VmRSS:"), None);
}
