//! The regular expressions in the `paths` and `headers` of routes.
//!
//! Kong's router flavor `traditional` runs them with PCRE, so they can have look-around and backreferences. The flavor
//! only decides whether a node accepts such a route from a client. Every node runs it, because a node that left a route
//! out would pass its requests to another route, with other plugins.

use std::fmt;
use std::ops::Range;

use fancy_regex::{Expr, LookAround};

use crate::syntax::bounded_regex::pcre::{self, ConfiguredPattern, PatternError, PcrePattern};
use crate::syntax::bounded_regex::template::RegexTemplate;
use crate::syntax::bounded_regex::{BoundedRegex, SearchBudget};

/// A compiled path or header value of a route.
#[derive(Debug)]
pub enum RouteRegex {
    Linear(BoundedRegex),
    Backtracking(Box<BacktrackingRegex>),
}

/// A pattern that the linear engine cannot run.
pub struct BacktrackingRegex {
    pattern: ConfiguredPattern,
    /// The literal with which every matching text begins; may be empty.
    pub literal: Box<[u8]>,
    /// Overlapping positions of the parts that the linear engine searches.
    overlap: u32,
    /// One step reads at most the length of the text to this power.
    step_degree: u32,
}

/// Why a route cannot have a pattern, with the reason.
#[derive(Debug, PartialEq, Eq)]
pub enum RouteRegexError {
    /// PCRE does not accept it either.
    Invalid(String),
    Unsupported(String),
}

impl RouteRegexError {
    pub fn into_reason(self) -> String {
        let (Self::Invalid(reason) | Self::Unsupported(reason)) = self;
        reason
    }
}

impl RouteRegex {
    /// Compiles a path without its prefix `~`; see [`BoundedRegex::compile`]. If the pattern needs PCRE, all of its
    /// alternatives match at the start only, as in Kong's flavor `traditional`.
    pub fn path(pattern: &str) -> Result<Self, RouteRegexError> {
        BoundedRegex::compile(pattern).map(Self::Linear).or_else(|refusal| Self::pcre(pattern, true, refusal))
    }

    /// Compiles a pattern that can match anywhere in the value of a header.
    pub fn header(pattern: &str) -> Result<Self, RouteRegexError> {
        let linear = BoundedRegex::compile_one_of(1, pattern);
        linear.map(Self::Linear).or_else(|refusal| Self::pcre(pattern, false, refusal))
    }

    /// Returns why only the flavor `traditional` accepts a pattern. `None` if all flavors do, or none.
    pub(crate) fn need_for_pcre(pattern: &str) -> Option<String> {
        if RegexTemplate::parse(pattern).is_some() || pcre::is_linear(pattern) || Self::header(pattern).is_err() {
            return None;
        }
        BoundedRegex::compile_unanchored(pattern).err()
    }

    /// Compiles a pattern that the linear engine has refused.
    fn pcre(pattern: &str, is_anchored: bool, refusal: String) -> Result<Self, RouteRegexError> {
        if pcre::is_linear(pattern) {
            return Err(RouteRegexError::Unsupported(refusal));
        }
        let failed = |error| match error {
            PatternError::Unsupported(reason) => RouteRegexError::Unsupported(reason),
            // The linear engine stops at the first look-around or backreference, which is not the mistake.
            PatternError::Invalid if pcre::stops_at_backtracking(pattern) => {
                RouteRegexError::Invalid("invalid group, class or reference".to_owned())
            }
            PatternError::Invalid => RouteRegexError::Invalid(refusal.clone()),
        };
        let translated = pcre::translate(pattern);
        let tree = Expr::parse_tree(&translated).map_err(|error| failed(pcre::classify(&error)))?.expr;
        let anchored = |pattern: &str| if is_anchored { format!("^(?:{pattern})") } else { pattern.to_owned() };
        let compiled = ConfiguredPattern::anywhere(&anchored(pattern)).map_err(failed)?;
        Ok(match &*compiled {
            PcrePattern::Linear(regex) => Self::Linear(regex.clone()),
            PcrePattern::Backtracking(_) => {
                let plain = BoundedRegex::compile_unanchored(&anchored(&pcre::without_look_around(&translated)));
                Self::Backtracking(Box::new(BacktrackingRegex {
                    pattern: compiled,
                    literal: if is_anchored { leading_literal(&tree) } else { Box::default() },
                    overlap: plain.map_or(0, |plain| plain.0.overlap),
                    step_degree: step_degree(&tree, false),
                }))
            }
        })
    }

