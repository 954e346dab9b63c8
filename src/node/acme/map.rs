//! Keeps accounts, challenges and certificates on nodes without a database, whose configuration is replaced as a whole.
//!
//! Each node has all entries in the file `acme.json`. A write is sent to all peers, and nodes fetch what they have
//! missed. The latest write to a key wins. Nothing is deleted; entries expire.
//!
//! Credits are replicated in a similar way, but their released bytes and their rule for merging differ.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde_json::json;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::durable_file;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::view::Cluster;
use tidegate_plugins::security::issuance::AcmeInstance;
use tidegate_plugins::security::issuance::records::challenge_token;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{AcmeQuery, AcmeValue, AcmeValues};
use tidegate_proto::call::topics::ACME;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::watch;
use uuid::Uuid;

const FILE: &str = "acme.json";
/// Maximum number of entries, of which a name has up to three. Further keys are dropped.
const ENTRIES_MAX: usize = 30_000;

pub(in crate::node) struct AcmeMap {
    prefix: PathBuf,
    live: Arc<LiveSnapshot>,
    entries: Mutex<AcmeValues>,
    /// Held while the file is written, so that older contents cannot replace newer ones.
    file: Mutex<()>,
    /// Counts the changes.
    pub(super) version: watch::Sender<u64>,
}

impl AcmeMap {
    pub(in crate::node) fn open(prefix: &Path, live: Arc<LiveSnapshot>) -> Arc<Self> {
        let read = std::fs::read(prefix.join(FILE)).and_then(|text| Ok(serde_json::from_slice(&text)?));
        let entries = read.unwrap_or_else(|error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = FILE, "cannot read the certificates of acme: they are obtained again");
            }
            AcmeValues::new()
        });
        let (entries, version) = (Mutex::new(entries), watch::Sender::new(0));
        Arc::new(Self { prefix: prefix.to_owned(), live, entries, file: Mutex::new(()), version })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.locked().is_empty()
    }

    pub(super) fn value(&self, key: &str) -> Option<String> {
        self.entries.locked().get(key).filter(|entry| is_current(entry, unix_s())).map(|entry| entry.value.clone())
    }

    /// Returns all values by their key.
    pub(super) fn values(&self) -> BTreeMap<String, String> {
        self.current().into_iter().map(|(key, entry)| (key, entry.value)).collect()
    }

    /// Stores keys with their values and their expiry, and waits until the peers have them too.
    pub(super) async fn write(
        self: &Arc<Self>,
        written: Vec<(String, String, Option<i64>)>,
        cluster: &dyn Cluster,
    ) -> io::Result<()> {
        let stamped = |(key, value, expires_at): (String, String, Option<i64>)| {
            let after_ms = self.entries.locked().get(&key).map_or(0, |entry| entry.written_ms.saturating_add(1));
            (key, AcmeValue { written_ms: unix_ms().max(after_ms), value, expires_at })
        };
        let entries: AcmeValues = written.into_iter().map(stamped).collect();
        self.merge(entries.clone());
        self.save().await?;
        self.ask(cluster, &AcmeQuery { entries, digest: None }).await;
        Ok(())
    }

    /// Fetches the entries of the peers that have other ones.
    pub(super) async fn fetch(self: &Arc<Self>, cluster: &dyn Cluster) {
        self.ask(cluster, &AcmeQuery { digest: Some(digest(&self.current())), ..AcmeQuery::default() }).await;
    }

    /// Gives the plugin the answers to the current challenges.
    pub(super) fn offer_challenges(&self) {
        let Some(instance) = instance(&self.live) else { return };
        let (entries, now_s) = (self.entries.locked(), unix_s());
        let current = entries.iter().filter(|(_, entry)| is_current(entry, now_s));
        let answers =
            current.filter_map(|(key, entry)| Some((challenge_token(key)?.to_owned(), entry.value.clone().into())));
        instance.set_challenges(answers.collect());
    }

    /// Stores the entries of a peer, and returns the own ones if it lacks them.
    pub(in crate::node) async fn answer(self: Arc<Self>, query: AcmeQuery) -> Result<AcmeValues, CallError> {
        if self.merge(query.entries) {
            self.save_received().await;
        }
        let own = query.digest.map(|known| (known, self.current())).filter(|(known, own)| *known != digest(own));
        Ok(own.map(|(_, own)| own).unwrap_or_default())
    }

    async fn ask(self: &Arc<Self>, cluster: &dyn Cluster, query: &AcmeQuery) {
        let mut has_changed = false;
        for (_, entries) in cluster.call_all(ACME, query).await {
            has_changed |= self.merge(entries.unwrap_or_default());
        }
        if has_changed {
            self.save_received().await;
        }
    }

    fn current(&self) -> AcmeValues {
        let (mut entries, now_s) = (self.entries.locked(), unix_s());
        entries.retain(|_, entry| is_current(entry, now_s));
        entries.clone()
    }

    /// Returns whether an entry has changed.
    fn merge(&self, received: AcmeValues) -> bool {
        let has_changed = merge(&mut self.entries.locked(), received);
        if has_changed {
            self.offer_challenges();
            self.version.send_modify(|version| *version += 1);
        }
        has_changed
    }

    async fn save(self: &Arc<Self>) -> io::Result<()> {
        let map = Arc::clone(self);
        let save = move || {
            let _file = map.file.locked();
            durable_file::replace(&map.prefix.join(FILE), json!(map.current()).to_string().as_bytes())
        };
        tokio::task::spawn_blocking(save).await?
    }

    async fn save_received(self: &Arc<Self>) {
        if let Err(error) = self.save().await {
            tracing::warn!(%error, file = FILE, "cannot save the certificates of acme for the next start");
        }
    }
}

