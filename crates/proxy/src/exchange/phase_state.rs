//! State that the plugins of one exchange pass from one phase to the next. The memory is reused for later exchanges.

use std::cell::{Ref, RefCell, RefMut};

use bytes::Bytes;
use http::header::HeaderValue;
use tidegate_core::entity::Doc;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::plugin::chain::ChainRun;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::exchange::extensions::Extensions;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::trace::recorder::TraceRecorder;
use uuid::Uuid;

/// A shared `PhaseState`. The cell allows the exchange's record to return the memory to the worker's pool when the
/// record is dropped.
#[derive(Default)]
pub struct PhaseStateCell(RefCell<PhaseState>);

/// Results of earlier phases.
#[derive(Default)]
pub struct PhaseState {
    /// The plugin instances that were selected for this exchange.
    pub run: ChainRun,
    /// Id of the authenticated consumer.
    pub consumer: Option<Uuid>,
    pub credential: Option<CredentialRef>,
    /// The request's body, if a plugin needs it.
    pub body: Option<Bytes>,
    /// Changes to the request before it is sent to the upstream.
    pub request_edits: RequestEdits,
    /// Headers to set in the response.
    pub response_headers: Vec<(&'static StaticHeaderName, HeaderValue)>,
    /// Data that plugins keep for their own later phases.
    pub extensions: Extensions,
    /// The times of the exchange, if a plugin traces.
    pub trace: TraceRecorder,
    /// Members to add to the log document.
    pub log_members: Doc,
}

impl PhaseStateCell {
    pub fn borrow(&self) -> Ref<'_, PhaseState> {
        self.0.borrow()
    }

    pub fn borrow_mut(&self) -> RefMut<'_, PhaseState> {
        self.0.borrow_mut()
    }

    pub fn clear(&mut self) {
        self.0.get_mut().clear();
    }
}

impl PhaseState {
    fn clear(&mut self) {
        self.response_headers.clear();
        self.run.clear();
        self.request_edits.clear();
        self.extensions.clear();
        self.trace.clear();
        self.log_members.clear();
        (self.consumer, self.credential, self.body) = (None, None, None);
    }
}
