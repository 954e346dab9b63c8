//! The memory limit for the client connections of all workers.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tidegate_base::memory::{self, MemoryLoan};
use tidegate_core::listen::log_interval::LogInterval;
use uuid::Uuid;

use crate::buffering::loads::{BodyLoads, LoadKind, LoadReservation, ServiceLine};
use crate::io::receive_window::WindowBudget;
use crate::shedding::borrowing::CommonSockets;
use crate::shedding::shortage::ShortageLog;

/// The node's memory is measured each time that the claims have grown by this many bytes.
const MEASURING_STEP_BYTES: usize = 4 << 20;
/// A plugin that parses and rewrites a response may need this many times the response's reservation in addition.
const STEP_RESERVATIONS: usize = 2;
/// Maximum wait for a reservation; the default timeout of a service.
const RESERVATION_WAIT_MAX: Duration = Duration::from_secs(60);

/// The node's memory limit for client connections, of which each worker claims a part.
#[derive(Debug)]
pub struct ClientMemory {
    /// The limit without a loan.
    guaranteed_bytes: usize,
    loan: Option<&'static MemoryLoan>,
    pub workers: usize,
    /// The client connections that workers borrow. Their number follows from the limit, too.
    pub connections: Arc<CommonSockets>,
    /// Sum of all workers' claims in bytes.
    claimed_bytes: AtomicUsize,
    /// Bytes that workers have claimed since the start, without subtracting releases. It times the measurements.
    grown_bytes: AtomicUsize,
    /// The bodies that are loaded for plugins, by `LoadKind`. They take what the workers have not claimed.
    loads: [Arc<BodyLoads>; LoadKind::ALL.len()],
    /// The part of the limit that widened HTTP/2 windows for request bodies may take.
    pub request_windows: Arc<WindowBudget>,
    /// The same for the responses of upstreams.
    pub response_windows: Arc<WindowBudget>,
    /// Limits the log lines about connections that are closed because of this limit.
    pub report_memory: LogInterval,
    /// Limits the log lines about connections that are closed because too many are open.
    pub report_full: LogInterval,
    /// Limits the log lines about connections that are closed because they use up the connections to upstreams.
    pub report_upstreams: LogInterval,
    /// Limits the log lines about connections that are closed because of requests with very many fields.
    pub report_fields: LogInterval,
    pub shortages: ShortageLog,
}

impl ClientMemory {
    pub fn new(limit_bytes: usize, workers: usize) -> Self {
        Self {
            guaranteed_bytes: limit_bytes,
            loan: None,
            workers: workers.max(1),
            connections: Arc::default(),
            claimed_bytes: AtomicUsize::new(0),
            grown_bytes: AtomicUsize::new(0),
            loads: LoadKind::ALL.map(BodyLoads::of),
            request_windows: WindowBudget::new(limit_bytes / 4),
            response_windows: WindowBudget::new(limit_bytes / 4),
            report_memory: LogInterval::default(),
            report_full: LogInterval::default(),
            report_upstreams: LogInterval::default(),
            report_fields: LogInterval::default(),
            shortages: ShortageLog::default(),
        }
    }

    /// Lets the limit follow a loan, as far as that is larger.
    pub fn borrowing(self, loan: Option<&'static MemoryLoan>) -> Self {
        Self { loan, ..self }
    }

    pub fn limit_bytes(&self) -> usize {
        self.loan.map_or(0, |loan| loan.room_bytes.load(Relaxed)).max(self.guaranteed_bytes)
    }

    pub(crate) fn line_of(&self, kind: LoadKind, service: Uuid) -> Arc<ServiceLine> {
        self.loads[kind as usize].line_of(service)
    }

    /// Returns the part of the limit that neither the workers nor the other kinds of bodies hold.
    pub(crate) fn load_room_bytes(&self, kind: LoadKind) -> usize {
        let others = self.loads.iter().enumerate().filter(|(position, _)| *position != kind as usize);
        let reserved_bytes: usize = others.map(|(_, loads)| loads.reserved_bytes()).sum();
        self.limit_bytes().saturating_sub(self.claimed_bytes.load(Relaxed) + reserved_bytes)
    }

    /// Waits in the line of a service until the memory is reserved; `None` after `RESERVATION_WAIT_MAX`.
    pub(crate) async fn reserve(
        &self,
        kind: LoadKind,
        service: Uuid,
        client: Uuid,
        bytes: usize,
    ) -> Option<LoadReservation> {
        let line = self.line_of(kind, service);
        let reserving =
            line.reserve(client, bytes, || self.load_room_bytes(kind).min(self.room_beside_step(kind, bytes)));
        tokio::time::timeout(RESERVATION_WAIT_MAX, reserving).await.ok()
    }

