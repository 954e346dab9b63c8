//! Authentication of requests by access token (RFC 6750).

use std::borrow::Cow;

use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use tidegate_core::plugin::values::parameter::{ParameterValue, form_without};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_entity::Kind;
use tidegate_entity::kinds::credentials::oauth2_token::Oauth2Token;
use tidegate_plugin_kit::decode::body::remove_field;
use tidegate_plugin_kit::decode::request_headers::{forward_only_first, remove_all_spellings, spelled_values};
use tidegate_plugin_kit::identity::accept_token;
use tidegate_plugin_kit::identity_names::{AUTHENTICATED_SCOPE, AUTHENTICATED_USER_ID};

use crate::authentication::{self, set_consumer};
use crate::oauth2::error::OauthError;
use crate::oauth2::lookup::{by_access_token, is_of_service};
use crate::oauth2::parameters::Parameters;
use crate::oauth2::server::AuthorizationServer;
use crate::verified_users;

/// Name of the query argument and of the body field with an access token.
const PARAMETER: &str = "access_token";

const MISSING_TOKEN: OauthError = OauthError::new("invalid_request", "The access token is missing");
const SECOND_TOKEN: OauthError = OauthError::new("invalid_request", "The request must have only one access token");
const INVALID_TOKEN: OauthError = OauthError::new("invalid_token", "The access token is invalid or has expired");
const GLOBAL_TOKEN: OauthError = OauthError::new(
    "invalid_token",
    "The access token is global, but the current plugin is configured without 'global_credentials'",
);

/// An access token, and whether it was in a header instead of a parameter.
struct SentToken<'e> {
    text: Cow<'e, str>,
    is_in_header: bool,
}

impl AuthorizationServer {
    /// Identifies the consumer by the access token of the request.
    pub(super) fn authenticate(&self, exchange: &mut Exchange<'_>) -> Step {
        for name in [&AUTHENTICATED_SCOPE, &AUTHENTICATED_USER_ID] {
            exchange.request_edits.headers.set_trusted_spelled(name, None);
        }
        let step = authentication::run(
            exchange,
            self.config.anonymous.as_deref(),
            |exchange| self.identify(exchange),
            |error| {
                let with_error = error != MISSING_TOKEN;
                let status = if error == SECOND_TOKEN { StatusCode::BAD_REQUEST } else { StatusCode::UNAUTHORIZED };
                self.unauthorized(status, &error, with_error)
            },
        );
        if self.config.hide_credentials {
            self.hide_unused(exchange, true);
        }
        step
    }

    /// Removes the tokens that `identify` has not removed: a second copy, or any if it has not run. An unknown token stays
    /// in `Authorization`, and anywhere if `spares_unknown`, because it may be a credential for the upstream.
    pub(super) fn hide_unused(&self, exchange: &mut Exchange<'_>, spares_unknown: bool) {
        let parameters = Parameters::of(exchange);
        let directory = exchange.directory;
        let now_s = exchange.now_s;
        let is_known = |text: &str| by_access_token(directory, text, now_s).is_some();
        let is_shared = spares_unknown || self.header_name == AUTHORIZATION;
        let in_header = self.sent_token(exchange, &parameters).filter(|sent| sent.is_in_header);
        if in_header.is_some_and(|sent| !is_shared || is_known(&sent.text)) {
            self.hide_token(exchange, true);
        }
        if parameters.text(PARAMETER).is_some_and(|text| !spares_unknown || is_known(&text)) {
            self.hide_token(exchange, false);
        }
    }

    /// Sets the consumer and the headers for the upstream. Fails if the request has no valid token.
    fn identify(&self, exchange: &mut Exchange<'_>) -> Result<(), OauthError> {
        let directory = exchange.directory;
        let (token, is_in_header, has_second) = {
            let parameters = Parameters::of(exchange);
            let sent = self.sent_token(exchange, &parameters).filter(|sent| !sent.text.is_empty());
            let sent = sent.ok_or(MISSING_TOKEN)?;
            let has_second = parameters.standard_values(PARAMETER).into_iter().any(|value| match value {
                ParameterValue::Missing | ParameterValue::NotText => false,
                ParameterValue::Multiple => true,
                ParameterValue::Text(other) => !other.is_empty() && *other != *sent.text.as_bytes(),
            });
            (by_access_token(directory, &sent.text, exchange.now_s), sent.is_in_header, has_second)
        };
        if self.config.hide_credentials {
            self.hide_token(exchange, is_in_header);
        }
        let token = token.ok_or(INVALID_TOKEN)?;
        self.check(token, exchange)?;
        if has_second {
            return Err(SECOND_TOKEN);
        }
        forward_only_first(exchange, &self.header_name);
        let credential = directory.find_credential_by_id(Kind::OAUTH2_CREDENTIALS, token.credential.id);
        set_consumer(exchange, &*credential.ok_or(INVALID_TOKEN)?);
        accept_token(exchange, token.id.as_bytes()[..].into());
        if verified_users::are_needed(exchange) {
            verified_users::add(exchange, token.authenticated_userid.as_deref(), None);
        }
        let value = |text: &Option<String>| utf8_value(text.as_deref()?).ok();
        let headers = &mut exchange.request_edits.headers;
        headers.set_trusted_spelled(&AUTHENTICATED_SCOPE, value(&token.scope));
        headers.set_trusted_spelled(&AUTHENTICATED_USER_ID, value(&token.authenticated_userid));
        Ok(())
    }

    /// Returns the token in the header or, without the header, in a parameter. The scheme in the header is optional.
    fn sent_token<'e>(&'e self, exchange: &'e Exchange<'_>, parameters: &'e Parameters) -> Option<SentToken<'e>> {
        let Some(value) = spelled_values(exchange, &self.header_name).next() else {
            return Some(SentToken { text: parameters.text(PARAMETER)?, is_in_header: false });
        };
        let value = str::from_utf8(value).ok()?;
        let mut words = value.split_ascii_whitespace();
        let token = match (words.next(), words.next(), words.next()) {
            (Some(scheme), Some(token), None) if is_bearer(scheme) => token,
            _ => value,
        };
        Some(SentToken { text: Cow::Borrowed(token), is_in_header: true })
    }

    /// Checks that a token is valid for the service of the request, and that it has not expired.
    fn check(&self, token: &Oauth2Token, exchange: &Exchange<'_>) -> Result<(), OauthError> {
        let service = token.service.map(|service| service.id);
        if service.is_none() && !self.config.global_credentials {
            return Err(GLOBAL_TOKEN);
        }
        let age_s = exchange.now_s as f64 - token.created_at;
        let has_expired = token.expires_in > 0 && age_s > token.expires_in as f64;
        if has_expired || !is_of_service(exchange.service_id, service) { Err(INVALID_TOKEN) } else { Ok(()) }
    }

    /// Removes the token from the request for the upstream.
    fn hide_token(&self, exchange: &mut Exchange<'_>, is_in_header: bool) {
        if is_in_header {
            remove_all_spellings(exchange, &self.header_name);
            return;
        }
        if !exchange.query().is_empty() {
            exchange.request_edits.query = Some(form_without(exchange.query(), PARAMETER));
        }
        if exchange.request.method != Method::GET {
            remove_field(exchange, PARAMETER);
        }
    }
}

/// Kong also accepts the scheme `token`.
fn is_bearer(scheme: &str) -> bool {
    scheme.eq_ignore_ascii_case("bearer") || scheme.eq_ignore_ascii_case("token")
}
