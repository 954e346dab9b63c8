//! The audit log: who changed what through the Admin API. `GET /audit` shows the last changes of all nodes, and each one
//! is a line of the error log.
//!
//! Entries have the names of the fields in the request, but no values, because some are secrets. An entity that is
//! addressed by its secret appears by its id. Requests that failed have no entry.
//!
//! A request to `/batch` or `/config` has one entry, which does not list the entities. The entries are in memory,
//! so a restart of the node removes them; the log keeps them.

use std::net::IpAddr;

use http::Method;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{DRY_RUN, REVISION, Reply, ReplyResult};
use tidegate_admin_http::typed;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::order::Order;
use tidegate_core::traffic::redaction::{ADDRESSED_BY_SECRET, admin_path};
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use uuid::Uuid;

use crate::answers::shared::{ClusterRows, EntityId};
use crate::caller::Caller;
use crate::entities::address::EntityAddress;
use crate::handles::audit_log::{AuditEntry, AuditRow, AuditedClient, NamedCustomer};
use crate::handles::node_queries::AUDIT;
use crate::handles::{AdminHandles, node_answers};
use crate::paths::AdminEndpoint;

/// Maximum number of characters of a path or a name in an entry.
const TEXT_LEN_MAX: usize = 200;

/// What a request changes, without secrets.
pub(crate) struct AuditSubject {
    path: String,
    kind: Option<Kind>,
    /// The name or id of the entity, if the path has one.
    key: Option<String>,
    named: NamedCustomer,
}

impl AuditSubject {
    /// To be called before the request is executed, which may delete the entity.
    pub(crate) fn of(handles: &AdminHandles, path: &str, endpoint: Option<&AdminEndpoint<'_>>) -> Self {
        let (kind, mut key) = endpoint.and_then(entity_of).map_or((None, None), |(kind, key)| (Some(kind), key));
        if let Some(kind) = kind.filter(|kind| ADDRESSED_BY_SECRET.contains(kind)) {
            let address = key.and_then(|key| EntityAddress::parse(kind, &key).ok());
            let entity = handles.ledger.read(|catalog| address?.find(kind, &Draft::new(catalog, unix_s())));
            key = entity.map(|entity| entity.id().to_string());
        }
        let path = admin_path(path, |kind, id| handles.has_entity(kind, id));
        Self { named: named_customer(handles, &path), path, kind, key }
    }

    /// Adds a request to the log if it has succeeded. An erasure has an entry for each customer.
    pub(crate) fn record(
        self,
        handles: &AdminHandles,
        caller: &Caller,
        method: &Method,
        fields: Vec<String>,
        reply: &Reply,
    ) {
        // The request may have created the entity.
        let named = if self.named == NamedCustomer::Unknown { named_customer(handles, &self.path) } else { self.named };
        let add = |entry| handles.queries.audit.add(entry, caller.identity.name(), named);
        let Some(entry) = entry((&handles.queries.node_id, caller.client, unix_ms()), method, self, fields, reply)
        else {
            return;
        };

        match reply.extensions().get() {
            None => add(entry),
            Some(AuditedClient::Other(client)) => add(AuditEntry { id: Some(shortened(client)), ..entry }),
            Some(AuditedClient::Customers(ids)) => {
                for id in ids {
                    let kind = Some(Kind::CONSUMERS.to_string());
                    add(AuditEntry { kind, id: Some(id.to_string()), ..entry.clone() });
                }
            }
        }
    }
}

/// Returns the consumer that a path names, or else the owner of the credential or plugin that it names.
fn named_customer(handles: &AdminHandles, path: &str) -> NamedCustomer {
    let segments: Vec<_> = path.split('/').skip(1).collect();
    let kinds = Kind::all().iter().filter(|kind| **kind == Kind::CONSUMERS || kind.field("consumer").is_some());
    let addressed = segments.as_chunks().0.iter().find_map(|[collection, key]| {
        Some((*kinds.clone().find(|kind| kind.path == Some(*collection))?, percent_decode_str(key).decode_utf8_lossy()))
    });
    let Some((kind, key)) = addressed else { return NamedCustomer::Nobody };

    let address = EntityAddress::parse(kind, &key).ok();
    match handles.ledger.read(|catalog| address?.find(kind, &Draft::new(catalog, unix_s()))) {
        None => NamedCustomer::Unknown,
        Some(consumer) if kind == Kind::CONSUMERS => NamedCustomer::Known(consumer.id()),
        Some(entity) => {
            let owner = entity.indexed_members().get("consumer").and_then(EntityId::of);
            owner.map_or(NamedCustomer::Nobody, |owner| NamedCustomer::Known(owner.id))
        }
    }
}

