//! Reserves the memory of a long response that plugins collect.
//!
//! While the worker can spare the memory, the body just counts for its connection. Otherwise the rest stays with the
//! service until the peak is reserved, so that responses are completed in turn instead of all growing at once.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::plugin::exchange::response_control::BUFFERED_RESPONSE_BYTES_MAX;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::buffering::loads::{LoadKind, LoadReservation, RESERVED_COPIES, UnsentResponse};
use crate::exchange::connection::ClientConnection;
use crate::exchange::facts::ExchangeFacts;
use crate::exchange::plugin_run::PluginRun;
use crate::shedding::cpu::turns::id_of_client;
use crate::shedding::shortage::{Shortage, service_of};
use crate::upstream::failure::ResponseFault;

/// The memory of one response.
pub(super) struct ResponseMemory {
    pub connection: Rc<ClientConnection>,
    route: Uuid,
    service: Uuid,
    pub client: IpAddr,
    collected: MemoryState,
    /// For the decompressed body. `collected` stays while it waits, so that the service sends no further bodies meanwhile.
    inflated: MemoryState,
}

enum MemoryState {
    Unreserved,
    Waiting(LocalBoxFuture<'static, Option<LoadReservation>>),
    Reserved(LoadReservation),
    /// The body is complete, and counts until the client has received it or what plugins make of it.
    Unsent(UnsentResponse),
}

impl ResponseMemory {
    pub(super) fn new(facts: &ExchangeFacts, plan: Option<&RoutePlan>) -> Self {
        Self {
            connection: Rc::clone(&facts.connection),
            route: plan.map(|plan| plan.route_id).unwrap_or_default(),
            service: service_of(plan),
            client: facts.client_ip,
            collected: MemoryState::Unreserved,
            inflated: MemoryState::Unreserved,
        }
    }

    /// Returns the memory for the body filters of an exchange. They take over that of a buffered response, for which they
    /// would otherwise wait.
    pub(super) fn for_filters(facts: &ExchangeFacts, plugins: &PluginRun) -> Self {
        plugins.take().unwrap_or_else(|| Self::new(facts, plugins.plan()))
    }

    /// Returns the number of bytes that count against the service.
    pub(super) fn reserved_bytes(&self) -> usize {
        self.collected.bytes().max(self.inflated.bytes())
    }

    /// Ready when plugins may collect more than `held_bytes`. `remaining_bytes`: the rest of the body, if that is known.
    pub(super) fn poll_room(
        &mut self,
        cx: &mut Context<'_>,
        held_bytes: usize,
        remaining_bytes: Option<u64>,
    ) -> Poll<Result<(), Shortage>> {
        if let MemoryState::Unreserved = self.collected {
            let capped = |rest: u64| (held_bytes as u64).saturating_add(rest).min(BUFFERED_RESPONSE_BYTES_MAX as u64);
            let certain_bytes = capped(remaining_bytes.unwrap_or(0)) as usize;
            if certain_bytes <= LONG_BODY_BYTES || self.connection.open.can_spare(RESERVED_COPIES * certain_bytes) {
                return Poll::Ready(Ok(()));
            }
            self.collected = self.join_line(LoadKind::Response, capped(remaining_bytes.unwrap_or(u64::MAX)) as usize);
        }
        self.collected.poll_reserved(cx)
    }

    /// Ready when plugins may decompress a complete body to `inflated_bytes`. Unlike `poll_room`, it always reserves:
    /// the body grows only in its turn, so all waiting bodies would otherwise rely on the same free memory.
    pub(super) fn poll_inflation(&mut self, cx: &mut Context<'_>, inflated_bytes: usize) -> Poll<Result<(), Shortage>> {
        if let MemoryState::Unreserved = self.inflated {
            self.inflated = self.join_line(LoadKind::Inflation, inflated_bytes);
        }
        self.inflated.poll_reserved(cx)
    }

    fn join_line(&self, kind: LoadKind, body_bytes: usize) -> MemoryState {
        let memory = Arc::clone(&self.connection.worker.client_memory);
        let service = self.service;
        let client = id_of_client(self.client);
        let reserving = async move { memory.reserve(kind, service, client, RESERVED_COPIES * body_bytes).await };
        MemoryState::Waiting(reserving.boxed_local())
    }

    /// Whether the worker has room for the `made_bytes` by which body filters have enlarged the response.
    pub(super) fn admits(&self, made_bytes: usize) -> bool {
        self.connection.open.admits_made_body(made_bytes.saturating_sub(self.reserved_bytes()))
    }

    /// Ends the reservation while the body goes on.
    pub(super) fn release(&mut self) {
        if !matches!(self.collected, MemoryState::Unsent(_)) {
            self.collected = MemoryState::Unreserved;
        }
    }

    /// Ends the reservation of a complete body. Further ones of the service then come no faster than responses leave.
    pub(super) fn pass_on(&mut self, unsent_bytes: usize) {
        self.collected.pass_on(unsent_bytes);
        self.inflated.pass_on(unsent_bytes);
    }

    /// Stops counting the response against its service. Call it when the body has moved to the temporary file.
    pub(super) fn clear(&mut self) {
        self.collected = MemoryState::Unreserved;
        self.inflated = MemoryState::Unreserved;
    }

    /// Counts and logs a response that ends for lack of memory after its head was sent.
    #[cold]
    pub(super) fn cut_off(&self, reason: String) -> ResponseFault {
        let route = self.route;
        log_throttled!(warn, by: route, %route, "cutting off a response that plugins change: {reason}");
        self.connection.worker.traffic.shed().memory.fetch_add(1, Relaxed);
        ResponseFault::Plugin(reason.into())
    }
}

impl MemoryState {
    fn bytes(&self) -> usize {
        match self {
            Self::Unreserved | Self::Waiting(_) => 0,
            Self::Reserved(reservation) => reservation.bytes(),
            Self::Unsent(unsent) => unsent.bytes(),
        }
    }

    fn poll_reserved(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Shortage>> {
        if let Self::Waiting(reserving) = self {
            let reservation = ready!(reserving.poll_unpin(cx));
            *self = Self::Unreserved;
            *self = Self::Reserved(reservation.ok_or(Shortage::Memory)?);
        }
        Poll::Ready(Ok(()))
    }

    fn pass_on(&mut self, unsent_bytes: usize) {
        *self = Self::Unsent(match self {
            Self::Unreserved | Self::Waiting(_) => return,
            Self::Reserved(reservation) => reservation.unsent(unsent_bytes),
            Self::Unsent(unsent) => unsent.changed(unsent_bytes),
        });
    }
}
