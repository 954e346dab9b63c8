//! The calls to language models that plugins make for an exchange.

use std::rc::Rc;

use tidegate_entity::Doc;

use crate::traffic::models::{ModelCall, TokenCounts};

/// In `Exchange::extensions`. The proxy finishes the calls when the exchange ends, before the phases `measure` and `log`.
#[derive(Default)]
pub struct ModelCalls(pub Vec<Rc<dyn OpenModelCall>>);

/// A call whose answer may still be arriving.
pub trait OpenModelCall {
    /// Ends the call with what has arrived, and adds its members to the log document if there is one. Returns `None` if
    /// the call has used nothing.
    fn finish(&self, log_members: Option<&mut Doc>) -> Option<ModelCall>;

    /// Returns what the customer pays for the call that `finish` has returned.
    fn invoiced(&self, call: &ModelCall) -> InvoicedCall {
        InvoicedCall { tokens: call.tokens, cost: call.cost, ..InvoicedCall::default() }
    }
}

/// The usage of a call, without what a budget adds as a precaution.
#[derive(Clone, Copy, Debug, Default)]
pub struct InvoicedCall {
    pub tokens: TokenCounts,
    pub cost: f64,
    /// The parts of both that the provider has not reported.
    pub estimated_tokens: u64,
    pub estimated_cost: f64,
}
