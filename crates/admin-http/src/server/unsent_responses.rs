//! Limits the memory of the responses that clients have not read yet.
//!
//! Without a limit, clients that request large lists and read them slowly could exhaust the memory of the node. Above
//! the limit, the connections with the oldest responses are closed, because clients that read at once need little time
//! for a response. The largest response is not counted, so a single response may have any size.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{Buf, Bytes};
use tidegate_base::lock::Lock;
use tokio_util::sync::CancellationToken;

/// The responses of a listener that are being sent.
#[derive(Debug)]
pub struct UnsentResponses {
    bytes_max: usize,
    held: Mutex<HeldResponses>,
}

#[derive(Debug, Default)]
struct HeldResponses {
    /// Sum of `HeldResponse::bytes`.
    bytes: usize,
    next_id: u64,
    /// The responses by their id, so the oldest one is first.
    responses: BTreeMap<u64, HeldResponse>,
}

#[derive(Debug)]
struct HeldResponse {
    bytes: usize,
    /// Cancelled to close the client's connection.
    connection: CancellationToken,
}

/// The body of a response. It is counted until it is dropped, which the HTTP server does after the last byte was sent.
#[derive(Debug)]
pub(crate) struct UnsentBody {
    data: Bytes,
    all: Arc<UnsentResponses>,
    id: u64,
}

impl UnsentResponses {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, held: Mutex::default() })
    }

    /// Counts the body of a response. `connection` is cancelled if other responses need the memory.
    pub(crate) fn add(self: &Arc<Self>, data: Bytes, connection: CancellationToken) -> UnsentBody {
        let mut held = self.lock();
        let id = held.next_id;
        held.next_id += 1;
        held.bytes += data.len();
        held.responses.insert(id, HeldResponse { bytes: data.len(), connection });
        if held.bytes > self.bytes_max {
            held.close_oldest(self.bytes_max);
        }
        UnsentBody { data, all: Arc::clone(self), id }
    }

    fn lock(&self) -> MutexGuard<'_, HeldResponses> {
        self.held.locked()
    }
}

impl HeldResponses {
    /// Closes connections until all responses but the largest take at most `bytes_max`.
    fn close_oldest(&mut self, bytes_max: usize) {
        let largest = self.responses.iter().max_by_key(|(_, response)| response.bytes);
        let Some((largest, largest_bytes)) = largest.map(|(id, response)| (*id, response.bytes)) else { return };
        while self.bytes - largest_bytes > bytes_max {
            let oldest = self.responses.keys().copied().find(|id| *id != largest);
            let Some(response) = oldest.and_then(|id| self.remove(id)) else { return };
            response.connection.cancel();
        }
    }

    fn remove(&mut self, id: u64) -> Option<HeldResponse> {
        let response = self.responses.remove(&id)?;
        self.bytes -= response.bytes;
        Some(response)
    }
}

impl Buf for UnsentBody {
    fn remaining(&self) -> usize {
        self.data.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.data
    }

    fn advance(&mut self, length: usize) {
        self.data.advance(length);
    }
}

impl Drop for UnsentBody {
    fn drop(&mut self) {
        self.all.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_connections_are_closed_above_the_limit() {
        let all = UnsentResponses::new(100);
        let start = |bytes: usize| {
            let connection = CancellationToken::new();
            (all.add(vec![b'x'; bytes].into(), connection.clone()), connection)
        };
        let responses = [start(500), start(60), start(40), start(30), start(20)];
        let closed = responses.each_ref().map(|(_, connection)| connection.is_cancelled());
        assert_eq!(closed, [false, true, false, false, false], "the largest is not counted");
        assert_eq!(all.lock().bytes, 590);
        drop(responses);
        let held = all.lock();
        assert_eq!((held.bytes, held.responses.len()), (0, 0));
    }
}
