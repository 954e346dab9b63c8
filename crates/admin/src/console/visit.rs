//! A request to the console as a page sees it: its arguments, its rights, and its way to the Admin API.

use std::any::{Any, type_name};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Method, Request, StatusCode};
use maud::{Html, ToHtml, html};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tidegate_access::right::Right;
use tidegate_access::token::Role;
use tidegate_admin_http::query::{QueryArguments, link};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_admin_http::server::service::{AdminService, ClientIp};
use tidegate_admin_http::typed::TypedBody;

use crate::api::AdminApi;
use crate::background::VIEWS;
use crate::caller::Caller;
use crate::console::page::{ApiAnswer, Outcome, Page};
use crate::console::rights;
use crate::console::session::{Access, Session};
use crate::console::shared_reads::{SharedAnswer, SharedRead, SharedReads};
use crate::handles::AdminHandles;

/// Time for which `Visit::recent` waits for other nodes. It is enough for those in the same region.
const RECENT_WAIT: Duration = Duration::from_millis(15);
/// Number of nodes above which it does not wait at all, because so many do not answer in that time.
const RECENT_NODES_MAX: usize = 8;

/// An authorized request.
#[derive(Clone)]
pub(crate) struct Visit {
    pub query: QueryArguments,
    /// The fields of a posted form.
    pub form: QueryArguments,
    /// The decoded segments of the path after `/console`.
    pub(super) segments: Vec<String>,
    pub(super) is_post: bool,
    pub(super) session: Session,
    pub caller: Caller,
    pub(super) api: Arc<AdminApi>,
    pub(super) reads: Arc<SharedReads>,
}

impl Visit {
    /// Returns an argument of the query without spaces around it; `None` if it is missing or empty.
    pub(crate) fn argument(&self, name: &str) -> Option<&str> {
        self.query.first(name).map(str::trim).filter(|value| !value.is_empty())
    }

