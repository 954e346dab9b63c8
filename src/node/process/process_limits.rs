//! The limits that the system sets for this process, and how much of them client connections may use.

use std::path::PathBuf;

use rustix::process::{Resource, getrlimit, setrlimit};

/// Client connections may hold the memory that is available to the process divided by this number.
const CLIENT_MEMORY_PART: u64 = 8;
/// Memory in bytes that is planned per client connection, from which the maximum number of connections follows. An idle
/// connection takes about as much without TLS, and three times as much with TLS.
pub const IDLE_CONNECTION_BYTES: usize = 8 * 1024;

/// How many files the connections of the proxy may have open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionShares {
    /// Maximum number of client connections.
    pub clients: usize,
    /// Maximum number of outgoing sockets: connections to upstreams, and all others that `listen::socket_budget` counts.
    pub upstreams: usize,
}

impl ConnectionShares {
    /// Raises the process's limit of open files as far as the system allows, and divides it.
    pub fn of_process() -> Self {
        let mut limit = getrlimit(Resource::Nofile);
        if limit.current != limit.maximum {
            let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
            match setrlimit(Resource::Nofile, raised) {
                Ok(()) => limit = raised,
                Err(error) => tracing::warn!(%error, "cannot raise the limit of open files to its maximum"),
            }
        }
        Self::of_limit(limit.current.unwrap_or(u64::MAX))
    }

    /// Reserves an eighth of `limit`, at least 128 files and at most 4,096, for the Admin API, the status listener, the
    /// cluster, the store and the logs. Clients and upstreams get an equal part of the rest, because most requests need
    /// one connection of each.
    fn of_limit(limit: u64) -> Self {
        let reserved = (limit / 8).clamp(128, 4_096).min(limit / 2);
        let half = usize::try_from((limit - reserved) / 2).unwrap_or(usize::MAX).max(1);
        Self { clients: half, upstreams: half }
    }
}

/// Returns the number of bytes that client connections may hold: an eighth of the memory that is available to the
/// process.
pub fn client_memory_bytes() -> usize {
    let cgroup = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroups = cgroup_limit_files(&cgroup).into_iter().filter_map(|file| {
        // Without a limit, the file contains `max`, which is not a number.
        std::fs::read_to_string(file).ok()?.trim().parse().ok()
    });
    let machine = std::fs::read_to_string("/proc/meminfo").ok().and_then(|text| total_memory(&text));
    let available = cgroups.chain(machine).chain(getrlimit(Resource::As).current).min().unwrap_or(2 << 30);
    usize::try_from(available / CLIENT_MEMORY_PART).unwrap_or(usize::MAX)
}

/// Returns the files with the memory limits that apply to a process, from the text of its `/proc/self/cgroup`.
fn cgroup_limit_files(cgroup: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in cgroup.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { continue };
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        // The limits of all parent groups apply as well.
        let path = PathBuf::from(path.trim_start_matches('/'));
        files.extend(path.ancestors().map(|group| PathBuf::from(root).join(group).join(file)));
    }
    files
}

/// Returns the machine's memory in bytes, from the text of `/proc/meminfo`.
fn total_memory(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kilobytes| kilobytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_reserved_for_everything_but_the_proxy() {
        for (limit, half) in [(256, 64), (100, 25), (1_024, 448), (20_000, 8_750), (1 << 20, 522_240), (0, 1)] {
            assert_eq!(
                ConnectionShares::of_limit(limit),
                ConnectionShares { clients: half, upstreams: half },
                "{limit}"
            );
        }
    }

    #[test]
    fn limits_of_all_parent_groups_apply() {
        let check = |text: &str, expected: &[&str]| {
            let expected: Vec<_> = expected.iter().map(PathBuf::from).collect();
            assert_eq!(cgroup_limit_files(text), expected, "{text}");
        };
        check("0::/\n", &["/sys/fs/cgroup/memory.max"]);
        check(
            "0::/a/b\n",
            &["/sys/fs/cgroup/a/b/memory.max", "/sys/fs/cgroup/a/memory.max", "/sys/fs/cgroup/memory.max"],
        );
        check(
            "4:memory:/x\n3:cpu,cpuacct:/x\n",
            &["/sys/fs/cgroup/memory/x/memory.limit_in_bytes", "/sys/fs/cgroup/memory/memory.limit_in_bytes"],
        );
        assert_eq!(total_memory("MemFree: 1 kB\nMemTotal:       2048 kB\n"), Some(2 << 20));
        assert!(client_memory_bytes() > 0);
    }
}
