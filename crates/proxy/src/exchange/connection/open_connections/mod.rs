//! The open client connections of one worker, and three limits on them.
//!
//! At each limit, waiting requests are shed if they are the cause; see `crate::shedding`. Otherwise these rules apply.
//!
//! **Number.** At the maximum number of connections, the one that has been idle longest is closed for a new one. So
//! clients that open connections and send nothing cannot lock others out.
//!
//! **Memory.** Each connection reports the memory that it holds beyond what an idle one needs. When the connections of
//! all workers together exceed the node's limit, the most expensive ones are closed. Their memory is free only when the
//! runtime has dropped their tasks, so other connections wait for that before they take more.
//!
//! **Connections to upstreams.** An HTTP/2 client can occupy over a hundred of them with one connection. When the
//! maximum number is open, the client connection with most exchanges in progress is closed if it has many.
//!
//! A closed connection's task is aborted, because a message to the client would need memory and a descriptor that are
//! missing.

mod shed;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::traffic::Traffic;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::exchange::connection::client_memory::ClientMemory;
use crate::shedding::borrowing::SocketAccount;
use crate::shedding::shortage::Shortage;
use crate::shedding::waiting::WaitingRequests;

/// Estimated memory in bytes of an exchange: its future, its record, its connection to the upstream, and a part of
/// what the kernel needs for the sockets.
const EXCHANGE_BYTES: usize = 16 * 1024;
/// Memory in bytes that is planned for each connection, from which their maximum number follows. An idle connection takes
/// about as much without TLS, and three times as much with TLS.
const IDLE_CONNECTION_BYTES: usize = 8 * 1024;
/// Memory is scarce while a worker's connections hold more than one of this many parts of its share.
const PLENTIFUL_PARTS: usize = 4;
/// A worker claims memory from the node's limit, and returns it, in steps of this many bytes. So most changes touch no
/// memory that workers share.
const CLAIM_BYTES: usize = 1024 * 1024;
/// Maximum memory in bytes of connections that are being closed at which other connections still enlarge their buffers.
const CLOSING_BYTES_MAX: usize = 2 * CLAIM_BYTES;
/// Minimum number of exchanges in progress of a connection that is closed to free its connections to upstreams.
const MANY_EXCHANGES: u32 = 16;
/// Number of idle connections that one search finds. The search reads all connections, so its result serves for many
/// new ones.
const IDLE_FOUND_MAX: usize = 256;
/// Value of `ConnectionSlot::idle_since` for a connection with an exchange in progress, and for a closed one.
const NOT_IDLE: u64 = u64::MAX;

/// All open client connections of one worker.
pub struct OpenConnections {
    pub waiting: WaitingRequests,
    /// Time before which `shed_for_connection` does not read the waiting requests again.
    next_survey_at: Cell<Option<Instant>>,
    /// Start of the request whose end or stall `shed_for_connection` waits for.
    watched_since: Cell<Option<Instant>>,
    slots: RefCell<Vec<ConnectionSlot>>,
    /// Indices of unused slots.
    vacant: RefCell<Vec<usize>>,
    /// Counts the open connections, except those that are being closed. Its share is `capacity`, or less if the memory
    /// does not suffice for so many.
    pub sockets: SocketAccount,
    /// The worker's share of the connections, whatever the memory.
    capacity: usize,
    /// Tells the worker's `BufferPool` to read bodies in small pieces.
    pub is_memory_scarce: Rc<Cell<bool>>,
    /// Number of connections without an exchange in progress.
    idle: Cell<usize>,
    /// Number of times that a connection became idle. It orders idle connections without reading a clock.
    idle_events: Cell<u64>,
    /// The connections that have been idle longest, as slot and `idle_since`; the longest idle is last.
    longest_idle: RefCell<Vec<(usize, u64)>>,
    /// Signals that a connection was closed or became idle.
    room: Notify,
    /// Memory in bytes that the open connections hold.
    held_bytes: Cell<usize>,
    /// The part of the node's limit that this worker has claimed; at least `held_bytes`.
    claimed_bytes: Cell<usize>,
    /// Memory in bytes of connections that are being closed.
    closing_bytes: Cell<usize>,
    memory: Arc<ClientMemory>,
    traffic: Arc<Traffic>,
}

