//! Regular expressions in routes and in Lua code, with a bound on the work that a request can cause.
//!
//! The `regex` crate searches in linear time, but the time per byte depends on the expression: for every byte of the
//! text, the engine follows all positions in the expression that can match there. `overlap` calculates an upper bound
//! of their number. An expression with a large bound is rejected when a route is written. For the others, a
//! [`SearchBudget`] limits all searches of one request to about 10 ms, however long its path and headers are.
//!
//! The bound is not a time limit, because the engine cannot be interrupted, and a busy machine would reject valid
//! requests. A limit on the compiled size is not enough: `[01]*1[01]{600}` is small when compiled, but slow to search.
//!
//! Memory has bounds too. An `alphabet` keeps each `program` small, the programs count as configuration, and the
//! `search_caches` of all programs share one part of the memory.

mod alphabet;
mod full_size;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod laws;
pub mod pcre;
mod program;
pub mod route;
mod search_caches;
pub mod template;

use std::cell::Cell;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, LazyLock, OnceLock};

use regex::bytes::{Captures, Match, Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, HirKind, Look};
use tidegate_base::memory::CompiledMemory;

use crate::syntax::bounded_regex::program::{CACHE_BYTES_MAX, Program, SearchGoal};
use crate::syntax::compiled_texts;

/// Maximum size in bytes of an expression that is compiled as it is written; the same as in Kong. `\w{100}` needs 5 MB.
/// The program that runs is smaller, but a member with an earlier release compiles that form.
const COMPILED_BYTES_MAX: usize = 10 << 20;
/// Maximum number of positions of an expression that can match at the same byte. With this number, a text of 800 bytes
/// still fits the budget.
const OVERLAP_MAX: u32 = 512;
/// Searches with at most this many overlapping positions do not count towards the budget. They take a few nanoseconds
/// per byte, because all combinations of positions fit into the engine's cache.
const OVERLAP_FREE: u32 = 8;
/// Searches with at most this cost, in positions times bytes, do not count towards the budget. So requests with short
/// paths can be compared with any number of routes.
const COST_FREE: u32 = 16 << 10;
/// Maximum cost of all counted searches of a request, in positions times bytes. One unit takes 13 to 23 ns when the
/// engine's cache does not help.
const COST_MAX: i32 = 400 << 10;

static NO_MATCH: LazyLock<Result<Regex, String>> = LazyLock::new(|| compile_in_full("[a&&b]", usize::MAX));

/// A compiled expression, and an upper bound of the number of its positions that can match at the same byte.
#[derive(Clone)]
pub struct BoundedRegex(Arc<CompiledRegex>);

struct CompiledRegex {
    pattern: Box<str>,
    program: Program,
    overlap: u32,
    /// Only for `BoundedRegex::regex`, whose released signature has no error.
    full: OnceLock<Regex>,
    no_match: &'static Regex,
    _memory: CompiledMemory,
}

/// Limits the cost of all searches of one request.
#[derive(Debug, Default)]
pub struct SearchBudget {
    /// Sum of the counted costs, in positions times bytes. An enlarged budget begins below 0.
    spent: Cell<i32>,
}

impl BoundedRegex {
    /// Compiles the expression of a route's path, without the prefix `~`. It matches at the start of the path. It runs
    /// on bytes, while `.` and character classes match UTF-8 characters. The error is one line.
    ///
    /// As in Kong, the pattern is not put into a group after the anchor `^`: `/a|/b` matches `/a` at the start or `/b`
    /// anywhere.
    pub fn compile(pattern: &str) -> Result<Self, String> {
        Self::compile_unanchored(&format!("^{pattern}"))
    }

    /// As [`BoundedRegex::compile`], but the expression can match anywhere in the text. For header values.
    pub fn compile_unanchored(pattern: &str) -> Result<Self, String> {
        Self::compile_shared(pattern, COMPILED_BYTES_MAX, SearchGoal::Positions)
    }

