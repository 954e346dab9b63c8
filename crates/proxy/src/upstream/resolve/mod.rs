//! Resolves host names with the system's configuration, and caches the results.
//!
//! Each worker has its own cache, so a cached name costs one lookup without a lock. An entry that is about to expire is
//! renewed in the background, so requests do not wait for names in frequent use. Each worker sends at most one query
//! per name at a time. Results are also stored in `SharedNameCache`. Thus all workers can use a name that one of them
//! resolved, even while the name service fails.
//!
//! The cache of hickory-resolver is not used, because it keeps no expired entries.

mod c_library;
mod cache;
mod dns;
mod fly_places;
mod hosts_file;
pub(super) mod name_service;

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::clock::aging_now;
use tidegate_base::lock::Lock;
use tidegate_core::balancer::places::{AddressPlace, AppPlaces};
use tidegate_core::balancer::resolved_hosts::HostAddress;
use tokio::sync::watch;

use crate::upstream::dns_options::{CacheTimes, DnsOptions};
use crate::upstream::resolve::c_library::CLibrary;
use crate::upstream::resolve::cache::{CacheLookup, NameCache};
use crate::upstream::resolve::dns::DnsClient;
use crate::upstream::resolve::name_service::{NameService, ResolveError, ResolveResult};

/// Time for which a request waits for the renewal of an expired entry. After it, the expired addresses are used.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

/// Maximum duration of a query, whatever the number of name servers, address families and search domains.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Name cache shared by all workers of a node. It is locked only for single lookups and only if the worker's own cache
/// has no usable entry. The lock is never held across an `await`.
#[derive(Clone, Default)]
pub struct SharedNameCache(Arc<Mutex<NameCache>>);

/// Name resolver of one worker.
pub(super) struct NameResolver {
    service: Rc<dyn NameService>,
    cache_times: CacheTimes,
    own_cache: RefCell<NameCache>,
    shared_cache: SharedNameCache,
    /// Running queries by name. Their number is limited by the number of names in the configuration.
    queries: RefCell<hashbrown::HashMap<Box<str>, watch::Receiver<Option<ResolveResult>>, foldhash::fast::RandomState>>,
}

impl NameResolver {
    /// Creates a resolver. Reads the system's configuration and the hosts file.
    pub(super) fn new(options: &DnsOptions, shared_cache: SharedNameCache) -> Rc<Self> {
        let service: Rc<dyn NameService> = match DnsClient::new(options) {
            Ok(client) => Rc::new(client),
            Err(error) => {
                tracing::warn!(%error, "cannot read the resolver configuration; names are resolved by the C library");
                Rc::new(CLibrary)
            }
        };
        Self::with_service(service, options.cache_times, shared_cache)
    }

    fn with_service(service: Rc<dyn NameService>, cache_times: CacheTimes, shared_cache: SharedNameCache) -> Rc<Self> {
        Rc::new(Self { service, cache_times, own_cache: RefCell::default(), shared_cache, queries: RefCell::default() })
    }

    /// Returns the addresses of `name`, which must not be an IP address. The result is never empty.
    pub(super) async fn addresses(self: &Rc<Self>, name: &str) -> Result<Arc<[HostAddress]>, ResolveError> {
        let lookup = self.own_cache.borrow().lookup(name, aging_now());
        let lookup = match lookup {
            CacheLookup::Fresh(addresses) => return Ok(addresses),
            CacheLookup::Renew(addresses) if self.queries.borrow().contains_key(name) => return Ok(addresses),
            CacheLookup::Failed(reason) => return Err(reason),
            CacheLookup::Renew(_) | CacheLookup::Query { .. } => self.latest(name),
        };
        match lookup {
            CacheLookup::Fresh(addresses) => Ok(addresses),
            CacheLookup::Renew(addresses) => {
                self.start_query(name);
                Ok(addresses)
            }
            CacheLookup::Failed(reason) => Err(reason),
            CacheLookup::Query { fallback } => self.query(name, fallback.is_some()).await,
        }
    }

    /// Returns where the Machines of an app on Fly.io run. Those in `known` are not searched again.
    pub(super) async fn places(&self, app: &str, known: &AppPlaces) -> Result<AppPlaces, ResolveError> {
        fly_places::search(&*self.service, app, known).await
    }

    /// Returns the addresses of all Machines of an app on Fly.io; none if DNS does not answer soon.
    pub(super) async fn app_addresses(self: &Rc<Self>, app: &str) -> Arc<[HostAddress]> {
        fly_places::in_time(self.addresses(&format!("{app}.internal"))).await.unwrap_or_default()
    }

