//! Measures what waiting requests hold of each resource of a worker, and sheds them at its limits.

use std::time::Instant;

use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::exchange::connection::open_connections::{ConnectionSlot, EXCHANGE_BYTES, NOT_IDLE, OpenConnections};
use crate::shedding::borrowing::SocketAccount;
use crate::shedding::choice::{ResourceUse, STALL_TIME, SheddingOrder};
use crate::shedding::quiet::ResourceLoad;
use crate::shedding::shortage::{Shortage, service_of};
use crate::shedding::waiting::{Awaited, SURVEY_INTERVAL, Waiter};

/// The amount that stands for one socket. Requests that share a socket hold a part of it.
const SOCKET: usize = 1024;
/// Assumed number of requests on an HTTP/2 connection to an upstream.
const REQUESTS_PER_SHARED_SOCKET: usize = 100;
/// A stalled service loses one of this many parts of all sockets at once, because each choice reads all requests.
const SHED_PARTS: usize = 32;

impl OpenConnections {
    /// Returns the shortage for which a new request is not sent to its service. `outgoing`: the sockets to upstreams.
    #[inline(always)]
    pub fn refusal(&self, service: &Uuid, outgoing: &SocketAccount) -> Option<Shortage> {
        let crowded = if self.waiting.quiet().count > 0 { self.crowded_by(service, outgoing) } else { None };
        crowded.or_else(|| self.waiting.refusal(service))
    }

    /// Returns a resource that the quiet responses of this service are about to use up.
    #[inline(never)]
    fn crowded_by(&self, service: &Uuid, outgoing: &SocketAccount) -> Option<Shortage> {
        let quiet = self.waiting.quiet();
        let busy = self.sockets.open().saturating_sub(self.idle.get());
        let room_bytes = self.memory.room_bytes(self.claimed_bytes.get());
        let loads = [
            (Shortage::Memory, room_bytes, self.claimed_bytes.get(), quiet.count * EXCHANGE_BYTES),
            (Shortage::Connections, self.sockets.reach(), busy, quiet.count),
            (Shortage::Upstreams, outgoing.reach(), self.waiting.sockets(), quiet.sockets),
        ];
        let crowded = loads.into_iter().find(|&(_, max, used, quiet)| ResourceLoad { max, used, quiet }.is_crowded());
        crowded.filter(|_| quiet.has_most(service)).map(|(shortage, ..)| shortage)
    }

    /// Sheds requests of a stalled service to free their client connections. Returns whether the caller should wait
    /// instead of closing an idle connection.
    ///
    /// A service that answers loses nothing, because new connections can wait. Its oldest request shows whether it does.
    pub fn shed_for_connection(&self, now: Instant) -> bool {
        if self.waiting.leaving(Shortage::Connections) > 0 {
            return true;
        }
        if self.next_survey_at.get().is_some_and(|at| now < at) {
            return self.watched_since.get().is_some();
        }

        let usage = self.connection_use();
        let order =
            self.shedding_order(usage, |_, connection| SOCKET.checked_div(connection.exchanges as usize).unwrap_or(0));
        let watched = self.watched_since.take();
        if order.is_next_stalled(now) {
            return self.waiting.shed(order, usage.total / SHED_PARTS, Shortage::Connections, now) > 0;
        }

        let oldest = order.oldest_of_next().filter(|oldest| watched.is_none_or(|watched| watched == *oldest));
        let oldest = oldest.filter(|oldest| now < *oldest + 2 * STALL_TIME);
        self.watched_since.set(oldest);
        self.next_survey_at.set(Some(now + SURVEY_INTERVAL));
        oldest.is_some()
    }

    /// Sheds requests to free at least one of the worker's `open_sockets` connections to upstreams. Returns false if
    /// waiting requests are not the cause.
    pub fn shed_for_upstreams(&self, open_sockets: usize, now: Instant) -> bool {
        let total = open_sockets.saturating_mul(SOCKET);
        let order = self.upstream_order(total);
        let is_batch = self.waiting.leaving(Shortage::Upstreams) == 0 && order.is_next_stalled(now);
        let needed = if is_batch { SOCKET.max(total / SHED_PARTS) } else { SOCKET };
        self.waiting.shed(order, needed, Shortage::Upstreams, now);
        self.waiting.leaving(Shortage::Upstreams) > 0
    }

    /// Sheds requests of a stalled service to free sockets for plugins or for other workers. No response is cut off for
    /// that, because both always have some.
    pub fn shed_for_others(&self, open_sockets: usize, now: Instant) {
        let total = open_sockets.saturating_mul(SOCKET);
        let order = self.upstream_order(total);
        if order.is_next_stalled(now) {
            self.waiting.shed(order.take_while(|holding| holding.is_refusable), total / 4, Shortage::Upstreams, now);
        }
    }

    /// Frees client connections beyond the worker's share, because another worker lacks them.
    pub fn return_borrowed(&self, now: Instant) {
        if self.sockets.exceeds_share() && !self.shed_for_connection(now) {
            let mut left = self.sockets.open().div_ceil(SHED_PARTS);
            while left > 0 && self.sockets.exceeds_share() && self.close_longest_idle() {
                left -= 1;
            }
        }
    }

    /// Counts and logs a request or stream that was shed.
    pub fn report_shed(&self, shortage: Shortage, plan: Option<&RoutePlan>) {
        let quiet = self.waiting.quiet();
        let open_responses =
            Some(quiet.count_of(&service_of(plan))).filter(|count| *count > self.waiting.count() - quiet.count);
        self.memory.shortages.report(shortage, plan, open_responses, &self.traffic);
    }

    /// Whether enough requests wait to be the cause of a lack of client connections.
    pub(super) fn has_many_waiting(&self) -> bool {
        self.waiting.count() * SOCKET > self.connection_use().blameless()
    }

    /// Sheds requests that hold `excess` bytes, as far as waiting requests are the cause.
    pub(super) fn shed_for_memory(&self, excess: usize) {
        let slots = self.slots.borrow();
        let idle = slots.iter().filter(|connection| connection.idle_since != NOT_IDLE);
        let without_request = idle.map(|connection| connection.held_bytes).sum();
        let usage = ResourceUse { total: self.held_bytes.get(), without_request };
        let order = self.shedding_order(usage, |waiter, connection| match connection.exchanges {
            0 | 1 => connection.held_bytes,
            _ => EXCHANGE_BYTES + waiter.body.as_ref().map_or(0, |body| body.bytes()),
        });
        self.waiting.shed(order, excess, Shortage::Memory, Instant::now());
    }

    fn connection_use(&self) -> ResourceUse {
        ResourceUse { total: self.sockets.open() * SOCKET, without_request: self.idle.get() * SOCKET }
    }

    fn upstream_order(&self, total: usize) -> SheddingOrder {
        self.shedding_order(ResourceUse { total, without_request: 0 }, |waiter, _| match waiter.awaited {
            Awaited::Socket => SOCKET,
            Awaited::SharedSocket => SOCKET / REQUESTS_PER_SHARED_SOCKET,
            Awaited::Other => 0,
        })
    }

    /// `amount`: returns the part of the resource that a request holds.
    fn shedding_order(&self, usage: ResourceUse, amount: fn(&Waiter, &ConnectionSlot) -> usize) -> SheddingOrder {
        let slots = self.slots.borrow();
        self.waiting.order(usage, |waiter| {
            let connection = slots.get(waiter.connection).filter(|connection| !connection.is_closing);
            connection.map_or((0, 0), |connection| (amount(waiter, connection), connection.held_bytes))
        })
    }
}
