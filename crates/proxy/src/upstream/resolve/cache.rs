//! Cache of resolved names. Pure: the current time is an argument.
//!
//! An entry is renewed in the last tenth of its TTL. After the TTL, its addresses may be used for the time `stale` if
//! the name service fails. A name that no longer exists loses its addresses at once, because they may already belong to
//! another application (RFC 8767 §4). Such a name is queried again after a short time. So is a name that has been
//! missing for a short time only, because a service may start after its gateway.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_core::balancer::resolved_hosts::HostAddress;

use crate::upstream::dns_options::CacheTimes;
use crate::upstream::resolve::name_service::{RecordSource, ResolveError, ResolveResult};

/// Maximum number of cached names. When it is reached, unusable entries are removed; if there are none, an arbitrary
/// entry is.
const NAMES_MAX: usize = 10_000;
/// Upper limit for the TTL of a response.
const TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Time after a failed query for which the name service is assumed to fail still; longer than a query can take.
const OUTAGE_TIME: Duration = Duration::from_secs(15);

/// Result of a cache lookup.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CacheLookup {
    /// The addresses are fresh.
    Fresh(Arc<[HostAddress]>),
    /// The addresses can be used, but should be renewed in the background.
    Renew(Arc<[HostAddress]>),
    /// The last query failed recently; do not query again yet.
    Failed(ResolveError),
    /// The name must be queried. `fallback`: expired addresses, to be used if the query fails.
    Query { fallback: Option<Arc<[HostAddress]>> },
}

/// Cache entry of one name: the last addresses, the last failure, or both.
#[derive(Clone, Debug, Default)]
pub(super) struct CachedName {
    resolved: Option<CachedAddresses>,
    failure: Option<CachedFailure>,
    /// The query that had addresses last. In an `Arc`, because entries are copied.
    source: Option<Arc<RecordSource>>,
    /// Whether the name had addresses until the name service said that it has none.
    is_gone: bool,
}

#[derive(Clone, Debug)]
struct CachedAddresses {
    addresses: Arc<[HostAddress]>,
    /// Time from which the addresses are renewed in the background.
    renew_at: Instant,
    /// End of the TTL.
    fresh_until: Instant,
    /// Time until which the addresses may be used if they cannot be renewed.
    stale_until: Instant,
}

#[derive(Clone, Debug)]
struct CachedFailure {
    reason: ResolveError,
    /// Time of the first of the consecutive queries that failed.
    since: Instant,
    /// Time until which the name is not queried again.
    until: Instant,
}

#[derive(Debug, Default)]
pub(super) struct NameCache {
    names: hashbrown::HashMap<Box<str>, CachedName, foldhash::fast::RandomState>,
}

impl NameCache {
    pub(super) fn lookup(&self, name: &str, now: Instant) -> CacheLookup {
        self.names.get(name).map_or(CacheLookup::Query { fallback: None }, |entry| entry.lookup(now))
    }

    pub(super) fn entry(&self, name: &str) -> Option<CachedName> {
        self.names.get(name).cloned()
    }

    /// Returns the query that had the addresses of `name` last time.
    pub(super) fn last_source(&self, name: &str) -> Option<Arc<RecordSource>> {
        self.names.get(name)?.source.clone()
    }

    /// Whether `name` had addresses, and no longer exists.
    pub(super) fn is_gone(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(|entry| entry.is_gone)
    }

    /// Stores the result of a query. Returns the updated entry.
    pub(super) fn store(
        &mut self,
        name: &str,
        outcome: &ResolveResult,
        times: &CacheTimes,
        now: Instant,
    ) -> CachedName {
        let mut entry = self.entry(name).unwrap_or_default();
        entry.store(outcome, times, now);
        self.insert(name, entry.clone(), now);
        entry
    }

    /// Inserts an entry, or replaces the present one.
    pub(super) fn insert(&mut self, name: &str, entry: CachedName, now: Instant) {
        if let Some(known) = self.names.get_mut(name) {
            *known = entry;
            return;
        }
        if self.names.len() >= NAMES_MAX {
            self.make_room(now);
        }
        self.names.insert(name.into(), entry);
    }

    /// Removes the unusable entries, or an arbitrary one if there are none.
    fn make_room(&mut self, now: Instant) {
        self.names.retain(|_, entry| entry.lookup(now) != CacheLookup::Query { fallback: None });
        if self.names.len() >= NAMES_MAX
            && let Some(any) = self.names.keys().next().cloned()
        {
            self.names.remove(&any);
        }
    }
}

