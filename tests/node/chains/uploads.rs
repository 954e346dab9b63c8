//! Uploads that are slow, stalled or aborted, and their law.
//!
//! They begin before the other requests of a batch, and stay incomplete while these run. So no test waits for a time.

use std::io::{self, ErrorKind, Write};
use std::net::{Shutdown, TcpStream};

use tidegate_base::random::Random;

use crate::chains::chain::{Chain, Route};
use crate::chains::codings::chunks;
use crate::chains::gateway::{Gateway, LIMIT};
use crate::chains::promises::Promise;
use crate::chains::service::Outcome;
use crate::harness::requests;
use crate::scenario::client::{Response, read_last_response};
use crate::scenario::http2::PartialRequest;

pub const LAW: &str = "a service gets an upload only when it is complete, and whole";

/// Share of the chains that get an upload.
const SHARE: f64 = 0.5;
/// Lengths within a read buffer, within the memory of a body, and beyond it.
const LENGTHS: [usize; 5] = [3_000, 70_000, 140_000, 300_000, 1_300_000];
/// Number of pieces of a body.
const PIECES: usize = 16;
/// The headers that the upload replaces, in lower case.
const OWN_HEADERS: [&str; 5] = ["connection", "content-encoding", "content-type", "transfer-encoding", "upgrade"];

#[derive(Clone, Copy, Debug)]
pub struct UploadPlan {
    pace: Pace,
    length: usize,
    /// Number of pieces that are sent with the head.
    first_pieces: usize,
    has_length: bool,
    is_http2: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Pace {
    Slow,
    Stalled,
    Aborted,
}

/// An upload in progress.
pub struct PacedUpload<'c> {
    pub chain: &'c Chain,
    pub plan: UploadPlan,
    body: String,
    /// The pieces that were not sent, the last first.
    unsent: Vec<Vec<u8>>,
    sender: UploadSender,
}

enum UploadSender {
    Http1(TcpStream),
    Http2(PartialRequest),
}

impl UploadPlan {
    /// Returns `None` for most chains. Calls to a gRPC service are streamed, and a function is called without a long body.
    pub fn of(chain: &Chain) -> Option<Self> {
        let random = &mut Random(!chain.tariff_seed);
        let calls_function = chain.promises().any(|(_, promise)| promise == Promise::CallsService);
        (random.chance(SHARE) && chain.protocol.transcoder().is_none() && !calls_function).then(|| Self {
            pace: random.pick(&[Pace::Slow, Pace::Stalled, Pace::Aborted]),
            length: random.pick(&LENGTHS),
            first_pieces: random.below(PIECES - 1),
            has_length: random.chance(0.5),
            is_http2: random.chance(0.4),
        })
    }
}

impl<'c> PacedUpload<'c> {
    /// Sends the head of the chain's first request, and the start of a long body.
    pub fn begin(chain: &'c Chain, gateway: &Gateway) -> Option<Self> {
        let plan = UploadPlan::of(chain)?;
        let request = &chain.requests[0];
        let mut headers = request.headers.clone();
        headers.retain(|(name, _)| !OWN_HEADERS.contains(&name.to_lowercase().as_str()));
        headers.push(("Host".to_owned(), chain.host(Route::Paced)));
        headers.push(("Content-Type".to_owned(), "application/octet-stream".to_owned()));

        let body: String = (0..plan.length / 10).map(|number| format!("<{number:08}>")).collect();
        let mut bytes = body.clone().into_bytes();
        if plan.has_length {
            headers.push(("Content-Length".to_owned(), body.len().to_string()));
        } else if !plan.is_http2 {
            headers.push(("Transfer-Encoding".to_owned(), "chunked".to_owned()));
            bytes = chunks(&bytes);
        }
        let sender = if plan.is_http2 {
            UploadSender::Http2(gateway.http2.begin("POST", &request.target(), &headers).unwrap())
        } else {
            let lines: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
            let socket =
                requests::begin(gateway.node.proxy, format!("POST {} HTTP/1.1\r\n{lines}\r\n", request.target()));
            socket.set_write_timeout(Some(LIMIT)).unwrap();
            UploadSender::Http1(socket)
        };

        let unsent = bytes.chunks(bytes.len().div_ceil(PIECES)).rev().map(<[u8]>::to_vec).collect();
        let mut upload = Self { chain, plan, body, unsent, sender };
        (0..plan.first_pieces).for_each(|_| upload.send_piece());
        Some(upload)
    }

    /// Does what the client does while time passes. The last piece is kept for `finish`.
    pub fn advance(&mut self) {
        match (self.plan.pace, &mut self.sender) {
            (Pace::Slow, _) if self.unsent.len() > 1 => self.send_piece(),
            (Pace::Aborted, UploadSender::Http1(socket)) => _ = socket.shutdown(Shutdown::Both),
            (Pace::Aborted, UploadSender::Http2(request)) => request.cancel(),
            (Pace::Slow | Pace::Stalled, _) => {}
        }
    }

    /// Completes the upload unless it was aborted. Returns whether the law had anything to say, or how it is broken.
    pub fn finish(mut self, gateway: &Gateway) -> Result<bool, &'static str> {
        if gateway.services.has_seen_upload(&self.chain.host(Route::Paced)) {
            return Err("the service has got an incomplete request");
        }
        if self.plan.pace == Pace::Aborted {
            return Ok(true);
        }

        let body = std::mem::take(&mut self.body);
        let (response, received) =
            gateway.services.record(self.chain.style, Outcome::Success, || self.complete(gateway));
        // A plugin may replace the body.
        if received.iter().any(|text| text.contains(&body[..10]) && !text.contains(&body)) {
            return Err("the service has got a part of the body");
        }
        match response {
            Ok(_) => Ok(!received.is_empty()),
            // A connection that is closed after a refusal can lose the response.
            Err(error)
                if received.is_empty() && ![ErrorKind::TimedOut, ErrorKind::WouldBlock].contains(&error.kind()) =>
            {
                Ok(false)
            }
            Err(_) => Err("the client has got no response"),
        }
    }

    fn complete(mut self, gateway: &Gateway) -> io::Result<Response> {
        while !self.unsent.is_empty() {
            self.send_piece();
        }
        match self.sender {
            UploadSender::Http1(socket) => read_last_response(socket, "POST", LIMIT),
            UploadSender::Http2(request) => gateway.http2.finish(request, LIMIT),
        }
    }

    /// Sending fails if a plugin has refused the request.
    fn send_piece(&mut self) {
        let piece = self.unsent.pop().unwrap();
        match &mut self.sender {
            UploadSender::Http1(socket) => _ = socket.write_all(&piece),
            UploadSender::Http2(request) => request.send(piece, self.unsent.is_empty()),
        }
    }
}
