//! The matchers of one host, indexed by path prefix.
//!
//! A few prefixes are compared one by one, the longest first. Many are stored in a hash table, which is queried once
//! per distinct prefix length, again the longest first, and only while a match with a higher priority than the best so
//! far is possible. Queries that find nothing mostly stay in the CPU cache. This is not a trie, because each step of a
//! trie is a cache miss in a large router, and each change would rebuild all of it. Large tables are shared between a
//! router and its successor.

use std::sync::Arc;

use crate::router::inline_bytes::InlineBytes;
use crate::router::list::MatcherList;
use crate::router::matcher::Matcher;
use crate::router::order::CompiledRules;
use crate::router::prefix_hash::PrefixHashes;
use crate::router::prefix_hash::hash;
use crate::sharded_table::ShardedTable;

/// Maximum number of prefixes that are compared one by one. Tests use a low value, so that random routes use both
/// forms.
const SMALL_LEN_MAX: usize = if cfg!(test) { 2 } else { 8 };

/// The matchers of one host, or of the routes without hosts.
#[derive(Clone, Debug)]
pub(crate) enum PathIndex {
    /// All matchers have the empty prefix, so they apply to every path.
    AnyPath(MatcherSet),
    /// Longest prefix first.
    Small(Box<[PrefixEntry]>),
    Large(Arc<PrefixTable>),
}

/// The matchers of one prefix, together with it in one cache line.
#[derive(Clone, Debug)]
#[repr(align(64))]
pub(crate) struct PrefixEntry {
    prefix: InlineBytes,
    matchers: MatcherSet,
}

/// The matchers of one prefix, in the order in which they are tried.
#[derive(Clone, Debug)]
pub(crate) enum MatcherSet {
    /// The most frequent case; stored inline, it needs no further memory access.
    One(Matcher),
    Several(Arc<MatcherList>),
}

/// A hash table of prefixes.
#[derive(Clone, Debug, Default)]
pub(crate) struct PrefixTable {
    entries: ShardedTable<PrefixEntry>,
    /// Longest first.
    lengths: Vec<PrefixLength>,
}

/// A prefix length that occurs in the table.
#[derive(Clone, Debug)]
struct PrefixLength {
    len: usize,
    /// Number of prefixes of this length.
    entries: usize,
    /// Upper bound of the sort keys of matchers at prefixes of this length. It is not lowered when a matcher is
    /// removed.
    max_sort_key: u64,
    /// Upper bound of the sort keys for this length and all shorter ones.
    max_sort_key_up_to: u64,
}

impl Default for PathIndex {
    fn default() -> Self {
        PathIndex::Small(Box::default())
    }
}

impl PathIndex {
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            PathIndex::AnyPath(_) => false,
            PathIndex::Small(entries) => entries.is_empty(),
            PathIndex::Large(table) => table.entries.is_empty(),
        }
    }

    /// Calls `visit` with the matchers of each prefix of `path` and the prefix's length, longest first. `min_sort_key`
    /// is the lowest sort key that is of interest, and `visit` returns its new value: prefixes whose matchers all have
    /// lower sort keys may be skipped.
    pub(crate) fn search(
        &self,
        hashes: &mut PrefixHashes<'_>,
        path: &[u8],
        mut min_sort_key: u64,
        mut visit: impl FnMut(&MatcherSet, usize) -> u64,
    ) {
        match self {
            PathIndex::AnyPath(matchers) => {
                visit(matchers, 0);
            }
            PathIndex::Small(entries) => {
                for entry in entries.iter().filter(|entry| path.starts_with(&entry.prefix)) {
                    visit(&entry.matchers, entry.prefix.len());
                }
            }
            PathIndex::Large(table) => {
                for length in table.lengths.iter().filter(|length| length.len <= path.len()) {
                    if length.max_sort_key_up_to < min_sort_key {
                        return;
                    }
                    if length.max_sort_key < min_sort_key {
                        continue;
                    }
                    let prefix = &path[..length.len];
                    let hash = hashes.prefix(length.len);
                    if let Some(entry) = table.entries.find(hash, |entry| *entry.prefix == *prefix) {
                        min_sort_key = visit(&entry.matchers, length.len);
                    }
                }
            }
        }
    }

    /// Adds a matcher to a prefix. Returns whether this made its list of matchers unsorted.
    pub(crate) fn add(&mut self, prefix: &[u8], matcher: Matcher) -> bool {
        if let PathIndex::Large(table) = self {
            return Arc::make_mut(table).add(prefix, matcher);
        }
        if let Some(matchers) = self.matchers_mut(prefix) {
            return matchers.add(matcher);
        }
        let mut entries = self.take_entries();
        let at = entries.partition_point(|other| other.prefix.len() >= prefix.len());
        entries.insert(at, PrefixEntry::of(prefix, matcher));
        *self = PathIndex::of(entries);
        false
    }

    /// Removes the matchers of a rule from a prefix. Returns whether this made its list of matchers unsorted.
    pub(crate) fn remove(&mut self, prefix: &[u8], rule: u32) -> bool {
        let Some(matchers) = self.matchers_mut(prefix) else { return false };
        let (empty, unsorted) = matchers.remove(rule);
        if !empty {
            return unsorted;
        }
        if let PathIndex::Large(table) = self {
            Arc::make_mut(table).remove_entry(prefix);
        } else {
            let mut entries = self.take_entries();
            entries.retain(|entry| *entry.prefix != *prefix);
            *self = PathIndex::of(entries);
        }
        unsorted
    }

    /// Sorts the matchers of a prefix.
    pub(crate) fn finish(&mut self, prefix: &[u8], rules: &CompiledRules) {
        if let Some(MatcherSet::Several(list)) = self.matchers_mut(prefix) {
            Arc::make_mut(list).finish(rules);
        }
    }

    /// Chooses the form of the index for `entries`, which are ordered by length, the longest first.
    fn of(mut entries: Vec<PrefixEntry>) -> PathIndex {
        match &entries[..] {
            [only] if only.prefix.is_empty() => {}
            small if small.len() <= SMALL_LEN_MAX => return PathIndex::Small(entries.into()),
            _ => {
                let mut table = PrefixTable::default();
                entries.into_iter().for_each(|entry| table.insert(entry));
                return PathIndex::Large(Arc::new(table));
            }
        }
        entries.pop().map_or_else(PathIndex::default, |only| PathIndex::AnyPath(only.matchers))
    }

    /// Takes out all entries of a small index; returns none for a large one.
    fn take_entries(&mut self) -> Vec<PrefixEntry> {
        match std::mem::take(self) {
            PathIndex::AnyPath(matchers) => vec![PrefixEntry { prefix: InlineBytes::new(b""), matchers }],
            PathIndex::Small(entries) => entries.into(),
            PathIndex::Large(_) => Vec::new(),
        }
    }

    fn matchers_mut(&mut self, prefix: &[u8]) -> Option<&mut MatcherSet> {
        let entry = match self {
            PathIndex::AnyPath(matchers) => return prefix.is_empty().then_some(matchers),
            PathIndex::Small(entries) => entries.iter_mut().find(|entry| *entry.prefix == *prefix),
            PathIndex::Large(table) => {
                Arc::make_mut(table).entries.find_mut(hash(prefix), |entry| *entry.prefix == *prefix)
            }
        };
        entry.map(|entry| &mut entry.matchers)
    }
}

