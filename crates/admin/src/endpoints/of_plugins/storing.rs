//! Stores an entity from which the other nodes learn what this one has done.

use tidegate_entity::write::{Intent, prepare};
use tidegate_entity::{Doc, Kind};
use tidegate_store::StoreError;
use tidegate_store::ledger::WriteError;

use crate::handles::AdminHandles;

/// Does nothing with a read-only store, which no other node shares.
pub(super) async fn announce(handles: &AdminHandles, kind: Kind, doc: Doc, now_s: i64) -> Result<(), WriteError> {
    let written = handles.ledger.write_from_anywhere(now_s, |draft| {
        let checked = prepare(kind, doc.clone(), Intent::Insert, draft, &handles.plugins, now_s)?;
        draft.insert(checked).map(drop)
    });
    match written.await {
        Ok(_) | Err(WriteError::Store(StoreError::ReadOnly)) => Ok(()),
        Err(error) => Err(error),
    }
}
