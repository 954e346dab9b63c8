//! Recently applied spans, from which this node answers pulls (requests for missing transactions). A span is one or
//! more consecutive transactions of one writer.

use std::collections::{BTreeMap, VecDeque};

use tidegate_base::order::Order;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::Span;

use crate::core::retired_origins;

/// Maximum number of stored spans. The oldest are dropped first.
pub const SPANS_MAX: usize = 1_000;
/// Maximum total size of the stored spans in bytes.
pub const LEN_MAX: usize = 16 << 20;

/// Maximum number of frames in one answer. A peer that lacks more pulls again.
const FRAMES_MAX: usize = 8;
/// A frame that has at least this many bytes gets no further spans.
const FRAME_LEN: usize = 512 << 10;
/// Maximum number of spans in a frame.
const FRAME_SPANS: usize = 500;

/// Spans in the order in which they were applied, each with the peer that sent it; empty for those of this node.
#[derive(Debug, Default)]
pub struct RecentSpans {
    spans: VecDeque<(String, Span)>,
    /// Total size of the spans in bytes.
    len: usize,
}

impl RecentSpans {
    pub fn push(&mut self, from: String, span: Span) {
        self.len += span.size();
        self.spans.push_back((from, span));
        while self.spans.len() > SPANS_MAX || self.len > LEN_MAX {
            let Some((_, oldest)) = self.spans.pop_front() else { break };
            self.len -= oldest.size();
        }
    }

    /// Whether one of the spans contains all transactions of `span`.
    pub fn contains(&self, span: &Span) -> bool {
        let covers = |other: &Span| other.origin == span.origin && other.after <= span.after && other.upto >= span.upto;
        self.spans.iter().rev().any(|(_, other)| covers(other))
    }

    /// Returns a span that contradicts `span` (`is_contradiction`), with its sender.
    pub fn contradiction(&self, span: &Span) -> Option<(&str, &Span)> {
        let (sender, known) = self.spans.iter().rev().find(|(_, other)| is_contradiction(other, span))?;
        Some((sender, known))
    }

    /// Replaces the span with the same origin and numbers as `span`, if any. `from` is the sender of `span`.
    pub fn replace(&mut self, from: &str, span: &Span) {
        let is_same = |other: &Span| (&other.origin, other.after, other.upto) == (&span.origin, span.after, span.upto);
        if let Some(entry) = self.spans.iter_mut().rev().find(|(_, other)| is_same(other)) {
            self.len = self.len - entry.1.size() + span.size();
            *entry = (from.to_owned(), span.clone());
        }
    }

    /// Returns the spans that lead from one version vector to another, divided into frames, at most `FRAMES_MAX`.
    /// `None`: some of them have been dropped.
    pub fn between(&self, from: &VersionVector, to: &VersionVector) -> Option<Vec<Vec<Span>>> {
        if from.epoch != to.epoch {
            return None;
        }
        let mut by_origin: BTreeMap<&str, Vec<&Span>> = BTreeMap::new();
        for (_, span) in &self.spans {
            by_origin.entry(&span.origin).or_default().push(span);
        }
        let mut selected = Vec::new();
        // The entry `SUM` has no spans of its own: its value follows from the transactions that retire origins.
        for (origin, count) in to.counts.iter().filter(|(origin, _)| *origin != retired_origins::SUM) {
            let mut reached = from.count(origin);
            if reached >= *count {
                continue;
            }
            let spans = by_origin.get_mut(origin.as_str())?;
            spans.order_by_key(|span| span.after);
            for span in spans.iter() {
                if span.after <= reached && span.upto > reached && span.upto <= *count {
                    reached = span.upto;
                    selected.push(*span);
                }
            }
            if reached < *count {
                return None;
            }
        }
        // A peer that lacks transactions of a retired origin can only receive them with the complete configuration.
        selected.iter().all(|span| retired_origins::can_apply(span, from)).then(|| frames(&selected))
    }
}

/// Whether two spans contain the same transaction of a writer, but with different changes. The spans of one writer
/// always begin and end at the same transactions, whoever sends them, so spans that overlap have to be equal.
pub fn is_contradiction(one: &Span, other: &Span) -> bool {
    one.origin == other.origin && one.after < other.upto && other.after < one.upto && one != other
}

fn frames(spans: &[&Span]) -> Vec<Vec<Span>> {
    let mut frames: Vec<Vec<Span>> = Vec::new();
    let mut len = usize::MAX;
    for span in spans {
        let full = frames.last().is_none_or(|frame| frame.len() >= FRAME_SPANS) || len >= FRAME_LEN;
        if full || len + span.size() > 2 * FRAME_LEN {
            if frames.len() == FRAMES_MAX {
                break;
            }
            frames.push(Vec::new());
            len = 0;
        }
        len += span.size();
        if let Some(frame) = frames.last_mut() {
            frame.push((*span).clone());
        }
    }
    frames
}
