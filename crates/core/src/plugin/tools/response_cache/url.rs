//! URLs as purges and writes compare them.

use aws_lc_rs::digest::{SHA256, digest};
use percent_encoding::percent_decode;
use tidegate_proto::call::messages::UrlPattern;

/// A host and a path. Spellings that a service may take for the same resource are equal: it has no scheme, port or
/// query, no percent-encoding, and no upper-case ASCII letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CachedUrl {
    /// The host, followed by the path.
    text: Box<str>,
    host_len: usize,
}

impl CachedUrl {
    /// `host`: without the port. `path`: normalised, without the query.
    pub fn new(host: &str, path: &[u8]) -> Self {
        let host = host.trim_end_matches('.');
        let mut text = [host, &percent_decode(path).decode_utf8_lossy()].concat();
        text.make_ascii_lowercase();
        Self { text: text.into(), host_len: host.len() }
    }

    /// Returns the pattern that selects this URL. An empty host stands for all.
    pub fn pattern(&self) -> UrlPattern {
        UrlPattern { host: (self.host_len > 0).then(|| self.host().to_owned()), path: self.path().to_owned() }
    }

    pub(super) fn host(&self) -> &str {
        &self.text[..self.host_len]
    }

    pub(super) fn path(&self) -> &str {
        &self.text[self.host_len..]
    }

    pub(super) fn len(&self) -> usize {
        self.text.len()
    }

    pub(super) fn has_prefix(&self, prefix: &UrlPattern) -> bool {
        prefix.host.as_deref().is_none_or(|host| host == self.host()) && self.path().starts_with(&prefix.path)
    }

    /// Returns the hash by which nodes report a write. It is cryptographic, because clients choose the URLs.
    pub(super) fn shared_hash(&self) -> u64 {
        let digest = digest(&SHA256, self.text.as_bytes());
        digest.as_ref().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }
}
