//! The hour in which each API key was last used, at any node.
//!
//! A request compares the time with a mark in its credential, so an active key records one use an hour on each worker.
//! Copies of the table merge in any order, because the later hour wins. A task of the node exchanges them with the disk,
//! the peers and the database. It follows the list of the latest changes, so its work does not grow with the table.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{LazyLock, Mutex};

use tidegate_base::lock::Lock;
use tidegate_proto::call::messages::KeyUse;
use tokio::sync::watch;
use uuid::Uuid;

/// The table of this process.
pub static KEY_USES: LazyLock<KeyUses> = LazyLock::new(KeyUses::default);

/// Length of an hour in seconds.
pub const HOUR_S: u64 = 3_600;
/// Maximum number of keys in the table, which then takes about 200 MB. Uses of further keys are dropped.
const KEYS_MAX: usize = 4_000_000;
/// Number of hours by which a use may lie in the future. A later one comes from a wrong clock, and would hide real uses.
const AHEAD_MAX_HOURS: u32 = 1;
/// Number of the groups that peers compare. The first byte of its id is the group of a key.
const GROUPS: usize = 256;
/// Maximum number of listed changes, which take 1 MiB. A reader that has missed more reads the whole table.
const LISTED_MAX: usize = 1 << 16;
/// The beginning of the file. Each use follows as its id and its hour, big endian. A key may occur several times.
const FILE_HEADER: &[u8] = b"tidegate key uses 1\n";
const RECORD_LEN: usize = 20;

/// The Unix time in seconds from which the next use of a key has to be recorded.
#[derive(Default)]
pub struct UseMark(AtomicU64);

/// The last use of each key, by the id of its credential.
#[derive(Default)]
pub struct KeyUses {
    /// The uses at this node that `take_own` has not returned. Apart from `known`, so that no request waits for a scan.
    own: Mutex<BTreeMap<Uuid, u32>>,
    known: Mutex<KnownUses>,
    /// Number of the changes of `known`, except those of `KnownUse::is_stored`.
    changes: AtomicU64,
    wake: watch::Sender<()>,
}

struct KnownUses {
    table: BTreeMap<Uuid, KnownUse>,
    /// The digest of each group.
    digests: [u64; GROUPS],
    /// The keys of the latest changes that `KeyUses::changes` counts, oldest first.
    changed: VecDeque<Uuid>,
}

#[derive(Clone, Copy, Default)]
struct KnownUse {
    hour: u32,
    /// Whether the database has this hour.
    is_stored: bool,
}

impl UseMark {
    /// Records that the key with this id is used at the Unix time `now_s`.
    #[inline]
    pub fn record(&self, id: &Uuid, now_s: u64) {
        if now_s >= self.0.load(Relaxed) {
            self.begin_hour(*id, now_s);
        }
    }

    #[cold]
    fn begin_hour(&self, id: Uuid, now_s: u64) {
        self.0.store((now_s / HOUR_S + 1) * HOUR_S, Relaxed);
        KEY_USES.record(id, hour_of(now_s));
    }
}

impl KeyUses {
    /// Returns the beginning of the hour of a key's last use, in Unix seconds.
    pub fn last_use_s(&self, id: Uuid) -> Option<u64> {
        let known = self.known.locked();
        let hour = self.own.locked().get(&id).copied().max(known.table.get(&id).map(|known| known.hour))?;
        Some(u64::from(hour) * HOUR_S)
    }

    /// Returns the uses at this node since the last call that were not known. The other methods include them from now on.
    pub fn take_own(&self) -> Vec<KeyUse> {
        let mut known = self.known.locked();
        let own = mem::take(&mut *self.own.locked());
        let is_new = |(id, hour): &KeyUse| known.table.get(id).is_none_or(|entry| entry.hour < *hour);
        let own: Vec<KeyUse> = own.into_iter().filter(is_new).collect();
        self.merge_into(&mut known, own.iter(), false);
        own
    }

    /// Adds the uses of another copy. `is_stored`: whether the database has them.
    pub fn merge(&self, uses: &[KeyUse], is_stored: bool, now_s: u64) {
        let plausible = uses.iter().filter(|(_, hour)| *hour <= hour_of(now_s).saturating_add(AHEAD_MAX_HOURS));
        self.merge_into(&mut self.known.locked(), plausible, is_stored);
    }

    /// Returns all uses, in the order of their ids.
    pub fn all(&self) -> Vec<KeyUse> {
        self.select(|_| true)
    }

    /// Returns the uses of the keys whose ids begin with this byte.
    pub fn of_group(&self, group: u8) -> Vec<KeyUse> {
        self.known.locked().of_group(group).collect()
    }

    /// Returns the uses that are new since `changes` had an earlier value. `None` if they are no longer listed.
    pub fn since(&self, changes: u64) -> Option<Vec<KeyUse>> {
        self.select_since(changes, |_| true)
    }

    /// Returns the uses that the database may lack, in the order of their ids.
    pub fn unstored(&self) -> Vec<KeyUse> {
        self.select(|known| !known.is_stored)
    }

