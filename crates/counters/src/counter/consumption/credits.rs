//! Credits and resets: amounts that an operator gives back to one counter in one window.
//!
//! A *credit* gives back a fixed amount, and a *reset* gives back what was counted so far. A count is never lowered,
//! because peers keep the highest one. Instead, the limit of the window is raised. Credits add up. Of several resets
//! only the greatest counts, so two at the same time act as one.
//!
//! No record is ever changed: a credit is revoked by a second record. So nodes may receive records in any order and
//! several times, and neither a late copy nor an older export undoes a revocation. Without a store, a node keeps the
//! union of all records (`Credits::add`). With a store, it keeps exactly the store's records, also after a restore
//! (`Credits::follow`). Credits whose windows have ended are kept apart, only to be listed (`EndedCredits`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use tokio::sync::Notify;
use uuid::Uuid;

use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::sliding::WindowCounts;
use crate::counter::strict::carry::CreditParts;

/// Maximum number of credits and resets in current windows. There is room for as many revocations in addition.
pub const CREDITS_MAX: usize = 100_000;
/// Maximum number of credits and revocations of ended windows. Each takes 1 to 3 kB of memory.
const ENDED_MAX: usize = 20_000;
/// The JSON member in `CreditRecord::note` that marks a credit which has created no permits of a strict limit.
const WITHOUT_PERMITS: &str = r#""without_rights":true"#;
/// The bits in which the id of a revocation differs from that of its credit.
const REVOCATION_BITS: u128 = 0xffff_ffff_ffff;

/// One credit or reset.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Credit {
    pub id: Uuid,
    /// Key of the counter, in hexadecimal digits.
    pub counter: String,
    /// Start of the window in Unix seconds.
    pub window_start: u64,
    /// Unix time in seconds at which the credit is dropped; no earlier than the end of the window plus its grace
    /// period.
    pub until: u64,
    pub amount: u64,
    pub is_reset: bool,
    /// For a reset of a local limit, where each node has its own count: the node to which it applies. `None`: all
    /// nodes.
    pub node: Option<String>,
}

/// A credit as it is stored and sent, with the members of an entity of the kind `limit_credits`. Nodes of the first
/// build of 0.2.0 write and pass on only the members of `credit`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CreditRecord {
    #[serde(flatten)]
    pub credit: Credit,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_ms: Option<u64>,
    /// What the Admin API keeps about the request, as JSON. Only `without_rights` has an effect on a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The credits and resets of one window of one counter.
#[derive(Clone, Debug, Default)]
pub struct WindowCredit {
    /// Sum of the credits, without resets.
    pub granted: u64,
    /// The part of `granted` that was given while the limit was not strict.
    without_rights: u64,
    /// The greatest reset for all nodes.
    reset: u64,
    /// The greatest reset for each single node.
    node_resets: BTreeMap<String, u64>,
    /// The amount by which the limit is raised on this node: `granted` plus the greatest reset that applies here.
    here: u64,
}

/// All credits that a node has received.
#[derive(Default)]
pub struct Credits {
    known: Mutex<KnownRecords>,
    /// By key of the counter and start of the window. Requests read this copy without a lock.
    totals: ArcSwap<HashMap<(u64, u64), WindowCredit, FixedState>>,
    exist: AtomicBool,
    changed: Notify,
}

/// The credits and revocations of ended windows, the oldest first. The same records in any order give the same result.
#[derive(Default)]
pub struct EndedCredits {
    /// Time in seconds for which a record is kept after its `until`.
    retention_s: u64,
    /// By `until`, whether the record is a revocation, and id. A revocation sorts after its credit, so it is never
    /// dropped before the credit.
    records: BTreeMap<(u64, bool, Uuid), Arc<CreditRecord>>,
}

#[derive(Default)]
struct KnownRecords {
    by_id: BTreeMap<Uuid, Arc<CreditRecord>>,
    ended: EndedCredits,
    /// The ids of the records that already apply, but have not appeared in the store yet (`Credits::hold`).
    held: BTreeSet<Uuid>,
    digest: u64,
}

impl Credit {
    /// Returns a credit, with a new id, for a window of the counter with this key.
    pub fn new(key: u64, window: AnyWindow, amount: u64) -> Self {
        Self {
            id: Uuid::new_v4(),
            counter: format!("{key:016x}"),
            window_start: window.start_s(),
            until: window.end_s() + window.period.grace_s(),
            amount,
            is_reset: false,
            node: None,
        }
    }

    /// Returns the record that revokes this credit. It is the same on all nodes, and gives nothing itself.
    pub fn revocation(&self) -> Self {
        Self { id: self.revocation_id(), amount: 0, is_reset: false, ..self.clone() }
    }

    /// Returns the key of the counter; `None` if `counter` is invalid.
    pub fn key(&self) -> Option<u64> {
        u64::from_str_radix(&self.counter, 16).ok().filter(|_| self.counter.len() == 16)
    }

    fn revocation_id(&self) -> Uuid {
        Uuid::from_u128(self.id.as_u128() ^ REVOCATION_BITS)
    }
}

