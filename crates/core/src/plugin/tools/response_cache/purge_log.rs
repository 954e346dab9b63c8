//! The recent purges of all nodes, from which a peer gets those that it has missed. The time is an argument.
//!
//! Each process numbers its purges, so a map of numbers shows what a node lacks, and any node can supply it. The log is
//! bounded: its oldest records are widened to one purge of everything, which only a node that lacks them applies.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidegate_proto::call::messages::{CachePurge, PurgeProgress, PurgeRecord, UrlPattern};

/// Maximum memory of the records in bytes.
pub(super) const LOG_BYTES_MAX: usize = 512 << 10;
/// Memory of a record beside its names, in bytes.
const RECORD_BYTES: usize = 160;
/// Approximate memory in bytes for each route that a record names.
const ROUTE_BYTES: usize = 32;
/// Number of seconds after its last purge for which an origin is kept.
const ORIGIN_LIFETIME_S: u64 = 86_400;
/// Maximum number of origins. Beyond it, the one that has been idle longest is dropped.
const ORIGINS_MAX: usize = 4_096;
/// Maximum number of written URLs in a batch; it fits one frame. A longer batch is widened to everything.
const BATCH_LEN_MAX: usize = 16_384;
/// Maximum length of `PurgeLog::found`.
const FOUND_MAX: usize = 256;

pub(super) struct PurgeLog {
    own_origin: u64,
    origins: BTreeMap<u64, OriginLog>,
    /// Origin and number of each record, in the order of arrival.
    order: VecDeque<(u64, u64)>,
    bytes: usize,
    bytes_max: usize,
    /// Hashes of the URLs that were written since the last batch.
    written: BTreeSet<u64>,
    /// Origin and number of the last purges that have found their key. A pull can overtake the call that asks for that.
    found: VecDeque<(u64, u64)>,
}

#[derive(Default)]
struct OriginLog {
    /// All purges up to this number were applied.
    applied: u64,
    /// The records up to this number were widened; at most `applied`.
    widened: u64,
    /// Unix time in seconds of the last purge.
    last_s: u64,
    records: BTreeMap<u64, CachePurge>,
}

impl PurgeLog {
    /// `own_origin`: a random number.
    pub(super) fn new(own_origin: u64, bytes_max: usize) -> Self {
        let origins = BTreeMap::new();
        Self {
            own_origin,
            origins,
            order: VecDeque::new(),
            bytes: 0,
            bytes_max,
            written: BTreeSet::new(),
            found: VecDeque::new(),
        }
    }

    /// Adds a URL to the next batch. Returns whether it is the first.
    pub(super) fn note_write(&mut self, hash: u64) -> bool {
        let is_first = self.written.is_empty();
        if self.written.len() <= BATCH_LEN_MAX {
            self.written.insert(hash);
        }
        is_first
    }

    pub(super) fn take_writes(&mut self) -> Option<CachePurge> {
        let written = std::mem::take(&mut self.written);
        match written.len() {
            0 => None,
            1..=BATCH_LEN_MAX => Some(CachePurge::Written(written.into_iter().collect())),
            _ => Some(CachePurge::All),
        }
    }

    /// Returns the record for a new purge of this process, which must be added next.
    pub(super) fn own_record(&mut self, purge: CachePurge, now_s: u64) -> PurgeRecord {
        // Peers that have dropped an idle origin would take its next number for a gap.
        let is_active = |log: &&OriginLog| now_s.saturating_sub(log.last_s) < ORIGIN_LIFETIME_S / 2;
        let last = self.origins.get(&self.own_origin).filter(is_active).map(|log| log.applied);
        if last.is_none() {
            self.own_origin = self.own_origin.wrapping_add(1);
        }
        let number = last.unwrap_or(0).saturating_add(1);
        PurgeRecord { origin: self.own_origin, number, at_s: now_s, covers_earlier: false, purge }
    }

    /// Whether the purge with this number was applied.
    pub(super) fn has(&self, origin: u64, number: u64) -> bool {
        self.origins.get(&origin).is_some_and(|log| number <= log.applied || log.records.contains_key(&number))
    }