    /// Returns the length of the first match. Returns `None` as well if the search exceeds the budget; then
    /// [`SearchBudget::is_exceeded`] is true.
    pub fn matched_len(&self, text: &[u8], budget: &SearchBudget) -> Option<usize> {
        match self {
            Self::Linear(regex) => regex.first_match(text, budget).map(|found| found.len()),
            Self::Backtracking(regex) => {
                regex.search(text, budget, |regex, text| regex.find(text).ok()).map(|found| found.range().len())
            }
        }
    }

    /// Whether the pattern matches; see [`RouteRegex::matched_len`].
    pub fn is_match(&self, text: &[u8], budget: &SearchBudget) -> bool {
        match self {
            Self::Linear(regex) => regex.is_match(text, budget),
            Self::Backtracking(_) => self.matched_len(text, budget).is_some(),
        }
    }

    /// Returns the positions of all groups, from the whole match on, in a text that has matched within a budget.
    pub fn groups<T: FromIterator<Option<Range<usize>>>>(&self, text: &[u8]) -> Option<T> {
        Some(match self {
            Self::Linear(regex) => regex.groups_unbounded(text, 0)?,
            Self::Backtracking(regex) => {
                let found = regex.search(text, &SearchBudget::default(), |regex, text| regex.captures(text).ok())?;
                found.iter().map(|group| Some(group?.range())).collect()
            }
        })
    }

    /// Returns the names of all groups, from the whole match on.
    pub fn group_names(&self) -> impl Iterator<Item = Option<&str>> {
        let (linear, backtracking) = match self {
            Self::Linear(regex) => (Some(regex.group_names()), None),
            Self::Backtracking(regex) => (None, regex.limited().first().map(fancy_regex::Regex::capture_names)),
        };
        linear.into_iter().flatten().chain(backtracking.into_iter().flatten())
    }
}

impl fmt::Debug for BacktrackingRegex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BacktrackingRegex").field(&self.limited().first()).finish()
    }
}

impl BacktrackingRegex {
    /// Returns the pattern, compiled with each limit on its steps.
    fn limited(&self) -> &[fancy_regex::Regex] {
        match &*self.pattern {
            PcrePattern::Backtracking(limited) => limited,
            PcrePattern::Linear(_) => &[],
        }
    }

    /// Runs a search within the budget. `search` returns `None` if it reaches the limit on its steps.
    fn search<'t, T>(
        &self,
        text: &'t [u8],
        budget: &SearchBudget,
        search: impl Fn(&fancy_regex::Regex, &'t str) -> Option<Option<T>>,
    ) -> Option<T> {
        if !text.starts_with(&self.literal) || !budget.admits(self.overlap, text.len()) {
            return None;
        }
        // The engine reads only UTF-8. Treating other texts as a mismatch would let one byte bypass the route.
        let Ok(text) = str::from_utf8(text) else {
            budget.spent.set(i32::MAX);
            return None;
        };
        let step_len = text.len().saturating_pow(self.step_degree);
        pcre::backtrack(self.limited(), step_len, budget, |regex| search(regex, text))?
    }
}

/// Returns the literal with which every match begins.
fn leading_literal(tree: &Expr) -> Box<[u8]> {
    let Expr::Concat(parts) = tree else { return Box::default() };
    let literals = parts.iter().map_while(|part| match part {
        Expr::Literal { val, casei: false } => Some(val.bytes()),
        _ => None,
    });
    literals.flatten().collect()
}

