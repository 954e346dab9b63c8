//! The headers, query arguments and cookies in which the logins of a route look for credentials.

use crate::http1::header_name::is_alias;
use crate::plugin::values::parameter::decode;
use crate::traffic::redaction::REDACTED;

/// Names whose values logs redact, whether or not a login has read or accepted them.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct CredentialNames {
    pub headers: Vec<String>,
    pub arguments: Vec<String>,
    pub cookies: Vec<String>,
}

impl CredentialNames {
    pub(super) fn has_header(&self, name: &[u8]) -> bool {
        self.headers.iter().any(|own| is_alias(name, own))
    }

    /// `encoded`: the name as it is in the query.
    pub(super) fn has_argument(&self, encoded: &[u8]) -> bool {
        self.arguments.iter().any(|own| own.as_bytes() == &*decode(encoded))
    }

    /// Returns a value of the header `Cookie` without the values of the `cookies`.
    pub(super) fn redacted_cookies(&self, header: &[u8]) -> Vec<u8> {
        let shown = header.split(|byte| *byte == b';').map(|cookie| {
            let name = cookie.split(|byte| *byte == b'=').next().unwrap_or_default();
            if self.cookies.iter().any(|own| name.trim_ascii().eq_ignore_ascii_case(own.as_bytes())) {
                [name, b"=", REDACTED.as_bytes()].concat()
            } else {
                cookie.to_vec()
            }
        });
        Vec::from_iter(shown).join(&b';')
    }
}