    /// As [`BoundedRegex::compile_unanchored`], for one of `count` expressions that share the maximum compiled size. The
    /// caller only asks whether the expression matches.
    pub(crate) fn compile_one_of(count: usize, pattern: &str) -> Result<Self, String> {
        Self::compile_shared(pattern, COMPILED_BYTES_MAX / count.max(1), SearchGoal::Test)
    }

    /// As [`BoundedRegex::compile_unanchored`], for a caller that limits each search by its [`BoundedRegex::cost`].
    pub fn compile_with_any_overlap(pattern: &str) -> Result<Self, String> {
        // Not shared, because Lua code can make a new pattern for each request.
        Ok(Self(CompiledRegex::new(pattern, COMPILED_BYTES_MAX, SearchGoal::Iteration)?.into()))
    }

    fn compile_shared(pattern: &str, bytes_max: usize, goal: SearchGoal) -> Result<Self, String> {
        let compile = || match CompiledRegex::new(pattern, bytes_max, goal)? {
            CompiledRegex { overlap, .. } if overlap > OVERLAP_MAX => {
                Err(format!("too expensive: {overlap} positions can match at once, at most {OVERLAP_MAX} are allowed"))
            }
            compiled => Ok(compiled),
        };
        let options = 2 * bytes_max + usize::from(goal == SearchGoal::Test);
        compiled_texts::shared(pattern.as_bytes(), options, compile).map(Self)
    }

    /// Returns the text of the expression, with the anchor that [`BoundedRegex::compile`] has added.
    pub fn as_str(&self) -> &str {
        &self.0.pattern
    }

    /// Returns the memory of the compiled expression in bytes.
    pub fn heap_bytes(&self) -> usize {
        CompiledRegex::bytes(self.as_str(), &self.0.program)
    }

    /// Returns the names of all groups, from the whole match on.
    pub fn group_names(&self) -> impl Iterator<Item = Option<&str>> {
        self.0.program.group_names()
    }

    /// Returns the greatest cost of a search in `len` bytes, in positions times bytes; 0 if every search is fast.
    pub fn cost(&self, len: usize) -> u64 {
        if self.0.overlap > OVERLAP_FREE { u64::from(self.0.overlap).saturating_mul(len as u64) } else { 0 }
    }

    /// Returns the greatest number of positions that can match at the same byte.
    pub(crate) fn overlap(&self) -> usize {
        self.0.overlap as usize
    }

    /// Returns the position of the first match in `text`. Returns `None` as well if the search exceeds the budget; then
    /// [`SearchBudget::is_exceeded`] is true.
    pub fn first_match(&self, text: &[u8], budget: &SearchBudget) -> Option<Range<usize>> {
        if budget.admits(self.0.overlap, text.len()) { self.0.program.find(text) } else { None }
    }

    /// Whether the expression matches in `text`; see [`BoundedRegex::first_match`].
    pub fn is_match(&self, text: &[u8], budget: &SearchBudget) -> bool {
        // Replacing the characters of a body costs about one unit per byte.
        if text.len() > COST_FREE as usize && self.0.program.substitutes_in(text) {
            budget.spend(to_u32(text.len()));
        }
        budget.admits(self.0.overlap, text.len()) && self.0.program.is_match(text)
    }

    /// As [`BoundedRegex::is_match`], for a caller that bounds the time itself.
    pub fn is_match_unbounded(&self, text: &[u8]) -> bool {
        self.0.program.is_match(text)
    }

    /// Returns the positions of all groups in the first match from the byte `start` on; `None` for a group that took no
    /// part in it. The caller bounds the time.
    pub fn groups_unbounded<T: FromIterator<Option<Range<usize>>>>(&self, text: &[u8], start: usize) -> Option<T> {
        self.0.program.groups_at(text, start)
    }

    /// Returns the expression as a type of the crate `regex`. The first call compiles it, into memory that can be a
    /// thousand times larger and is not counted. So a node does not call this.
    pub fn regex(&self) -> &Regex {
        // The pattern was parsed before, and without a limit on the size nothing else can fail.
        let compile = || compile_in_full(self.as_str(), usize::MAX).unwrap_or_else(|_| self.0.no_match.clone());
        self.0.full.get_or_init(compile)
    }

