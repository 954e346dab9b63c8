//! Exchanges the last uses of API keys with the disk, the peers and PostgreSQL.
//!
//! A node reports its own uses to all peers, once. It repairs what it has missed by comparing its table with each peer
//! that connects, and regularly with one of them. The nodes that keep connections to the database write all uses to it.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::clock::unix_ms;
use tidegate_base::durable_file;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_core::traffic::key_uses::{KEY_USES, decode_file, encode_file, hour_of};
use tidegate_entity::Kind;
use tidegate_limits::keeper::PeerPresence;
use tidegate_proto::call::messages::{KeyUse, KeyUseQuery};
use tidegate_proto::call::{CallError, topics};
use tidegate_store::ledger::Ledger;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Name of the file in the node's `prefix`.
const FILE_NAME: &str = "key-uses";
/// New uses are collected for a second, and for one more for this many keys, because the file is written whole.
const KEYS_PER_SECOND: usize = 5_000;
const PAUSE_MAX_S: u64 = 60;
/// Interval of the comparison with one peer, and of the reading of the database.
const REPAIR_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Interval at which a starting node checks whether it has reached the database.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of uses in one call. A `Query` frame has at most 256 KiB.
const REPORT_LEN_MAX: usize = 10_000;
/// Number of hours for which a use is kept without its key. The key may not have arrived yet, or an import may bring it back.
const ORPHAN_HOURS: u32 = 48;

/// Reads the file of the node's last process, and starts the tasks.
pub fn start(
    prefix: &Path,
    ledger: &Arc<Ledger>,
    cluster: &Arc<dyn Cluster>,
    handlers: &mut Handlers,
    supervisor: &Supervisor,
) {
    let path = prefix.join(FILE_NAME);
    match std::fs::read(&path).map(|content| decode_file(&content)) {
        Ok(Some(uses)) => KEY_USES.merge(&uses, false, now_s()),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        _ => tracing::warn!("{} cannot be read: API keys lose the last uses that no other copy has", path.display()),
    }
    handlers.on_read(topics::KEY_USES, &(), |(), query| match query {
        KeyUseQuery::Report(uses) => {
            KEY_USES.merge(&uses, false, now_s());
            Vec::new()
        }
        KeyUseQuery::Compare(digests) => KEY_USES.differing(&digests),
    });
    let state = (path, KEY_USES.changes(), supervisor.stopping());
    supervisor.spawn_graceful("key uses on disk", state, |(path, saved, stop)| Box::pin(save(path, *saved, stop)));
    let state = (ledger.clone(), cluster.clone());
    supervisor.spawn("key uses", state.clone(), |(ledger, cluster)| Box::pin(publish(ledger, &**cluster)));
    supervisor.spawn("key uses of peers", state, |(ledger, cluster)| Box::pin(compare(ledger, &**cluster)));
    supervisor.spawn("stored key uses", ledger.clone(), |ledger| Box::pin(read_database(ledger)));
}

/// Gives the last uses of a stopping node to its peers and the database. A node that keeps no connections leaves the
/// earlier uses to its peers, if any stay.
pub async fn hand_over(ledger: &Ledger, cluster: &dyn Cluster) {
    let (own, view) = (KEY_USES.take_own(), cluster.view());
    let stays = |node: &Member| node.node_id != view.me && node.state == MemberState::Alive && !node.draining;
    let stores_all = ledger.store().keeps_connections() || !view.nodes.iter().any(stays);
    let unstored = if stores_all { KEY_USES.unstored() } else { own.clone() };
    tokio::join!(report(cluster, &own), store(ledger, &unstored));
}

/// Sends new uses to the peers and the database.
async fn publish(ledger: &Ledger, cluster: &dyn Cluster) {
    let mut uses = KEY_USES.subscribe();
    // Whether there are uses that only this node has, so that it has to connect to the database itself.
    let mut is_alone = false;
    loop {
        uses.mark_unchanged();
        is_alone |= !report(cluster, &KEY_USES.take_own()).await;
        if (is_alone || ledger.store().keeps_connections()) && !store_unstored(ledger).await {
            sleep(RETRY_PAUSE).await;
            continue;
        }
        is_alone = false;
        let _ = uses.changed().await;
        sleep(pause()).await;
    }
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

async fn store_unstored(ledger: &Ledger) -> bool {
    ledger.store().key_use_table().is_none() || store(ledger, &KEY_USES.unstored()).await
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

/// Writes the file after each change, and when the node stops. `saved` is the number of the changes that it has.
async fn save(path: &Path, mut saved: u64, stop: &CancellationToken) {
    let (mut uses, mut has_failed, mut is_last) = (KEY_USES.subscribe(), false, false);
    while !is_last {
        let next_change = async {
            if KEY_USES.changes() == saved {
                let _ = uses.changed().await;
            }
            sleep(pause()).await;
        };
        stop.run_until_cancelled(next_change).await;
        is_last = stop.is_cancelled();
        if is_last {
            KEY_USES.take_own();
        }
        uses.mark_unchanged();
        let (changes, own_path) = (KEY_USES.changes(), PathBuf::from(path));
        if changes == saved {
            continue;
        }
        let write = move || durable_file::replace(&own_path, &encode_file(&KEY_USES.all()));
        match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(()) => (saved, has_failed) = (changes, false),
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%error, "cannot write {}: a restart may lose the last uses of keys", path.display());
                }
            }
        }
    }
}

