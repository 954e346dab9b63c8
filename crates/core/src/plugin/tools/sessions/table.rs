//! The records of one node, their bounds, and the order of their changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_proto::call::messages::{SessionHead, SessionRecord};
use uuid::Uuid;

/// Maximum length in bytes of the content of a record; half of what fits into a call.
pub const CONTENT_LEN_MAX: usize = 128 << 10;
/// Memory in bytes for sessions, and for the marks of logouts. They are bounded apart, so that neither evicts the other.
const BYTES_MAX: [usize; 2] = [64 << 20, 16 << 20];
/// Memory in bytes of a record without its content.
const ENTRY_BYTES: usize = 256;

/// A record as a node keeps it; cheap to clone.
#[derive(Clone)]
pub struct KeptSession {
    pub head: SessionHead,
    pub content: Arc<[u8]>,
    /// Whether the record has arrived while the node was starting, and the peers were not asked since. It may come from
    /// a file that was written before a logout.
    pub is_in_doubt: bool,
}

#[derive(Default)]
pub(super) struct SessionTable {
    /// Each record with the number of its last change.
    records: BTreeMap<Uuid, (KeptSession, u64)>,
    by_change: BTreeMap<u64, Uuid>,
    /// The sessions, and the marks of logouts.
    shelves: [RecordShelf; 2],
    last_change: u64,
    /// Number of records that were dropped before their expiry.
    pub(super) evicted: u64,
}

#[derive(Default)]
struct RecordShelf {
    by_expiry: BTreeSet<(u64, Uuid)>,
    bytes: usize,
}

impl KeptSession {
    pub fn has_ended(&self) -> bool {
        self.head.version == SessionHead::ENDED
    }

    pub(super) fn to_record(&self) -> SessionRecord {
        SessionRecord { head: self.head, content: self.content.to_vec() }
    }
}

impl SessionTable {
    pub(super) fn find(&self, id: Uuid, now_s: u64) -> Option<&KeptSession> {
        self.records.get(&id).map(|(record, _)| record).filter(|record| now_s < record.head.expires_s)
    }

    /// Merges a record. Returns false if that needs its content, and `content` is `None`.
    pub(super) fn merge(&mut self, head: SessionHead, content: Option<&[u8]>, is_in_doubt: bool, now_s: u64) -> bool {
        self.trim(now_s);
        let content = if head.version == SessionHead::ENDED { Some(&[][..]) } else { content };
        let known = self.find(head.id, now_s);
        let expires_s = known.map_or(0, |known| known.head.expires_s).max(head.expires_s);
        let merged = match (known.filter(|known| known.head.version >= head.version), content) {
            (Some(known), _) if known.head.expires_s == expires_s => return true,
            (Some(known), _) => KeptSession { head: SessionHead { expires_s, ..known.head }, ..known.clone() },
            (None, _) if expires_s <= now_s => return true,
            (None, Some(content)) if content.len() > CONTENT_LEN_MAX => return true,
            (None, Some(content)) => {
                KeptSession { head: SessionHead { expires_s, ..head }, content: content.into(), is_in_doubt }
            }
            (None, None) => return false,
        };
        self.remove(head.id);
        let shelf = &mut self.shelves[usize::from(merged.has_ended())];
        shelf.by_expiry.insert((expires_s, head.id));
        shelf.bytes += ENTRY_BYTES + merged.content.len();
        self.last_change += 1;
        self.by_change.insert(self.last_change, head.id);
        self.records.insert(head.id, (merged, self.last_change));
        self.trim(now_s);
        true
    }

    pub(super) fn confirm(&mut self, id: Uuid) {
        if let Some((record, _)) = self.records.get_mut(&id) {
            record.is_in_doubt = false;
        }
    }

    pub(super) fn last_change(&self) -> u64 {
        self.last_change
    }

    /// Returns the records whose last change has a greater number than `change`, each with that number, oldest first.
    pub(super) fn changed_after(&self, change: u64) -> impl Iterator<Item = &(KeptSession, u64)> {
        self.by_change.range(change + 1..).filter_map(|(_, id)| self.records.get(id))
    }

    /// Drops the expired records, and above the bounds those that expire first.
    fn trim(&mut self, now_s: u64) {
        for (shelf, bytes_max) in BYTES_MAX.into_iter().enumerate() {
            while let Some(&(expires_s, id)) = self.shelves[shelf].by_expiry.first()
                && (expires_s <= now_s || self.shelves[shelf].bytes > bytes_max)
            {
                self.evicted += u64::from(expires_s > now_s);
                self.remove(id);
            }
        }
    }

    fn remove(&mut self, id: Uuid) {
        let Some((record, change)) = self.records.remove(&id) else { return };
        self.by_change.remove(&change);
        let shelf = &mut self.shelves[usize::from(record.has_ended())];
        shelf.by_expiry.remove(&(record.head.expires_s, id));
        shelf.bytes -= ENTRY_BYTES + record.content.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(id: u64, version: u64, expires_s: u64) -> SessionHead {
        SessionHead { id: Uuid::from_u128(id.into()), version, expires_s }
    }

    #[test]
    fn the_greatest_version_and_the_latest_expiry_win_in_any_order() {
        let (old, new) = ((head(1, 1, 90), b"old"), (head(1, 2, 50), b"new"));
        for records in [[old, new], [new, old]] {
            let mut table = SessionTable::default();
            assert!(!table.merge(records[0].0, None, false, 0));
            assert!(records.iter().all(|(head, content)| table.merge(*head, Some(*content), false, 0)));
            let found = table.find(old.0.id, 89).map(|record| (record.head, &*record.content));
            assert_eq!(found, Some((head(1, 2, 90), &b"new"[..])));
            assert!(table.find(old.0.id, 90).is_none());
        }
    }

    #[test]
    fn a_flood_of_sessions_evicts_those_that_expire_first_and_no_mark() {
        let (mut table, content) = (SessionTable::default(), vec![0; CONTENT_LEN_MAX]);
        table.merge(head(0, SessionHead::ENDED, 1), None, false, 0);
        for id in 1..=600 {
            table.merge(head(id, 1, 10 + id), Some(&content), false, 0);
        }
        let is_kept = |id: u128| table.find(Uuid::from_u128(id), 0).is_some();
        assert_eq!(([0, 1, 89, 90, 600].map(is_kept), table.evicted), ([true, false, false, true, true], 89));
        table.merge(head(601, 1, 999), Some(b""), false, 998);
        assert_eq!((table.changed_after(0).count(), table.shelves[0].bytes), (1, ENTRY_BYTES));
    }
}