/// Data about one connection.
struct ConnectionSlot {
    /// Value of `OpenConnections::idle_events` when the connection became idle, or `NOT_IDLE`.
    idle_since: u64,
    held_bytes: usize,
    /// Number of exchanges in progress.
    exchanges: u32,
    /// Aborts the connection's task. `None` before the task is spawned and once it was aborted.
    task: Option<AbortHandle>,
    is_closing: bool,
}

/// One open client connection. Dropping the value removes the connection from its worker's list.
pub struct OpenConnection {
    all: Rc<OpenConnections>,
    slot: usize,
}

impl OpenConnections {
    /// `connections_max`: the worker's share of the open connections.
    pub fn new(connections_max: usize, memory: Arc<ClientMemory>, traffic: Arc<Traffic>) -> Rc<Self> {
        let share = connections_max.min(memory.guaranteed_share_bytes() / IDLE_CONNECTION_BYTES);
        let connections = Rc::new(Self {
            waiting: WaitingRequests::default(),
            next_survey_at: Cell::new(None),
            watched_since: Cell::new(None),
            slots: RefCell::default(),
            vacant: RefCell::default(),
            sockets: SocketAccount::new(Arc::clone(&memory.connections), memory.workers, share),
            capacity: connections_max.max(1),
            is_memory_scarce: Rc::default(),
            idle: Cell::new(0),
            idle_events: Cell::new(0),
            longest_idle: RefCell::default(),
            room: Notify::new(),
            held_bytes: Cell::new(0),
            claimed_bytes: Cell::new(0),
            closing_bytes: Cell::new(0),
            memory,
            traffic,
        });
        connections.follow_memory_limit();
        connections
    }

    /// Updates what depends on the node's limit of memory, which changes with its loan.
    fn follow_memory_limit(&self) {
        let share_bytes = self.memory.share_bytes();
        self.sockets.set_share((share_bytes / IDLE_CONNECTION_BYTES).clamp(1, self.capacity));
        self.is_memory_scarce.set(self.held_bytes.get() > share_bytes / PLENTIFUL_PARTS);
    }

    /// Returns the worker's share of the open connections.
    pub fn capacity(&self) -> usize {
        self.sockets.share()
    }

    pub fn is_full(&self) -> bool {
        self.sockets.room() == 0
    }

    /// Whether quiet responses are filling this worker, and it holds more than the others.
    pub fn is_ahead_of_others(&self) -> bool {
        self.waiting.quiet().count > self.sockets.share() / 2 && self.held_bytes.get() > self.memory.mean_claim()
    }

    /// Waits until a connection can be accepted: fewer than the maximum are open, an idle one can be closed, or a
    /// request can perhaps be shed.
    pub async fn wait_for_room(&self) {
        self.follow_memory_limit();
        while self.is_full() && self.idle.get() == 0 && !self.has_many_waiting() {
            self.changed().await;
        }
    }

    /// Waits until a connection is closed, or becomes idle while the maximum number is open.
    pub async fn changed(&self) {
        self.room.notified().await;
    }

    /// Adds a connection, which is idle at first.
    pub fn open(self: &Rc<Self>) -> OpenConnection {
        self.follow_memory_limit();
        let new = ConnectionSlot {
            idle_since: self.next_idle_event(),
            held_bytes: 0,
            exchanges: 0,
            task: None,
            is_closing: false,
        };
        let mut slots = self.slots.borrow_mut();
        let slot = self.vacant.borrow_mut().pop().unwrap_or(slots.len());
        match slots.get_mut(slot) {
            Some(vacant) => *vacant = new,
            None => slots.push(new),
        }
        self.sockets.add();
        self.idle.set(self.idle.get() + 1);
        OpenConnection { all: Rc::clone(self), slot }
    }

    /// Sets the task that serves the connection in `slot`.
    pub fn set_task(&self, slot: usize, task: AbortHandle) {
        if let Some(connection) = self.slots.borrow_mut().get_mut(slot) {
            connection.task = Some(task);
        }
    }

