//! Decides when this process's slot of a hot counter has to be sent, and what the report contains.

use tidegate_proto::demand;
use tidegate_proto::frame::Slot;

use crate::counter::unread_max;
use crate::sync::batch::{Remark, SlotGroups, batch_interval_ms};
use crate::sync::own_counts::OwnCounts;
use crate::sync::sent::SentSlot;
use crate::sync::shared_counter::SharedCounter;

/// Relative change of demand above which a node that refuses hits sends its slot again.
const DEMAND_CHANGE: f64 = 0.1;
/// A reported demand below this many hits per ms is negligible, so no report is sent to correct it when the hits stop.
const DEMAND_MIN_PER_MS: f64 = 1e-3;
/// A *rush* is a demand that would use up the rest of the limit within this many network delays.
const RUSH_DELAYS: u64 = 8;
/// In a rush, a report is urgent when the demand has grown by this factor since the last report.
const RUSH_INCREASE: f64 = 1.5;

impl SharedCounter {
    /// Whether this process's slot has to be sent at once instead of with the next batch. `nodes` and `delay_ms` are
    /// those of `Conditions`.
    pub fn is_urgent(&self, nodes: u64, delay_ms: u64) -> bool {
        if self.limit == 0 || self.is_exceeded_until_next_batch() {
            return false;
        }
        if self.confirmation.is_question_due {
            return true;
        }
        if self.own.stopped != self.sent.latest.stopped && self.counted() > 0 {
            return true;
        }
        if self.claims.fit && self.claims.waiting > 0 && self.claim() > self.sent.latest.claim {
            return true;
        }
        let unsent = self.own.admitted.saturating_sub(self.sent.latest.count);
        // A node with waiting or refused hits reports once per network delay while the limit has room. Its peers answer
        // at the same rate (`owes_report`).
        let is_wanting = self.own.stopped && self.hit_ms > self.sent.latest.at_ms && self.used_fraction() < 1.0;
        if (is_wanting || self.owes_report()) && self.updated_ms >= self.sent.latest.at_ms + delay_ms {
            return true;
        }
        let is_large = unsent as f64 >= self.forecast.urgent_step(self.left(), self.window, self.slots.len(), delay_ms);
        let is_at_risk = !self.window.period.is_brief() && unsent >= unread_max(self.limit);
        let is_due = self.sent.latest.count < self.sent.due_count;
        unsent > 0 && (is_large || is_at_risk || is_due || self.is_new_rush(nodes, delay_ms))
    }

    /// Whether a peer with refused or waiting hits needs a report from this node: this node has unsent hits, or the
    /// peer reserves room for a demand that has since dropped.
    pub fn owes_report(&self) -> bool {
        // Correct the demand only if peers still use it. A waiting peer ignores the demand in an old slot of this
        // window without refusals, and a fresh slot would make that demand count again.
        let is_lasting = self.sent.latest.at_ms == 0 || self.sent.latest.stopped;
        self.forecast.is_awaited && (self.own.admitted > self.sent.latest.count || is_lasting && self.has_faded())
    }

    /// Whether the peers base their forecasts on more than twice the present demand.
    fn has_faded(&self) -> bool {
        self.sent.told_per_ms() > DEMAND_MIN_PER_MS.max(2.0 * self.own.rate.per_ms())
    }

    /// Whether a sliding window stays over its limit until the next batch, going by the counts that peers already have.
    /// Urgent reports are then useless, so a flood of refused hits, which count as a penalty, causes only batches.
    fn is_exceeded_until_next_batch(&self) -> bool {
        let known = (self.sent.latest.count + self.forecast.reported + self.carried) as f64;
        let freed = self.freed_per_ms() * batch_interval_ms(self.window.period.class()) as f64;
        self.window.period.is_sliding() && known - freed >= self.limit as f64
    }

    /// Whether the forecasts of the peers have to change now: the demand is much higher than last reported, and if all
    /// nodes are hit as fast as this one, the limit is used up within a few network delays.
    fn is_new_rush(&self, nodes: u64, delay_ms: u64) -> bool {
        let per_ms = self.own.rate.per_ms();
        per_ms > RUSH_INCREASE * self.sent.latest.demand_per_ms
            && per_ms * (RUSH_DELAYS * delay_ms * nodes) as f64 >= self.left()
    }

    /// Whether this process's slot has to be part of the next batch.
    pub fn needs_batch(&self) -> bool {
        let sent = &self.sent.batch;
        // While the node refuses hits its count stands still, but peers need its demand to forecast the next window.
        let demand_changed = self.own.stopped
            && (self.own.rate.per_ms() - sent.demand_per_ms).abs() > DEMAND_CHANGE * sent.demand_per_ms;
        self.own.admitted > sent.count
            || self.own.admitted > 0 && (self.own.stopped != sent.stopped || demand_changed || self.has_faded())
            || self.claim() > sent.claim
            || self.sent.ended_window.is_some()
            || self.window.period.is_sliding() && self.own.refused_ms > sent.refused_ms
    }

    /// Returns this process's slot with its current values.
    pub fn current_slot(&self) -> SentSlot {
        let OwnCounts { admitted, stopped, rate, refused_ms, .. } = &self.own;
        let demand_per_ms = rate.per_ms();
        let at_ms = self.updated_ms;
        SentSlot {
            count: *admitted,
            stopped: *stopped,
            claim: self.claim(),
            demand_per_ms,
            refused_ms: *refused_ms,
            at_ms,
        }
    }

    /// Adds this process's slot to `groups`, with its waiting requests and held units if it has any.
    pub fn add_own_slot(&self, key: u64, groups: &mut SlotGroups) {
        let own = &self.own;
        let slot =
            Slot { key, count: own.admitted, demand: demand::encode(own.rate.per_ms() * 1e3), stopped: own.stopped };
        groups.add(None, self.window, self.limit, slot);
        if let Some(claim) = self.claim() {
            groups.add_remark(Remark::Claim, self.window.number, key, claim);
        }
        if self.pending.held > 0 {
            groups.add_remark(Remark::Held, self.window.number, key, self.pending.held);
        }
    }
}
