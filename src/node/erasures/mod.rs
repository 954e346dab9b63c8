//! Completes erasures on this node: in entities that were written concurrently, in its files, and in its memory.
//!
//! The erased customers are in the entities of the kind `erasures`, or with `database = off` in the usage. An erasure has
//! no effect here while a consumer has its id.

mod memory;
mod replaced_files;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidegate_admin::AdminHandles;
use tidegate_admin::endpoints::usage::erasure::erase_unstored_credits;
use tidegate_base::clock::{unix_s, until_next};
use tidegate_base::pace;
use tidegate_base::supervisor::Supervisor;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::erasure::eraser::{self, NameEraser};
use tidegate_entity::erasure::search;
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;

/// Pause after a pass, as a multiple of its duration, and its bounds. Erasures in a row so share one rewrite of the store.
const PAUSE_FACTOR: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Interval at which a failed pass is repeated, and at which a node without a store reads the erasures of the usage.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which the memory is cleared a second time, for the requests that were in progress.
const SECOND_CLEARING: Duration = Duration::from_secs(60);

struct ErasureTask {
    handles: AdminHandles,
    prefix: PathBuf,
    /// The digest of the kind `erasures`, and the id and the customer of each of its entities.
    records: (u128, Vec<(Uuid, Uuid)>),
    /// The position up to which no entity has the names of these customers.
    searched: Option<(JournalPosition, BTreeSet<Uuid>)>,
    /// The digests of the erasures for which the memory and the files were cleared.
    in_memory: u64,
    in_files: u64,
    clears_again_at: Option<Instant>,
}

pub(super) fn start(handles: &AdminHandles, prefix: PathBuf, supervisor: &Supervisor) {
    let task = ErasureTask {
        handles: handles.clone(),
        prefix,
        records: (0, Vec::new()),
        searched: None,
        in_memory: 0,
        in_files: 0,
        clears_again_at: None,
    };
    supervisor.spawn("erasures", task, |task| Box::pin(task.run()));
}

