//! Merges Kong's entities and counts into the store, or lists what that would change.

use std::sync::Arc;

use tidegate_admin::answers::history::{ChangeOperation, ShownChange};
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::history::lines::{self, ChangeLine};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kong_merge::sparse::{SparseBases, SparseMerge};
use tidegate_entity::kong_merge::{ConflictPolicy, KongMergeReport, merged_kinds};
use tidegate_entity::{Change, Entity, Kind, history};
use tidegate_store::ledger::{Ledger, WriteError};
use tidegate_store::postgres::{ImportRecord, PostgresAccess, PostgresStore, RecordSupplement};
use tidegate_store::{StoreContents, StoreError};

use crate::cli::changes::difference;
use crate::cli::database;
use crate::cli::import_kong::counts::{CountGrowth, EarlierCounts};
use crate::cli::import_kong::memory_guard::{MemoryGuard, ON_FLY};
use crate::cli::import_kong::reading::{self, KongContents, print_rows};
use crate::cli::progress::StepProgress;

/// The action of the entries in the history.
const ACTION: &str = "import-kong";

pub(super) struct Merging<'a> {
    pub source: &'a PostgresAccess,
    pub kong: &'a KongContents,
    pub plugins: &'a Plugins,
    pub policy: ConflictPolicy,
    /// Whether to use `KongMerge::run_without_watched`.
    pub skips_watched: bool,
    pub guard: &'a MemoryGuard,
    pub progress: &'a StepProgress,
}

/// The store of tidegate, with its entities once `ledger` has caught up.
pub(super) struct OwnStore {
    pub store: Arc<PostgresStore>,
    pub ledger: Ledger,
}

/// The store with what it has, and the counts that it lacks.
pub(super) struct Target {
    store: Arc<PostgresStore>,
    ledger: Ledger,
    /// The number of this import.
    number: u64,
    bases: SparseBases,
    growth: CountGrowth,
}

#[derive(Default)]
pub(super) struct Merged {
    report: KongMergeReport,
    edits: Vec<EntityEdit>,
}

impl OwnStore {
    pub(super) fn new(access: PostgresAccess) -> Result<Self, StoreError> {
        let store = Arc::new(PostgresStore::new(access)?);
        Ok(Self { ledger: Ledger::new(store.clone(), StoreContents::default()), store })
    }
}

