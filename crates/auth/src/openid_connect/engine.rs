//! An instance of `openid-connect` or `oidc`: its parts, and the verification of each kind of credentials.

use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidegate_core::plugin::tools::Tools;
use tidegate_entity::syntax::bounded_regex::BoundedRegex;

use crate::openid_connect::admissions::{Admission, AdmissionScope};
use crate::openid_connect::browser::login::{BrowserLogin, LoginReturn};
use crate::openid_connect::browser::login_action::LoginAction;
use crate::openid_connect::browser::logout::BrowserLogout;
use crate::openid_connect::browser::sessions::{SessionContent, SessionCookies};
use crate::openid_connect::config::{AuthMethod, EngineConfig};
use crate::openid_connect::credentials::CredentialSearch;
use crate::openid_connect::failure::{AuthFailure, AuthResult, ensure};
use crate::openid_connect::headers::MappedHeaders;
use crate::openid_connect::policy::ClaimPolicy;
use crate::openid_connect::provider::endpoints::{CallContext, ProviderEndpoints, TokenGrant};
use crate::openid_connect::responses::RefusalOptions;
use crate::openid_connect::tokens::{TokenSet, UnverifiedToken};
use crate::openid_connect::verifier::{Evidence, TokenOrigin, TokenVerifier};

pub(crate) struct OpenidEngine {
    /// Differs from that of every other instance of this process.
    number: u64,
    /// The enabled ones of `AuthMethod::WITH_TOKEN`.
    token_methods: Vec<AuthMethod>,
    /// The methods after which a session begins.
    pub(crate) session_methods: Vec<AuthMethod>,
    pub(crate) search: CredentialSearch,
    pub(crate) verifier: TokenVerifier,
    pub(crate) policy: ClaimPolicy,
    pub(crate) upstream_headers: MappedHeaders,
    pub(crate) downstream_headers: MappedHeaders,
    pub(crate) sessions: Option<SessionCookies>,
    pub(crate) login: Option<BrowserLogin>,
    pub(crate) login_action: LoginAction,
    pub(crate) logout: BrowserLogout,
    pub(crate) refusals: RefusalOptions,
    /// Where a browser goes after a login that has failed.
    pub(crate) recovery_uri: Option<String>,
    pub(crate) anonymous: Option<String>,
    /// Paths whose requests pass without authentication.
    pub(crate) exempt_paths: Vec<BoundedRegex>,
    pub(crate) skips_authenticated: bool,
    pub(crate) runs_on_preflight: bool,
    pub(crate) starts_logins: bool,
    pub(crate) hides_tokens: bool,
    pub(crate) hides_session: bool,
}

pub(crate) type Admitted = AuthResult<Rc<Admission>>;

impl OpenidEngine {
    pub(crate) fn new(config: &EngineConfig, tools: &Tools) -> Result<Self, String> {
        static INSTANCES: AtomicU64 = AtomicU64::new(0);
        let endpoints = ProviderEndpoints::new(config, tools)?;
        let mut methods: Vec<AuthMethod> = config.list("auth_methods")?;
        let need_client = [AuthMethod::AuthorizationCode, AuthMethod::Password, AuthMethod::RefreshToken];
        let without_session: Vec<AuthMethod> = config.list("disable_session")?;
        // Beside a login, tokens come from programs, which have no use for a cookie with each response.
        let is_of_program =
            |method| AuthMethod::WITH_TOKEN.contains(method) && methods.contains(&AuthMethod::AuthorizationCode);
        let session_methods =
            methods.iter().filter(|it| !without_session.contains(it) && !is_of_program(*it)).copied().collect();
        methods.retain(|method| !endpoints.clients.all.is_empty() || !need_client.contains(method));
        let exempt_paths: Result<_, _> = config
            .texts("exempt_paths")
            .iter()
            .map(|pattern| BoundedRegex::compile_with_any_overlap(pattern))
            .collect();
        Ok(Self {
            number: INSTANCES.fetch_add(1, Ordering::Relaxed),
            token_methods: AuthMethod::WITH_TOKEN.into_iter().filter(|method| methods.contains(method)).collect(),
            session_methods,
            search: CredentialSearch::new(config, &methods)?,
            verifier: TokenVerifier::new(config, endpoints)?,
            policy: ClaimPolicy::new(config)?,
            upstream_headers: MappedHeaders::upstream(config)?,
            downstream_headers: MappedHeaders::downstream(config)?,
            sessions: methods.contains(&AuthMethod::Session).then(|| SessionCookies::new(config, tools)).transpose()?,
            login: methods.contains(&AuthMethod::AuthorizationCode).then(|| BrowserLogin::new(config)).transpose()?,
            login_action: LoginAction::new(config)?,
            logout: BrowserLogout::new(config),
            refusals: RefusalOptions::new(config)?,
            recovery_uri: config.text("recovery_uri"),
            anonymous: config.text("anonymous"),
            exempt_paths: exempt_paths.map_err(|error| format!("filters: {error}"))?,
            skips_authenticated: config.flag("skip_authenticated") || config.text("anonymous").is_some(),
            runs_on_preflight: config.flag("run_on_preflight"),
            starts_logins: !config.flag("never_start_login"),
            hides_tokens: config.flag("hide_credentials") && !config.flag("keep_tokens"),
            hides_session: config.flag("hide_credentials"),
        })
    }

