//! The bounds of the cache, and the law of purges on a simulated cluster.

use std::sync::Arc;

use http::StatusCode;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tidegate_base::lock::Lock;
use tidegate_proto::call::messages::{CachePurge, PurgeRecord};

use super::entry::{CacheEntry, ENTRY_BYTES, EntryTimes};
use super::key::CacheKey;
use super::purge_log::PurgeLog;
use super::purge_marks::EntryOrigin;
use super::statistics::BypassReason;
use super::url::CachedUrl;
use super::*;
use crate::testing::search::Seeds;

const NOW_S: u64 = 1_800_000_000;
const NODES: usize = 3;
/// Host and path of the responses. The first two are variants.
const URLS: [(&str, &str); 5] = [("a", "/x/1"), ("a", "/x/1"), ("b", "/x/1"), ("a", "/x/2"), ("a", "/y")];

fn key(number: u8) -> CacheKey {
    // The first two digits select the shard.
    CacheKey::parse(&format!("00{number:062x}")).unwrap()
}

fn response(length: usize) -> CacheContent {
    let body = vec![0; length].into();
    let (status, headers) = (StatusCode::OK, Box::default());
    CacheContent::Response(Arc::new(StoredResponse { status, headers, body, stored_at_s: 0, ttl_s: 0 }))
}

fn stored(cache: &ResponseCache) -> Vec<u8> {
    (0..20).filter(|number| cache.shards[0].locked().peek(key(*number)).is_some()).collect()
}

#[test]
fn the_oldest_unused_entry_is_evicted() {
    let cache = ResponseCache::new(3 * (ENTRY_BYTES + 112));
    for number in 0..3 {
        cache.insert(key(number), response(112), 10, 0);
    }
    assert!(cache.response(key(0), 9).is_some());
    cache.insert(key(3), response(112), 10, 0);
    assert_eq!(stored(&cache), [0, 2, 3]);
    cache.insert(key(4), response(112), 10, 0);
    assert_eq!(stored(&cache), [0, 3, 4]);
    cache.insert(key(5), response(768), 10, 0);
    assert_eq!(stored(&cache), [5]);
    cache.insert(key(6), response(3 * (ENTRY_BYTES + 112)), 10, 0);
    assert_eq!(stored(&cache), [5]);
}

#[test]
fn memory_stays_within_its_bound() {
    let cache = ResponseCache::new(10_000);
    for number in 0..20_000_u32 {
        cache.insert(key((number % 20) as u8), response((number as usize * 7_919) % 9_000), 10, 0);
        let shard = cache.shards[0].locked();
        let bytes: usize = (0..20).filter_map(|number| shard.peek(key(number))).map(|entry| entry.bytes()).sum();
        assert!(bytes == shard.bytes && bytes <= 10_000 && shard.order.len() <= 2 * shard.len() + 65);
    }
}

#[test]
fn entries_expire_and_can_be_purged() {
    let cache = ResponseCache::new(1 << 20);
    cache.insert(key(1), response(1), 10, 0);
    assert!(cache.response(key(1), 9).is_some() && cache.response(key(1), 10).is_none());
    cache.insert(key(1), response(1), 10, 0);
    assert!(cache.remove(key(1)) && !cache.remove(key(1)));
    // The response was requested before the purge.
    cache.insert(key(1), response(1), 10, 0);
    assert_eq!(stored(&cache), [0; 0]);
    cache.insert(key(1), response(1), 10, cache.purges());
    assert_eq!(stored(&cache), [1]);
    cache.clear();
    assert_eq!((stored(&cache), cache.shards[0].locked().bytes), (vec![], 0));
}

#[test]
fn a_body_takes_its_memory_until_its_last_reader_has_ended() {
    const BODY: usize = 256 << 10;
    let cache = ResponseCache::with_body_max(4 * BODY, BODY);
    let copy = |length: usize| {
        let mut copy = cache.copy_body(0, drop);
        copy.append(&[&vec![0; length]]).map(|()| copy.finish(None))
    };
    let mut read: Vec<_> = (0..5).map(|_| copy(BODY).unwrap().slice(1..2)).collect();
    assert_eq!(copy(BODY + 1), Err(BypassReason::LongBody));
    assert_eq!(copy(BODY), Err(BypassReason::NoRoom));
    assert!(copy(1_000).is_ok(), "short bodies have a reserve");
    read.pop();
    assert!(copy(BODY).is_ok());
}