    /// As `unstored`, if the database has all uses up to an earlier value of `changes`.
    pub fn unstored_since(&self, changes: u64) -> Vec<KeyUse> {
        self.select_since(changes, |known| !known.is_stored).unwrap_or_else(|| self.unstored())
    }

    /// Returns a digest of each group of keys, as `proto/README.md` specifies it.
    pub fn digests(&self) -> Vec<u64> {
        self.known.locked().digests.to_vec()
    }

    /// Returns the uses in the groups for which another copy has another digest.
    pub fn differing(&self, others: &[u64]) -> Vec<KeyUse> {
        let known = self.known.locked();
        let groups = (0..=u8::MAX).zip(others).filter(|(group, other)| known.digests[usize::from(*group)] != **other);
        groups.flat_map(|(group, _)| known.of_group(group)).collect()
    }

    /// Removes keys that were deleted.
    pub fn remove(&self, uses: &[KeyUse]) {
        let mut known = self.known.locked();
        for (id, _) in uses {
            let before = known.table.remove(id).unwrap_or_default();
            known.record_change(*id, before.hour, 0);
            self.changes.fetch_add(1, Relaxed);
        }
    }

    /// Returns a number that grows with each change of `all`.
    pub fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }

    /// Returns the number of keys that have a use.
    pub fn key_count(&self) -> usize {
        self.known.locked().table.len()
    }

    /// Returns a receiver that is notified of each new use, and of each change of `all`.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.wake.subscribe()
    }

    fn record(&self, id: Uuid, hour: u32) {
        let mut own = self.own.locked();
        if own.len() < KEYS_MAX {
            own.insert(id, hour);
        }
        drop(own);
        self.wake.send_replace(());
    }

    fn merge_into<'a>(&self, known: &mut KnownUses, uses: impl Iterator<Item = &'a KeyUse>, is_stored: bool) {
        let before = self.changes();
        for &(id, hour) in uses {
            if known.table.len() >= KEYS_MAX && !known.table.contains_key(&id) {
                continue;
            }
            let entry = known.table.entry(id).or_default();
            entry.is_stored |= is_stored && hour == entry.hour;
            if hour > entry.hour {
                let earlier = mem::replace(entry, KnownUse { hour, is_stored });
                known.record_change(id, earlier.hour, hour);
                self.changes.fetch_add(1, Relaxed);
            }
        }
        if self.changes() != before {
            self.wake.send_replace(());
        }
    }

    fn select(&self, is_selected: impl Fn(&KnownUse) -> bool) -> Vec<KeyUse> {
        let known = self.known.locked();
        known.table.iter().filter(|(_, entry)| is_selected(entry)).map(|(id, entry)| (*id, entry.hour)).collect()
    }

    fn select_since(&self, changes: u64, is_selected: impl Fn(&KnownUse) -> bool) -> Option<Vec<KeyUse>> {
        let known = self.known.locked();
        let count = usize::try_from(self.changes().checked_sub(changes)?).ok()?;
        let first = known.changed.len().checked_sub(count)?;

        let ids: BTreeSet<Uuid> = known.changed.range(first..).copied().collect();
        let selected = |id: Uuid| known.table.get(&id).filter(|entry| is_selected(entry)).map(|entry| (id, entry.hour));
        Some(ids.into_iter().filter_map(selected).collect())
    }
}

impl Default for KnownUses {
    fn default() -> Self {
        Self { table: BTreeMap::new(), digests: [0; GROUPS], changed: VecDeque::new() }
    }
}

impl KnownUses {
    fn of_group(&self, group: u8) -> impl Iterator<Item = KeyUse> {
        let first = Uuid::from_u128(u128::from(group) << 120);
        let members = self.table.range(first..).take_while(move |(id, _)| id.as_bytes()[0] == group);
        members.map(|(id, entry)| (*id, entry.hour))
    }

    /// Updates the digest and the list of changes. A key without a use has the hour 0.
    fn record_change(&mut self, id: Uuid, hour_before: u32, hour: u32) {
        let term = |hour: u32| (id.as_u64_pair().1 | 1).wrapping_mul(hour.into());
        let digest = &mut self.digests[usize::from(id.as_bytes()[0])];
        *digest = digest.wrapping_sub(term(hour_before)).wrapping_add(term(hour));

        if self.changed.len() == LISTED_MAX {
            self.changed.pop_front();
        }
        self.changed.push_back(id);
    }
}

/// Returns the content of the file with these uses.
pub fn encode_file(uses: &[KeyUse]) -> Vec<u8> {
    [FILE_HEADER, &encode_records(uses)].concat()
}

/// Returns the bytes that add these uses to a file.
pub fn encode_records(uses: &[KeyUse]) -> Vec<u8> {
    uses.iter().flat_map(|(id, hour)| id.into_bytes().into_iter().chain(hour.to_be_bytes())).collect()
}

/// Returns the length of a file with this number of uses.
pub fn file_len(count: usize) -> usize {
    FILE_HEADER.len() + count * RECORD_LEN
}

/// Returns the content of a file without the part of a record that a crash has left at its end.
pub fn without_torn_record(content: &[u8]) -> &[u8] {
    let torn_len = content.len().saturating_sub(FILE_HEADER.len()) % RECORD_LEN;
    &content[..content.len() - torn_len]
}

