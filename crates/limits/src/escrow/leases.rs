//! Decides the writes to the file `leases`, and holds grants back until their permits are recorded there.
//!
//! The caller creates `Escrow::with_leases`. Whenever `leases_due` is notified, it performs the writes of `poll_leases`
//! one by one, reports each to `leases_written`, and calls `Escrow::poll` after either call.

use std::sync::Arc;

use tidegate_proto::frame::Frame;
use tokio::sync::Notify;

use crate::counter::Counters;
use crate::counter::strict::SavedPermits;
use crate::counter::strict::share::Share;
use crate::escrow::events::{EscrowIdentity, EscrowOutput};
use crate::escrow::handoff::{FoundPermits, Handoff};
use crate::escrow::lease_log::{LeaseOutcome, LeaseWrite, Leases, StoredLeases};
use crate::escrow::persisted::PersistedShares;
use crate::escrow::transfer::key_id;
use crate::escrow::transfer::period_field::window_in;
use crate::escrow::{Escrow, RETRY_MS};
use crate::process::Now;

/// Minimum number of records that are appended before the file is rewritten, so that a small one is seldom rewritten.
const APPENDED_MIN: usize = 16_384;
/// Time in ms after which a file that was removed is written again. Requests wait for each attempt.
const REMOVED_MS: u64 = 10_000;
/// Maximum number of frames that wait for records. Further ones are lost.
const HELD_MAX: usize = 8_192;

impl Escrow {
    /// Like `new`, for a caller that also keeps the file `leases`. `stored` is its content, if it can be read.
    pub fn with_leases(
        me: EscrowIdentity,
        counters: Arc<Counters>,
        persisted: Option<PersistedShares>,
        stored: Option<StoredLeases>,
        now: Now,
    ) -> Escrow {
        let wake = counters.strict().require_records();
        let incarnation = me.incarnation;
        let mut escrow = Escrow::new(me, counters, persisted, now);
        let id = stored.and_then(|stored| escrow.recover(stored, now)).unwrap_or(incarnation);
        escrow.shares.lease_id = Some(id);
        escrow.leases = Some(Leases { id, wake, changes: 1, ..Leases::default() });
        escrow
    }

    /// Whether the disk has recorded which shares this process has given away and received.
    pub fn is_durable(&self) -> bool {
        let has_leases = self.leases.as_ref().is_none_or(|leases| leases.written_changes == leases.changes);
        (has_leases || !self.shares.is_in_use()) && self.shares.is_written()
    }

    /// Returns what is notified when `poll_leases` may have a write.
    pub fn leases_due(&self) -> Arc<Notify> {
        self.leases.as_ref().map(|leases| leases.wake.clone()).unwrap_or_default()
    }

    /// Returns the next write, unless one is under way.
    pub fn poll_leases(&mut self, now: Now) -> Option<LeaseWrite> {
        let is_in_use = self.shares.is_in_use() && !self.is_closed;
        let mut leases = self.leases.take_if(|it| is_in_use && it.writing.is_none() && now.mono_ms >= it.retry_ms)?;
        // A window that was dropped gets no record.
        leases.held.retain(|(key, window, _)| self.counters.strict().rights(*key, *window).is_some());
        let write = self.next_write(&mut leases, now);
        match write {
            Some(_) => leases.writing = Some(leases.held.len()),
            None => self.unsent.extend(leases.held.drain(..).map(|(.., grant)| grant)),
        }
        self.leases = Some(leases);
        write
    }

    /// Applies the outcome of the last write of `poll_leases`.
    pub fn leases_written(&mut self, outcome: LeaseOutcome, now: Now) {
        let Some(leases) = &mut self.leases else { return };
        let Some(mut recorded) = leases.writing.take() else { return };
        leases.outcome = Some(outcome);
        if outcome != LeaseOutcome::Failed {
            leases.written_changes = leases.writing_changes;
        }
        match outcome {
            LeaseOutcome::Written => self.counters.strict().confirm_records(),
            LeaseOutcome::Removed => {
                self.counters.strict().waive_records();
                recorded = leases.held.len();
                leases.room = 0;
                leases.retry_ms = now.mono_ms + REMOVED_MS;
            }
            LeaseOutcome::Failed => (recorded, leases.room, leases.retry_ms) = (0, 0, now.mono_ms + RETRY_MS),
        }
        self.unsent.extend(leases.held.drain(..recorded).map(|(.., grant)| grant));
    }

    /// Whether `strict.json` is not written yet, because a crash would then find neither saved permits nor leases.
    pub(super) fn awaits_leases(&self) -> bool {
        self.shares.is_in_use() && !self.is_closed && self.leases.as_ref().is_some_and(|it| it.outcome.is_none())
    }

