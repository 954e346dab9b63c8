//! Constructors for responses of the Admin API.
//!
//! Every error has a member `message`, because Kong's tools print only that. Only this module maps rejections and store
//! failures to status codes; the layers below do not know HTTP.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, WARNING, WWW_AUTHENTICATE};
use http::{Response, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::syntax::excerpt::shorten_tree;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_proto::Revision;
use tidegate_store::StoreError;
use tidegate_store::ledger::WriteError;
use uuid::Uuid;

pub type Reply = Response<Bytes>;

/// The result of a handler. `rejected` converts its error to a response.
pub type ReplyResult = Result<Reply, Rejection>;

/// Response header with the revision that contains the write: `EPOCH.NUMBER`.
pub const REVISION: HeaderName = HeaderName::from_static("x-tidegate-revision");

/// Maximum length in bytes of the header `Warning`. Proxies refuse response heads from 4 KiB on.
const WARNING_BYTES_MAX: usize = 3_000;

/// Response header of a write with `?dry_run=1`, which changed nothing.
pub const DRY_RUN: HeaderName = HeaderName::from_static("x-tidegate-dry-run");

const JSON: HeaderValue = HeaderValue::from_static("application/json; charset=utf-8");

/// The default error page of nginx, which Kong returns if a plugin's endpoint finds nothing.
const NOT_FOUND: &str = "<html>\r\n<head><title>404 Not Found</title></head>\r\n\
    <body>\r\n<center><h1>404 Not Found</h1></center>\r\n</body>\r\n</html>\r\n";

/// The default error page of nginx, which Kong returns for this error instead of JSON.
const UNSUPPORTED_MEDIA_TYPE: &str = "<html>\r\n<head><title>415 Unsupported Media Type</title></head>\r\n\
    <body>\r\n<center><h1>415 Unsupported Media Type</h1></center>\r\n</body>\r\n</html>\r\n";

/// A page of a list.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListPage<T> {
    #[serde(default = "Vec::new")]
    pub data: Vec<T>,
    /// Path and query of the next page.
    pub next: Option<String>,
    /// The argument `offset` for the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
}

/// An error, or a result in words.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlainMessage {
    pub message: String,
}

/// Returns a response with a body in JSON. The long texts of an error are shortened, because they repeat the request.
pub fn json(status: StatusCode, body: &impl Serialize) -> Reply {
    let reply = if status.is_success() {
        serde_json::to_vec(body).map(|bytes| of_type(status, JSON, bytes))
    } else {
        serde_json::to_value(body).map(|mut body| {
            shorten_tree(&mut body);
            joined_errors(status, &body)
        })
    };
    reply.unwrap_or_else(|error| unexpected(&error))
}

/// Returns an error whose `message` joins many texts that were shortened one by one.
pub fn joined_errors(status: StatusCode, body: &Value) -> Reply {
    of_type(status, JSON, body.to_string())
}

pub fn ok(body: &impl Serialize) -> Reply {
    json(StatusCode::OK, body)
}

pub fn message(status: StatusCode, text: &str) -> Reply {
    json(status, &PlainMessage { message: text.to_owned() })
}

pub fn bad_request(text: &str) -> Reply {
    message(StatusCode::BAD_REQUEST, text)
}

pub fn unauthorized(text: &str) -> Reply {
    let mut reply = message(StatusCode::UNAUTHORIZED, text);
    reply.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    reply
}

pub fn not_found() -> Reply {
    message(StatusCode::NOT_FOUND, "Not found")
}

/// Returns a 404 with nginx's error page.
pub fn nginx_not_found() -> Reply {
    of_type(StatusCode::NOT_FOUND, HeaderValue::from_static("text/html; charset=UTF-8"), NOT_FOUND)
}

/// Returns a 404 with the id that Kong's proxy adds to its errors.
pub fn not_found_with_request_id() -> Reply {
    json(StatusCode::NOT_FOUND, &json!({ "message": "Not found", "request_id": Uuid::new_v4().simple().to_string() }))
}

pub fn method_not_allowed() -> Reply {
    message(StatusCode::METHOD_NOT_ALLOWED, "Method not allowed")
}

pub fn unsupported_media_type() -> Reply {
    let html = HeaderValue::from_static("text/html; charset=UTF-8");
    of_type(StatusCode::UNSUPPORTED_MEDIA_TYPE, html, UNSUPPORTED_MEDIA_TYPE)
}

/// Returns a response with status 200 and a body that is already JSON.
pub fn serialised(body: Bytes) -> Reply {
    of_type(StatusCode::OK, JSON, body)
}

/// Returns a response with status 201 and a body that is already JSON.
pub fn created(body: String) -> Reply {
    of_type(StatusCode::CREATED, JSON, body)
}

/// Returns a response without a body, for status 204 and 304.
pub fn empty(status: StatusCode) -> Reply {
    let mut reply = Reply::default();
    *reply.status_mut() = status;
    reply
}

pub fn text(body: impl Into<Bytes>) -> Reply {
    of_type(StatusCode::OK, HeaderValue::from_static("text/plain; charset=UTF-8"), body)
}

/// Logs an internal error and returns a response with status 500 that does not reveal the cause.
pub fn unexpected(why: &dyn std::fmt::Display) -> Reply {
    tracing::error!(%why, "Admin API request failed");
    message(StatusCode::INTERNAL_SERVER_ERROR, "An unexpected error occurred")
}

