//! Adds the snapshot with the changes of a rollout to each live snapshot, while this node is in its stage.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::rollout::node::ServedStage;
use tidegate_entity::Change;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::changes;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::build::candidate::CandidateBuilder;
use tidegate_snapshot::build::revocations::RevocationBuilder;
use tidegate_snapshot::compiled::Snapshot;
use uuid::Uuid;

use crate::node::rollouts::runner::RolloutRunner;

/// The part of the publisher that serves rollouts.
pub(in crate::node) struct Candidates {
    runner: Arc<RolloutRunner>,
    /// The builder of the last snapshot with changes, and their rollout.
    builder: Mutex<Option<(Uuid, CandidateBuilder)>>,
}

/// What one build needs of the catalog.
pub(in crate::node) struct CandidatePlan {
    stage: ServedStage,
    /// The changes of the rollout, or why they do not fit the configuration.
    changes: Result<Vec<Change>, String>,
    /// The ordinary changes since the last build; `None` if they are not known.
    ordinary: Option<Vec<Change>>,
}

impl Candidates {
    pub(in crate::node) fn new(runner: Arc<RolloutRunner>) -> Self {
        Self { runner, builder: Mutex::default() }
    }

    /// Returns the plan for the build that gets `entities` of `catalog`; `None` if this node is in no stage.
    pub(in crate::node) fn plan(&self, catalog: &Catalog, entities: &EntitiesInForce) -> Option<CandidatePlan> {
        let stage = self.runner.wanted(catalog)?;
        let ordinary = match entities {
            EntitiesInForce::All(_) => None,
            EntitiesInForce::Changes(changes) => Some(changes.clone()),
        };
        Some(CandidatePlan { stage, changes: self.checked_changes(catalog, stage), ordinary })
    }

    /// Returns the snapshot to publish in place of `old`, which `live` has just built. May wait for the disk.
    pub(in crate::node) fn add(&self, plan: Option<CandidatePlan>, live: &SnapshotBuilder, old: Snapshot) -> Snapshot {
        let mut kept = self.builder.locked();
        let earlier = kept.take();
        let Some(CandidatePlan { stage, changes, ordinary }) = plan else {
            self.runner.publish(None, None);
            return old;
        };
        // If the changes end the process, its successor finds that in the file.
        self.runner.save();
        let build = || {
            let (mut builder, ordinary) = match (changes?, earlier.filter(|it| it.0 == stage.rollout).zip(ordinary)) {
                (_, Some(((_, builder), ordinary))) => (builder, ordinary),
                (changes, None) => (CandidateBuilder::new(live, changes), Vec::new()),
            };
            let (new, errors) = builder.update(live, ordinary, old.revision);
            *kept = Some((stage.rollout, builder));
            errors.first().map_or(Ok(new), |error| Err(format!("{} {}: {}", error.kind, error.id, error.reason)))
        };
        let built = catch_unwind(AssertUnwindSafe(build)).unwrap_or_else(|_| Err("their build panicked".to_owned()));
        match (
            self.runner
                .publish(Some((stage, built.as_ref().err().cloned())), built.as_ref().ok().map(|new| [&old, new])),
            built,
        ) {
            (Some(trial), Ok(new)) => old.with_trial(new, trial, stage.percent),
            _ => old,
        }
    }

    /// Returns the builder that applies revocations to the last snapshot with changes.
    pub(in crate::node) fn revocations(&self) -> Option<RevocationBuilder> {
        self.builder.locked().as_ref().map(|(_, builder)| builder.revocations())
    }

    /// Returns the changes of a stage, and passes their plan to the runner.
    fn checked_changes(&self, catalog: &Catalog, stage: ServedStage) -> Result<Vec<Change>, String> {
        let mut draft = Draft::new(catalog, unix_s());
        if changes::digest(&draft, stage.rollout) != stage.changes {
            return Err("it has other changes than the rollout was started with".to_owned());
        }
        let edits = changes::edits(&draft, stage.rollout)?;
        self.runner.prepare(&draft, stage.rollout, &edits);
        changes::apply(&mut draft, &edits)?;
        Ok(changes::states(edits))
    }
}
