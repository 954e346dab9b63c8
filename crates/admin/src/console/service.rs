//! The console as a function from a request to a response: who may enter, signing in and out, and the three forms in
//! which a page is sent.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use http::header::{ACCEPT, CONTENT_LENGTH, ORIGIN, REFERER, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{Method, StatusCode, Uri};
use maud::Html;
use percent_encoding::percent_decode_str;
use tidegate_access::token::TokenSecret;
use tidegate_admin_http::query::{QueryArguments, link};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::server::service::{ClientIp, OwnPagesOnly};
use tidegate_base::clock::unix_s;
use tidegate_core::log_throttled;
use tidegate_core::router::flavor::RouteOrder;
use tokio::sync::Semaphore;

use crate::api::AdminApi;
use crate::caller::Caller;
use crate::console::page::{Page, PageDocument};
use crate::console::pages::running_rollout;
use crate::console::session::{Access, SESSION_COOKIE, SESSION_S, Session, SessionKeys};
use crate::console::shared_reads::SharedReads;
use crate::console::visit::Visit;
use crate::console::{assets, layout, live, response, routes};
use crate::negotiation;

/// The path of the first page, with which all others begin.
pub(super) const ROOT: &str = "/console";
const SIGN_IN: &str = "/console/sign-in";
const SIGN_OUT: &str = "/console/sign-out";

/// Plain text, because the style sheet is not at its address either.
const BELOW_PREFIX: &str = "The console does not work through a route that removes a prefix from the path, because its \
    links begin with /console. Open /console on the port of the Admin API, or give the console a port of its own with the \
    settings admin_gui_listen and admin_token.\n";

/// Maximum size in bytes of the form for signing in, which anybody may send.
const SIGN_IN_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of event streams of the console. Further pages are shown without updates.
const STREAMS_MAX: usize = 64;
/// The same for the status listener, whose visitors need no token.
const STATUS_STREAMS_MAX: usize = 16;

/// The console of a node, which all its listeners share.
pub(crate) struct Console {
    pub api: Arc<AdminApi>,
    keys: SessionKeys,
    reads: Arc<SharedReads>,
    streams: Arc<Semaphore>,
    status_streams: Arc<Semaphore>,
}

impl Console {
    pub(crate) fn new(api: Arc<AdminApi>, token: Option<&str>, token_readonly: Option<&str>) -> Self {
        Self {
            keys: SessionKeys::new(token, token_readonly, api.auth.named.clone()),
            api,
            reads: Arc::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            status_streams: Arc::new(Semaphore::new(STATUS_STREAMS_MAX)),
        }
    }

    /// Returns the response to a request that is not allowed, before its body is read. `needs_token`: whether the console
    /// stays closed on this listener while no token is set.
    pub(super) fn rejection(&self, head: &Parts, is_loopback: bool, needs_token: bool) -> Option<Reply> {
        if let Some(mut refusal) = self.api.header_options.sites.rejection(head, is_loopback) {
            refusal.extensions_mut().insert(OwnPagesOnly);
            return Some(refusal);
        }
        let path = head.uri.path();
        let is_post = head.method == Method::POST;
        if !is_post && assets::find(path).is_some() {
            return None;
        }
        if is_below_prefix(head) {
            return Some(response::of_type(StatusCode::NOT_FOUND, "text/plain; charset=utf-8", BELOW_PREFIX));
        }
        if needs_token && self.keys.is_open() {
            return Some(response::html(StatusCode::FORBIDDEN, layout::closed(), &head.headers));
        }
        if path == SIGN_IN {
            let length = head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
            let is_small = length.is_some_and(|length: usize| length <= SIGN_IN_BYTES_MAX);
            return (is_post && !is_small).then(|| unauthorized(head, ROOT, true));
        }
        match self.session(head) {
            None => Some(to_sign_in(head)),
            Some(session) if is_post && session.access != Access::Write && path != SIGN_OUT => {
                Some(forbidden(head, "Your token may only read. Sign in with another one to make changes."))
            }
            Some(_) => None,
        }
    }