impl ErasureTask {
    async fn run(&mut self) {
        let mut revisions = self.handles.ledger.revisions();
        let mut has_failed = false;
        loop {
            let began = Instant::now();
            let failure = self.pass().await.err();
            if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
                tracing::warn!(error, "cannot complete an erasure: the node keeps trying");
            }
            has_failed = failure.is_some();
            let pause_end = Instant::now() + (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);

            let polls = has_failed || self.clears_again_at.is_some() || !self.handles.ledger.store().writable();
            tokio::select! {
                _ = revisions.changed() => {}
                () = sleep(until_next(POLL_INTERVAL)), if polls => {}
            }
            sleep_until(pause_end).await;
        }
    }

    async fn pass(&mut self) -> Result<(), String> {
        let is_due_again = self.clears_again_at.take_if(|at| *at <= Instant::now()).is_some();
        let (customers, digest) = self.erasures().await;
        if customers.is_empty() {
            self.searched = None;
            self.in_memory = 0;
            self.in_files = 0;
            return Ok(());
        }

        if digest != self.in_memory || is_due_again {
            self.clear_memory(customers.clone()).await?;
            self.clears_again_at = (digest != self.in_memory).then(|| Instant::now() + SECOND_CLEARING);
            self.in_memory = digest;
        }
        if self.clear_entities(&customers).await? {
            // The new revision causes another pass.
            self.in_files = 0;
        } else if digest != self.in_files {
            self.clear_files(customers, digest).await?;
            self.in_files = digest;
        }
        Ok(())
    }

    /// Returns the erased customers that have no consumer, and a digest of their erasures.
    async fn erasures(&mut self) -> (BTreeSet<Uuid>, u64) {
        let ledger = &self.handles.ledger;
        let (digest, records) = &mut self.records;
        if ledger.store().writable() {
            ledger.read(|catalog| {
                if std::mem::replace(digest, catalog.digest(Kind::ERASURES)) != *digest {
                    let all = catalog.all(Kind::ERASURES);
                    *records = all.filter_map(|record| Some((record.id(), search::erased_by(record)?))).collect();
                }
            });
        } else if let Some(archive) = self.handles.live.usage.get().and_then(Weak::upgrade) {
            *records = archive.erased().await.into_iter().map(|customer| (customer, customer)).collect();
        }

        ledger.read(|catalog| {
            let in_force = records.iter().filter(|(_, customer)| catalog.get(Kind::CONSUMERS, *customer).is_none());
            let digest = in_force.clone().map(|(id, _)| id.as_u64_pair().1).fold(1, u64::wrapping_add);
            (in_force.map(|(_, customer)| *customer).collect(), digest)
        })
    }

    async fn clear_memory(&self, customers: BTreeSet<Uuid>) -> Result<(), String> {
        let handles = self.handles.clone();
        handles.live.wait_for(handles.ledger.read(|catalog| catalog.revision())).await;
        in_background(move || {
            memory::clear(&handles, &customers);
            erase_unstored_credits(&handles, &NameEraser::new(customers, &[]));
        })
        .await
    }

    /// Erases the names from the entities that a node has written before it had the erasure. Returns whether any had one.
    async fn clear_entities(&mut self, customers: &BTreeSet<Uuid>) -> Result<bool, String> {
        let ledger = &self.handles.ledger;
        let searched = self.searched.take().filter(|(_, earlier)| customers.is_subset(earlier));
        let (entities, position) = ledger.read(|catalog| {
            let entities = match searched.and_then(|(position, _)| catalog.changes_since(&position)) {
                Some(changes) => changes.into_iter().filter_map(|change| change.entity).collect(),
                None => search::candidates(catalog, customers),
            };
            (entities, catalog.journal_position())
        });

        let shared = Arc::clone(ledger);
        let ids = customers.clone();
        let (eraser, affected) = in_background(move || {
            let mut eraser = NameEraser::new(ids, &entities);
            shared.read(|catalog| eraser.spare_others(catalog));
            let affected = eraser.affected(&entities);
            (eraser, affected)
        })
        .await?;
        let Some(any_customer) = customers.first().filter(|_| !affected.is_empty()) else {
            self.searched = Some((position, customers.clone()));
            return Ok(false);
        };

        if !ledger.store().writable() {
            // Each node has a history of its own.
            let ledger = Arc::clone(ledger);
            let ids = customers.clone();
            let erase = move |draft: &mut Draft<'_>| {
                if are_deleted(draft, &ids) {
                    eraser.apply(draft, &affected);
                }
            };
            let amended = pace::run_async_in_background(async move { ledger.amend(erase).await }).await;
            return amended.map_err(|panic| panic.to_string())?.map(|_| true).map_err(|error| error.to_string());
        }

        let writing = ledger.write(unix_s(), |draft| {
            if are_deleted(draft, customers) {
                eraser.apply(draft, &affected);
                eraser::record(draft, *any_customer);
            }
            Ok(())
        });
        writing.await.map(|_| true).map_err(|error| format!("{error:?}"))
    }

    async fn clear_files(&self, customers: BTreeSet<Uuid>, digest: u64) -> Result<(), String> {
        self.handles.ledger.store().remove_leftovers(digest).await.map_err(|error| error.to_string())?;

        let prefix = self.prefix.clone();
        let plugins = self.handles.plugins.clone();
        let cleared = in_background(move || replaced_files::clear(&prefix, &customers, &plugins)).await?;
        cleared.map_err(|error| format!("cannot rewrite a replaced configuration: {error}"))
    }
}

/// An import may have created one of the consumers again since the search.
fn are_deleted(draft: &Draft<'_>, customers: &BTreeSet<Uuid>) -> bool {
    customers.iter().all(|id| draft.get(Kind::CONSUMERS, *id).is_none())
}

async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    pace::run_in_background(work).await.map_err(|panic| panic.to_string())
}
