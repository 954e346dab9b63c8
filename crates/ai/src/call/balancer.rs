//! The order in which a call tries its targets, and which outcomes make it try the next.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use http::HeaderName;
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_base::order::Order;
use tidegate_core::balancer::wheel;
use tidegate_core::balancer::xxhash32::xxhash32;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::diversion::TryOutcome;
use tidegate_plugin_kit::decode::header_config::header_name;

/// The record `balancer` of `ai-proxy-advanced`. Its declaration gives each member a default.
#[derive(Default, Deserialize)]
pub(crate) struct BalancerConfig {
    algorithm: Option<String>,
    hash_on_header: Option<String>,
    retries: Option<usize>,
    failover_criteria: Option<Vec<String>>,
    max_fails: Option<u64>,
    fail_timeout: Option<u64>,
    connect_timeout: Option<u64>,
    write_timeout: Option<u64>,
    read_timeout: Option<u64>,
}

#[derive(Clone, Copy)]
pub(crate) struct BalancedTarget {
    pub weight: u32,
    /// A number that the target keeps when others are added or removed.
    pub identity: u32,
}

pub(crate) struct Balancer {
    targets: Box<[BalancedTarget]>,
    /// The groups of targets, the preferred one first. Each has its targets in the order of their turns.
    groups: Vec<Box<[u32]>>,
    /// Number of calls so far, for each first candidate, so that the calls for one model do not skip turns of another.
    turns: Box<[AtomicUsize]>,
    /// The header whose value selects the target.
    hash_on: Option<HeaderName>,
    /// For each target, its failures and the Unix time in ms of the last one.
    failures: Box<[(AtomicU64, AtomicU64)]>,
    failover_criteria: Vec<String>,
    max_fails: u64,
    fail_timeout_ms: u64,
    pub retries: usize,
    /// To connect, to write and to read.
    pub timeouts_ms: [u64; 3],
}

impl BalancedTarget {
    /// Weighted rendezvous hashing: a key goes to the nearest target, so it moves only when that one comes or goes.
    fn distance(self, key: u32) -> f64 {
        let hash = xxhash32([key, self.identity].map(u32::to_le_bytes).as_flattened());
        -((f64::from(hash) + 0.5) / 2_f64.powi(32)).ln() / f64::from(self.weight)
    }
}

impl Balancer {
    pub(crate) fn new(config: BalancerConfig, targets: &[BalancedTarget]) -> Result<Self, String> {
        let algorithm = config.algorithm.as_deref().unwrap_or_default();
        let mut members: Vec<(u32, u32)> = (0..).zip(targets.iter().map(|it| it.weight)).collect();
        members.order_by_key(|(_, weight)| Reverse(*weight));
        let hash_on = config.hash_on_header.filter(|_| algorithm == "consistent-hashing");
        Ok(Self {
            targets: targets.into(),
            groups: members.chunk_by(|a, b| algorithm != "priority" || a.1 == b.1).map(wheel::turns).collect(),
            turns: targets.iter().map(|_| AtomicUsize::default()).collect(),
            hash_on: hash_on.as_deref().map(header_name).transpose()?,
            failures: targets.iter().map(|_| Default::default()).collect(),
            failover_criteria: config.failover_criteria.unwrap_or_else(|| vec!["error".into(), "timeout".into()]),
            max_fails: config.max_fails.unwrap_or(0),
            fail_timeout_ms: config.fail_timeout.unwrap_or(10_000),
            retries: config.retries.unwrap_or(5),
            timeouts_ms: [config.connect_timeout, config.write_timeout, config.read_timeout]
                .map(|it| it.unwrap_or(60_000)),
        })
    }

    /// Sorts the positions of targets into the order in which they are tried.
    pub(crate) fn sort(&self, candidates: &mut [u32], exchange: &Exchange<'_>) {
        let [first, _, ..] = *candidates else { return };
        if let Some(value) = self.hash_on.as_ref().and_then(|name| exchange.header_values(name).next()) {
            let key = xxhash32(value.as_bytes());
            // The bits of positive numbers have the order of the numbers.
            return candidates.sort_by_cached_key(|target| self.targets[*target as usize].distance(key).to_bits());
        }
        let turn = self.turns[first as usize].fetch_add(1, Relaxed);
        let mut ranks: SmallVec<[usize; 8]> = smallvec::smallvec![usize::MAX; self.failures.len()];
        let mut next_rank = 0;
        for group in &self.groups {
            let is_candidate =
                |target: &&u32| candidates.contains(target) && !self.is_paused(**target, exchange.now_ms);
            let count = group.iter().filter(is_candidate).count();
            for target in group.iter().filter(is_candidate).cycle().skip(turn % count.max(1)).take(count) {
                if ranks[*target as usize] == usize::MAX {
                    (ranks[*target as usize], next_rank) = (next_rank, next_rank + 1);
                }
            }
        }
        candidates.sort_by_key(|target| ranks[*target as usize]);
    }

    /// Whether a target has failed too often, so that it is tried last.
    pub(crate) fn is_paused(&self, target: u32, now_ms: u64) -> bool {
        let (count, last_ms) = &self.failures[target as usize];
        self.max_fails > 0
            && count.load(Relaxed) >= self.max_fails
            && now_ms < last_ms.load(Relaxed) + self.fail_timeout_ms
    }

    /// Records the outcome of a try at the Unix time `now_ms`. Returns whether the next target is tried.
    pub(crate) fn fails_over(&self, target: u32, outcome: TryOutcome, now_ms: u64) -> bool {
        let lists = |name: &str| self.failover_criteria.iter().any(|criterion| criterion == name);
        let (is_listed, is_failure, was_sent) = match outcome {
            TryOutcome::Failure { is_timeout: true, was_sent } => (lists("timeout"), true, was_sent),
            TryOutcome::Failure { was_sent, .. } => {
                (lists("error") || (was_sent && lists("invalid_header")), true, was_sent)
            }
            TryOutcome::Response(status) if status.as_u16() < 400 => (false, false, true),
            TryOutcome::Response(status) => {
                // Anthropic's status for overload.
                let code = if status == 529 { 503 } else { status.as_u16() };
                let is_listed = lists(&format!("http_{code}"));
                (is_listed, is_listed && code >= 429, true)
            }
        };
        let (count, last_ms) = &self.failures[target as usize];
        if is_failure {
            count.fetch_add(1, Relaxed);
            last_ms.store(now_ms, Relaxed);
        } else if count.load(Relaxed) > 0 && now_ms >= last_ms.load(Relaxed) + self.fail_timeout_ms {
            count.store(0, Relaxed);
        }
        is_listed && (!was_sent || lists("non_idempotent"))
    }
}