/// Returns the entry for a successful request; `None` if the request failed.
fn entry(
    (node, client, time_ms): (&str, Option<IpAddr>, u64),
    method: &Method,
    AuditSubject { path, kind, key, .. }: AuditSubject,
    fields: Vec<String>,
    reply: &Reply,
) -> Option<AuditEntry> {
    #[derive(Deserialize)]
    struct WithId {
        id: Option<String>,
    }
    if !reply.status().is_success() || reply.headers().contains_key(DRY_RUN) {
        return None;
    }
    let shown = kind.and_then(|_| serde_json::from_slice::<WithId>(reply.body()).ok()?.id);
    Some(AuditEntry {
        time_ms,
        node: node.to_owned(),
        client,
        method: method.to_string(),
        path: shortened(&path),
        kind: kind.map(|kind| kind.to_string()),
        id: shown.or(key).map(|id| shortened(&id)),
        fields,
        revision: reply.headers().get(REVISION).and_then(|value| value.to_str().ok()).map(str::to_owned),
    })
}

/// Returns the beginning of a text from a request. Without a bound, the entries would not fit into the answers to peers.
fn shortened(text: &str) -> String {
    text.chars().take(TEXT_LEN_MAX).collect()
}

/// Returns the kind of the entity that an endpoint writes, and its key in the path.
fn entity_of(endpoint: &AdminEndpoint<'_>) -> Option<(Kind, Option<String>)> {
    match endpoint {
        AdminEndpoint::Collection(kind) => Some((*kind, None)),
        AdminEndpoint::Single(kind, key) => Some((*kind, Some(key.to_string()))),
        AdminEndpoint::Children(nested) => Some((nested.child, None)),
        AdminEndpoint::Child(nested, key) => Some((nested.child, Some(key.to_string()))),
        AdminEndpoint::Parent { parent, .. } => Some((*parent, None)),
        AdminEndpoint::Extra(..) => None,
    }
}

/// `GET /audit`: the last `size` changes of all nodes, newest first.
pub(crate) async fn show(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let size = query.size()?;
    let (answers, missing) = node_answers::collect(handles, AUDIT, (), handles.queries.audit.all()).await;
    let mut rows: Vec<AuditRow> = answers.into_iter().flat_map(|answer| answer.response).rev().collect();
    rows.order_by(|a, b| (b.entry.time_ms, &b.entry.node).cmp(&(a.entry.time_ms, &a.entry.node)));
    rows.truncate(size);
    for row in &mut rows {
        redact_received(&mut row.entry);
    }
    Ok(typed::ok(ClusterRows { data: rows, missing }))
}

/// Removes the secrets from an entry. Nodes of earlier versions record paths as they were sent.
fn redact_received(entry: &mut AuditEntry) {
    entry.path = admin_path(&entry.path, |_, _| true);
    if entry.kind.as_deref().and_then(Kind::named).is_some_and(|kind| ADDRESSED_BY_SECRET.contains(&kind)) {
        entry.id.take_if(|id| id.parse::<Uuid>().is_err());
    }
}

#[test]
fn entries_of_earlier_versions_lose_their_secrets() {
    let kind = Some("keyauth_credentials".to_owned());
    let id = Some("hunter2".to_owned());
    let node = String::new();
    let method = "DELETE".to_owned();
    let path = "/key-auths/hunter2".to_owned();
    let mut entry =
        AuditEntry { time_ms: 0, node, client: None, method, path, kind, id, fields: Vec::new(), revision: None };
    redact_received(&mut entry);
    assert_eq!((entry.path.as_str(), entry.id), ("/key-auths/REDACTED", None));
}
