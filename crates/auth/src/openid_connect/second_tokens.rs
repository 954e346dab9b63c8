//! Finds the access tokens that a request has besides its admitted credentials. The service could read such a token in
//! place of the checked one, so none of them reaches it (RFC 6750 §2).
//!
//! The query and a form are always searched, because services read them whatever `bearer_token_param_type` says.

use std::borrow::Cow;

use http::HeaderName;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use memchr::memmem;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::{ParameterValue, decode, raw_arguments};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::decode::request_headers::cookies;

use crate::login::strip_scheme;
use crate::openid_connect::admissions::Admission;
use crate::openid_connect::config::AuthMethod;
use crate::openid_connect::credentials::{
    CredentialPlace, CredentialSearch, SEVERAL_TOKENS, TOKEN_PARAMETER, header_token,
};
use crate::openid_connect::failure::{AuthFailure, AuthResult};
use crate::openid_connect::request::{RequestParameters, RequestPart};

/// Maximum length in bytes of a form, which is above the default limits of common servers.
pub(crate) const FORM_BYTES_MAX: usize = 16 << 20;
const UNREADABLE_FORM: AuthFailure = AuthFailure::Ambiguous(
    "the form cannot be searched for a second token: send at most 16 MiB without Content-Encoding or trailers, or \
     another Content-Type",
);

/// Decides about each token of one request.
struct TokenAudit<'a> {
    admitted: &'a [u8],
    /// The place of the admitted token, until it is found there.
    expected: Option<&'a CredentialPlace>,
    /// Whether a token has admitted the request, not a session or a grant.
    is_presented: bool,
    /// Whether the credentials are a token, or a session that began with one.
    is_of_token: bool,
    hides_copies: bool,
    removed: Vec<CredentialPlace>,
}

/// Whether the request has a form that `find` needs, and that the proxy has not read.
pub(crate) fn lacks_form(search: &CredentialSearch, exchange: &Exchange<'_>) -> bool {
    !search.token_parts.is_empty() && exchange.body.is_none() && exchange.details.may_have_body() && is_form(exchange)
}

/// Returns the places whose tokens must be removed, or fails if the request is ambiguous. `place` is that of the
/// credentials if the client has presented them.
pub(crate) fn find(
    search: &CredentialSearch,
    exchange: &Exchange<'_>,
    admission: &Admission,
    place: Option<&CredentialPlace>,
    hides_copies: bool,
) -> AuthResult<Vec<CredentialPlace>> {
    if search.token_parts.is_empty() {
        return Ok(Vec::new());
    }
    let is_of_token = AuthMethod::WITH_TOKEN.contains(&admission.method);
    let mut audit = TokenAudit {
        admitted: admission.tokens.access.as_bytes(),
        expected: place,
        is_presented: is_of_token && place.is_some(),
        is_of_token,
        hides_copies,
        removed: Vec::new(),
    };
    let searches = |part| search.token_parts.contains(&part);
    if searches(RequestPart::Header) {
        audit.headers(exchange, &search.token_headers)?;
    }
    if let Some(name) = search.token_cookie.as_ref().filter(|_| searches(RequestPart::Cookie)) {
        audit.cookies(exchange, name)?;
    }
    if !exchange.query().is_empty() {
        audit.form(RequestPart::Query, exchange.query())?;
    }
    match exchange.request_edits.body.as_ref().or(exchange.body.as_ref()) {
        None if lacks_form(search, exchange) => return Err(UNREADABLE_FORM),
        Some(body) if body.is_empty() => {}
        Some(body) if is_form(exchange) => {
            if exchange.header_values(&CONTENT_ENCODING).any(|coding| !ContentCoding::is_identity(coding.as_bytes())) {
                return Err(UNREADABLE_FORM);
            }
            audit.form(RequestPart::Body, body)?;
        }
        Some(body) if searches(RequestPart::Body) => audit.fields(exchange, body)?,
        Some(_) | None => {}
    }
    Ok(audit.removed)
}

