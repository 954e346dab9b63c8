//! The `configuration_hash` of `GET /status`, on a node without a database.
//!
//! It is equal on nodes that have loaded the same document. A hash of the whole document would let a reader who knows
//! the rest of it test guesses of a secret offline. So readers who may not see all secrets get a hash without them.

use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::Value;
use tidegate_access::secret_fields;
use tidegate_base::lock::Lock;
use tidegate_base::pace;
use tidegate_entity::declare::Auto;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::{Entity, Kind};
use tidegate_proto::Revision;

use crate::background::VIEWS;
use crate::caller::Caller;
use crate::handles::AdminHandles;

/// Whether the reader of a hash may see all secrets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SecretAccess {
    Granted,
    Denied,
}

/// Caches the hash without secrets, with its revision.
#[derive(Clone, Default)]
pub(crate) struct ConfigurationHash(Arc<Mutex<Option<(Revision, u128)>>>);

impl SecretAccess {
    pub(crate) fn of(caller: &Caller) -> Self {
        let sees_all = caller.identity.scope().is_none() && Kind::all().iter().all(|kind| caller.sees_secrets(*kind));
        if sees_all { Self::Granted } else { Self::Denied }
    }
}

impl ConfigurationHash {
    /// Returns 32 hexadecimal digits, all zeros if there are no entities.
    pub(crate) async fn show(&self, handles: &AdminHandles, access: SecretAccess) -> String {
        match handles.ledger.store().source_digest() {
            Some(digest) if access == SecretAccess::Granted => digest.to_string(),
            _ => format!("{:032x}", self.without_secrets(handles).await),
        }
    }

    /// Only the first call for a revision reads the entities, in the background.
    async fn without_secrets(&self, handles: &AdminHandles) -> u128 {
        if let Some(hash) = self.cached(handles) {
            return hash;
        }
        let this = self.clone();
        let handles = handles.clone();
        VIEWS.run(move || this.cached(&handles).unwrap_or_else(|| this.compute(&handles))).await.unwrap_or_default()
    }

    fn cached(&self, handles: &AdminHandles) -> Option<u128> {
        let (revision, hash) = (*self.0.locked())?;
        (revision == handles.ledger.read(|catalog| catalog.revision())).then_some(hash)
    }

    fn compute(&self, handles: &AdminHandles) -> u128 {
        let (entities, revision) = handles.ledger.entities();
        let entities = entities.iter().inspect(|_| pace::yield_point()).filter(|entity| !entity.kind().is_history());
        // A sum does not depend on the order, which follows the ids.
        let hash = entities.map(|entity| hash_of(entity, &handles.plugins)).fold(0, u128::wrapping_add);
        *self.0.locked() = Some((revision, hash));
        hash
    }
}

/// Returns a hash of the parts of an entity that are not secret and do not depend on the time of the load.
fn hash_of(entity: &Entity, plugins: &Plugins) -> u128 {
    let kind = entity.kind();
    // The id of a credential is derived from its key.
    let content = if kind.is_credential() {
        entity.reference("consumer").unwrap_or_default().to_string()
    } else {
        let mut doc = secret_fields::masked(kind, entity.doc(), plugins);
        doc.retain(|name, _| !is_set_by_load(kind, name));
        Value::Object(doc).to_string()
    };

    let hash = digest(&SHA256, format!("{kind} {content}").as_bytes());
    hash.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}

fn is_set_by_load(kind: Kind, name: &str) -> bool {
    name == "ttl" || kind.field(name).and_then(|field| field.auto).is_some_and(|auto| auto != Auto::Uuid)
}
