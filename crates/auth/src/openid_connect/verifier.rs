//! Turns tokens into verified claims, by their signatures or by asking the provider.
//!
//! The tokens of a session pass the same checks. So the key of the cookies is not enough to invent a user.

use std::sync::Arc;

use serde_json::Value;
use tidegate_entity::Doc;

use crate::openid_connect::claims::{VerifiedClaims, has_audience};
use crate::openid_connect::config::{AuthMethod, EngineConfig};
use crate::openid_connect::failure::{AuthFailure, AuthResult, ensure};
use crate::openid_connect::provider::discovery::PublishedState;
use crate::openid_connect::provider::endpoints::{CallContext, ProviderEndpoints};
use crate::openid_connect::purpose::TokenPurpose;
use crate::openid_connect::token_rules::{TokenChecks, TokenRules};
use crate::openid_connect::tokens::{TokenSet, UnverifiedToken, number};

/// Seconds after which a worker asks again for the user info of a session that lacks it.
const USERINFO_RETRY_S: f64 = 60.0;

/// The options that select the checks.
pub(crate) struct TokenVerifier {
    pub(crate) rules: TokenRules,
    pub(crate) endpoints: ProviderEndpoints,
    unsigned_methods: Vec<AuthMethod>,
    /// Unless they are empty, a bearer token must have one of these audiences and algorithms.
    bearer_audiences: Vec<String>,
    bearer_algorithms: Vec<String>,
    accepts_id_tokens: bool,
    introspects_signed_tokens: bool,
    introspects_refused_tokens: bool,
    requires_active: bool,
    /// Whether a requirement reads claims that an ID token does not have, such as the scope.
    needs_access_claims: bool,
    /// Whether the claims of a login come only from its ID token and user info, and those of a token only from the token.
    separates_logins: bool,
    trusts_introspected_issuer: bool,
    searches_userinfo: bool,
    verifies_nonce: bool,
    reverifies: bool,
    /// Whether only the gateway can have written a cookie. Otherwise no option skips a check of the tokens in it.
    pub(crate) has_cookie_secret: bool,
}

/// Tokens with the claims that the provider has confirmed.
pub(crate) struct Evidence {
    pub(crate) method: AuthMethod,
    pub(crate) tokens: TokenSet,
    pub(crate) claims: VerifiedClaims,
    /// Unix time in seconds until which the claims hold without a new check.
    pub(crate) valid_until_s: f64,
}