    /// Closes the connection that has been idle longest. Returns false if none is idle.
    pub fn close_longest_idle(&self) -> bool {
        let mut found = self.longest_idle.borrow_mut();
        let mut slots = self.slots.borrow_mut();
        for is_searched in [false, true] {
            if is_searched {
                *found = longest_idle(&slots);
            }
            while let Some((slot, since)) = found.pop() {
                let Some(connection) = slots.get_mut(slot) else { continue };
                // A connection that served a request since the search is not idle for as long as the others.
                if connection.idle_since == since && self.close(connection) {
                    self.traffic.closed_idle.fetch_add(1, Relaxed);
                    if self.memory.report_full.is_due() {
                        tracing::warn!(
                            connections = self.sockets.open() + 1,
                            "maximum number of client connections reached: closing those that have been idle longest; \
                             add nodes, or raise the limit of open files to allow more"
                        );
                    }
                    return true;
                }
            }
        }
        false
    }

    /// Closes the client connection with most exchanges, if these are at least `MANY_EXCHANGES`, to free its
    /// connections to upstreams. Returns whether connections to upstreams will soon be free.
    pub fn close_for_upstreams(&self) -> bool {
        if self.closing_bytes.get() > 0 {
            return true;
        }
        let mut slots = self.slots.borrow_mut();
        let busy = slots.iter_mut().filter(|connection| connection.exchanges >= MANY_EXCHANGES);
        let Some(busiest) = busy.max_by_key(|connection| connection.exchanges) else { return false };
        let is_closed = self.close(busiest);
        if is_closed {
            self.traffic.closed_for_upstreams.fetch_add(1, Relaxed);
            if self.memory.report_upstreams.is_due() {
                tracing::warn!(
                    "maximum number of connections to upstreams reached: closing the clients with most requests; add \
                     nodes, or raise the limit of open files to allow more"
                );
            }
        }
        is_closed
    }

    /// Counts and reports a connection that ends because a request has too many fields for a busy worker.
    pub fn report_many_fields(&self) {
        self.traffic.closed_for_fields.fetch_add(1, Relaxed);
        if self.memory.report_fields.is_due() {
            tracing::warn!(
                "many clients send many header fields at once: closing those whose requests have over a hundred"
            );
        }
    }

    /// Aborts the task of a connection. Returns false if it has none or was aborted before.
    fn close(&self, connection: &mut ConnectionSlot) -> bool {
        let Some(task) = connection.task.take() else { return false };
        task.abort();
        connection.is_closing = true;
        self.closing_bytes.set(self.closing_bytes.get() + connection.held_bytes);
        self.sockets.remove();
        self.leave_idle(connection);
        true
    }

    fn next_idle_event(&self) -> u64 {
        self.idle_events.set(self.idle_events.get() + 1);
        self.idle_events.get()
    }

    fn leave_idle(&self, connection: &mut ConnectionSlot) {
        if std::mem::replace(&mut connection.idle_since, NOT_IDLE) != NOT_IDLE {
            self.idle.set(self.idle.get() - 1);
        }
    }

    /// Changes the memory that a connection holds from `before` to `now` bytes.
    fn change_held(&self, slot: usize, before: usize, now: usize) {
        if let Some(connection) = self.slots.borrow_mut().get_mut(slot) {
            connection.held_bytes = (connection.held_bytes + now).saturating_sub(before);
            if connection.is_closing {
                self.closing_bytes.set((self.closing_bytes.get() + now).saturating_sub(before));
            }
        }
        self.held_bytes.set((self.held_bytes.get() + now).saturating_sub(before));
        let held = self.held_bytes.get();
        let claimed = self.claimed_bytes.get();
        if held > claimed || held + 2 * CLAIM_BYTES < claimed {
            self.claim(held.next_multiple_of(CLAIM_BYTES));
        }
    }

    /// Replaces the worker's claim on the node's memory. Frees memory if all claims together exceed the limit.
    #[cold]
    fn claim(&self, bytes: usize) {
        self.follow_memory_limit();
        let before = self.claimed_bytes.replace(bytes);
        let excess = self.memory.update_claim_and_excess(before, bytes);
        if bytes > before && excess > self.leaving_bytes() {
            self.shed_for_memory(excess - self.leaving_bytes());
            if excess > self.leaving_bytes() {
                self.close_most_expensive(excess - self.leaving_bytes());
            }
        }
    }

