//! The fields `if_status`: which operations apply to a response.

use std::ops::RangeInclusive;

use http::StatusCode;

use crate::transform::response_transformer::config::Config;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseOperation {
    Remove,
    Rename,
    Replace,
    Add,
    Append,
}

/// A set of operations.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct OperationSet(u8);

/// The operations that have a condition, each with its statuses.
pub(super) struct StatusConditions(Vec<(ResponseOperation, Box<[RangeInclusive<u16>]>)>);

impl OperationSet {
    pub(super) const ALL: Self = Self(u8::MAX);

    pub(super) fn has(self, operation: ResponseOperation) -> bool {
        self.0 & (1 << operation as u8) != 0
    }

    /// Returns `items` if the set has the operation, and else none.
    pub(super) fn select<T>(self, operation: ResponseOperation, items: &[T]) -> &[T] {
        if self.has(operation) { items } else { &[] }
    }

    pub(super) fn without(self, operation: ResponseOperation) -> Self {
        Self(self.0 & !(1 << operation as u8))
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl StatusConditions {
    pub(super) fn new(config: &Config) -> Result<Self, String> {
        let mut conditions = Vec::new();
        for (operation, parts) in [
            (ResponseOperation::Remove, &config.remove),
            (ResponseOperation::Rename, &config.rename),
            (ResponseOperation::Replace, &config.replace),
            (ResponseOperation::Add, &config.add),
            (ResponseOperation::Append, &config.append),
        ] {
            if !parts.if_status.is_empty() {
                conditions.push((operation, parts.if_status.iter().map(|it| statuses(it)).collect::<Result<_, _>>()?));
            }
        }
        Ok(Self(conditions))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn operations(&self, status: StatusCode) -> OperationSet {
        let unmet = self.0.iter().filter(|(_, ranges)| !ranges.iter().any(|range| range.contains(&status.as_u16())));
        unmet.fold(OperationSet::ALL, |set, (operation, _)| set.without(*operation))
    }
}

/// Parses an element of `if_status`.
pub(super) fn statuses(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let status = |text: &str| text.parse().ok().filter(|status| (100..=999).contains(status));
    let range = status(first).zip(status(last)).map(|(first, last)| first..=last).filter(|range| !range.is_empty());
    range.ok_or_else(|| format!("'{text}' is neither a status such as 404 nor a range such as 500-599"))
}
