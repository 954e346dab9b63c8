//! The memory that searches need beside their programs: mostly the states that a lazy DFA has computed.
//!
//! A client decides which expressions are searched and how far their caches grow. So the caches do not belong to the
//! expressions, but to one table for each thread, and all tables together have one bound. An evicted cache costs a later
//! search some microseconds, and changes no result.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::RandomState;
use regex_automata::dfa::onepass;
use regex_automata::hybrid::dfa;
use regex_automata::nfa::thompson::{backtrack, pikevm};
use tidegate_base::memory::search_cache_bytes;

/// Bytes that a thread may keep however much the others hold, because it cannot evict the caches of an idle thread.
const THREAD_BYTES_MIN: usize = 512 << 10;

/// The sum of `ThreadCaches::bytes`.
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static CACHES: RefCell<ThreadCaches> = RefCell::default();
}

/// What one thread keeps for one program. Each part is created by the first search that needs it.
#[derive(Default)]
pub(super) struct SearchCache {
    pub forward: Option<dfa::Cache>,
    /// For the searches that need more than the end of a match.
    pub further: Option<Box<FurtherCaches>>,
    /// The greatest size so far. A DFA that clears its cache keeps the memory.
    bytes: usize,
}

#[derive(Default)]
pub(super) struct FurtherCaches {
    pub backward: Option<dfa::Cache>,
    /// `Some(None)` if the program does not allow such a DFA.
    pub one_pass: Option<Option<(onepass::DFA, onepass::Cache)>>,
    pub pike_vm: Option<pikevm::Cache>,
}

/// The cache of the backtracker, which serves any program.
pub(super) type BacktrackerCache = Option<backtrack::Cache>;

#[derive(Default)]
struct ThreadCaches {
    /// The caches of dropped programs stay until they are evicted.
    by_program: HashMap<u64, Box<SearchCache>, RandomState>,
    backtracker: BacktrackerCache,
    bytes: usize,
}

/// Runs a search with this thread's cache for a program. `search` must not call this function.
#[inline]
pub(super) fn with_cache<T>(program: u64, search: impl FnOnce(&mut SearchCache, &mut BacktrackerCache) -> T) -> T {
    CACHES.with_borrow_mut(|caches| {
        let cache = caches.by_program.entry(program).or_default();
        let found = search(cache, &mut caches.backtracker);

        let added = cache.present_bytes().saturating_sub(cache.bytes);
        if added > 0 {
            cache.bytes += added;
            caches.grow(added, search_cache_bytes());
        }
        found
    })
}

impl SearchCache {
    #[inline]
    fn present_bytes(&self) -> usize {
        let forward = self.forward.as_ref().map_or(0, dfa::Cache::memory_usage);
        let used = forward + self.further.as_deref().map_or(0, FurtherCaches::used_bytes);
        // The engines do not report the spare capacity of their vectors.
        size_of::<Self>() + used + used / 2
    }
}

impl FurtherCaches {
    fn used_bytes(&self) -> usize {
        // A one-pass DFA keeps the NFA alive after its program is dropped.
        let one_pass = self.one_pass.iter().flatten().map(|(dfa, _)| dfa.memory_usage() + dfa.get_nfa().memory_usage());
        size_of::<Self>()
            + one_pass.sum::<usize>()
            + self.backward.as_ref().map_or(0, dfa::Cache::memory_usage)
            + self.pike_vm.as_ref().map_or(0, pikevm::Cache::memory_usage)
    }
}

impl ThreadCaches {
    #[cold]
    fn grow(&mut self, added: usize, total_bytes_max: usize) {
        self.bytes += added;
        TOTAL_BYTES.fetch_add(added, Relaxed);
        while self.bytes > THREAD_BYTES_MIN && TOTAL_BYTES.load(Relaxed) > total_bytes_max {
            self.evict();
        }
    }

    /// Evicts every fourth cache, in the random order of the table. Not those that were used least recently: requests
    /// that search more expressions than fit would then never find a cache.
    fn evict(&mut self) {
        let mut position = 0_usize;
        let mut freed = 0;
        self.by_program.retain(|_, cache| {
            let is_evicted = position.is_multiple_of(4);
            position += 1;
            if is_evicted {
                freed += cache.bytes;
            }
            !is_evicted
        });
        self.bytes -= freed;
        TOTAL_BYTES.fetch_sub(freed, Relaxed);
    }
}

impl Drop for ThreadCaches {
    fn drop(&mut self) {
        TOTAL_BYTES.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_keeps_only_its_guaranteed_part_while_the_caches_are_full() {
        let mut caches = ThreadCaches::default();
        for (program, bytes) in (0..1_000).map(|program| (program, 10_000)).chain([(1_000, 2 * THREAD_BYTES_MIN)]) {
            caches.by_program.insert(program, SearchCache { bytes, ..SearchCache::default() }.into());
            caches.grow(bytes, 0);

            assert!(caches.bytes <= THREAD_BYTES_MIN);
            assert_eq!(caches.bytes, caches.by_program.values().map(|cache| cache.bytes).sum::<usize>());
        }
    }
}
