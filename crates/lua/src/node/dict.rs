//! The content of one `ngx.shared.NAME`, with the rules and error texts of OpenResty. Times are Unix milliseconds.

use std::collections::VecDeque;

use bytes::Bytes;
use tidegate_plugin_kit::bounded_map::{BoundedMap, HeapSize, NoRoom};

/// Memory in bytes that an element of a list needs beside its text.
const ELEMENT_BYTES: usize = 64;
/// Maximum number of expired entries that a write removes although there is room.
const EXPIRED_PER_WRITE: usize = 2;

const NOT_FOUND: &str = "not found";
const NO_MEMORY: &str = "no memory";
const NOT_A_LIST: &str = "value not a list";

pub(crate) type DictResult<T> = Result<T, &'static str>;

pub(crate) struct SharedDict(BoundedMap<DictEntry>);

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum DictValue {
    Boolean(bool),
    Number(f64),
    Text(Bytes),
}

/// A value with what was stored beside it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DictItem {
    pub value: DictValue,
    /// A number of the user's choice.
    pub flags: u32,
    /// `None`: never.
    pub expires_at_ms: Option<u64>,
}

/// The conditions of a write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DictWrite {
    Set,
    /// Like `Set`, but evicts only expired entries.
    SafeSet,
    /// Only if the key has no value.
    Add,
    SafeAdd,
    /// Only if the key has a value.
    Replace,
}

#[derive(Clone, Copy)]
pub(crate) enum ListEnd {
    Left,
    Right,
}

struct DictEntry {
    content: Content,
    expires_at_ms: Option<u64>,
}

enum Content {
    Value(DictValue, u32),
    /// The elements, and the sum of their sizes.
    List(VecDeque<DictValue>, usize),
}