impl PrefixTable {
    /// Adds a matcher to a prefix. Returns whether this made its list of matchers unsorted.
    fn add(&mut self, prefix: &[u8], matcher: Matcher) -> bool {
        match self.entries.find_mut(hash(prefix), |entry| *entry.prefix == *prefix) {
            Some(entry) => {
                let unsorted = entry.matchers.add(matcher);
                self.update_length(prefix.len(), 0, matcher.sort_key);
                unsorted
            }
            None => {
                self.insert(PrefixEntry::of(prefix, matcher));
                false
            }
        }
    }

    fn insert(&mut self, entry: PrefixEntry) {
        let max_sort_key = match &entry.matchers {
            MatcherSet::One(matcher) => matcher.sort_key,
            MatcherSet::Several(list) => list.sort_key(),
        };
        self.update_length(entry.prefix.len(), 1, max_sort_key);
        self.entries.insert(entry, |entry| hash(&entry.prefix));
    }

    fn remove_entry(&mut self, prefix: &[u8]) {
        self.entries.remove(hash(prefix), |entry| *entry.prefix == *prefix);
        if let Some(length) = self.lengths.iter_mut().find(|length| length.len == prefix.len()) {
            length.entries -= 1;
        }
        self.lengths.retain(|length| length.entries > 0);
        self.update_bounds();
    }

    /// Adds `entries` prefixes of the length `len`, and raises the upper bound of their sort keys.
    fn update_length(&mut self, len: usize, entries: usize, max_sort_key: u64) {
        let at = self.lengths.partition_point(|length| length.len > len);
        match self.lengths.get_mut(at) {
            Some(length) if length.len == len => {
                length.entries += entries;
                if max_sort_key <= length.max_sort_key {
                    return;
                }
                length.max_sort_key = max_sort_key;
            }
            _ => {
                let length = PrefixLength { len, entries, max_sort_key, max_sort_key_up_to: max_sort_key };
                self.lengths.insert(at, length);
            }
        }
        self.update_bounds();
    }

    /// Recalculates `max_sort_key_up_to`.
    fn update_bounds(&mut self) {
        let mut max_sort_key_up_to = 0;
        for length in self.lengths.iter_mut().rev() {
            max_sort_key_up_to = length.max_sort_key.max(max_sort_key_up_to);
            length.max_sort_key_up_to = max_sort_key_up_to;
        }
    }
}

impl PrefixEntry {
    fn of(prefix: &[u8], matcher: Matcher) -> Self {
        PrefixEntry { prefix: InlineBytes::new(prefix), matchers: MatcherSet::One(matcher) }
    }
}

impl MatcherSet {
    /// Adds a matcher. Returns whether this made the list unsorted.
    fn add(&mut self, matcher: Matcher) -> bool {
        match self {
            MatcherSet::One(one) if one.is_same_group(&matcher) => false,
            MatcherSet::One(one) => {
                *self = MatcherSet::Several(Arc::new(MatcherList::of([*one, matcher])));
                true
            }
            MatcherSet::Several(list) => Arc::make_mut(list).add(matcher),
        }
    }

    /// Removes the matchers of a rule. Returns whether none is left, and whether this made the list unsorted.
    fn remove(&mut self, rule: u32) -> (bool, bool) {
        let list = match self {
            MatcherSet::One(matcher) => return (matcher.rule == rule, false),
            MatcherSet::Several(list) => Arc::make_mut(list),
        };
        let unsorted = list.remove(rule);
        match list.only() {
            Ok(only) => {
                *self = MatcherSet::One(only);
                (false, unsorted)
            }
            Err(0) => (true, unsorted),
            Err(_) => (false, unsorted),
        }
    }
}
