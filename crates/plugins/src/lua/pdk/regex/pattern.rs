//! A compiled pattern of `ngx.re`, and its options.

use std::ops::Range;

use tidegate_core::entity::syntax::bounded_regex::SearchBudget;
use tidegate_core::entity::syntax::bounded_regex::pcre::{PatternError, PcrePattern};

use crate::lua::pdk::regex::syntax::{PatternReading, rewrite};

/// The positions of the groups of a match, from the whole match on; `None` for a group that took no part in it.
pub(super) type MatchedGroups = Vec<Option<Range<usize>>>;

/// The letters of the options. `j` and `o` only make PCRE faster, and `d`, `D` and `J` rarely change a result.
pub(super) const OPTIONS: &[u8] = b"aimsxuUjodDJ";

pub(super) struct LuaPattern {
    compiled: PcrePattern,
    /// Whether the pattern matches characters that stand for bytes. The engine that backtracks reads only UTF-8.
    reads_latin1: bool,
    /// Whether a match must begin where the search does.
    is_anchored: bool,
    /// The names of the groups, from the whole match on.
    pub(super) names: Vec<Option<Box<str>>>,
}

impl LuaPattern {
    /// `is_one_line`: see `PatternReading`.
    pub(super) fn compile(pattern: &[u8], options: &[u8], is_one_line: bool) -> Result<Self, PatternError> {
        let is_bytes = !options.iter().any(|option| matches!(option, b'u' | b'U'));
        let pattern = if is_bytes {
            latin1(pattern)
        } else {
            String::from_utf8(pattern.to_vec()).map_err(|_| PatternError::Invalid)?
        };
        let pattern = rewrite(&pattern, PatternReading { is_bytes, is_one_line })
            .map_err(|part| PatternError::Unsupported(format!("it has {part}")))?;
        let flags: String = "imsx".chars().filter(|flag| options.contains(&(*flag as u8))).collect();
        let of_bytes = is_bytes.then(|| PcrePattern::anywhere(&format!("(?{flags}-u){pattern}")).ok()).flatten();
        let reads_latin1 = is_bytes && of_bytes.is_none();
        let compiled = match of_bytes {
            Some(compiled) => compiled,
            None if flags.is_empty() => PcrePattern::anywhere(&pattern)?,
            None => PcrePattern::anywhere(&format!("(?{flags}){pattern}"))?,
        };
        let names = compiled.group_names().into_iter().map(|name| name.map(Box::from)).collect();
        Ok(Self { compiled, reads_latin1, is_anchored: options.contains(&b'a'), names })
    }

    /// Returns the first match from the byte `start` on; `None` also if the search exceeds the budget.
    pub(super) fn search(&self, text: &[u8], start: usize, budget: &SearchBudget) -> Option<MatchedGroups> {
        let groups = if self.reads_latin1 && !text.is_ascii() {
            let wide = latin1(text);
            let narrow = |at: usize| wide[..at].chars().count();
            let groups = self.compiled.groups_at(wide.as_bytes(), latin1(&text[..start]).len(), budget)?;
            groups.into_iter().map(|group| group.map(|group| narrow(group.start)..narrow(group.end))).collect()
        } else {
            self.compiled.groups_at(text, start, budget)?
        };
        (!self.is_anchored || groups.first()?.as_ref()?.start == start).then_some(groups)
    }
}

/// Returns a text with one character for each byte.
fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}
