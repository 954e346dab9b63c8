//! The provider's public keys (RFC 7517), and the verification of signatures with them.
//!
//! The key decides the algorithm, and only the provider's documents supply keys: `jwk`, `jku`, `x5c` and `x5u` in a token
//! are never read.

use serde_json::Value;
use tidegate_entity::kinds::credentials::jwt_secret;
use tidegate_entity::syntax::x509::PublicKeyValue;
use uuid::Uuid;

use crate::jwt::verification_key::public_key;
use crate::openid_connect::tokens::UnverifiedToken;

/// Maximum number of keys that are tried for one token, which matters for tokens without a key id.
const TRIES_MAX: usize = 8;

/// The keys for signatures.
#[derive(Default)]
pub(crate) struct ProviderKeys(Vec<SigningKey>);

struct SigningKey {
    /// Position of the key set.
    set: usize,
    id: Option<String>,
    /// `None`: any algorithm for the type of the key.
    algorithm: Option<String>,
    value: PublicKeyValue,
    /// The only tenant of Entra ID for which the key signs.
    tenant: Option<Uuid>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignatureVerdict {
    Valid,
    Wrong,
    UnknownKey,
}

impl ProviderKeys {
    /// Reads the elements of key sets. Keys for encryption and of unknown types are skipped.
    pub(crate) fn read(sets: &[Vec<Value>]) -> Self {
        let is_for_signatures = |(_, key): &(usize, &Value)| {
            let may_verify = key["key_ops"].as_array().is_none_or(|uses| uses.iter().any(|name| name == "verify"));
            may_verify && key["use"].as_str().is_none_or(|purpose| purpose == "sig")
        };
        let read = |(set, key): (usize, &Value)| {
            let text = |name: &str| key[name].as_str().map(str::to_owned);
            Some(SigningKey {
                set,
                id: text("kid"),
                algorithm: text("alg"),
                tenant: key["issuer"].as_str().and_then(|url| url.split('/').find_map(|it| Uuid::try_parse(it).ok())),
                value: jwt_secret::public_key(&key.to_string())?,
            })
        };
        let keys = sets.iter().enumerate().flat_map(|(set, keys)| keys.iter().map(move |key| (set, key)));
        Self(keys.filter(is_for_signatures).filter_map(read).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Verifies a signature with the keys of the sets at these positions.
    pub(crate) fn verify(&self, token: &UnverifiedToken<'_>, sets: &[usize]) -> SignatureVerdict {
        let tenant = token.claims.get("tid").and_then(|claim| Uuid::try_parse(claim.as_str()?).ok());
        let is_for_tenant = |key: &&SigningKey| key.tenant.zip(tenant).is_none_or(|(own, named)| own == named);
        let trusted = || self.0.iter().filter(|key| sets.contains(&key.set)).filter(is_for_tenant);
        let named = || trusted().filter(|key| token.key_id.is_none() || key.id.is_none() || key.id == token.key_id);
        let fitting = named().filter(|key| key.algorithm.as_ref().is_none_or(|name| *name == token.algorithm));
        let mut prepared = fitting.filter_map(|key| public_key(&token.algorithm, &key.value)).take(TRIES_MAX);
        if prepared.any(|key| key.verify_sig(token.parts.signed, &token.parts.signature).is_ok()) {
            SignatureVerdict::Valid
        } else if token.key_id.is_some() && named().any(|key| key.id.is_some()) {
            SignatureVerdict::Wrong
        } else {
            SignatureVerdict::UnknownKey
        }
    }
}