impl SharedDict {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self(BoundedMap::new(bytes_max))
    }

    pub(crate) fn capacity(&self) -> usize {
        self.0.bytes_max()
    }

    pub(crate) fn free_space(&self) -> usize {
        self.0.free_bytes()
    }

    pub(crate) fn get(&mut self, key: &[u8], now_ms: u64) -> DictResult<Option<DictItem>> {
        self.0.get(key).filter(|entry| entry.is_live(now_ms)).map(DictEntry::item).transpose()
    }

    /// Like `get`, but also returns an expired item that was not removed yet.
    pub(crate) fn stale(&mut self, key: &[u8]) -> DictResult<Option<DictItem>> {
        self.0.get(key).map(DictEntry::item).transpose()
    }

    /// Stores an item. Returns whether entries that had not expired were evicted for it.
    pub(crate) fn write(&mut self, how: DictWrite, key: &[u8], item: DictItem, now_ms: u64) -> DictResult<bool> {
        match (how, self.live(key, now_ms)) {
            (DictWrite::Add | DictWrite::SafeAdd, Some(_)) => return Err("exists"),
            (DictWrite::Replace, None) => return Err(NOT_FOUND),
            _ => {}
        }
        let entry = DictEntry { content: Content::Value(item.value, item.flags), expires_at_ms: item.expires_at_ms };
        self.insert(key, entry, !matches!(how, DictWrite::SafeSet | DictWrite::SafeAdd), now_ms)
    }

    pub(crate) fn delete(&mut self, key: &[u8]) {
        self.0.remove(key);
    }

    /// Adds `step` to a number. A missing one begins with `start`: a number and its time of expiry. Returns the sum, and
    /// whether entries were evicted.
    pub(crate) fn incr(
        &mut self,
        key: &[u8],
        step: f64,
        start: Option<(f64, Option<u64>)>,
        now_ms: u64,
    ) -> DictResult<(f64, bool)> {
        let added = self.change(key, now_ms, |content| match content {
            Content::Value(DictValue::Number(number), _) => {
                *number += step;
                Ok((*number, false))
            }
            Content::Value(..) | Content::List(..) => Err("not a number"),
        });
        added.unwrap_or_else(|| {
            let (start, expires_at_ms) = start.ok_or(NOT_FOUND)?;
            let item = DictItem { value: DictValue::Number(start + step), flags: 0, expires_at_ms };
            Ok((start + step, self.write(DictWrite::Set, key, item, now_ms)?))
        })
    }

    /// Returns when an entry expires, or has expired.
    pub(crate) fn expiry(&self, key: &[u8]) -> DictResult<Option<u64>> {
        self.0.peek(key).map(|entry| entry.expires_at_ms).ok_or(NOT_FOUND)
    }

    pub(crate) fn set_expiry(&mut self, key: &[u8], expires_at_ms: Option<u64>) -> DictResult<()> {
        self.0.change(key, |entry| entry.expires_at_ms = expires_at_ms).ok_or(NOT_FOUND)
    }

    /// Appends to a list, which it creates if necessary, and returns its length. Evicts only expired entries.
    pub(crate) fn push(&mut self, key: &[u8], end: ListEnd, value: DictValue, now_ms: u64) -> DictResult<usize> {
        let added = ELEMENT_BYTES + value.heap_bytes();
        if self.len(key, now_ms)? == 0 {
            let entry = DictEntry { content: Content::List(VecDeque::from([value]), added), expires_at_ms: None };
            return self.insert(key, entry, false, now_ms).map(|_| 1);
        }
        while added > self.0.free_bytes() {
            if !self.0.evict_if(|entry| !entry.is_live(now_ms)) {
                return Err(NO_MEMORY);
            }
        }
        let pushed = self.change(key, now_ms, |content| {
            let Content::List(elements, bytes) = content else { return Err(NOT_A_LIST) };
            match end {
                ListEnd::Left => elements.push_front(value),
                ListEnd::Right => elements.push_back(value),
            }
            *bytes += added;
            Ok(elements.len())
        });
        pushed.unwrap_or(Err(NOT_FOUND))
    }

    /// Removes an element from a list, and the list with its last element.
    pub(crate) fn pop(&mut self, key: &[u8], end: ListEnd, now_ms: u64) -> DictResult<Option<DictValue>> {
        let len = self.len(key, now_ms)?;
        let popped = self.change(key, now_ms, |content| {
            let Content::List(elements, bytes) = content else { return None };
            let value = match end {
                ListEnd::Left => elements.pop_front(),
                ListEnd::Right => elements.pop_back(),
            }?;
            *bytes -= ELEMENT_BYTES + value.heap_bytes();
            elements.shrink_to(2 * elements.len().next_power_of_two());
            Some(value)
        });
        if len == 1 {
            self.0.remove(key);
        }
        Ok(popped.flatten())
    }

    /// Returns the length of a list; 0 if the key has no value.
    pub(crate) fn len(&self, key: &[u8], now_ms: u64) -> DictResult<usize> {
        match self.live(key, now_ms).map(|entry| &entry.content) {
            None => Ok(0),
            Some(Content::List(elements, _)) => Ok(elements.len()),
            Some(Content::Value(..)) => Err(NOT_A_LIST),
        }
    }

    /// Lets all entries expire, without removing them.
    pub(crate) fn flush_all(&mut self) {
        for entry in self.0.values_mut() {
            entry.expires_at_ms = Some(1);
        }
    }

    /// Removes at most `max` expired entries, and returns their number.
    pub(crate) fn flush_expired(&mut self, max: usize, now_ms: u64) -> usize {
        let expired = self.keys_where(max, |entry| !entry.is_live(now_ms));
        for key in &expired {
            self.0.remove(key);
        }
        expired.len()
    }

    /// Returns at most `max` keys, the least recently used one first.
    pub(crate) fn keys(&self, max: usize, now_ms: u64) -> Vec<Box<[u8]>> {
        self.keys_where(max, |entry| entry.is_live(now_ms))
    }

    fn keys_where(&self, max: usize, is_selected: impl Fn(&DictEntry) -> bool) -> Vec<Box<[u8]>> {
        self.0.iter().filter(|(_, entry)| is_selected(entry)).take(max).map(|(key, _)| key.into()).collect()
    }

    fn live(&self, key: &[u8], now_ms: u64) -> Option<&DictEntry> {
        self.0.peek(key).filter(|entry| entry.is_live(now_ms))
    }

    /// Changes the content of an entry that has not expired.
    fn change<R>(&mut self, key: &[u8], now_ms: u64, change: impl FnOnce(&mut Content) -> R) -> Option<R> {
        self.0.change(key, |entry| entry.is_live(now_ms).then(|| change(&mut entry.content))).flatten()
    }

    /// Returns whether entries that had not expired were evicted.
    fn insert(&mut self, key: &[u8], entry: DictEntry, may_evict: bool, now_ms: u64) -> DictResult<bool> {
        for _ in 0..EXPIRED_PER_WRITE {
            self.0.evict_if(|oldest| !oldest.is_live(now_ms));
        }
        let mut has_evicted = false;
        let inserted = self.0.insert(key, entry, |oldest| {
            has_evicted |= oldest.is_live(now_ms);
            may_evict || !has_evicted
        });
        inserted.map(|()| has_evicted).map_err(|NoRoom| NO_MEMORY)
    }
}

