//! The token endpoint (RFC 6749 §3.2): issues access tokens for the enabled grants.

use std::borrow::Cow;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use tidegate_base::turns::request_threads::WorkError;
use tidegate_core::plugin::values::parameter::ParameterValue;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};
use tidegate_entity::Kind;
use tidegate_entity::kinds::credentials::oauth2_authorization_code::Oauth2AuthorizationCode;
use tidegate_entity::kinds::credentials::oauth2_credential::{ClientType, Oauth2Credential};
use tidegate_entity::write::random_secret;
use tidegate_plugin_kit::steps::{refuse_overloaded, wait_then};

use crate::oauth2::client::{ClientLogin, hash_matches};
use crate::oauth2::error::{INVALID_CLIENT, INVALID_CODE, INVALID_REDIRECT_URI, OauthError};
use crate::oauth2::issue::{Grant, Spent, TokenIssue, token_members};
use crate::oauth2::lookup::{by_code, by_refresh_token, client_by_id, is_of_service};
use crate::oauth2::parameters::Parameters;
use crate::oauth2::server::{AuthorizationServer, endpoint_response};

const INVALID_REFRESH_TOKEN: OauthError = OauthError::new("invalid_request", "Invalid refresh_token");

/// The types of grants that the endpoint accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GrantType {
    AuthorizationCode,
    ClientCredentials,
    Password,
    RefreshToken,
}

/// Why no token is issued.
enum TokenError {
    /// The client receives the error. The flag: whether the response has a challenge for `Basic` and status 401.
    Refused(OauthError, bool),
    /// The plugin is configured wrongly for this route. The client gets status 500, and the text is logged.
    Failed(&'static str),
}

impl From<OauthError> for TokenError {
    fn from(error: OauthError) -> Self {
        Self::Refused(error, false)
    }
}

impl AuthorizationServer {
    /// Serves a request. If the client's secret is hashed, the hash is verified first, on another thread.
    pub(super) fn token(self: &Arc<Self>, exchange: &mut Exchange<'_>) -> Step {
        let parameters = Parameters::of(exchange);
        let login = ClientLogin::of(self, exchange, &parameters);
        let client = client_by_id(exchange.directory, login.id.as_deref());
        let hashed = client.filter(|client| client.hash_secret && client.client_type == ClientType::Confidential);
        let Some(hash) = hashed.and_then(|client| client.client_secret.clone()) else {
            return self.respond_with_token(exchange, false);
        };
        let server = Arc::clone(self);
        wait_then(hash_matches(exchange.client_ip, login.secrets, hash), move |exchange, outcome| match outcome {
            Ok(is_valid) => server.respond_with_token(exchange, is_valid),
            Err(WorkError::Panicked) => server.respond_with_token(exchange, false),
            Err(WorkError::Overdue) => refuse_overloaded(),
        })
    }

    /// Serves a request. `hash_matches`: whether the request has the secret of a client whose secret is stored as a
    /// hash.
    fn respond_with_token(&self, exchange: &Exchange<'_>, hash_matches: bool) -> Step {
        let parameters = Parameters::of(exchange);
        let state = parameters.text("state").map(Cow::into_owned);
        match self.token_issue(exchange, &parameters, hash_matches) {
            Ok(issue) => self.issue(issue, move |token| match token {
                Ok(token) => endpoint_response(StatusCode::OK, None, token_members(&token, state.as_deref())),
                Err(error) => refusal(&error, false, state),
            }),
            Err(TokenError::Refused(error, has_challenge)) => Step::Respond(refusal(&error, has_challenge, state)),
            Err(TokenError::Failed(reason)) => Step::Fail(reason.into()),
        }
    }

    /// Checks a request and returns the writes that issue the token.
    fn token_issue(
        &self,
        exchange: &Exchange<'_>,
        parameters: &Parameters,
        hash_matches: bool,
    ) -> Result<TokenIssue, TokenError> {
        self.check_https(exchange)?;
        let grant_type = self.grant_type(parameters);
        let login = ClientLogin::of(self, exchange, parameters);
        let client = client_by_id(exchange.directory, login.id.as_deref());
        let client = client.as_deref();
        let refused = |error: OauthError| {
            let has_challenge = login.is_in_header && error == INVALID_CLIENT;
            TokenError::Refused(error, has_challenge)
        };
        // As in Kong, a wrong client secret is reported before a wrong grant type.
        if let Some(client) = client {
            login.check(client, hash_matches).map_err(refused)?;
        }
        if parameters.text("grant_type").as_deref() != Some("client_credentials") {
            check_redirect_uri(client, parameters).map_err(refused)?;
        }
        let grant_type = grant_type?;
        let client = client.ok_or(INVALID_CLIENT)?;
        let service = self.service(exchange).map_err(TokenError::Failed)?;
        let grant = Grant { service, client: client.id, user_id: None, scope: None };
        match grant_type {
            GrantType::AuthorizationCode => self.exchange_code(exchange, parameters, client, grant),
            GrantType::RefreshToken => self.refresh(exchange, parameters, grant),
            GrantType::ClientCredentials => {
                let user_id = parameters.text("authenticated_userid").map(Cow::into_owned);
                if user_id.is_some() {
                    self.check_provision_key(parameters)?;
                }
                let grant = Grant { user_id, scope: self.scope(parameters)?, ..grant };
                Ok(self.new_token(exchange, grant, None))
            }
            GrantType::Password => {
                self.check_provision_key(parameters)?;
                let user_id = Some(Self::user_id(parameters)?);
                let grant = Grant { user_id, scope: self.scope(parameters)?, ..grant };
                Ok(self.new_token(exchange, grant, Some(random_secret())))
            }
        }
    }