impl TokenAudit<'_> {
    fn headers(&mut self, exchange: &Exchange<'_>, names: &[HeaderName]) -> AuthResult<()> {
        for name in names {
            for token in exchange.header_bytes(name).filter_map(|value| header_token(name, value)) {
                self.token(token, CredentialPlace::Header(name.clone()))?;
            }
        }
        // CGI and WSGI servers read `_` as `-`.
        let received = exchange.request.header_map();
        for other in received.keys().filter(|other| other.as_str().contains('_') && !names.contains(other)) {
            let dashed = other.as_str().replace('_', "-");
            let Some(name) = names.iter().find(|name| name.as_str() == dashed) else { continue };
            for token in exchange.header_values(other).filter_map(|value| header_token(name, value.as_bytes())) {
                self.token(token, CredentialPlace::Header(other.clone()))?;
            }
        }
        Ok(())
    }

    fn cookies(&mut self, exchange: &Exchange<'_>, name: &str) -> AuthResult<()> {
        for cookie in cookies(exchange) {
            let mut parts = cookie.splitn(2, |byte| *byte == b'=');
            let found = parts.next().unwrap_or_default();
            let token = parts.next().unwrap_or_default();
            if !token.is_empty() && found.eq_ignore_ascii_case(name.as_bytes()) {
                self.token(token, CredentialPlace::In(RequestPart::Cookie, vec![name.to_owned()]))?;
            } else if !token.is_empty() && is_read_as(found, name) {
                return Err(SEVERAL_TOKENS);
            }
        }
        Ok(())
    }

    fn form(&mut self, part: RequestPart, form: &[u8]) -> AuthResult<()> {
        let is_token = |(name, value): (&[u8], Option<&[u8]>)| {
            value.is_some_and(|value| !value.is_empty()) && is_read_as(&decode(name), TOKEN_PARAMETER)
        };
        let mut exact = 0;
        for (name, value) in raw_arguments(form).filter(|argument| is_token(*argument)) {
            if *decode(name) != *TOKEN_PARAMETER.as_bytes() {
                return Err(SEVERAL_TOKENS);
            }
            exact += 1;
            self.token(&decode(value.unwrap_or_default()), parameter(part))?;
        }
        // Some servers also separate arguments by `;`.
        let pieces = || form.split(|byte| *byte == b';').flat_map(raw_arguments);
        if form.contains(&b';') && pieces().filter(|argument| is_token(*argument)).count() > exact {
            return Err(SEVERAL_TOKENS);
        }
        Ok(())
    }

    /// Checks a body of JSON or of several parts. Most have neither the name nor an escape for it, and are not parsed.
    fn fields(&mut self, exchange: &Exchange<'_>, body: &[u8]) -> AuthResult<()> {
        if memmem::find(body, TOKEN_PARAMETER.as_bytes()).is_none() && !body.contains(&b'\\') {
            return Ok(());
        }
        let request = RequestParameters::of(exchange);
        let token = match request.in_body(TOKEN_PARAMETER) {
            ParameterValue::Text(token) => token,
            ParameterValue::Multiple => return Err(SEVERAL_TOKENS),
            ParameterValue::Missing | ParameterValue::NotText => Cow::default(),
        };
        if token.is_empty() { Ok(()) } else { self.token(&token, parameter(RequestPart::Body)) }
    }

    /// A copy of the admitted token passes in a header or a cookie, as proxies and browsers add them. Beside a session,
    /// another token is removed, unless it is a parameter that may be the application's own data.
    fn token(&mut self, token: &[u8], place: CredentialPlace) -> AuthResult<()> {
        let is_copy = token == self.admitted;
        if is_copy && self.expected.take_if(|expected| **expected == place).is_some() {
            return Ok(());
        }
        let is_parameter = matches!(place, CredentialPlace::In(RequestPart::Query | RequestPart::Body, _));
        let is_ambiguous =
            if self.is_presented { is_parameter || !is_copy } else { is_parameter && !is_copy && !self.is_of_token };
        if is_ambiguous {
            return Err(SEVERAL_TOKENS);
        }
        if (self.hides_copies || !is_copy) && !self.removed.contains(&place) {
            self.removed.push(place);
        }
        Ok(())
    }
}

fn parameter(part: RequestPart) -> CredentialPlace {
    CredentialPlace::In(part, vec![TOKEN_PARAMETER.to_owned()])
}

fn is_form(exchange: &Exchange<'_>) -> bool {
    let mut types = exchange.request.header_map().get_all(CONTENT_TYPE).iter();
    types.any(|value| strip_scheme(value.as_bytes(), "application/x-www-form-urlencoded").is_some())
}

/// Whether a server may take a name for `wanted`. ASP.NET ignores case, PHP reads `.` and a space as `_`, and several
/// frameworks read `name[]` as a list.
fn is_read_as(name: &[u8], wanted: &str) -> bool {
    let plain = |byte: &u8| if b". [".contains(byte) { b'_' } else { byte.to_ascii_lowercase() };
    name.trim_ascii().split_at_checked(wanted.len()).is_some_and(|(start, rest)| {
        matches!(rest.first(), None | Some(b'[' | 0)) && start.iter().map(plain).eq(wanted.as_bytes().iter().map(plain))
    })
}
