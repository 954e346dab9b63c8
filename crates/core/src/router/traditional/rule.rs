//! The compiled form of a route's match fields.

use std::ops::Range;

use smallvec::SmallVec;
use tidegate_entity::syntax::bounded_regex::BoundedRegex;
use tidegate_entity::syntax::bounded_regex::route::{RouteRegex, RouteRegexError};
use tidegate_entity::syntax::bounded_regex::template::RegexTemplate;
use uuid::Uuid;

use crate::router::path_regex::PathRegex;
use crate::router::rule::RouteRule;
use crate::router::traditional::header::HeaderTest;
use crate::router::traditional::name::NameTest;
use crate::router::traditional::rank::{PathWeight, RouteCategory};

#[derive(Debug)]
pub(crate) struct TraditionalRule {
    pub(super) id: Uuid,
    pub(super) created_s: i64,
    pub(super) category: RouteCategory,
    /// The weight of each path, or a single weight if the rule has no paths.
    pub(super) weights: Box<[PathWeight]>,
    pub(super) hosts: Box<[NameTest]>,
    /// In the order of their names.
    pub(super) headers: Box<[HeaderTest]>,
    pub(super) paths: Box<[PathTest]>,
    pub(super) methods: Box<[Box<str>]>,
    pub(super) snis: Box<[NameTest]>,
}

#[derive(Debug)]
pub(super) struct PathTest {
    /// The path without `~`. A prefix and a regex with the same text have the same key.
    pub text: Box<[u8]>,
    /// The literal with which each match begins.
    pub literal: Box<[u8]>,
    pub regex: Option<PathRegex>,
    /// For a regex with `|`: the regex with an empty group at the end of its last alternative.
    marked: Option<Box<PathRegex>>,
}

impl TraditionalRule {
    pub(crate) fn compile(rule: &RouteRule, created_s: i64) -> Result<Self, String> {
        let category = RouteCategory::of(rule);
        if category == RouteCategory::default() {
            return Err("no match fields: set methods, hosts, paths, headers or snis".to_owned());
        }

        let headers = rule.headers.iter().map(|(name, values)| HeaderTest::parse(name, values));
        let mut headers = headers.collect::<Result<Box<[_]>, _>>()?;
        headers.sort_unstable_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        Ok(Self {
            id: rule.id,
            created_s,
            category,
            weights: PathWeight::of_rule(rule).into(),
            hosts: rule.hosts.iter().map(|host| NameTest::new(host)).collect(),
            headers,
            paths: rule.paths.iter().map(|path| PathTest::parse(path)).collect::<Result<_, _>>()?,
            methods: rule.methods.iter().map(|method| method.as_str().into()).collect(),
            snis: rule.snis.iter().map(|sni| NameTest::new(sni.strip_suffix('.').unwrap_or(sni))).collect(),
        })
    }

    /// Returns the regex of the path at this position.
    pub(crate) fn regex(&self, path: usize) -> Option<&PathRegex> {
        self.paths.get(path)?.regex.as_ref()
    }
}

impl PathTest {
    fn parse(path: &str) -> Result<Self, String> {
        let Some(pattern) = path.strip_prefix('~') else {
            let text: Box<[u8]> = path.as_bytes().into();
            return Ok(Self { literal: text.clone(), text, regex: None, marked: None });
        };

        let regex = anchored(pattern).map_err(|error| format!("{path}: {}", error.into_reason()))?;
        let literal = regex.literal();
        let marked = pattern.contains('|').then(|| anchored(&format!("{pattern}()"))).and_then(Result::ok);
        Ok(Self { text: pattern.as_bytes().into(), literal, regex: Some(regex), marked: marked.map(Box::new) })
    }

    /// Whether `strip_path` removes the match from a path. As in Kong, it does so only for the last alternative of a
    /// regex such as `/a|/b`.
    pub(super) fn strips(&self, path: &[u8]) -> bool {
        let groups: Option<SmallVec<[Option<Range<usize>>; 8]>> = self.marked.as_ref().and_then(|it| it.groups(path));
        groups.is_none_or(|groups| groups.last().is_some_and(Option::is_some))
    }
}

/// Compiles a pattern whose alternatives all match at the start only: for bytes, as PCRE does, or else for characters.
/// The last resort is the form that was validated, because a route that was left out would pass its requests on.
fn anchored(pattern: &str) -> Result<PathRegex, RouteRegexError> {
    if let Some(template) = RegexTemplate::parse(pattern) {
        return Ok(PathRegex::Template(template.for_bytes()));
    }
    let linear = |flags: &str| BoundedRegex::compile(&format!("(?{flags}:{pattern})")).map(RouteRegex::Linear);
    linear("-u").or_else(|_| linear("u")).or_else(|_| RouteRegex::path(pattern)).map(PathRegex::Compiled)
}
