//! The compiled form of a linear expression, and its searches.
//!
//! These are the engines of the crate `regex`, with the same results. That crate is not used itself, because it gives
//! each expression search caches without a common bound, and builds each engine whether or not a search will need it.
//!
//! 1. A lazy DFA finds the end of the match, or that there is none. Most searches end here.
//! 2. Unless the match must begin at the start of the text, a second lazy DFA reads backwards to its beginning.
//! 3. A one-pass DFA finds the groups within the match.
//!
//! Where a DFA is missing or gives up, a simulation of the NFA takes its place.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use regex_automata::dfa::onepass;
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::backtrack::BoundedBacktracker;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::prefilter::Prefilter;
use regex_automata::util::primitives::NonMaxUsize;
use regex_automata::{Anchored, Input, MatchKind, PatternID};
use regex_syntax::hir::Hir;
use smallvec::{SmallVec, smallvec};

use crate::syntax::bounded_regex::alphabet::Alphabet;
use crate::syntax::bounded_regex::search_caches::{BacktrackerCache, SearchCache, with_cache};

/// Maximum size in bytes of the cache of one lazy DFA. With a full cache, searches are slower but still correct. A larger
/// cache makes some searches up to 6 ms longer, because the engine fills it first.
pub(super) const CACHE_BYTES_MAX: usize = 256 << 10;
/// Maximum size of a one-pass DFA in bytes. A request builds it, which must stay brief.
const ONE_PASS_BYTES_MAX: usize = 64 << 10;
/// Bytes in which the backtracker marks what it has visited. This also bounds its stack; longer texts use the Pike VM.
const VISITED_BYTES_MAX: usize = 8 << 10;

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// What the searches with a program mostly ask for. Each program can answer everything, but not equally fast.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchGoal {
    /// Only whether there is a match.
    Test,
    Positions,
    /// The positions of one match after another in a long text. Such a program has no alphabet, because each search
    /// would replace the characters of the whole text.
    Iteration,
}

pub(super) struct Program {
    /// The key of the search caches.
    id: u64,
    alphabet: Option<Arc<Alphabet>>,
    /// `None` if the program is too large for the cache of a DFA.
    forward: Option<DFA>,
    backward: Option<Box<DFA>>,
    backtracker: BoundedBacktracker,
    pike_vm: PikeVM,
}

/// The start and the end of each group.
type Slots = SmallVec<[Option<NonMaxUsize>; 8]>;

/// A lazy DFA is missing, or it cannot decide: its cache does not help, or a word boundary meets a wide character.
struct GaveUp;

impl Program {
    pub(super) fn new(pattern: &Hir, goal: SearchGoal) -> Result<Self, String> {
        let alphabet = if goal == SearchGoal::Iteration { None } else { Alphabet::of(pattern) };
        let narrow = alphabet.as_ref().map(|alphabet| alphabet.narrow(pattern));
        let pattern = narrow.as_ref().unwrap_or(pattern);

        let nfa = compile(pattern, NFA::config())?;
        let is_anchored = nfa.is_always_start_anchored();
        let prefilter = if is_anchored { None } else { Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, pattern) };
        let forward = lazy_dfa(nfa.clone(), DFA::config().prefilter(prefilter.filter(Prefilter::is_fast)));

        let mut backward = None;
        if forward.is_some() && !is_anchored && goal != SearchGoal::Test {
            let reversed = compile(pattern, NFA::config().reverse(true).which_captures(WhichCaptures::None))?;
            backward = lazy_dfa(reversed, DFA::config().match_kind(MatchKind::All)).map(Box::new);
        }