    /// Returns the addresses of single Machines or regions of an app on Fly.io. Not from the cache, whose backoff for
    /// missing names would hide a Machine that has just started.
    pub(super) async fn addresses_at(&self, app: &str, places: Vec<AddressPlace>) -> Vec<(Vec<IpAddr>, AddressPlace)> {
        fly_places::addresses_at(&*self.service, app, places).await
    }

    /// Returns the number of addresses that this worker has cached for a name.
    pub(super) fn cached_count(&self, name: &str) -> usize {
        match self.own_cache.borrow().lookup(name, aging_now()) {
            CacheLookup::Fresh(all) | CacheLookup::Renew(all) | CacheLookup::Query { fallback: Some(all) } => all.len(),
            CacheLookup::Query { fallback: None } | CacheLookup::Failed(_) => 0,
        }
    }

    /// Returns the addresses from a query. If the name service fails, returns the expired ones. `has_fallback`: whether
    /// there are any, so that a slow query is not awaited.
    async fn query(self: &Rc<Self>, name: &str, has_fallback: bool) -> Result<Arc<[HostAddress]>, ResolveError> {
        let mut query = self.start_query(name);
        let result = async { query.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone()) };
        let outcome = match has_fallback {
            true => tokio::time::timeout(RENEWAL_WAIT, result).await.ok().flatten(),
            false => result.await,
        };
        let failure = match outcome {
            Some(Ok(answer)) => return Ok(answer.addresses),
            Some(Err(reason)) => reason,
            None => ResolveError::Failed("timeout".into()),
        };
        match self.latest(name) {
            CacheLookup::Fresh(addresses) | CacheLookup::Renew(addresses) => Ok(addresses),
            CacheLookup::Query { fallback } => fallback.ok_or(failure),
            CacheLookup::Failed(reason) => Err(reason),
        }
    }

    /// Looks a name up after its entry was copied from the shared cache, which has the latest result of all workers.
    fn latest(&self, name: &str) -> CacheLookup {
        let now = aging_now();
        let shared = self.shared_cache.lock().entry(name);
        let mut own = self.own_cache.borrow_mut();
        if let Some(entry) = shared {
            own.insert(name, entry, now);
        }
        own.lookup(name, now)
    }

    /// Starts a query for `name`, or returns the running one. The query continues even if no request waits for it any
    /// longer.
    fn start_query(self: &Rc<Self>, name: &str) -> watch::Receiver<Option<ResolveResult>> {
        if let Some(query) = self.queries.borrow().get(name) {
            return query.clone();
        }
        let (sender, query) = watch::channel(None);
        self.queries.borrow_mut().insert(name.into(), query.clone());
        let names = self.clone();
        let name = Box::<str>::from(name);
        let last = self.shared_cache.lock().last_source(&name);
        tokio::task::spawn_local(async move {
            let outcome = match tokio::time::timeout(QUERY_TIMEOUT, names.service.lookup(&name, last.as_deref())).await
            {
                Ok(outcome) => outcome,
                Err(_) => Err(ResolveError::Failed("timeout".into())),
            };
            names.store(&name, &outcome);
            names.queries.borrow_mut().remove(&name);
            let _ = sender.send(Some(outcome));
        });
        query
    }

    #[cfg(test)]
    pub(super) fn insert(&self, name: &str, outcome: &ResolveResult) {
        self.store(name, outcome);
    }

    /// Stores the result of a query in both caches. Logs when a name disappears, and when it returns.
    fn store(&self, name: &str, outcome: &ResolveResult) {
        let now = aging_now();
        let mut shared = self.shared_cache.lock();
        let was_gone = shared.is_gone(name);
        let entry = shared.store(name, outcome, &self.cache_times, now);
        let is_gone = shared.is_gone(name);
        drop(shared);
        self.own_cache.borrow_mut().insert(name, entry, now);
        match (was_gone, is_gone) {
            (false, true) => tracing::warn!(host = name, "host name no longer exists: its addresses are not used"),
            (true, false) => tracing::info!(host = name, "host name exists again"),
            (false, false) | (true, true) => {}
        }
    }
}

impl SharedNameCache {
    #[cfg(test)]
    pub(super) fn insert(&self, name: &str, outcome: &ResolveResult) {
        self.lock().store(name, outcome, &CacheTimes::default(), aging_now());
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, NameCache> {
        // A panic while the lock was held leaves the cache consistent, because each change is a single assignment.
        self.0.locked()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::Cell;
    use std::collections::VecDeque;

    use futures_util::FutureExt;
    use futures_util::future::LocalBoxFuture;
    use tokio::task::LocalSet;

    use super::*;
    use crate::upstream::resolve::name_service::{RecordSource, ResolvedAddresses};

    /// A name service with prepared results that counts the queries. After the last result it does not respond.
    struct Script {
        query_count: Cell<usize>,
        answers: RefCell<VecDeque<ResolveResult>>,
    }

    impl NameService for Script {
        fn lookup<'a>(&'a self, _: &'a str, _: Option<&'a RecordSource>) -> LocalBoxFuture<'a, ResolveResult> {
            async {
                tokio::task::yield_now().await;
                self.query_count.set(self.query_count.get() + 1);
                let next = self.answers.borrow_mut().pop_front();
                match next {
                    Some(answer) => answer,
                    None => std::future::pending().await,
                }
            }
            .boxed_local()
        }
    }

