//! The checks that every token must pass: algorithm, issuer, times and signature (RFC 8725).

use std::sync::Arc;

use aws_lc_rs::hmac;
use serde_json::Value;
use tidegate_core::entity::Doc;

use crate::auth::jwt::verification_key::{PUBLIC_KEY_ALGORITHMS, hmac_algorithm};
use crate::auth::openid_connect::config::EngineConfig;
use crate::auth::openid_connect::failure::{AuthFailure, AuthResult, ensure};
use crate::auth::openid_connect::provider::discovery::{IdentityProvider, PublishedState};
use crate::auth::openid_connect::provider::endpoints::{CallContext, ProviderEndpoints};
use crate::auth::openid_connect::provider::keys::SignatureVerdict;
use crate::auth::openid_connect::tokens::{UnverifiedToken, number};

/// Seconds by which `iat` may lie in the future besides `leeway`. New tokens must pass on a node whose clock is behind.
const ISSUE_TIME_SKEW_S: f64 = 60.0;

pub(crate) struct TokenRules {
    /// `issuer` of the config, which applies without a discovery document.
    issuer: String,
    /// Unless it is empty, this list replaces the provider's issuer.
    issuers_allowed: Vec<String>,
    pub(crate) leeway_s: f64,
    verifies_claims: bool,
    verifies_signatures: bool,
    accepts_hmac: bool,
}

/// The checks that apply to one token.
#[derive(Clone, Copy)]
pub(crate) struct TokenChecks {
    pub(crate) signature: bool,
    pub(crate) expiry: bool,
}

impl TokenRules {
    pub(crate) fn new(config: &EngineConfig) -> Self {
        Self {
            issuer: config.issuer().to_owned(),
            issuers_allowed: config.texts("issuers_allowed"),
            leeway_s: config.seconds("leeway").unwrap_or_default(),
            verifies_claims: config.flag("verify_claims"),
            verifies_signatures: config.flag("verify_signature"),
            accepts_hmac: config.flag("enable_hs_signatures"),
        }
    }

    /// Verifies a token, and returns the Unix time in seconds until which it is valid. The signature comes last, so that
    /// an expired token or one of another issuer causes no fetch of keys.
    pub(crate) async fn verify(
        &self,
        token: &UnverifiedToken<'_>,
        checks: TokenChecks,
        endpoints: &ProviderEndpoints,
        context: &CallContext,
    ) -> AuthResult<f64> {
        let hmac = hmac_algorithm(&token.algorithm).filter(|_| self.accepts_hmac);
        ensure(hmac.is_some() || PUBLIC_KEY_ALGORITHMS.contains(&&*token.algorithm), "the algorithm is not accepted")?;
        ensure(token.is_plain, "the token has an unknown extension or encoding")?;
        let state = endpoints.provider.until(|state| !state.lacks_keys()).await;
        if state.lacks_keys() && state.text("issuer").is_none() {
            return Err(state.failure());
        }
        let is_required = |name: &str| !self.verifies_claims || token.claims.contains_key(name);
        ensure(is_required("iss") && is_required("exp"), "the token has no issuer or no expiry")?;
        self.check_issuer(&token.claims, &state)?;
        let valid_until_s =
            if checks.expiry { self.check_times(&token.claims, context.clock.now_s())? } else { f64::MAX };
        if !checks.signature || !self.verifies_signatures {
            return Ok(valid_until_s);
        }
        let is_signed = match hmac {
            Some(algorithm) => {
                let secret = endpoints.clients.all.get(context.client).and_then(|client| client.secret.as_deref());
                let key = secret.map(|secret| hmac::Key::new(algorithm, secret.as_bytes()));
                key.is_some_and(|key| hmac::verify(&key, token.parts.signed, &token.parts.signature).is_ok())
            }
            None => is_signed_by(&endpoints.provider, &state, token).await?,
        };
        ensure(is_signed, "no key of the provider has made the signature")?;
        Ok(valid_until_s)
    }

    /// Checks the claim `iss` if there is one.
    pub(crate) fn check_issuer(&self, claims: &Doc, state: &PublishedState) -> AuthResult<()> {
        let is_accepted = |issuer: &Value| issuer.as_str().is_some_and(|issuer| self.accepts_issuer(issuer, state));
        ensure(!self.verifies_claims || claims.get("iss").is_none_or(is_accepted), "the token is of another issuer")
    }

    pub(crate) fn accepts_issuer(&self, issuer: &str, state: &PublishedState) -> bool {
        match state.text("issuer") {
            _ if !self.issuers_allowed.is_empty() => self.issuers_allowed.iter().any(|allowed| allowed == issuer),
            Some(discovered) => issuer == discovered,
            None => issuer.trim_end_matches('/') == self.issuer,
        }
    }

    /// Returns the identifier of the provider, for claims without `iss`.
    pub(crate) fn issuer<'s>(&'s self, state: &'s PublishedState) -> &'s str {
        state.text("issuer").unwrap_or(&self.issuer)
    }

    /// Checks those of `exp`, `nbf` and `iat` that the claims have. Returns the Unix time at which the claims expire.
    pub(crate) fn check_times(&self, claims: &Doc, now_s: f64) -> AuthResult<f64> {
        if !self.verifies_claims {
            return Ok(f64::MAX);
        }
        let time = |name: &str, default: f64| match claims.get(name) {
            None => Ok(default),
            Some(_) => number(claims, name).ok_or(AuthFailure::Invalid("a time in the token is no number".into())),
        };
        let valid_until_s = time("exp", f64::MAX)? + self.leeway_s;
        ensure(now_s < valid_until_s, "the token has expired")?;
        let start_s = time("nbf", 0.0)?.max(time("iat", 0.0)? - ISSUE_TIME_SKEW_S);
        ensure(start_s <= now_s + self.leeway_s, "the token is not yet valid")?;
        Ok(valid_until_s)
    }
}

/// Whether a key of the provider has signed the token. The keys are fetched again if the provider may have a new one.
async fn is_signed_by(
    provider: &Arc<IdentityProvider>,
    state: &PublishedState,
    token: &UnverifiedToken<'_>,
) -> AuthResult<bool> {
    match state.keys.verify(token) {
        SignatureVerdict::Valid => Ok(true),
        _ if state.lacks_keys() => Err(state.failure()),
        SignatureVerdict::Wrong if provider.is_recent(state) => Ok(false),
        SignatureVerdict::Wrong | SignatureVerdict::UnknownKey => {
            let newer = provider.until(|newer| newer.version != state.version).await;
            Ok(newer.version != state.version && newer.keys.verify(token) == SignatureVerdict::Valid)
        }
    }
}
