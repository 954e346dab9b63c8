//! Finds out who has last written a service or one of its routes.

use std::cell::LazyCell;

use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::history::format::{self, HistoryEntry, StoredHistory};
use crate::history::lines::ChangeLine;
use crate::kind::Kind;
use crate::validate::foreign_id;

/// Number of the newest entries that are searched.
const ENTRIES_MAX: usize = 1_000;

#[derive(Debug, PartialEq, Eq)]
pub enum LastWriter {
    Actor(String),
    /// The transaction or the rollout of the draft creates the service.
    Draft,
    Unknown,
}

pub fn of_service(draft: &Draft<'_>, service: Uuid) -> LastWriter {
    let history = LazyCell::new(|| StoredHistory::of(draft));
    let id = service.to_string();
    let concerns = |line: ChangeLine<'_>| match line.states() {
        Some((kind, ..)) if kind == Kind::SERVICES => line.id == service,
        Some((kind, Some(before), _)) if kind == Kind::ROUTES => {
            before.get("service").and_then(foreign_id) == Some(service)
        }
        _ => false,
    };
    let writes = |entry: &HistoryEntry| {
        let has_line =
            |chunk: &str| chunk.lines().filter(|it| it.contains(&id)).filter_map(ChangeLine::parse).any(concerns);
        history.chunks(entry).flatten().any(|chunk| has_line(&chunk))
    };

    let newest = draft.peek_all(Kind::HISTORY_ENTRIES).rev().take(ENTRIES_MAX);
    let candidates = newest.filter(|entry| format::may_contain(entry, &id));
    match candidates.filter_map(|entry| entry.read().ok()).find(writes) {
        Some(entry) => entry.actor.map_or(LastWriter::Unknown, LastWriter::Actor),
        None if draft.is_committed(Kind::SERVICES, service) => LastWriter::Unknown,
        None => LastWriter::Draft,
    }
}
