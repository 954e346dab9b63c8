//! The authorization server: its options, and the checks and responses that both endpoints share.

use std::borrow::Cow;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::header::{CACHE_CONTROL, PRAGMA, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use serde_json::Value;
use tidegate_core::plugin::tools::entity_writer::EntityWriter;
use tidegate_core::plugin::values::parameter::ParameterValue;
use tidegate_core::plugin::{Exchange, PluginResponse};
use tidegate_entity::Doc;
use tidegate_entity::kinds::credentials::oauth2_credential::{ClientType, Oauth2Credential};
use uuid::Uuid;

use crate::authentication::json_response;
use crate::oauth2::config::{Oauth2Config, PkcePolicy};
use crate::oauth2::error::OauthError;
use crate::oauth2::parameters::Parameters;

/// The options of an instance of the plugin, with the functions that serve requests.
pub(super) struct AuthorizationServer {
    pub(super) plugin_id: Uuid,
    pub(super) config: Oauth2Config,
    /// Name of the header that contains an access token.
    pub(super) header_name: HeaderName,
    /// Value of `WWW-Authenticate`, without the details of an error.
    pub(super) challenge: HeaderValue,
    pub(super) writer: Arc<dyn EntityWriter>,
}

/// The endpoints of an authorization server (RFC 6749 §3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    Authorization,
    Token,
}

impl Endpoint {
    /// Returns the endpoint with which the path ends; `None`: the request is for a service.
    pub(super) fn of_path(path: &[u8]) -> Option<Self> {
        let path = path.strip_suffix(b"/").unwrap_or(path);
        if path.ends_with(b"/oauth2/token") {
            Some(Self::Token)
        } else if path.ends_with(b"/oauth2/authorize") {
            Some(Self::Authorization)
        } else {
            None
        }
    }
}

impl AuthorizationServer {
    /// Returns the response to a request for an endpoint with another method than POST.
    pub(super) fn wrong_method(&self, endpoint: Endpoint, method: &Method) -> PluginResponse {
        let name = if endpoint == Endpoint::Token { "token" } else { "authorization" };
        let description = format!("The HTTP method {method} is invalid for the {name} endpoint");
        let error = OauthError { code: "invalid_method", description: description.into() };
        self.unauthorized(StatusCode::METHOD_NOT_ALLOWED, &error, true)
    }

    /// Returns an error response with a challenge. `with_error`: whether the challenge contains the error, too.
    pub(super) fn unauthorized(&self, status: StatusCode, error: &OauthError, with_error: bool) -> PluginResponse {
        let challenge = match with_error {
            true => {
                let parameters = format!(" error=\"{}\" error_description=\"{}\"", error.code, error.description);
                let text = [self.challenge.as_bytes(), parameters.as_bytes()].concat();
                HeaderValue::from_bytes(&text).unwrap_or_else(|_| self.challenge.clone())
            }
            false => self.challenge.clone(),
        };
        json_response(status, vec![(WWW_AUTHENTICATE, challenge)], &Value::Object(error.members()))
    }

    /// Checks that the client uses HTTPS. With the option `accept_http_if_already_terminated`, the header
    /// `X-Forwarded-Proto: https` of a trusted proxy is sufficient.
    pub(super) fn check_https(&self, exchange: &Exchange<'_>) -> Result<(), OauthError> {
        let denied = |text| Err(OauthError::new("access_denied", text));
        if exchange.details.scheme() == "https" {
            return Ok(());
        }
        let proxy = self.config.accept_http_if_already_terminated && exchange.details.is_peer_trusted();
        let mut protocols = exchange.request.header_map().get_all("x-forwarded-proto").iter().filter(|_| proxy);
        let protocol = protocols.next().map_or(&b""[..], HeaderValue::as_bytes);
        if protocols.next().is_some() || protocol.contains(&b',') {
            return denied("Only one X-Forwarded-Proto header allowed");
        }
        if protocol.eq_ignore_ascii_case(b"https") { Ok(()) } else { denied("You must use HTTPS") }
    }