    /// As [`BoundedRegex::first_match`], with the cost of [`BoundedRegex::regex`].
    pub fn find<'t>(&self, text: &'t [u8], budget: &SearchBudget) -> Option<Match<'t>> {
        if budget.admits(self.0.overlap, text.len()) { self.regex().find(text) } else { None }
    }

    /// Returns the first match from the byte `start` on with its groups; see [`BoundedRegex::find`].
    pub fn captures_at<'t>(&self, text: &'t [u8], start: usize, budget: &SearchBudget) -> Option<Captures<'t>> {
        let is_admitted = budget.admits(self.0.overlap, text.len().saturating_sub(start));
        if is_admitted { self.regex().captures_at(text, start) } else { None }
    }
}

impl fmt::Debug for BoundedRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BoundedRegex").field(&self.as_str()).finish()
    }
}

impl CompiledRegex {
    fn new(pattern: &str, bytes_max: usize, goal: SearchGoal) -> Result<Self, String> {
        let hir = ParserBuilder::new().utf8(false).build().parse(pattern).map_err(|error| reason(&error))?;
        // Only a compilation shows whether a pattern near the limit exceeds it.
        if full_size::of_linear(&hir) > bytes_max {
            compile_in_full(pattern, bytes_max)?;
        }

        let program = Program::new(&hir, goal)?;
        let memory = CompiledMemory::beside_schemas(Self::bytes(pattern, &program));
        Ok(Self {
            pattern: pattern.into(),
            program,
            overlap: overlap(&hir),
            full: OnceLock::new(),
            no_match: NO_MATCH.as_ref().map_err(String::clone)?,
            _memory: memory,
        })
    }

    fn bytes(pattern: &str, program: &Program) -> usize {
        size_of::<Self>() + pattern.len() + program.heap_bytes()
    }
}

impl SearchBudget {
    /// Returns a budget that is `factor` times the default one.
    pub fn enlarged(factor: u8) -> Self {
        Self { spent: Cell::new(COST_MAX - COST_MAX * i32::from(factor)) }
    }

    /// Whether the searches of the request would have cost too much. Then some searches did not run, and the route that
    /// was found may be wrong.
    pub fn is_exceeded(&self) -> bool {
        self.spent.get() > COST_MAX
    }

    /// Adds the cost of a search. Returns whether the search may run.
    fn admits(&self, overlap: u32, len: usize) -> bool {
        let cost = overlap.saturating_mul(u32::try_from(len).unwrap_or(u32::MAX));
        if overlap > OVERLAP_FREE && cost > COST_FREE {
            self.spend(cost);
        }
        !self.is_exceeded()
    }

    fn spend(&self, cost: u32) {
        self.spent.set(self.spent.get().saturating_add_unsigned(cost));
    }
}

/// Returns an upper bound of the number of positions in an expression that can match at the same byte of a text.
fn overlap(hir: &Hir) -> u32 {
    let size = PatternSize::of(hir);
    let anchored = hir.properties().look_set_prefix().contains(Look::Start);
    if anchored { size.entered_once } else { size.entered_anywhere }
}

/// The numbers of overlapping positions in a part of an expression.
#[derive(Clone, Copy, Debug)]
struct PatternSize {
    /// Number of characters that every match has; `None` if matches differ in length.
    characters: Option<u32>,
    /// Overlapping positions if a match can begin at one place of the text only.
    entered_once: u32,
    /// Overlapping positions if a match can begin at every byte.
    entered_anywhere: u32,
}

impl PatternSize {
    const EMPTY: Self = Self { characters: Some(0), entered_once: 0, entered_anywhere: 0 };

