//! The regex of a route's path: a template if the pattern is simple enough, because a template needs no compilation.

use std::ops::Range;

use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::route::{RouteRegex, RouteRegexError};
use tidegate_entity::syntax::bounded_regex::template::RegexTemplate;

use crate::router::literal::leading_literal;

#[derive(Debug)]
pub(crate) enum PathRegex {
    Template(RegexTemplate),
    Compiled(RouteRegex),
}

impl PathRegex {
    /// As [`RouteRegex::path`].
    pub(crate) fn new(pattern: &str) -> Result<Self, RouteRegexError> {
        match RegexTemplate::parse(pattern) {
            Some(template) => Ok(Self::Template(template)),
            None => RouteRegex::path(pattern).map(Self::Compiled),
        }
    }

    /// Returns the literal with which every match begins; may be empty.
    pub(crate) fn literal(&self) -> Box<[u8]> {
        match self {
            Self::Template(template) => template.literal().into(),
            Self::Compiled(RouteRegex::Linear(regex)) => leading_literal(regex.as_str()).into(),
            Self::Compiled(RouteRegex::Backtracking(regex)) => regex.literal.clone(),
        }
    }

    /// As [`RouteRegex::matched_len`].
    pub(crate) fn matched_len(&self, path: &[u8], budget: &SearchBudget) -> Option<usize> {
        match self {
            Self::Template(template) => template.matched_len(path, budget),
            Self::Compiled(regex) => regex.matched_len(path, budget),
        }
    }

    /// As [`RouteRegex::groups`].
    pub(crate) fn groups<T: FromIterator<Option<Range<usize>>>>(&self, path: &[u8]) -> Option<T> {
        match self {
            Self::Template(template) => template.groups(path),
            Self::Compiled(regex) => regex.groups(path),
        }
    }

    /// As [`RouteRegex::group_names`].
    pub(crate) fn group_names(&self) -> impl Iterator<Item = Option<&str>> {
        let (template, compiled) = match self {
            Self::Template(template) => (Some(template.group_names()), None),
            Self::Compiled(regex) => (None, Some(regex.group_names())),
        };
        template.into_iter().flatten().chain(compiled.into_iter().flatten())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_template_has_the_literal_of_its_regex() {
        for pattern in ["", "/a$", "/a/(?<id>[^/]+)/b$", "([^/]+)/a", r"/a\.b[ ]é/v[^#?/]+"] {
            let template = PathRegex::new(pattern).unwrap();
            assert!(matches!(template, PathRegex::Template(_)), "{pattern}");
            assert_eq!(*template.literal(), *leading_literal(&format!("^{pattern}")), "{pattern}");
        }
    }
}
