//! Divides the memory that the process may use among the tables that traffic fills, so that their defaults fit together.

use std::path::PathBuf;
use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};

/// Number of equal parts of the memory.
const PARTS: u64 = 64;
/// Memory in bytes that is assumed if the system shows no limit.
const ASSUMED_BYTES: u64 = 2 << 30;

/// The least of the limits of the process's cgroups, of its address space, and of the machine's memory, in bytes.
static AVAILABLE_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let cgroup = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroups = cgroup_limit_files(&cgroup).into_iter().filter_map(|file| {
        // Without a limit, the file contains `max`, which is not a number.
        std::fs::read_to_string(file).ok()?.trim().parse().ok()
    });
    let machine = std::fs::read_to_string("/proc/meminfo").ok().and_then(|text| total_memory(&text));
    cgroups.chain(machine).chain(getrlimit(Resource::As).current).min().unwrap_or(ASSUMED_BYTES)
});

/// A use of memory that has a fixed part of it.
#[derive(Clone, Copy, Debug)]
pub enum MemoryShare {
    /// The counters of rate limits, the totals of peers, and the count book while it is merged.
    Limits,
    /// The buffers of client connections.
    Clients,
    /// The responses of `proxy-cache`.
    Responses,
    Sessions,
    /// One cache of checked tokens.
    Tokens,
    /// `kong.cache`.
    LuaCache,
    /// The series by consumer and status of one worker.
    Metrics,
}

impl MemoryShare {
    /// Returns the size of the share. The first call reads files of the system.
    pub fn bytes(self) -> usize {
        usize::try_from(*AVAILABLE_BYTES / PARTS * self.parts()).unwrap_or(usize::MAX)
    }

    fn parts(self) -> u64 {
        match self {
            Self::Limits => 22,
            Self::Clients => 8,
            Self::Responses | Self::Sessions | Self::LuaCache => 4,
            Self::Metrics => 3,
            Self::Tokens => 1,
        }
    }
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
        assert!(MemoryShare::Clients.bytes() > 0);
    }

    #[test]
    fn all_shares_together_leave_a_quarter_for_the_program_and_its_configuration() {
        use MemoryShare::*;

        // Tokens have a table for their provider, and one for each worker.
        let shares = [Limits, Clients, Responses, Sessions, Tokens, Tokens, LuaCache, Metrics];
        assert!(shares.into_iter().map(MemoryShare::parts).sum::<u64>() <= PARTS * 3 / 4);
    }
}
