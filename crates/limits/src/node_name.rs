//! Checks the names of nodes and regions in stored or transferred totals.

use tidegate_proto::frame::NAME_LEN_MAX;

/// Whether a text is valid as the id or the region of a node.
pub(crate) fn is_valid(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=NAME_LEN_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}