    fn of(hir: &Hir) -> Self {
        match hir.kind() {
            HirKind::Empty | HirKind::Look(_) => Self::EMPTY,
            HirKind::Literal(literal) => Self {
                characters: Some(to_u32(String::from_utf8_lossy(&literal.0).chars().count())),
                entered_once: 1,
                entered_anywhere: self_overlap(&literal.0),
            },
            HirKind::Class(_) => Self { characters: Some(1), entered_once: 1, entered_anywhere: 1 },
            HirKind::Capture(capture) => Self::of(&capture.sub),
            HirKind::Repetition(repetition) => Self::of(&repetition.sub).repeated(
                repetition.min,
                repetition.max.unwrap_or(repetition.min.max(1)),
                repetition.max.is_some(),
            ),
            HirKind::Concat(parts) => parts.iter().map(Self::of).fold(Self::EMPTY, Self::then),
            HirKind::Alternation(parts) => Self::any_of(parts),
        }
    }

    /// Appends a part. Once matches differ in length, the following parts can begin at every byte.
    fn then(self, next: Self) -> Self {
        let entered_once = match self.characters {
            Some(_) => self.entered_once.max(next.entered_once),
            None => self.entered_once.saturating_add(next.entered_anywhere),
        };
        Self {
            characters: self.characters.zip(next.characters).map(|(one, other)| one.saturating_add(other)),
            entered_once,
            entered_anywhere: self.entered_anywhere.saturating_add(next.entered_anywhere),
        }
    }

    /// Returns the numbers for a repetition of this part. `copies` is how often the compiled expression contains the
    /// part. `bounded` is false for repetitions without a maximum, such as `*`.
    fn repeated(self, min: u32, copies: u32, bounded: bool) -> Self {
        let entered_anywhere = self.entered_anywhere.saturating_mul(copies);
        Self {
            characters: self.characters.filter(|_| bounded && min == copies).map(|one| one.saturating_mul(copies)),
            // Repetitions of equal length follow each other without overlap.
            entered_once: if self.characters.is_some() { self.entered_once } else { entered_anywhere },
            entered_anywhere,
        }
    }

    fn any_of(parts: &[Hir]) -> Self {
        let sizes = || parts.iter().map(Self::of);
        // Alternative literals cost as much as a single one, because the engine's cache has one entry per common
        // prefix.
        let is_words = parts.iter().all(|part| matches!(part.kind(), HirKind::Literal(_)));
        let together = |numbers: &mut dyn Iterator<Item = u32>| match is_words {
            true => numbers.max().unwrap_or(0),
            false => numbers.fold(0, u32::saturating_add),
        };
        let characters = sizes().next().and_then(|first| first.characters);
        Self {
            characters: characters.filter(|_| sizes().all(|size| size.characters == characters)),
            entered_once: together(&mut sizes().map(|size| size.entered_once)),
            entered_anywhere: together(&mut sizes().map(|size| size.entered_anywhere)),
        }
    }
}

/// Returns how many prefixes of a literal can end at the same byte of a text: 1 for `abc`, 3 for `aaa`. Uses the prefix
/// function of the Knuth-Morris-Pratt algorithm.
fn self_overlap(literal: &[u8]) -> u32 {
    let mut borders = vec![0_usize; literal.len() + 1];
    let mut counts = vec![0_u32; literal.len() + 1];
    let mut border = 0;
    for (at, byte) in literal.iter().enumerate() {
        if at > 0 {
            while border > 0 && literal[border] != *byte {
                border = borders[border];
            }
            border += usize::from(literal[border] == *byte);
        }
        borders[at + 1] = border;
        counts[at + 1] = counts[border] + 1;
    }
    counts.into_iter().max().unwrap_or(0)
}

fn to_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Compiles a pattern with all characters of its Unicode classes.
fn compile_in_full(pattern: &str, bytes_max: usize) -> Result<Regex, String> {
    let compiled = RegexBuilder::new(pattern).size_limit(bytes_max).dfa_size_limit(CACHE_BYTES_MAX).build();
    compiled.map_err(|error| match error {
        regex::Error::CompiledTooBig(bytes) => format!("compiled regex exceeds {bytes} bytes"),
        error => reason(&error),
    })
}