/// Returns `BacktrackingRegex::step_degree`. A look-ahead that succeeds is no step, so in a repetition it can read the
/// rest of the text once for each byte.
fn step_degree(tree: &Expr, is_repeated: bool) -> u32 {
    let deepest = |parts: &mut dyn Iterator<Item = &Expr>| parts.map(|part| step_degree(part, is_repeated)).max();
    match tree {
        Expr::Concat(parts) | Expr::Alt(parts) => deepest(&mut parts.iter()).unwrap_or(1),
        Expr::Conditional { condition, true_branch, false_branch } => {
            deepest(&mut [&**condition, &**true_branch, &**false_branch].into_iter()).unwrap_or(1)
        }
        Expr::Repeat { child, hi, .. } => step_degree(child, is_repeated || *hi > 1),
        Expr::LookAround(child, LookAround::LookAhead) => step_degree(child, false) + u32::from(is_repeated),
        Expr::Group(child) | Expr::AtomicGroup(child) | Expr::LookAround(child, _) => step_degree(child, is_repeated),
        _ => 1,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Returns the length of the match, or an error if the budget is exceeded.
    fn search(pattern: &str, path: impl AsRef<[u8]>) -> Result<Option<usize>, ()> {
        let budget = SearchBudget::default();
        let len = RouteRegex::path(pattern).unwrap().matched_len(path.as_ref(), &budget);
        if budget.is_exceeded() { Err(()) } else { Ok(len) }
    }

    #[test]
    fn paths_can_have_the_syntax_of_pcre() {
        for (pattern, path, expected) in [
            ("/api/(?!internal).*", "/api/orders", Some(11)),
            ("/api/(?!internal).*", "/api/internal/x", None),
            ("/api/(?!internal).*", "/x/api/orders", None),
            (r"/api(?=/v\d)", "/api/v1", Some(4)),
            (r"/.*(?<!\.php)$", "/a.php", None),
            (r"/(\w+)/\1$", "/a/a", Some(4)),
            (r"/\Qa.b\E", "/axb", None),
            ("/ab?(?!x)", "/ac", Some(2)),
            ("/(?i)a(?!x)", "/A", Some(2)),
            ("/a(?!x)|/b", "/b", Some(2)),
            ("/a(?!x)|/b", "/c/b", None),
        ] {
            assert_eq!(search(pattern, path), Ok(expected), "{pattern} on {path}");
        }
    }

    #[test]
    fn a_search_without_a_certain_result_exceeds_the_budget() {
        let long = format!("/api/{}z", "1".repeat(8_000));
        assert_eq!(search("/api/(?!internal).*", &long), Ok(Some(long.len())));
        assert_eq!(search("/(a|aa)+(?!a)b", format!("/{}", "a".repeat(60))), Err(()));
        assert_eq!(search("/api/(?!x)[01]*1[01]{100}$", &long), Err(()));
        assert_eq!(search("/api/(?:(?=.*z).)*", &long), Err(()));
        assert_eq!(search("/api/(?:(?=.*z).)*", "/api/az"), Ok(Some(7)));
        assert_eq!(search("/api/(?!internal)", b"/api/\xff"), Err(()));
        assert_eq!(search("/api/(?!internal)", b"/other/\xff"), Ok(None));
    }

    #[test]
    fn errors_name_the_mistake() {
        let invalid = |reason: &str| RouteRegexError::Invalid(reason.to_owned());
        let unsupported = |reason: &str| RouteRegexError::Unsupported(reason.to_owned());
        for (pattern, expected) in [
            ("/a(", invalid("unclosed group")),
            ("/a)(?!b", invalid("unopened group")),
            ("/a(?!b", invalid("invalid group, class or reference")),
            ("/(?<=a+)b", unsupported("each alternative of a look-behind must have a fixed length")),
            ("/.*a{600}", unsupported("too expensive: 601 positions can match at once, at most 512 are allowed")),
        ] {
            assert_eq!(RouteRegex::path(pattern).unwrap_err(), expected, "{pattern}");
            assert_eq!(RouteRegex::need_for_pcre(pattern), None, "{pattern}");
        }
    }
}
