//! Outbound HTTP/1.1 calls.

use std::error::Error;
use std::future::Future;
use std::net::SocketAddr;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, PROXY_AUTHORIZATION, USER_AGENT};
use http::{Extensions, HeaderValue, Method, Request, Response};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, OutboundError, RemoteServer, Security};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_proxy::reply_memory::{NoReplyMemory, ReplyMemory};
use tokio::time::timeout;

use crate::node::outbound::connect::{OutboundConnector, ResolvedServer};
use crate::node::outbound::idle::IdlePool;

const NO_MEMORY: &str = "the reply has found no memory: raise client_memory_max, or add memory";

/// The sending half of an HTTP connection. When this half is dropped, the task that drives the connection ends.
pub(super) type PooledHttp = SendRequest<Full<Bytes>>;

type OutboundRequest = Request<Full<Bytes>>;

/// The result of sending a request on one connection.
enum Attempt {
    Replied(HttpReply, Extensions),
    /// The connection was closed before anything was sent, so the request can be sent on another one.
    Unsent(Box<OutboundRequest>),
}

/// Sends a request on a pooled connection, or on a new one, and returns the reply with the extensions for
/// `header_case::names_in`. `header_case`: the result of `header_case::extensions_for`.
pub(super) async fn call(
    connector: &OutboundConnector,
    idle: &IdlePool<PooledHttp>,
    memory: &ReplyMemory,
    call: HttpCall,
    header_case: Extensions,
) -> Result<(HttpReply, Extensions), OutboundError> {
    let mut request = request(&call)?;
    *request.extensions_mut() = header_case;
    let (server, time_left) = ResolvedServer::of(&call.remote, call.connect_timeout).await?;
    if let Some(kept) = idle.take(&server).filter(|(sender, _)| sender.is_ready()) {
        match with_timeout(&call, exchange(&call, idle, memory, kept, request)).await? {
            Attempt::Replied(reply, extensions) => return Ok((reply, extensions)),
            Attempt::Unsent(unsent) => request = *unsent,
        }
    }
    let (stream, address) = connector.open(&server, None, time_left).await?;
    let on_new_connection = async {
        let handshaken = Builder::new().preserve_header_case(true).handshake(TokioIo::new(stream)).await;
        let (sender, connection) = handshaken.map_err(|error| broken(&call.remote, &error))?;
        // The task's errors are also returned by the request.
        tokio::spawn(connection);
        exchange(&call, idle, memory, (sender, address), request).await
    };
    match with_timeout(&call, on_new_connection).await? {
        Attempt::Replied(reply, extensions) => Ok((reply, extensions)),
        Attempt::Unsent(_) => {
            Err(OutboundError::broken(&call.remote, &"the server closed the connection before the request was sent"))
        }
    }
}

async fn with_timeout(
    call: &HttpCall,
    attempt: impl Future<Output = Result<Attempt, OutboundError>>,
) -> Result<Attempt, OutboundError> {
    let attempt = timeout(call.timeout, attempt).await;
    attempt.unwrap_or_else(|_| Err(OutboundError::Timeout { remote: call.remote.to_string() }))
}

/// Sends `request`, reads the whole reply and returns the connection to the pool.
async fn exchange(
    call: &HttpCall,
    idle: &IdlePool<PooledHttp>,
    memory: &ReplyMemory,
    (mut sender, address): (PooledHttp, SocketAddr),
    request: OutboundRequest,
) -> Result<Attempt, OutboundError> {
    let mut response = match sender.try_send_request(request).await {
        Ok(response) => response,
        Err(mut error) => match error.take_message() {
            Some(unsent) => return Ok(Attempt::Unsent(Box::new(unsent))),
            None => return Err(broken(&call.remote, error.error())),
        },
    };
    let extensions = std::mem::take(response.extensions_mut());
    let reply = read(call, memory, response).await?;
    if !sender.is_closed() {
        idle.keep(call.remote.clone(), (sender, address), call.keepalive);
    }
    Ok(Attempt::Replied(reply, extensions))
}

