//! The keys of caches, and other values that are derived from secrets.

use aws_lc_rs::digest::{Context, SHA256};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

/// Returns the SHA-256 of a list. Each part has its length before it, so that no two lists have the same bytes.
pub(crate) fn digest<P: AsRef<[u8]>>(parts: impl IntoIterator<Item = P>) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.as_ref().len() as u64).to_be_bytes());
        context.update(part.as_ref());
    }
    let mut bytes = [0; 32];
    bytes.copy_from_slice(context.finish().as_ref());
    bytes
}

/// Returns the first half of `digest`.
pub(crate) fn digest_id<P: AsRef<[u8]>>(parts: impl IntoIterator<Item = P>) -> Uuid {
    Uuid::from_bytes(digest(parts).first_chunk().copied().unwrap_or_default())
}

/// Returns the id of the user with this name at an issuer. Stored counts and usage depend on the result.
pub(crate) fn user_id(issuer: &str, name: &str) -> Uuid {
    Uuid::new_v5(&Uuid::new_v5(&Uuid::NAMESPACE_URL, issuer.as_bytes()), name.as_bytes())
}

/// Returns `digest` as 43 characters that need no escaping in a URL.
pub(crate) fn digest_text<P: AsRef<[u8]>>(parts: impl IntoIterator<Item = P>) -> String {
    URL_SAFE_NO_PAD.encode(digest(parts))
}