    /// Returns the outputs without the grants whose permits have no record yet. These are sent when they have one.
    /// Later frames about their windows wait too: otherwise a peer would report no permits while some are on their way
    /// to it.
    pub(super) fn hold_unrecorded(&mut self, outputs: Vec<EscrowOutput>) -> Vec<EscrowOutput> {
        let Some(leases) = &mut self.leases else { return outputs };
        let pass = |output: EscrowOutput| {
            let (key, window, total) = match &output {
                EscrowOutput::Send { frame: Frame::RightsGrant(it), .. } => {
                    // A predecessor's grant needs no record: its saved permits already lack what it gave away.
                    let is_own = it.donor_incarnation == self.transfers.incarnation;
                    (it.key, window_in(it.period, it.window, &it.extensions)?, if is_own { it.total } else { 0 })
                }
                EscrowOutput::Send { frame: Frame::RightsRequest(it), .. } => {
                    (it.key, window_in(it.period, it.window, &it.extensions)?, 0)
                }
                _ => return Some(output),
            };
            let is_recorded = total == 0 || self.counters.strict().is_recorded(key, window);
            if is_recorded && !leases.held.iter().any(|held| (held.0, held.1) == (key, window)) {
                return Some(output);
            }
            if leases.held.len() < HELD_MAX {
                leases.held.push((key, window, output));
            }
            leases.wake.notify_one();
            None
        };
        outputs.into_iter().filter_map(pass).collect()
    }

    /// Has the file replaced if that is due. Returns the held grants if saved permits have replaced the leases.
    pub(super) fn tend_leases(&mut self, now: Now) -> Vec<EscrowOutput> {
        let Some(leases) = &mut self.leases else { return Vec::new() };
        if self.shares.is_saved() {
            leases.writing = None;
            return leases.held.drain(..).map(|(.., grant)| grant).collect();
        }
        if leases.room == 0 && self.shares.is_in_use() && !self.is_closed && now.mono_ms >= leases.retry_ms {
            leases.wake.notify_one();
        }
        Vec::new()
    }

    /// Has the file replaced by the next write.
    pub(super) fn rewrite_leases(&mut self) {
        if let Some(leases) = &mut self.leases {
            leases.room = 0;
            leases.changes += 1;
        }
    }

    /// Continues from the leases of a killed process, and returns their id. If that was another node, its permits wait
    /// for its removal, and its share in later windows remains its own.
    fn recover(&mut self, mut stored: StoredLeases, now: Now) -> Option<u64> {
        let key_id = key_id(&self.counters);
        let state = self.shares.before_first_write();
        let other_node = Some(std::mem::take(&mut stored.node_id)).filter(|node_id| *node_id != self.me);
        if other_node.is_some() && state.standalone {
            return None;
        }
        let custody = std::mem::take(&mut stored.custody);
        let permits = stored.recover(state, key_id, now.cluster_ms / 1000)?;
        let id = state.history.leases;

        self.custody = *custody;
        match other_node {
            None => self.counters.strict().restore(&permits, state.until_s),
            Some(node_id) => {
                state.change_share(state.until_s, |_| Share::EMPTY);
                state.history.term = self.transfers.incarnation.max(state.history.term + 1);
                self.custody.found.push(FoundPermits { node_id, handoff: Handoff { key_id, rights: permits } });
            }
        }
        self.apply_schedule();
        id
    }

    fn next_write(&self, leases: &mut Leases, now: Now) -> Option<LeaseWrite> {
        let strict = self.counters.strict();
        // Read after the records, because another thread may replace the key.
        let basis = || (key_id(&self.counters), self.lost_windows());
        if leases.room > 0 {
            let records = Some(strict.take_records(false).windows).filter(|records| !records.is_empty())?;
            if basis() == leases.basis {
                leases.room = leases.room.saturating_sub(records.len());
                return Some(LeaseWrite::Append(records));
            }
        }
        let records = strict.take_records(true);
        let (key_id, lost) = basis();
        let own = || Handoff { key_id, rights: SavedPermits { inherited: strict.inherited(), ..records } };
        let mut handoff = self.handoff.clone().unwrap_or_else(own);
        self.drop_unneeded(&mut handoff.rights.inherited, now);
        (leases.basis, leases.room) = ((handoff.key_id, lost), handoff.rights.windows.len().max(APPENDED_MIN));
        leases.writing_changes = leases.changes;
        Some(LeaseWrite::Replace(StoredLeases {
            id: leases.id,
            node_id: self.me.clone(),
            lost,
            handoff,
            reclaimed_s: self.shares.reclaimed_s,
            custody: Box::new(self.custody.clone()),
        }))
    }
}