/// Adds the header with the revision that contains the write.
pub fn with_revision(mut reply: Reply, revision: Revision) -> Reply {
    if let Ok(value) = utf8_value(revision.to_string()) {
        reply.headers_mut().insert(REVISION, value);
    }
    reply
}

/// Adds the header that marks the response to a write with `?dry_run=1`.
pub fn with_dry_run(mut reply: Reply) -> Reply {
    reply.headers_mut().insert(DRY_RUN, HeaderValue::from_static("1"));
    reply
}

/// Adds the notices about an accepted write to the header `Warning` (RFC 7234). They share one line, because many clients
/// show only the first. Earlier notices follow the new ones, and those beyond `WARNING_BYTES_MAX` are only counted.
pub fn with_notices(mut reply: Reply, notices: &[impl AsRef<str>]) -> Reply {
    let member = |text: &str| {
        let text: String = text.chars().take(WARNING_BYTES_MAX / 4).collect();
        format!("299 tidegate \"{}\"", text.as_bytes().escape_ascii().to_string().replace("\\'", "'"))
    };
    if notices.is_empty() {
        return reply;
    }

    let earlier = Vec::from_iter(self::notices(reply.headers()).map(|escaped| format!("299 tidegate \"{escaped}\"")));
    let count = notices.len() + earlier.len();
    let mut members = Vec::new();
    for (at, next) in notices.iter().map(|notice| member(notice.as_ref())).chain(earlier).enumerate() {
        members.push(next);
        if members.iter().map(String::len).sum::<usize>() > WARNING_BYTES_MAX {
            members[at] = member(&format!("{} more warnings", count - at));
            break;
        }
    }
    if let Ok(value) = utf8_value(members.join(", ")) {
        reply.headers_mut().insert(WARNING, value);
    }
    reply
}

/// In the extensions of a response: the write takes access away, so `?wait=all` also waits for nodes without contact.
#[derive(Clone, Copy)]
pub struct RevokingWrite;

pub fn as_revocation(mut reply: Reply) -> Reply {
    reply.extensions_mut().insert(RevokingWrite);
    reply
}

/// Returns the notices that `with_notices` has added to the headers of a response.
pub fn notices(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let line = headers.get(WARNING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    line.split("299 tidegate \"").skip(1).filter_map(|member| member.trim_end_matches([',', ' ']).strip_suffix('"'))
}

pub fn rejected(rejection: Rejection) -> Reply {
    joined_errors(status_of(&rejection), &rejection.body().into())
}

pub fn write_failed(error: WriteError) -> Reply {
    match error {
        WriteError::Rejected(rejection) => rejected(rejection),
        WriteError::Store(error) => store_failed(&error),
    }
}

/// Returns the response to a write that the store failed to execute. Kong always responds with status 500; tidegate
/// uses 503 if the client can retry later.
pub fn store_failed(error: &StoreError) -> Reply {
    match error {
        StoreError::Unavailable(why) => {
            tracing::warn!(%why, "Admin API write failed, and nothing was written");
            let text = format!("nothing was written, and traffic is served as before: {why}");
            message(StatusCode::SERVICE_UNAVAILABLE, &text)
        }
        StoreError::Unknown(why) => {
            tracing::warn!(%why, "Admin API write may or may not be committed: the database did not confirm it");
            let text = format!(
                "the database did not confirm the write, so it stands whole or not at all: read it back before trying \
                 again: {why}"
            );
            message(StatusCode::SERVICE_UNAVAILABLE, &text)
        }
        StoreError::ReadOnly => {
            let message = "cannot write entities when not using a database".to_owned();
            rejected(Rejection::Unsupported { message })
        }
        StoreError::Schema(_) | StoreError::Broken(_) => unexpected(error),
    }
}

fn status_of(rejection: &Rejection) -> StatusCode {
    match rejection {
        _ if rejection.is_insufficient_memory() => StatusCode::INSUFFICIENT_STORAGE,
        Rejection::UniqueTaken { .. } => StatusCode::CONFLICT,
        Rejection::NotFound { .. } => StatusCode::NOT_FOUND,
        Rejection::Unsupported { .. } => StatusCode::METHOD_NOT_ALLOWED,
        Rejection::InvalidPrimaryKey
        | Rejection::Schema(_)
        | Rejection::PrimaryKeyTaken { .. }
        | Rejection::DanglingReference { .. }
        | Rejection::StillReferenced { .. }
        | Rejection::InvalidOffset { .. }
        | Rejection::InvalidSize { .. }
        | Rejection::InvalidKey { .. }
        | Rejection::InvalidOptions(_)
        | Rejection::ReferencedByOthers { .. }
        | Rejection::Unresolved(_) => StatusCode::BAD_REQUEST,
    }
}

fn of_type(status: StatusCode, media_type: HeaderValue, body: impl Into<Bytes>) -> Reply {
    let mut reply = Reply::new(body.into());
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, media_type);
    reply
}

/// Returns a page of a list: `{"data": […], "next": …, "offset": …}`. The argument `next` has the offset and the path
/// of the next page. On the last page it is `None`: the reply's `next` is null and its `offset` is missing.
pub fn page(data: Vec<Value>, next: Option<(String, String)>) -> Reply {
    let (offset, next) = next.unzip();
    ok(&ListPage { data, next, offset })
}