    fn good(last: u8, ttl_s: u64) -> ResolveResult {
        Ok(ResolvedAddresses::new([IpAddr::from([10, 0, 0, last])], Duration::from_secs(ttl_s)))
    }

    fn broken() -> ResolveResult {
        Err(ResolveError::Failed("refused".into()))
    }

    fn worker(
        shared_cache: &SharedNameCache,
        answers: impl IntoIterator<Item = ResolveResult>,
    ) -> (Rc<NameResolver>, Rc<Script>) {
        let script =
            Rc::new(Script { query_count: Cell::new(0), answers: RefCell::new(answers.into_iter().collect()) });
        (NameResolver::with_service(script.clone(), CacheTimes::default(), shared_cache.clone()), script)
    }

    fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        LocalSet::new().block_on(&runtime, test);
    }

    #[test]
    fn concurrent_requests_share_one_query() {
        run(async {
            let (names, script) = worker(&SharedNameCache::default(), [good(1, 60)]);
            let all = futures_util::future::join_all((0..10).map(|_| names.addresses("a.test"))).await;
            assert!(all.iter().all(|addresses| addresses.as_ref().unwrap()[0].ip == IpAddr::from([10, 0, 0, 1])));
            assert_eq!(script.query_count.get(), 1);
            assert!(names.queries.borrow().is_empty());
        });
    }

    #[test]
    fn a_query_continues_after_its_request_was_dropped() {
        run(async {
            let (names, script) = worker(&SharedNameCache::default(), [good(1, 60)]);
            assert!(names.addresses("a.test").now_or_never().is_none());
            names.addresses("a.test").await.unwrap();
            assert_eq!(script.query_count.get(), 1);
        });
    }

    #[test]
    fn workers_share_results_even_if_the_name_service_fails() {
        run(async {
            let shared_cache = SharedNameCache::default();
            let (first, _) = worker(&shared_cache, [good(1, 60)]);
            first.addresses("a.test").await.unwrap();
            let (second, script) = worker(&shared_cache, []);
            assert_eq!(second.addresses("a.test").await.unwrap()[0].ip, IpAddr::from([10, 0, 0, 1]));
            assert_eq!(script.query_count.get(), 0);

            // With a TTL of zero every lookup sends a query. The fourth worker has no entry of its own when its query
            // fails.
            let (third, _) = worker(&shared_cache, [good(2, 0)]);
            third.addresses("b.test").await.unwrap();
            let (fourth, _) = worker(&shared_cache, [broken()]);
            assert_eq!(fourth.addresses("b.test").await.unwrap()[0].ip, IpAddr::from([10, 0, 0, 2]));
        });
    }

    #[test]
    fn old_addresses_are_used_while_the_name_service_does_not_respond() {
        run(async {
            tokio::time::pause();
            let (names, _) = worker(&SharedNameCache::default(), [good(1, 0)]);
            let first = names.addresses("a.test").await.unwrap();
            let start = tokio::time::Instant::now();
            assert_eq!(names.addresses("a.test").await.unwrap(), first);
            assert!(start.elapsed() < 2 * RENEWAL_WAIT);
        });
    }

    #[test]
    fn no_worker_uses_the_addresses_of_a_name_that_one_has_found_missing() {
        run(async {
            let shared_cache = SharedNameCache::default();
            let (first, _) = worker(&shared_cache, [good(1, 0), broken()]);
            let (second, _) = worker(&shared_cache, [Err(ResolveError::NotFound)]);
            first.addresses("a.test").await.unwrap();
            assert_eq!(second.addresses("a.test").await, Err(ResolveError::NotFound));
            assert!(first.addresses("a.test").await.is_err());
        });
    }

    #[test]
    fn failures_are_cached_and_distinguished() {
        run(async {
            let (names, script) = worker(&SharedNameCache::default(), [broken(), Err(ResolveError::NotFound)]);
            for _ in 0..3 {
                assert_eq!(names.addresses("a.test").await, Err(ResolveError::Failed("refused".into())));
                assert_eq!(names.addresses("b.test").await, Err(ResolveError::NotFound));
            }
            assert_eq!(script.query_count.get(), 2);
        });
    }
}
