//! Finds the API keys in an authenticated request, whatever the header or argument is called, so that logs and traces
//! can leave them out.

use std::borrow::Cow;

use crate::entity::Kind;
use crate::http1::target::RequestTarget;
use crate::plugin::directory::api_keys::HashedKey;
use crate::plugin::directory::{CredentialRef, Directory};
use crate::plugin::values::header_lines::HeaderLines;
use crate::plugin::values::parameter::decode;
use crate::traffic::redaction::{proxy_path, proxy_query, proxy_target};

/// Removes credentials from the parts of one request.
#[derive(Clone, Copy)]
pub struct RequestRedaction<'a> {
    pub directory: &'a Directory,
    /// The credential that authenticated the request.
    pub credential: Option<CredentialRef>,
}

impl RequestRedaction<'_> {
    /// Returns the path and query of the client's request.
    #[inline]
    pub fn target<'t>(&self, target: &'t RequestTarget) -> Cow<'t, [u8]> {
        if target.query().is_none() { proxy_path(target.path()) } else { self.uri(target.as_bytes()) }
    }

    /// As `target`, for any path and query.
    #[inline(never)]
    pub fn uri<'t>(&self, uri: &'t [u8]) -> Cow<'t, [u8]> {
        proxy_target(uri, |value| self.is_encoded_key(value))
    }

    pub fn query<'q>(&self, query: &'q [u8]) -> Cow<'q, [u8]> {
        proxy_query(query, |value| self.is_encoded_key(value))
    }

    pub fn headers(&self, mut headers: HeaderLines) -> HeaderLines {
        if self.credential.is_some() {
            let hashed = self.hashed_key();
            headers.redact(|value| self.is_key(value, hashed));
        }
        headers
    }

    fn is_encoded_key(&self, value: &[u8]) -> bool {
        self.credential.is_some() && self.is_key(&decode(value), self.hashed_key())
    }

    fn hashed_key(&self) -> Option<&HashedKey> {
        HashedKey::of(self.directory, self.credential?)
    }

    fn is_key(&self, value: &[u8], hashed: Option<&HashedKey>) -> bool {
        str::from_utf8(value).is_ok_and(|key| {
            self.directory.credentials.find(Kind::KEYAUTH_CREDENTIALS, key).is_some()
                || hashed.is_some_and(|hashed| hashed.is_or_resembles(self.directory, key))
        })
    }
}
