//! The calls to language models that plugins make for an exchange.

use std::rc::Rc;

use tidegate_entity::Doc;

use crate::traffic::models::ModelCall;

/// In `Exchange::extensions`. The proxy finishes the calls when the exchange ends, before the phases `measure` and `log`.
#[derive(Default)]
pub struct ModelCalls(pub Vec<Rc<dyn OpenModelCall>>);

/// A call whose answer may still be arriving.
pub trait OpenModelCall {
    /// Ends the call with what has arrived, and adds its members to the log document if there is one. Returns `None` if
    /// the call has used nothing.
    fn finish(&self, log_members: Option<&mut Doc>) -> Option<ModelCall>;
}
