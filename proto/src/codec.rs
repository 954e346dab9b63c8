//! Encoding and decoding of frames.
//!
//! A frame is a version byte, the kind (u16, little endian) and the body in bincode's standard configuration, without
//! trailing bytes. Only the body of `Counts` has an encoding of its own (`counts`).
//!
//! The decoder reads fields through `bounded`, which checks lengths before it allocates, and then validates the content
//! with `check`. The encoder applies the same checks, so a node never sends a frame for which a peer closes the
//! connection. bincode's own limit is a second safeguard; it counts decoded sizes, not input bytes, and is therefore
//! larger.

use serde::{Deserialize, Serialize};

use crate::bounded::DiscardedExtensions;
use crate::check;
use crate::counts::Counts;
use crate::frame::{Frame, Records};
use crate::frame_error::FrameError;
use crate::kind::FrameKind;
use crate::sizes::{FRAME_LEN_MAX, RECORDS_LEN_MAX};
use crate::versions::VersionRange;

/// Length in bytes of the version byte and the kind.
const HEAD_LEN: usize = 3;
/// Limit on the decoded size in bytes that bincode enforces. bincode counts eight bytes for an integer encoded in one.
const CODEC_LIMIT: usize = 8 * FRAME_LEN_MAX;

/// Result of decoding a frame.
#[derive(Clone, Debug, PartialEq)]
pub enum Decoded {
    Frame(Frame),
    /// Number of a kind that a later protocol version added. Receivers skip the frame.
    Unknown(u16),
}

impl Frame {
    /// Encodes the frame in the protocol version that was negotiated with the peer.
    ///
    /// Fails if the peer would reject the frame: it is longer than its kind allows (`TooLong`), `version` does not have
    /// the kind, or the content is invalid. A `Hello` is encoded in the same way for every version.
    pub fn encode(&self, version: u8) -> Result<Vec<u8>, FrameError> {
        let kind = self.kind();
        if version < kind.min_version() {
            return Err(FrameError::Version(version));
        }
        check::frame(self).map_err(FrameError::Content)?;
        let version = if kind == FrameKind::Hello { 1 } else { version };
        let [low, high] = kind.number().to_le_bytes();
        let mut bytes = vec![version, low, high];
        self.encode_body(&mut bytes)?;
        if bytes.len() > kind.len_max() { Err(FrameError::TooLong(bytes.len())) } else { Ok(bytes) }
    }

    /// Decodes `bytes` as one frame of any protocol version that this crate supports.
    pub fn decode(bytes: &[u8]) -> Result<Decoded, FrameError> {
        Self::decode_as(bytes, VersionRange::SUPPORTED)
    }

    /// Decodes `bytes` as one frame of a protocol version in `versions`.
    pub fn decode_as(bytes: &[u8], versions: VersionRange) -> Result<Decoded, FrameError> {
        let Some((&[version, low, high], body)) = bytes.split_first_chunk::<HEAD_LEN>() else {
            return Err(FrameError::Short);
        };
        let number = u16::from_le_bytes([low, high]);
        let readable = (versions.oldest..=versions.newest).contains(&version);
        // A Hello is decoded whatever its version, so that nodes without a common version can report that.
        if !readable && number != FrameKind::Hello.number() {
            return Err(FrameError::Version(version));
        }
        let kind = FrameKind::from_number(number, versions.newest);
        if bytes.len() > kind.map_or(FRAME_LEN_MAX, FrameKind::len_max) {
            return Err(FrameError::TooLong(bytes.len()));
        }
        let Some(kind) = kind else { return Ok(Decoded::Unknown(number)) };
        let frame = Self::decode_body(kind, body)?;
        check::frame(&frame).map_err(FrameError::Content)?;
        Ok(Decoded::Frame(frame))
    }

