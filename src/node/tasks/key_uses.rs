//! The last uses of API keys as a shared map, of which PostgreSQL has a further copy.
//!
//! A node reports its own uses to all peers, once. It repairs what it has missed by comparing its table with each peer
//! that connects, and regularly with one of them. The nodes that keep connections to the database write all uses to it.
//! The file and the database get only what has changed.

use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::databases::ReadStatus;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_core::traffic::key_uses::{
    KEY_USES, decode_file, encode_file, encode_records, file_len, hour_of, without_torn_record,
};
use tidegate_entity::Kind;
use tidegate_proto::call::messages::{KeyUse, KeyUseQuery};
use tidegate_proto::call::{CallError, topics};
use tidegate_store::ledger::Ledger;
use tokio::time::{Instant, sleep};

use crate::node::maps::driver::{SharedMap, changes_of, connected_peers};
use crate::node::maps::file::{MapFile, StoredMap, load};
use crate::node::maps::pacer::{MapPace, Sources};

const FILE_NAME: &str = "key-uses";
/// Pause after a save, because the smallest one costs a page of the disk.
const SAVE_PAUSE: Duration = Duration::from_secs(5);
/// New uses are collected for a second for each peer that gets them, but at most for this number of seconds.
const REPORT_PAUSE_MAX_S: u64 = 15;
/// Interval of the comparison with one peer.
const REPAIR_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum intervals at which a node reads the database: without peers, and with peers, which report their uses.
const READ_INTERVAL: Duration = Duration::from_secs(60);
const CLUSTER_READ_INTERVAL: Duration = Duration::from_secs(300);
/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Maximum number of uses in one call. A `Query` frame has at most 256 KiB.
const REPORT_LEN_MAX: usize = 10_000;
/// Number of hours for which a use is kept without its key. The key may not have arrived yet, or an import may bring it back.
const ORPHAN_HOURS: u32 = 48;

pub(in crate::node) struct KeyUseMap {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    file: MapFile,
    /// The key uses that this process read from the file before it took over, so that `decode` need not merge them again.
    read_ahead: Mutex<Vec<KeyUse>>,
    /// Whether there are uses that only this node has, so that it has to connect to the database itself.
    has_only_copy: AtomicBool,
    /// The value of `KeyUses::changes` up to which the database has all uses.
    stored_changes: AtomicU64,
    /// Number of the peers at the last report.
    peer_count: AtomicU64,
}

impl KeyUseMap {
    pub(in crate::node) fn open(
        prefix: &Path,
        read_ahead: Vec<KeyUse>,
        ledger: &Arc<Ledger>,
        cluster: &Arc<dyn Cluster>,
        handlers: &mut Handlers,
        supervisor: &Supervisor,
    ) -> Arc<Self> {
        let map = Self {
            ledger: ledger.clone(),
            cluster: cluster.clone(),
            file: MapFile::new(prefix, FILE_NAME),
            read_ahead: Mutex::new(read_ahead),
            has_only_copy: AtomicBool::default(),
            stored_changes: AtomicU64::default(),
            peer_count: AtomicU64::default(),
        };
        load(&map);

        handlers.on_read(topics::KEY_USES, &(), |(), query| match query {
            KeyUseQuery::Report(uses) => {
                KEY_USES.merge(&uses, false, now_s());
                Vec::new()
            }
            KeyUseQuery::Compare(digests) => KEY_USES.differing(&digests),
        });
        let state = (ledger.clone(), cluster.clone());
        supervisor.spawn("stored key uses", state, |(ledger, cluster)| Box::pin(read_database(ledger, &**cluster)));
        Arc::new(map)
    }

    /// Merges the file of a running predecessor and returns its uses, so that `open` has few to add. It only reads.
    pub(in crate::node) fn read_ahead(prefix: &Path) -> Vec<KeyUse> {
        let content = std::fs::read(prefix.join(FILE_NAME)).unwrap_or_default();
        merge_file(&content, &[]).unwrap_or_default()
    }

