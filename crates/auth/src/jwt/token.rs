//! Parses a JSON Web Token (RFC 7519). Members of the token that the plugin does not read are skipped.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{URL_SAFE as PADDED, URL_SAFE_NO_PAD};
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use smallvec::SmallVec;
use tidegate_plugin_kit::decode::lenient_base64::{self, URL_SAFE};
use uuid::Uuid;

use crate::digest::user_id;

/// A token of the form `HEADER.CLAIMS.SIGNATURE`, with its parts decoded from base64.
pub(crate) struct JsonWebToken<'t> {
    /// The text that was signed: `HEADER.CLAIMS` before decoding.
    pub(crate) signed: &'t [u8],
    pub(crate) signature: SmallVec<[u8; 64]>,
    pub(crate) header: SmallVec<[u8; 64]>,
    pub(crate) claims: SmallVec<[u8; 512]>,
}

/// The members of a token that the plugin reads.
pub(super) struct TokenClaims<'j> {
    /// `alg` of the header.
    pub(super) algorithm: Cow<'j, str>,
    /// The key of the credential: the claim that the config names, or the header's member of the same name if there is
    /// no such claim.
    pub(super) key: Option<&'j RawValue>,
    pub(super) times: TokenTimes,
}

/// The claims `exp` and `nbf`, in Unix seconds; `None` if the claim is not a number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct TokenTimes {
    pub(super) expires_at: Option<f64>,
    pub(super) not_before: Option<f64>,
}

/// The user that a token names.
pub(super) struct TokenUser {
    /// The claim `sub`.
    pub(super) subject: String,
    /// Derived from `iss` and `sub`. `None` without the claim `iss`.
    pub(super) id: Option<Uuid>,
}

// Kong's texts for the invalid part of a token.
const INVALID_JSON: &str = "invalid JSON";
const INVALID_ALGORITHM: &str = "invalid alg";
const INVALID_CLAIMS: &str = "invalid claims";
const INVALID_SIGNATURE: &str = "invalid signature";

impl<'t> JsonWebToken<'t> {
    /// Splits a token and decodes its parts.
    pub(crate) fn decode(text: &'t [u8]) -> Result<Self, &'static str> {
        let mut dots = memchr::memchr_iter(b'.', text);
        let (Some(first), Some(second)) = (dots.next(), dots.next()) else { return Err(INVALID_JSON) };
        Ok(Self {
            signed: &text[..second],
            header: lenient_base64::decode(&URL_SAFE, &text[..first]).ok_or(INVALID_JSON)?,
            claims: lenient_base64::decode(&URL_SAFE, &text[first + 1..second]).ok_or(INVALID_JSON)?,
            signature: decode_signature(&text[second + 1..]).ok_or(INVALID_SIGNATURE)?,
        })
    }

    /// Parses header and claims. `key_claim` is the name of the claim that contains the key of the credential.
    pub(super) fn claims(&self, key_claim: &str) -> Result<TokenClaims<'_>, &'static str> {
        let [algorithm, key_in_header] = members(&self.header, ["alg", key_claim], INVALID_ALGORITHM)?;
        let [key, expires_at, not_before] = members(&self.claims, [key_claim, "exp", "nbf"], INVALID_CLAIMS)?;
        let number = |value: Option<&RawValue>| serde_json::from_str(value?.get()).ok();
        let times = TokenTimes { expires_at: number(expires_at), not_before: number(not_before) };
        let algorithm = algorithm.and_then(string).ok_or(INVALID_ALGORITHM)?;
        Ok(TokenClaims { algorithm, key: key.or(key_in_header), times })
    }
}

impl TokenUser {
    /// Reads the user of a verified token. Some issuers send a number as `sub`, which counts by its digits.
    #[inline(never)]
    pub(super) fn of(text: &[u8]) -> Option<Self> {
        let token = JsonWebToken::decode(text).ok()?;
        let [subject, issuer] = members(&token.claims, ["sub", "iss"], INVALID_CLAIMS).ok()?;
        let subject = subject?;
        let is_number = subject.get().starts_with(|first: char| first == '-' || first.is_ascii_digit());
        let subject = if is_number { subject.get().to_owned() } else { string(subject)?.into_owned() };
        let id = issuer.and_then(string).map(|issuer| user_id(&issuer, &subject));
        Some(Self { subject, id })
    }
}

/// Decodes a signature, which may be padded. No signature covers its own text, so a client could vary the unused bits or
/// append text to the padding, and pass a list of revoked tokens. Such a text gives an empty signature, which no key
/// verifies. Returns `None` if the text is not base64.
fn decode_signature(text: &[u8]) -> Option<SmallVec<[u8; 64]>> {
    let engine = if text.ends_with(b"=") { &PADDED } else { &URL_SAFE_NO_PAD };
    let mut signature = SmallVec::from_elem(0, base64::decoded_len_estimate(text.len()));
    let Ok(len) = engine.decode_slice(text, &mut signature) else {
        return lenient_base64::decode::<[u8; 64]>(&URL_SAFE, text).map(|_| SmallVec::new());
    };
    signature.truncate(len);
    Some(signature)
}

/// Returns the values of the members `names` of a JSON object. If a name occurs several times, the last value counts.
/// `not_an_object` is the error for any other JSON value.
fn members<'j, const N: usize>(
    json: &'j [u8],
    names: [&str; N],
    not_an_object: &'static str,
) -> Result<[Option<&'j RawValue>; N], &'static str> {
    let mut json = serde_json::Deserializer::from_slice(json);
    let found = json.deserialize_map(MembersVisitor(names));
    let found = found.map_err(|error| if error.is_data() { not_an_object } else { INVALID_JSON })?;
    json.end().map_err(|_| INVALID_JSON)?;
    Ok(found)
}

/// Returns the content of a JSON string; `None` for any other value.
pub(super) fn string(value: &RawValue) -> Option<Cow<'_, str>> {
    serde_json::from_str(value.get()).ok().map(|JsonText(text)| text)
}

/// A string that is borrowed unless it has escapes.
#[derive(Deserialize)]
struct JsonText<'j>(#[serde(borrow)] Cow<'j, str>);

/// Deserializes the members of an object that have these names, and skips the others.
struct MembersVisitor<'n, const N: usize>([&'n str; N]);

impl<'j, const N: usize> Visitor<'j> for MembersVisitor<'_, N> {
    type Value = [Option<&'j RawValue>; N];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut found = [None; N];
        while let Some(JsonText(name)) = map.next_key()? {
            if self.0.contains(&&*name) {
                let value = Some(map.next_value()?);
                found.iter_mut().zip(self.0).filter(|(_, known)| *known == name).for_each(|(slot, _)| *slot = value);
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded_and_the_last_value_of_a_name_counts() {
        let claims = r#"{"iss": "a", "\u0069ss" : "\u0062" , "exp": 1e400, "nbf": 7}"#;
        let text = [r#"{"alg":"HS256"}"#, claims, ""].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let token = JsonWebToken::decode(text.as_bytes()).unwrap();
        let claims = token.claims("iss").unwrap();
        assert_eq!(claims.key.and_then(string).as_deref(), Some("b"));
        assert_eq!(claims.times, TokenTimes { expires_at: None, not_before: Some(7.0) });
    }
}
