//! The checks that every token must pass: algorithm, issuer, times and signature (RFC 8725).

use std::sync::Arc;

use aws_lc_rs::hmac;
use serde_json::Value;
use tidegate_entity::Doc;

use crate::jwt::verification_key::{PUBLIC_KEY_ALGORITHMS, hmac_algorithm};
use crate::openid_connect::config::EngineConfig;
use crate::openid_connect::failure::{AuthFailure, AuthResult, ensure};
use crate::openid_connect::provider::discovery::{IdentityProvider, PublishedState};
use crate::openid_connect::provider::endpoints::{CallContext, ProviderEndpoints};
use crate::openid_connect::provider::issuers::TrustedIssuers;
use crate::openid_connect::provider::keys::SignatureVerdict;
use crate::openid_connect::tokens::{UnverifiedToken, number};

/// Seconds by which `iat` may lie in the future besides `leeway`. New tokens must pass on a node whose clock is behind.
const ISSUE_TIME_SKEW_S: f64 = 60.0;

pub(crate) struct TokenRules {
    /// `issuer` of the config, which applies without a discovery document.
    issuer: String,
    pub(crate) leeway_s: f64,
    /// Whether tokens need `exp` and the provider's issuer. The times that a token has, and `issuers_allowed`, always apply.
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
        let issuers = &endpoints.issuers;
        let has = |name: &str| token.claims.contains_key(name);
        ensure(has("iss") || !self.checks_issuer(issuers), "the token has no issuer")?;
        ensure(has("exp") || !self.verifies_claims, "the token has no expiry")?;
        self.check_issuer(&token.claims, issuers, &state)?;
        let valid_until_s =
            if checks.expiry { self.check_times(&token.claims, context.clock.now_s())? } else { f64::MAX };
        if !checks.signature || !self.verifies_signatures {
            return Ok(valid_until_s);
        }
        let issuer = token.claims.get("iss").and_then(Value::as_str).unwrap_or_default();
        let sets = issuers.key_sets(issuer, state.text("issuer"));
        let is_signed = match hmac {
            // The client's secret is a key of the provider itself.
            Some(_) if !sets.contains(&0) => false,
            Some(algorithm) => {
                let secret = endpoints.clients.all.get(context.client).and_then(|client| client.secret.as_deref());
                let key = secret.map(|secret| hmac::Key::new(algorithm, secret.as_bytes()));
                key.is_some_and(|key| hmac::verify(&key, token.parts.signed, &token.parts.signature).is_ok())
            }
            None => is_signed_by(&endpoints.provider, &state, token, &sets).await?,
        };
        let reason = match issuers.has_extra_keys() {
            true => {
                "no key of the token's issuer has made the signature; to assign one of extra_jwks_uris, append #ISSUER"
            }
            false => "no key of the provider has made the signature",
        };
        ensure(is_signed, reason).map(|()| valid_until_s)
    }

    /// Checks the claim `iss` if there is one.
    pub(crate) fn check_issuer(
        &self,
        claims: &Doc,
        issuers: &TrustedIssuers,
        state: &PublishedState,
    ) -> AuthResult<()> {
        let discovered = state.text("issuer");
        issuers.check_discovered(discovered)?;
        let Some(issuer) = claims.get("iss").filter(|_| self.checks_issuer(issuers)) else { return Ok(()) };
        let issuer = issuer.as_str();
        let tenant = claims.get("tid").and_then(Value::as_str).unwrap_or_default();
        match issuer.is_some_and(|issuer| issuers.accepts(issuer, Some(tenant), discovered)) {
            true => Ok(()),
            false => Err(issuers.refusal(issuer.unwrap_or_default(), discovered)),
        }
    }

    /// Returns the identifier of the provider, for claims without `iss`.
    pub(crate) fn issuer<'s>(&'s self, state: &'s PublishedState) -> &'s str {
        state.text("issuer").unwrap_or(&self.issuer)
    }

    /// Checks those of `exp`, `nbf` and `iat` that the claims have. Returns the Unix time at which the claims expire.
    pub(crate) fn check_times(&self, claims: &Doc, now_s: f64) -> AuthResult<f64> {
        let time = |name: &str, default: f64| match claims.get(name) {
            None => Ok(default),
            Some(_) => number(claims, name).ok_or(AuthFailure::Invalid("a time in the token is no number".into())),
        };
        let valid_until_s = time("exp", f64::MAX)? + self.leeway_s;
        ensure(now_s < valid_until_s, "the token has expired")?;
        let not_before_s = time("nbf", 0.0)?;
        let issued_s = time("iat", 0.0)?;
        // An `nbf` that is no later than `iat` only repeats the provider's clock.
        let start_s = if not_before_s > issued_s { not_before_s } else { issued_s - ISSUE_TIME_SKEW_S };
        ensure(start_s <= now_s + self.leeway_s, "the token is not yet valid")?;
        Ok(valid_until_s)
    }

    fn checks_issuer(&self, issuers: &TrustedIssuers) -> bool {
        self.verifies_claims || issuers.has_list()
    }
}

/// Whether a key of one of `sets` has signed the token. The keys are fetched again if the provider may have a new one.
async fn is_signed_by(
    provider: &Arc<IdentityProvider>,
    state: &PublishedState,
    token: &UnverifiedToken<'_>,
    sets: &[usize],
) -> AuthResult<bool> {
    match state.keys.verify(token, sets) {
        SignatureVerdict::Valid => Ok(true),
        _ if state.lacks_keys() => Err(state.failure()),
        SignatureVerdict::Wrong if provider.is_recent(state) => Ok(false),
        SignatureVerdict::Wrong | SignatureVerdict::UnknownKey => {
            let newer = provider.until(|newer| newer.version != state.version).await;
            Ok(newer.version != state.version && newer.keys.verify(token, sets) == SignatureVerdict::Valid)
        }
    }
}
