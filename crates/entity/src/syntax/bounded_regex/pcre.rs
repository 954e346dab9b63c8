//! Patterns in the configs of plugins, which Kong's users write for PCRE.
//!
//! A pattern runs in linear time if the `regex` crate can parse it. Only the others, such as those with look-around or
//! backreferences, run in an engine that backtracks. Its steps count towards the `SearchBudget` of the request.

use std::ops::{Deref, Range};
use std::sync::Arc;

use fancy_regex::{CompileError, Error, ParseError, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::ast::ErrorKind::{UnsupportedBackreference, UnsupportedLookAround};
use tidegate_base::memory::CompiledMemory;

use crate::syntax::bounded_regex::program::CACHE_BYTES_MAX;
use crate::syntax::bounded_regex::{BoundedRegex, COMPILED_BYTES_MAX, SearchBudget, full_size};
use crate::syntax::compiled_texts;

/// Limits on the backtracking steps of a search, which are tried in this order. The engine does not report the steps
/// that it took, so a search is charged with its limit, and most searches end within the first one.
const STEP_LIMITS: [u32; 3] = [2_000, 16_000, 100_000];
/// A step can scan the rest of the text, so it costs one more unit of the budget per this many bytes of the text.
const BYTES_PER_UNIT: usize = 128;

/// A compiled pattern.
pub enum PcrePattern {
    Linear(BoundedRegex),
    /// The pattern, compiled with each of `STEP_LIMITS`.
    Backtracking(Box<[fancy_regex::Regex]>),
}

/// A pattern of the configuration. Equal patterns share their memory, which counts as configuration also if they
/// backtrack.
#[derive(Clone)]
pub struct ConfiguredPattern(Arc<(PcrePattern, CompiledMemory)>);

/// Why a pattern cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub enum PatternError {
    /// PCRE does not accept it either.
    Invalid,
    /// It may be valid in PCRE. The text is the reason.
    Unsupported(String),
}

impl PatternError {
    /// Returns the message for a user. `invalid`: Kong's message for an invalid pattern.
    pub fn message(self, pattern: &str, invalid: String) -> String {
        match self {
            Self::Invalid => invalid,
            Self::Unsupported(reason) => format!("the regex '{pattern}' is not supported, simplify it: {reason}"),
        }
    }
}

impl ConfiguredPattern {
    /// As [`PcrePattern::anywhere`].
    pub fn anywhere(pattern: &str) -> Result<Self, PatternError> {
        Self::shared(pattern, false)
    }

    /// As [`PcrePattern::whole`].
    pub fn whole(pattern: &str) -> Result<Self, PatternError> {
        Self::shared(pattern, true)
    }

    fn shared(pattern: &str, is_whole: bool) -> Result<Self, PatternError> {
        let compile = || {
            let compiled = if is_whole { PcrePattern::whole(pattern) } else { PcrePattern::anywhere(pattern) }?;
            let bytes = match &compiled {
                // It counts itself.
                PcrePattern::Linear(_) => 0,
                PcrePattern::Backtracking(limited) => {
                    full_size::of_backtracking(&translate(pattern)).saturating_mul(limited.len())
                }
            };
            Ok((compiled, CompiledMemory::beside_schemas(bytes)))
        };
        compiled_texts::shared(pattern.as_bytes(), usize::from(is_whole), compile).map(Self)
    }
}

impl Deref for ConfiguredPattern {
    type Target = PcrePattern;

    fn deref(&self) -> &PcrePattern {
        &self.0.0
    }
}

impl PcrePattern {
    /// Compiles a pattern that can match anywhere in a text.
    pub fn anywhere(pattern: &str) -> Result<Self, PatternError> {
        Self::compile(pattern, str::to_owned)
    }

    /// Compiles a pattern that must match a whole text.
    pub fn whole(pattern: &str) -> Result<Self, PatternError> {
        Self::compile(pattern, |pattern| format!("^(?:{pattern})$"))
    }

    /// As `anywhere`, for a pattern that is already in the syntax of the engines.
    pub fn in_own_syntax(pattern: &str) -> Result<Self, PatternError> {
        Self::of_readings(pattern, pattern)
    }

    fn compile(pattern: &str, anchor: fn(&str) -> String) -> Result<Self, PatternError> {
        Self::of_readings(&anchor(pattern), &anchor(&translate(pattern)))
    }