    /// Returns the memory in bytes that closed connections and shed requests are about to free.
    fn leaving_bytes(&self) -> usize {
        self.closing_bytes.get() + self.waiting.leaving(Shortage::Memory)
    }

    /// Closes connections, the most expensive first, until they held `excess` bytes together.
    fn close_most_expensive(&self, mut excess: usize) {
        let mut slots = self.slots.borrow_mut();
        let mut by_cost: Vec<(usize, usize)> =
            slots.iter().enumerate().map(|(slot, connection)| (connection.held_bytes, slot)).collect();
        by_cost.sort_unstable_by(|one, other| other.cmp(one));
        let mut closed = 0;
        for (held, slot) in by_cost {
            if excess == 0 || held == 0 {
                break;
            }
            if slots.get_mut(slot).is_some_and(|connection| self.close(connection)) {
                excess = excess.saturating_sub(held);
                closed += 1;
            }
        }
        self.traffic.closed_for_memory.fetch_add(closed, Relaxed);
        if closed > 0 && self.memory.report_memory.is_due() {
            tracing::warn!(
                closed,
                limit_mb = self.memory.limit_bytes() >> 20,
                "client connections exceed their memory limit: closing the most expensive ones; raise \
                 client_memory_max to allow more"
            );
        }
    }
}

/// Returns the slots that have been idle longest, with the longest idle last.
fn longest_idle(slots: &[ConnectionSlot]) -> Vec<(usize, u64)> {
    let idle = slots.iter().enumerate().filter(|(_, connection)| connection.idle_since != NOT_IDLE);
    let mut idle: Vec<(usize, u64)> = idle.map(|(slot, connection)| (slot, connection.idle_since)).collect();
    if idle.len() > IDLE_FOUND_MAX {
        idle.select_nth_unstable_by_key(IDLE_FOUND_MAX, |(_, since)| *since);
        idle.truncate(IDLE_FOUND_MAX);
    }
    idle.sort_unstable_by_key(|(_, since)| std::cmp::Reverse(*since));
    idle
}

impl OpenConnection {
    /// The connection's position in the worker's list, for `OpenConnections::set_task`.
    pub fn slot(&self) -> usize {
        self.slot
    }

    /// Returns the waiting requests of the connection's worker.
    #[inline(always)]
    pub fn waiting(&self) -> &WaitingRequests {
        &self.all.waiting
    }

    /// Call it when the connection's first exchange in progress begins.
    pub fn set_busy(&self) {
        if let Some(connection) = self.all.slots.borrow_mut().get_mut(self.slot) {
            self.all.leave_idle(connection);
        }
    }

    /// Call it when the connection's last exchange in progress has ended.
    pub fn set_idle(&self) {
        let mut slots = self.all.slots.borrow_mut();
        let Some(connection) = slots.get_mut(self.slot).filter(|connection| !connection.is_closing) else { return };
        if connection.idle_since == NOT_IDLE {
            connection.idle_since = self.all.next_idle_event();
            self.all.idle.set(self.all.idle.get() + 1);
            if self.all.is_full() {
                self.all.room.notify_waiters();
            }
        }
    }

    /// Whether the connection has to yield before it takes more memory, because closed connections still hold theirs.
    /// The runtime drops an aborted task after it has polled all tasks that were ready before, which can be thousands.
    pub fn must_yield_for_memory(&self) -> bool {
        self.all.leaving_bytes() > CLOSING_BYTES_MAX
    }

    /// Whether the worker can spare `bytes` for work that is optional: with them, its connections hold at most half of
    /// its share of the node's limit.
    pub fn can_spare(&self, bytes: usize) -> bool {
        self.all.held_bytes.get() + bytes <= self.all.memory.share_bytes() / 2
    }

    /// Returns the number of bytes that the worker `can_spare`.
    pub fn spare_bytes(&self) -> usize {
        (self.all.memory.share_bytes() / 2).saturating_sub(self.all.held_bytes.get())
    }

