//! A compiled pattern of `ngx.re`, and its options.

use mlua::Lua;
use tidegate_entity::syntax::bounded_regex::BoundedRegex;
use tidegate_entity::syntax::bounded_regex::pcre::{PatternError, is_linear, translate};

use crate::engine::arguments::{LuaResult, failure};
use crate::engine::limits::timed;
use crate::pdk::regex::backtracking::{BacktrackingRegex, MatchedGroups, RunOutcome};
use crate::pdk::regex::syntax::{FINAL_BREAK_GROUP, PatternReading, TextEnd, has_inline_multiline, rewrite};

/// The letters of the options. `j` and `o` only make PCRE faster, and `d`, `D` and `J` rarely change a result.
pub(super) const OPTIONS: &[u8] = b"aimsxuUjodDJ";

/// A linear search cannot be interrupted. It runs only if its greatest cost (see `BoundedRegex::cost`) is at most this
/// much per millisecond that the call has left.
const COST_PER_MS: u128 = 64 << 10;
/// A linear search with at most this cost, in a text with at most this many bytes, is too short to read the clock for.
const UNTIMED_MAX: usize = 4 << 10;

pub(super) struct LuaPattern {
    /// The pattern as the code has given it, for errors.
    shown: Box<str>,
    engine: SearchEngine,
    /// Whether the pattern matches characters that stand for bytes. The engine that backtracks reads only UTF-8.
    reads_latin1: bool,
    /// Whether a match must begin where the search does.
    is_anchored: bool,
    /// The names of the groups, from the whole match on.
    pub(super) names: Vec<Option<Box<str>>>,
    /// The numbers of the groups that `rewrite` has added, in descending order.
    added_groups: Vec<usize>,
}

enum SearchEngine {
    Linear(BoundedRegex),
    Backtracking(Box<BacktrackingRegex>),
}

impl LuaPattern {
    /// Compiles a pattern for the texts that end in this way.
    pub(super) fn compile(source: &[u8], options: &[u8], end: TextEnd) -> Result<Self, PatternError> {
        let is_bytes = !options.contains(&b'u') && !options.contains(&b'U');
        let is_anchored = options.contains(&b'a');
        let pattern = if is_bytes {
            latin1(source)
        } else {
            String::from_utf8(source.to_vec()).map_err(|_| PatternError::Invalid)?
        };
        let end = if options.contains(&b'm') || has_inline_multiline(&pattern) { TextEnd::Plain } else { end };
        let flags: String = "imsx".chars().filter(|flag| options.contains(&(*flag as u8))).collect();
        let flags = if flags.is_empty() { flags } else { format!("(?{flags})") };
        let rewritten = |may_add_groups| match rewrite(&pattern, PatternReading { is_bytes, end, may_add_groups }) {
            Ok(rewritten) => Ok(format!("{flags}{}", translate(&rewritten))),
            Err(part) => Err(PatternError::Unsupported(format!("it has {part}"))),
        };
        let linear = |pattern: &str| {
            BoundedRegex::compile_with_any_overlap(pattern).map(SearchEngine::Linear).map_err(PatternError::Unsupported)
        };
        let of_characters = rewritten(true)?;
        let of_bytes = format!("(?-u){of_characters}");
        let (engine, reads_latin1) = if is_bytes && is_linear(&of_bytes) {
            (linear(&of_bytes)?, false)
        } else if is_linear(&of_characters) {
            (linear(&of_characters)?, is_bytes)
        } else {
            (SearchEngine::Backtracking(BacktrackingRegex::compile(&rewritten(false)?, is_anchored)?.into()), is_bytes)
        };
        let all: Vec<_> = match &engine {
            SearchEngine::Linear(regex) => regex.group_names().collect(),
            SearchEngine::Backtracking(regex) => regex.group_names(),
        };
        let is_added = |name: &Option<&str>| name.is_some_and(|name| name.starts_with(FINAL_BREAK_GROUP));
        let added_groups = (0..all.len()).rev().filter(|number| is_added(&all[*number])).collect();
        let names = all.iter().filter(|name| !is_added(name)).map(|name| name.map(Box::from)).collect();
        Ok(Self {
            shown: String::from_utf8_lossy(source).into(),
            engine,
            reads_latin1,
            is_anchored,
            names,
            added_groups,
        })
    }

    /// Returns the memory of a linear pattern in bytes; 0 for one that backtracks, whose engine does not report it.
    pub(super) fn linear_bytes(&self) -> usize {
        match &self.engine {
            SearchEngine::Linear(regex) => regex.heap_bytes(),
            SearchEngine::Backtracking(_) => 0,
        }
    }

    /// Returns the first match from the byte `start` on. Fails if the search takes too long.
    pub(super) fn search(&self, lua: &Lua, text: &[u8], start: usize) -> LuaResult<Option<MatchedGroups>> {
        let found = if self.reads_latin1 && !text.is_ascii() {
            let wide = latin1(text);
            let wide_start = start + text[..start].iter().filter(|byte| !byte.is_ascii()).count();
            let narrow = |at: usize| wide[..at].chars().count();
            self.groups(lua, wide.as_bytes(), wide_start)?.map(|groups| moved(groups, narrow))
        } else {
            self.groups(lua, text, start)?
        };
        let Some(mut groups) = found else { return Ok(None) };
        if self.added_groups.iter().filter_map(|number| groups.remove(*number)).count() > 0 {
            groups = moved(groups, |at| at.min(text.len() - 1));
        }
        let begins_at_start = matches!(groups.first(), Some(Some(whole)) if whole.start == start);
        Ok((!self.is_anchored || begins_at_start).then_some(groups))
    }

    fn groups(&self, lua: &Lua, text: &[u8], mut start: usize) -> LuaResult<Option<MatchedGroups>> {
        let len = text.len() - start;
        let shown = &self.shown;
        let too_long = |advice| failure(format!("searching for '{shown}' in {len} bytes takes too long: {advice}"));
        match &self.engine {
            SearchEngine::Linear(regex) => {
                let cost = u128::from(regex.cost(len));
                let search = || regex.groups_unbounded(text, start);
                if cost.max(len as u128) <= UNTIMED_MAX as u128 {
                    return Ok(search());
                }
                let found = timed(lua, |left| (cost <= COST_PER_MS * left.as_millis()).then(search))?;
                found.ok_or_else(|| too_long("split the pattern, or raise lua_time_limit"))
            }
            SearchEngine::Backtracking(regex) => {
                let Ok(text) = str::from_utf8(text) else { return Ok(None) };
                loop {
                    match timed(lua, |_| regex.run(text, start))? {
                        RunOutcome::Ended(found) => return Ok(found),
                        RunOutcome::ContinueAt(next) => start = next,
                        RunOutcome::TooManySteps => return Err(too_long("avoid look-around and backreferences")),
                    }
                }
            }
        }
    }
}

/// Applies `change` to each position of the groups.
fn moved(groups: MatchedGroups, change: impl Fn(usize) -> usize) -> MatchedGroups {
    groups.into_iter().map(|group| group.map(|group| change(group.start)..change(group.end))).collect()
}

/// Returns a text with one character for each byte.
fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}