/// Where tokens that the provider has issued to the gateway come from.
#[derive(Clone, Copy)]
pub(crate) enum TokenOrigin<'a> {
    /// The token endpoint. A login has a nonce.
    Provider { nonce: Option<&'a str> },
    /// The cookie of a session, which names the client.
    Session { client_id: &'a str },
}

impl TokenVerifier {
    pub(crate) fn new(config: &EngineConfig, endpoints: ProviderEndpoints) -> Result<Self, String> {
        let requirements =
            ["scopes_required", "audience_required", "roles_required", "groups_required", "claims_forbidden"];
        Ok(Self {
            rules: TokenRules::new(config),
            endpoints,
            unsigned_methods: config.list("ignore_signature")?,
            bearer_audiences: config.texts("bearer_audiences"),
            bearer_algorithms: config.texts("bearer_algorithms"),
            accepts_id_tokens: config.flag("accept_id_tokens"),
            introspects_signed_tokens: config.flag("introspect_jwt_tokens"),
            introspects_refused_tokens: config.flag("introspect_refused_tokens"),
            requires_active: config.flag("introspection_check_active"),
            needs_access_claims: requirements.iter().any(|name| !config.texts(name).is_empty()),
            separates_logins: config.flag("separate_logins"),
            trusts_introspected_issuer: config.flag("trust_introspected_issuer"),
            searches_userinfo: config.flag("search_user_info"),
            verifies_nonce: config.flag("verify_nonce"),
            reverifies: config.flag("reverify"),
            has_cookie_secret: config.cookie_secret().is_some(),
        })
    }

    /// Verifies an access token that a client has presented, by the first of `methods` that can.
    pub(crate) async fn presented(
        &self,
        token: String,
        methods: &[AuthMethod],
        context: &CallContext,
    ) -> AuthResult<Evidence> {
        self.check_purpose(TokenPurpose::of_token(&token))?;
        let tokens = TokenSet { access: token, received_s: context.clock.now_s() as u64, ..TokenSet::default() };
        let mut evidence = Evidence::new(AuthMethod::Bearer, tokens);
        let signed = match methods.contains(&AuthMethod::Bearer) {
            true => self.bearer(&evidence.tokens.access, context).await,
            false => Ok(None),
        };
        let introspects = methods.contains(&AuthMethod::Introspection);
        match signed {
            Ok(Some((claims, valid_until_s))) => {
                evidence.claims.access_token = Some(claims);
                evidence.valid_until_s = valid_until_s;
                if self.introspects_signed_tokens {
                    self.introspect(&mut evidence, context).await?;
                }
            }
            Err(failure) if !(self.introspects_refused_tokens && introspects) => return Err(failure),
            _ if introspects && (methods.len() == 1 || self.endpoints.can_introspect().await?) => {
                evidence.method = AuthMethod::Introspection;
                self.introspect(&mut evidence, context).await?;
                self.check_confirmed(&mut evidence, context).await?;
            }
            _ if methods.contains(&AuthMethod::Userinfo) && self.endpoints.has_userinfo().await? => {
                evidence.method = AuthMethod::Userinfo;
                self.add_userinfo(&mut evidence, context).await?;
                self.check_confirmed(&mut evidence, context).await?;
                return Ok(evidence);
            }
            _ => return Err(AuthFailure::Invalid("no method of auth_methods can verify the token".into())),
        }
        evidence.tokens.expires_s =
            evidence.claims.documents().find_map(|doc| number(doc, "exp")).map(|time| time as u64);
        if !self.separates_logins {
            self.search_userinfo(&mut evidence, context).await?;
        }
        Ok(evidence)
    }

    /// Verifies the tokens that the provider has issued to the gateway for `method`.
    pub(crate) async fn granted(
        &self,
        mut evidence: Evidence,
        origin: TokenOrigin<'_>,
        context: &CallContext,
    ) -> AuthResult<Evidence> {
        let is_stored = matches!(origin, TokenOrigin::Session { .. });
        let is_unsigned = |method| self.unsigned_methods.contains(&method);
        let may_be_forged = is_stored && !self.has_cookie_secret;
        let signature =
            may_be_forged || !(is_unsigned(evidence.method) || (is_stored && is_unsigned(AuthMethod::Session)));
        if evidence.method == AuthMethod::ClientCredentials {
            // An ID token would be one for the caller, not for the gateway.
            evidence.tokens.id = None;
        }
        if let Some(id_token) = &evidence.tokens.id {
            let checks = TokenChecks { signature, expiry: !is_stored || may_be_forged || self.reverifies };
            let (claims, valid_until_s) = self.id_token(id_token, checks, origin, context).await?;
            evidence.claims.id_token = Some(claims);
            evidence.limit(valid_until_s);
        }
        if self.separates_logins {
            self.keep_userinfo(&mut evidence, context).await;
        } else {
            self.add_access_claims(&mut evidence, signature, context).await?;
            self.search_userinfo(&mut evidence, context).await?;
        }
        ensure(!is_stored || evidence.has_claims(), "the provider does not confirm the tokens of the session")?;
        Ok(evidence)
    }

    /// Checks the tenant if the provider serves all tenants of Entra ID, whichever method has verified the tokens.
    pub(crate) async fn check_tenant(&self, evidence: &Evidence) -> AuthResult<()> {
        self.endpoints.provider.await_first_discovery().await;
        let state = self.endpoints.provider.current();
        let issuers = &self.endpoints.issuers;
        let discovered = state.text("issuer");
        if !issuers.serves_all_tenants(discovered) {
            return Ok(());
        }

        // The provider has issued or confirmed the token, so its own claims count if no verified ones name a tenant.
        let own = UnverifiedToken::parse(&evidence.tokens.access).map(|token| token.claims);
        issuers.check_tenant(evidence.claims.documents().chain(&own), discovered)
    }

    /// Returns the claims of a signed token and their end; `None` for an opaque token.
    async fn bearer(&self, text: &str, context: &CallContext) -> AuthResult<Option<(Doc, f64)>> {
        let Some(token) = UnverifiedToken::parse(text) else { return Ok(None) };
        let algorithms = &self.bearer_algorithms;
        let audiences = &self.bearer_audiences;
        ensure(algorithms.is_empty() || algorithms.contains(&token.algorithm), "the algorithm is not accepted")?;
        ensure(audiences.is_empty() || has_audience(&token.claims, audiences), "the token is for another audience")?;
        let checks = TokenChecks { signature: true, expiry: true };
        let valid_until_s = self.rules.verify(&token, checks, &self.endpoints, context).await?;
        Ok(Some((token.claims, valid_until_s)))
    }

    /// Checks an ID token (OpenID Connect Core §3.1.3.7).
    async fn id_token(
        &self,
        text: &str,
        checks: TokenChecks,
        origin: TokenOrigin<'_>,
        context: &CallContext,
    ) -> AuthResult<(Doc, f64)> {
        let token =
            UnverifiedToken::parse(text).ok_or(AuthFailure::Invalid("the ID token is not a signed token".into()))?;
        let (client_id, nonce) = match origin {
            TokenOrigin::Provider { nonce } => (self.endpoints.clients.id(context.client), nonce),
            TokenOrigin::Session { client_id } => (client_id, None),
        };
        // Some providers issue one token as both the access token and the ID token.
        ensure(TokenPurpose::of_token(text) <= TokenPurpose::Id, "the ID token declares another purpose")?;
        let claims = &token.claims;
        let is_for_client =
            has_audience(claims, &[client_id]) && claims.get("azp").is_none_or(|party| party == client_id);
        ensure(is_for_client, "the ID token is for another client")?;
        ensure(claims.get("sub").is_some_and(Value::is_string), "the ID token has no subject")?;
        let has_nonce = |nonce: &str| claims.get("nonce").is_some_and(|claim| claim == nonce);
        ensure(!self.verifies_nonce || nonce.is_none_or(has_nonce), "the ID token is of another login")?;
        let valid_until_s = self.rules.verify(&token, checks, &self.endpoints, context).await?;
        Ok((token.claims, valid_until_s))
    }

    /// Adds the claims of an access token that the provider has issued to the gateway.
    async fn add_access_claims(
        &self,
        evidence: &mut Evidence,
        signature: bool,
        context: &CallContext,
    ) -> AuthResult<()> {
        let text = evidence.tokens.access.clone();
        self.check_purpose(TokenPurpose::of_token(&text))?;
        if let Some(token) = UnverifiedToken::parse(&text) {
            let checks = TokenChecks { signature, expiry: true };
            match self.rules.verify(&token, checks, &self.endpoints, context).await {
                Ok(valid_until_s) => {
                    evidence.limit(valid_until_s);
                    evidence.claims.access_token = Some(token.claims);
                }
                // The token is for a service, and opaque to the client that has obtained it (RFC 6749 §1.4).
                Err(AuthFailure::Invalid(reason)) if evidence.claims.id_token.is_some() => {
                    evidence.limit(self.rules.check_times(&token.claims, context.clock.now_s())?);
                    tracing::debug!("openid-connect: only the ID token gives claims, not the access token: {reason}");
                }
                Err(failure) => return Err(failure),
            }
            if self.introspects_signed_tokens {
                return self.introspect(evidence, context).await;
            }
            if evidence.claims.access_token.is_some() {
                return Ok(());
            }
        }
        if (self.needs_access_claims || !evidence.has_claims()) && self.endpoints.can_introspect().await? {
            without_refusal(self.introspect(evidence, context).await)?;
        }
        Ok(())
    }

    async fn introspect(&self, evidence: &mut Evidence, context: &CallContext) -> AuthResult<()> {
        let (claims, reusable_until_s) = self.endpoints.introspect(&evidence.tokens.access, context).await?;
        let is_active = claims.get("active").map_or(!self.requires_active, |active| active == true);
        ensure(is_active, "the provider does not call the token active")?;
        self.check_purpose(TokenPurpose::of_claims(&claims))?;
        if claims.contains_key("iss") && !self.trusts_introspected_issuer {
            self.rules.check_issuer(&claims, &self.endpoints.issuers, &*self.state_with_issuer().await)?;
        }
        evidence.limit(self.rules.check_times(&claims, context.clock.now_s())?.min(reusable_until_s));
        evidence.claims.introspection = Some(claims);
        Ok(())
    }

    /// Applies the times in a token, and `issuers_allowed`, to a token that only the provider has verified. The token's
    /// own claims can restrict it, although their signature is not checked.
    async fn check_confirmed(&self, evidence: &mut Evidence, context: &CallContext) -> AuthResult<()> {
        let own = UnverifiedToken::parse(&evidence.tokens.access).map(|token| token.claims);
        if let Some(claims) = &own {
            evidence.limit(self.rules.check_times(claims, context.clock.now_s())?);
        }
        let issuers = &self.endpoints.issuers;
        if !issuers.has_list() {
            return Ok(());
        }
        let state = self.state_with_issuer().await;
        let discovered = state.text("issuer");
        let mut named = evidence.claims.documents().chain(&own).filter_map(|doc| doc.get("iss")).peekable();
        if named.peek().is_none() {
            return ensure(
                issuers.lists_own(discovered),
                "the token names no issuer, and issuers_allowed lacks issuer",
            );
        }
        let other = named.map(|it| it.as_str().unwrap_or_default()).find(|it| !issuers.accepts_as_own(it, discovered));
        other.map_or(Ok(()), |other| Err(issuers.refusal(other, discovered)))
    }

    fn check_purpose(&self, purpose: TokenPurpose) -> AuthResult<()> {
        match purpose {
            TokenPurpose::Access => Ok(()),
            TokenPurpose::Id => ensure(
                self.accepts_id_tokens,
                "the token is an ID token: send an access token, or set accept_id_tokens",
            ),
            TokenPurpose::Refresh => ensure(false, "the token is a refresh token: send an access token"),
            TokenPurpose::Other => ensure(false, "the token declares another purpose: send an access token"),
        }
    }

    async fn state_with_issuer(&self) -> Arc<PublishedState> {
        self.endpoints.provider.until(|state| state.text("issuer").is_some() || !state.lacks_keys()).await
    }

    /// With `search_user_info`, adds the user info if the token has a user.
    async fn search_userinfo(&self, evidence: &mut Evidence, context: &CallContext) -> AuthResult<()> {
        if self.searches_userinfo
            && evidence.method != AuthMethod::ClientCredentials
            && self.endpoints.has_userinfo().await?
        {
            without_refusal(self.add_userinfo(evidence, context).await)?;
        }
        Ok(())
    }

    /// Adds the user info that the session keeps, or else asks for it. Without an answer, the ID token stands in for it.
    async fn keep_userinfo(&self, evidence: &mut Evidence, context: &CallContext) {
        if let Some(kept) = &evidence.tokens.userinfo {
            evidence.claims.userinfo = Some(Arc::new(Doc::clone(kept)));
            return;
        }
        if let Err(failure) = self.search_userinfo(evidence, context).await {
            let reason = if let AuthFailure::Provider(reason) = &failure { reason } else { "too many calls" };
            tracing::warn!("openid-connect: a session goes on without its user info: {reason}");
            evidence.limit(context.clock.now_s() + USERINFO_RETRY_S);
        }
        evidence.tokens.userinfo = evidence.claims.userinfo.as_deref().cloned().map(Box::new);
    }

    async fn add_userinfo(&self, evidence: &mut Evidence, context: &CallContext) -> AuthResult<()> {
        let (claims, reusable_until_s) = self.endpoints.userinfo(&evidence.tokens.access, context).await?;
        let subject = claims.get("sub");
        ensure(subject.is_some(), "the user info has no subject")?;
        // With pairwise subjects, only the ID token must have the subject of the user info (OpenID Connect Core §5.3.2).
        ensure(
            evidence.claims.id_token.as_ref().is_none_or(|id| id.get("sub") == subject),
            "the user info is of another user",
        )?;
        evidence.limit(reusable_until_s);
        evidence.claims.userinfo = Some(claims);
        Ok(())
    }
}

impl Evidence {
    /// Returns evidence without claims.
    pub(crate) fn new(method: AuthMethod, tokens: TokenSet) -> Self {
        Self { method, tokens, claims: VerifiedClaims::default(), valid_until_s: f64::MAX }
    }

    pub(crate) fn limit(&mut self, end_s: f64) {
        self.valid_until_s = self.valid_until_s.min(end_s);
    }

    pub(crate) fn has_claims(&self) -> bool {
        self.claims.documents().next().is_some()
    }
}

/// For claims that only add to valid tokens: after a refusal they are missing, so no requirement is met by them.
fn without_refusal(result: AuthResult<()>) -> AuthResult<()> {
    match result {
        Err(AuthFailure::Invalid(_)) => Ok(()),
        other => other,
    }
}