    fn grant_type(&self, parameters: &Parameters) -> Result<GrantType, OauthError> {
        match parameters.text("grant_type").as_deref() {
            Some("authorization_code") => Ok(GrantType::AuthorizationCode),
            Some("refresh_token") => Ok(GrantType::RefreshToken),
            Some("client_credentials") if self.config.enable_client_credentials => Ok(GrantType::ClientCredentials),
            Some("password") if self.config.enable_password_grant => Ok(GrantType::Password),
            _ => Err(OauthError::new("unsupported_grant_type", "Invalid grant_type")),
        }
    }

    fn new_token(&self, exchange: &Exchange<'_>, grant: Grant, refresh_token: Option<String>) -> TokenIssue {
        TokenIssue { spent: None, renewed: None, token: self.token_doc(grant, refresh_token, exchange.now_s) }
    }

    /// Checks an authorization code and returns the writes that exchange the code for a token.
    fn exchange_code(
        &self,
        exchange: &Exchange<'_>,
        parameters: &Parameters,
        client: &Oauth2Credential,
        grant: Grant,
    ) -> Result<TokenIssue, TokenError> {
        let text = parameters.text("code").unwrap_or_default();
        let code = by_code(exchange.directory, &text, exchange.now_s).ok_or(INVALID_CODE)?;
        let is_of_plugin = grant.service.is_some() || code.plugin.is_none_or(|plugin| plugin.id == self.plugin_id);
        let is_of_client = code.credential.id == client.id;
        if !is_of_client || !is_of_plugin || !is_of_service(code.service.map(|service| service.id), grant.service) {
            return Err(INVALID_CODE.into());
        }
        if code.challenge.is_some() || self.requires_pkce(client) {
            check_verifier(parameters, code)?;
        }
        let grant = Grant { user_id: code.authenticated_userid.clone(), scope: code.scope.clone(), ..grant };
        let spent = Spent { kind: Kind::OAUTH2_AUTHORIZATION_CODES, id: code.id, error: INVALID_CODE };
        Ok(TokenIssue { spent: Some(spent), ..self.new_token(exchange, grant, Some(random_secret())) })
    }

    /// Checks a refresh token and returns the writes that exchange the refresh token for a new access token.
    fn refresh(
        &self,
        exchange: &Exchange<'_>,
        parameters: &Parameters,
        grant: Grant,
    ) -> Result<TokenIssue, TokenError> {
        let text = parameters.text("refresh_token").unwrap_or_default();
        let token = by_refresh_token(exchange.directory, &text, exchange.now_s);
        let token = token.filter(|token| is_of_service(token.service.map(|service| service.id), grant.service));
        let token = token.ok_or(INVALID_REFRESH_TOKEN)?;
        if token.credential.id != grant.client {
            return Err(INVALID_CLIENT.into());
        }
        if !token.scope.iter().flat_map(|scope| scope.split_whitespace()).all(|scope| self.has_scope(scope)) {
            return Err(OauthError::new("invalid_scope", "Scope mismatch").into());
        }
        let grant = Grant { user_id: token.authenticated_userid.clone(), scope: token.scope.clone(), ..grant };
        if self.config.reuse_refresh_token {
            return Ok(TokenIssue {
                renewed: Some(token.id),
                ..self.new_token(exchange, grant, Some(text.into_owned()))
            });
        }
        let spent = Spent { kind: Kind::OAUTH2_TOKENS, id: token.id, error: INVALID_REFRESH_TOKEN };
        Ok(TokenIssue { spent: Some(spent), ..self.new_token(exchange, grant, Some(random_secret())) })
    }
}

/// Checks the parameter `redirect_uri`. It is optional, but the client must have registered a URI.
fn check_redirect_uri(client: Option<&Oauth2Credential>, parameters: &Parameters) -> Result<(), OauthError> {
    let registered = client.and_then(|client| client.redirect_uris.as_ref()).ok_or(INVALID_CLIENT)?;
    let is_registered = match parameters.value("redirect_uri") {
        ParameterValue::Missing => !registered.is_empty(),
        _ => parameters.text("redirect_uri").is_some_and(|uri| registered.iter().any(|known| *known == *uri)),
    };
    if is_registered { Ok(()) } else { Err(INVALID_REDIRECT_URI) }
}

/// Checks the proof that the client requested the code (RFC 7636 §4.6).
fn check_verifier(parameters: &Parameters, code: &Oauth2AuthorizationCode) -> Result<(), OauthError> {
    let error = |text| Err(OauthError::new("invalid_request", text));
    let verifier = match (parameters.value("code_verifier"), parameters.text("code_verifier")) {
        (ParameterValue::Missing, _) => return error("code_verifier is required for PKCE authorization requests"),
        (_, None) => return error("code_verifier is not a string"),
        (_, Some(verifier)) if !(43..=128).contains(&verifier.len()) => {
            return error("code_verifier must be between 43 and 128 characters");
        }
        (_, Some(verifier)) => verifier,
    };
    let challenge = URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, verifier.as_bytes()));
    let expected = code.challenge.as_deref().unwrap_or_default();
    verify_slices_are_equal(challenge.as_bytes(), expected.as_bytes())
        .map_err(|_| OauthError::new("invalid_grant", "Invalid code"))
}

/// Returns an error response, with a challenge for `Basic` if `has_challenge`.
fn refusal(error: &OauthError, has_challenge: bool, state: Option<String>) -> PluginResponse {
    let mut members = error.members();
    members.extend(state.map(|state| ("state".to_owned(), state.into())));
    match has_challenge {
        true => endpoint_response(StatusCode::UNAUTHORIZED, Some("Basic realm=\"OAuth2.0\""), members),
        false => endpoint_response(error.status(), None, members),
    }
}