    /// As `argument`, for a field of the posted form.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.form.first(name).map(str::trim).filter(|value| !value.is_empty())
    }

    pub(crate) fn is_post(&self) -> bool {
        self.is_post
    }

    pub(crate) fn may_write(&self) -> bool {
        self.session.access == Access::Write
    }

    /// Whether the visitor may read what needs this right.
    pub(crate) fn may_read(&self, right: Right) -> bool {
        self.caller.identity.has(right, false)
    }

    /// Whether the visitor has the right for the page at this address.
    pub(crate) fn may_open(&self, href: &str) -> bool {
        let path = href.split(['?', '#']).next().unwrap_or_default();
        let (right, is_write) = rights::of_page(&Vec::from_iter(path.split('/').skip(2)));
        self.caller.identity.has(right, is_write)
    }

    /// Returns a link to a page, or only its text if the visitor may not open it.
    pub(crate) fn link(&self, href: &str, text: impl ToHtml) -> Html {
        html! { @if self.may_open(href) { a href=(href) { (text) } } @else { (text) } }
    }

    /// Returns a button that leads to the form for a block with this `consumer`, `subject` or `ip`.
    pub(crate) fn block_button(&self, field: &str, value: &str) -> Html {
        let href = link("/console/config/blocks/new", &[(field, Some(value))]);
        html! { @if self.may_configure() && self.may_open(&href) { a.button.danger href=(href) { "Block" } } }
    }

    /// Whether the node requires no token.
    pub(crate) fn is_open(&self) -> bool {
        self.api.auth.is_open()
    }

    /// Whether the visitor may write, and the store accepts writes of single entities.
    pub(crate) fn may_configure(&self) -> bool {
        self.may_write() && self.handles().ledger.store().writable()
    }

    /// Whether this is the page of the status listener, which shows no addresses and links to no other page.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.session.access == Access::Status
    }

    /// Returns the parts of the node, for reading; `StoredEntities` has the entities that the visitor sees. Writes go through `call`, which checks and records them.
    pub(crate) fn handles(&self) -> &AdminHandles {
        &self.api.handles
    }

    /// Reads a path of the Admin API whose handler responds with a `T`.
    pub(crate) async fn get<T: Any + Send + Sync>(&self, target: &str) -> Result<Arc<T>, ApiAnswer> {
        downcast(self.read(target).await)
    }

    /// As `get`, for paths that ask all nodes. The answer may be some seconds old.
    pub(crate) async fn shared<T: Any + Send + Sync>(&self, target: &str) -> Result<Arc<T>, ApiAnswer> {
        downcast(self.shared_read(target).current().await)
    }

    /// As `shared`, but does not wait for distant nodes: returns the answer before, if there is one.
    pub(crate) async fn recent<T: Any + Send + Sync>(&self, target: &str) -> Result<Option<Arc<T>>, ApiAnswer> {
        let is_small = self.handles().cluster.view().nodes.len() <= RECENT_NODES_MAX;
        let limit = if is_small { RECENT_WAIT } else { Duration::ZERO };
        self.shared_read(target).within(limit).await.map(downcast).transpose()
    }

    /// Runs a read whose work grows with the number of customers.
    pub(crate) async fn in_background<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, ApiAnswer> {
        let visit = self.clone();
        VIEWS.run(move || read(&visit)).await.map_err(|panic| parsed(reply::unexpected(&panic)))
    }

    /// Reads the path of an entity.
    pub(crate) async fn document(&self, target: &str) -> Result<Value, ApiAnswer> {
        Ok(self.call(Method::GET, target, None).await.ok()?.body)
    }

    /// Returns the response to a path of the Admin API as a file.
    pub(crate) async fn download(&self, target: &str) -> Outcome {
        let reply = self.send(Method::GET, target, HeaderMap::new(), None).await;
        if reply.status().is_success() { Ok(Page::File(Box::new(reply))) } else { Err(parsed(reply)) }
    }

    /// Sends a request to the Admin API.
    pub(crate) async fn call(&self, method: Method, target: &str, body: Option<&Value>) -> ApiAnswer {
        self.call_with(method, target, HeaderMap::new(), body).await
    }

    pub(crate) async fn call_with(
        &self,
        method: Method,
        target: &str,
        headers: HeaderMap,
        body: Option<&Value>,
    ) -> ApiAnswer {
        parsed(self.send(method, target, headers, body).await)
    }

    /// Returns the events of a path of the Admin API that sends each of them as one part.
    pub(crate) async fn events<T: DeserializeOwned + Send + 'static>(
        &self,
        target: &str,
    ) -> Result<BoxStream<'static, serde_json::Result<T>>, ApiAnswer> {
        let reply = self.send(Method::GET, target, HeaderMap::new(), None).await;
        let Some(parts) = reply.extensions().get::<ReplyStream>().and_then(ReplyStream::take) else {
            return Err(parsed(reply));
        };
        let event = |part: Bytes| part.strip_prefix(b"data: ").map(serde_json::from_slice::<T>);
        Ok(parts.flat_map(move |part| stream::iter(event(part))).boxed())
    }

    /// Returns a form that posts to `action`, or nothing if the visitor may not write.
    pub(crate) fn post_form(&self, action: &str, content: Html) -> Html {
        html! { @if self.may_write() { form method="post" action=(action) { (self.csrf_field()) (content) } } }
    }

    /// Returns the hidden field that every posted form needs.
    pub(crate) fn csrf_field(&self) -> Html {
        html! { input type="hidden" name="csrf" value=(self.session.csrf); }
    }

    async fn read(&self, target: &str) -> SharedAnswer {
        let reply = self.send(Method::GET, target, HeaderMap::new(), None).await;
        if !reply.status().is_success() {
            return Err(parsed(reply));
        }
        reply.extensions().get::<TypedBody>().cloned().ok_or_else(|| unreadable(target))
    }

    fn shared_read(&self, target: &str) -> SharedRead {
        let visit = self.clone();
        let owned = target.to_owned();
        let fetch = async move {
            let answer = visit.read(&owned).await;
            (answer, visit.handles().cluster.view().nodes.len())
        };
        // Answers, also refusals, are shared only between visitors with the same rights.
        let identity = &self.caller.identity;
        let rights =
            identity.token().filter(|token| token.role != Role::Admin).map(|token| token.id).unwrap_or_default();
        self.reads.read(&format!("{rights} {target}"), fetch.boxed())
    }

    async fn send(&self, method: Method, target: &str, mut headers: HeaderMap, body: Option<&Value>) -> Reply {
        let is_write = method != Method::GET;
        if is_write && !(self.is_post && self.may_write()) {
            return reply::message(StatusCode::FORBIDDEN, "only a posted form of a visitor who may write can do this");
        }
        let Ok(uri) = target.parse() else { return reply::bad_request("the name is too long for a URL") };
        let mut request = Request::new(body.map(|body| Bytes::from(body.to_string())).unwrap_or_default());
        if body.is_some() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        if let Some(client) = self.caller.client {
            request.extensions_mut().insert(ClientIp(client));
        }
        request.extensions_mut().insert(self.caller.identity.clone());
        // Boxed, because the future of every page would otherwise contain that of the whole API.
        let reply = self.api.answer(request).boxed().await;
        if is_write {
            self.reads.clear();
        }
        reply
    }
}

fn parsed(reply: Reply) -> ApiAnswer {
    let (head, body) = reply.into_parts();
    let body = serde_json::from_slice(&body).unwrap_or_default();
    ApiAnswer { status: head.status, headers: Box::new(head.headers), body, typed: head.extensions.get().cloned() }
}

fn downcast<T: Any + Send + Sync>(answer: SharedAnswer) -> Result<Arc<T>, ApiAnswer> {
    answer?.downcast().map_err(|_| unreadable(type_name::<T>()))
}

fn unreadable(what: &str) -> ApiAnswer {
    let message = format!("the console cannot read the answer of the Admin API for {what}: report this as a bug");
    ApiAnswer::refusal(StatusCode::INTERNAL_SERVER_ERROR, &message)
}
