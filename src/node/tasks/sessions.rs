//! Connects the sessions that the cluster keeps with the node's peers and its disk.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::clock::unix_ms;
use tidegate_core::durable_file;
use tidegate_core::plugin::tools::sessions::file::{HEADER, append};
use tidegate_core::plugin::tools::sessions::keeper::{SessionKeeper, SessionOptions};
use tidegate_core::plugin::tools::sessions::peers::{PeerProcess, SessionPeers};
use tidegate_core::supervisor::Supervisor;
use tidegate_limits::keeper::PeerPresence;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{SessionAnswer, SessionQuery};
use tidegate_proto::call::topics::SESSIONS;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::settings::Settings;
use crate::settings::database::Database;

/// Name of the file in the node's `prefix`.
const FILE_NAME: &str = "sessions";
/// Time for which changes are collected before they are offered to the peers.
const PAUSE: Duration = Duration::from_secs(1);
/// The file is written anew when it has doubled and grown by this many bytes.
const GROWTH_MIN: u64 = 1 << 20;

struct MeshPeers(Arc<dyn Cluster>);

/// The file, as far as this process has written it.
struct SessionFile {
    file: File,
    /// Number of the last change in it.
    change: u64,
    len_max: u64,
}

/// Returns the keeper with the sessions of the node's last process, and starts its tasks.
pub fn start(
    settings: &Settings,
    cluster: &Arc<dyn Cluster>,
    handlers: &mut Handlers,
    supervisor: &Supervisor,
) -> Arc<SessionKeeper> {
    let has_mesh = settings.cluster.listen.is_some();
    let options = SessionOptions {
        header_line_max: settings.proxy.head.line_bytes,
        knows_all_nodes: has_mesh || matches!(settings.database, Database::Embedded),
    };
    let peers = has_mesh.then(|| Arc::new(MeshPeers(cluster.clone())) as Arc<dyn SessionPeers>);
    let (keeper, path) = (SessionKeeper::new(options, peers), settings.node.prefix.join(FILE_NAME));
    match fs::read(&path).map(|bytes| keeper.restore(&bytes, now_s())) {
        Ok(true) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        _ => tracing::warn!("{} cannot be read: sessions that no peer has need a new login", path.display()),
    }
    handlers.on_read(SESSIONS, &keeper, |keeper, query| keeper.answer(query, now_s()));
    supervisor.spawn("sessions of peers", (keeper.clone(), cluster.clone()), |(keeper, cluster)| {
        Box::pin(reconcile(keeper, &**cluster))
    });
    let state = (keeper.clone(), path, supervisor.stopping());
    supervisor.spawn_graceful("sessions on disk", state, |(keeper, path, stop)| Box::pin(save(keeper, path, stop)));
    keeper
}

/// Gives the peers of a stopping node the sessions that they lack.
pub async fn hand_over(keeper: &SessionKeeper) {
    keeper.hand_over(now_s()).await;
}

async fn reconcile(keeper: &SessionKeeper, cluster: &dyn Cluster) {
    let (mut changes, mut members) = (keeper.changes(), cluster.member_changes());
    drop(changes.wait_for(|is_used| *is_used).await);
    loop {
        changes.mark_unchanged();
        let is_complete = keeper.reconcile(now_s()).await;
        let next_round = async {
            if is_complete {
                let _ = changes.changed().await;
            }
            sleep(PAUSE).await;
        };
        tokio::select! {
            () = next_round => {}
            () = members.next() => {}
        }
    }
}

/// Writes each change to the file, until the node stops.
async fn save(keeper: &Arc<SessionKeeper>, path: &Path, stop: &CancellationToken) {
    let (mut changes, mut file, mut has_failed) = (keeper.changes(), None, false);
    loop {
        let is_last = stop.is_cancelled();
        changes.mark_unchanged();
        let (keeper, own_path, open) = (keeper.clone(), PathBuf::from(path), file.take());
        let written = tokio::task::spawn_blocking(move || write(&keeper, &own_path, open)).await;
        match written.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(open) => (file, has_failed) = (open, false),
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!("cannot write {}, so a restart loses its sessions: {error}", path.display());
                }
                stop.run_until_cancelled(sleep(PAUSE)).await;
            }
        }
        if is_last {
            return;
        }
        stop.run_until_cancelled(changes.changed()).await;
    }
}

/// Appends the changes, or else replaces the file. Returns `None` if there is nothing to keep.
fn write(keeper: &SessionKeeper, path: &Path, open: Option<SessionFile>) -> io::Result<Option<SessionFile>> {
    let is_short = |open: &SessionFile| open.file.metadata().is_ok_and(|data| data.len() < open.len_max);
    let open = open.filter(is_short);
    let (records, change) = keeper.changed_after(open.as_ref().map_or(0, |open| open.change));
    let write_all = |file: &mut File, header: &[u8]| {
        let mut buffered = BufWriter::new(file);
        buffered.write_all(header)?;
        append(&mut buffered, &records)?;
        buffered.flush()
    };
    let written = match open {
        None if records.is_empty() && !path.exists() => return Ok(None),
        Some(mut open) => {
            write_all(&mut open.file, &[]).and_then(|()| open.file.sync_data()).map(|()| SessionFile { change, ..open })
        }
        None => durable_file::replace_with(path, |file| write_all(file, HEADER))
            .and_then(|file| Ok(SessionFile { len_max: 2 * file.metadata()?.len() + GROWTH_MIN, file, change })),
    };
    // An outdated file would bring sessions back that a logout has ended.
    written.map(Some).inspect_err(|_| _ = fs::remove_file(path))
}

fn now_s() -> u64 {
    unix_ms() / 1_000
}

impl SessionPeers for MeshPeers {
    fn members(&self) -> Vec<PeerProcess> {
        let peers = self.0.view().keeper_peers().into_iter();
        let running = peers.filter(|peer| matches!(peer.presence, PeerPresence::Connected | PeerPresence::Expected));
        running.map(|peer| (peer.node_id, peer.incarnation)).collect()
    }

    fn ask(&self, node_id: &str, query: &SessionQuery) -> BoxFuture<'static, Result<SessionAnswer, CallError>> {
        self.0.call(SESSIONS, node_id, query)
    }
}
