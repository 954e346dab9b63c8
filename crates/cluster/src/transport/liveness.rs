//! Checks whether the process at the other end of a connection still runs.
//!
//! When a process connects with a node id that is in use, either the node has restarted, or another process uses its
//! id. Only the first may replace the existing connection. A node that restarted answers packets of the old connection
//! with a stateless reset, and one whose host is gone does not answer at all.

use std::time::Duration;

use quinn::{Connection, VarInt};
use tokio::time::{Instant, sleep, timeout};

/// Maximum time to wait for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time to wait for packets that were sent before the check began.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(300);
/// Interval at which the number of received packets is read.
const READ_INTERVAL: Duration = Duration::from_millis(5);

/// Whether the peer answers within `ANSWER_TIMEOUT`.
pub async fn is_alive(connection: &Connection) -> bool {
    probe(connection).await;
    // Packets that arrive now may have been sent before the peer's process ended.
    if timeout(connection.rtt().min(IN_FLIGHT_MAX), connection.closed()).await.is_ok() {
        return false;
    }
    let received = connection.stats().udp_rx.datagrams;
    probe(connection).await;
    let start = Instant::now();
    while connection.close_reason().is_none() && start.elapsed() < ANSWER_TIMEOUT {
        if connection.stats().udp_rx.datagrams > received {
            return true;
        }
        sleep(READ_INTERVAL).await;
    }
    false
}

/// Sends a packet that the peer has to acknowledge: it opens a stream and cancels it. Peers ignore cancelled streams.
async fn probe(connection: &Connection) {
    // Fails only if the connection is closed, or if the peer does not read its streams.
    if let Ok(Ok(mut stream)) = timeout(READ_INTERVAL, connection.open_uni()).await {
        let _ = stream.reset(VarInt::from_u32(0));
    }
}