    /// Responds to a request that `rejection` has let pass.
    pub(super) async fn answer(&self, head: Parts, body: Bytes) -> Reply {
        let is_post = head.method == Method::POST;
        if !is_post && !is_read(&head) {
            return reply::method_not_allowed();
        }
        if let Some(asset) = assets::find(head.uri.path()) {
            return assets::respond(asset, &head);
        }
        let form = is_post.then(|| String::from_utf8_lossy(&body));
        let (Ok(query), Ok(form)) = (QueryArguments::parse(head.uri.query()), QueryArguments::parse(form.as_deref()))
        else {
            return reply::bad_request("Too many arguments");
        };
        if head.uri.path() == SIGN_IN {
            return self.sign_in(&head, if is_post { &form } else { &query });
        }
        let Some(session) = self.session(&head) else { return to_sign_in(&head) };
        if is_post && !session.has_issued(form.first("csrf")) {
            return forbidden(&head, "The form is out of date, or comes from another site. Reload it and try again.");
        }
        if is_post && head.uri.path() == SIGN_OUT {
            return response::with_cookie(response::redirect(SIGN_IN), (SESSION_COOKIE, ""), 0, is_https(&head));
        }
        let segments = head.uri.path().split('/').skip(2).filter(|segment| !segment.is_empty());
        let segments = segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned()).collect();
        self.show(Visit { query, form, segments, is_post, ..self.visit(&head, session) }, &head).await
    }

    /// Responds to a browser on the status listener with the cluster page or its assets. `None` for other requests.
    pub(crate) async fn status_page(&self, path: &str, head: &Parts) -> Option<Reply> {
        let accepts = |media_type| negotiation::lists(&head.headers, ACCEPT, media_type);
        if !is_read(head) {
            return None;
        }
        if path == "/cluster" && (accepts("text/html") || accepts(live::EVENT_STREAM)) {
            return Some(Box::pin(self.show(self.visit(head, Session::of_status_listener()), head)).await);
        }
        assets::find(path).map(|asset| assets::respond(asset, head))
    }

    fn session(&self, head: &Parts) -> Option<Session> {
        self.keys.session(&head.headers, unix_s().unsigned_abs())
    }

    /// Returns a visit of the first page.
    fn visit(&self, head: &Parts, session: Session) -> Visit {
        Visit {
            query: QueryArguments::default(),
            form: QueryArguments::default(),
            segments: Vec::new(),
            is_post: false,
            caller: Caller::of(head, session.identity.clone(), RouteOrder::of(&self.api.handles.plugins)),
            session,
            api: self.api.clone(),
            reads: self.reads.clone(),
        }
    }

    /// Shows the form for signing in, or exchanges its token for a cookie.
    fn sign_in(&self, head: &Parts, fields: &QueryArguments) -> Reply {
        let next = fields.first("next").filter(|next| is_own(next.split('?').next().unwrap_or_default()));
        let next = next.unwrap_or(ROOT);
        let token = fields.first("token").unwrap_or_default().trim();
        let is_named = head.method == Method::POST && TokenSecret::parse(token.as_bytes()).is_some();
        if self.keys.is_open() && !is_named {
            return response::redirect(next);
        }
        if head.method != Method::POST {
            return response::html(StatusCode::OK, layout::sign_in(next, false), &head.headers);
        }
        let client_ip = head.extensions.get::<ClientIp>().map(|client| client.0);
        let client = client_ip.map(tracing::field::display);
        let Some(cookie) = self.keys.sign_in(token, unix_s().unsigned_abs()) else {
            log_throttled!(info, by: client_ip, client, "console: sign-in with a wrong token");
            return unauthorized(head, next, true);
        };
        tracing::info!(client, "console: signed in");
        response::with_cookie(response::redirect(next), (SESSION_COOKIE, &cookie), SESSION_S, is_https(head))
    }

    async fn show(&self, visit: Visit, head: &Parts) -> Reply {
        let wants_events = !visit.is_post && negotiation::lists(&head.headers, ACCEPT, live::EVENT_STREAM);
        let places = if visit.is_anonymous() { &self.status_streams } else { &self.streams };
        let identity = visit.caller.identity.clone();
        let reply = match routes::respond(&visit).await.map(|page| running_rollout::add_to(page, &visit)) {
            Ok(Page::Document(page)) if page.is_live && wants_events => {
                stream(live::updates(visit, page.content), places)
            }
            Ok(Page::Document(page)) => document(&visit, &page, head),
            Ok(Page::Redirect { href, notice }) => {
                notice.into_iter().fold(response::redirect(&href), response::with_notice)
            }
            Ok(Page::File(file)) => response::for_own_pages(*file),
            Ok(Page::Feed(items)) => stream(items, places),
            Err(answer) => document(&visit, &layout::error(&answer), head),
        };
        self.api.auth.named.limit_stream(&identity, &reply);
        reply
    }
}

