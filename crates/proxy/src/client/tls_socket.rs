//! The socket of a TLS connection from a client. It follows the boundaries of the received records, because rustls does
//! not report how much input it holds.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::io::socket::{DirectSocket, forward_writes};
use crate::relay::RelaySide;

/// Estimated memory in bytes of a TLS connection that receives data: its state, and one record before and after decryption.
pub const TLS_STATE_BYTES: usize = 44 * 1024;

/// A TCP connection that carries TLS.
pub struct TlsSocket {
    stream: DirectSocket,
    received_bytes: usize,
    position: RecordPosition,
}

/// A position in a sequence of TLS records.
#[derive(Default)]
struct RecordPosition {
    /// The header of the current record: type, version, and length of the payload (RFC 8446 §5.1).
    header: [u8; 5],
    /// Number of received bytes of an incomplete header.
    header_len: usize,
    /// Number of bytes of the payload that are missing.
    payload_left: usize,
}

impl TlsSocket {
    pub fn new(stream: TcpStream) -> Self {
        Self { stream: DirectSocket(stream), received_bytes: 0, position: RecordPosition::default() }
    }

    /// As `new`, for a connection from which `received` was already read.
    pub fn after(received: &[u8], stream: TcpStream) -> Self {
        let mut position = RecordPosition::default();
        position.advance(received);
        Self { stream: DirectSocket(stream), received_bytes: received.len(), position }
    }

    pub fn tcp(&self) -> &TcpStream {
        &self.stream.0
    }

    /// Returns the number of bytes that were read.
    pub fn received_bytes(&self) -> usize {
        self.received_bytes
    }

    /// Whether only a part of the last record was read.
    pub fn is_within_record(&self) -> bool {
        self.position.is_within_record()
    }
}

impl RelaySide for TlsStream<TlsSocket> {
    fn socket(&self) -> &TcpStream {
        self.get_ref().0.tcp()
    }

    fn plain(&self) -> Option<&TcpStream> {
        None
    }

    fn partial_input_bytes(&self) -> usize {
        if self.get_ref().0.is_within_record() { TLS_STATE_BYTES } else { 0 }
    }
}

impl RecordPosition {
    fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            let Some((first, rest)) = bytes[skipped..].split_first() else { return };
            self.header[self.header_len] = *first;
            bytes = rest;
            self.header_len = (self.header_len + 1) % self.header.len();
            if self.header_len == 0 {
                self.payload_left = u16::from_be_bytes([self.header[3], self.header[4]]).into();
            }
        }
    }

    fn is_within_record(&self) -> bool {
        self.header_len > 0 || self.payload_left > 0
    }
}

impl AsyncRead for TlsSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let received = &buffer.filled()[before..];
        self.received_bytes = self.received_bytes.saturating_add(received.len());
        self.position.advance(received);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsSocket {
    forward_writes!(stream);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_found_however_they_are_split() {
        let records = [&[23, 3, 3, 0, 2, 9, 9][..], &[23, 3, 3, 0, 0], &[23, 3, 3, 1, 0], &[9; 256]].concat();
        for width in 1..20 {
            let (mut position, mut end) = (RecordPosition::default(), 0);
            for piece in records.chunks(width) {
                position.advance(piece);
                end += piece.len();
                assert_eq!(position.is_within_record(), ![7, 12, records.len()].contains(&end), "{width} {end}");
            }
        }
    }
}
