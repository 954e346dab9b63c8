//! Finds the operation for a method and a path. Of several that fit, the one with the first more concrete segment wins.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::str::Split;

use http::Method;

use crate::document::template::{PathTemplate, is_literal, push_values, segment_specificity};

/// The templates that begin with the same segments.
#[derive(Default)]
pub(super) struct PathIndex {
    /// By the next segment, if it has no parameter.
    literal: BTreeMap<Box<str>, PathIndex>,
    /// By the next segment, if it has parameters. The most concrete first.
    templated: Vec<(Box<str>, PathIndex)>,
    /// Those that have no further segment.
    ending: Vec<IndexedOperation>,
}

pub(super) struct IndexedOperation {
    pub method: Method,
    /// In `RequestRules::operations`.
    pub position: usize,
    /// The names of the parameters in the path.
    pub names: Vec<String>,
}

impl PathIndex {
    pub(super) fn insert(&mut self, template: &PathTemplate, method: Method, position: usize) {
        let mut node = self;
        for segment in template.segments() {
            if is_literal(segment) {
                node = node.literal.entry(segment.as_str().into()).or_default();
                continue;
            }
            let wanted = (Reverse(segment_specificity(segment)), segment.as_str());
            let found = node
                .templated
                .binary_search_by(|(other, _)| (Reverse(segment_specificity(other)), &**other).cmp(&wanted));
            if let Err(at) = found {
                node.templated.insert(at, (segment.as_str().into(), Self::default()));
            }
            node = &mut node.templated[found.unwrap_or_else(|at| at)].1;
        }
        node.ending.push(IndexedOperation { method, position, names: template.parameters().to_vec() });
    }

    /// Returns the operation for a normalised path, and appends the values of its parameters.
    pub(super) fn find<'p>(
        &self,
        method: &Method,
        path: &'p str,
        values: &mut Vec<&'p str>,
    ) -> Option<&IndexedOperation> {
        self.search(method, path.strip_prefix('/')?.split('/'), values)
    }

    /// Visits each node at most once.
    fn search<'p>(
        &self,
        method: &Method,
        mut segments: Split<'p, char>,
        values: &mut Vec<&'p str>,
    ) -> Option<&IndexedOperation> {
        let Some(segment) = segments.next() else {
            let with = |method: &Method| self.ending.iter().find(|operation| operation.method == method);
            // Frameworks serve HEAD with the handler for GET, and leave it out of their documents.
            return with(method).or_else(|| with(&Method::GET).filter(|_| method == Method::HEAD));
        };
        let earlier = values.len();
        if let Some(found) = self.literal.get(segment).and_then(|next| next.search(method, segments.clone(), values)) {
            return Some(found);
        }

        self.templated.iter().find_map(|(pattern, next)| {
            values.truncate(earlier);
            push_values(pattern, segment, values)?;
            next.search(method, segments.clone(), values)
        })
    }
}