    /// Whether the worker takes a body that a plugin has made. While memory is scarce, a long one must fit into
    /// `made_body_bytes`, unless a much heavier request can be given up for it.
    pub(crate) fn admits_made_body(&self, bytes: usize) -> bool {
        if bytes <= LONG_BODY_BYTES || self.plentiful_bytes() > 0 || bytes <= self.made_body_bytes() {
            return true;
        }
        let is_heavier = |(slot, other): (usize, &ConnectionSlot)| {
            slot != self.slot && other.exchanges == 1 && other.held_bytes >= 2 * bytes
        };
        self.all.leaving_bytes() == 0 && self.all.slots.borrow().iter().enumerate().any(is_heavier)
    }

    /// Returns half of the worker's free room, so that a body of this size leaves room for shorter ones.
    pub(crate) fn made_body_bytes(&self) -> usize {
        self.all.memory.room_bytes(self.all.claimed_bytes.get()).saturating_sub(self.all.held_bytes.get()) / 2
    }

    /// Returns the number of bytes that the worker's connections can take before memory is scarce.
    pub fn plentiful_bytes(&self) -> usize {
        (self.all.memory.share_bytes() / PLENTIFUL_PARTS).saturating_sub(self.all.held_bytes.get())
    }

    /// Records that an exchange begins.
    #[inline(always)]
    pub fn add_exchange(&self) {
        if let Some(connection) = self.all.slots.borrow_mut().get_mut(self.slot) {
            connection.exchanges += 1;
        }
        self.change_held(0, EXCHANGE_BYTES);
    }

    /// Records that an exchange has ended.
    #[inline(always)]
    pub fn remove_exchange(&self) {
        if let Some(connection) = self.all.slots.borrow_mut().get_mut(self.slot) {
            connection.exchanges -= 1;
        }
        self.change_held(EXCHANGE_BYTES, 0);
    }

