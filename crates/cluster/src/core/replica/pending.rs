//! Spans that are not applied yet: handed to the storage but not confirmed, or received before their predecessors. A
//! span is one or more consecutive transactions of one writer.

use std::collections::{BTreeMap, VecDeque};

use tidegate_proto::VersionVector;
use tidegate_proto::frame::Span;

use crate::core::replica::recent_spans::is_contradiction;

/// Time in ms after which the storage is assumed to have failed to apply a span. The span is then requested again.
const CONFIRMATION_MS: u64 = 5_000;
/// Time in ms for which a span waits for its predecessors.
const REORDERING_MS: u64 = 10_000;

/// Maximum number and bytes of unconfirmed spans. Further ones are dropped, and requested again later as missing.
const UNCONFIRMED_MAX: usize = 2_000;
const UNCONFIRMED_LEN_MAX: usize = 32 << 20;
/// Maximum number and bytes of spans that wait for predecessors. Further ones are dropped, and requested again later.
const OUT_OF_ORDER_MAX: usize = 1_000;
const OUT_OF_ORDER_LEN_MAX: usize = 16 << 20;

/// Spans handed to the storage, in order: (peer that sent the span, span, time at which it expires).
#[derive(Debug, Default)]
pub struct UnconfirmedSpans {
    spans: VecDeque<(String, Span, u64)>,
    /// Total size of the spans in bytes.
    len: usize,
}

/// Spans whose predecessors are missing, by (`Span::origin`, `Span::after`). The values are as in `UnconfirmedSpans`.
#[derive(Debug, Default)]
pub struct OutOfOrderSpans {
    spans: BTreeMap<(String, u64), (String, Span, u64)>,
    /// Total size of the spans in bytes.
    len: usize,
}

impl UnconfirmedSpans {
    /// Adds a span, and returns it for the storage. `None`: too many are unconfirmed, and the span is dropped.
    pub fn push(&mut self, from: String, span: Span, now_ms: u64) -> Option<Span> {
        let len = span.size();
        if self.spans.len() >= UNCONFIRMED_MAX || !self.spans.is_empty() && self.len + len > UNCONFIRMED_LEN_MAX {
            return None;
        }
        self.len += len;
        self.spans.push_back((from, span.clone(), now_ms + CONFIRMATION_MS));
        Some(span)
    }

    /// Removes and returns the spans that `vector` includes, in order, each with the peer that sent it.
    pub fn take_applied(&mut self, vector: &VersionVector) -> Vec<(String, Span)> {
        let (applied, rest) = std::mem::take(&mut self.spans)
            .into_iter()
            .partition::<VecDeque<_>, _>(|(_, span, _)| vector.count(&span.origin) >= span.upto);
        self.spans = rest;
        self.len -= applied.iter().map(|(_, span, _)| span.size()).sum::<usize>();
        applied.into_iter().map(|(from, span, _)| (from, span)).collect()
    }

    /// Returns a span that has the same transactions as `span` but other changes, with its sender.
    pub fn contradiction(&self, span: &Span) -> Option<(&str, &Span)> {
        let (from, other, _) = self.spans.iter().find(|(_, other, _)| is_contradiction(other, span))?;
        Some((from, other))
    }

    /// Removes all spans if the oldest one has expired, because later spans depend on it. Returns whether it had.
    pub fn expire(&mut self, now_ms: u64) -> bool {
        let expired = self.expires_ms().is_some_and(|expires_ms| now_ms >= expires_ms);
        if expired {
            *self = Self::default();
        }
        expired
    }

    pub fn expires_ms(&self) -> Option<u64> {
        self.spans.front().map(|(_, _, expires_ms)| *expires_ms)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Span> {
        self.spans.iter().map(|(_, span, _)| span)
    }
}

impl OutOfOrderSpans {
    pub fn insert(&mut self, from: &str, span: Span, now_ms: u64) {
        let len = span.size();
        let key = (span.origin.clone(), span.after);
        let is_known = self.spans.get(&key).is_some_and(|(_, other, _)| other.upto >= span.upto);
        if is_known || self.spans.len() >= OUT_OF_ORDER_MAX || self.len + len > OUT_OF_ORDER_LEN_MAX {
            return;
        }
        self.len += len;
        if let Some((_, other, _)) = self.spans.insert(key, (from.to_owned(), span, now_ms + REORDERING_MS)) {
            self.len -= other.size();
        }
    }

    /// Removes and returns a span that continues `vector`, with the peer that sent it.
    pub fn take_next(&mut self, vector: &VersionVector) -> Option<(String, Span)> {
        let is_next = |span: &Span| {
            let count = vector.count(&span.origin);
            span.epoch == vector.epoch && span.after <= count && span.upto > count
        };
        let key = self.spans.iter().find(|(_, (_, span, _))| is_next(span)).map(|(key, _)| key.clone())?;
        let (from, span, _) = self.spans.remove(&key)?;
        self.len -= span.size();
        Some((from, span))
    }

    /// Removes the spans that `vector` includes, and those of other epochs.
    pub fn remove_applied(&mut self, vector: &VersionVector) {
        self.retain(|span, _| span.epoch == vector.epoch && span.upto > vector.count(&span.origin));
    }

    pub fn expire(&mut self, now_ms: u64) {
        if self.expires_ms().is_some_and(|expires_ms| now_ms >= expires_ms) {
            self.retain(|_, expires_ms| expires_ms > now_ms);
        }
    }

    pub fn expires_ms(&self) -> Option<u64> {
        self.spans.values().map(|(_, _, expires_ms)| *expires_ms).min()
    }

    /// Returns the number of spans.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    fn retain(&mut self, keep: impl Fn(&Span, u64) -> bool) {
        self.spans.retain(|_, (_, span, expires_ms)| keep(span, *expires_ms));
        self.len = self.spans.values().map(|(_, span, _)| span.size()).sum();
    }
}
