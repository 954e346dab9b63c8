//! Writes message heads.
//!
//! A forwarded field name keeps the spelling in which it was received. A name that the gateway adds is written in lower
//! case to upstreams and capitalised to clients.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};

use crate::http1::added::AddedHeaders;
use crate::http1::edits::HeaderEdits;
use crate::http1::fields::HopByHop;
use crate::http1::header_name::{bloom_bit, capitalise};
use crate::http1::spelling::Spelling;

/// Parts from which the header lines of a request to an upstream are written.
#[derive(Clone, Copy)]
pub struct OutgoingRequestHeaders<'a, 'v> {
    /// Headers as received from the client.
    pub map: &'a HeaderMap,
    pub spelling: &'a Spelling,
    /// Fields of `map` that are not forwarded.
    pub hop_by_hop: &'a HopByHop,
    /// Changes made by plugins.
    pub edits: &'a HeaderEdits,
    /// Headers that the gateway adds. They replace all others of the same name.
    pub added: &'a AddedHeaders<'v>,
}

/// Parts from which the header lines of a response to a client are written.
#[derive(Clone, Copy)]
pub struct OutgoingResponseHeaders<'a, 'v> {
    pub map: &'a HeaderMap,
    pub spelling: &'a Spelling,
    pub added: &'a AddedHeaders<'v>,
}

/// Letter case of a field name whose original spelling is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NameCase {
    Lower,
    Capitalised,
}

/// Writes the request line, `Host`, and the other headers, without the empty line at the end. `target` appends the
/// request target.
pub fn write_request(
    out: &mut Vec<u8>,
    method: &Method,
    target: impl FnOnce(&mut Vec<u8>),
    host: &HeaderValue,
    headers: OutgoingRequestHeaders<'_, '_>,
) {
    out.extend_from_slice(method.as_str().as_bytes());
    out.push(b' ');
    target(out);
    out.extend_from_slice(b" HTTP/1.1\r\n");
    write_line(out, b"host", host.as_bytes());
    let OutgoingRequestHeaders { map, spelling, hop_by_hop, edits, added } = headers;
    let (mut next, bloom_filter) = (0, hop_by_hop.bloom_filter() | edits.bloom_filter() | added.bloom_filter());
    for (name, value) in map {
        let bloom_bit = bloom_bit(name.as_str().as_bytes());
        let is_left_out = || {
            added.replaces(name, bloom_bit) || hop_by_hop.contains(name, bloom_bit) || edits.replaces(name, bloom_bit)
        };
        if bloom_filter & bloom_bit == 0 || !is_left_out() {
            write_field(out, (name, bloom_bit), value, (spelling, &mut next), NameCase::Lower);
        }
    }
    for (name, value) in edits.lines() {
        if !added.replaces(name, bloom_bit(name.as_str().as_bytes())) {
            write_line(out, name.as_str().as_bytes(), value.as_bytes());
        }
    }
    for (name, value) in added.lines() {
        write_line(out, name.lower.as_bytes(), value);
    }
}

/// Writes the status line and the headers, without the empty line at the end. If `reason` is empty, the standard phrase
/// of the status is written.
pub fn write_response(out: &mut Vec<u8>, status: StatusCode, reason: &[u8], headers: OutgoingResponseHeaders<'_, '_>) {
    out.extend_from_slice(b"HTTP/1.1 ");
    out.extend_from_slice(status.as_str().as_bytes());
    out.push(b' ');
    let standard = || status.canonical_reason().unwrap_or("<none>").as_bytes();
    out.extend_from_slice(if reason.is_empty() { standard() } else { reason });
    out.extend_from_slice(b"\r\n");
    let OutgoingResponseHeaders { map, spelling, added } = headers;
    let mut next = 0;
    for (name, value) in map {
        let bloom_bit = bloom_bit(name.as_str().as_bytes());
        if !added.replaces(name, bloom_bit) {
            write_field(out, (name, bloom_bit), value, (spelling, &mut next), NameCase::Capitalised);
        }
    }
    for (name, value) in added.lines() {
        write_line(out, name.capitalised.as_bytes(), value);
    }
}

/// Writes the trailer fields after the last chunk, and the empty line that ends the body.
pub fn write_trailers(out: &mut Vec<u8>, trailers: &HeaderMap) {
    for (name, value) in trailers {
        write_line(out, name.as_str().as_bytes(), value.as_bytes());
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes one header line.
#[inline(always)]
pub fn write_line(out: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    out.extend_from_slice(name);
    out.extend_from_slice(b": ");
    out.extend_from_slice(value);
    out.extend_from_slice(b"\r\n");
}

/// Writes a field with the original spelling of its name, or else in the given letter case. `next`: see
/// `Spelling::original`.
fn write_field(
    out: &mut Vec<u8>,
    (name, bloom_bit): (&HeaderName, u64),
    value: &HeaderValue,
    (spelling, next): (&Spelling, &mut usize),
    name_case: NameCase,
) {
    let lower = name.as_str().as_bytes();
    match spelling.original(lower, bloom_bit, next) {
        Some(spelled) => write_line(out, spelled, value.as_bytes()),
        None => {
            let start = out.len();
            write_line(out, lower, value.as_bytes());
            if name_case == NameCase::Capitalised {
                capitalise(&mut out[start..start + lower.len()]);
            }
        }
    }
}