    /// Writes the uses that the database lacks, if there is one. Returns false after a failure.
    async fn store_unstored(&self) -> bool {
        if self.ledger.store().key_use_table().is_none() {
            return true;
        }
        let changes = KEY_USES.changes();
        let is_stored = store(&self.ledger, &KEY_USES.unstored_since(self.stored_changes.load(Relaxed))).await;
        if is_stored {
            self.stored_changes.store(changes, Relaxed);
        }
        is_stored
    }
}

impl StoredMap for KeyUseMap {
    fn file(&self) -> &MapFile {
        &self.file
    }

    fn version(&self) -> u64 {
        KEY_USES.changes()
    }

    fn decode(&self, content: &[u8]) -> bool {
        let merged = std::mem::take(&mut *self.read_ahead.locked());
        merge_file(content, &merged).is_some()
    }

    fn encode(&self, file: &mut dyn Write) -> io::Result<()> {
        file.write_all(&encode_file(&KEY_USES.all()))
    }

    /// A removed use stays in the file until its next rewrite.
    fn encode_since(&self, version: u64) -> Option<Vec<u8>> {
        KEY_USES.since(version).map(|uses| encode_records(&uses))
    }

    fn encoded_len(&self) -> u64 {
        file_len(KEY_USES.key_count()) as u64
    }
}

#[async_trait]
impl SharedMap for KeyUseMap {
    fn pace(&self) -> MapPace {
        let call_pause = Duration::from_secs(self.peer_count.load(Relaxed).clamp(1, REPORT_PAUSE_MAX_S));
        MapPace { save_pause: SAVE_PAUSE, call_pause, retry_pause: RETRY_PAUSE, tick: REPAIR_INTERVAL, pulls_max: 1 }
    }

    fn changes(&self) -> BoxStream<'_, ()> {
        changes_of(KEY_USES.subscribe())
    }

    fn sources(&self) -> Sources {
        connected_peers(&*self.cluster)
    }

    async fn pull(&self, peer: &str) -> bool {
        let Some(uses) = fetch(&*self.cluster, peer).await else { return false };
        KEY_USES.merge(&uses, false, now_s());
        true
    }

    async fn push(&self) -> bool {
        let own = KEY_USES.take_own();
        if !own.is_empty() {
            self.peer_count.store(self.cluster.peer_ids().len() as u64, Relaxed);
        }
        let has_only_copy = !report(&*self.cluster, &own).await || self.has_only_copy.load(Relaxed);
        let must_store = has_only_copy || self.ledger.store().keeps_connections();

        let is_done = !must_store || self.store_unstored().await;
        self.has_only_copy.store(has_only_copy && !is_done, Relaxed);
        is_done
    }

    async fn repair(&self, peer: Option<&str>) {
        // A node without keys may still wait for its configuration.
        if !has_keys(&self.ledger) {
            return;
        }
        // One group at a time. The clock selects it, so that all nodes remove the same uses and keep equal digests.
        let [group, ..] = (now_s() / REPAIR_INTERVAL.as_secs()).to_le_bytes();
        let (orphans, _) = split_orphans(&self.ledger, KEY_USES.of_group(group));
        KEY_USES.remove(&orphans);

        // Without orphans, or nodes would give them back to each other forever.
        let Some(peer) = peer else { return };
        let (_, uses) = split_orphans(&self.ledger, fetch(&*self.cluster, peer).await.unwrap_or_default());
        KEY_USES.merge(&uses, false, now_s());
    }

    /// A node that keeps no connections to the database leaves the earlier uses to its peers, if any stay.
    async fn hand_over(&self) {
        let view = self.cluster.view();
        let stays = |node: &Member| node.node_id != view.me && node.state == MemberState::Alive && !node.draining;
        let stores_all = self.ledger.store().keeps_connections() || !view.nodes.iter().any(stays);

        let own = KEY_USES.take_own();
        let unstored = if stores_all { KEY_USES.unstored() } else { own.clone() };
        tokio::join!(report(&*self.cluster, &own), store(&self.ledger, &unstored));
    }
}

