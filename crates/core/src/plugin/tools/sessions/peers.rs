//! The calls to the other nodes that keep sessions.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{SessionAnswer, SessionQuery};
use tokio::time::{Instant, sleep};

/// The pauses in ms after failed calls.
const PAUSES_MS: [u64; 4] = [10, 30, 90, 270];
/// Time after which a failed call is not repeated.
const PATIENCE: Duration = Duration::from_secs(3);

/// The other nodes of the cluster.
pub trait SessionPeers: Send + Sync {
    /// Returns the peers that this node reaches, or expects to reach soon.
    fn members(&self) -> Vec<PeerProcess>;

    fn ask(&self, node_id: &str, query: &SessionQuery) -> BoxFuture<'static, Result<SessionAnswer, CallError>>;
}

/// The id of a node, and the number of its process.
pub type PeerProcess = (String, u64);

/// Asks a peer, and repeats a failed call. Returns `None` if it has not answered. A peer of a release without the call
/// keeps no sessions, so its answer is empty.
pub(super) async fn ask_patiently(
    peers: &dyn SessionPeers,
    node_id: &str,
    query: &SessionQuery,
) -> Option<SessionAnswer> {
    let (start, mut pauses) = (Instant::now(), PAUSES_MS.into_iter());
    loop {
        match peers.ask(node_id, query).await {
            Ok(answer) => return Some(answer),
            Err(CallError::Unknown) => return Some(SessionAnswer::default()),
            Err(_) if start.elapsed() > PATIENCE => return None,
            Err(_) => sleep(Duration::from_millis(pauses.next()?)).await,
        }
    }
}
