//! Output of a connection: copied bytes such as heads, then borrowed body data, then the end of its chunk. All three
//! parts are sent with one vectored write.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::HeaderMap;
use smallvec::SmallVec;
use tidegate_core::http1::body::SEGMENTS_MAX;
use tidegate_core::http1::chunked::{LAST_CHUNK, write_size};
use tidegate_core::http1::write::write_trailers;
use tokio::io::AsyncWrite;

use crate::hint::rarely;

/// Maximum capacity in bytes that `clear` keeps for the next message; a larger allocation is freed.
const CAPACITY_MAX: usize = 16 * 1024;

/// Bytes to send. Body data that is not copied stays with the caller; only its length is stored here.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    /// Bytes sent first: heads, chunk sizes, and small data that was copied.
    pub bytes: Vec<u8>,
    /// Number of `bytes` that were sent.
    bytes_sent: usize,
    /// Number of bytes of borrowed data that are still to be sent.
    data_left: usize,
    /// Unsent part of the chunk end that follows the borrowed data.
    chunk_end: &'static [u8],
}

/// How body data is framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFraming {
    /// Without chunks.
    Plain,
    /// As one chunk.
    Chunk,
    /// As one chunk, followed by the last chunk, which ends the body.
    LastChunk,
}

impl DataFraming {
    /// `chunked`: whether the body is sent in chunks; `last`: whether neither data nor trailers follow.
    pub fn of(chunked: bool, last: bool) -> Self {
        match (chunked, last) {
            (false, _) => Self::Plain,
            (true, false) => Self::Chunk,
            (true, true) => Self::LastChunk,
        }
    }

    /// Returns the bytes that follow the data.
    fn chunk_end(self) -> &'static [u8] {
        match self {
            Self::Plain => b"",
            Self::Chunk => b"\r\n",
            Self::LastChunk => b"\r\n0\r\n\r\n",
        }
    }
}

/// Maximum number of slices in one vectored write: copied bytes, data segments, and the end of a chunk.
const SLICES_MAX: usize = SEGMENTS_MAX + 2;

impl WriteBuffer {
    pub fn is_empty(&self) -> bool {
        self.bytes_sent == self.bytes.len() && self.accepts_data()
    }

    /// Whether data may be added: all borrowed data and the end of its chunk were sent.
    pub fn accepts_data(&self) -> bool {
        self.data_left == 0 && self.chunk_end.is_empty()
    }

    /// Returns the number of bytes of borrowed data that are still to be sent.
    pub fn data_left(&self) -> usize {
        self.data_left
    }

    /// Adds `length` bytes of borrowed data, which the caller passes to `poll_write`. Requires `accepts_data`.
    pub fn add_data(&mut self, length: usize, framing: DataFraming) {
        if framing != DataFraming::Plain {
            write_size(&mut self.bytes, length);
        }
        (self.data_left, self.chunk_end) = (length, framing.chunk_end());
    }

    /// Adds data by copying it, which is cheaper for a few bytes. Requires `accepts_data`.
    #[inline(always)]
    pub fn copy_data(&mut self, data: &[&[u8]], framing: DataFraming) {
        if framing != DataFraming::Plain {
            write_size(&mut self.bytes, data.iter().map(|part| part.len()).sum());
        }
        data.iter().for_each(|part| self.bytes.extend_from_slice(part));
        if framing != DataFraming::Plain {
            self.bytes.extend_from_slice(framing.chunk_end());
        }
    }

    /// Adds the last chunk and the trailers. Requires `accepts_data`.
    pub fn add_last_chunk(&mut self, trailers: Option<&HeaderMap>) {
        match trailers {
            None => self.bytes.extend_from_slice(LAST_CHUNK),
            Some(trailers) => {
                self.bytes.extend_from_slice(b"0\r\n");
                write_trailers(&mut self.bytes, trailers);
            }
        }
    }