/// Merges the uses of a file, except a beginning that equals `merged`. Returns all uses; `None` if the file is damaged.
fn merge_file(content: &[u8], merged: &[KeyUse]) -> Option<Vec<KeyUse>> {
    let uses = decode_file(without_torn_record(content))?;
    KEY_USES.merge(uses.strip_prefix(merged).unwrap_or(&uses), false, now_s());
    Some(uses)
}

/// Sends uses to all peers. Returns whether each has reached at least one.
async fn report(cluster: &dyn Cluster, uses: &[KeyUse]) -> bool {
    let mut has_arrived = true;
    for part in uses.chunks(REPORT_LEN_MAX) {
        let results = cluster.call_all(topics::KEY_USES, &KeyUseQuery::Report(part.to_vec())).await;
        has_arrived &= results.iter().any(|(_, result)| result.is_ok());
    }
    has_arrived
}

/// Writes uses to the database, if there is one. Returns false after a failure.
async fn store(ledger: &Ledger, uses: &[KeyUse]) -> bool {
    let Some(table) = ledger.store().key_use_table() else { return true };
    let written = table.write(uses).await;
    match &written {
        Ok(()) => KEY_USES.merge(uses, true, now_s()),
        Err(error) => tracing::debug!(%error, "cannot store the last uses of API keys"),
    }
    written.is_ok()
}

/// Returns the uses of a peer that may differ from those of this node. `None` if the call should be repeated.
async fn fetch(cluster: &dyn Cluster, peer: &str) -> Option<Vec<KeyUse>> {
    match cluster.call(topics::KEY_USES, peer, &KeyUseQuery::Compare(KEY_USES.digests())).await {
        Err(CallError::Unknown) => Some(Vec::new()),
        result => result.ok(),
    }
}

/// Reads the whole table at the start. Then reads its changes, for those of nodes that are no peers. Those reads follow
/// the polls of the node, so that they do not wake a database.
async fn read_database(ledger: &Ledger, cluster: &dyn Cluster) {
    let Some(table) = ledger.store().key_use_table() else { return };
    // The configuration is read over the same connection, and comes first.
    drop(ledger.database().wait_for(|database| database.status == ReadStatus::Reachable).await);

    let mut last_read: Option<Instant> = None;
    loop {
        if last_read.is_none() || has_keys(ledger) {
            let begun = Instant::now();
            // The margin covers the writes that were not committed at the last read.
            match table.read(last_read.map(|at| at.elapsed() + READ_INTERVAL)).await {
                Ok(uses) => {
                    KEY_USES.merge(&uses, true, now_s());
                    last_read = Some(begun);
                }
                Err(error) => tracing::debug!(%error, "cannot read the last uses of API keys"),
            }
        }
        if last_read.is_none() {
            sleep(RETRY_PAUSE).await;
            continue;
        }

        sleep(if cluster.peer_ids().is_empty() { READ_INTERVAL } else { CLUSTER_READ_INTERVAL }).await;
        if ledger.polls().changed().await.is_err() {
            return;
        }
    }
}

/// Returns the old uses of keys that do not exist, and the other uses.
fn split_orphans(ledger: &Ledger, uses: Vec<KeyUse>) -> (Vec<KeyUse>, Vec<KeyUse>) {
    let oldest = hour_of(now_s()).saturating_sub(ORPHAN_HOURS);
    let exists = |id| ledger.read(|catalog| catalog.get(Kind::KEYAUTH_CREDENTIALS, id).is_some());
    uses.into_iter().partition(|(id, hour)| *hour < oldest && !exists(*id))
}

fn has_keys(ledger: &Ledger) -> bool {
    ledger.read(|catalog| catalog.count(Kind::KEYAUTH_CREDENTIALS)) > 0
}

fn now_s() -> u64 {
    unix_ms() / 1_000
}