/// Returns the last line of a syntax error, which has the reason. The lines before it show the position in the pattern.
fn reason(error: &dyn fmt::Display) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.strip_prefix("error: ").unwrap_or(last).to_owned()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_regex_is_anchored_without_a_group() {
        for (pattern, path, expected) in [
            ("/a", "/ab", Some("/a")),
            ("/a", "/b/a", None),
            ("/a|/b", "/x/b", Some("/b")),
            ("/(?<id>\\d+)$", "/12", Some("/12")),
            ("/(?<id>\\d+)$", "/12/", None),
            ("/caf.", "/café", Some("/café")),
            ("/a b", "/a b", Some("/a b")),
        ] {
            let regex = BoundedRegex::compile(pattern).unwrap();
            let found = regex.first_match(path.as_bytes(), &SearchBudget::default()).map(|found| &path[found]);
            assert_eq!(found, expected, "{pattern} on {path}");
        }
    }

    #[test]
    fn the_error_of_an_invalid_regex_is_one_line() {
        for (pattern, why) in [
            ("/a(", "unclosed group"),
            ("/a(?=b)", "look-around, including look-ahead and look-behind, is not supported"),
            ("/(a)\\1", "backreferences are not supported"),
            ("/\\w{1000}{1000}", "compiled regex exceeds 10485760 bytes"),
            ("/.*a{600}", "too expensive: 601 positions can match at once, at most 512 are allowed"),
        ] {
            assert_eq!(BoundedRegex::compile(pattern).unwrap_err(), why, "{pattern}");
        }
    }

    #[test]
    fn overlapping_positions_are_counted() {
        for (pattern, expected) in [
            ("", 0),
            ("/users/all", 1),
            ("/[a-z]{255}", 1),
            ("/[a-z]{1,255}$", 1),
            ("/users/(?<id>\\d+)$", 1),
            // `/` begins and ends the second literal.
            ("/users/(?<id>\\d+)/orders/(?<order>\\w+)$", 4),
            ("/.*aaaa", 5),
            ("/(a+)+$", 1),
            ("/[01]*1[01]{100}$", 102),
            ("/(?:de|en|fr)/.*/(?:de|en|fr)$", 3),
            ("/(?:a[a-z]*|b[a-z]*|c[a-z]*)", 3),
            ("/(?:[a-z]{1,40}-?){1,10}", 410),
            ("/a|/b", 2),
        ] {
            let hir = ParserBuilder::new().utf8(false).build().parse(&format!("^{pattern}")).unwrap();
            assert_eq!(overlap(&hir), expected, "{pattern}");
        }
    }

    #[test]
    fn expressions_that_would_follow_too_many_positions_are_rejected() {
        let words = |count: usize| (0..count).map(|n| format!("w{n}[a-z]*")).collect::<Vec<_>>().join("|");
        for (pattern, accepted) in [
            ("/(a{1,100}){1,100}".to_owned(), false),
            ("/[01]*1[01]{1000}$".to_owned(), false),
            (format!("/({})", words(600)), false),
            (format!("/({})", words(100)), true),
            ("/(?<slug>[a-z0-9-]{1,1000})$".to_owned(), true),
            ("/.*/[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$".to_owned(), true),
        ] {
            assert_eq!(BoundedRegex::compile(&pattern).is_ok(), accepted, "{pattern:.60}");
        }
    }

    #[test]
    fn searches_end_when_the_budget_is_exceeded() {
        let cheap = BoundedRegex::compile("/(?<id>\\w+)/x/(?<other>\\w+)$").unwrap();
        let expensive = BoundedRegex::compile("/.*1[01]{100}$").unwrap();
        let (short, long) = (format!("/{}", "1".repeat(150)), format!("/{}", "1".repeat(8_000)));
        let search = |regex: &BoundedRegex, path: &str, times: usize| {
            let budget = SearchBudget::default();
            (0..times).for_each(|_| _ = regex.first_match(path.as_bytes(), &budget));
            budget.is_exceeded()
        };
        assert!(!search(&cheap, &long, 100));
        assert!(!search(&expensive, &short, 100));
        assert!(search(&expensive, &long, 1));
        assert!(!search(&expensive, &long[..1_000], 4));
        assert!(search(&expensive, &long[..1_000], 5));
    }
}
