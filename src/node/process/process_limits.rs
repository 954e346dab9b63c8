//! The limits that the system sets for this process, and how much of them client connections may use.

use rustix::process::{Resource, getrlimit, setrlimit};

/// How many files the connections of the proxy may have open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionShares {
    /// Maximum number of client connections.
    pub clients: usize,
    /// Maximum number of outgoing sockets: connections to upstreams, and all others that `listen::socket_budget` counts.
    pub upstreams: usize,
}

/// Whether `ulimit -v` applies. The resident memory then does not show how much is left.
pub fn has_limited_address_space() -> bool {
    getrlimit(Resource::As).current.is_some()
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Workers get unequal shares of the connections, and each refuses some requests before its share is used up.
    #[test]
    fn the_hard_limit_of_fly_toml_fits_into_the_open_files_of_a_machine() {
        const FILES_ON_FLY: u64 = 10_240;
        let manifest = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/fly.toml")).unwrap();
        let hard_limit = manifest.lines().find_map(|line| line.trim().strip_prefix("hard_limit = ")).unwrap();
        let hard_limit: usize = hard_limit.parse().unwrap();

        let shares = ConnectionShares::of_limit(FILES_ON_FLY);
        let connections = shares.clients.min(shares.upstreams);
        assert!((connections / 2..=connections * 3 / 4).contains(&hard_limit), "{hard_limit} of {connections}");
    }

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
}