    /// Adds a record. Returns false if it is known.
    pub(super) fn add(&mut self, record: &PurgeRecord) -> bool {
        let log = self.origins.entry(record.origin).or_default();
        let is_kept = !record.covers_earlier && log.records.contains_key(&record.number);
        if record.number <= log.applied || is_kept {
            return false;
        }

        log.last_s = log.last_s.max(record.at_s);
        if record.covers_earlier {
            log.widen(record.number);
        } else {
            log.records.insert(record.number, record.purge.clone());
            log.advance();
            self.order.push_back((record.origin, record.number));
            self.bytes += record_bytes(&record.purge);
        }
        true
    }

    pub(super) fn note_found(&mut self, record: &PurgeRecord) {
        self.found.truncate(FOUND_MAX - 1);
        self.found.push_front((record.origin, record.number));
    }

    pub(super) fn has_found(&self, record: &PurgeRecord) -> bool {
        self.found.contains(&(record.origin, record.number))
    }

    /// Restores the bounds. Returns true if that has given up on a missing purge, so that the node must purge everything.
    #[must_use]
    pub(super) fn shorten(&mut self) -> bool {
        let mut has_skipped = false;
        while self.bytes > self.bytes_max
            && let Some((origin, number)) = self.order.pop_front()
        {
            let Some(log) = self.origins.get_mut(&origin) else { continue };
            has_skipped |= number > log.applied;
            self.bytes -= log.records.remove(&number).map_or(0, |purge| record_bytes(&purge));
            log.widen(number);
        }
        if self.origins.len() > ORIGINS_MAX {
            let oldest_s = self.origins.values().map(|log| log.last_s).min().unwrap_or(0);
            self.drop_origins(oldest_s);
        }
        has_skipped
    }

    /// Drops the expired origins, and returns the progress of the others.
    pub(super) fn progress(&mut self, now_s: u64) -> PurgeProgress {
        // Later than `missed_by` ends to offer them, also on a node whose clock is slow.
        self.drop_origins(now_s.saturating_sub(ORIGIN_LIFETIME_S + ORIGIN_LIFETIME_S / 4));
        self.origins.iter().map(|(origin, log)| (*origin, log.applied)).collect()
    }

    /// Returns the records that a node with this progress lacks.
    pub(super) fn missed_by(&self, progress: &PurgeProgress, now_s: u64) -> Vec<PurgeRecord> {
        let mut missed = Vec::new();
        let current = self.origins.iter().filter(|(_, log)| now_s.saturating_sub(log.last_s) < ORIGIN_LIFETIME_S);
        for (&origin, log) in current {
            let applied = progress.get(&origin).copied().unwrap_or(0);
            let record = |number, purge| PurgeRecord { origin, number, at_s: log.last_s, covers_earlier: false, purge };
            if applied < log.widened {
                missed.push(PurgeRecord { covers_earlier: true, ..record(log.widened, CachePurge::All) });
            }
            let later = log.records.range(applied.max(log.widened).saturating_add(1)..);
            missed.extend(later.map(|(number, purge)| record(*number, purge.clone())));
        }
        missed
    }

    /// Drops the origins without a purge after this time.
    fn drop_origins(&mut self, until_s: u64) {
        let before = self.origins.len();
        self.origins.retain(|_, log| log.last_s > until_s);
        if self.origins.len() < before {
            self.order.retain(|(origin, _)| self.origins.contains_key(origin));
            self.bytes = self.origins.values().flat_map(|log| log.records.values()).map(record_bytes).sum();
        }
    }
}

impl OriginLog {
    fn widen(&mut self, number: u64) {
        self.widened = self.widened.max(number);
        self.applied = self.applied.max(number);
        self.advance();
    }

    fn advance(&mut self) {
        while let Some(next) = self.applied.checked_add(1).filter(|next| self.records.contains_key(next)) {
            self.applied = next;
        }
    }
}

fn record_bytes(purge: &CachePurge) -> usize {
    let url_bytes = |url: &UrlPattern| url.host.as_ref().map_or(0, String::len) + url.path.len();
    let names = match purge {
        CachePurge::Url(url) | CachePurge::Prefix(url) => url_bytes(url),
        CachePurge::OfRoutes(of) => url_bytes(&of.query.url) + of.routes.len() * ROUTE_BYTES,
        CachePurge::Written(hashes) => size_of_val(&hashes[..]),
        _ => 0,
    };
    RECORD_BYTES + names
}
