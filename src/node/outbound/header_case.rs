//! Makes hyper write header names in a given spelling, and finds the spelling of those that it has read.

use std::future::ready;
use std::io;
use std::sync::OnceLock;

use bytes::Bytes;
use futures_util::FutureExt;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::http1::spelled_name::SpelledName;

/// The standard headers that calls have, whichever plugin makes them.
static STANDARD_NAMES: [StaticHeaderName; 8] = [
    header_name!("accept"),
    header_name!("accept-encoding"),
    header_name!("authorization"),
    header_name!("content-length"),
    header_name!("content-type"),
    header_name!("host"),
    header_name!("proxy-authorization"),
    header_name!("user-agent"),
];

/// Returns the extensions with which a request has `names` and `STANDARD_NAMES` in their spelling.
///
/// hyper's type for spellings is private, and only its parser creates one, for proxies that forward a message. So this
/// function lets hyper parse a request with the names from memory.
pub(super) fn extensions_for(names: &[SpelledName]) -> Extensions {
    let mut head = b"GET / HTTP/1.1\r\n".to_vec();
    let all = names.iter().cloned().chain(STANDARD_NAMES.iter().map(SpelledName::from));
    // The parser would refuse the value 0 in this header.
    for name in all.filter(|name| *name != TRANSFER_ENCODING) {
        name.write(&mut head);
        head.extend_from_slice(b": 0\r\n");
    }
    head.extend_from_slice(b"\r\n");

    let parsed = OnceLock::new();
    let keep_extensions = service_fn(|request: Request<Incoming>| {
        let _ = parsed.set(request.into_parts().0.extensions);
        ready(Err::<Response<Empty<Bytes>>, _>(io::Error::other("the request needs no response")))
    });
    let stream = TokioIo::new(tokio::io::join(&head[..], Vec::<u8>::new()));
    let mut server = Builder::new();
    server.preserve_header_case(true).max_headers(names.len() + STANDARD_NAMES.len()).header_read_timeout(None);
    // Reading from memory never waits.
    let _ = server.serve_connection(stream, keep_extensions).now_or_never();
    parsed.into_inner().unwrap_or_default()
}

/// Returns the names of a response's `headers` in the spelling that hyper has recorded in the response's `extensions`.
/// Leaves out the headers that frame the body.
///
/// Only hyper's encoder can read that record. So this function lets hyper write a response with the names to memory.
pub(super) fn names_in(headers: &HeaderMap, extensions: Extensions) -> Vec<SpelledName> {
    let names = headers.keys().filter(|name| ![CONTENT_LENGTH, TRANSFER_ENCODING].contains(name));
    let mut response = Response::new(Empty::<Bytes>::new());
    *response.headers_mut() = names.map(|name| (name.clone(), HeaderValue::from_static("0"))).collect();
    *response.extensions_mut() = extensions;

    let mut head = Vec::<u8>::new();
    let respond = service_fn(|_: Request<Incoming>| ready(Ok::<_, io::Error>(response.clone())));
    let stream = TokioIo::new(tokio::io::join(&b"GET / HTTP/1.1\r\n\r\n"[..], &mut head));
    let mut server = Builder::new();
    server.half_close(true).header_read_timeout(None);
    // Writing to memory never waits.
    let _ = server.serve_connection(stream, respond).now_or_never();

    let name_of = |line: &[u8]| {
        let typed = line.split(|byte| *byte == b':').next()?;
        let name = HeaderName::from_bytes(typed).ok()?;
        response.headers().contains_key(&name).then(|| SpelledName::new(name, typed))
    };
    head.split(|byte| *byte == b'\n').skip(1).filter_map(name_of).collect()
}