/// Fetches the uses that peers have and this node lacks, and drops those of deleted keys.
async fn compare(ledger: &Ledger, cluster: &dyn Cluster) {
    let (mut members, mut compared) = (cluster.member_changes(), BTreeSet::new());
    let (mut next_repair, mut repairs) = (Instant::now() + REPAIR_INTERVAL, 0_usize);
    loop {
        let peers = cluster.view().keeper_peers().into_iter().filter(|peer| peer.presence == PeerPresence::Connected);
        let peers: Vec<_> = peers.map(|peer| (peer.node_id, peer.incarnation)).collect();
        compared.retain(|peer| peers.contains(peer));
        // One after the other: the later ones usually have nothing more.
        for peer in &peers {
            if !compared.contains(peer)
                && let Some(uses) = fetch(cluster, &peer.0).await
            {
                KEY_USES.merge(&uses, false, now_s());
                compared.insert(peer.clone());
            }
        }
        if Instant::now() >= next_repair {
            (next_repair, repairs) = (Instant::now() + REPAIR_INTERVAL, repairs.wrapping_add(1));
            repair(ledger, cluster, peers.get(repairs % peers.len().max(1)).map(|(id, _)| id.as_str())).await;
        }
        let wake_at = if compared.len() < peers.len() { Instant::now() + RETRY_PAUSE } else { next_repair };
        tokio::select! {
            () = sleep_until(wake_at) => {}
            () = members.next() => {}
        }
    }
}

async fn repair(ledger: &Ledger, cluster: &dyn Cluster, peer: Option<&str>) {
    // A node without keys may still wait for its configuration.
    if !has_keys(ledger) {
        return;
    }
    KEY_USES.remove(&split_orphans(ledger, KEY_USES.all()).0);
    let Some(peer) = peer else { return };
    // Without orphans, or nodes would give them back to each other forever.
    KEY_USES.merge(&split_orphans(ledger, fetch(cluster, peer).await.unwrap_or_default()).1, false, now_s());
}

/// Returns the uses of a peer that may differ from those of this node. `None` if the call should be repeated.
async fn fetch(cluster: &dyn Cluster, peer: &str) -> Option<Vec<KeyUse>> {
    match cluster.call(topics::KEY_USES, peer, &KeyUseQuery::Compare(KEY_USES.digests())).await {
        Err(CallError::Unknown) => Some(Vec::new()),
        result => result.ok(),
    }
}

/// Reads the whole table at the start. Then reads its changes, for those of nodes that are no peers.
async fn read_database(ledger: &Ledger) {
    let Some(table) = ledger.store().key_use_table() else { return };
    // The configuration is read over the same connection, and comes first.
    while ledger.store().round_trip().is_none() {
        sleep(CONTACT_CHECK_INTERVAL).await;
    }
    let mut last_read: Option<Instant> = None;
    loop {
        if last_read.is_none() || (ledger.store().keeps_connections() && has_keys(ledger)) {
            let begun = Instant::now();
            // The margin covers the writes that were not committed at the last read.
            match table.read(last_read.map(|at| at.elapsed() + REPAIR_INTERVAL)).await {
                Ok(uses) => {
                    KEY_USES.merge(&uses, true, now_s());
                    last_read = Some(begun);
                }
                Err(error) => tracing::debug!(%error, "cannot read the last uses of API keys"),
            }
        }
        sleep(if last_read.is_some() { REPAIR_INTERVAL } else { RETRY_PAUSE }).await;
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

fn pause() -> Duration {
    Duration::from_secs(PAUSE_MAX_S.min(1 + (KEY_USES.key_count() / KEYS_PER_SECOND) as u64))
}

fn now_s() -> u64 {
    unix_ms() / 1_000
}
