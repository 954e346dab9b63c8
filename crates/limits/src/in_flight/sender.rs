//! Decides what a node reports about its amounts in flight, and when.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_counters::in_flight::{SlotReport, UnitReport, UnitWindow};
use tidegate_proto::call::messages::InFlightRow;

use crate::counter::Counters;

/// Time in ms without a change after which a node that has amounts in flight sends an empty message as a keep-alive.
pub const KEEP_ALIVE_MS: u64 = 2_000;
/// The pause between two reports is `PAUSE_PER_PEER_MS` for each receiving peer, but at least `PAUSE_MIN_MS`.
const PAUSE_MIN_MS: u64 = 20;
const PAUSE_PER_PEER_MS: u64 = 2;
/// Maximum number of rows sent per ms, summed over all peers. It keeps the reports below about 1 MB per second.
const ROWS_PER_MS: u64 = 30;
/// Interval in ms at which held units that are not reported, because their counter is far from its limit, are checked
/// again against the peers' counts.
const REVIEW_MS: u64 = 250;
/// Maximum number of rows in one message of the stream.
const PART_LEN: usize = 4_096;
/// The codes of no period that make a row of units a question or an answer. Such a row holds no units, so earlier
/// releases ignore it.
pub(super) const QUESTION: u32 = u32::MAX;
pub(super) const ANSWER: u32 = u32::MAX - 1;

/// Produces this node's reports of its amounts in flight. All peers receive the same reports. Times are monotonic,
/// except `unix_ms`.
pub struct InFlightSender {
    counters: Arc<Counters>,
    /// The last report sent for each window in which this node holds units and reports them to its peers.
    units: BTreeMap<UnitWindow, UnitReport>,
    paused_until_ms: u64,
    review_ms: Option<u64>,
    keep_alive_ms: Option<u64>,
}

impl InFlightSender {
    pub fn new(node_id: &str, counters: Arc<Counters>) -> Self {
        counters.in_progress().join(node_id);
        Self { counters, units: BTreeMap::new(), paused_until_ms: 0, review_ms: None, keep_alive_ms: None }
    }

    /// Returns the first messages of a new stream: all current amounts, and then an empty message that marks their end.
    pub fn first_parts(&self) -> Vec<Vec<InFlightRow>> {
        let slots = self.counters.in_progress().reported().into_iter().map(slot_row);
        let units = self.units.iter().map(|(window, report)| unit_row(*window, *report));
        // An answer to nobody shows the peer that it can wait for answers.
        let mut parts = split(&Vec::from_iter(slots.chain(units).chain([answer_row((0, 0))])));
        parts.push(Vec::new());
        parts
    }

    /// Returns the time at which `poll` is due. Call it again when `InProgress::changed` completes, because the time
    /// may then be earlier.
    pub fn wake_ms(&self) -> Option<u64> {
        // Nothing signals that a counter's count has grown, so while units are reported, poll after every pause.
        if self.counters.in_progress().has_changed() || !self.units.is_empty() {
            return Some(self.paused_until_ms);
        }
        let timer_ms = [self.review_ms, self.keep_alive_ms].into_iter().flatten().min()?;
        Some(timer_ms.max(self.paused_until_ms))
    }

    /// Returns the messages to send now on every stream. `peers` is the number of streams.
    pub fn poll(&mut self, now_ms: u64, unix_ms: u64, peers: usize) -> Vec<Vec<InFlightRow>> {
        let in_progress = Arc::clone(self.counters.in_progress());
        let cluster_ms = self.counters.cluster_ms(unix_ms);
        let questions = in_progress.take_questions();
        let mut rows = Vec::from_iter(in_progress.report(cluster_ms).into_iter().map(slot_row));
        rows.extend(self.changed_units(now_ms, unix_ms));
        rows.extend(questions.into_iter().map(answer_row));
        if in_progress.is_question_due() {
            rows.push(InFlightRow::Units(0, QUESTION, 0, 0, cluster_ms));
        }

        let pause_ms = (PAUSE_PER_PEER_MS * peers as u64).max((rows.len() * peers) as u64 / ROWS_PER_MS);
        self.paused_until_ms = now_ms + pause_ms.max(PAUSE_MIN_MS);

        let mut parts = split(&rows);
        let is_keep_alive_due = self.keep_alive_ms.take_if(|due_ms| *due_ms <= now_ms).is_some();
        if parts.is_empty() && is_keep_alive_due && self.has_amounts() {
            parts.push(Vec::new());
        }
        if !parts.is_empty() {
            self.keep_alive_ms = Some(now_ms + KEEP_ALIVE_MS);
        }
        parts
    }

    fn changed_units(&mut self, now_ms: u64, unix_ms: u64) -> Vec<InFlightRow> {
        let is_review = self.review_ms.take_if(|due_ms| *due_ms <= now_ms).is_some();
        let current = BTreeMap::from_iter(self.counters.units_in_flight(is_review, unix_ms));
        if self.counters.in_progress().needs_review() {
            self.review_ms.get_or_insert(now_ms + REVIEW_MS);
        }

        let before = std::mem::replace(&mut self.units, current);

        // When a window has no held units left, send a last report with the count that now includes the settled units.
        let ended = before.iter().filter(|(window, _)| !self.units.contains_key(window)).map(|(window, last)| {
            let counted = self.counters.own_count_in(*window, unix_ms).unwrap_or(last.counted);
            (*window, UnitReport { held: 0, counted })
        });
        let open = self.units.iter().map(|(window, report)| (*window, *report));

        let mut rows = Vec::new();
        for (window, report) in open.chain(ended) {
            let last = before.get(&window);
            if last != Some(&report) {
                rows.push(unit_row(window, report));
            }
            if report.counted > last.map_or(0, |last| last.counted) {
                self.counters.expedite(window);
            }
        }
        rows
    }

    fn has_amounts(&self) -> bool {
        !self.units.is_empty() || !self.counters.in_progress().reported().is_empty()
    }
}

pub(super) fn slot_row((subject, report): (u64, SlotReport)) -> InFlightRow {
    InFlightRow::Slots(subject, report.held, report.wanted)
}

pub(super) fn unit_row(window: UnitWindow, report: UnitReport) -> InFlightRow {
    InFlightRow::Units(window.subject, window.period, window.number, report.held, report.counted)
}

fn answer_row((asker, asked_ms): (u64, u64)) -> InFlightRow {
    InFlightRow::Units(asker, ANSWER, 0, 0, asked_ms)
}

fn split(rows: &[InFlightRow]) -> Vec<Vec<InFlightRow>> {
    rows.chunks(PART_LEN).map(<[_]>::to_vec).collect()
}