impl CreditRecord {
    /// Returns the precedence among records with the same id; the lowest wins. That is the earliest record, and a
    /// record with `created_ms` wins over one without.
    pub fn rank(&self) -> (u64, Option<&str>) {
        (self.created_ms.unwrap_or(u64::MAX), self.note.as_deref())
    }
}

impl From<Credit> for Arc<CreditRecord> {
    fn from(credit: Credit) -> Self {
        Arc::new(CreditRecord { credit, created_ms: None, note: None })
    }
}

impl WindowCredit {
    /// Returns the amount by which the limit is raised on a node; with `None`, on every node.
    pub fn on_node(&self, node_id: Option<&str>) -> u64 {
        let node_reset = node_id.and_then(|node_id| self.node_resets.get(node_id)).copied();
        self.granted.saturating_add(self.reset.max(node_reset.unwrap_or(0)))
    }

    fn add(&mut self, CreditRecord { credit, note, .. }: &CreditRecord) {
        if !credit.is_reset {
            self.granted = self.granted.saturating_add(credit.amount);
            // A substring search, because parsing the JSON of all records at each change is slow. It cannot match
            // inside a JSON string, where the quotes would be escaped.
            if note.as_ref().is_some_and(|note| note.contains(WITHOUT_PERMITS)) {
                self.without_rights = self.without_rights.saturating_add(credit.amount);
            }
            return;
        }
        let reset = match &credit.node {
            Some(node) => self.node_resets.entry(node.clone()).or_default(),
            None => &mut self.reset,
        };
        *reset = credit.amount.max(*reset);
    }
}

impl EndedCredits {
    pub fn new(retention_days: u32) -> Self {
        Self { retention_s: u64::from(retention_days) * 86_400, records: BTreeMap::new() }
    }

    /// Adds the credits and revocations among `records`. Then drops the records that are past the retention time, and
    /// the oldest ones beyond `ENDED_MAX`.
    pub fn add(&mut self, records: impl IntoIterator<Item = Arc<CreditRecord>>, now_s: u64) {
        for record in records {
            let Credit { id, until, amount, is_reset, .. } = record.credit;
            // Resets are not kept. A record with amount 0 is a revocation, unless it has a note: then it stores the
            // Admin API's response to a reset.
            let is_of_reset = is_reset || amount == 0 && record.note.is_some();
            let key = (until, amount == 0, id);
            if !is_of_reset && self.records.get(&key).is_none_or(|other| record.rank() < other.rank()) {
                self.records.insert(key, record);
            }
        }

        while let Some(((until, ..), _)) = self.records.first_key_value()
            && (until.saturating_add(self.retention_s) <= now_s || self.records.len() > ENDED_MAX)
        {
            self.records.pop_first();
        }
    }

    pub fn records(&self) -> impl Iterator<Item = &Arc<CreditRecord>> {
        self.records.values()
    }
}

impl KnownRecords {
    fn add(&mut self, records: impl IntoIterator<Item = Arc<CreditRecord>>, now_s: u64) {
        let ended = self.by_id.extract_if(.., |_, record| record.credit.until <= now_s);
        let mut ended: Vec<_> = ended.map(|(_, record)| record).collect();
        for record in records.into_iter().filter(|it| it.credit.key().is_some()) {
            let has_room = self.by_id.len() < 2 * CREDITS_MAX;
            if record.credit.until <= now_s {
                ended.push(record);
            } else if self.by_id.get(&record.credit.id).map_or(has_room, |other| record.rank() < other.rank()) {
                self.by_id.insert(record.credit.id, record);
            }
        }
        self.ended.add(ended, now_s);
    }

    fn all(&self) -> impl Iterator<Item = &Arc<CreditRecord>> {
        self.by_id.values().chain(self.ended.records())
    }

    fn in_force(&self) -> impl Iterator<Item = &Arc<CreditRecord>> {
        let applies = |it: &Credit| (it.amount > 0 || it.is_reset) && !self.by_id.contains_key(&it.revocation_id());
        self.by_id.values().filter(move |record| applies(&record.credit))
    }
}

impl Credits {
    /// Keeps the credits of ended windows for this time. To be called before the first record is added.
    pub fn keep_ended(&self, retention_days: u32) {
        self.known.locked().ended = EndedCredits::new(retention_days);
    }

    /// Adds the records that are new, and drops expired ones. `node_id` is this node's.
    pub fn add(&self, records: impl IntoIterator<Item = Arc<CreditRecord>>, node_id: &str, now_s: u64) {
        self.change(node_id, |known| known.add(records, now_s));
    }

    /// Like `add`, for records that must apply before they are stored. `follow` keeps them until they appear in the
    /// store.
    pub fn hold(&self, records: &[Arc<CreditRecord>], node_id: &str, now_s: u64) {
        self.change(node_id, |known| {
            known.held.extend(records.iter().map(|record| record.credit.id));
            known.add(records.iter().cloned(), now_s);
        });
    }