    /// Writes once and returns how many bytes of `data` were written. `data`: the borrowed data, from its first unsent
    /// byte.
    #[inline(always)]
    pub fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        io: Pin<&mut impl AsyncWrite>,
        data: &[&[u8]],
    ) -> Poll<io::Result<usize>> {
        let written = if self.accepts_data() {
            ready!(io.poll_write(cx, &self.bytes[self.bytes_sent..]))?
        } else {
            ready!(self.poll_write_vectored(cx, io, data))?
        };
        if rarely(written == 0) {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        Poll::Ready(Ok(self.advance(written)))
    }

    #[inline(never)]
    fn poll_write_vectored(
        &self,
        cx: &mut Context<'_>,
        io: Pin<&mut impl AsyncWrite>,
        data: &[&[u8]],
    ) -> Poll<io::Result<usize>> {
        io.poll_write_vectored(cx, &self.slices(data))
    }

    /// Returns all unsent bytes in order.
    fn slices<'a>(&'a self, data: &[&'a [u8]]) -> SmallVec<[IoSlice<'a>; SLICES_MAX]> {
        let bytes = &self.bytes[self.bytes_sent..];
        let mut slices = SmallVec::new();
        if !bytes.is_empty() {
            slices.push(IoSlice::new(bytes));
        }
        let mut left = self.data_left;
        for part in data {
            let part = &part[..part.len().min(left)];
            left -= part.len();
            if !part.is_empty() {
                slices.push(IoSlice::new(part));
            }
        }
        if left == 0 && !self.chunk_end.is_empty() {
            slices.push(IoSlice::new(self.chunk_end));
        }
        slices
    }

    /// Removes the first `written` bytes of output and returns how many of them were borrowed data.
    fn advance(&mut self, written: usize) -> usize {
        let bytes = written.min(self.bytes.len() - self.bytes_sent);
        self.bytes_sent += bytes;
        let data = (written - bytes).min(self.data_left);
        self.data_left -= data;
        let end = (written - bytes - data).min(self.chunk_end.len());
        self.chunk_end = &self.chunk_end[end..];
        if self.is_empty() {
            self.bytes.clear();
            self.bytes_sent = 0;
        }
        data
    }

    /// Removes all content. An allocation over `CAPACITY_MAX` is freed.
    #[inline(always)]
    pub fn clear(&mut self) {
        if rarely(self.bytes.capacity() > CAPACITY_MAX) {
            self.bytes = Vec::new();
        }
        self.bytes.clear();
        self.bytes_sent = 0;
        self.data_left = 0;
        self.chunk_end = &[];
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// A writer that accepts at most `.0` bytes per write.
    struct LimitedWriter(usize, Vec<u8>);

    impl AsyncWrite for LimitedWriter {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            let length = bytes.len().min(self.0);
            self.1.extend_from_slice(&bytes[..length]);
            Poll::Ready(Ok(length))
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            slices: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let all = slices.iter().flat_map(|slice| slice.iter().copied()).collect::<Vec<_>>();
            let length = all.len().min(self.0);
            self.1.extend_from_slice(&all[..length]);
            Poll::Ready(Ok(length))
        }

        fn is_write_vectored(&self) -> bool {
            true
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn partial_writes_keep_all_parts_in_order() {
        for width in 1..20 {
            let (mut writer, mut output) = (LimitedWriter(width, Vec::new()), WriteBuffer::default());
            output.bytes.extend_from_slice(b"head\r\n");
            output.copy_data(&[b"a", b"bc"], DataFraming::Chunk);
            output.add_data(6, DataFraming::of(true, width % 2 == 0));
            let mut data: &[u8] = b"onetwo-rest";
            while !output.is_empty() {
                let (one, two) = data.split_at(data.len().min(2));
                let mut cx = Context::from_waker(Waker::noop());
                let Poll::Ready(written) = output.poll_write(&mut cx, Pin::new(&mut writer), &[one, two]) else {
                    panic!()
                };
                data = &data[written.unwrap()..];
            }
            output.add_last_chunk(None);
            let end = if width % 2 == 0 { "0\r\n\r\n" } else { "" };
            assert_eq!(writer.1, format!("head\r\n3\r\nabc\r\n6\r\nonetwo\r\n{end}").as_bytes(), "{width}");
            assert_eq!((data, &output.bytes[..]), (&b"-rest"[..], LAST_CHUNK));
        }
    }
}
