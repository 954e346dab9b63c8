//! The clients of one UDP socket, each with the datagrams that wait for its session.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::exchange::connection::open_connections::OpenConnection;

/// Maximum memory in bytes for the waiting datagrams of one client; about that of a socket's receive buffer.
const QUEUE_BYTES_MAX: usize = 256 * 1024;
/// Memory in bytes of a waiting datagram besides its content.
const DATAGRAM_OVERHEAD_BYTES: usize = 64;

/// Identifies the datagrams of one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FlowKey {
    pub client: SocketAddr,
    /// The address of this node that the client sends to.
    pub local: IpAddr,
}

/// The datagrams from one client.
pub(super) struct Flow {
    pub key: FlowKey,
    /// The task of the session.
    pub task: OnceCell<AbortHandle>,
    /// The session's entry in the worker's list of connections, which the waiting datagrams count for.
    open: Rc<OpenConnection>,
    waiting: RefCell<VecDeque<Box<[u8]>>>,
    waiting_bytes: Cell<usize>,
    arrived: Notify,
    /// The flow's key in `FlowTable::by_use`.
    last_use: Cell<u64>,
}

/// The flows of one socket, in the order of their last use.
#[derive(Default)]
pub(super) struct FlowTable {
    /// With the standard hash function, because clients choose the keys.
    by_key: HashMap<FlowKey, Rc<Flow>>,
    by_use: BTreeMap<u64, Rc<Flow>>,
    uses: u64,
}

impl Flow {
    pub(super) fn new(key: FlowKey, open: Rc<OpenConnection>) -> Self {
        Self {
            key,
            task: OnceCell::new(),
            open,
            waiting: RefCell::default(),
            waiting_bytes: Cell::new(0),
            arrived: Notify::new(),
            last_use: Cell::new(0),
        }
    }

    /// Queues a datagram. Returns false if it is dropped, because the queue is full.
    pub(super) fn push(&self, datagram: &[u8]) -> bool {
        let bytes = self.waiting_bytes.get() + datagram.len() + DATAGRAM_OVERHEAD_BYTES;
        if bytes > QUEUE_BYTES_MAX {
            return false;
        }
        self.waiting.borrow_mut().push_back(datagram.into());
        self.set_waiting_bytes(bytes);
        self.arrived.notify_one();
        true
    }

    /// Waits for the next datagram. Cancelling the wait loses none.
    pub(super) async fn next(&self) -> Box<[u8]> {
        loop {
            let first = self.waiting.borrow_mut().pop_front();
            if let Some(datagram) = first {
                self.set_waiting_bytes(self.waiting_bytes.get() - datagram.len() - DATAGRAM_OVERHEAD_BYTES);
                return datagram;
            }
            self.arrived.notified().await;
        }
    }

    fn set_waiting_bytes(&self, bytes: usize) {
        self.open.change_held(self.waiting_bytes.replace(bytes), bytes);
    }
}

impl FlowTable {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn insert(&mut self, flow: &Rc<Flow>) {
        self.by_key.insert(flow.key, Rc::clone(flow));
        self.touch(flow.key);
    }

    /// Returns a flow, and makes it the one that was used last.
    pub(super) fn touch(&mut self, key: FlowKey) -> Option<Rc<Flow>> {
        let flow = self.by_key.get(&key)?;
        self.uses += 1;
        self.by_use.remove(&flow.last_use.replace(self.uses));
        self.by_use.insert(self.uses, Rc::clone(flow));
        Some(Rc::clone(flow))
    }

    /// Removes a flow, unless it was evicted. Its key can then belong to a newer flow.
    pub(super) fn remove(&mut self, flow: &Flow) {
        if self.by_use.remove(&flow.last_use.get()).is_some() {
            self.by_key.remove(&flow.key);
        }
    }

    /// Removes and returns the flow that has been idle longest.
    pub(super) fn evict(&mut self) -> Option<Rc<Flow>> {
        let (_, flow) = self.by_use.pop_first()?;
        self.by_key.remove(&flow.key)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::exchange::connection::client_memory::ClientMemory;
    use crate::exchange::connection::open_connections::OpenConnections;

    fn flow(port: u16) -> Rc<Flow> {
        let open = OpenConnections::new(1, Arc::new(ClientMemory::new(1 << 30, 1)), Arc::default()).open();
        let local = IpAddr::from([127, 0, 0, 1]);
        Rc::new(Flow::new(FlowKey { client: SocketAddr::new(local, port), local }, Rc::new(open)))
    }

    #[test]
    fn the_flow_that_is_idle_longest_is_evicted() {
        let (mut table, flows) = (FlowTable::default(), [1, 2, 3].map(flow));
        flows.iter().for_each(|flow| table.insert(flow));
        table.touch(flows[0].key);
        assert_eq!(table.evict().unwrap().key, flows[1].key);
        table.insert(&flow(2));
        table.remove(&flows[1]);
        table.remove(&flows[2]);
        let left: Vec<_> = std::iter::from_fn(|| table.evict()).map(|flow| flow.key.client.port()).collect();
        assert_eq!((left, table.len()), (vec![1, 2], 0));
    }

    #[tokio::test]
    async fn the_queue_is_bounded_also_for_empty_datagrams() {
        let flow = flow(1);
        assert!(flow.push(b"first"));
        assert_eq!((0..10_000).filter(|_| flow.push(b"")).count(), 4_094);
        assert_eq!(&*flow.next().await, b"first");
        assert!(flow.push(b"last"));
    }
}
