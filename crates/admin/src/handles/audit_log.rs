//! The last changes that this node received through the Admin API. Each one is also a line of the error log.

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use tidegate_core::traffic::redaction::REDACTED;
use uuid::Uuid;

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
    /// Id of the entity, or its name if the response did not contain the id. For usage, the client.
    pub id: Option<String>,
    /// The members of the request's body. Those of `config` have it as a prefix.
    pub fields: Vec<String>,
    /// The revision that contains the change: `EPOCH.NUMBER`.
    pub revision: Option<String>,
}

/// An entry as nodes and clients get it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AuditRow {
    #[serde(flatten)]
    pub entry: AuditEntry,
    /// As in the history; `None` from a node of an earlier release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
}

/// The last changes that this node received.
#[derive(Debug, Default)]
pub struct AuditLog(Mutex<VecDeque<(AuditRow, NamedCustomer)>>);

/// The customer of whom an entry may have a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NamedCustomer {
    Nobody,
    Known(Uuid),
    /// No entity had the name, as in a repeated deletion. Any erasure removes it.
    Unknown,
}

/// An extension of a response: whose usage the request has changed.
#[derive(Clone)]
pub(crate) enum AuditedClient {
    Customers(Vec<Uuid>),
    /// The attribute and its value, such as `ip 192.0.2.1`.
    Other(String),
}

impl AuditEntry {
    /// Puts `customer` in place of the consumer's name, and redacts the names of its credentials.
    fn erase_names(&mut self, customer: &str) {
        let replaced = |collection: &str, key: &str| match collection {
            _ if key.is_empty() || key.parse::<Uuid>().is_ok() => key.to_owned(),
            "consumers" => customer.to_owned(),
            "consumer_groups" | "usage" => key.to_owned(),
            _ => REDACTED.to_owned(),
        };

        let mut segments: Vec<_> = self.path.split('/').skip(1).map(str::to_owned).collect();
        for [collection, key] in segments.as_chunks_mut().0 {
            *key = replaced(collection, key);
        }
        self.path = format!("/{}", segments.join("/"));
        self.id = self.id.as_ref().map(|key| replaced(self.kind.as_deref().unwrap_or_default(), key));
    }
}

impl AuditLog {
    /// Removes the names of these customers from the entries.
    pub fn erase_names(&self, customers: &BTreeSet<Uuid>) {
        for (AuditRow { entry, .. }, named) in self.entries().iter_mut() {
            match named {
                NamedCustomer::Known(id) if customers.contains(id) => entry.erase_names(&id.to_string()),
                NamedCustomer::Unknown => entry.erase_names(REDACTED),
                NamedCustomer::Known(_) | NamedCustomer::Nobody => {}
            }
        }
    }

    /// Adds an entry and logs it.
    pub(crate) fn add(&self, entry: AuditEntry, actor: &str, named: NamedCustomer) {
        tracing::info!(
            client = entry.client.map(tracing::field::display),
            method = entry.method,
            path = entry.path,
            kind = entry.kind,
            id = entry.id,
            fields = entry.fields.join(","),
            revision = entry.revision,
            actor,
            "configuration changed"
        );
        let mut entries = self.entries();
        if entries.len() >= ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back((AuditRow { entry, actor: Some(actor.to_owned()) }, named));
    }

    /// Returns all entries, oldest first.
    pub(crate) fn all(&self) -> Vec<AuditRow> {
        self.entries().iter().map(|(row, _)| row.clone()).collect()
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<(AuditRow, NamedCustomer)>> {
        self.0.locked()
    }
}
