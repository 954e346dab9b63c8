//! What is known about a rollout beside its state. Notes are stored among its events, where older versions skip them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidegate_proto::trial::{PlannedChange, TrialEvidence};
use uuid::{Uuid, Version};

use crate::catalog::draft::Draft;
use crate::kind::Kind;
use crate::rollout::records::{EventRecord, PARENT, RolloutReference, part_id, remove, write};
use crate::stored::Entity;

/// The slot with the role and the scope of the token that has created a rollout. The token may end before its rollout.
pub const TEAM: &str = "team";
/// The slot with the `StartingDatabase`.
pub const DATABASE: &str = "database";

/// The PostgreSQL database in which a rollout was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartingDatabase {
    pub epoch: u64,
    /// A number that no copy of the database has. A restart of the server changes it, too.
    pub instance: Option<u64>,
}

/// The notes about the stages.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum RolloutNote {
    /// What the stages have to show.
    Planned { changes: Vec<PlannedChange> },
    /// What a node had seen when it stopped.
    Stopped { node: String, evidence: TrialEvidence },
    /// What all nodes had seen at the end.
    Judged { evidence: TrialEvidence },
}

/// The sum of these notes of one rollout.
#[derive(Default)]
#[non_exhaustive]
pub struct RolloutNotes {
    /// `None` for a draft, and for a rollout that an older version has started.
    pub plan: Option<Vec<PlannedChange>>,
    /// By node id.
    pub stopped: BTreeMap<String, TrialEvidence>,
    pub judged: Option<TrialEvidence>,
}

impl StartingDatabase {
    pub fn of(draft: &Draft<'_>, instance: Option<u64>) -> Self {
        Self { epoch: draft.beginning().0.epoch, instance }
    }
}

impl RolloutNote {
    pub fn record(&self, draft: &mut Draft<'_>, rollout: Uuid) {
        let slot = match self {
            Self::Planned { .. } => "planned".to_owned(),
            Self::Stopped { node, .. } => format!("stopped-{node}"),
            Self::Judged { .. } => "judged".to_owned(),
        };
        if let Self::Judged { .. } = self {
            for (record, _) in
                about_stages(draft, rollout).iter().filter(|(_, note)| matches!(note, Self::Stopped { .. }))
            {
                remove(draft, Kind::ROLLOUT_EVENTS, record.id());
            }
        }
        store(draft, rollout, &slot, self);
    }
}

impl RolloutNotes {
    pub fn of(draft: &Draft<'_>, rollout: Uuid) -> Self {
        let mut notes = Self::default();
        for (_, note) in about_stages(draft, rollout) {
            match note {
                RolloutNote::Planned { changes } => notes.plan = Some(changes),
                RolloutNote::Stopped { node, evidence } => drop(notes.stopped.insert(node, evidence)),
                RolloutNote::Judged { evidence } => notes.judged = Some(evidence),
            }
        }
        notes
    }
}

pub fn store(draft: &mut Draft<'_>, rollout: Uuid, slot: &str, note: &impl Serialize) {
    let event = serde_json::to_string(note).unwrap_or_default();
    let record = EventRecord { id: note_id(rollout, slot), rollout: RolloutReference { id: rollout }, event };
    write(draft, Kind::ROLLOUT_EVENTS, &record);
}

pub fn read<T: DeserializeOwned>(draft: &Draft<'_>, rollout: Uuid, slot: &str) -> Option<T> {
    let record: EventRecord = draft.get(Kind::ROLLOUT_EVENTS, note_id(rollout, slot))?.read().ok()?;
    serde_json::from_str(&record.event).ok()
}

/// Whether an entity of `rollout_events` is a note. The version of its id shows that without reading it.
pub(super) fn is_note(record: &Entity) -> bool {
    record.id().get_version() == Some(Version::Custom)
}

fn note_id(rollout: Uuid, slot: &str) -> Uuid {
    uuid::Builder::from_custom_bytes(part_id(rollout, slot).into_bytes()).into_uuid()
}

fn about_stages(draft: &Draft<'_>, rollout: Uuid) -> Vec<(Arc<Entity>, RolloutNote)> {
    let with_note = |record: Arc<Entity>| {
        let note = serde_json::from_str(&record.read::<EventRecord>().ok()?.event).ok()?;
        Some((record, note))
    };
    let records = draft.children(Kind::ROLLOUT_EVENTS, PARENT, rollout);
    records.into_iter().filter(|record| is_note(record)).filter_map(with_note).collect()
}