        let mut backtracker = BoundedBacktracker::builder();
        backtracker.configure(BoundedBacktracker::config().visited_capacity(VISITED_BYTES_MAX));
        Ok(Self {
            id: NEXT_ID.fetch_add(1, Relaxed),
            alphabet,
            forward,
            backward,
            backtracker: backtracker.build_from_nfa(nfa.clone()).map_err(|error| error.to_string())?,
            pike_vm: PikeVM::new_from_nfa(nfa).map_err(|error| error.to_string())?,
        })
    }

    /// Returns the bytes that the program has allocated, without the alphabet and the search caches.
    pub(super) fn heap_bytes(&self) -> usize {
        let prefilter = self.forward.as_ref().and_then(|dfa| dfa.get_config().get_prefilter());
        let backward = self.backward.as_ref().map_or(0, |dfa| size_of::<DFA>() + dfa.get_nfa().memory_usage());
        let used = self.nfa().memory_usage() + backward + prefilter.map_or(0, Prefilter::memory_usage);
        // The allocator rounds each of the many small allocations up.
        used + used / 4
    }

    /// Returns the names of all groups, from the whole match on.
    pub(super) fn group_names(&self) -> impl Iterator<Item = Option<&str>> {
        self.nfa().group_info().pattern_names(PatternID::ZERO)
    }

    /// Whether a search has to replace characters of this text.
    pub(super) fn substitutes_in(&self, text: &[u8]) -> bool {
        self.alphabet.is_some() && !text.is_ascii()
    }

    pub(super) fn is_match(&self, text: &[u8]) -> bool {
        with_cache(self.id, |cache, shared| match self.match_end(cache, &Input::new(text).earliest(true)) {
            Ok(end) => end.is_some(),
            Err(GaveUp) => self.simulate(cache, shared, &Input::new(&*self.readable(text)).earliest(true), &mut []),
        })
    }

    /// Returns the position of the first match.
    pub(super) fn find(&self, text: &[u8]) -> Option<Range<usize>> {
        let mut slots = [None; 2];
        with_cache(self.id, |cache, shared| self.locate(cache, shared, Input::new(text), &mut slots))?;
        group(&slots)
    }

    /// Returns the positions of all groups in the first match from the byte `start` on.
    pub(super) fn groups_at<T: FromIterator<Option<Range<usize>>>>(&self, text: &[u8], start: usize) -> Option<T> {
        if start > text.len() {
            return None;
        }
        let mut slots: Slots = smallvec![None; self.nfa().group_info().slot_len()];
        with_cache(self.id, |cache, shared| self.locate(cache, shared, Input::new(text).range(start..), &mut slots))?;
        Some(slots.as_chunks().0.iter().map(group).collect())
    }

    fn nfa(&self) -> &NFA {
        self.pike_vm.get_nfa()
    }

    /// Returns the text as the engines must read it.
    fn readable<'t>(&self, text: &'t [u8]) -> Cow<'t, [u8]> {
        self.alphabet.as_ref().map_or(text.into(), |alphabet| alphabet.substitute(text))
    }

    /// Fills the slots with the first match. Returns `None` if there is none.
    fn locate(
        &self,
        cache: &mut SearchCache,
        shared: &mut BacktrackerCache,
        input: Input<'_>,
        slots: &mut [Option<NonMaxUsize>],
    ) -> Option<()> {
        let Ok(end) = self.match_end(cache, &input) else {
            let text = self.readable(input.haystack());
            return self.simulate(cache, shared, &Input::new(&*text).range(input.start()..), slots).then_some(());
        };
        let end = end?;

        let mut text = None;
        let start = if self.nfa().is_always_start_anchored() {
            Ok(input.start())
        } else {
            let text = text.insert(self.readable(input.haystack()));
            self.match_start(cache, &Input::new(&**text).range(input.start()..end).anchored(Anchored::Yes))
        };
        if let (Ok(start), [start_slot, end_slot]) = (&start, &mut *slots) {
            *start_slot = NonMaxUsize::new(*start);
            *end_slot = NonMaxUsize::new(end);
            return Some(());
        }

        let text = text.unwrap_or_else(|| self.readable(input.haystack()));
        let is_found = match start {
            Ok(start) => {
                let matched = Input::new(&*text).range(start..end).anchored(Anchored::Yes);
                let in_one_pass = self.groups_in_one_pass(cache, &matched, slots);
                in_one_pass.unwrap_or_else(|GaveUp| self.simulate(cache, shared, &matched, slots))
            }
            Err(GaveUp) => self.simulate(cache, shared, &Input::new(&*text).range(input.start()..end), slots),
        };
        is_found.then_some(())
    }

    /// `input` has the text as it was received, and reaches to its end.
    #[inline]
    fn match_end(&self, cache: &mut SearchCache, input: &Input<'_>) -> Result<Option<usize>, GaveUp> {
        let dfa = self.forward.as_ref().ok_or(GaveUp)?;
        let cache = cache.forward.get_or_insert_with(|| dfa.create_cache());
        if let Some(alphabet) = &self.alphabet
            && !input.haystack().is_ascii()
        {
            return match_end_in_substitutes(dfa, cache, input, alphabet);
        }
        Ok(dfa.try_search_fwd(cache, input).map_err(|_| GaveUp)?.map(|found| found.offset()))
    }

    /// Returns where the match begins that ends at the end of `input`.
    fn match_start(&self, cache: &mut SearchCache, input: &Input<'_>) -> Result<usize, GaveUp> {
        let dfa = self.backward.as_ref().ok_or(GaveUp)?;
        let cache = cache.further.get_or_insert_default().backward.get_or_insert_with(|| dfa.create_cache());
        dfa.try_search_rev(cache, input).ok().flatten().map(|found| found.offset()).ok_or(GaveUp)
    }

    fn groups_in_one_pass(
        &self,
        cache: &mut SearchCache,
        input: &Input<'_>,
        slots: &mut [Option<NonMaxUsize>],
    ) -> Result<bool, GaveUp> {
        let built = cache.further.get_or_insert_default().one_pass.get_or_insert_with(|| {
            let config = onepass::DFA::config().size_limit(Some(ONE_PASS_BYTES_MAX));
            let dfa = onepass::DFA::builder().configure(config).build_from_nfa(self.nfa().clone()).ok()?;
            let cache = dfa.create_cache();
            Some((dfa, cache))
        });
        let (dfa, cache) = built.as_mut().ok_or(GaveUp)?;
        Ok(dfa.try_search_slots(cache, input, slots).map_err(|_| GaveUp)?.is_some())
    }

    /// Searches without a DFA. Returns whether there is a match.
    fn simulate(
        &self,
        cache: &mut SearchCache,
        shared: &mut BacktrackerCache,
        input: &Input<'_>,
        slots: &mut [Option<NonMaxUsize>],
    ) -> bool {
        // The backtracker is faster, but fails at once for a text that is too long for it.
        let backtracker_cache = shared.get_or_insert_with(|| self.backtracker.create_cache());
        if let Ok(found) = self.backtracker.try_search_slots(backtracker_cache, input, slots) {
            return found.is_some();
        }
        let cache = cache.further.get_or_insert_default().pike_vm.get_or_insert_with(|| self.pike_vm.create_cache());
        self.pike_vm.search_slots(cache, input, slots).is_some()
    }
}

