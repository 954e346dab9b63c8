//! Writes of a node that is far from the database: a peer near the database commits them, in one round trip.
//!
//! The node decides on the write with its own catalog, and proposes the changes together with all that it looked up. The
//! peer commits them if these lookups have the same outcomes within the database's transaction. Otherwise the node waits
//! for the changes that it lacked, and decides again. So the result is that of a write under the database's lock, and the
//! peer needs to know neither the request nor the settings of the node.
//!
//! If the answer is lost, the write is settled by its id before anything is repeated. Whenever forwarding does not
//! lead to a result, the node writes by itself.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tidegate_entity::Change;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_proto::Revision;
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use crate::ledger::decision::{Decision, with_decided};
use crate::ledger::near_peers::{NearPeer, NearPeers, WriteForwarding};
use crate::ledger::proposal::{Answer, Proposal, Request};
use crate::ledger::replicate::run_sized;
use crate::ledger::{Ledger, WriteError, too_many_writes};
use crate::{StoreError, Transaction};

/// Number of proposals for one write. Then the node takes the database's lock itself, so that no write starves.
const ATTEMPTS_MAX: usize = 4;

/// Time for the arrival of a transaction that a peer has named, in addition to two round trips. The peer sends it
/// together with its answer.
const ARRIVAL_LIMIT: Duration = Duration::from_millis(500);

/// What became of forwarding a write.
pub(super) enum Forwarded<T> {
    Committed(T, Revision),
    /// The node has to write by itself. The time limit of the write counts from this instant.
    Not(Instant),
}

/// What became of a proposal.
enum Attempt {
    Committed(Revision),
    Outdated(Revision),
    /// The peer did not answer, and the proposal can never be committed.
    Lost,
    /// The peer could not write, for this reason.
    Failed(String),
}

impl Ledger {
    /// Lets the node `node_id` forward its writes. Only the first call has an effect.
    pub fn forward_through(&self, node_id: String, peers: Box<dyn NearPeers>) {
        self.forwarding.get_or_init(|| WriteForwarding { node_id, peers, committed: AtomicU64::new(0) });
    }

    /// Returns the number of writes that peers have committed for this node.
    pub fn forwarded_writes(&self) -> u64 {
        self.forwarding.get().map_or(0, |forwarding| forwarding.committed.load(Ordering::Relaxed))
    }