    /// Records that a part of the connection now holds `now` bytes of memory instead of `before`.
    #[inline]
    pub fn change_held(&self, before: usize, now: usize) {
        if before != now {
            self.all.change_held(self.slot, before, now);
        }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let all = &self.all;
        let mut slots = all.slots.borrow_mut();
        let Some(connection) = slots.get_mut(self.slot) else { return };
        let held = connection.held_bytes;
        if !connection.is_closing {
            all.sockets.remove();
            all.leave_idle(connection);
        }
        connection.task = None;
        drop(slots);
        all.change_held(self.slot, held, 0);
        all.vacant.borrow_mut().push(self.slot);
        all.room.notify_waiters();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::shedding::choice::STALL_TIME;
    use crate::shedding::waiting::{Awaited, ListedWait, SURVEY_INTERVAL, Waiter};

    /// Connections whose tasks never end by themselves.
    struct Fixture {
        all: Rc<OpenConnections>,
        traffic: Arc<Traffic>,
        runtime: tokio::runtime::LocalRuntime,
    }

    impl Fixture {
        fn new(connections_max: usize, limit_bytes: usize, workers: usize) -> Self {
            let traffic = Arc::new(Traffic::default());
            let memory = Arc::new(ClientMemory::new(limit_bytes, workers));
            let all = OpenConnections::new(connections_max, memory, Arc::clone(&traffic));
            let runtime = tokio::runtime::Builder::new_current_thread().build_local(Default::default()).unwrap();
            Self { all, traffic, runtime }
        }

        /// Opens a connection whose task owns nothing, so that the test decides when it is dropped.
        fn open(&self) -> (OpenConnection, tokio::task::JoinHandle<()>) {
            let connection = self.all.open();
            let task = self.runtime.spawn_local(std::future::pending());
            self.all.set_task(connection.slot(), task.abort_handle());
            (connection, task)
        }

        fn is_aborted(&self, task: tokio::task::JoinHandle<()>) -> bool {
            let ended = async {
                tokio::select! { biased; _ = task => true, () = tokio::task::yield_now() => false }
            };
            self.runtime.block_on(async {
                tokio::task::yield_now().await;
                ended.await
            })
        }
    }

    #[test]
    fn the_connection_that_is_idle_longest_is_closed_first() {
        let fixture = Fixture::new(4, usize::MAX, 1);
        let opened: Vec<_> = (0..4).map(|_| fixture.open()).collect();
        assert!(fixture.all.is_full());
        opened[0].0.set_busy();
        opened[1].0.set_busy();
        opened[1].0.set_idle();
        assert!(fixture.all.close_longest_idle() && fixture.all.close_longest_idle());
        assert!(!fixture.all.is_full());
        assert!(fixture.all.close_longest_idle());
        assert!(!fixture.all.close_longest_idle(), "the last one is busy");
        assert_eq!(fixture.traffic.closed_idle.load(Relaxed), 3);
        let (connections, tasks): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        let aborted: Vec<_> = tasks.into_iter().map(|task| fixture.is_aborted(task)).collect();
        assert_eq!(aborted, [false, true, true, true]);
        drop(connections);
        assert_eq!((fixture.all.sockets.open(), fixture.all.idle.get()), (0, 0));
    }

    #[test]
    fn a_found_connection_that_served_a_request_since_is_not_closed() {
        let fixture = Fixture::new(3, usize::MAX, 1);
        let opened: Vec<_> = (0..3).map(|_| fixture.open()).collect();
        assert!(fixture.all.close_longest_idle());
        opened[1].0.set_busy();
        opened[1].0.set_idle();
        assert!(fixture.all.close_longest_idle());
        let (_connections, tasks): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        let aborted: Vec<_> = tasks.into_iter().map(|task| fixture.is_aborted(task)).collect();
        assert_eq!(aborted, [true, false, true]);
    }

    #[test]
    fn waiting_for_room_ends_when_a_connection_is_idle_or_closed() {
        let fixture = Fixture::new(1, usize::MAX, 1);
        let (connection, _task) = fixture.open();
        connection.set_busy();
        let mut waiting = Box::pin(fixture.all.wait_for_room());
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(waiting.as_mut().poll(&mut cx).is_pending());
        connection.set_idle();
        assert!(waiting.as_mut().poll(&mut cx).is_ready());
        connection.set_busy();
        let mut waiting = Box::pin(fixture.all.wait_for_room());
        assert!(waiting.as_mut().poll(&mut cx).is_pending());
        drop(connection);
        assert!(waiting.as_mut().poll(&mut cx).is_ready());
    }

    fn wait_on(connection: &OpenConnection, since: Instant) -> ListedWait<'_> {
        connection.set_busy();
        connection.add_exchange();
        let service = uuid::Uuid::nil();
        connection.waiting().add(Waiter {
            service,
            since,
            connection: connection.slot(),
            awaited: Awaited::Socket,
            body: None,
        })
    }

    #[test]
    fn only_a_stalled_service_is_shed_for_a_new_connection() {
        let fixture = Fixture::new(3, usize::MAX, 1);
        let opened = [(); 3].map(|()| fixture.open());
        let start = Instant::now();
        let at = |step: usize| start + SURVEY_INTERVAL * step as u32;
        let [oldest, older, newest] = [0, 1, 2].map(|step| wait_on(&opened[step].0, at(step)));
        assert!(fixture.all.shed_for_connection(at(2)) && fixture.all.shed_for_connection(at(3)));
        drop(oldest);
        assert!(!fixture.all.shed_for_connection(at(4)), "the service answers");
        assert_eq!([older.shortage(), newest.shortage()], [None, None]);

        assert!(fixture.all.shed_for_connection(at(4) + STALL_TIME));
        assert_eq!([older.shortage(), newest.shortage()], [None, Some(Shortage::Connections)]);
        drop(newest);
        assert_eq!(fixture.all.waiting.leaving(Shortage::Connections), 0);
    }

