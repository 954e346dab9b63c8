//! Parses a JSON Web Token (RFC 7519). Members of the token that the plugin does not read are skipped.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{URL_SAFE as PADDED, URL_SAFE_NO_PAD};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use smallvec::SmallVec;

use crate::decode::lenient_base64::{self, URL_SAFE};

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
    pub(super) key: ClaimValue<'j>,
    pub(super) times: TokenTimes,
}

/// The claims `exp` and `nbf`, in Unix seconds; `None` if the claim is not a number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct TokenTimes {
    pub(super) expires_at: Option<f64>,
    pub(super) not_before: Option<f64>,
}

/// The value of a member of a JSON object. The content is stored for strings and numbers only.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum ClaimValue<'j> {
    /// The object has no such member.
    #[default]
    Missing,
    Text(Cow<'j, str>),
    Number(f64),
    /// A boolean, null, an array or an object.
    Other,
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
        let ClaimValue::Text(algorithm) = algorithm else { return Err(INVALID_ALGORITHM) };
        let key = if key == ClaimValue::Missing { key_in_header } else { key };
        let times = TokenTimes { expires_at: expires_at.number(), not_before: not_before.number() };
        Ok(TokenClaims { algorithm, key, times })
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
) -> Result<[ClaimValue<'j>; N], &'static str> {
    let mut json = serde_json::Deserializer::from_slice(json);
    let found = json.deserialize_map(MembersVisitor(names));
    let found = found.map_err(|error| if error.is_data() { not_an_object } else { INVALID_JSON })?;
    json.end().map_err(|_| INVALID_JSON)?;
    Ok(found)
}

/// Deserializes the members of an object that have these names, and skips the others.
struct MembersVisitor<'n, const N: usize>([&'n str; N]);

impl<'j, const N: usize> Visitor<'j> for MembersVisitor<'_, N> {
    type Value = [ClaimValue<'j>; N];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut found = [const { ClaimValue::Missing }; N];
        while let Some(is_selected) = map.next_key_seed(NameVisitor(&self.0))? {
            if is_selected.contains(&true) {
                let value: ClaimValue<'j> = map.next_value()?;
                found.iter_mut().zip(is_selected).filter(|(_, selected)| *selected).for_each(|(slot, _)| {
                    slot.clone_from(&value);
                });
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

/// Deserializes the name of a member as flags: for each of these names, whether it is equal.
struct NameVisitor<'n, const N: usize>(&'n [&'n str; N]);

impl<'j, const N: usize> DeserializeSeed<'j> for NameVisitor<'_, N> {
    type Value = [bool; N];

    fn deserialize<D: Deserializer<'j>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<const N: usize> Visitor<'_> for NameVisitor<'_, N> {
    type Value = [bool; N];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.map(|known| known == name))
    }
}

impl ClaimValue<'_> {
    fn number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Missing | Self::Text(_) | Self::Other => None,
        }
    }
}

impl<'j> Deserialize<'j> for ClaimValue<'j> {
    fn deserialize<D: Deserializer<'j>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ClaimValueVisitor)
    }
}

struct ClaimValueVisitor;

impl<'j> Visitor<'j> for ClaimValueVisitor {
    type Value = ClaimValue<'j>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_borrowed_str<E: Error>(self, text: &'j str) -> Result<Self::Value, E> {
        Ok(ClaimValue::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(ClaimValue::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        Ok(ClaimValue::Number(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(ClaimValue::Number(number as f64))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        Ok(ClaimValue::Number(number as f64))
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<Self::Value, E> {
        Ok(ClaimValue::Other)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(ClaimValue::Other)
    }

    fn visit_seq<A: SeqAccess<'j>>(self, items: A) -> Result<Self::Value, A::Error> {
        IgnoredAny.visit_seq(items).map(|_| ClaimValue::Other)
    }

    fn visit_map<A: MapAccess<'j>>(self, members: A) -> Result<Self::Value, A::Error> {
        IgnoredAny.visit_map(members).map(|_| ClaimValue::Other)
    }
}
