//! The two kinds of listeners that serve the console: those of the Admin API, and those of `admin_gui_listen`.
//!
//! Without a token, the console is closed on every listener that other machines can reach. Kong's users have such
//! listeners in their settings, and must not get an open console by an upgrade.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use http::request::Parts;
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::server::service::{AdminHeaderOptions, AdminService};
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::console::response;
use crate::console::service::{Console, ROOT, is_own};

/// The Admin API, with the console below `/console`.
pub(crate) struct ApiListener(pub Arc<Console>);

/// The console alone.
pub(crate) struct ConsoleListener {
    pub console: Arc<Console>,
    /// Whether the Admin API is off or verifies the certificates of clients. The console would be a way around that, so
    /// it needs a token on loopback addresses, too.
    pub is_api_guarded: bool,
}

impl AdminService for ApiListener {
    fn header_options(&self) -> &AdminHeaderOptions {
        self.0.api.header_options()
    }

    fn has_entity(&self, kind: Kind, id: Uuid) -> bool {
        self.0.api.handles.has_entity(kind, id)
    }

    fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply> {
        match is_own(head.uri.path()) {
            true => self.0.rejection(head, is_loopback, !is_loopback),
            false => self.0.api.rejection(head, is_loopback),
        }
    }

    async fn answer(&self, request: Request<Bytes>) -> Reply {
        if !is_own(request.uri().path()) {
            return self.0.api.answer(request).await;
        }
        let (head, body) = request.into_parts();
        Box::pin(self.0.answer(head, body)).await
    }
}

impl AdminService for ConsoleListener {
    fn header_options(&self) -> &AdminHeaderOptions {
        self.console.api.header_options()
    }

    fn has_entity(&self, kind: Kind, id: Uuid) -> bool {
        self.console.api.handles.has_entity(kind, id)
    }

    /// `/` is the first page, too. All other paths lead there, so that bookmarks of Kong Manager work with any
    /// `admin_gui_path`.
    fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply> {
        let refusal = self.console.rejection(head, is_loopback, !is_loopback || self.is_api_guarded);
        let path = head.uri.path();
        refusal.or_else(|| (path != "/" && !is_own(path)).then(|| response::redirect(ROOT)))
    }

    async fn answer(&self, request: Request<Bytes>) -> Reply {
        let (head, body) = request.into_parts();
        Box::pin(self.console.answer(head, body)).await
    }
}
