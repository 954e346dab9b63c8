//! Builds the second snapshot of a rollout: the configuration with its changes.
//!
//! The builder is a copy of the one for the live configuration, so both snapshots share all that the rollout does not
//! change. Nothing that the live snapshot uses is modified: a changed plugin instance inherits no state, and a changed
//! upstream gets a pool of its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::{Change, Kind};
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::build::SnapshotBuilder;
use crate::build::revocations::RevocationBuilder;
use crate::compiled::{BuildError, Snapshot};

/// Follows the live configuration, with the changes of a rollout on top.
pub struct CandidateBuilder {
    builder: SnapshotBuilder,
    /// The entities that the rollout changes.
    changed: BTreeSet<(Kind, Uuid)>,
    /// The changes, until the first build.
    unbuilt: Vec<Change>,
}

impl CandidateBuilder {
    /// `live` has built the live configuration.
    pub fn new(live: &SnapshotBuilder, changes: Vec<Change>) -> Self {
        let mut builder = live.clone();
        builder.plugins.ignore_previous_versions();
        Self { builder, changed: changes.iter().map(|change| (change.kind, change.id)).collect(), unbuilt: changes }
    }

    /// Returns the builder that applies revocations to the latest snapshot.
    pub fn revocations(&self) -> RevocationBuilder {
        RevocationBuilder::new(&self.builder)
    }

    /// Builds the snapshot after `live` has built one with `changes`. Returns it with the errors of the rollout's entities.
    pub fn update(
        &mut self,
        live: &SnapshotBuilder,
        mut changes: Vec<Change>,
        revision: Revision,
    ) -> (Snapshot, Vec<BuildError>) {
        changes.retain(|change| !self.changed.contains(&(change.kind, change.id)));
        changes.extend(std::mem::take(&mut self.unbuilt));
        self.builder.live_groups = Some(Arc::clone(&live.target_groups));
        let (snapshot, mut errors) = self.builder.update(EntitiesInForce::Changes(changes), revision);
        errors.retain(|error| self.changed.contains(&(error.kind, error.id)));
        (snapshot, errors)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tidegate_entity::Entity;

    use super::*;

    fn change(kind: Kind, number: u128, mut doc: Value) -> Change {
        let id = Uuid::from_u128(number);
        doc["id"] = json!(id);
        Change { kind, id, entity: Entity::from_doc(kind, doc.as_object().unwrap()).map(Arc::new) }
    }

    fn target(number: u128, upstream: u128, port: u16) -> Change {
        let doc = json!({"upstream": {"id": Uuid::from_u128(upstream)}, "target": format!("127.0.0.1:{port}")});
        change(Kind::TARGETS, number, doc)
    }

    #[test]
    fn the_candidate_follows_ordinary_changes_and_modifies_no_live_upstream() {
        let (mut live, revision) = (SnapshotBuilder::default(), Revision::default());
        let upstream = |number, name| change(Kind::UPSTREAMS, number, json!({"name": name}));
        let ann = change(Kind::CONSUMERS, 5, json!({"username": "ann"}));
        let first = vec![upstream(1, "a"), upstream(2, "b"), target(3, 1, 81), target(4, 2, 82), ann.clone()];
        live.update(EntitiesInForce::Changes(first), revision);
        let mut candidate = CandidateBuilder::new(&live, vec![target(3, 1, 91)]);
        let group = |snapshot: &Snapshot, number| snapshot.upstreams.get(Uuid::from_u128(number)).unwrap().clone();
        let ports = |snapshot: &Snapshot, number| {
            group(snapshot, number).pool.current().addresses.iter().map(|it| it.socket.port()).collect::<Vec<_>>()
        };
        let (new, errors) = candidate.update(&live, Vec::new(), revision);
        assert!(errors.is_empty() && new.directory.consumer("ann").is_some(), "{errors:?}");

        let later = vec![target(6, 1, 83), target(7, 2, 84), Change { entity: None, ..ann }];
        let (old, _) = live.update(EntitiesInForce::Changes(later.clone()), revision);
        let (new, _) = candidate.update(&live, later, revision);
        assert_eq!([ports(&old, 1), ports(&new, 1), ports(&new, 2)], [[81, 83], [91, 83], [82, 84]]);
        assert!(Arc::ptr_eq(&group(&old, 2), &group(&new, 2)) && new.directory.consumer("ann").is_none());
    }
}