    #[test]
    fn no_request_is_shed_for_the_memory_of_unfinished_heads() {
        let fixture = Fixture::new(999, 8 << 20, 1);
        let opened: Vec<_> = (0..200).map(|_| fixture.open()).collect();
        let waits: Vec<_> = opened[..100].iter().map(|(connection, _)| wait_on(connection, Instant::now())).collect();
        for (connection, _) in &opened[100..] {
            connection.change_held(0, 100_000);
        }
        assert!(fixture.traffic.closed_for_memory.load(Relaxed) > 0);
        assert!(waits.iter().all(|wait| wait.shortage().is_none()));
    }

    #[test]
    fn a_connection_with_many_exchanges_is_closed_to_free_upstreams() {
        let fixture = Fixture::new(9, usize::MAX, 1);
        let opened: Vec<_> = (0..3).map(|_| fixture.open()).collect();
        let begin = |connection: &OpenConnection, exchanges| (0..exchanges).for_each(|_| connection.add_exchange());
        begin(&opened[0].0, MANY_EXCHANGES - 1);
        assert!(!fixture.all.close_for_upstreams());
        begin(&opened[1].0, MANY_EXCHANGES);
        begin(&opened[2].0, MANY_EXCHANGES + 1);
        assert!(fixture.all.close_for_upstreams());
        assert!(fixture.all.close_for_upstreams(), "the connection is being closed");
        assert_eq!(fixture.traffic.closed_for_upstreams.load(Relaxed), 1);
        let (_connections, tasks): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        let aborted: Vec<_> = tasks.into_iter().map(|task| fixture.is_aborted(task)).collect();
        assert_eq!(aborted, [false, false, true]);
    }

    #[test]
    fn made_bodies_leave_room_for_shorter_ones_and_close_no_connection() {
        let mb = 1 << 20;
        let fixture = Fixture::new(99, 64 * mb, 1);
        let (connection, _task) = fixture.open();
        assert!(connection.admits_made_body(60 * mb), "an idle worker takes any");

        let admit = |bytes| connection.admits_made_body(bytes).then(|| connection.change_held(0, bytes));
        assert_eq!([8 * mb, mb].map(|bytes| std::iter::from_fn(|| admit(bytes)).count()), [7, 7]);
        assert_eq!(fixture.traffic.closed_for_memory.load(Relaxed), 0);
    }

    #[test]
    fn a_made_body_displaces_one_much_heavier_request_at_a_time() {
        let mb = 1 << 20;
        let fixture = Fixture::new(9, 16 * mb, 1);
        let opened = [(); 3].map(|()| fixture.open());
        for (heavy, _) in &opened[..2] {
            heavy.add_exchange();
            heavy.change_held(0, 7 * mb);
        }

        let (light, _) = &opened[2];
        assert_eq!([3 * mb, 4 * mb].map(|bytes| light.admits_made_body(bytes)), [true, false]);
        light.change_held(0, 3 * mb);
        assert_eq!(fixture.traffic.closed_for_memory.load(Relaxed), 1);
        assert!(!light.admits_made_body(3 * mb), "the closed connection still holds its memory");
    }

    #[test]
    fn the_most_expensive_connections_are_closed_until_the_limit_is_kept() {
        let mb = 1 << 20;
        let fixture = Fixture::new(9, 10 * mb, 1);
        let opened: Vec<_> = (0..5).map(|_| fixture.open()).collect();
        for ((connection, _), held) in opened.iter().zip([mb, 4 * mb, 2 * mb, 3 * mb]) {
            connection.change_held(0, held);
        }
        assert_eq!(fixture.traffic.closed_for_memory.load(Relaxed), 0);
        opened[4].0.change_held(0, mb);
        assert_eq!(fixture.traffic.closed_for_memory.load(Relaxed), 1);
        opened[4].0.change_held(mb, 2 * mb);
        assert_eq!(fixture.traffic.closed_for_memory.load(Relaxed), 1, "memory that is being freed counts as free");
        let (connections, tasks): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        let aborted: Vec<_> = tasks.into_iter().map(|task| fixture.is_aborted(task)).collect();
        assert_eq!(aborted, [false, true, false, false, false]);
        drop(connections);
        assert_eq!((fixture.all.held_bytes.get(), fixture.all.closing_bytes.get()), (0, 0));
        assert!(fixture.all.claimed_bytes.get() <= 2 * CLAIM_BYTES, "the claims were returned");
    }
}
