//! The records of one node, their bounds, and the order of their changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_base::memory::MemoryShare;
use tidegate_proto::call::messages::{SessionHead, SessionRecord};
use uuid::Uuid;

use crate::plugin::tools::sessions::marks::{LoginStamp, MarkIndex, SessionLogin, is_cutoff};

/// Maximum length in bytes of the content of a record; half of what fits into a call.
pub const CONTENT_LEN_MAX: usize = 128 << 10;
/// Memory in bytes for sessions, and for marks that expire. They are bounded apart, so that neither evicts the other.
const SESSION_BYTES_MAX: usize = 64 << 20;
const MARK_BYTES_MAX: usize = 16 << 20;
/// Memory in bytes of a record without its content.
const ENTRY_BYTES: usize = 256;
/// Maximum number of marks with a stamp, which take about 16 MiB.
const MARKS_MAX: usize = 65_536;
/// Longest life in seconds of a mark that only withdraws a short-lived record.
const WITHDRAWAL_MAX_S: u64 = 120;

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
    /// The sessions, and the marks that expire.
    queues: [ExpiryQueue; 2],
    marks: MarkIndex,
    /// Replaces `MARKS_MAX`.
    pub(super) marks_max: Option<usize>,
    last_change: u64,
    /// Number of the last change of a record with a stamp.
    pub(super) last_logout: u64,
    /// Number of cutoffs that were made for lack of memory.
    pub(super) early_cutoffs: u64,
    /// Number of records that were dropped before their expiry.
    pub(super) evicted: u64,
}

#[derive(Default)]
struct ExpiryQueue {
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

    /// Whether a mark or a cutoff has ended a session.
    pub(super) fn has_ended(&self, login: &SessionLogin, now_s: u64) -> bool {
        self.find(login.mark_id, now_s).is_some_and(KeptSession::has_ended) || self.is_cut_off(login.stamp())
    }

    /// Gives the logout of a release without stamps the stamp that fits any session so far. Returns other heads unchanged.
    pub(super) fn with_stamp(&self, head: SessionHead, now_s: u64) -> SessionHead {
        let is_logout = head.version == SessionHead::ENDED && head.expires_s > now_s + WITHDRAWAL_MAX_S;
        if is_logout && LoginStamp::of(&head).or_else(|| self.stamp(head.id)).is_none() {
            LoginStamp::of_everybody(now_s).mark(head.id)
        } else {
            head
        }
    }

    /// Merges a record. Returns false if that needs its content, and `content` is `None`.
    pub(super) fn merge(&mut self, head: SessionHead, content: Option<&[u8]>, is_in_doubt: bool, now_s: u64) -> bool {
        self.trim(now_s);
        if is_cutoff(head.id) {
            if let Some(stamp) = LoginStamp::of(&head) {
                self.cut_off(stamp);
            }
            return true;
        }

        let content = if head.version == SessionHead::ENDED { Some(&[][..]) } else { content };
        let known = self.find(head.id, now_s);
        let expires_s = known.map_or(head.expires_s, |known| merged_expiry_s(known.head, head));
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
        self.insert(merged);
        self.trim(now_s);
        true
    }

    /// Ends the sessions of a group up to a login, and drops their marks.
    pub(super) fn cut_off(&mut self, stamp: LoginStamp) {
        let head = stamp.cutoff();
        if self.stamp(head.id).is_none_or(|known| known < stamp) {
            self.insert(KeptSession { head, content: Arc::default(), is_in_doubt: false });
        }
        while let Some(id) = self.marks.replaced_by(stamp) {
            self.remove(id);
        }
    }

