//! The frame of a stored or transferred message: its length, its checksum, and the message.

use tidegate_proto::frame::NAME_LEN_MAX;

/// Number of bytes before the message.
pub(crate) const PREFIX_LEN: usize = 8;

pub(crate) fn frame(message: &[u8]) -> Vec<u8> {
    let len = u32::try_from(message.len()).unwrap_or(u32::MAX);
    [&len.to_le_bytes()[..], &crc32fast::hash(message).to_le_bytes(), message].concat()
}

/// Returns the length of the message of the record at the start of `bytes`.
pub(crate) fn message_len(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |len| u32::from_le_bytes(*len).into())
}

/// Returns the message of the record at the start of `bytes`, and advances `bytes` to its end. The error names the defect.
pub(crate) fn take<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], &'static str> {
    const SHORT: &str = "the record is incomplete";
    let (prefix, rest) = bytes.split_first_chunk::<PREFIX_LEN>().ok_or(SHORT)?;
    let (message, rest) = rest.split_at_checked(message_len(prefix) as usize).ok_or(SHORT)?;
    *bytes = rest;
    if prefix.ends_with(&crc32fast::hash(message).to_le_bytes()) { Ok(message) } else { Err("the checksum is wrong") }
}

/// Whether a text in a message is valid as the id or the region of a node.
pub(crate) fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=NAME_LEN_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}