/// Returns the uses in a file; `None` if it has another format.
pub fn decode_file(content: &[u8]) -> Option<Vec<KeyUse>> {
    let read = |record: &[u8]| {
        let (id, hour) = record.split_first_chunk()?;
        Some((Uuid::from_bytes(*id), u32::from_be_bytes(hour.try_into().ok()?)))
    };
    content.strip_prefix(FILE_HEADER)?.chunks(RECORD_LEN).map(read).collect()
}

/// Returns the number of whole hours from 1970 to a Unix time in seconds.
pub fn hour_of(unix_s: u64) -> u32 {
    u32::try_from(unix_s / HOUR_S).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u64 = 100 * HOUR_S + 7;

    fn id(group: u8) -> Uuid {
        Uuid::from_bytes([group; 16])
    }

    #[test]
    fn the_latest_plausible_hour_wins_and_is_stored_once() {
        let table = KeyUses::default();
        table.record(id(1), 99);
        assert_eq!((table.last_use_s(id(1)), table.last_use_s(id(2))), (Some(99 * HOUR_S), None));
        table.merge(&[(id(1), 98), (id(2), 100), (id(3), 102)], true, NOW_S);
        assert_eq!((table.take_own(), table.take_own()), (vec![(id(1), 99)], vec![]));
        assert_eq!((table.all(), table.unstored()), (vec![(id(1), 99), (id(2), 100)], vec![(id(1), 99)]));
        let changes = table.changes();
        table.merge(&[(id(1), 99)], true, NOW_S);
        table.merge(&[(id(2), 100)], false, NOW_S);
        assert_eq!((table.unstored(), table.changes()), (vec![], changes));
    }

    #[test]
    fn copies_exchange_only_the_groups_that_differ() {
        let one = KeyUses::default();
        let other = KeyUses::default();
        one.merge(&[(id(1), 90), (id(2), 91), (id(3), 92)], false, NOW_S);
        other.merge(&[(id(1), 90), (id(2), 95)], false, NOW_S);
        assert_eq!(one.differing(&other.digests()), [(id(2), 91), (id(3), 92)]);
        other.merge(&one.differing(&other.digests()), false, NOW_S);
        one.merge(&other.differing(&one.digests()), false, NOW_S);
        assert_eq!((one.all(), one.differing(&other.digests())), (other.all(), vec![]));
    }

    #[test]
    fn digests_follow_all_changes() {
        let table = KeyUses::default();
        table.merge(&[(id(1), 90), (id(255), 91), (id(255), 93), (id(255), 92)], false, NOW_S);
        table.remove(&[(id(1), 90), (id(2), 90)]);

        let mut expected = vec![0; GROUPS];
        expected[255] = u64::MAX.wrapping_mul(93);
        assert_eq!(table.digests(), expected);
        assert_eq!(table.differing(&[0; GROUPS]), [(id(255), 93)]);
    }

    #[test]
    fn changes_are_listed_until_there_are_too_many() {
        let table = KeyUses::default();
        table.merge(&[(id(1), 90)], false, NOW_S);
        let changes = table.changes();
        table.merge(&[(id(3), 90), (id(3), 91), (id(1), 89)], false, NOW_S);
        table.merge(&[(id(2), 90)], true, NOW_S);
        assert_eq!(table.since(changes), Some(vec![(id(2), 90), (id(3), 91)]));
        assert_eq!(table.unstored_since(changes), [(id(3), 91)]);

        let many = Vec::from_iter((0..LISTED_MAX as u128).map(|number| (Uuid::from_u128(number), 90)));
        table.merge(&many, true, NOW_S);
        assert_eq!(table.since(changes), None);
        assert_eq!(table.unstored_since(changes), [(id(1), 90), (id(3), 91)]);
    }

    #[test]
    fn a_torn_record_costs_only_its_use() {
        let content = [encode_file(&[(id(1), 90)]), encode_records(&[(id(1), 91)])].concat();
        assert_eq!(decode_file(without_torn_record(&content)), Some(vec![(id(1), 90), (id(1), 91)]));
        assert_eq!(decode_file(without_torn_record(&content[..file_len(2) - 1])), Some(vec![(id(1), 90)]));
    }

    #[test]
    fn only_the_first_use_of_an_hour_is_recorded() {
        let mark = UseMark::default();
        let id = Uuid::new_v4();
        let is_recorded = |now_s| {
            mark.record(&id, now_s);
            KEY_USES.take_own().contains(&(id, hour_of(now_s)))
        };
        assert_eq!([NOW_S, 101 * HOUR_S - 1, 101 * HOUR_S].map(is_recorded), [true, false, true]);
    }

    #[test]
    fn a_file_is_read_whole_or_not_at_all() {
        let uses = vec![(id(1), 90), (id(2), u32::MAX)];
        let content = encode_file(&uses);
        assert_eq!(decode_file(&content), Some(uses));
        assert_eq!((decode_file(&content[1..]), decode_file(&content[..content.len() - 1])), (None, None));
    }
}