    /// Checks the secret that identifies the application that logs users in.
    pub(super) fn check_provision_key(&self, parameters: &Parameters) -> Result<(), OauthError> {
        let key = parameters.text("provision_key").unwrap_or_default();
        verify_slices_are_equal(key.as_bytes(), self.config.provision_key.as_bytes())
            .map_err(|_| OauthError::new("invalid_provision_key", "Invalid provision_key"))
    }

    /// Returns the user for whom a token is requested.
    pub(super) fn user_id(parameters: &Parameters) -> Result<String, OauthError> {
        let user_id = parameters.text("authenticated_userid").filter(|user_id| !user_id.trim().is_empty());
        let missing = OauthError::new("invalid_authenticated_userid", "Missing authenticated_userid parameter");
        user_id.map(Cow::into_owned).ok_or(missing)
    }

    /// Returns the requested scopes, separated by one space; `None` if there are none.
    pub(super) fn scope(&self, parameters: &Parameters) -> Result<Option<String>, OauthError> {
        let error = |text: String| OauthError { code: "invalid_scope", description: text.into() };
        let requested = match (parameters.value("scope"), &self.config.scopes) {
            (ParameterValue::Missing, _) if self.config.mandatory_scope => {
                return Err(error("You must specify a scope".to_owned()));
            }
            (ParameterValue::Missing, _) | (_, None) => return Ok(None),
            (_, Some(_)) => parameters.text("scope").ok_or_else(|| error("scope must be a string".to_owned()))?,
        };
        let scopes: Vec<&str> = requested.split_whitespace().collect();
        match scopes.iter().find(|scope| !self.has_scope(scope)) {
            Some(unknown) => Err(error(format!("\"{unknown}\" is an invalid scope"))),
            None => Ok((!scopes.is_empty()).then(|| scopes.join(" "))),
        }
    }

    /// Whether the option `scopes` contains this scope.
    pub(super) fn has_scope(&self, scope: &str) -> bool {
        self.config.scopes.iter().flatten().any(|known| **known == *scope)
    }

    /// Whether a client must use PKCE.
    pub(super) fn requires_pkce(&self, client: &Oauth2Credential) -> bool {
        match self.config.pkce.unwrap_or_default() {
            PkcePolicy::None => false,
            PkcePolicy::Lax => client.client_type == ClientType::Public,
            PkcePolicy::Strict => true,
        }
    }

    /// Returns the service to which new codes and tokens are restricted; `None` if they are valid for all services.
    /// Fails if they need a service, but the route has none.
    pub(super) fn service(&self, exchange: &Exchange<'_>) -> Result<Option<Uuid>, &'static str> {
        if self.config.global_credentials {
            return Ok(None);
        }
        exchange.service_id.map(Some).ok_or("oauth2 without global_credentials needs a route with a service")
    }
}

/// Has the headers of `endpoint_response` written in lower case, as Kong does.
pub(super) fn spell_endpoint_headers(exchange: &mut Exchange<'_>) {
    for name in [CACHE_CONTROL, PRAGMA, WWW_AUTHENTICATE] {
        exchange.extensions.spelling.add(&name.into());
    }
}

/// Returns a response of an endpoint, which must not be cached. `challenge`: value of `WWW-Authenticate`.
pub(super) fn endpoint_response(status: StatusCode, challenge: Option<&'static str>, body: Doc) -> PluginResponse {
    let no_store = [(CACHE_CONTROL, "no-store"), (PRAGMA, "no-cache")];
    let challenge = challenge.map(|challenge| (WWW_AUTHENTICATE, challenge));
    let headers = no_store.into_iter().chain(challenge).map(|(name, value)| (name, HeaderValue::from_static(value)));
    json_response(status, headers.collect(), &Value::Object(body))
}