    /// Like `write`, through a peer if that is faster. `decide` has to be quick. It may be called several times, and
    /// only the last call counts.
    pub async fn write_from_anywhere<T: Send>(
        &self,
        now_s: i64,
        decide: impl Fn(&mut Draft<'_>) -> Result<T, Rejection> + Send + Sync,
    ) -> Result<(T, Revision), WriteError> {
        match self.forward(now_s, &decide).await? {
            Forwarded::Committed(result, revision) => Ok((result, revision)),
            Forwarded::Not(start) => self.write_draft(self.brief_turn(start), now_s, &decide).await,
        }
    }

    /// Lets a peer commit a write, if that is faster. No lock is held while `decide` runs.
    pub(super) async fn forward<T: Send>(
        &self,
        now_s: i64,
        decide: &(impl Fn(&mut Draft<'_>) -> Result<T, Rejection> + Sync),
    ) -> Result<Forwarded<T>, WriteError> {
        let mut start = Instant::now();
        for _ in 0..ATTEMPTS_MAX {
            let Some(forwarding) = self.forwarding.get() else { break };
            let Some(peer) = forwarding.peers.best() else { break };
            let _waiting = self.waiting.try_acquire().map_err(|_| WriteError::Store(too_many_writes()))?;
            let decision = Decision::new(&self.view(), now_s, decide);
            start = Instant::now();
            let Some(proposal) = Proposal::of(&decision) else { break };
            if !self.may_forward(&proposal) {
                break;
            }
            match self.propose(forwarding, &peer, proposal).await.map_err(WriteError::Store)? {
                Some(Attempt::Committed(revision)) => {
                    self.await_revision(revision, &peer).await;
                    return Ok(Forwarded::Committed(decision.result.map_err(WriteError::Rejected)?, revision));
                }
                Some(Attempt::Outdated(revision)) if revision > decision.premises.revision => {
                    self.await_revision(revision, &peer).await;
                }
                Some(Attempt::Lost) => {}
                Some(Attempt::Failed(why)) if self.brief_turn(start).deadline <= Instant::now() => {
                    return Err(WriteError::Store(StoreError::Unavailable(why)));
                }
                Some(Attempt::Failed(_) | Attempt::Outdated(_)) | None => break,
            }
            start = Instant::now();
        }
        Ok(Forwarded::Not(start))
    }

    /// Sends a proposal, and settles it if the answer is lost. `None` if it is too large to be sent.
    async fn propose(
        &self,
        forwarding: &WriteForwarding,
        peer: &NearPeer,
        proposal: Proposal,
    ) -> Result<Option<Attempt>, StoreError> {
        let id = Uuid::new_v4();
        let has_changes = proposal.has_changes();
        let Some(answer) = forwarding.ask(peer, id, Some(proposal)).await else { return Ok(None) };
        let attempt = match answer {
            Answer::Committed(epoch, number) => Attempt::Committed(Revision::new(epoch, number)),
            Answer::Outdated(epoch, number) => Attempt::Outdated(Revision::new(epoch, number)),
            Answer::NotWritten(why) => Attempt::Failed(why),
            Answer::Unknown if has_changes => {
                self.settle(forwarding, id).await?.map_or(Attempt::Lost, Attempt::Committed)
            }
            Answer::Unknown => Attempt::Lost,
        };
        if has_changes && matches!(attempt, Attempt::Committed(_)) {
            forwarding.committed.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Some(attempt))
    }

    /// Settles a write through another peer, else directly.
    async fn settle(&self, forwarding: &WriteForwarding, id: Uuid) -> Result<Option<Revision>, StoreError> {
        if let Some(peer) = forwarding.peers.best() {
            match forwarding.ask(&peer, id, None).await.unwrap_or(Answer::Unknown) {
                Answer::Committed(epoch, number) => return Ok(Some(Revision::new(epoch, number))),
                Answer::NotWritten(_) => return Ok(None),
                Answer::Outdated(..) | Answer::Unknown => {}
            }
        }
        self.store.settle(id).await.map_err(|error| {
            StoreError::Unknown(format!("the node that wrote to the database did not answer, and {error}"))
        })
    }

    /// Waits for a limited time until the catalog has `revision`. Reads it from the store if it does not arrive.
    async fn await_revision(&self, revision: Revision, peer: &NearPeer) {
        let mut revisions = self.revisions();
        let arrival = revisions.wait_for(|current| *current >= revision);
        if timeout(ARRIVAL_LIMIT + peer.round_trip * 2, arrival).await.is_err() {
            // A failure does not change the outcome of the write, and the store is polled again anyway.
            let _ = timeout_at(self.brief_turn(Instant::now()).deadline, self.catch_up()).await;
        }
    }

    /// Executes the request of a peer that forwards a write, and returns the answer.
    pub async fn answer_peer(&self, request: Request) -> Answer {
        match request {
            Request { from, proposal, .. } if !self.shares_database_with(&from) => match proposal {
                Some(_) => Answer::NotWritten("the peer may use another database".to_owned()),
                None => Answer::Unknown,
            },
            Request { id, proposal: Some(proposal), .. } => self.commit_proposal(id, proposal).await,
            Request { id, proposal: None, .. } => match self.store.settle(id).await {
                Ok(Some(revision)) => Answer::Committed(revision.epoch, revision.number),
                Ok(None) => Answer::NotWritten("the write was given up".to_owned()),
                Err(_) => Answer::Unknown,
            },
        }
    }

    async fn commit_proposal(&self, id: Uuid, proposal: Proposal) -> Answer {
        let plugins = self.document_check();
        let decoded = run_sized(proposal.weight(), move || (proposal.changes(plugins.as_ref()), proposal)).await;
        let Ok((Some(changes), proposal)) = decoded else {
            return Answer::NotWritten("the node near the database does not accept the entities".to_owned());
        };
        let decide = |catalog: &Catalog, earlier: &[Change], transaction: &mut dyn Transaction| {
            // Lookups find expired entities too, so the time has no effect.
            let draft = Draft::following(catalog, earlier, 0);
            let holds = proposal.holds_in(&draft);
            if !holds || changes.is_empty() {
                return Ok((holds, draft.into_changes()));
            }

            let changes = with_decided(draft, &changes);
            self.check_for_members(catalog, earlier, &changes)?;
            transaction.record(id);
            Ok((true, changes))
        };
        match self.write_in_group(self.brief_turn(Instant::now()), decide).await {
            Ok((true, revision)) => Answer::Committed(revision.epoch, revision.number),
            Ok((false, revision)) => Answer::Outdated(revision.epoch, revision.number),
            Err(WriteError::Store(StoreError::Unknown(_))) => Answer::Unknown,
            // The peer then writes by itself, and comes to the same rejection.
            Err(WriteError::Rejected(rejection)) => Answer::NotWritten(rejection.message()),
            Err(WriteError::Store(error)) => Answer::NotWritten(error.to_string()),
        }
    }
}
