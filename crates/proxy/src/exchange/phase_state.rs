//! State that the plugins of one exchange pass from one phase to the next. The memory is reused for later exchanges.

use std::cell::{OnceCell, Ref, RefCell, RefMut};
use std::rc::Rc;

use bytes::Bytes;
use http::header::HeaderValue;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::plugin::chain::ChainRun;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::exchange::extensions::Extensions;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::trace::recorder::TraceRecorder;
use tidegate_entity::Doc;
use uuid::Uuid;

/// Maximum number of pooled states; further ones are freed.
const POOLED_MAX: usize = 64;

/// The state of one exchange. It takes memory from the pool at its first change, so exchanges without plugins all read
/// the same empty state, which stays in the processor's cache.
pub struct PhaseStateCell {
    own: OnceCell<OwnState>,
    pool: Rc<PhaseStatePool>,
}

type OwnState = Box<RefCell<PhaseState>>;

/// The unused states of one worker.
#[derive(Default)]
pub struct PhaseStatePool {
    /// Never changed.
    empty: RefCell<PhaseState>,
    unused: RefCell<Vec<OwnState>>,
}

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
    pub fn new(pool: &Rc<PhaseStatePool>) -> Self {
        Self { own: OnceCell::new(), pool: Rc::clone(pool) }
    }

    #[inline]
    pub fn borrow(&self) -> Ref<'_, PhaseState> {
        self.own.get().map_or(&self.pool.empty, |own| own).borrow()
    }

    #[inline]
    pub fn borrow_mut(&self) -> RefMut<'_, PhaseState> {
        self.own.get_or_init(|| self.pool.unused.borrow_mut().pop().unwrap_or_default()).borrow_mut()
    }

    /// Like `borrow_mut`, to remove something. `None`: the state is empty.
    #[inline]
    pub fn filled(&self) -> Option<RefMut<'_, PhaseState>> {
        self.own.get().map(|own| own.borrow_mut())
    }
}

impl Drop for PhaseStateCell {
    fn drop(&mut self) {
        let Some(mut own) = self.own.take() else { return };
        own.get_mut().clear();
        let mut unused = self.pool.unused.borrow_mut();
        if unused.len() < POOLED_MAX {
            unused.push(own);
        }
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
        self.consumer = None;
        self.credential = None;
        self.body = None;
    }
}