/// Whether a path belongs to the console.
pub(super) fn is_own(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn document(visit: &Visit, page: &PageDocument, head: &Parts) -> Reply {
    let notice = response::notice(&head.headers);
    let reply = response::html(page.status, layout::framed(visit, page, notice.as_ref()), &head.headers);
    if notice.is_some() { response::without_notice(reply) } else { reply }
}

fn stream(items: BoxStream<'static, Html>, places: &Arc<Semaphore>) -> Reply {
    match places.clone().try_acquire_owned() {
        Ok(place) => live::respond(items, place),
        Err(_) => reply::message(StatusCode::SERVICE_UNAVAILABLE, "too many pages are open: close some of them"),
    }
}

/// Returns the response to a request without a session. A browser that opens a page is led to the form.
fn to_sign_in(head: &Parts) -> Reply {
    // The browser may have a cookie, which it sends only for the paths of the console.
    if !is_own(head.uri.path()) && negotiation::lists(&head.headers, ACCEPT, "text/html") {
        return response::redirect(ROOT);
    }
    // After a form was posted, the browser returns to the page of that form, whose entries the script has kept.
    let page = match is_read(head) {
        true => Some(head.uri.clone()),
        false => head.headers.get(REFERER).and_then(|page| Uri::try_from(page.as_bytes()).ok()),
    };
    let target = page.as_ref().and_then(Uri::path_and_query).map_or(ROOT, |target| target.as_str());
    if is_read(head) && head.headers.get("sec-fetch-mode").is_some_and(|mode| mode == "navigate") {
        return response::redirect(&link(SIGN_IN, &[("next", Some(target).filter(|target| *target != ROOT))]));
    }
    unauthorized(head, target, false)
}

fn unauthorized(head: &Parts, next: &str, has_failed: bool) -> Reply {
    let reply = response::html(StatusCode::UNAUTHORIZED, layout::sign_in(next, has_failed), &head.headers);
    response::with_header(reply, WWW_AUTHENTICATE, "Bearer")
}

fn forbidden(head: &Parts, reason: &str) -> Reply {
    response::html(StatusCode::FORBIDDEN, layout::refused(reason), &head.headers)
}

/// Whether a proxy has removed a beginning of the path that the links of the console lack.
fn is_below_prefix(head: &Parts) -> bool {
    let prefix = head.headers.get("x-forwarded-prefix").and_then(|prefix| prefix.to_str().ok());
    prefix.is_some_and(|prefix| !matches!(prefix, "" | "/") && !is_own(prefix))
}

fn is_read(head: &Parts) -> bool {
    matches!(head.method, Method::GET | Method::HEAD)
}

/// Whether the browser that has posted a form uses HTTPS, to this node or to a proxy in front of it.
fn is_https(head: &Parts) -> bool {
    head.headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
