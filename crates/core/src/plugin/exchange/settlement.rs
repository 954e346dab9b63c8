//! The interface through which the proxy reports how far a request got, so that its price can be decided.

use std::any::Any;
use std::rc::Rc;

use crate::plugin::body_filter::BodyFilter;
use crate::plugin::exchange::model_calls::InvoicedCall;

/// Charges one request, at the latest when it is dropped. A request to the service that outlasts its client keeps it.
/// Times are Unix ms.
pub trait Settlement: Any {
    /// The request was sent to the service, or has a response that stands for one of the service. May be repeated.
    fn reached(&self, now_ms: u64);

    /// A plugin calls a server in place of the service.
    fn calls_function(&self);

    /// Whether the service states the price, so that the request should go on if its client leaves.
    fn awaits_cost(&self) -> bool;

    /// Whether `responded` has any effect.
    fn awaits_response(&self) -> bool;

    /// Called after all plugins have filtered the response head. A returned body filter runs before those of the plugins.
    fn responded(self: Rc<Self>, response: SettledHead, now_ms: u64) -> Option<Box<dyn BodyFilter>>;

    fn model_call_ended(&self, call: &InvoicedCall);

    /// The exchange with the client has ended. Most requests are charged by then, and need no time.
    fn ended(&self, end: SettledEnd, clock: fn() -> u64);

    /// Returns the units that the request is charged, as far as they are known.
    fn units(&self) -> u64;
}

#[derive(Clone, Copy, Debug)]
pub struct SettledHead {
    /// Whether the service speaks gRPC, so that trailers may follow.
    pub is_call: bool,
    /// The HTTP status that means the same as the head's `grpc-status`.
    pub call_status: Option<u16>,
}

#[derive(Clone, Copy, Debug)]
pub struct SettledEnd {
    /// 499 if the client has left before the response.
    pub status: u16,
    /// The HTTP status that means the same as the status of a gRPC call.
    pub call_status: Option<u16>,
    /// Length of the part of the body that the client got.
    pub body_bytes: u64,
}
