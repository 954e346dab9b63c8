//! The frames of gRPC and gRPC-Web: one byte of flags, a length of four bytes, and the payload.

/// Maximum length in bytes of a message that is converted from or to JSON; the default limit of gRPC's libraries.
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;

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
        let Some((&[flags, length @ ..], rest)) = bytes.split_first_chunk::<5>() else { return Ok(None) };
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