#[test]
fn the_hash_of_a_written_url_is_the_same_in_all_releases() {
    assert_eq!(CachedUrl::new("A.test.", b"/%41%20b").shared_hash(), 6_765_281_650_529_162_005);
}

#[test]
fn a_purge_that_arrives_twice_has_one_effect_and_one_result() {
    let [here, there] = [(); 2].map(|()| ResponseCache::new(1 << 20));
    let records = [1, 2].map(|number| here.publish(CachePurge::Key(key(number).into()), NOW_S));
    for left in [vec![], vec![1]] {
        there.insert(key(1), response(1), u64::MAX, there.purges());
        assert_eq!(records.each_ref().map(|record| there.receive(record)), [true, false]);
        assert_eq!(stored(&there), left);
    }
}

#[test]
fn an_idle_origin_ends_without_a_purge_of_everything() {
    let [here, there] = [(); 2].map(|()| ResponseCache::new(1 << 20));
    for (day, origins) in [(0, 1), (1, 2), (9, 1)] {
        let now_s = NOW_S + day * 86_400;
        let record = here.publish(CachePurge::Key([0; 32]), now_s);
        assert_eq!(here.missed_by(&there.progress(now_s), now_s), std::slice::from_ref(&record));
        there.receive(&record);
        assert_eq!(there.progress(now_s).into_values().collect::<Vec<_>>(), vec![1; origins]);
    }
}

/// Caches between which messages are lost, repeated and reordered. A response has the step of its request as `ttl_s`.
struct SimulatedCaches {
    caches: Vec<ResponseCache>,
    /// Node, URL, step and origin of the responses on their way.
    fills: Vec<(usize, usize, u64, EntryOrigin)>,
    /// Each purge with its step and the URLs that it selects.
    purges: Vec<(PurgeRecord, u64, Vec<usize>)>,
    /// For each node, the positions in `purges` of those that it must have applied.
    known: Vec<Vec<usize>>,
    log_bytes: usize,
}

impl SimulatedCaches {
    fn new(log_bytes: usize) -> Self {
        let caches = (0..NODES).map(|node| Self::cache(node as u64, log_bytes)).collect();
        Self { caches, fills: Vec::new(), purges: Vec::new(), known: vec![Vec::new(); NODES], log_bytes }
    }

    fn cache(process: u64, log_bytes: usize) -> ResponseCache {
        let cache = ResponseCache::new(1 << 20);
        *cache.log.locked() = PurgeLog::new(process << 32, log_bytes);
        cache
    }

    fn run(&mut self, step: u64, (action, node, pick): (u8, usize, usize)) {
        let url = pick % URLS.len();
        let (host, path) = URLS[url];
        match action {
            0..30 => {
                let origin = self.caches[node].origin(CachedUrl::new(host, path.as_bytes()), true);
                self.fills.push((node, url, step, origin));
            }
            30..60 if !self.fills.is_empty() => self.end_fill(pick % self.fills.len()),
            60..76 => self.purge(step, node, url, action - 60),
            76..92 if !self.purges.is_empty() => {
                let position = self.purges.len() - 1 - pick % self.purges.len().min(6);
                self.caches[node].receive(&self.purges[position].0);
                self.known[node].push(position);
            }
            92..99 => self.pull(node, pick % NODES),
            99 => {
                self.caches[node] = Self::cache(NODES as u64 + step, self.log_bytes);
                self.known[node].clear();
                self.fills.retain(|fill| fill.0 != node);
            }
            _ => {}
        }
    }