fn is_current(entry: &AcmeValue, now_s: i64) -> bool {
    entry.expires_at.is_none_or(|end_s| end_s > now_s)
}

/// Returns the instance of the plugin in the current snapshot.
pub(super) fn instance(live: &LiveSnapshot) -> Option<Arc<AcmeInstance>> {
    let snapshot = live.load()?;
    let state = snapshot.unmatched.applicable(None).find(|instance| &*instance.name == "acme")?.plugin.state();
    state?.downcast().ok()
}

fn merge(entries: &mut AcmeValues, received: AcmeValues) -> bool {
    let mut has_changed = false;
    for (key, entry) in received {
        if entries.get(&key).map_or(entries.len() < ENTRIES_MAX, |known| *known < entry) {
            entries.insert(key, entry);
            has_changed = true;
        }
    }
    has_changed
}

fn digest(entries: &AcmeValues) -> Uuid {
    let add = |digest, (key, entry): (&String, &AcmeValue)| {
        Uuid::new_v5(&digest, format!("{key} {} {}", entry.written_ms, entry.value).as_bytes())
    };
    entries.iter().fold(Uuid::nil(), add)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_file_is_read_and_the_latest_write_wins() {
        let folder = tempfile::tempdir().unwrap();
        let stored = r#"{"a":{"written_ms":2,"value":"stored","expires_at":null},
            "b":{"written_ms":2,"value":"expired","expires_at":9}}"#;
        std::fs::write(folder.path().join(FILE), stored).unwrap();
        let map = AcmeMap::open(folder.path(), Arc::default());
        assert_eq!(map.values(), BTreeMap::from([("a".to_owned(), "stored".to_owned())]));
        for (written_ms, value, expected) in [(1, "z", "stored"), (2, "stored", "stored"), (3, "new", "new")] {
            let entry = AcmeValue { written_ms, value: value.to_owned(), expires_at: None };
            assert_eq!(map.merge(AcmeValues::from([("a".to_owned(), entry)])), written_ms == 3);
            assert_eq!(map.value("a").unwrap(), expected);
        }
    }
}