    pub(crate) fn endpoints(&self) -> &ProviderEndpoints {
        &self.verifier.endpoints
    }

    /// Returns the scope under which workers keep admissions; `None` if those depend on more than the credentials.
    pub(crate) fn scope(&self, client: usize, is_token: bool) -> Option<AdmissionScope> {
        let keys_version = self.endpoints().provider.version();
        (!self.endpoints().depend_on_request()).then_some(AdmissionScope {
            instance: self.number,
            client,
            keys_version,
            is_token,
        })
    }

    pub(crate) async fn admit_token(&self, token: String, context: &CallContext) -> Admitted {
        self.admit(self.verifier.presented(token, &self.token_methods, context).await?, None, context).await
    }

    /// Admits the first grant that the provider accepts. Otherwise returns the failure of the last one.
    pub(crate) async fn admit_grants(&self, grants: &[TokenGrant], context: &CallContext) -> Admitted {
        let mut failure = AuthFailure::NoCredentials;
        for grant in grants {
            match self.redeem(grant, None, context).await {
                Ok(evidence) => return self.admit(evidence, grant.caller(), context).await,
                Err(reason) => failure = reason,
            }
        }
        Err(failure)
    }

    pub(crate) async fn admit_login(&self, login: &LoginReturn, context: &CallContext) -> Admitted {
        let grant = login.grant.as_ref().map_err(AuthFailure::clone)?;
        self.endpoints().check_returned_issuer(login.issuer.as_deref()).await?;
        let evidence = self.redeem(grant, Some(&login.nonce), context).await?;
        let needs_id_token = self.login.as_ref().is_some_and(BrowserLogin::needs_id_token);
        ensure(evidence.tokens.id.is_some() || !needs_id_token, "the provider issued no ID token")?;
        if self.sessions.is_some() && !evidence.has_claims() {
            return Err(AuthFailure::Provider("the login gave no claims to verify: add openid to scopes".to_owned()));
        }
        self.admit(evidence, None, context).await
    }

    pub(crate) async fn admit_session(&self, session: &SessionContent, context: &CallContext) -> Admitted {
        // Other routes, with other methods, may have begun the session.
        let is_of_known_method = self.verifier.has_cookie_secret || self.session_methods.contains(&session.method);
        ensure(is_of_known_method, "another method has begun the session: set session_secret")?;
        let evidence = if AuthMethod::WITH_TOKEN.contains(&session.method) {
            self.verifier.presented(session.tokens.access.clone(), &[session.method], context).await?
        } else {
            let origin = TokenOrigin::Session { client_id: &session.client_id };
            self.verifier.granted(Evidence::new(session.method, session.tokens.clone()), origin, context).await?
        };
        self.admit(evidence, None, context).await
    }

    /// Returns the tokens of a session after a refresh. Those that the provider does not issue again remain.
    pub(crate) async fn refresh(&self, old: &TokenSet, context: &CallContext) -> AuthResult<TokenSet> {
        let grant = TokenGrant::Refresh(old.refresh.clone().unwrap_or_default());
        let (new, _) = self.endpoints().tokens(&grant, context).await?;
        let subject = |tokens: &TokenSet| UnverifiedToken::parse(tokens.id.as_deref()?)?.claims.remove("sub");
        ensure(subject(old).zip(subject(&new)).is_none_or(|(old, new)| old == new), "the refresh is for another user")?;
        let is_same = new.access == old.access && (new.refresh.is_none() || new.refresh == old.refresh);
        let is_same = is_same && new.expires_s == old.expires_s;
        Ok(TokenSet {
            received_s: if is_same { old.received_s } else { new.received_s.max(old.received_s.saturating_add(1)) },
            userinfo: old.userinfo.clone(),
            id: new.id.or_else(|| old.id.clone()),
            refresh: new.refresh.or_else(|| old.refresh.clone()),
            ..new
        })
    }

    async fn redeem(&self, grant: &TokenGrant, nonce: Option<&str>, context: &CallContext) -> AuthResult<Evidence> {
        let (tokens, reusable_until_s) = self.endpoints().tokens(grant, context).await?;
        let mut evidence = Evidence::new(grant.method(), tokens);
        evidence.limit(reusable_until_s);
        self.verifier.granted(evidence, TokenOrigin::Provider { nonce }, context).await
    }

    /// Applies the policy to verified claims. `caller` is the name by which the client has obtained the tokens.
    async fn admit(&self, mut evidence: Evidence, caller: Option<&str>, context: &CallContext) -> Admitted {
        self.verifier.check_tenant(&evidence).await?;
        self.policy.check(&mut evidence, context.clock.now_s())?;

        let state = self.endpoints().provider.current();
        let named = evidence.claims.find(&["iss"]).and_then(|claim| claim.as_str());
        let issuer =
            named.map_or(self.verifier.rules.issuer(&state), |named| self.endpoints().issuers.usual_name(named));
        Ok(Rc::new(Admission {
            identity: self.policy.identity(&evidence.claims, issuer, caller),
            upstream_headers: self.upstream_headers.values(&evidence),
            downstream_headers: self.downstream_headers.values(&evidence),
            is_verifiable: evidence.has_claims(),
            method: evidence.method,
            valid_until_s: evidence.valid_until_s,
            introspection: evidence.claims.introspection,
            tokens: evidence.tokens,
        }))
    }
}
