//! The order in which matchers are tried.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::router::chunked_vec::ChunkedVec;
use crate::router::compiled::CompiledRule;
use crate::router::matcher::Matcher;

/// The rules of a router by position.
pub(crate) type CompiledRules = ChunkedVec<Arc<CompiledRule>>;

/// Compares two matchers by priority, then by id. The greater one is tried first.
pub(crate) fn compare(rules: &CompiledRules, a: &Matcher, b: &Matcher) -> Ordering {
    let exact = |matcher: &Matcher| {
        let group = rules.get(matcher.rule as usize)?.groups.get(matcher.group as usize)?;
        Some((group.priority, group.id))
    };
    a.sort_key.cmp(&b.sort_key).then_with(|| exact(a).cmp(&exact(b)))
}
