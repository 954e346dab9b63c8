//! Merges Kong's entities and counts into the store, or lists what that would change.

use std::sync::Arc;

use tidegate_admin::answers::history::{ChangeOperation, ShownChange};
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::history;
use tidegate_entity::history::lines::{self, ChangeLine};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kong_merge::{ConflictPolicy, ImportBases, KongMerge, KongMergeReport};
use tidegate_store::ledger::{Ledger, WriteError};
use tidegate_store::postgres::{ImportRecord, PostgresAccess, PostgresStore};
use tidegate_store::{StoreContents, StoreError};

use crate::cli::changes::difference;
use crate::cli::database;
use crate::cli::import_kong::counts::{CountGrowth, EarlierCounts};
use crate::cli::import_kong::reading::{self, KongContents, print_rows};
use crate::cli::progress::StepProgress;

pub(super) struct Merging<'a> {
    pub source: &'a PostgresAccess,
    pub kong: &'a KongContents,
    pub plugins: &'a Plugins,
    pub policy: ConflictPolicy,
    /// Whether to use `KongMerge::run_without_watched`.
    pub skips_watched: bool,
    pub progress: &'a StepProgress,
}

/// The store with what it has, and the counts that it lacks.
pub(super) struct Target {
    store: Arc<PostgresStore>,
    ledger: Ledger,
    /// The number of this import.
    number: u64,
    bases: ImportBases,
    growth: CountGrowth,
}

pub(super) struct Merged {
    report: KongMergeReport,
    edits: Vec<EntityEdit>,
}

impl Merging<'_> {
    /// `has_tables` is false in a dry run before the first import.
    pub(super) async fn load(&self, access: PostgresAccess, has_tables: bool) -> Result<Target, StoreError> {
        let store = Arc::new(PostgresStore::new(access)?);
        let ledger = Ledger::new(store.clone(), StoreContents::default());
        let mut number = 1;
        let mut bases = ImportBases::new();
        let mut earlier = EarlierCounts::default();
        if has_tables {
            number += store.import_records().last_number().await?;
            ledger.catch_up().await?;
            bases = store.import_records().bases().await?;
            earlier = EarlierCounts::load(&store).await?;
        }
        let growth = earlier.growth(reading::open(self.source).await?, &self.kong.entities, number).await?;
        Ok(Target { store, ledger, number, bases, growth })
    }

    pub(super) fn rehearse(&self, target: &Target) -> Merged {
        target.ledger.read(|catalog| self.merge(target, &mut Draft::new(catalog, unix_s())))
    }

    /// Writes the entities, their entry in the history, the counts and the record in one transaction.
    pub(super) async fn commit(&self, target: &Target) -> Result<Merged, String> {
        target.ledger.load_members().await.map_err(|error| error.to_string())?;
        let records = target.store.import_records();
        let writing = target.ledger.write_prepared(unix_s(), |draft| {
            let merged = self.merge(target, draft);
            if merged.edits.is_empty() {
                draft.reset();
            }
            history::record_import(draft, &database::author("import-kong"), merged.edits.clone());
            records.attach(&ImportRecord {
                number: target.number,
                kong_schema: self.source.options.schema.as_deref().unwrap_or_default(),
                digest: (!self.has_open_conflicts(&merged)).then_some(self.kong.digest.as_str()),
                bases: &merged.report.bases,
                counts: &target.growth.counts,
                book: &target.growth.book,
            });
            self.progress.step(format!("writing {} entities", merged.edits.len()));
            Ok(merged)
        });
        let (merged, _) = writing.await.map_err(|error| match error {
            WriteError::Rejected(rejection) => rejection.message(),
            WriteError::Store(error) => error.to_string(),
        })?;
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

    fn merge(&self, target: &Target, draft: &mut Draft<'_>) -> Merged {
        let KongContents { entities: kong, refused, .. } = self.kong;
        let merge = KongMerge { kong, refused, bases: &target.bases, plugins: self.plugins, policy: self.policy };
        let report = if self.skips_watched { merge.run_without_watched(draft) } else { merge.run(draft) };
        Merged { report, edits: draft.take_edits() }
    }
}