fn compile(pattern: &Hir, config: thompson::Config) -> Result<NFA, String> {
    NFA::compiler().configure(config.utf8(false)).build_from_hir(pattern).map_err(|error| error.to_string())
}

/// The DFA gives up, as in the crate `regex`, if it clears its cache repeatedly and reads few bytes for each new state.
fn lazy_dfa(nfa: NFA, config: dfa::Config) -> Option<DFA> {
    let config = config
        .cache_capacity(CACHE_BYTES_MAX)
        .unicode_word_boundary(true)
        .minimum_cache_clear_count(Some(3))
        .minimum_bytes_per_state(Some(10));
    DFA::builder().configure(config).build_from_nfa(nfa).ok()
}

/// As `DFA::try_search_fwd`, but replaces each character when the DFA reaches it. So a search that fails after a few
/// bytes costs little in a long text too.
#[cold]
fn match_end_in_substitutes(
    dfa: &DFA,
    cache: &mut dfa::Cache,
    input: &Input<'_>,
    alphabet: &Alphabet,
) -> Result<Option<usize>, GaveUp> {
    let text = input.haystack();
    let mut state = dfa.start_state_forward(cache, input).map_err(|_| GaveUp)?;
    let mut end = None;
    let mut at = input.start();
    cache.search_start(at);

    while at < text.len() {
        for byte in alphabet.substitute_first(&text[at..], &mut [0; 4]) {
            cache.search_update(at);
            state = dfa.next_state(cache, state, *byte).map_err(|_| GaveUp)?;
            if state.is_quit() {
                return Err(GaveUp);
            }
            // The DFA reports a match one byte after its end.
            if state.is_match() {
                end = Some(at);
            }
            if state.is_dead() || (end.is_some() && input.get_earliest()) {
                return Ok(end);
            }
            at += 1;
        }
    }

    let state = dfa.next_eoi_state(cache, state).map_err(|_| GaveUp)?;
    Ok(if state.is_match() { Some(at) } else { end })
}

fn group([start, end]: &[Option<NonMaxUsize>; 2]) -> Option<Range<usize>> {
    Some(start.as_ref()?.get()..end.as_ref()?.get())
}
