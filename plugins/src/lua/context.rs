//! The data that Lua functions keep from one phase of an exchange to the next.

use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use http::HeaderMap;
#[cfg(feature = "lua")]
use mlua::{Table, WeakLua};
use tidegate_core::entity::Doc;
use tidegate_core::http1::edits::HeaderEdits;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::exchange::extensions::Extensions;
use uuid::Uuid;

/// The data that Lua functions keep during one exchange. Clones share the data.
#[derive(Clone, Default)]
pub struct LuaContext(Rc<ContextData>);

#[derive(Default)]
struct ContextData {
    #[cfg(feature = "lua")]
    tables: RefCell<Vec<(ContextTable, Table)>>,
    /// The state that has run code for the exchange. The tables belong to it.
    #[cfg(feature = "lua")]
    state: std::cell::OnceCell<WeakLua>,
    /// Response headers that were set before the response existed.
    response_headers: RefCell<HeaderEdits>,
    /// The body of the response, if `kong.service.request.enable_buffering` was called. It grows while it is sent.
    response_body: RefCell<Option<KeptBody>>,
    /// Members for the log document that were set while the response's body was sent.
    log_members: RefCell<Doc>,
}

/// The body of a response, as far as it was sent.
#[derive(Default)]
struct KeptBody {
    bytes: Vec<u8>,
    /// Whether a filter keeps the body.
    has_begun: bool,
}

/// A table that exists once per exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContextTable {
    /// `kong.ctx.shared`
    Shared,
    /// `kong.ctx.plugin` of the plugin instance with this id.
    Plugin(Uuid),
    /// `ngx.ctx`
    Nginx,
}

impl LuaContext {
    /// Returns the context of an exchange, and creates it if there is none.
    pub fn of(extensions: &mut Extensions) -> Self {
        if let Some(context) = extensions.find::<Self>() {
            return context.clone();
        }
        let context = Self::default();
        extensions.insert(context.clone());
        context
    }

    /// The tables that exist in this exchange.
    #[cfg(feature = "lua")]
    pub(super) fn tables(&self) -> &RefCell<Vec<(ContextTable, Table)>> {
        &self.0.tables
    }

    /// The state that has run code for the exchange.
    #[cfg(feature = "lua")]
    pub(super) fn state(&self) -> &std::cell::OnceCell<WeakLua> {
        &self.0.state
    }

    /// The headers that functions set for a response that does not exist yet.
    pub fn response_headers(&self) -> &RefCell<HeaderEdits> {
        &self.0.response_headers
    }

    /// Moves the headers that functions set before the response existed to `headers`, those of the response.
    pub fn move_response_headers(extensions: &Extensions, headers: &mut HeaderMap) {
        if let Some(context) = extensions.find::<Self>() {
            context.0.response_headers.take().apply(headers);
        }
    }

    /// Moves the log members that functions set while the response was sent to the log document.
    pub fn move_log_members(extensions: &Extensions, entry: &mut Arc<LogEntry>) {
        let Some(context) = extensions.find::<Self>() else { return };
        for (name, value) in context.0.log_members.take() {
            Arc::make_mut(entry).set_member(&name, value);
        }
    }

    /// Makes the next filter of the response's body keep a copy for the phase `log`.
    pub fn keep_response_body(&self) {
        self.0.response_body.borrow_mut().get_or_insert_default();
    }

    /// Whether the response's body has to be kept and no filter does so yet. The caller has to keep it then.
    pub fn begin_response_body(&self) -> bool {
        match &mut *self.0.response_body.borrow_mut() {
            Some(body) => !std::mem::replace(&mut body.has_begun, true),
            None => false,
        }
    }

    /// Keeps a piece of the response's body, unless the body gets longer than `bytes_max`.
    pub fn extend_response_body(&self, piece: &[u8], bytes_max: usize) {
        if let Some(body) = &mut *self.0.response_body.borrow_mut()
            && body.bytes.len() + piece.len() <= bytes_max
        {
            body.bytes.extend_from_slice(piece);
        }
    }

    /// Returns the kept part of the response's body; `None` if it was not to be kept.
    pub fn response_body(&self) -> Option<Ref<'_, [u8]>> {
        Ref::filter_map(self.0.response_body.borrow(), |body| Some(&*body.as_ref()?.bytes)).ok()
    }

    /// The log members that functions set while the response was sent.
    pub fn log_members(&self) -> &RefCell<Doc> {
        &self.0.log_members
    }
}