    fn of_readings(unchanged: &str, translated: &str) -> Result<Self, PatternError> {
        let linear = |pattern: &str| BoundedRegex::compile_unanchored(pattern).map_err(PatternError::Unsupported);
        if let Some(pattern) = [unchanged, translated].into_iter().find(|pattern| is_linear(pattern)) {
            return linear(pattern).map(Self::Linear);
        }
        // The engine passes the parts without look-around to the linear engine, so their bound applies here, too.
        let plain = without_look_around(translated);
        if is_linear(&plain) {
            linear(&plain)?;
        }
        let build = |steps: &u32| {
            let mut builder = RegexBuilder::new(translated);
            builder.delegate_size_limit(COMPILED_BYTES_MAX).delegate_dfa_size_limit(CACHE_BYTES_MAX);
            builder.backtrack_limit(*steps as usize).build().map_err(|error| classify(&error))
        };
        STEP_LIMITS.iter().map(build).collect::<Result<_, _>>().map(Self::Backtracking)
    }

    /// Whether the pattern matches. Returns false as well if the search exceeds the budget; then
    /// [`SearchBudget::is_exceeded`] is true.
    pub fn is_match(&self, text: &[u8], budget: &SearchBudget) -> bool {
        let limited = match self {
            Self::Linear(regex) => return regex.is_match(text, budget),
            Self::Backtracking(limited) => limited,
        };
        let lossy = String::from_utf8_lossy(text);
        backtrack(limited, text.len(), budget, |regex| regex.is_match(&lossy).ok()).unwrap_or(false)
    }

    /// Returns the positions of all groups in the first match from the byte `start` on; `None` for a group that took no
    /// part in it. A pattern that backtracks matches only in UTF-8. See [`PcrePattern::is_match`] for the budget.
    pub fn groups_at(&self, text: &[u8], start: usize, budget: &SearchBudget) -> Option<Vec<Option<Range<usize>>>> {
        let limited = match self {
            Self::Linear(regex) => {
                let is_admitted = budget.admits(regex.0.overlap, text.len().saturating_sub(start));
                return if is_admitted { regex.groups_unbounded(text, start) } else { None };
            }
            Self::Backtracking(limited) => limited,
        };
        let text = str::from_utf8(text).ok().filter(|text| text.is_char_boundary(start))?;
        let found = backtrack(limited, text.len() - start, budget, |regex| regex.captures_from_pos(text, start).ok())??;
        Some(found.iter().map(|group| Some(group?.range())).collect())
    }

    /// Returns the names of all groups, from the whole match on.
    pub fn group_names(&self) -> Vec<Option<&str>> {
        match self {
            Self::Linear(regex) => regex.group_names().collect(),
            Self::Backtracking(limited) => limited.iter().take(1).flat_map(|regex| regex.capture_names()).collect(),
        }
    }
}

/// Runs a search in `len` bytes with each limit on its steps, until it ends within one. `search` returns `None` if it
/// does not. Returns `None` if the budget is exceeded.
pub(super) fn backtrack<T>(
    limited: &[fancy_regex::Regex],
    len: usize,
    budget: &SearchBudget,
    search: impl Fn(&fancy_regex::Regex) -> Option<T>,
) -> Option<T> {
    let units = 1 + len / BYTES_PER_UNIT;
    let mut admitted = limited.iter().zip(STEP_LIMITS).take_while(|(_, steps)| budget.admits(*steps, units));
    let found = admitted.find_map(|(regex, _)| search(regex));
    if found.is_none() {
        budget.spent.set(i32::MAX);
    }
    found
}

/// Replaces look-around and atomic groups by ordinary groups.
pub fn without_look_around(pattern: &str) -> String {
    let openers = ["(?=", "(?!", "(?<=", "(?<!", "(?>"];
    openers.iter().fold(pattern.to_owned(), |pattern, opener| pattern.replace(opener, "(?:"))
}

/// Whether the linear engine can parse a pattern.
pub fn is_linear(pattern: &str) -> bool {
    ParserBuilder::new().utf8(false).build().parse(pattern).is_ok()
}

/// Whether the first part of a pattern that the linear engine refuses is a look-around or a backreference.
pub(super) fn stops_at_backtracking(pattern: &str) -> bool {
    let parsed = regex_syntax::ast::parse::Parser::new().parse(pattern);
    parsed.is_err_and(|error| matches!(error.kind(), UnsupportedLookAround | UnsupportedBackreference))
}

/// Returns why the engine that backtracks has refused a pattern.
pub fn classify(error: &Error) -> PatternError {
    let unsupported = |reason: &str| PatternError::Unsupported(reason.to_owned());
    match error {
        Error::ParseError(_, ParseError::UnknownFlag(group)) => unsupported(&format!("a group begins with {group}")),
        Error::CompileError(error) => match &**error {
            CompileError::LookBehindNotConst | CompileError::VariableLookBehindRequiresFeature => {
                unsupported("each alternative of a look-behind must have a fixed length")
            }
            CompileError::FeatureNotYetSupported(feature) => unsupported(feature),
            _ => PatternError::Invalid,
        },
        _ => PatternError::Invalid,
    }
}

