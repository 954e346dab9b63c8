//! The calls to the other nodes that keep sessions.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{LogoutAnswer, LogoutQuery, SessionAnswer, SessionQuery};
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

    /// Returns those of `members` that can be called now.
    fn connected(&self) -> Vec<PeerProcess> {
        self.members()
    }

    /// Whether a node may run and keep sessions, although this one cannot call it.
    fn has_unreachable(&self) -> bool {
        false
    }

    fn ask_logouts(&self, _node_id: &str, _query: &LogoutQuery) -> BoxFuture<'static, Result<LogoutAnswer, CallError>> {
        Box::pin(async { Err(CallError::Unknown) })
    }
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
    match call_patiently(|| peers.ask(node_id, query)).await {
        Err(CallError::Unknown) => Some(SessionAnswer::default()),
        answer => answer.ok(),
    }
}

/// Makes a call, and repeats it after a failure unless the peer lacks the call.
pub(super) async fn call_patiently<Answer, Called: Future<Output = Result<Answer, CallError>>>(
    call: impl Fn() -> Called,
) -> Result<Answer, CallError> {
    let start = Instant::now();
    for pause_ms in PAUSES_MS {
        match call().await {
            Err(error) if error != CallError::Unknown && start.elapsed() <= PATIENCE => {}
            result => return result,
        }
        sleep(Duration::from_millis(pause_ms)).await;
    }
    call().await
}