    fn encode_body(&self, bytes: &mut Vec<u8>) -> Result<(), FrameError> {
        match self {
            Self::Hello(body) => write(body, bytes),
            Self::Heartbeat(body) => write(body, bytes),
            Self::Spans(body) => write(body, bytes),
            Self::Pull(body) => write(body, bytes),
            Self::FullSyncRequired(body) => write(body, bytes),
            Self::Fetch(body) => write(body, bytes),
            Self::Chunk(body) => write(body, bytes),
            Self::Gossip(body) => write(body, bytes),
            Self::Leave(body) => write(body, bytes),
            Self::Busy(body) => write(body, bytes),
            Self::Counts(body) => {
                body.write(bytes);
                write(&DiscardedExtensions, bytes)
            }
            Self::CountsPull(body) => write(body, bytes),
            Self::RightsRequest(body) => write(body, bytes),
            Self::RightsGrant(body) => write(body, bytes),
            Self::TargetHealth(body) => write(body, bytes),
            Self::ProbeFailures(body) => write(body, bytes),
            Self::Query(body) => write(body, bytes),
            Self::Report(body) => write(body, bytes),
            #[cfg(test)]
            Self::Probe(body) => write(body, bytes),
        }
    }

    fn decode_body(kind: FrameKind, body: &[u8]) -> Result<Self, FrameError> {
        match kind {
            FrameKind::Hello => read(body).map(Self::Hello),
            FrameKind::Heartbeat => read(body).map(Self::Heartbeat),
            FrameKind::Spans => read(body).map(Self::Spans),
            FrameKind::Pull => read(body).map(Self::Pull),
            FrameKind::FullSyncRequired => read(body).map(Self::FullSyncRequired),
            FrameKind::Fetch => read(body).map(Self::Fetch),
            FrameKind::Chunk => read(body).map(Self::Chunk),
            FrameKind::Gossip => read(body).map(Self::Gossip),
            FrameKind::Leave => read(body).map(Self::Leave),
            FrameKind::Busy => read(body).map(Self::Busy),
            FrameKind::Counts => {
                let mut rest = body;
                let counts = Counts::read(&mut rest)?;
                read::<DiscardedExtensions>(rest)?;
                Ok(Self::Counts(counts))
            }
            FrameKind::CountsPull => read(body).map(Self::CountsPull),
            FrameKind::RightsRequest => read(body).map(Self::RightsRequest),
            FrameKind::RightsGrant => read(body).map(Self::RightsGrant),
            FrameKind::TargetHealth => read(body).map(Self::TargetHealth),
            FrameKind::ProbeFailures => read(body).map(Self::ProbeFailures),
            FrameKind::Query => read(body).map(Self::Query),
            FrameKind::Report => read(body).map(Self::Report),
            #[cfg(test)]
            FrameKind::Probe => read(body).map(Self::Probe),
        }
    }
}

impl Records {
    /// Encodes the records. The result is compressed and becomes `Chunk::records`.
    pub fn encode(&self) -> Result<Vec<u8>, FrameError> {
        check::records(self).map_err(FrameError::Content)?;
        let mut bytes = Vec::new();
        write(self, &mut bytes)?;
        if bytes.len() > RECORDS_LEN_MAX { Err(FrameError::TooLong(bytes.len())) } else { Ok(bytes) }
    }

    /// Decodes the decompressed content of `Chunk::records`.
    pub fn decode(bytes: &[u8]) -> Result<Self, FrameError> {
        if bytes.len() > RECORDS_LEN_MAX {
            return Err(FrameError::TooLong(bytes.len()));
        }
        let records = read(bytes)?;
        check::records(&records).map_err(FrameError::Content)?;
        Ok(records)
    }
}

pub(crate) fn write(body: &impl Serialize, bytes: &mut Vec<u8>) -> Result<(), FrameError> {
    bincode::serde::encode_into_std_write(body, bytes, codec())
        .map_err(|error| FrameError::Codec(error.to_string()))?;
    Ok(())
}

pub(crate) fn read<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, FrameError> {
    let (body, used) = bincode::serde::borrow_decode_from_slice(bytes, codec())
        .map_err(|error| FrameError::Codec(error.to_string()))?;
    if used < bytes.len() { Err(FrameError::Trailing(bytes.len() - used)) } else { Ok(body) }
}

fn codec() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<CODEC_LIMIT>()
}
