//! The last changes that this node received through the Admin API. Each one is also a line of the error log.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;

/// Number of entries that a node keeps.
const ENTRIES_MAX: usize = 1_000;

/// A change through the Admin API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// Unix time in milliseconds.
    pub time_ms: u64,
    /// The node that received the request.
    pub node: String,
    /// The client's address; `None` if it is unknown.
    pub client: Option<IpAddr>,
    pub method: String,
    pub path: String,
    /// The kind of the entity, such as `routes`; `None` for other changes.
    pub kind: Option<String>,
    /// Id of the entity, or its name if the response did not contain the id.
    pub id: Option<String>,
    /// The members of the request's body. Those of `config` have it as a prefix.
    pub fields: Vec<String>,
    /// The revision that contains the change: `EPOCH.NUMBER`.
    pub revision: Option<String>,
}

/// The last changes that this node received.
#[derive(Debug, Default)]
pub struct AuditLog(Mutex<VecDeque<AuditEntry>>);

impl AuditLog {
    /// Adds an entry and logs it.
    pub(crate) fn add(&self, entry: AuditEntry) {
        tracing::info!(
            client = entry.client.map(tracing::field::display),
            method = entry.method,
            path = entry.path,
            kind = entry.kind,
            id = entry.id,
            fields = entry.fields.join(","),
            revision = entry.revision,
            "configuration changed"
        );
        let mut entries = self.entries();
        if entries.len() >= ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back(entry);
    }

    /// Returns all entries, oldest first.
    pub(crate) fn all(&self) -> Vec<AuditEntry> {
        self.entries().iter().cloned().collect()
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<AuditEntry>> {
        self.0.locked()
    }
}
