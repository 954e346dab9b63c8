//! The public maps of a `Directory` as views of its rows, for programs that were written against them.
//!
//! Such a map is filled when it is first read, and then has a `Principal` or a `Credential` for each customer. The
//! gateway itself never reads one.

use std::hash::Hash;
use std::sync::Arc;

use tidegate_entity::Kind;
use uuid::Uuid;

use crate::plugin::directory::identities::{Credential, CredentialData, Principal};
use crate::plugin::directory::rows::{CredentialRows, CustomerRows};
use crate::plugin::directory::sharded_map::ShardedMap;

/// Returns the consumers that have a key, by that key.
pub(super) fn consumers<K: Hash + Eq + Clone + 'static>(
    rows: &Arc<CustomerRows>,
    key: fn(&Principal) -> Option<K>,
) -> ShardedMap<K, Arc<Principal>> {
    let rows = Arc::clone(rows);
    ShardedMap::view(move || {
        let all = rows.consumers.by_id.iter().map(Principal::of);
        all.filter_map(|consumer| Some((key(&consumer)?, Arc::new(consumer)))).collect()
    })
}

pub(super) fn credentials_by_key(rows: &Arc<CustomerRows>, kind: Kind) -> ShardedMap<Arc<str>, Arc<Credential>> {
    let rows = Arc::clone(rows);
    ShardedMap::view(move || {
        let all = rows.credentials.iter().filter(|of_kind| of_kind.declared.kind == kind).flat_map(read_all);
        let valid = |key: Arc<str>| rows.credential(kind, &key).map(|credential| (key, credential));
        all.filter_map(|(.., data)| valid(data.lookup_key)).collect()
    })
}

pub(super) fn referenced_credentials(rows: &Arc<CustomerRows>) -> ShardedMap<Uuid, Arc<Credential>> {
    let rows = Arc::clone(rows);
    ShardedMap::view(move || {
        let referenced = rows.credentials.iter().flat_map(read_all).filter(|(.., data)| data.is_referenced);
        referenced.filter_map(|(kind, id, _)| Some((id, rows.credential_by_id(kind, id)?))).collect()
    })
}

fn read_all(of_kind: &CredentialRows) -> impl Iterator<Item = (Kind, Uuid, CredentialData)> {
    let rows = of_kind.rows.by_id.iter();
    rows.filter_map(|row| Some((row.kind(), row.id(), (of_kind.declared.read)(row).ok()?)))
}
