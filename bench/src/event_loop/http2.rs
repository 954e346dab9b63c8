//! A client that sends [`STREAMS`] requests at a time over TLS and HTTP/2.
//!
//! It writes and reads frames itself, because a complete implementation takes as much CPU time as a gateway, and would
//! limit the load. All requests are `GET /plain/x`.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Instant;

use mio::event::Event;
use mio::net::TcpStream;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

use crate::BenchResult;
use crate::event_loop::client::{EventResult, LoadClient};
use crate::event_loop::socket::{received, sent};
use crate::load::Load;

/// Number of parallel requests on a connection.
const STREAMS: usize = 4;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const FRAME_HEADER_LEN: usize = 9;

/// Bytes by which the flow-control window of the connection grows when half of them are used.
const WINDOW: u32 = 1 << 30;
/// The setting `SETTINGS_INITIAL_WINDOW_SIZE` with the value [`WINDOW`].
const STREAM_WINDOW: &[u8] = b"\x00\x04\x40\x00\x00\x00";
/// The first header block in HPACK: method, scheme and path, then authority, `user-agent` and `accept`, which enter the
/// dynamic table.
const FIRST_HEAD: &[u8] = b"\x82\x87\x04\x08/plain/x\x41\x0abench.test\x7a\x05bench\x53\x03*/*";
/// The same fields, with the last three from the dynamic table.
const LATER_HEAD: &[u8] = b"\x82\x87\x04\x08/plain/x\xc0\xbf\xbe";
/// `:status: 200` in HPACK.
const STATUS_OK: u8 = 0x88;

pub struct Http2LoadClient {
    stream: TcpStream,
    tls: ClientConnection,
    session: Session,
    /// The time at which the running requests were due.
    due: Option<Instant>,
}

/// The state of HTTP/2, without IO.
#[derive(Default)]
struct Session {
    input: Vec<u8>,
    output: Vec<u8>,
    /// Number of requests so far.
    requests: u32,
    open_streams: usize,
    /// Bytes in the bodies of the responses to the last [`STREAMS`] requests.
    body_len: usize,
    /// Bytes that the gateway may still send.
    window: usize,
}

impl LoadClient for Http2LoadClient {
    fn batch_len(&self) -> usize {
        STREAMS
    }

    fn start(&mut self, _: &Load, _: usize, due: Instant) {
        self.due = Some(due);
        self.session.request();
        let _ = self.write();
    }

    fn handle(&mut self, _: &Event, load: &Load, _: &mut [u8]) -> EventResult {
        let is_open = self.read().and_then(|()| self.write()).is_ok();
        match self.due {
            None if is_open => EventResult::Unchanged,
            None => EventResult::Closed,
            Some(_) if is_open && self.session.open_streams > 0 => EventResult::Unchanged,
            Some(due) if is_open && self.session.body_len == STREAMS * load.response_len => {
                self.due = None;
                EventResult::Answered { due, reusable: true }
            }
            Some(_) => EventResult::Failed,
        }
    }
}

impl Http2LoadClient {
    pub fn new(stream: TcpStream, config: Arc<ClientConfig>) -> BenchResult<Self> {
        let tls = ClientConnection::new(config, ServerName::try_from("bench.test")?)?;
        let mut session = Session { output: b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), ..Session::default() };
        push_frame(&mut session.output, SETTINGS, 0, 0, STREAM_WINDOW);
        Ok(Self { stream, tls, session, due: None })
    }

    fn read(&mut self) -> io::Result<()> {
        while received(self.tls.read_tls(&mut self.stream))?.is_some() {
            self.tls.process_new_packets().map_err(io::Error::other)?;
            received(self.tls.reader().read_to_end(&mut self.session.input))?;
        }
        self.session.receive().ok_or_else(|| ErrorKind::InvalidData.into())
    }

    fn write(&mut self) -> io::Result<()> {
        self.tls.writer().write_all(&self.session.output)?;
        self.session.output.clear();
        while self.tls.wants_write() && sent(self.tls.write_tls(&mut self.stream))?.is_some() {}
        Ok(())
    }
}

impl Session {
    fn request(&mut self) {
        if self.window < WINDOW as usize / 2 {
            push_frame(&mut self.output, WINDOW_UPDATE, 0, 0, &WINDOW.to_be_bytes());
            self.window += WINDOW as usize;
        }
        for _ in 0..STREAMS {
            let head = if self.requests == 0 { FIRST_HEAD } else { LATER_HEAD };
            push_frame(&mut self.output, HEADERS, END_STREAM | END_HEADERS, 2 * self.requests + 1, head);
            self.requests += 1;
        }
        (self.open_streams, self.body_len) = (STREAMS, 0);
    }

    /// Consumes the complete frames of the input. Returns `None` if a request has failed.
    fn receive(&mut self) -> Option<()> {
        let mut rest = self.input.as_slice();
        while let Some((&[high, middle, low, kind, flags, ..], after)) = rest.split_first_chunk::<FRAME_HEADER_LEN>()
            && let Some((payload, next)) = after.split_at_checked(u32::from_be_bytes([0, high, middle, low]) as usize)
        {
            match kind {
                DATA => {
                    self.body_len += payload.len();
                    self.window = self.window.checked_sub(payload.len())?;
                    self.open_streams = self.open_streams.checked_sub(usize::from(flags & END_STREAM))?;
                }
                HEADERS if payload.first() != Some(&STATUS_OK) || flags & END_STREAM != 0 => return None,
                RST_STREAM | GOAWAY => return None,
                SETTINGS if flags & ACK == 0 => push_frame(&mut self.output, SETTINGS, ACK, 0, &[]),
                PING if flags & ACK == 0 => push_frame(&mut self.output, PING, ACK, 0, payload),
                _ => {}
            }
            rest = next;
        }
        let consumed = self.input.len() - rest.len();
        self.input.drain(..consumed);
        Some(())
    }
}

fn push_frame(output: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    let [.., high, middle, low] = payload.len().to_be_bytes();
    output.extend([high, middle, low, kind, flags]);
    output.extend(stream.to_be_bytes());
    output.extend(payload);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_counted_when_their_frames_are_complete() {
        let (mut session, mut frames) = (Session::default(), Vec::new());
        session.request();
        push_frame(&mut frames, HEADERS, END_HEADERS, 1, &[STATUS_OK]);
        push_frame(&mut frames, DATA, END_STREAM, 1, b"body");
        for byte in frames {
            assert_eq!(session.open_streams, STREAMS);
            session.input.push(byte);
            assert_eq!(session.receive(), Some(()));
        }
        assert_eq!((session.open_streams, session.body_len, session.input.len()), (STREAMS - 1, 4, 0));
    }

    #[test]
    fn another_status_is_a_failure() {
        let mut session = Session::default();
        push_frame(&mut session.input, HEADERS, END_HEADERS, 1, &[STATUS_OK + 5]);
        assert_eq!(session.receive(), None);
    }
}
