//! The conditions and patterns that this process has compiled, by their text.
//!
//! The validation of a write compiles a text and drops the result. The table keeps the result until a snapshot uses it.
//! So a load compiles each text once, instances with equal texts share one result, and the check of the room already
//! finds the result in `CompiledMemory`.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_base::memory::{self, CompiledMemory, ConfigurationRoom, compilation};

/// Time for which a result waits for its first user. The results of a refused write or a dry run never get one.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Maximum number of entries, for a process that never releases any. Further texts are compiled for each caller.
const ENTRIES_MAX: usize = 100_000;
/// Memory of an entry in bytes, beside its text.
const ENTRY_BYTES: usize = 160;

static TABLE: Mutex<TextTable> = Mutex::new(TextTable(BTreeMap::new()));

#[derive(Default)]
struct TextTable(BTreeMap<TextKey, TextEntry>);

/// The type of a result, the options with which it was compiled, and its text.
type TextKey = (TypeId, usize, Box<[u8]>);

struct TextEntry {
    compiled: Arc<dyn Any + Send + Sync>,
    state: EntryState,
    _memory: CompiledMemory,
}

/// What the last call of `release_unused` has found.
enum EntryState {
    /// The entry was asked for after that call.
    Requested,
    WaitingSince(Instant),
    Used,
}

/// Frees the results that have lost their last user, and those that have waited too long for their first one. A node
/// calls this regularly.
pub fn release_unused(now: Instant) {
    TABLE.locked().release_unused(now);
}

/// Frees all results without a user at once, so that a write that was too large does not take the room of the next one.
pub fn release_waiting() {
    let mut table = TABLE.locked();
    // A condition is a user of its patterns, and a pattern of its alphabet.
    while table.0.extract_if(.., |_, entry| !entry.has_user()).count() > 0 {}
}

/// Returns the result for a text, and calls `compile` only if the process lacks it. `options` tells apart the results
/// of one type for one text.
pub(super) fn shared<T: Any + Send + Sync, E>(
    text: &[u8],
    options: usize,
    compile: impl FnOnce() -> Result<T, E>,
) -> Result<Arc<T>, E> {
    let key = (TypeId::of::<T>(), options, Box::from(text));
    let existing = TABLE.locked().request(&key);
    if let Some(existing) = existing {
        return Ok(existing);
    }

    let compiled = Arc::new(compile()?);
    // A write that replaces a text by one of equal length adds nothing to its entity, but the result can be much larger.
    // The room of the write notes a shortage, and refuses the write when its validation has ended.
    let _ = compilation::check(0);
    // Beyond the room, the write will be refused, so keeping its further results would only endanger the node.
    if CompiledMemory::total_bytes() <= ConfigurationRoom::planned(memory::limit_bytes()).max_bytes_with_reserve() {
        TABLE.locked().insert(key, compiled.clone());
    }
    Ok(compiled)
}

impl TextTable {
    fn request<T: Any + Send + Sync>(&mut self, key: &TextKey) -> Option<Arc<T>> {
        let entry = self.0.get_mut(key)?;
        if !entry.has_user() {
            entry.state = EntryState::Requested;
        }
        Arc::clone(&entry.compiled).downcast().ok()
    }

    fn insert(&mut self, key: TextKey, compiled: Arc<dyn Any + Send + Sync>) {
        if self.0.len() < ENTRIES_MAX {
            let memory = CompiledMemory::beside_schemas(ENTRY_BYTES + key.2.len());
            self.0.insert(key, TextEntry { compiled, state: EntryState::Requested, _memory: memory });
        }
    }

    fn release_unused(&mut self, now: Instant) {
        self.0.retain(|_, entry| {
            if entry.has_user() {
                entry.state = EntryState::Used;
                return true;
            }
            match entry.state {
                EntryState::Requested => {
                    entry.state = EntryState::WaitingSince(now);
                    true
                }
                EntryState::WaitingSince(since) => now.saturating_duration_since(since) < WAIT_MAX,
                EntryState::Used => false,
            }
        });
    }
}

impl TextEntry {
    fn has_user(&self) -> bool {
        Arc::strong_count(&self.compiled) > 1
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_compiled_once_although_its_result_is_dropped() {
        let mut calls = 0;
        for _ in 0..3 {
            let compile = || {
                calls += 1;
                Ok::<_, ()>(calls)
            };
            assert_eq!(*shared(b"once", 0, compile).unwrap(), 1);
        }
    }

    #[test]
    fn a_result_stays_until_its_last_user_ends_or_it_has_waited_too_long() {
        let key = |text: &str| (TypeId::of::<()>(), 0, Box::from(text.as_bytes()));
        let texts = |table: &TextTable| Vec::from_iter(table.0.keys().map(|key| key.2.escape_ascii().to_string()));
        let mut table = TextTable::default();
        for text in ["deleted", "refused", "used"] {
            table.insert(key(text), Arc::new(()));
        }
        let _used = table.request::<()>(&key("used"));
        let deleted = table.request::<()>(&key("deleted"));

        let start = Instant::now();
        table.release_unused(start);
        assert_eq!(texts(&table), ["deleted", "refused", "used"]);

        drop(deleted);
        table.release_unused(start);
        assert_eq!(texts(&table), ["refused", "used"]);

        table.release_unused(start + WAIT_MAX);
        assert_eq!(texts(&table), ["used"]);
    }
}
