//! Reads and writes the frames of a stream that carries several. The length of each frame, a u32 in big endian,
//! precedes the frame.
//!
//! The reader rejects lengths beyond a bound, and allocates memory only for bytes that have arrived.

use bytes::Bytes;
use quinn::{RecvStream, SendStream, VarInt};
use tidegate_proto::call::CallError;
use tidegate_proto::codec::Decoded;
use tidegate_proto::frame::Frame;
use tidegate_proto::kind::FrameKind;

use crate::transport::metrics::MeshMetrics;

/// Reason for which a frame could not be read or written.
#[derive(Debug, PartialEq, Eq)]
pub enum FramingError {
    /// The connection or the stream was closed.
    Disconnected,
    /// The peer has reset the stream with this code.
    Reset(u64),
    /// The peer violated the protocol; with a label for metrics.
    Violation(&'static str),
}

/// A stream in the middle of a frame. If the writer gives up, this resets the stream. quinn would finish it, and the
/// peer would take the incomplete frame for a violation and close the whole connection.
struct UnfinishedFrame<'a> {
    stream: &'a mut SendStream,
    is_written: bool,
}

impl Drop for UnfinishedFrame<'_> {
    fn drop(&mut self) {
        if !self.is_written {
            // Fails only if the stream has ended already.
            let _ = self.stream.reset(VarInt::from_u32(CallError::Lost.code()));
        }
    }
}

/// Reads the next frame of a known kind. Returns `None` if the stream ended after the previous frame.
pub async fn next(
    stream: &mut RecvStream,
    len_max: usize,
    metrics: &MeshMetrics,
) -> Result<Option<Frame>, FramingError> {
    loop {
        let Some(bytes) = next_bytes(stream, len_max).await? else { return Ok(None) };
        if let Some(frame) = decode(&bytes, metrics)? {
            return Ok(Some(frame));
        }
    }
}

/// Decodes a frame. Returns `None` if a later protocol version added its kind.
pub fn decode(bytes: &[u8], metrics: &MeshMetrics) -> Result<Option<Frame>, FramingError> {
    match Frame::decode(bytes) {
        Ok(Decoded::Frame(frame)) => {
            metrics.count_received(frame.kind(), bytes.len());
            Ok(Some(frame))
        }
        Ok(Decoded::Unknown(_)) => Ok(None),
        Err(error) => Err(FramingError::Violation(error.reason())),
    }
}

/// Writes an encoded frame of this kind. Resets the stream if the future is dropped before the frame is complete.
pub async fn write(
    stream: &mut SendStream,
    kind: FrameKind,
    bytes: Bytes,
    metrics: &MeshMetrics,
) -> Result<(), FramingError> {
    let len = bytes.len();
    let prefix = u32::try_from(len).map_err(|_| FramingError::Disconnected)?.to_be_bytes();
    let mut parts = [Bytes::copy_from_slice(&prefix), bytes];
    let mut frame = UnfinishedFrame { stream, is_written: false };
    frame.stream.write_all_chunks(&mut parts).await.map_err(|_| FramingError::Disconnected)?;
    frame.is_written = true;
    metrics.count_sent(kind, len);
    Ok(())
}

async fn next_bytes(stream: &mut RecvStream, len_max: usize) -> Result<Option<Vec<u8>>, FramingError> {
    let mut prefix = [0; 4];
    match stream.read_exact(&mut prefix).await {
        Ok(()) => {}
        Err(quinn::ReadExactError::FinishedEarly(0)) => return Ok(None),
        Err(quinn::ReadExactError::FinishedEarly(_)) => return Err(FramingError::Violation("short")),
        Err(quinn::ReadExactError::ReadError(quinn::ReadError::Reset(code))) => {
            return Err(FramingError::Reset(code.into()));
        }
        Err(quinn::ReadExactError::ReadError(_)) => return Err(FramingError::Disconnected),
    }
    let len = u32::from_be_bytes(prefix) as usize;
    if len > len_max {
        return Err(FramingError::Violation("too_long"));
    }
    let mut bytes = Vec::new();
    while bytes.len() < len {
        match stream.read_chunk(len - bytes.len(), true).await {
            Ok(Some(chunk)) => bytes.extend_from_slice(&chunk.bytes),
            Ok(None) => return Err(FramingError::Violation("short")),
            Err(_) => return Err(FramingError::Disconnected),
        }
    }
    Ok(Some(bytes))
}
