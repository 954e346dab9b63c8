//! Writes that take long to decide, such as imports: they are decided before their transaction begins.
//!
//! A shared database ends a transaction that is idle for 15 s, and all other writers wait for it until then. So the
//! transaction only checks that the lookups of the write still have their outcomes, as for a forwarded write.

use std::collections::BTreeSet;
use std::sync::Mutex;

use tidegate_base::lock::Lock;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::lookup::Lookup;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, history};
use tidegate_proto::Revision;

use crate::ledger::{Ledger, Turn, WriteError};

/// Number of decisions before a transaction. Then the write is decided within one, so that it does not starve.
const ATTEMPTS_MAX: usize = 2;

/// What a decision has read from the catalog.
struct Premises {
    revision: Revision,
    lookups: BTreeSet<Lookup>,
    /// The outcome of each lookup.
    outcomes: Vec<u128>,
}

impl Ledger {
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
            let prepared = self.read(|catalog| prepare(catalog, now_s, &decide));
            let (result, changes, premises) = prepared.map_err(WriteError::Rejected)?;

            let confirm = |catalog: &Catalog| {
                if !premises.hold_in(catalog, now_s) {
                    return Ok((false, Vec::new()));
                }
                let draft = Draft::new(catalog, now_s);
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

impl Premises {
    fn hold_in(&self, catalog: &Catalog, now_s: i64) -> bool {
        let draft = Draft::new(catalog, now_s);
        let holds = |(lookup, outcome): (&Lookup, &u128)| draft.outcome(lookup) == *outcome;
        catalog.revision() == self.revision || self.lookups.iter().zip(&self.outcomes).all(holds)
    }
}

fn prepare<T>(
    catalog: &Catalog,
    now_s: i64,
    decide: impl FnOnce(&mut Draft<'_>) -> Result<T, Rejection>,
) -> Result<(T, Vec<Change>, Premises), Rejection> {
    let lookups = Mutex::default();
    let mut draft = Draft::recording(catalog, now_s, &lookups);
    let result = decide(&mut draft)?;
    let changes = draft.into_changes();

    let lookups = std::mem::take(&mut *lookups.locked());
    let before = Draft::new(catalog, now_s);
    let outcomes = lookups.iter().map(|lookup| before.outcome(lookup)).collect();
    Ok((result, changes, Premises { revision: catalog.revision(), lookups, outcomes }))
}
