//! Reads and writes the records and certificates of `acme`: as entities, or in the `AcmeMap` if the store accepts no writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_base::clock::unix_s;
use tidegate_cluster::core::view::Cluster;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::sni::Sni;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{Intent, prepare};
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::security::issuance::config::AcmeConfig;
use tidegate_plugins::security::issuance::records::{
    AcmeEntry, NameRecord, OrderFailure, challenge_key, name_key, pause_key,
};
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::{Ledger, WriteError};
use uuid::Uuid;

use crate::node::acme::map::AcmeMap;

/// The tag of the certificates and SNIs that the plugin may replace, as in Kong.
pub(super) const TAG: &str = "managed-by-acme";
/// The start of the key of a certificate in the map; the name follows.
pub(super) const CERTIFICATE_PREFIX: &str = "tidegate:certificate:";

const CHALLENGE_TTL_S: i64 = 600;
/// Time after its last change for which the record of a name is kept, and after its expiry a certificate in the map.
const RECORD_TTL_S: i64 = 90 * 86_400;
/// Time limit for a write to reach all nodes.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(10);

/// A chain and its private key, as PEM.
#[derive(Deserialize, Serialize)]
pub(super) struct PemPair {
    pub cert: String,
    pub key: String,
}

/// A certificate to store with the record of its name.
pub(super) struct NewCertificate<'a> {
    pub name: &'a str,
    pub pair: PemPair,
    pub not_after_s: i64,
}

pub(in crate::node) struct AcmeStore {
    pub ledger: Arc<Ledger>,
    pub live: Arc<LiveSnapshot>,
    pub cluster: Arc<dyn Cluster>,
    pub plugins: Plugins,
    pub map: Option<Arc<AcmeMap>>,
    /// Interval at which nodes that are not peers read the changes in the database.
    pub poll_interval: Option<Duration>,
}

/// The reason why a write has failed.
pub(super) struct NotStored(pub String);

impl AcmeStore {
    pub(super) fn value(&self, key: &str) -> Option<String> {
        match &self.map {
            Some(map) => map.value(key),
            None => {
                let entity = self.ledger.read(|catalog| catalog.by_key(Kind::ACME_STORAGE, "key", key).cloned())?;
                Some(current_entry(&entity)?.value)
            }
        }
    }

    /// Returns all values by their key.
    pub(super) fn values(&self) -> BTreeMap<String, String> {
        if let Some(map) = &self.map {
            return map.values();
        }
        let entities: Vec<_> = self.ledger.read(|catalog| catalog.all(Kind::ACME_STORAGE).cloned().collect());
        entities.iter().filter_map(|entity| current_entry(entity)).map(|entry| (entry.key, entry.value)).collect()
    }

    pub(super) fn record(&self, name: &str, config: &AcmeConfig) -> NameRecord {
        NameRecord::read(self.value(&name_key(name)).as_deref(), config)
    }

    /// Replaces the record of a name by the result of `change`, and stores `certificate` with it. Returns whether
    /// `change` had a result. With PostgreSQL, it sees the latest record of all nodes.
    pub(super) async fn update(
        &self,
        (name, config): (&str, &AcmeConfig),
        certificate: Option<&NewCertificate<'_>>,
        change: impl Fn(NameRecord) -> Option<NameRecord> + Send + Sync,
    ) -> Result<bool, NotStored> {
        let changed = |value: Option<&str>| Some(json!(change(NameRecord::read(value, config))?).to_string());
        self.write(&name_key(name), Some(RECORD_TTL_S), certificate, &changed).await
    }

    /// Stores a value that does not expire.
    pub(super) async fn put(&self, key: &str, value: &str) -> Result<(), NotStored> {
        self.write(key, None, None, &|_| Some(value.to_owned())).await.map(drop)
    }

    /// Stores a failure that holds all names, unless the authority has demanded a longer pause before.
    pub(super) async fn put_pause(&self, config: &AcmeConfig, failure: &OrderFailure) -> Result<(), NotStored> {
        let longer = |stored: Option<&str>| {
            let stored = stored.and_then(|text| serde_json::from_str::<OrderFailure>(text).ok());
            stored.is_none_or(|stored| stored.retry_at <= failure.retry_at).then(|| json!(failure).to_string())
        };
        self.write(&pause_key(config), Some(RECORD_TTL_S), None, &longer).await.map(drop)
    }

