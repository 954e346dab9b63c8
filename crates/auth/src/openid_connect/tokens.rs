//! Tokens as the provider issues them, before any check. No type here implements `Debug`, so that none is logged.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidegate_entity::Doc;

use crate::jwt::token::JsonWebToken;

/// The tokens of one grant. Session cookies contain this type.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct TokenSet {
    pub(crate) access: String,
    pub(crate) id: Option<String>,
    pub(crate) refresh: Option<String>,
    /// Unix time in seconds at which the gateway received the access token. It grows with each refresh.
    pub(crate) received_s: u64,
    /// Unix time in seconds at which the access token expires; `None`: the provider has not stated it.
    pub(crate) expires_s: Option<u64>,
    /// The user info of a login of `oidc`, which its session keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) userinfo: Option<Box<Doc>>,
}

/// A JSON Web Token whose signature is not yet verified.
pub(crate) struct UnverifiedToken<'t> {
    pub(crate) parts: JsonWebToken<'t>,
    pub(crate) algorithm: String,
    pub(crate) key_id: Option<String>,
    /// Whether the header has no extension that must be understood, and the signature has its only valid encoding.
    pub(crate) is_plain: bool,
    pub(crate) claims: Doc,
}

impl TokenSet {
    /// Reads a response of the token endpoint (RFC 6749 §5.1). Returns `None` if it has no access token.
    pub(crate) fn read(response: &Doc, received_s: f64) -> Option<Self> {
        let text = |name: &str| response.get(name)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let access = text("access_token")?;
        let stated = number(response, "expires_in").filter(|seconds| *seconds > 0.0).map(|left| received_s + left);
        let claimed = UnverifiedToken::parse(&access).and_then(|token| number(&token.claims, "exp"));
        let expires_s = stated.into_iter().chain(claimed).reduce(f64::min).map(|time| time as u64);
        let received_s = received_s as u64;
        Some(Self {
            access,
            id: text("id_token"),
            refresh: text("refresh_token"),
            received_s,
            expires_s,
            userinfo: None,
        })
    }

    /// Returns the texts of the access token, the ID token and the refresh token; an empty one for a missing token.
    pub(crate) fn texts(&self) -> [&str; 3] {
        [&self.access, self.id.as_deref().unwrap_or_default(), self.refresh.as_deref().unwrap_or_default()]
    }
}

impl<'t> UnverifiedToken<'t> {
    /// Returns `None` for an opaque token.
    pub(crate) fn parse(text: &'t str) -> Option<Self> {
        let parts = JsonWebToken::decode(text.as_bytes()).ok()?;
        let header: Doc = serde_json::from_slice(&parts.header).ok()?;
        let member = |name: &str| header.get(name)?.as_str().map(str::to_owned);
        let encoded_signature = text.get(parts.signed.len() + 1..)?.trim_end_matches('=');
        Some(Self {
            algorithm: member("alg")?,
            key_id: member("kid"),
            is_plain: !header.contains_key("crit") && URL_SAFE_NO_PAD.encode(&parts.signature) == encoded_signature,
            claims: serde_json::from_slice(&parts.claims).ok()?,
            parts,
        })
    }
}

/// Returns a member that is a number. Some providers write numbers as text.
pub(crate) fn number(doc: &Doc, name: &str) -> Option<f64> {
    let number = match doc.get(name)? {
        Value::String(text) => text.parse().ok(),
        other => other.as_f64(),
    };
    number.filter(|number: &f64| number.is_finite())
}
