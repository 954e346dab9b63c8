//! Writes that can take long to decide, such as plugins and imports: they are decided before their transaction begins.
//!
//! A shared database ends a transaction that is idle for some seconds, and all other writers wait for it until then. So
//! the transaction only checks that the lookups of the write still have their outcomes, as for a forwarded write.

use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::live_write;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, history};
use tidegate_proto::Revision;
use tokio::time::Instant;

use crate::Transaction;
use crate::ledger::decision::{Decision, with_decided};
use crate::ledger::forward::Forwarded;
use crate::ledger::{Ledger, Turn, WriteError, too_many_writes};

/// Number of decisions before a transaction. Then the write is decided within one, so that it does not starve.
const ATTEMPTS_MAX: usize = 2;

impl Ledger {
    /// Returns the present catalog for a long read, which delays no write (`Catalog::view`).
    pub fn view(&self) -> Catalog {
        self.read(Catalog::view)
    }

    /// Like `write_from_anywhere`, for a `decide` that may take seconds. No other write waits for it, unless such writes
    /// keep changing what it reads. Call this in the background.
    pub async fn write_ahead<T: Send>(
        &self,
        now_s: i64,
        decide: impl Fn(&mut Draft<'_>) -> Result<T, Rejection> + Send + Sync,
    ) -> Result<(T, Revision), WriteError> {
        let _deciding = self.deciding.try_acquire().map_err(|_| WriteError::Store(too_many_writes()))?;
        // The time that a peer has taken to fail counts against the first transaction.
        let mut spent = match self.forward(now_s, &decide).await? {
            Forwarded::Committed(result, revision) => return Ok((result, revision)),
            Forwarded::Not(start) => start.elapsed(),
        };
        for _ in 0..ATTEMPTS_MAX {
            let Decision { result, changes, premises } = Decision::new(&self.view(), now_s, |draft| {
                live_write::look_up_rollouts(draft);
                decide(draft)
            });

            // A rejection is confirmed too, because it may rest on an old catalog.
            let confirm = |catalog: &Catalog, earlier: &[Change], _: &mut dyn Transaction| {
                let draft = Draft::following(catalog, earlier, now_s);
                if !premises.hold_in(&draft) {
                    return Ok((false, draft.into_changes()));
                }
                let changes = with_decided(draft, &changes);
                self.check_for_members(catalog, earlier, &changes)?;
                Ok((true, changes))
            };
            let turn = self.brief_turn(Instant::now() - std::mem::take(&mut spent));
            if let (true, revision) = self.write_in_group(turn, confirm).await? {
                return Ok((result.map_err(WriteError::Rejected)?, revision));
            }
        }
        self.write(now_s, &decide).await
    }

    /// Like `write`, for a `decide` that may take minutes. It may be called several times, and only the last call
    /// counts. Call `catch_up` first, because a rejection is not checked against the store.
    pub async fn write_prepared<T: Send>(
        &self,
        now_s: i64,
        decide: impl Fn(&mut Draft<'_>) -> Result<T, Rejection> + Send + Sync,
    ) -> Result<(T, Revision), WriteError> {
        // Only a shared database has other writers and a time limit.
        let attempts = if self.store.address().is_some() { ATTEMPTS_MAX } else { 0 };
        for _ in 0..attempts {
            let Decision { result, changes, premises } = self.read(|catalog| Decision::new(catalog, now_s, &decide));
            let result = result.map_err(WriteError::Rejected)?;

            let confirm = |catalog: &Catalog| {
                let draft = Draft::new(catalog, now_s);
                if catalog.revision() != premises.revision && !premises.hold_in(&draft) {
                    return Ok((false, Vec::new()));
                }
                Ok((true, changes.into_iter().map(|change| history::placed(&draft, &change)).collect()))
            };
            if let (true, revision) = self.transact(confirm).await? {
                return Ok((result, revision));
            }
        }
        self.write(now_s, &decide).await
    }

    /// Commits the changes of a command to a shared database, if `holds` is true for its latest state. Returns whether
    /// it was. The catalog gets the changes only with the next `catch_up`, so they are neither copied nor indexed.
    pub async fn write_unapplied(
        &self,
        now_s: i64,
        mut changes: Vec<Change>,
        holds: impl FnOnce(&Catalog) -> bool,
    ) -> Result<bool, WriteError> {
        self.read(|catalog| self.check_for_members(catalog, &[], &changes)).map_err(WriteError::Rejected)?;
        let (_write_lock, group) = self.begin(Turn::for_replacing()).await.map_err(WriteError::Store)?;
        if !self.read(holds) {
            return Ok(false);
        }

        for entry in changes.iter_mut().filter(|change| change.kind.is_history()) {
            *entry = self.read(|catalog| history::placed(&Draft::new(catalog, now_s), entry));
        }
        self.track_reachability(group.transaction.commit(changes).await).map_err(WriteError::Store)?;
        Ok(true)
    }
}