    /// Stores the answer to a challenge, and waits until all nodes give it.
    pub(super) async fn put_challenge(&self, token: &str, answer: &str) -> Result<(), NotStored> {
        self.write(&challenge_key(token), Some(CHALLENGE_TTL_S), None, &|_| Some(answer.to_owned())).await?;
        // Nodes that this one has lost or not yet discovered find the write when they poll the database.
        if let Some(interval) = self.poll_interval {
            tokio::time::sleep(interval.min(SPREAD_TIMEOUT) + Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Waits until this node's snapshot has all changes of its catalog.
    pub(super) async fn published(&self) {
        let revision = self.ledger.read(|catalog| catalog.revision());
        let mut publications = self.live.publications();
        let is_published = publications.wait_for(|(published, _)| *published >= revision);
        let _ = tokio::time::timeout(SPREAD_TIMEOUT, is_published).await;
    }

    /// Writes one value, and waits until the alive nodes have it. They have also sent their own writes by then.
    async fn write(
        &self,
        key: &str,
        ttl_s: Option<i64>,
        certificate: Option<&NewCertificate<'_>>,
        change: &(dyn Fn(Option<&str>) -> Option<String> + Send + Sync),
    ) -> Result<bool, NotStored> {
        let now_s = unix_s();
        if let Some(map) = &self.map {
            let Some(value) = change(map.value(key).as_deref()) else { return Ok(false) };
            let mut entries = vec![(key.to_owned(), value, ttl_s.map(|ttl_s| now_s + ttl_s))];
            entries.extend(certificate.map(|NewCertificate { name, pair, not_after_s }| {
                (format!("{CERTIFICATE_PREFIX}{name}"), json!(pair).to_string(), Some(not_after_s + RECORD_TTL_S))
            }));
            return map.write(entries).await.map(|()| true).map_err(|error| NotStored(error.to_string()));
        }
        let written = self.ledger.write_from_anywhere(now_s, |draft| {
            let stored = draft.by_key(Kind::ACME_STORAGE, "key", key);
            let entry = stored.as_deref().and_then(current_entry);
            let Some(value) = change(entry.as_ref().map(|entry| entry.value.as_str())) else { return Ok(false) };
            let id = stored.map_or_else(|| derived_id(Kind::ACME_STORAGE, key), |stored| stored.id());
            self.replace(draft, Kind::ACME_STORAGE, id, json!({"key": key, "value": value, "ttl": ttl_s}))?;
            certificate.map_or(Ok(()), |certificate| self.replace_certificate(draft, certificate)).map(|()| true)
        });
        let (has_changed, _) = written.await.map_err(|error| match error {
            WriteError::Rejected(rejection) => NotStored(rejection.message()),
            WriteError::Store(error) => NotStored(error.to_string()),
        })?;
        if has_changed {
            self.published().await;
            let _ = self.cluster.wait_until_applied(self.ledger.vector(), SPREAD_TIMEOUT).await;
        }
        Ok(has_changed)
    }

    /// Stores a certificate with its SNI, unless the operator has given the name a certificate meanwhile.
    fn replace_certificate(&self, draft: &mut Draft<'_>, new: &NewCertificate<'_>) -> Result<(), Rejection> {
        let sni = draft.by_key(Kind::SNIS, "name", new.name);
        let previous =
            sni.as_ref().and_then(|sni| draft.get(Kind::CERTIFICATES, sni.read::<Sni>().ok()?.certificate.id));
        if previous.as_ref().is_some_and(|previous| !is_managed(previous)) {
            return Ok(());
        }
        // Further names of the previous certificate keep it.
        let replaced = previous.filter(|previous| draft.children(Kind::SNIS, "certificate", previous.id()).len() == 1);
        let id = replaced.as_ref().map_or_else(|| derived_id(Kind::CERTIFICATES, new.name), |replaced| replaced.id());
        let tags = |entity: Option<&Entity>| {
            entity.and_then(|entity| entity.doc().remove("tags")).unwrap_or_else(|| json!([TAG]))
        };
        let certificate = json!({"cert": new.pair.cert, "key": new.pair.key, "tags": tags(replaced.as_deref())});
        self.replace(draft, Kind::CERTIFICATES, id, certificate)?;
        let sni_id = sni.as_ref().map_or_else(|| derived_id(Kind::SNIS, new.name), |sni| sni.id());
        self.replace(
            draft,
            Kind::SNIS,
            sni_id,
            json!({"name": new.name, "certificate": {"id": id}, "tags": tags(sni.as_deref())}),
        )
    }

    fn replace(&self, draft: &mut Draft<'_>, kind: Kind, id: Uuid, doc: Value) -> Result<(), Rejection> {
        let doc = serde_json::from_value(doc).unwrap_or_default();
        let checked = prepare(kind, doc, Intent::Replace { id: Some(id) }, draft, &self.plugins, unix_s())?;
        draft.put(checked).map(drop)
    }
}

/// Whether the plugin may replace a certificate.
pub(super) fn is_managed(certificate: &Entity) -> bool {
    let has_tag = |tags: &Value| tags.as_array().is_some_and(|tags| tags.iter().any(|tag| tag == TAG));
    certificate.contains(TAG) && certificate.doc().get("tags").is_some_and(has_tag)
}

/// Returns the same id on all nodes, so that concurrent writes replace each other.
fn derived_id(kind: Kind, key: &str) -> Uuid {
    Uuid::new_v5(&Uuid::NAMESPACE_URL, format!("acme:{kind}:{key}").as_bytes())
}

fn current_entry(entity: &Entity) -> Option<AcmeEntry> {
    entity.read::<AcmeEntry>().ok().filter(|entry| entry.expires_at.is_none_or(|end_s| end_s > unix_s()))
}
