//! Facts about a rollout that never change. They are stored among its events, where older versions skip them.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::kind::Kind;
use crate::rollout::records::{EventRecord, RolloutReference, part_id, write};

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

impl StartingDatabase {
    pub fn of(draft: &Draft<'_>, instance: Option<u64>) -> Self {
        Self { epoch: draft.beginning().0.epoch, instance }
    }
}

pub fn store(draft: &mut Draft<'_>, rollout: Uuid, slot: &str, fact: &impl Serialize) {
    let event = serde_json::to_string(fact).unwrap_or_default();
    let record = EventRecord { id: part_id(rollout, slot), rollout: RolloutReference { id: rollout }, event };
    write(draft, Kind::ROLLOUT_EVENTS, &record);
}

pub fn read<T: DeserializeOwned>(draft: &Draft<'_>, rollout: Uuid, slot: &str) -> Option<T> {
    let record: EventRecord = draft.get(Kind::ROLLOUT_EVENTS, part_id(rollout, slot))?.read().ok()?;
    serde_json::from_str(&record.event).ok()
}
