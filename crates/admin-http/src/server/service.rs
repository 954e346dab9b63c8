//! Code that the Admin API and the status listener share: the trait `AdminService`, authorization, and the headers that
//! all responses have.
//!
//! The functions here take a request and return a response without using a socket, so tests call them directly.

use std::net::IpAddr;
use std::time::Instant;

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_HEADERS, ALLOW, CONTENT_LENGTH, HeaderMap, HeaderName,
    HeaderValue, SERVER, VARY,
};
use http::request::Parts;
use http::{Method, Request, StatusCode};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::reply::{self, Reply};
use crate::reply_stream::ReplyStream;
use crate::server::cross_site::{PageOrigin, SitePolicy};

/// Response header with the time in milliseconds that the request took, as in Kong.
pub(crate) const ADMIN_LATENCY: HeaderName = HeaderName::from_static("x-kong-admin-latency");

/// Settings for the headers that all responses of a listener have.
pub struct AdminHeaderOptions {
    pub server_header: bool,
    pub latency_header: bool,
    /// Whether responses have `Access-Control-Allow-Credentials`: true for the Admin API, false for the status
    /// listener.
    pub credentials: bool,
    /// Which web pages and host names may use the listener.
    pub sites: SitePolicy,
}

/// Responds to the requests of a listener.
pub trait AdminService: Send + Sync + 'static {
    fn header_options(&self) -> &AdminHeaderOptions;

    /// Returns the response to a request that is unauthorized or comes from another site, or `None` if the request may
    /// be executed. Needs only the request's head, so the body of a rejected request is never read. `is_loopback` is
    /// whether the listener has a loopback address.
    fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply>;

    /// Whether an entity has this id. The access log treats other text in its place as a secret.
    fn has_entity(&self, _kind: Kind, _id: Uuid) -> bool {
        false
    }

    /// Responds to an authorized request.
    fn answer(&self, request: Request<Bytes>) -> impl Future<Output = Reply> + Send;
}

/// Responds to an authorized request, and adds the headers that all responses have.
pub async fn answer<S: AdminService>(service: &S, request: Request<Bytes>) -> Reply {
    let started = Instant::now();
    let (head, body) = request.into_parts();
    let page = service.header_options().sites.page_origin(&head);
    let is_head = head.method == Method::HEAD;
    let mut reply = service.answer(Request::from_parts(head, body)).await;
    finish(service.header_options(), &mut reply, &page, is_head, started);
    reply
}

/// The address from which a request came, in the extensions of the request.
#[derive(Clone, Copy, Debug)]
pub struct ClientIp(pub IpAddr);

/// Marks a response that gets no CORS headers, in its extensions. A page of `admin_gui_url` could otherwise read it with
/// the visitor's cookie.
#[derive(Clone, Copy, Debug)]
pub struct OwnPagesOnly;

/// Adds the headers that all responses have, and removes the body if the request was a HEAD.
pub(crate) fn finish(
    header_options: &AdminHeaderOptions,
    reply: &mut Reply,
    page: &PageOrigin,
    is_head: bool,
    started: Instant,
) {
    let length = reply.body().len();
    let has_body = !matches!(reply.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let is_stream = reply.extensions().get::<ReplyStream>().is_some();
    let is_shared = reply.extensions().get::<OwnPagesOnly>().is_none();
    let headers = reply.headers_mut();
    if is_shared {
        add_cors_headers(header_options, headers, page);
    }
    if header_options.server_header {
        headers.insert(SERVER, HeaderValue::from_static(concat!("tidegate/", env!("CARGO_PKG_VERSION"))));
    }
    if header_options.latency_header {
        headers.insert(ADMIN_LATENCY, HeaderValue::from(started.elapsed().as_millis() as u64));
    }
    if has_body && !is_stream {
        headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
    if is_head {
        *reply.body_mut() = Bytes::new();
        reply.extensions_mut().remove::<ReplyStream>();
    }
}

/// Returns the response to an OPTIONS request for an existing endpoint.
pub fn options(methods: &str, request: &HeaderMap) -> Reply {
    let mut reply = reply::empty(StatusCode::NO_CONTENT);
    let content_type = HeaderValue::from_static("Content-Type");
    let requested_headers = request.get(ACCESS_CONTROL_REQUEST_HEADERS).cloned().unwrap_or(content_type);
    let headers = reply.headers_mut();
    if let Ok(methods) = utf8_value(methods) {
        headers.insert(ALLOW, methods.clone());
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
    }
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, requested_headers);
    reply
}

/// Adds the same CORS headers as Kong. For a page of an origin that is not allowed, no header is added, so the browser
/// does not let the page read the response.
///
/// `Vary: Origin` prevents a browser from giving a page a cached response to a request without `Origin`.
fn add_cors_headers(header_options: &AdminHeaderOptions, headers: &mut HeaderMap, page: &PageOrigin) {
    headers.append(VARY, HeaderValue::from_static("Origin"));
    let allowed = match page {
        PageOrigin::Own => header_options.sites.gui_origins.first().cloned(),
        PageOrigin::Gui(origin) => Some(origin.clone()),
        PageOrigin::Foreign => {
            headers.remove(ACCESS_CONTROL_ALLOW_METHODS);
            headers.remove(ACCESS_CONTROL_ALLOW_HEADERS);
            return;
        }
    };
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed.unwrap_or(HeaderValue::from_static("*")));
    if header_options.credentials {
        headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
}