/// Reads the body of a response, up to the maximum size of the call.
async fn read(call: &HttpCall, memory: &ReplyMemory, response: Response<Incoming>) -> Result<HttpReply, OutboundError> {
    let (head, incoming) = response.into_parts();
    let mut body = memory.begin(incoming.size_hint().exact(), call.body_max);
    let mut limited = Limited::new(incoming, call.body_max);
    while let Some(frame) = limited.frame().await {
        let piece = match frame {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            Err(error) if error.is::<LengthLimitError>() => {
                return Err(OutboundError::ReplyTooLarge { remote: call.remote.to_string(), body_max: call.body_max });
            }
            Err(error) => return Err(broken(&call.remote, &*error)),
        };
        body.push(&piece).await.map_err(|NoReplyMemory| OutboundError::broken(&call.remote, &NO_MEMORY))?;
    }
    Ok(HttpReply { status: head.status, headers: head.headers, body: body.finish() })
}

/// Returns the HTTP request of a call, with `Host` and `User-Agent` if the call has none. Errors do not contain the
/// query, which can have a token.
fn request(call: &HttpCall) -> Result<OutboundRequest, OutboundError> {
    let invalid = |reason: String| OutboundError::Invalid(reason);
    let path = call.target.split('?').next().unwrap_or_default();
    if !call.target.starts_with('/') {
        return Err(invalid(format!("the target '{path}' does not begin with '/'")));
    }
    let host = call.remote.authority();
    let mut request = Request::new(Full::new(call.body.clone()));
    *request.headers_mut() = call.headers.clone();
    let uri = match (&call.remote.proxy, &call.remote.security) {
        (Some(proxy), Security::Plain) => {
            let authorization = proxy.authorization.clone();
            request.headers_mut().extend(authorization.map(|value| (PROXY_AUTHORIZATION, value)));
            format!("http://{host}{}", call.target).parse::<http::Uri>()
        }
        (None, _) | (_, Security::Tls { .. }) => call.target.parse(),
    };
    *request.uri_mut() = uri.map_err(|error| invalid(format!("the target '{path}': {error}")))?;
    *request.method_mut() = call.method.clone();
    if !call.headers.contains_key(HOST) {
        let host = utf8_value(host);
        let host = host.map_err(|_| invalid(format!("'{}' is no host", call.remote.host)))?;
        request.headers_mut().insert(HOST, host);
    }
    // hyper states the length only of bodies that are not empty. Some servers respond with 411 without it.
    if call.body.is_empty() && matches!(call.method, Method::POST | Method::PUT | Method::PATCH) {
        request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
    let agent = request.headers_mut().entry(USER_AGENT);
    agent.or_insert(HeaderValue::from_static(concat!("tidegate/", env!("CARGO_PKG_VERSION"))));
    Ok(request)
}

/// Returns an error with all its causes, which hyper's own message omits.
fn broken(remote: &RemoteServer, error: &(dyn Error + 'static)) -> OutboundError {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let reason: Vec<_> = causes.map(ToString::to_string).collect();
    OutboundError::broken(remote, &reason.join(": "))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_body_has_a_length_if_the_method_expects_a_body() {
        for (method, has_length) in [(Method::POST, true), (Method::PUT, true), (Method::GET, false)] {
            let call = HttpCall { method, ..HttpCall::get(RemoteServer::plain("h.test", 80), "/") };
            assert_eq!(request(&call).unwrap().headers().contains_key(CONTENT_LENGTH), has_length, "{call:?}");
        }
    }

    #[test]
    fn errors_do_not_contain_the_query() {
        for target in ["a?secret", "/a?secret b"] {
            let error = request(&HttpCall::get(RemoteServer::plain("h.test", 80), target)).unwrap_err().to_string();
            assert!(error.contains("the target") && !error.contains("secret"), "{error}");
        }
    }
}
