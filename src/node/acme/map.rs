//! Keeps accounts, challenges and certificates on nodes without a database, whose configuration is replaced as a whole.
//!
//! Each node has all entries in the file `acme.json`. A write is sent to all peers, and nodes fetch what they have
//! missed. The latest write to a key wins. Nothing is deleted; entries expire.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::lock::Lock;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_plugins::security::issuance::AcmeInstance;
use tidegate_plugins::security::issuance::records::challenge_token;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{AcmeQuery, AcmeValue, AcmeValues};
use tidegate_proto::call::topics::ACME;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::watch;
use tokio::time::timeout;
use uuid::Uuid;

use crate::node::maps::driver::{SharedMap, changes_of, connected_peers};
use crate::node::maps::file::{MapFile, StoredMap, load, save};
use crate::node::maps::pacer::{MapPace, Sources};

const FILE_NAME: &str = "acme.json";
/// Maximum number of entries, of which a name has up to three. Further keys are dropped.
const ENTRIES_MAX: usize = 30_000;
/// Time after which a write fails if the disk hangs.
const SAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time for which the answer to a peer waits for the disk; less than the time limit of the call.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Interval of the comparison with one peer.
const REPAIR_INTERVAL: Duration = Duration::from_secs(30);

pub(in crate::node) struct AcmeMap {
    live: Arc<LiveSnapshot>,
    cluster: Arc<dyn Cluster>,
    entries: Mutex<AcmeValues>,
    file: MapFile,
    /// Counts the changes.
    pub(super) version: watch::Sender<u64>,
}

impl AcmeMap {
    pub(in crate::node) fn open(
        prefix: &Path,
        live: &Arc<LiveSnapshot>,
        cluster: &Arc<dyn Cluster>,
        handlers: &mut Handlers,
    ) -> Arc<Self> {
        let map = Arc::new(Self {
            live: live.clone(),
            cluster: cluster.clone(),
            entries: Mutex::default(),
            file: MapFile::new(prefix, FILE_NAME),
            version: watch::Sender::new(0),
        });
        load(&*map);
        handlers.on(ACME, &map, Self::answer);
        map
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
    pub(super) async fn write(self: &Arc<Self>, written: Vec<(String, String, Option<i64>)>) -> io::Result<()> {
        let stamped = |(key, value, expires_at): (String, String, Option<i64>)| {
            let after_ms = self.entries.locked().get(&key).map_or(0, |entry| entry.written_ms.saturating_add(1));
            (key, AcmeValue { written_ms: unix_ms().max(after_ms), value, expires_at })
        };
        let entries: AcmeValues = written.into_iter().map(stamped).collect();
        self.merge(entries.clone());

        timeout(SAVE_TIMEOUT, save(self.clone())).await??;
        self.cluster.call_all(ACME, &AcmeQuery { entries, digest: None }).await;
        Ok(())
    }

    /// Fetches the entries of all peers that have other ones.
    pub(super) async fn pull_all(&self) {
        for (_, entries) in self.cluster.call_all(ACME, &self.comparison()).await {
            self.merge(entries.unwrap_or_default());
        }
    }

    /// Gives the plugin the answers to the current challenges.
    pub(super) fn offer_challenges(&self) {
        let Some(instance) = instance(&self.live) else { return };
        let entries = self.entries.locked();
        let now_s = unix_s();
        let current = entries.iter().filter(|(_, entry)| is_current(entry, now_s));
        let answers =
            current.filter_map(|(key, entry)| Some((challenge_token(key)?.to_owned(), entry.value.clone().into())));
        instance.set_challenges(answers.collect());
    }

    /// Stores the entries of a peer, and returns the own ones if it lacks them.
    async fn answer(self: Arc<Self>, query: AcmeQuery) -> Result<AcmeValues, CallError> {
        if self.merge(query.entries) {
            let _ = timeout(ANSWER_WAIT, save(self.clone())).await;
        }

        let own = query.digest.map(|known| (known, self.current())).filter(|(known, own)| *known != digest(own));
        Ok(own.map(|(_, own)| own).unwrap_or_default())
    }

    fn comparison(&self) -> AcmeQuery {
        AcmeQuery { digest: Some(digest(&self.current())), ..AcmeQuery::default() }
    }

    fn current(&self) -> AcmeValues {
        let mut entries = self.entries.locked();
        let now_s = unix_s();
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
}

impl StoredMap for AcmeMap {
    fn file(&self) -> &MapFile {
        &self.file
    }

    fn version(&self) -> u64 {
        *self.version.borrow()
    }

    fn decode(&self, content: &[u8]) -> bool {
        let Ok(entries) = serde_json::from_slice(content) else { return false };
        self.merge(entries);
        true
    }

    fn encode(&self, file: &mut dyn Write) -> io::Result<()> {
        Ok(serde_json::to_writer(file, &self.current())?)
    }
}

#[async_trait]
impl SharedMap for AcmeMap {
    fn pace(&self) -> MapPace {
        MapPace { tick: REPAIR_INTERVAL, ..MapPace::DEFAULT }
    }

    fn changes(&self) -> BoxStream<'_, ()> {
        changes_of(self.version.subscribe())
    }

    fn sources(&self) -> Sources {
        connected_peers(&*self.cluster)
    }

    async fn pull(&self, peer: &str) -> bool {
        match self.cluster.call(ACME, peer, &self.comparison()).await {
            Ok(entries) => {
                self.merge(entries);
                true
            }
            Err(error) => error == CallError::Unknown,
        }
    }

    async fn repair(&self, peer: Option<&str>) {
        if let Some(peer) = peer.filter(|_| instance(&self.live).is_some()) {
            self.pull(peer).await;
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
        let stored = r#"{"a":{"written_ms":2,"value":"stored","expires_at":null},
            "b":{"written_ms":2,"value":"expired","expires_at":9}}"#;
        let mut entries: AcmeValues = serde_json::from_str(stored).unwrap();
        assert_eq!(["a", "b"].map(|key| is_current(&entries[key], 9)), [true, false]);

        for (written_ms, value, expected) in [(1, "z", "stored"), (2, "stored", "stored"), (3, "new", "new")] {
            let entry = AcmeValue { written_ms, value: value.to_owned(), expires_at: None };
            assert_eq!(merge(&mut entries, AcmeValues::from([("a".to_owned(), entry)])), written_ms == 3);
            assert_eq!(entries["a"].value, expected);
        }
    }
}
