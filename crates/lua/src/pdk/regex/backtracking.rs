//! Searches with look-around or backreferences, in parts between which the time limit is checked.
//!
//! The engine cannot be interrupted, and limits only the steps of a whole search. So the pattern is wrapped: one run tries
//! a few beginnings, and an empty group at the end of the wrapper reports that none has matched.

use std::cell::OnceCell;
use std::ops::Range;

use fancy_regex::{Captures, Expr, Regex, RegexBuilder};
use tidegate_entity::syntax::bounded_regex::pcre::{PatternError, classify};

/// The positions of the groups of a match, from the whole match on; `None` for a group that took no part in it.
pub(super) type MatchedGroups = Vec<Option<Range<usize>>>;

/// Number of beginnings that one run tries.
const BEGINNINGS: usize = 64;
/// Maximum numbers of backtracking steps for one attempt of a search. The smallest is tried first.
const STEP_LIMITS: [usize; 4] = [2_000, 16_000, 100_000, 1_000_000];
/// Maximum of steps times bytes for a pattern of which a single step can read the rest of the text.
const SCANNED_BYTES_MAX: usize = 1 << 31;
/// Maximum size in bytes of the search cache of each part without look-around.
const CACHE_BYTES_MAX: usize = 256 << 10;
/// The beginnings of the constructs that make the engine backtrack.
const OPENERS: [&str; 7] = ["(?=", "(?!", "(?<=", "(?<!", "(?>", "*+", "++"];

pub(super) struct BacktrackingRegex {
    wrapped: String,
    /// For each of `STEP_LIMITS`, compiled at its first use.
    compiled: [OnceCell<Regex>; STEP_LIMITS.len()],
    /// Whether one run is the whole search.
    is_single_run: bool,
    /// Whether a single step can read the rest of the text.
    scans: bool,
}

/// The result of one run.
pub(super) enum RunOutcome {
    /// The search has ended, with or without a match.
    Ended(Option<MatchedGroups>),
    /// The search goes on at this byte.
    ContinueAt(usize),
    TooManySteps,
}

impl BacktrackingRegex {
    /// `is_anchored`: a match must begin where the search does.
    pub(super) fn compile(pattern: &str, is_anchored: bool) -> Result<Self, PatternError> {
        // The wrapper could balance the parentheses of an invalid pattern.
        Expr::parse_tree(pattern).map_err(|error| classify(&error))?;
        // The line break ends a comment of the option `x`, and is no part of the pattern.
        let group = format!("(?:{pattern}(?x)\n)");
        let has_search_start = pattern.contains(r"\G");
        let wrapped = match (is_anchored, has_search_start) {
            (true, _) => format!("{group}|()"),
            (false, true) => format!(r"{group}|\z()"),
            (false, false) => format!(r"(?s:.{{0,{}}}?)\K{group}|()", BEGINNINGS - 1),
        };
        // What precedes the first of these constructs is matched step by step.
        let first = OPENERS.iter().filter_map(|opener| pattern.find(opener)).min().filter(|_| !pattern.contains('|'));
        let scans = pattern[first.unwrap_or(0)..].contains(['*', '+', '{']);
        let regex =
            Self { wrapped, compiled: Default::default(), is_single_run: is_anchored || has_search_start, scans };
        regex.with_limit(0)?;
        Ok(regex)
    }

    /// Returns the names of all groups, from the whole match on.
    pub(super) fn group_names(&self) -> Vec<Option<&str>> {
        let mut names: Vec<_> = self.compiled[0].get().into_iter().flat_map(Regex::capture_names).collect();
        names.pop();
        names
    }

    /// Tries the beginnings from the byte `start` on.
    pub(super) fn run(&self, text: &str, start: usize) -> RunOutcome {
        let Some(rest) = text.get(start..) else { return RunOutcome::Ended(None) };
        let is_admitted = |level: &usize| {
            *level == 0 || !self.scans || STEP_LIMITS[*level].saturating_mul(rest.len()) <= SCANNED_BYTES_MAX
        };
        let search = |level| self.with_limit(level).ok()?.captures_from_pos(text, start).ok();
        let Some(found) = (0..STEP_LIMITS.len()).take_while(is_admitted).find_map(search) else {
            return RunOutcome::TooManySteps;
        };
        let groups = |found: Captures<'_>| found.iter().map(|group| Some(group?.range())).collect();
        let mut groups: MatchedGroups = found.map(groups).unwrap_or_default();
        if groups.pop() == Some(None) {
            return RunOutcome::Ended(Some(groups));
        }
        match rest.char_indices().map(|(at, _)| at).chain([rest.len()]).nth(BEGINNINGS) {
            Some(next) if !self.is_single_run => RunOutcome::ContinueAt(start + next),
            _ => RunOutcome::Ended(None),
        }
    }

    fn with_limit(&self, level: usize) -> Result<&Regex, PatternError> {
        if let Some(regex) = self.compiled[level].get() {
            return Ok(regex);
        }
        let mut builder = RegexBuilder::new(&self.wrapped);
        builder.delegate_dfa_size_limit(CACHE_BYTES_MAX).backtrack_limit(STEP_LIMITS[level]);
        let regex = builder.build().map_err(|error| classify(&error))?;
        Ok(self.compiled[level].get_or_init(|| regex))
    }
}
