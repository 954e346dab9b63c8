//! The purpose that a token declares. A provider signs all its tokens with the same keys, so only this declaration keeps
//! an ID token or a logout token from passing as an access token (RFC 8725 §3.11).

use serde_json::Value;
use smallvec::SmallVec;
use tidegate_entity::Doc;
use tidegate_plugin_kit::decode::lenient_base64::{self, URL_SAFE};

/// Claims whose every value is a purpose: those of Keycloak, Cognito and Oracle.
const PURPOSE_CLAIMS: &[&str] = &["typ", "token_use", "tok_type"];
/// Claims that have a purpose at some providers, and other data at others. Only known values count in them.
const AMBIGUOUS_CLAIMS: &[&str] = &["token_type", "tokenType", "tokenName", "token_usage", "tty", "purpose", "type"];

/// Of several declarations, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TokenPurpose {
    /// Also that of a token without a declaration.
    Access,
    Id,
    Refresh,
    /// For example a logout token, a security event, or a link to reset a password.
    Other,
}

impl TokenPurpose {
    /// Returns the purpose in the header and the claims of a token. The signature is not read, because a provider may
    /// accept encodings of it that the gateway does not.
    pub(crate) fn of_token(text: &str) -> Self {
        let mut parts = text.split('.').map(|part| {
            let json: SmallVec<[u8; 512]> = lenient_base64::decode(&URL_SAFE, part.as_bytes())?;
            serde_json::from_slice::<Doc>(&json).ok()
        });
        let header = parts.next().flatten();
        let claims = parts.next().flatten();
        let media_type = header.as_ref().and_then(|header| header.get("typ")?.as_str());
        // The types for one purpose have a suffix, as in `logout+jwt`.
        let of_header = media_type.map_or(Self::Access, |name| Self::named(name, name.contains('+')));
        of_header.max(claims.as_ref().map_or(Self::Access, Self::of_claims))
    }

    /// Returns the purpose in the claims of a token, or in the result of its introspection.
    pub(crate) fn of_claims(claims: &Doc) -> Self {
        // The names of security events, such as a logout, are URIs (RFC 8417 §2.2).
        let events = claims.get("events").and_then(Value::as_object);
        if events.is_some_and(|events| events.keys().any(|name| name.contains(':'))) {
            return Self::Other;
        }
        let declared = PURPOSE_CLAIMS
            .iter()
            .chain(AMBIGUOUS_CLAIMS)
            .filter_map(|name| Some(Self::named(claims.get(*name)?.as_str()?, PURPOSE_CLAIMS.contains(name))));
        declared.max().unwrap_or(Self::Access)
    }

    /// Reads a name such as `ID`, `id_token`, `application/at+jwt` or `urn:ietf:params:oauth:token-type:id_token`.
    /// `is_purpose`: whether an unknown name is that of another purpose.
    fn named(name: &str, is_purpose: bool) -> Self {
        let name = name.to_ascii_lowercase();
        let kind = name.split(['+', ';']).next().and_then(|kind| kind.rsplit(['/', ':']).next()).unwrap_or_default();
        let kind = kind.trim().trim_end_matches("token").trim_end_matches(['_', '-', ' ']);
        // Vendors put their names first, as in `okta-internal-at`.
        let is_access = matches!(kind.rsplit(['-', '_', '.']).next(), Some("at" | "access"));
        match kind {
            "id" | "idt" | "identity" => Self::Id,
            "it" if is_purpose => Self::Id,
            "offline" => Self::Refresh,
            "logout" | "secevent" | "authorization_code" => Self::Other,
            // `dpop+jwt` is a proof of possession, and `DPoP` the access token that needs one.
            "dpop" if !name.contains('+') => Self::Access,
            "" | "bearer" | "jwt" | "jws" | "jose" | "pop" => Self::Access,
            _ if kind.starts_with("refresh") => Self::Refresh,
            _ if is_purpose && !is_access => Self::Other,
            _ => Self::Access,
        }
    }
}