impl DictEntry {
    fn is_live(&self, now_ms: u64) -> bool {
        self.expires_at_ms.is_none_or(|end_ms| end_ms > now_ms)
    }

    fn item(&self) -> DictResult<DictItem> {
        let Content::Value(value, flags) = &self.content else { return Err("value is a list") };
        Ok(DictItem { value: value.clone(), flags: *flags, expires_at_ms: self.expires_at_ms })
    }
}

impl HeapSize for DictEntry {
    fn heap_bytes(&self) -> usize {
        match &self.content {
            Content::Value(value, _) => value.heap_bytes(),
            Content::List(_, bytes) => *bytes,
        }
    }
}

impl HeapSize for DictValue {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Boolean(_) | Self::Number(_) => 0,
            Self::Text(text) => text.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(number: f64, expires_at_ms: Option<u64>) -> DictItem {
        DictItem { value: DictValue::Number(number), flags: 0, expires_at_ms }
    }

    #[test]
    fn an_expired_entry_counts_as_missing_but_can_be_read_as_stale() {
        let mut dict = SharedDict::new(10_000);
        assert_eq!(dict.write(DictWrite::Set, b"k", item(1.0, Some(10)), 0), Ok(false));
        assert_eq!(dict.incr(b"k", 1.0, Some((5.0, None)), 9), Ok((2.0, false)));
        assert_eq!(dict.write(DictWrite::Add, b"k", item(3.0, None), 9), Err("exists"));
        assert_eq!((dict.get(b"k", 10), dict.stale(b"k")), (Ok(None), Ok(Some(item(2.0, Some(10))))));
        assert_eq!(dict.write(DictWrite::Replace, b"k", item(3.0, None), 10), Err(NOT_FOUND));
        assert_eq!(dict.incr(b"k", 1.0, None, 10), Err(NOT_FOUND));
        assert_eq!(dict.incr(b"k", 1.0, Some((5.0, Some(20))), 10), Ok((6.0, false)));
        assert_eq!(dict.expiry(b"k"), Ok(Some(20)));
        assert_eq!((dict.flush_expired(9, 19), dict.flush_expired(9, 20), dict.free_space()), (0, 1, 10_000));
    }

    #[test]
    fn safe_writes_and_lists_evict_only_expired_entries() {
        let mut dict = SharedDict::new(540);
        for key in [b"a", b"b", b"c"] {
            assert_eq!(dict.write(DictWrite::Set, key, item(1.0, Some(10)), 0), Ok(false));
        }
        assert_eq!(dict.write(DictWrite::SafeSet, b"d", item(1.0, None), 0), Err(NO_MEMORY));
        assert_eq!(dict.push(b"d", ListEnd::Left, DictValue::Number(1.0), 0), Err(NO_MEMORY));
        assert_eq!(dict.write(DictWrite::Set, b"d", item(1.0, Some(10)), 0), Ok(true));
        let pushed: Vec<_> = (0..6).map(|_| dict.push(b"e", ListEnd::Left, DictValue::Number(1.0), 10)).collect();
        assert_eq!(pushed, [Ok(1), Ok(2), Ok(3), Ok(4), Ok(5), Err(NO_MEMORY)]);
        while dict.pop(b"e", ListEnd::Right, 10) != Ok(None) {}
        assert_eq!(dict.free_space(), 540);
    }
}