/// Rewrites the syntax of PCRE that both engines lack or read differently: `\Q…\E`, `\h`, `\H`, `\R`, `\N`, and `[`
/// inside a class.
pub fn translate(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;
    let mut is_in_class = false;
    while let Some(first) = rest.chars().next() {
        let len = match first {
            '\\' => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
            '[' if is_in_class && rest.starts_with("[:") => rest.find(":]").map_or(1, |end| end + 2),
            // A `]` at the start of a class is an ordinary character.
            '[' if !is_in_class => {
                ["[^]", "[]"].iter().find(|start| rest.starts_with(**start)).map_or(1, |start| start.len())
            }
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(len);
        rest = after;
        match token {
            r"\Q" => {
                let (literal, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
                translated.push_str(&regex_syntax::escape(literal));
                rest = after;
            }
            r"\E" => {}
            r"\h" => translated.push_str(r"[\t\x20]"),
            r"\H" => translated.push_str(r"[^\t\x20]"),
            r"\R" if !is_in_class => translated.push_str(r"(?:\r\n|[\n\x0b\x0c\r])"),
            r"\N" if !is_in_class => translated.push_str(r"[^\n]"),
            "[" if is_in_class => translated.push_str(r"\["),
            _ => {
                is_in_class = first == '[' || (is_in_class && first != ']');
                translated.push_str(token);
            }
        }
    }
    translated
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_syntax_of_pcre_is_understood() {
        for (pattern, matched, other) in [
            (r"^(?!good).*bot", "a bot", "good bot"),
            (r"(?<!ro)bot", "a bot", "robot"),
            (r"(?<=a|bc)x(?=\d)", "bcx1", "cx1"),
            (r"(?i)^(?!.*MOBILE).*safari", "Safari", "Mobile Safari"),
            (r"(\w)\1", "moon", "mars"),
            (r"^(?>a+)b", "aab", "aa"),
            (r"\Qa.b (c\E$", "a.b (c", "axb (c"),
            (r"a\hb\H", "a bc", "a1bc"),
            (r"^[\h[]+$", " [", "a"),
            (r"^[[:digit:]\h]\N$", "1x", "xx"),
            (r"a{b}", "a{b}", "ab"),
            (r"a(?#comment)b\Z", "ab", "abc"),
        ] {
            let (compiled, budget) = (PcrePattern::anywhere(pattern).unwrap(), SearchBudget::default());
            let found = [matched, other].map(|text| compiled.is_match(text.as_bytes(), &budget));
            assert_eq!((found, budget.is_exceeded()), ([true, false], false), "{pattern}");
        }
    }

    #[test]
    fn only_patterns_that_need_it_backtrack() {
        for (pattern, is_linear) in [("(a+)+$", true), (r"\Qa\E\h", true), ("a(?!b)", false)] {
            assert_eq!(matches!(PcrePattern::anywhere(pattern), Ok(PcrePattern::Linear(_))), is_linear, "{pattern}");
        }
    }

    #[test]
    fn invalid_and_unsupported_patterns_are_told_apart() {
        for pattern in ["[", "(", "a)", "*.a.test", "(?!a", "[z-a]", "a\\"] {
            assert_eq!(PcrePattern::anywhere(pattern).err(), Some(PatternError::Invalid), "{pattern}");
        }
        for pattern in ["(a{1,100}){1,100}", "(?=.*a{600})b", "(?<=a+)b", "(?|a|b)"] {
            assert!(matches!(PcrePattern::anywhere(pattern), Err(PatternError::Unsupported(_))), "{pattern}");
        }
    }

    #[test]
    fn too_many_steps_exceed_the_budget() {
        let search = |pattern: &str, text: &str| {
            let budget = SearchBudget::default();
            (PcrePattern::anywhere(pattern).unwrap().is_match(text.as_bytes(), &budget), budget.is_exceeded())
        };
        assert_eq!(search(".*(?<!a)b", &"a".repeat(250)), (false, false));
        assert_eq!(search("^(a|aa)+(?!a)b", &"a".repeat(60)), (false, true));
    }

    proptest::proptest! {
        #[test]
        fn any_pattern_is_compiled_or_refused(pattern in r"[\\\[\]():^?!=<QEhNaä*{]{0,12}", text in ".{0,9}") {
            if let Ok(compiled) = PcrePattern::whole(&pattern) {
                compiled.is_match(text.as_bytes(), &SearchBudget::default());
            }
        }
    }
}