    /// Replaces the marks of all logins before this time by cutoffs.
    pub(super) fn cut_off_before(&mut self, login_s: u64) {
        while let Some(oldest) = self.marks.oldest().filter(|oldest| oldest.login_s < login_s) {
            self.cut_off(oldest);
        }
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

    /// Drops the expired records, and above the bounds those that expire first. Cutoffs replace excess marks.
    fn trim(&mut self, now_s: u64) {
        while self.marks.len() > self.marks_max.unwrap_or(MARKS_MAX)
            && let Some(stamp) = self.marks.oldest_of_largest_group()
        {
            self.early_cutoffs += 1;
            self.cut_off(stamp);
        }

        let session_bytes_max = SESSION_BYTES_MAX.min(MemoryShare::Sessions.current_bytes());
        for (queue, bytes_max) in [session_bytes_max, MARK_BYTES_MAX].into_iter().enumerate() {
            while let Some(&(expires_s, id)) = self.queues[queue].by_expiry.first()
                && (expires_s <= now_s || self.queues[queue].bytes > bytes_max)
            {
                self.evicted += u64::from(expires_s > now_s);
                self.remove(id);
            }
        }
    }

    fn stamp(&self, id: Uuid) -> Option<LoginStamp> {
        LoginStamp::of(&self.records.get(&id)?.0.head)
    }

    fn is_cut_off(&self, login: LoginStamp) -> bool {
        login.cutoff_ids().into_iter().filter_map(|id| self.stamp(id)).any(|cutoff| login.login_s <= cutoff.login_s)
    }

    /// Replaces the record with the same id. A mark that a cutoff covers only removes that record.
    fn insert(&mut self, record: KeptSession) {
        let id = record.head.id;
        let stamp = LoginStamp::of(&record.head);
        self.remove(id);
        match stamp {
            Some(_) if is_cutoff(id) => {}
            Some(stamp) if self.is_cut_off(stamp) => return,
            Some(stamp) => self.marks.insert(stamp, id),
            None => {
                let queue = &mut self.queues[usize::from(record.has_ended())];
                queue.by_expiry.insert((record.head.expires_s, id));
                queue.bytes += ENTRY_BYTES + record.content.len();
            }
        }

        self.last_change += 1;
        if stamp.is_some() {
            self.last_logout = self.last_change;
        }
        self.by_change.insert(self.last_change, id);
        self.records.insert(id, (record, self.last_change));
    }

    fn remove(&mut self, id: Uuid) {
        let Some((record, change)) = self.records.remove(&id) else { return };
        self.by_change.remove(&change);
        if let Some(stamp) = LoginStamp::of(&record.head) {
            return self.marks.remove(stamp, id);
        }

        let queue = &mut self.queues[usize::from(record.has_ended())];
        queue.by_expiry.remove(&(record.head.expires_s, id));
        queue.bytes -= ENTRY_BYTES + record.content.len();
    }
}

/// Returns the later expiry of two heads of one record. An end keeps its own: with that of its session, `with_stamp`
/// would take it for a logout.
fn merged_expiry_s(one: SessionHead, other: SessionHead) -> u64 {
    let rank = |head: SessionHead| (head.version == SessionHead::ENDED, head.expires_s);
    rank(one).max(rank(other)).1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(id: u64, version: u64, expires_s: u64) -> SessionHead {
        SessionHead { id: Uuid::from_u128(id.into()), version, expires_s }
    }

    #[test]
    fn the_greatest_version_and_the_latest_expiry_win_in_any_order() {
        let old = (head(1, 1, 90), b"old");
        let new = (head(1, 2, 50), b"new");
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
    fn the_end_of_a_long_session_becomes_no_logout() {
        let session = head(1, 1, 9_000);
        let end = head(1, SessionHead::ENDED, 60);
        for heads in [[session, end], [end, session]] {
            let mut table = SessionTable::default();
            assert!(heads.into_iter().all(|head| table.merge(head, Some(b""), false, 0)));
            let merged = table.find(end.id, 0).map(|record| SessionTable::default().with_stamp(record.head, 0));
            assert_eq!(merged, Some(end));
        }
    }

    #[test]
    fn a_flood_of_sessions_evicts_those_that_expire_first_and_no_mark() {
        let mut table = SessionTable::default();
        let content = vec![0; CONTENT_LEN_MAX];
        table.merge(head(0, SessionHead::ENDED, 1), None, false, 0);
        for id in 1..=600 {
            table.merge(head(id, 1, 10 + id), Some(&content), false, 0);
        }
        let is_kept = |id: u128| table.find(Uuid::from_u128(id), 0).is_some();
        assert_eq!(([0, 1, 89, 90, 600].map(is_kept), table.evicted), ([true, false, false, true, true], 89));
        table.merge(head(601, 1, 999), Some(b""), false, 998);
        assert_eq!((table.changed_after(0).count(), table.queues[0].bytes), (1, ENTRY_BYTES));
    }
}
