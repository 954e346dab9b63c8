//! The frames of gRPC and gRPC-Web: one byte of flags, a length of four bytes, and the payload.

/// Maximum length in bytes of a message that is converted from or to JSON; the default limit of gRPC's libraries.
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Length of the flags and the length.
const PREFIX_BYTES: usize = 5;

/// Flags of an uncompressed message.
pub(crate) const PLAIN: u8 = 0;
/// Flags of a message that is compressed as `grpc-encoding` says.
pub(crate) const COMPRESSED: u8 = 1;
/// Flags of the frame with the trailers, which ends a response of gRPC-Web.
pub(crate) const TRAILERS: u8 = 0x80;

pub(crate) struct Frame<'a> {
    pub(crate) flags: u8,
    pub(crate) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Removes the first frame from `bytes`. Returns `None` if it is incomplete, and an error if it is too long.
    pub(crate) fn take(bytes: &mut &'a [u8]) -> Result<Option<Self>, &'static str> {
        let Some((&[flags, length @ ..], rest)) = bytes.split_first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(length) as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err("a gRPC message is longer than 4 MiB, the limit for JSON");
        }
        let Some((payload, rest)) = rest.split_at_checked(length) else { return Ok(None) };
        *bytes = rest;
        Ok(Some(Self { flags, payload }))
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.flags);
        out.extend_from_slice(&(self.payload.len() as u32).to_be_bytes());
        out.extend_from_slice(self.payload);
    }
}

/// Follows a sequence of frames that arrives in pieces, without keeping it.
#[derive(Default)]
pub(crate) struct FramePosition {
    /// Number of bytes that have arrived of an incomplete prefix.
    prefix_bytes: usize,
    /// The length in the prefix as far as it has arrived; after the prefix, the number of missing bytes.
    length: u32,
    /// Number of complete prefixes.
    pub(crate) frames: u64,
}

impl FramePosition {
    pub(crate) fn advance(&mut self, mut piece: &[u8]) {
        while let Some((&byte, rest)) = piece.split_first() {
            if self.prefix_bytes == 0 && self.length > 0 {
                let skipped = piece.len().min(self.length as usize);
                (self.length, piece) = (self.length - skipped as u32, &piece[skipped..]);
            } else {
                // The four bytes of the length shift the flags out.
                self.length = (self.length << 8) | u32::from(byte);
                piece = rest;
                self.prefix_bytes = (self.prefix_bytes + 1) % PREFIX_BYTES;
                self.frames += u64::from(self.prefix_bytes == 0);
            }
        }
    }

    pub(crate) fn is_between_frames(&self) -> bool {
        self.prefix_bytes == 0 && self.length == 0
    }
}