    /// Replaces the records with those of the store that have not expired.
    pub fn follow(&self, stored: Vec<Arc<CreditRecord>>, node_id: &str, now_s: u64) {
        self.change(node_id, |known| {
            stored.iter().for_each(|record| _ = known.held.remove(&record.credit.id));
            known.by_id.retain(|id, _| known.held.contains(id));
            known.ended.records.clear();
            known.add(stored, now_s);
        });
    }

    fn change(&self, node_id: &str, change: impl FnOnce(&mut KnownRecords)) {
        let mut known = self.known.locked();
        change(&mut known);
        let hashes = known.all().map(|record| foldhash::quality::FixedState::default().hash_one(record));
        let digest = hashes.fold(0, u64::wrapping_add);
        if std::mem::replace(&mut known.digest, digest) == digest {
            return;
        }
        let mut totals = HashMap::<_, WindowCredit, FixedState>::default();
        for record in known.in_force() {
            let credit = &record.credit;
            totals.entry((credit.key().unwrap_or(0), credit.window_start)).or_default().add(record);
        }
        totals.values_mut().for_each(|total| total.here = total.on_node(Some(node_id)));
        self.exist.store(!totals.is_empty(), Ordering::Release);
        self.totals.store(Arc::new(totals));
        self.changed.notify_one();
    }

    /// Returns after the next change, or at once if there was one since the last call. For one task only.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the resets that this node needs because it may have taken over the counts of nodes that no longer run.
    ///
    /// In each window without a reset for `node_id`, the node gets the greatest reset of a node for which `runs` is
    /// false, capped at its own count. `count` returns that count for a counter key and a window start.
    pub fn resets_to_take_over(
        &self,
        node_id: &str,
        runs: impl Fn(&str) -> bool,
        count: impl Fn(u64, u64) -> Option<u64>,
    ) -> Vec<Credit> {
        let known = self.known.locked();
        let totals = self.totals.load();
        let mut resets = BTreeMap::<_, Credit>::new();
        let in_force = known.in_force().map(|record| &record.credit);
        for reset in in_force.filter(|credit| credit.node.as_deref().is_some_and(|node| !runs(node))) {
            let window = (reset.key().unwrap_or(0), reset.window_start);
            if totals.get(&window).is_some_and(|total| !total.node_resets.contains_key(node_id)) {
                let own = || Credit { id: Uuid::new_v4(), amount: 0, node: Some(node_id.to_owned()), ..reset.clone() };
                let own = resets.entry(window).or_insert_with(own);
                own.amount = own.amount.max(reset.amount.min(count(window.0, window.1).unwrap_or(0)));
            }
        }
        resets.into_values().collect()
    }

    /// Returns the records of current windows, also revoked ones and revocations, in the order of their ids.
    pub fn records(&self) -> Vec<Arc<CreditRecord>> {
        self.known.locked().by_id.values().cloned().collect()
    }

    /// Returns `records`, followed by those that are kept of ended windows.
    pub fn records_with_ended(&self) -> Vec<Arc<CreditRecord>> {
        self.known.locked().all().cloned().collect()
    }

    /// Whether a credit was revoked. The id alone does not identify it: in a later window, the same `Idempotency-Key`
    /// may give another credit the same id.
    pub fn is_revoked(&self, credit: &Credit) -> bool {
        let known = self.known.locked();
        let id = credit.revocation_id();
        if known.ended.records.contains_key(&(credit.until, false, credit.id)) {
            return known.ended.records.contains_key(&(credit.until, true, id));
        }
        known.by_id.contains_key(&id)
    }

    pub fn record(&self, id: Uuid) -> Option<Arc<CreditRecord>> {
        self.known.locked().by_id.get(&id).cloned()
    }

    /// Returns a hash of all records; 0 without any. Nodes with the same records have the same digest.
    pub fn digest(&self) -> u64 {
        self.known.locked().digest
    }

    /// Returns the credits of a window of the counter with this key.
    pub fn in_window(&self, key: u64, window: AnyWindow) -> WindowCredit {
        self.totals.load().get(&(key, window.start_s())).cloned().unwrap_or_default()
    }

    /// Whether any counter has a credit.
    #[inline]
    #[doc(hidden)]
    pub fn exist(&self) -> bool {
        self.exist.load(Ordering::Acquire)
    }

    pub(crate) fn parts(&self, subject: u64, window: AnyWindow) -> Option<CreditParts> {
        let totals = self.totals.load();
        let total = totals.get(&(key_of(subject, window.period), window.start_s()))?;
        let WindowCredit { granted, without_rights, here, .. } = *total;
        Some(CreditParts { with_rights: granted - without_rights, without_rights, reset: here - granted })
    }

    /// Returns by how much credits and resets raise a subject's limit on this node, in `window` and for a sliding
    /// period in the window before. `at_ms` is cluster time.
    pub(crate) fn here(&self, subject: u64, window: AnyWindow, at_ms: u64) -> WindowCounts {
        let totals = self.totals.load();
        let key = key_of(subject, window.period);
        let total = |window: AnyWindow| totals.get(&(key, window.start_s())).map_or(0, |total| total.here);
        let previous = if window.period.is_sliding() { total(window.previous()) } else { 0 };
        WindowCounts { window, current: total(window), previous, at_ms }
    }
}
