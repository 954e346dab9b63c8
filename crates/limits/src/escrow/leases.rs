//! Decides the writes to the file `leases`, and holds grants back until their permits are recorded there.
//!
//! The caller creates `Escrow::with_leases`. Whenever `leases_due` is notified, it performs the writes of `poll_leases`
//! one by one, reports each to `leases_written`, and calls `Escrow::poll` after either call.
//!
//! The file lets a process continue after a crash in windows of an hour or longer. It has a *record* for each used
//! window of a counter: an upper bound of the permits spent and given. A permit is spent or granted only after a record
//! covers it. A record covers some permits in advance, the *lease*, and a crash loses only these.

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
/// Time in ms until the next attempt to write the file, after a failed write has removed it. It is long because
/// requests wait during each attempt.
const REMOVED_MS: u64 = 10_000;
/// Maximum number of outgoing frames that wait for a write of the file `leases`. Further frames are dropped.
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

    /// Whether `strict.json` and `leases` have recorded all shares that this process has given away and received.
    pub fn is_durable(&self) -> bool {
        let has_leases = self.leases.as_ref().is_none_or(|leases| leases.written_changes == leases.changes);
        (has_leases || !self.shares.is_in_use()) && self.shares.is_written()
    }

    /// Returns the `Notify` that is signalled when `poll_leases` may have a write.
    pub fn leases_due(&self) -> Arc<Notify> {
        self.leases.as_ref().map(|leases| leases.wake.clone()).unwrap_or_default()
    }

    /// Returns the next write, unless one is under way.
    pub fn poll_leases(&mut self, now: Now) -> Option<LeaseWrite> {
        let is_in_use = self.shares.is_in_use() && !self.is_closed;
        let mut leases = self.leases.take_if(|it| is_in_use && it.writing.is_none() && now.mono_ms >= it.retry_ms)?;
        // A window that the counters have dropped never gets a record, so the frames that wait for one are discarded.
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

    /// Whether writes of `strict.json` have to wait for the first write of `leases`. Writing `strict.json` removes the
    /// saved permits, so a crash between the two writes would find the permits in neither file.
    pub(super) fn awaits_leases(&self) -> bool {
        self.shares.is_in_use() && !self.is_closed && self.leases.as_ref().is_some_and(|it| it.outcome.is_none())
    }

    /// Returns the outputs that may be sent now. A grant is held back until the file `leases` records its permits as
    /// given, so that they are not given again after a crash. Later frames about the same window queue behind it:
    /// otherwise the peer would report that it has no permits while some are on their way to it.
    pub(super) fn hold_unrecorded(&mut self, outputs: Vec<EscrowOutput>) -> Vec<EscrowOutput> {
        let Some(leases) = &mut self.leases else { return outputs };
        let pass = |output: EscrowOutput| {
            let (key, window, total) = match &output {
                EscrowOutput::Send { frame: Frame::RightsGrant(it), .. } => {
                    // A grant that is repeated for an earlier process needs no record: that process subtracted the
                    // permits before it saved the rest.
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

    /// Wakes the writer of `leases` if the file has to be replaced. Once a stopping process has saved its permits in
    /// `strict.json`, returns the frames that were held back, because these need no record any more.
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

    /// Makes the next write replace the whole file `leases`, instead of appending to it.
    pub(super) fn rewrite_leases(&mut self) {
        if let Some(leases) = &mut self.leases {
            leases.room = 0;
            leases.changes += 1;
        }
    }

    /// Recovers the permits of a crashed process from its file `leases`, and returns the file's id; `None` if the file
    /// is not valid. If the process had another node id, its permits are set aside until the weights drop that node,
    /// and this node does not take over its share in later windows.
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
        // Called after `take_records`, because another thread may replace the key of the subject hash meanwhile.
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
