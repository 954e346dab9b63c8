//! Reads from the operating system how much memory the process may use, and how much it uses.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use rustix::process::{Resource, getrlimit};

use crate::memory::processes;

/// Memory in bytes that is assumed if the system shows no limit.
const ASSUMED_BYTES: u64 = 2 << 30;

static LIMIT_BYTES: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(read_limit()));
/// The memory in bytes of the node's idle processes, such as the one that only forwards signals.
static OTHER_PROCESSES_BYTES: AtomicU64 = AtomicU64::new(0);

/// Returns the memory that the node may use: the least of the machine's memory, the limits of its cgroups, and the limits
/// of its address space and its resident set. Only the first call and `refresh_limit` read them.
pub fn limit_bytes() -> u64 {
    LIMIT_BYTES.load(Relaxed)
}

/// Reads the limits again, because a container or a machine can be resized. Returns the previous `limit_bytes`.
pub fn refresh_limit() -> u64 {
    LIMIT_BYTES.swap(read_limit(), Relaxed)
}

fn read_limit() -> u64 {
    let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroups = cgroup_limit_files(&cgroup).into_iter().filter_map(|file| {
        // Without a limit, the file contains `max`, which is not a number.
        fs::read_to_string(file).ok()?.trim().parse().ok()
    });
    let machine = read_size("/proc/meminfo", "MemTotal:");
    let process = [Resource::As, Resource::Rss].into_iter().filter_map(|resource| getrlimit(resource).current);
    cgroups.chain(machine).chain(process).min().unwrap_or(ASSUMED_BYTES)
}

/// Returns the resident memory of the process; 0 if it is unknown.
pub fn resident_bytes() -> u64 {
    read_size("/proc/self/status", "VmRSS:").unwrap_or_default()
}

/// Like `resident_bytes`, without the pages of the program's file, which the kernel can drop and read again.
pub fn used_bytes() -> u64 {
    read_size("/proc/self/status", "RssAnon:").unwrap_or_default()
}

/// Like `used_bytes`, for the process with this id; 0 if it has ended.
pub fn used_bytes_of(process: u32) -> u64 {
    read_size(&format!("/proc/{process}/status"), "RssAnon:").unwrap_or_default()
}

/// Returns the memory that the other processes of this node use during and after zero-downtime restarts.
pub fn other_processes_bytes() -> u64 {
    OTHER_PROCESSES_BYTES.load(Relaxed) + processes::running().into_iter().map(used_bytes_of).sum::<u64>()
}

/// Sets the memory of idle processes of the node. Those that serve requests are measured; see `processes::add`.
pub fn set_other_processes_bytes(bytes: u64) {
    OTHER_PROCESSES_BYTES.store(bytes, Relaxed);
}

/// Returns the memory that all processes of this node use.
pub fn node_used_bytes() -> u64 {
    used_bytes() + other_processes_bytes()
}

/// Returns the memory that a further process of this node could use: the least that the machine, the cgroups and the limit
/// of the resident set leave. Cached files count as free.
pub fn free_bytes() -> u64 {
    let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroups = cgroup_limit_files(&cgroup).into_iter().filter_map(|file| {
        let limit: u64 = fs::read_to_string(&file).ok()?.trim().parse().ok()?;
        let statistics = fs::read_to_string(file.with_file_name("memory.stat")).ok()?;
        Some(limit.saturating_sub(anonymous_bytes_in(&statistics)?))
    });
    let machine = read_size("/proc/meminfo", "MemAvailable:");
    let process = getrlimit(Resource::Rss).current.map(|limit| limit.saturating_sub(node_used_bytes()));
    cgroups.chain(machine).chain(process).min().unwrap_or(ASSUMED_BYTES)
}

/// Returns the memory of a cgroup that is not in files, from the text of its `memory.stat` in version 1 or 2.
fn anonymous_bytes_in(statistics: &str) -> Option<u64> {
    let value = statistics.lines().find_map(|line| line.strip_prefix("total_rss ").or(line.strip_prefix("anon ")));
    value?.parse().ok()
}

/// Returns the files with the memory limits that apply to a process, from the text of its `/proc/self/cgroup`.
fn cgroup_limit_files(cgroup: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in cgroup.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { continue };
        let (root, names): (_, &[_]) = match controllers {
            // Above `memory.high`, the kernel slows the process down until it is of no use.
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        // The limits of all parent groups apply as well.
        let path = PathBuf::from(path.trim_start_matches('/'));
        for group in path.ancestors() {
            files.extend(names.iter().map(|name| PathBuf::from(root).join(group).join(name)));
        }
    }
    files
}

fn read_size(file: &str, name: &str) -> Option<u64> {
    size_in(&fs::read_to_string(file).ok()?, name)
}

/// Returns the value of a line such as `VmRSS:   50648 kB`, in bytes.
fn size_in(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kilobytes| kilobytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_files_of_a_cgroup_count_as_free() {
        assert_eq!(anonymous_bytes_in("anon 4096\nfile 8192\nanon_thp 0\n"), Some(4096));
        assert_eq!(anonymous_bytes_in("rss 1\ntotal_cache 8192\ntotal_rss_huge 0\ntotal_rss 4096\n"), Some(4096));
    }

    #[test]
    fn limits_of_all_parent_groups_apply() {
        let check = |text: &str, expected: &[&str]| {
            let expected: Vec<_> = expected.iter().map(PathBuf::from).collect();
            assert_eq!(cgroup_limit_files(text), expected, "{text}");
        };
        check("0::/\n", &["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory.high"]);
        check(
            "0::/a\n",
            &[
                "/sys/fs/cgroup/a/memory.max",
                "/sys/fs/cgroup/a/memory.high",
                "/sys/fs/cgroup/memory.max",
                "/sys/fs/cgroup/memory.high",
            ],
        );
        check(
            "4:memory:/x\n3:cpu,cpuacct:/x\n",
            &["/sys/fs/cgroup/memory/x/memory.limit_in_bytes", "/sys/fs/cgroup/memory/memory.limit_in_bytes"],
        );
    }

    #[test]
    fn sizes_are_converted_to_bytes() {
        assert_eq!(size_in("VmPeak:\t  9 kB\nVmRSS:\t   50648 kB\n", "VmRSS:"), Some(50_648 << 10));
        assert_eq!(size_in("VmRSS: many\n", "VmRSS:"), None);
    }
}
