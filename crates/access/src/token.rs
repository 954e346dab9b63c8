//! A named token as it is stored, and the secret from which the stored values are derived.

use aws_lc_rs::hmac;
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize};
use tidegate_entity::Entity;
use tidegate_entity::syntax::key_hash;
use tidegate_entity::write::random_secret;
use uuid::Uuid;

/// The beginning of each secret. Scanners for leaked secrets can search for it.
const PREFIX: &str = "tidegate_";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Admin,
    Write,
    Consumers,
    Read,
}

/// The limits of a token. An empty list sets no limit. A later version may add a limit, so a token with an unknown
/// member is not valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TokenScope {
    #[serde(deserialize_with = "list_or_null")]
    pub tags: Vec<String>,
    #[serde(deserialize_with = "list_or_null")]
    pub hosts: Vec<String>,
    #[serde(deserialize_with = "list_or_null")]
    pub paths: Vec<String>,
}

/// An entity of the kind `admin_tokens`.
#[derive(Debug, Deserialize)]
pub struct NamedToken {
    pub id: Uuid,
    pub name: String,
    pub role: Role,
    pub scope: Option<TokenScope>,
    public_key: String,
}

/// The text that a client sends.
#[derive(Clone, Copy)]
pub struct TokenSecret<'a>(&'a str);

impl Role {
    pub const ALL: [Self; 4] = [Self::Admin, Self::Write, Self::Consumers, Self::Read];

    pub fn name(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Write => "write",
            Self::Consumers => "consumers",
            Self::Read => "read",
        }
    }
}

impl NamedToken {
    /// The error says why the entity is no valid token.
    pub fn of(entity: &Entity) -> Result<Self, Box<str>> {
        let token: Self = entity.read()?;
        match &token.scope {
            Some(_) if token.role == Role::Admin => {
                Err("the role admin can leave any scope, so it cannot have one: use the role write".into())
            }
            Some(scope) if [&scope.tags, &scope.hosts, &scope.paths].iter().all(|list| list.is_empty()) => {
                Err("an empty scope would limit nothing: give tags, hosts or paths, or leave it out".into())
            }
            _ => Ok(token),
        }
    }

    /// Whether `signature` was made by `TokenSecret::sign` with the secret of this token.
    pub fn has_signed(&self, text: &str, signature: &str) -> bool {
        let decoded = URL_SAFE_NO_PAD.decode(&self.public_key).ok().zip(URL_SAFE_NO_PAD.decode(signature).ok());
        decoded.is_some_and(|(key, signature)| {
            UnparsedPublicKey::new(&ED25519, key).verify(text.as_bytes(), &signature).is_ok()
        })
    }
}

impl<'a> TokenSecret<'a> {
    /// Returns the text of a new secret. It has 190 random bits, so its hash needs neither a salt nor to be slow.
    pub fn generate() -> String {
        format!("{PREFIX}{}", random_secret())
    }

    /// Returns `None` if the text does not begin as the secret of a named token does.
    pub fn parse(text: &'a [u8]) -> Option<Self> {
        text.starts_with(PREFIX.as_bytes()).then(|| Self(str::from_utf8(text).unwrap_or(PREFIX)))
    }

    pub fn hash(self) -> String {
        key_hash::hash(self.0)
    }

    pub fn public_key(self) -> Option<String> {
        Some(URL_SAFE_NO_PAD.encode(self.key_pair()?.public_key()))
    }

    /// Not a MAC with the stored hash as its key, because a copy of the database would then suffice to sign.
    pub fn sign(self, text: &str) -> Option<String> {
        Some(URL_SAFE_NO_PAD.encode(self.key_pair()?.sign(text.as_bytes())))
    }

    fn key_pair(self) -> Option<Ed25519KeyPair> {
        let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"tidegate token"), self.0.as_bytes());
        Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).ok()
    }
}

fn list_or_null<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};
    use tidegate_entity::Kind;
    use tidegate_entity::kind::plugin_declaration::Plugins;
    use tidegate_entity::validate::recheck::recheck;

    use super::*;

    #[test]
    fn the_sample_of_the_first_format_is_valid_and_an_unknown_limit_is_not() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/admin-token-1.json");
        let mut sample: Value = std::fs::read_to_string(path).unwrap().parse().unwrap();
        let entity = |doc: &Value| Entity::from_doc(Kind::ADMIN_TOKENS, doc.as_object().unwrap()).unwrap();
        let [secret, signed, signature] = ["secret", "signed", "signature"].map(|name| sample[name].as_str().unwrap());
        let (secret, stored) = (TokenSecret::parse(secret.as_bytes()).unwrap(), entity(&sample["entity"]));
        let token = NamedToken::of(&stored).unwrap();
        assert_eq!(recheck(&stored, &Plugins::default()), Ok(()));
        assert_eq!(sample["entity"]["hash"], secret.hash());
        assert_eq!(secret.sign(signed).as_deref(), Some(signature));
        assert!(token.has_signed(signed, signature) && !token.has_signed("another claim", signature));
        assert_eq!((token.role, token.scope.unwrap().paths), (Role::Write, vec!["/orders".to_owned()]));

        sample["entity"]["scope"]["regions"] = json!(["fra"]);
        assert!(NamedToken::of(&entity(&sample["entity"])).is_err());
    }
}
