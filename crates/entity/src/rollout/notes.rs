//! The plan and the evidence of a rollout. They are stored like its events, but its state does not depend on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_proto::trial::{PlannedChange, TrialEvidence};
use uuid::{Uuid, Version};

use crate::catalog::draft::Draft;
use crate::kind::Kind;
use crate::rollout::records::{EventRecord, PARENT, RolloutReference, part_id, remove, write};
use crate::stored::Entity;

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

/// The sum of the notes of one rollout.
#[derive(Default)]
#[non_exhaustive]
pub struct RolloutNotes {
    /// `None` for a draft, and for a rollout that an older version has started.
    pub plan: Option<Vec<PlannedChange>>,
    /// By node id.
    pub stopped: BTreeMap<String, TrialEvidence>,
    pub judged: Option<TrialEvidence>,
}

impl RolloutNote {
    pub fn record(&self, draft: &mut Draft<'_>, rollout: Uuid) {
        let slot = match self {
            Self::Planned { .. } => "planned".to_owned(),
            Self::Stopped { node, .. } => format!("stopped-{node}"),
            Self::Judged { .. } => "judged".to_owned(),
        };
        if let Self::Judged { .. } = self {
            for (record, _) in read(draft, rollout).iter().filter(|(_, note)| matches!(note, Self::Stopped { .. })) {
                remove(draft, Kind::ROLLOUT_EVENTS, record.id());
            }
        }

        let id = uuid::Builder::from_custom_bytes(part_id(rollout, &slot).into_bytes()).into_uuid();
        let event = serde_json::to_string(self).unwrap_or_default();
        write(draft, Kind::ROLLOUT_EVENTS, &EventRecord { id, rollout: RolloutReference { id: rollout }, event });
    }
}

impl RolloutNotes {
    pub fn of(draft: &Draft<'_>, rollout: Uuid) -> Self {
        let mut notes = Self::default();
        for (_, note) in read(draft, rollout) {
            match note {
                RolloutNote::Planned { changes } => notes.plan = Some(changes),
                RolloutNote::Stopped { node, evidence } => drop(notes.stopped.insert(node, evidence)),
                RolloutNote::Judged { evidence } => notes.judged = Some(evidence),
            }
        }
        notes
    }
}

/// Whether an entity of `rollout_events` is a note. The version of its id shows that without reading it.
pub(super) fn is_note(record: &Entity) -> bool {
    record.id().get_version() == Some(Version::Custom)
}

fn read(draft: &Draft<'_>, rollout: Uuid) -> Vec<(Arc<Entity>, RolloutNote)> {
    let with_note = |record: Arc<Entity>| {
        let note = serde_json::from_str(&record.read::<EventRecord>().ok()?.event).ok()?;
        Some((record, note))
    };
    let records = draft.children(Kind::ROLLOUT_EVENTS, PARENT, rollout);
    records.into_iter().filter(|record| is_note(record)).filter_map(with_note).collect()
}
