//! An HTTP/2 client that sends the frames that a test gives it, valid or not.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const GOAWAY: u8 = 7;
pub const END_STREAM: u8 = 0x1;
pub const END_HEADERS: u8 = 0x4;
/// The setting that limits how much data the server may send on a stream.
pub const INITIAL_WINDOW_SIZE: u16 = 4;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A received frame.
#[derive(Debug)]
pub struct Frame {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: Vec<u8>,
}

/// A connection without TLS.
pub struct FrameClient {
    pub stream: TcpStream,
}

impl FrameClient {
    /// Connects and sends the preface and these settings.
    pub fn connect(address: SocketAddr, settings: &[(u16, u32)]) -> io::Result<Self> {
        let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(10))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.set_write_timeout(Some(Duration::from_secs(10)))?;
        let settings = settings.iter().flat_map(|(id, value)| [&id.to_be_bytes()[..], &value.to_be_bytes()].concat());
        stream.write_all(&[PREFACE, &frame(SETTINGS, 0, 0, &settings.collect::<Vec<_>>())].concat())?;
        Ok(Self { stream })
    }

    pub fn send(&mut self, frames: &[u8]) -> io::Result<()> {
        self.stream.write_all(frames)
    }

    /// Reads the next frame.
    pub fn read(&mut self) -> io::Result<Frame> {
        let mut header = [0; 9];
        self.stream.read_exact(&mut header)?;
        let [high, middle, low, kind, flags, stream @ ..] = header;
        let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
        self.stream.read_exact(&mut payload)?;
        Ok(Frame { kind, flags, stream: u32::from_be_bytes(stream), payload })
    }

    /// Reads until the response's head, a reset of the stream, or the end of the connection. Returns the status.
    /// `None`: there was no response, or its status is not one of those that [`status`] decodes.
    pub fn read_status(&mut self, stream: u32) -> Option<u16> {
        loop {
            let frame = self.read().ok()?;
            match frame.kind {
                HEADERS if frame.stream == stream => return status(&frame.payload),
                RST_STREAM if frame.stream == stream => return None,
                GOAWAY => return None,
                _ => {}
            }
        }
    }
}

/// Returns the status at the start of a response's field block if HPACK has a single byte for it: 200, 204, 206, 304,
/// 400, 404 or 500 (RFC 7541, appendix A). Other statuses are not decoded and give `None`.
pub fn status(block: &[u8]) -> Option<u16> {
    let known = [200, 204, 206, 304, 400, 404, 500];
    // A change of the table's size may precede the first field.
    let first = block.iter().find(|byte| **byte & 0xe0 != 0x20)?;
    let index = usize::from(first.checked_sub(0x88)?);
    known.get(index).copied()
}

/// Encodes a frame.
pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a short payload").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes an integer of HPACK (RFC 7541, section 5.1). Its first byte has `prefix_bits` bits for the integer; `first`
/// contains the other bits of that byte.
pub fn number(value: usize, prefix_bits: u32, first: u8) -> Vec<u8> {
    let limit = (1 << prefix_bits) - 1;
    if value < limit {
        return vec![first | value as u8];
    }
    let (mut bytes, mut left) = (vec![first | limit as u8], value - limit);
    while left >= 128 {
        bytes.push((left % 128) as u8 | 0x80);
        left /= 128;
    }
    bytes.push(left as u8);
    bytes
}

fn string(text: &str) -> Vec<u8> {
    [number(text.len(), 7, 0), text.as_bytes().to_vec()].concat()
}

/// Encodes a field that is not added to HPACK's dynamic table.
pub fn field(name: &str, value: &str) -> Vec<u8> {
    [vec![0], string(name), string(value)].concat()
}

/// Encodes a field that is added to HPACK's dynamic table. It gets the index 62, and the index of each earlier field
/// increases by one.
pub fn indexed_field(name: &str, value: &str) -> Vec<u8> {
    [vec![0x40], string(name), string(value)].concat()
}

/// Encodes the pseudo-header fields of a request. Further fields can be appended.
pub fn request(method: &str, path: &str) -> Vec<u8> {
    let fields = [(":method", method), (":scheme", "http"), (":path", path), (":authority", "a.test")];
    fields.iter().flat_map(|(name, value)| field(name, value)).collect()
}