    fn end_fill(&mut self, position: usize) {
        let (node, url, ttl_s, origin) = self.fills.swap_remove(position);
        let headers = Box::default();
        let response = StoredResponse { status: StatusCode::OK, headers, body: "".into(), stored_at_s: 0, ttl_s };
        let times = EntryTimes { kept_until_s: u64::MAX, ..EntryTimes::default() };
        let entry = CacheEntry::new(CacheContent::Response(Arc::new(response)), EntryNotes::default(), times, origin);

        let before = self.served(node, url);
        let is_stored = self.caches[node].store(key(url as u8), entry).is_ok();
        assert_eq!(self.served(node, url), before.max(is_stored.then_some(ttl_s)), "the newer response wins");
    }

    fn purge(&mut self, step: u64, node: usize, url: usize, kind: u8) {
        let cache = &self.caches[node];
        let (host, path) = URLS[url];
        let pattern = |host, path: &str| CachedUrl::new(host, path.as_bytes()).pattern();
        let apply = |purge| {
            cache.purge_here(&purge);
            cache.publish(purge, NOW_S)
        };
        let all = |is_selected: &dyn Fn((&str, &str)) -> bool| (0..5).filter(|url| is_selected(URLS[*url])).collect();
        let (record, selected) = match kind {
            0 => (apply(CachePurge::All), all(&|_| true)),
            1..4 => (apply(CachePurge::Key(key(url as u8).into())), vec![url]),
            4..7 => (apply(CachePurge::Url(pattern(host, path))), all(&|other| other == (host, path))),
            7..9 => (apply(CachePurge::Url(pattern("", path))), all(&|other| other.1 == path)),
            9..12 => (apply(CachePurge::Prefix(pattern("a", "/X/"))), vec![0, 1, 3]),
            _ => {
                cache.invalidate(host, path.as_bytes());
                (cache.take_writes(NOW_S).unwrap(), all(&|other| other == (host, path)))
            }
        };
        self.known[node].push(self.purges.len());
        self.purges.push((record, step, selected));
    }

    fn pull(&mut self, node: usize, peer: usize) {
        for record in self.caches[peer].missed_by(&self.caches[node].progress(NOW_S), NOW_S) {
            self.caches[node].receive(&record);
        }
        let of_peer = self.known[peer].clone();
        self.known[node].extend(of_peer);
        self.known[node].sort_unstable();
        self.known[node].dedup();
    }

    fn served(&self, node: usize, url: usize) -> Option<u64> {
        self.caches[node].response(key(url as u8), NOW_S).map(|response| response.ttl_s)
    }

    fn assert_no_older_response(&self) {
        for (node, known) in self.known.iter().enumerate() {
            let served: Vec<_> = (0..URLS.len()).map(|url| self.served(node, url)).collect();
            for (record, step, selected) in known.iter().map(|position| &self.purges[*position]) {
                let is_newer = |url: &usize| served[*url].is_none_or(|requested| requested > *step);
                assert!(selected.iter().all(is_newer), "node {node} has {served:?} after {record:?} in step {step}");
            }
        }
    }
}

#[test]
fn no_response_is_served_after_a_younger_purge_among_random_moves() {
    let log_bytes = prop_oneof![Just(200_usize), Just(800), Just(1 << 20)];
    let moves = prop::collection::vec((0..100_u8, 0..NODES, 0..3_000_usize), 1..400);
    for seed in Seeds::search(0..60) {
        let rng_seed = RngSeed::Fixed(seed);
        let config = ProptestConfig { cases: 1, rng_seed, failure_persistence: None, ..ProptestConfig::default() };
        proptest!(config, |(log_bytes in &log_bytes, moves in &moves)| check_purges(log_bytes, moves));
    }
}

fn check_purges(log_bytes: usize, moves: Vec<(u8, usize, usize)>) {
    let mut cluster = SimulatedCaches::new(log_bytes);
    for (step, next) in (1..).zip(moves) {
        cluster.run(step, next);
        cluster.assert_no_older_response();
    }

    // Once the nodes agree, further comparisons purge nothing.
    let mut round = || {
        (0..NODES * NODES).for_each(|pair| cluster.pull(pair / NODES, pair % NODES));
        cluster.assert_no_older_response();
        cluster.caches.iter().map(ResponseCache::purges).sum::<u64>()
    };
    let purges = [(); 5].map(|()| round());
    assert_eq!(purges[3], purges[4]);
}