impl CachedName {
    pub(super) fn lookup(&self, now: Instant) -> CacheLookup {
        let last_failure = self.failure.as_ref();
        let is_waiting = last_failure.is_some_and(|failure| now < failure.until);
        let is_failing = last_failure.is_some_and(|failure| now < failure.until + OUTAGE_TIME);
        match &self.resolved {
            Some(resolved) if now < resolved.renew_at => CacheLookup::Fresh(resolved.addresses.clone()),
            Some(resolved) if now < resolved.stale_until && is_waiting => {
                CacheLookup::Fresh(resolved.addresses.clone())
            }
            // While the name service fails, requests use the old addresses without waiting.
            Some(resolved) if now < resolved.fresh_until || (now < resolved.stale_until && is_failing) => {
                CacheLookup::Renew(resolved.addresses.clone())
            }
            Some(resolved) if now < resolved.stale_until => {
                CacheLookup::Query { fallback: Some(resolved.addresses.clone()) }
            }
            _ => match last_failure {
                Some(failure) if is_waiting => CacheLookup::Failed(failure.reason.clone()),
                _ => CacheLookup::Query { fallback: None },
            },
        }
    }

    fn store(&mut self, outcome: &ResolveResult, times: &CacheTimes, now: Instant) {
        match outcome {
            Ok(answer) => {
                let ttl = times.valid.unwrap_or(answer.ttl).min(TTL_MAX);
                let fresh_until = now + ttl;
                *self = Self {
                    resolved: Some(CachedAddresses {
                        addresses: answer.addresses.clone(),
                        renew_at: fresh_until - ttl / 10,
                        fresh_until,
                        stale_until: fresh_until + times.stale,
                    }),
                    failure: None,
                    source: answer.source.clone().map(Arc::new),
                    is_gone: false,
                };
            }
            Err(reason) => {
                let is_missing = *reason == ResolveError::NotFound;
                self.is_gone |= is_missing && self.resolved.take().is_some();
                let never_existed = is_missing && !self.is_gone;
                let since = self.failure.as_ref().map_or(now, |failure| failure.since);
                let wait = match never_existed {
                    true => (now.saturating_duration_since(since) / 4).max(times.error).min(times.not_found),
                    false => times.error,
                };
                self.failure = Some(CachedFailure { reason: reason.clone(), since, until: now + wait });
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::upstream::resolve::name_service::ResolvedAddresses;

    const TIMES: CacheTimes = CacheTimes {
        valid: None,
        stale: Duration::from_secs(3600),
        not_found: Duration::from_secs(30),
        error: Duration::from_secs(1),
    };

    fn addresses(last: u8) -> Arc<[HostAddress]> {
        [IpAddr::from([10, 0, 0, last]).into()].into()
    }

    fn resolved(last: u8, ttl_s: u64) -> ResolveResult {
        Ok(ResolvedAddresses::new([IpAddr::from([10, 0, 0, last])], Duration::from_secs(ttl_s)))
    }

    fn failed() -> ResolveError {
        ResolveError::Failed("servfail".into())
    }

    /// Stores results at the given seconds, then checks lookups at others.
    fn check(times: &CacheTimes, fills: Vec<(f64, ResolveResult)>, looks: Vec<(f64, CacheLookup)>) {
        let start = Instant::now();
        let at = |seconds: f64| start + Duration::from_secs_f64(seconds);
        let mut cache = NameCache::default();
        for (seconds, outcome) in fills {
            cache.store("a.test", &outcome, times, at(seconds));
        }
        for (seconds, expected) in looks {
            assert_eq!(cache.lookup("a.test", at(seconds)), expected, "at {seconds} s");
        }
    }

    #[test]
    fn an_unknown_name_is_queried() {
        check(&TIMES, vec![], vec![(0.0, CacheLookup::Query { fallback: None })]);
    }

    #[test]
    fn an_entry_is_fresh_then_renewed_then_a_fallback_then_removed() {
        let old = || addresses(1);
        let looks = vec![
            (0.0, CacheLookup::Fresh(old())),
            (8.9, CacheLookup::Fresh(old())),
            (9.1, CacheLookup::Renew(old())),
            (10.1, CacheLookup::Query { fallback: Some(old()) }),
            (3609.0, CacheLookup::Query { fallback: Some(old()) }),
            (3611.0, CacheLookup::Query { fallback: None }),
        ];
        check(&TIMES, vec![(0.0, resolved(1, 10))], looks);
    }

    #[test]
    fn old_addresses_are_used_without_waiting_while_the_name_service_fails() {
        let looks = vec![
            (10.6, CacheLookup::Fresh(addresses(1))),
            (11.6, CacheLookup::Renew(addresses(1))),
            (26.0, CacheLookup::Renew(addresses(1))),
            (3000.0, CacheLookup::Query { fallback: Some(addresses(1)) }),
            (3611.0, CacheLookup::Query { fallback: None }),
        ];
        check(&TIMES, vec![(0.0, resolved(1, 10)), (10.5, Err(failed()))], looks);
    }

    #[test]
    fn a_name_that_never_existed_is_queried_less_and_less_often() {
        // Number of seconds for which the name was missing, and the time until the next query.
        for (missing_s, wait_s) in [(0.0, 1.0), (3.0, 1.0), (8.0, 2.0), (120.0, 30.0), (3600.0, 30.0)] {
            let looks = vec![
                (missing_s + wait_s - 0.1, CacheLookup::Failed(ResolveError::NotFound)),
                (missing_s + wait_s + 0.1, CacheLookup::Query { fallback: None }),
            ];
            check(&TIMES, [0.0, missing_s].map(|at| (at, Err(ResolveError::NotFound))).into(), looks);
        }
    }

    #[test]
    fn a_name_that_disappeared_loses_its_addresses_and_is_queried_again_after_one_second() {
        // The first time is within the TTL.
        for missing_at in [&[9.5][..], &[10.5], &[10.5, 3000.0]] {
            let missing = missing_at.iter().map(|at| (*at, Err(ResolveError::NotFound)));
            let last = missing_at[missing_at.len() - 1];
            let looks = vec![
                (last + 0.1, CacheLookup::Failed(ResolveError::NotFound)),
                (last + 1.1, CacheLookup::Query { fallback: None }),
            ];
            check(&TIMES, [(0.0, resolved(1, 10))].into_iter().chain(missing).collect(), looks);
        }
    }

    #[test]
    fn a_failure_does_not_bring_back_the_addresses_of_a_name_that_disappeared() {
        let fills = vec![(0.0, resolved(1, 10)), (10.5, Err(ResolveError::NotFound)), (12.0, Err(failed()))];
        check(&TIMES, fills, vec![(12.5, CacheLookup::Failed(failed()))]);
    }

    #[test]
    fn a_failure_is_cached_for_one_second() {
        let looks = vec![(0.9, CacheLookup::Failed(failed())), (1.1, CacheLookup::Query { fallback: None })];
        check(&TIMES, vec![(0.0, Err(failed()))], looks);
    }

    #[test]
    fn a_new_result_replaces_the_failure() {
        let fills = vec![(0.0, resolved(1, 10)), (10.5, Err(failed())), (11.0, resolved(2, 10))];
        check(
            &TIMES,
            fills,
            vec![(11.1, CacheLookup::Fresh(addresses(2))), (21.1, CacheLookup::Query { fallback: Some(addresses(2)) })],
        );
    }

    #[test]
    fn a_ttl_of_zero_means_a_query_each_time() {
        check(&TIMES, vec![(0.0, resolved(1, 0))], vec![(0.0, CacheLookup::Query { fallback: Some(addresses(1)) })]);
    }

    #[test]
    fn the_setting_overrides_the_ttl_and_the_ttl_is_at_most_a_day() {
        let times = CacheTimes { valid: Some(Duration::from_secs(5)), stale: Duration::ZERO, ..TIMES };
        check(
            &times,
            vec![(0.0, resolved(1, 3600))],
            vec![(4.0, CacheLookup::Fresh(addresses(1))), (5.1, CacheLookup::Query { fallback: None })],
        );
        let day = 86_400.0;
        let times = CacheTimes { stale: Duration::ZERO, ..TIMES };
        check(
            &times,
            vec![(0.0, resolved(1, u64::from(u32::MAX)))],
            vec![(day + 1.0, CacheLookup::Query { fallback: None })],
        );
    }

    #[test]
    fn unusable_entries_are_removed_first_when_the_cache_is_full() {
        let now = Instant::now();
        let mut cache = NameCache::default();
        for number in 0..NAMES_MAX {
            let outcome = if number == 7 { resolved(7, 60) } else { Err(failed()) };
            cache.store(&format!("{number}.test"), &outcome, &TIMES, now);
        }
        let later = now + Duration::from_secs(5);
        cache.store("new.test", &resolved(1, 60), &TIMES, later);
        assert_eq!(cache.names.len(), 2);
        assert_eq!(cache.lookup("7.test", later), CacheLookup::Fresh(addresses(7)));
        for number in 0..NAMES_MAX {
            cache.store(&format!("{number}.more"), &resolved(1, 60), &TIMES, later);
        }
        assert_eq!(cache.names.len(), NAMES_MAX);
    }
}
