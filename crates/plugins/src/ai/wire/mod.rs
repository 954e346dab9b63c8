//! Bytes on the wire: JSON objects whose members stay text, and the frames of streams.

pub(super) mod frames;
pub(super) mod raw_object;
