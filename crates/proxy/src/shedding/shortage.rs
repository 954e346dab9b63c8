//! The resources for which requests are shed, and how that is reported.

use std::sync::atomic::Ordering::Relaxed;

use tidegate_core::listen::log_interval::LogInterval;
use tidegate_core::traffic::Traffic;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

/// Number of variants of `Shortage`.
pub const SHORTAGES: usize = 4;

/// A resource that has run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Memory,
    /// Client connections.
    Connections,
    /// Outgoing sockets.
    Upstreams,
    /// The CPU time of a worker.
    Cpu,
}

/// Limits the log lines of a node about each shortage.
#[derive(Debug, Default)]
pub struct ShortageLog([LogInterval; SHORTAGES]);

impl Shortage {
    /// Returns the cause of a shed request for operators.
    pub fn cause(self) -> &'static str {
        match self {
            Self::Memory => "too many requests wait for the service: client_memory_max is reached",
            Self::Connections => "too many requests wait for the service: no client connection is left",
            Self::Upstreams => "too many requests wait for the service: no outgoing socket is left",
            Self::Cpu => "the node lacks CPU time, and the client uses more than its share",
        }
    }

    /// Returns the message for the client of a shed request.
    pub fn message(self) -> &'static str {
        if self == Self::Cpu { "the gateway is overloaded" } else { "too many requests wait for the service" }
    }
}

impl ShortageLog {
    /// Counts and logs a request or stream that was shed. `open_responses`: the number of its service's quiet responses,
    /// if they are the cause.
    pub fn report(
        &self,
        shortage: Shortage,
        plan: Option<&RoutePlan>,
        open_responses: Option<usize>,
        traffic: &Traffic,
    ) {
        let shed = traffic.shed();
        let (counter, remedy) = match shortage {
            Shortage::Memory => (&shed.memory, "raise client_memory_max"),
            Shortage::Connections => {
                (&shed.connections, "add nodes, or raise the limit of open files and client_memory_max")
            }
            Shortage::Upstreams => (&shed.upstreams, "add nodes, or raise the limit of open files"),
            Shortage::Cpu => {
                // No service is the cause, and the problem `node_full` is logged.
                shed.cpu.fetch_add(1, Relaxed);
                return;
            }
        };
        counter.fetch_add(1, Relaxed);
        if !self.0[shortage as usize].is_due() {
            return;
        }

        let shown = |name: Option<&str>, id: Uuid| name.map_or_else(|| id.to_string(), str::to_owned);
        let service = plan.and_then(|plan| plan.service.as_ref());
        let advice = match open_responses {
            Some(_) => {
                "its open responses, such as event streams or WebSockets, fill the worker, so new requests get status 503; \
                 check whether the service has stalled"
            }
            None => {
                "responding to some with status 503; check the service and the servers that its plugins call, shorten \
                 their timeouts"
            }
        };
        tracing::warn!(
            service = service.map(|service| shown(service.name.as_deref(), service.id)),
            route = plan.map(|plan| shown(plan.route_name.as_deref(), plan.route_id)),
            open_responses,
            "{}: {advice}, or {remedy}",
            shortage.cause()
        );
    }
}

/// Returns the id of the service for which a request counts. A route without a service counts as one, and so do all
/// requests that have no route yet.
#[inline(always)]
pub fn service_of(plan: Option<&RoutePlan>) -> Uuid {
    plan.map_or(Uuid::nil(), |plan| plan.service.as_ref().map_or(plan.route_id, |service| service.id))
}
