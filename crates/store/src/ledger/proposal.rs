//! The messages of forwarded writes, as specified in `proto/README.md`, and how a write becomes one.

use serde::{Deserialize, Serialize};
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::lookup::Lookup;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::{Change, Kind};
use uuid::Uuid;

use crate::ledger::decision::{Decision, Premises};
use crate::ledger::spans;

/// A write with more lookups than this is not proposed: it would not fit into a frame.
const LOOKUPS_MAX: usize = 4_096;

/// What a node asks of a peer that is near the database.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// Id of the asking node.
    pub from: String,
    /// Id of the write. Each attempt has another one.
    pub id: Uuid,
    /// `None`: settle the write (`Store::settle`).
    pub proposal: Option<Proposal>,
}

/// Changes, and the conditions under which they are right.
#[derive(Debug, Serialize, Deserialize)]
pub struct Proposal {
    /// Each lookup with its outcome. A hash is sent as a UUID, because JSON has no numbers of its size.
    lookups: Vec<(Lookup, Uuid)>,
    /// Kind, id and document; no document for a deletion.
    changes: Vec<(String, Uuid, Option<String>)>,
}

/// The peer's answer. Revisions are pairs of epoch and number.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// This revision contains the write.
    Committed(u64, u64),
    /// A lookup has another outcome in this revision. Nothing was written.
    Outdated(u64, u64),
    /// Nothing was written, for this reason.
    NotWritten(String),
    /// The peer does not know whether the write was committed.
    Unknown,
}

impl Proposal {
    /// Returns `None` if the write is too large. A rejection is proposed too, without changes: it may rest on an old
    /// catalog.
    pub(super) fn of<T>(decision: &Decision<T>) -> Option<Self> {
        let Premises { lookups, outcomes, .. } = &decision.premises;
        if lookups.len() > LOOKUPS_MAX {
            return None;
        }
        let outcomes = outcomes.iter().copied().map(Uuid::from_u128);
        let encode =
            |change: &Change| (change.kind.name.to_owned(), change.id, change.entity.as_ref().map(|it| it.text()));
        Some(Self {
            lookups: lookups.iter().cloned().zip(outcomes).collect(),
            changes: decision.changes.iter().map(encode).collect(),
        })
    }

    /// Returns the work of `changes`, as for `run_sized`.
    pub(super) fn weight(&self) -> usize {
        self.changes.iter().map(|(.., text)| spans::weight(text.as_deref())).sum()
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Whether all lookups have the outcomes that the write was decided on.
    pub fn holds_in(&self, draft: &Draft<'_>) -> bool {
        self.lookups.iter().all(|(lookup, outcome)| draft.outcome(lookup) == outcome.as_u128())
    }

    /// Returns the changes. `None` if this version does not know a kind, or if a document is not valid for `plugins`.
    pub fn changes(&self, plugins: Option<&Plugins>) -> Option<Vec<Change>> {
        let decode = |(name, id, text): &(String, Uuid, Option<String>)| {
            let kind = Kind::named_or_record(name)?;
            let Some(text) = text else { return Some(Change { kind, id: *id, entity: None }) };
            let change = spans::decode_entity(name, *id, text)?;
            let entity = change.entity.as_ref()?;
            plugins.is_none_or(|plugins| spans::check_of_peer(entity, plugins).is_ok()).then_some(change)
        };
        self.changes.iter().map(decode).collect()
    }
}