impl Merging<'_> {
    /// `has_tables` is false in a dry run before the first import.
    pub(super) async fn load(&self, own: OwnStore, has_tables: bool) -> Result<Target, StoreError> {
        let OwnStore { store, ledger } = own;
        let mut number = 1;
        let mut bases = SparseBases::default();
        let mut earlier = EarlierCounts::default();
        if has_tables {
            number += store.import_records().last_number().await?;
            ledger.catch_up().await?;
            bases = store.import_records().bases_relative_to(&self.kong.entities).await?;
            earlier = EarlierCounts::load(&store).await?;
        }
        let growth = earlier.growth(&reading::open(self.source).await?, &self.kong.entities, number).await?;
        Ok(Target { store, ledger, number, bases, growth })
    }

    pub(super) fn rehearse(&self, target: &Target) -> Merged {
        if self.is_first(target) {
            return Merged { edits: self.creations(), ..Merged::default() };
        }
        target.ledger.read(|catalog| self.merge(target, &mut Draft::new(catalog, unix_s())).0)
    }

    /// Writes the entities, their entry in the history, the counts and the record in one transaction. After a first
    /// import, the result's list of edits is empty, because it would name every entity.
    pub(super) async fn commit(&self, target: &Target) -> Result<Merged, String> {
        target.ledger.load_members().await.map_err(|error| error.to_string())?;
        let records = target.store.import_records();
        if self.is_first(target) && self.write_all(target).await.map_err(|error| self.failure(error))? {
            records.finish(true).await.map_err(|error| error.to_string())?;
            return Ok(Merged::default());
        }

        let writing = target.ledger.write_prepared(unix_s(), |draft| {
            let (merged, adopted) = self.merge(target, draft);
            if merged.edits.is_empty() {
                draft.reset();
            }
            history::record_import(draft, &database::author(ACTION), merged.edits.clone());
            self.attach_record(target, &merged, adopted);
            self.progress.step(format!("writing {} entities", merged.edits.len()));
            Ok(merged)
        });
        let (merged, _) = writing.await.map_err(|error| self.failure(error))?;
        records.finish(!merged.edits.is_empty()).await.map_err(|error| error.to_string())?;
        Ok(merged)
    }

    pub(super) fn has_open_conflicts(&self, merged: &Merged) -> bool {
        self.policy == ConflictPolicy::Report && !merged.report.conflicts.is_empty()
    }

    /// Prints each change as the history does, with masked secrets.
    pub(super) fn print_changes(&self, target: &Target, merged: &mut Merged) {
        self.progress.print(&format!("Changes: {}\n", merged.edits.len()));
        target.ledger.read(|catalog| {
            let draft = Draft::new(catalog, unix_s());
            for text in lines::of_edits(&draft, &mut merged.edits) {
                let Some(line) = ChangeLine::parse(&text) else { continue };
                let mut change = ShownChange::of(&line, self.plugins);
                if change.operation != ChangeOperation::Changed {
                    change.differences.clear();
                }
                self.progress.print(&format!("  {}", difference::of_changes(&[change])));
            }
        });
    }

    pub(super) fn print_report(&self, target: &Target, merged: &Merged) {
        if !target.growth.counts.is_empty() {
            self.progress.print(&format!("Counters with new requests in Kong: {}\n", target.growth.counts.len()));
        }
        print_rows("Writes in tidegate that --replace undoes", &merged.report.undone, self.progress);
        print_rows("Conflicts, in which tidegate keeps its state", &merged.report.conflicts, self.progress);
    }

    /// Whether there is nothing to merge with, so that the result is Kong's configuration as it was read and checked.
    fn is_first(&self, target: &Target) -> bool {
        let has_entities = !is_unconfigured(&self.kong.entities);
        has_entities && !self.skips_watched && target.bases.is_empty() && target.ledger.read(is_unconfigured)
    }

    /// Writes all of Kong's entities without a draft, which would index them a second time. Returns false and writes
    /// nothing if the store has got entities meanwhile.
    async fn write_all(&self, target: &Target) -> Result<bool, WriteError> {
        let now_s = unix_s();
        let of_history = target.ledger.read(|catalog| {
            let mut draft = Draft::new(catalog, now_s);
            history::record_import(&mut draft, &database::author(ACTION), self.creations());
            draft.into_changes()
        });

        let entities = Vec::from_iter(self.entities().cloned());
        let mut changes = Vec::with_capacity(entities.len() + of_history.len());
        changes.extend(entities.iter().map(|it| Change { kind: it.kind(), id: it.id(), entity: Some(it.clone()) }));
        changes.extend(of_history);
        self.progress.step(format!("writing {} entities", entities.len()));
        self.attach_record(target, &Merged::default(), entities);
        target.ledger.write_unapplied(now_s, changes, is_unconfigured).await
    }

    /// Returns Kong's entities, each after those that it refers to.
    fn entities(&self) -> impl Iterator<Item = &Arc<Entity>> {
        Kind::all().iter().flat_map(|kind| self.kong.entities.all(*kind))
    }

    fn creations(&self) -> Vec<EntityEdit> {
        let mut edits = Vec::with_capacity(self.entities().count());
        for entity in self.entities() {
            edits.push(EntityEdit { kind: entity.kind(), id: entity.id(), before: None, after: Some(entity.clone()) });
        }
        edits
    }

    /// Also returns the entities whose bases the report lacks.
    fn merge(&self, target: &Target, draft: &mut Draft<'_>) -> (Merged, Vec<Arc<Entity>>) {
        let Self { plugins, policy, skips_watched, .. } = *self;
        let KongContents { entities: kong, refused, .. } = self.kong;
        self.guard.expect_changes(target.bases.changes_in(kong));
        let merge = SparseMerge { kong, refused, bases: &target.bases, plugins, policy, skips_watched };
        let (report, adopted) = merge.run(draft);
        (Merged { report, edits: draft.take_edits() }, adopted)
    }

    fn attach_record(&self, target: &Target, merged: &Merged, adopted: Vec<Arc<Entity>>) {
        let KongContents { entities, digest, fingerprint, .. } = self.kong;
        let record = ImportRecord {
            number: target.number,
            kong_schema: self.source.options.schema.as_deref().unwrap_or_default(),
            digest: (!self.has_open_conflicts(merged)).then_some(digest.as_str()),
            bases: &merged.report.bases,
            counts: &target.growth.counts,
            book: &target.growth.book,
        };
        let supplement = RecordSupplement { fingerprint, kong: entities.clone(), adopted };
        target.store.import_records().attach_with(&record, supplement);
    }

    fn failure(&self, error: WriteError) -> String {
        match error {
            WriteError::Rejected(rejection) if rejection.is_insufficient_memory() => {
                let count = self.entities().count();
                format!("nothing was imported: with Kong's {count} entities, {} ({ON_FLY})", rejection.message())
            }
            WriteError::Rejected(rejection) => rejection.message(),
            WriteError::Store(error) => error.to_string(),
        }
    }
}

fn is_unconfigured(catalog: &Catalog) -> bool {
    merged_kinds().all(|kind| catalog.count(kind) == 0)
}