    /// Returns how much all responses may reserve so that a plugin can still process the one that asks for `bytes`.
    /// Otherwise loaded responses could fill the node, and none of them could be processed.
    fn room_beside_step(&self, kind: LoadKind, bytes: usize) -> usize {
        if self.loan.is_none() || !kind.is_response() {
            return usize::MAX;
        }
        let spare_bytes = memory::measure().spare_bytes() as usize;
        // An overdraft waits while the service's unsent responses exceed the room. The minimum lets it pass one slow client.
        spare_bytes.saturating_sub(STEP_RESERVATIONS * bytes).max(bytes / 2)
    }

    /// Returns one worker's equal share of the limit.
    pub fn share_bytes(&self) -> usize {
        self.limit_bytes() / self.workers
    }

    /// Returns one worker's equal share of the limit without a loan.
    pub fn guaranteed_share_bytes(&self) -> usize {
        self.guaranteed_bytes / self.workers
    }

    /// Returns the claim up to which a worker frees nothing, given its present one.
    pub fn room_bytes(&self, own_claim: usize) -> usize {
        let others = self.claimed_bytes.load(Relaxed).saturating_sub(own_claim);
        let limit = self.limit_bytes();
        // A loan may be half of the node's memory, so the workers must not exceed it by as much.
        let own_share = self.guaranteed_bytes.max(limit / 2) / self.workers;
        limit.saturating_sub(others).max(own_share)
    }

    /// Returns the mean of all workers' claims.
    pub fn mean_claim(&self) -> usize {
        self.claimed_bytes.load(Relaxed) / self.workers
    }

    /// Replaces one worker's claim. Returns the number of bytes that this worker must free.
    ///
    /// A worker frees memory only when all claims together exceed the limit and its own claim exceeds an equal share.
    /// So an attack on one worker does not close cheap connections of the others, and the claims never exceed twice the
    /// limit.
    pub fn update_claim_and_excess(&self, before: usize, now: usize) -> usize {
        let claimed = if now >= before {
            self.claimed_bytes.fetch_add(now - before, Relaxed).saturating_add(now - before)
        } else {
            self.claimed_bytes.fetch_sub(before - now, Relaxed).saturating_sub(before - now)
        };
        if let Some(loan) = self.loan {
            loan.held_bytes.store(claimed, Relaxed);
            self.follow_growth(loan, claimed, now.saturating_sub(before));
        }
        let excess = now.saturating_sub(self.room_bytes(now));
        if excess > 0 && self.was_promised(excess, claimed) { 0 } else { excess }
    }

    /// Whether responses have reserved the `excess` over the limit, which may have been higher then. No connection is
    /// closed for such an excess until the node is full.
    #[cold]
    fn was_promised(&self, excess: usize, claimed: usize) -> bool {
        let kinds = LoadKind::ALL.into_iter().filter(|kind| kind.is_response());
        let reserved_bytes = kinds.map(|kind| self.loads[kind as usize].reserved_bytes()).sum();
        self.loan.is_some() && excess <= reserved_bytes && memory::measure().tolerates_clients(claimed)
    }

    /// Lowers the loan if the node is short of memory. The next update of the budget could be too late, because a growing
    /// body leaves copies behind that no claim counts.
    fn follow_growth(&self, loan: &MemoryLoan, claimed: usize, added: usize) {
        let grown = self.grown_bytes.fetch_add(added, Relaxed);
        if grown % MEASURING_STEP_BYTES + added >= MEASURING_STEP_BYTES {
            loan.room_bytes.fetch_min(memory::measure().growing_client_bytes(claimed), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_worker_over_its_share_frees_memory() {
        let memory = ClientMemory::new(100, 4);
        assert_eq!(memory.update_claim_and_excess(0, 90), 0, "a worker may use what the others do not need");
        assert_eq!(memory.update_claim_and_excess(0, 25), 0, "within its share");
        assert_eq!(memory.update_claim_and_excess(25, 30), 5, "over its share, and over the limit");
        assert_eq!(memory.update_claim_and_excess(90, 95), 25);
        assert_eq!(memory.update_claim_and_excess(95, 0), 0);
        assert_eq!(memory.update_claim_and_excess(30, 100), 0);
    }

    #[test]
    fn a_reserved_response_may_grow_although_the_loan_has_shrunk() {
        let loan: &'static MemoryLoan = Box::leak(Box::default());
        let memory = ClientMemory::new(100, 1).borrowing(Some(loan));
        loan.room_bytes.store(1_000, Relaxed);
        let line = memory.line_of(LoadKind::Response, Uuid::nil());
        let reservation = line.try_reserve(300, memory.load_room_bytes(LoadKind::Response));

        loan.room_bytes.store(0, Relaxed);
        assert_eq!(memory.update_claim_and_excess(0, 400), 0);
        assert_eq!(memory.update_claim_and_excess(400, 401), 301);
        drop(reservation);
        assert_eq!(memory.update_claim_and_excess(401, 400), 300);
    }
}
