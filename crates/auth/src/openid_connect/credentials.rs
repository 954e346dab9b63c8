//! Finds the credentials that a request presents, and removes them from it.

use std::borrow::Cow;

use http::HeaderName;
use http::header::AUTHORIZATION;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::credential_names::CredentialNames;
use tidegate_core::plugin::values::parameter::{ParameterValue, cookie_value, decode, form_without};
use tidegate_plugin_kit::decode::body::remove_field;
use tidegate_plugin_kit::decode::request_headers::remove_named_cookies;

use crate::jwt::bearer;
use crate::login::Login;
use crate::openid_connect::config::{AuthMethod, EngineConfig, header_name};
use crate::openid_connect::failure::{AuthFailure, AuthResult};
use crate::openid_connect::provider::endpoints::TokenGrant;
use crate::openid_connect::request::{RequestParameters, RequestPart, header_spellings};

/// Name of the query argument and of the body field with an access token (RFC 6750 §2).
pub(crate) const TOKEN_PARAMETER: &str = "access_token";
/// Maximum length of a token in bytes.
const TOKEN_LEN_MAX: usize = 16 << 10;

pub(crate) const SEVERAL_TOKENS: AuthFailure =
    AuthFailure::Ambiguous("the request has several tokens: send one, in one place");

/// Where credentials are searched. The list of a method that is not enabled is empty.
pub(crate) struct CredentialSearch {
    pub(crate) token_parts: Vec<RequestPart>,
    pub(crate) token_headers: Vec<HeaderName>,
    pub(crate) token_cookie: Option<String>,
    refresh_parts: Vec<RequestPart>,
    refresh_parameter: String,
    password_parts: Vec<RequestPart>,
    client_parts: Vec<RequestPart>,
}

/// Where a request has its credentials.
#[derive(PartialEq)]
pub(crate) enum CredentialPlace {
    Header(HeaderName),
    /// Parameters by their names.
    In(RequestPart, Vec<String>),
}

impl CredentialSearch {
    pub(crate) fn new(config: &EngineConfig, methods: &[AuthMethod]) -> Result<Self, String> {
        let parts = |option: &str, is_enabled: bool| {
            let mut parts: Vec<RequestPart> = if is_enabled { config.list(option)? } else { Vec::new() };
            parts.sort_unstable();
            Ok::<_, String>(parts)
        };
        let has = |method| methods.contains(&method);
        let token_headers = match config.text("bearer_token_header_name") {
            Some(name) => vec![header_name("bearer_token_header_name", &name)?],
            None => {
                vec![AUTHORIZATION, HeaderName::from_static("access-token"), HeaderName::from_static("x-access-token")]
            }
        };
        let refresh_parameter = config.text("refresh_token_param_name");
        Ok(Self {
            token_parts: parts("bearer_token_param_type", AuthMethod::WITH_TOKEN.into_iter().any(has))?,
            token_headers,
            token_cookie: config.text("bearer_token_cookie_name"),
            refresh_parts: parts(
                "refresh_token_param_type",
                has(AuthMethod::RefreshToken) && refresh_parameter.is_some(),
            )?,
            refresh_parameter: refresh_parameter.unwrap_or_default(),
            password_parts: parts("password_param_type", has(AuthMethod::Password))?,
            client_parts: parts("client_credentials_param_type", has(AuthMethod::ClientCredentials))?,
        })
    }

    pub(crate) fn reads_body(&self) -> bool {
        let lists = [&self.token_parts, &self.refresh_parts, &self.password_parts, &self.client_parts];
        lists.iter().any(|parts| parts.contains(&RequestPart::Body))
    }

    /// Adds the names that logs do not redact anyway.
    pub(crate) fn add_names(&self, names: &mut CredentialNames) {
        if self.token_parts.contains(&RequestPart::Header) {
            names.headers.extend(self.token_headers.iter().map(ToString::to_string));
        }
        names.cookies.extend(self.token_cookie.clone());
        if self.refresh_parts.contains(&RequestPart::Header) {
            names.headers.extend(header_spellings(&self.refresh_parameter).map(|name| name.to_string()));
        }
        if self.refresh_parts.contains(&RequestPart::Query) {
            names.arguments.push(self.refresh_parameter.clone());
        }
        if self.password_parts.contains(&RequestPart::Query) {
            names.arguments.push("password".to_owned());
        }
    }

    /// Returns the places outside the body with a token that `is_own`, or with any value under a name that the config
    /// gives. The default names, such as `Authorization` and `access_token`, may carry credentials of the service.
    pub(crate) fn own_places(
        &self,
        request: &RequestParameters<'_, '_>,
        is_own: impl Fn(&[u8]) -> bool,
    ) -> Vec<CredentialPlace> {
        let named = |part, name: &str| CredentialPlace::In(part, vec![name.to_owned()]);
        let mut places = Vec::new();
        if self.token_parts.contains(&RequestPart::Header) {
            let is_configured = matches!(&self.token_headers[..], [only] if only != AUTHORIZATION);
            for name in &self.token_headers {
                let mut tokens = request.exchange.header_bytes(name).filter_map(|value| header_token(name, value));
                if tokens.any(|token| is_configured || is_own(token)) {
                    places.push(CredentialPlace::Header(name.clone()));
                }
            }
        }
        if self.token_parts.contains(&RequestPart::Cookie) {
            places.extend(self.token_cookie.as_deref().map(|name| named(RequestPart::Cookie, name)));
        }
        if self.token_parts.contains(&RequestPart::Query)
            && matches!(request.in_query(TOKEN_PARAMETER), ParameterValue::Text(token) if is_own(&token))
        {
            places.push(named(RequestPart::Query, TOKEN_PARAMETER));
        }
        for part in self.refresh_parts.iter().copied().filter(|part| *part != RequestPart::Body) {
            places.extend(request.text(part, &self.refresh_parameter).map(|_| named(part, &self.refresh_parameter)));
        }
        places
    }

    /// Returns the first access token of a request. A repeated parameter is an error: the service might read the other.
    pub(crate) fn token<'r>(
        &'r self,
        request: &'r RequestParameters<'_, '_>,
    ) -> AuthResult<Option<(Cow<'r, [u8]>, CredentialPlace)>> {
        let parameter = |part, value: ParameterValue<'r>, name: &str| match value {
            ParameterValue::Text(token) if !token.is_empty() => {
                Ok(Some((token, CredentialPlace::In(part, vec![name.to_owned()]))))
            }
            ParameterValue::Multiple => Err(SEVERAL_TOKENS),
            ParameterValue::Text(_) | ParameterValue::Missing | ParameterValue::NotText => Ok(None),
        };
        for part in self.token_parts.iter().copied() {
            let found = match (part, &self.token_cookie) {
                (RequestPart::Header, _) => self.token_in_header(request.exchange)?,
                (RequestPart::Cookie, Some(name)) => {
                    let value = cookie_value(request.exchange.request.header_map(), name);
                    parameter(
                        part,
                        value.map_or(ParameterValue::Missing, |value| ParameterValue::Text(value.into())),
                        name,
                    )?
                }
                (RequestPart::Cookie, None) => None,
                (RequestPart::Query, _) => parameter(part, request.in_query(TOKEN_PARAMETER), TOKEN_PARAMETER)?,
                (RequestPart::Body, _) => parameter(part, request.in_body(TOKEN_PARAMETER), TOKEN_PARAMETER)?,
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn token_in_header<'e>(
        &'e self,
        exchange: &'e Exchange<'_>,
    ) -> AuthResult<Option<(Cow<'e, [u8]>, CredentialPlace)>> {
        for name in &self.token_headers {
            let mut values = exchange.header_values(name);
            let Some(value) = values.next() else { continue };
            if values.next().is_some() {
                return Err(SEVERAL_TOKENS);
            }
            if let Some(token) = header_token(name, value.as_bytes()) {
                return Ok(Some((token.into(), CredentialPlace::Header(name.clone()))));
            }
        }
        Ok(None)
    }

    /// Returns the grants that a request asks for, in the order in which they are tried. A header with the scheme `Basic`
    /// can be the password of a user or the secret of a client.
    pub(crate) fn grants(&self, request: &RequestParameters<'_, '_>) -> Option<(Vec<TokenGrant>, CredentialPlace)> {
        let name = &self.refresh_parameter;
        if let Some((part, token)) =
            self.refresh_parts.iter().find_map(|part| Some((*part, request.text(*part, name)?)))
        {
            return Some((vec![TokenGrant::Refresh(token)], CredentialPlace::In(part, vec![name.clone()])));
        }
        [RequestPart::Header, RequestPart::Query, RequestPart::Body].into_iter().find_map(|part| {
            let pair = |parts: &[RequestPart], names: [&str; 2]| match part {
                _ if !parts.contains(&part) => None,
                RequestPart::Header => basic_login(request),
                _ => request.text(part, names[0]).zip(request.text(part, names[1])),
            };
            let user_names = ["username", "password"];
            let client_names = ["client_id", "client_secret"];
            let user =
                pair(&self.password_parts, user_names).map(|(user, password)| TokenGrant::Password { user, password });
            let client = pair(&self.client_parts, client_names);
            let names = [user.is_some().then_some(user_names), client.is_some().then_some(client_names)];
            let place = match part {
                RequestPart::Header => CredentialPlace::Header(AUTHORIZATION),
                _ => CredentialPlace::In(part, names.into_iter().flatten().flatten().map(str::to_owned).collect()),
            };
            let clients = client.into_iter().flat_map(|login| client_readings(login, part == RequestPart::Header));
            let clients = clients.map(|(id, secret)| TokenGrant::ClientCredentials { id, secret });
            let grants: Vec<_> = user.into_iter().chain(clients).collect();
            (!grants.is_empty()).then_some((grants, place))
        })
    }
}

impl CredentialPlace {
    pub(crate) fn is_authorization(&self) -> bool {
        matches!(self, Self::Header(name) if *name == AUTHORIZATION)
    }

    /// Removes the credentials from the request for the upstream.
    pub(crate) fn hide(&self, exchange: &mut Exchange<'_>) {
        let (part, names) = match self {
            Self::Header(name) => return exchange.request_edits.headers.set_trusted(name, None),
            Self::In(part, names) => (part, names),
        };
        for name in names {
            match part {
                RequestPart::Header => {
                    header_spellings(name).for_each(|name| exchange.request_edits.headers.remove(&name))
                }
                RequestPart::Cookie => remove_named_cookies(exchange, std::slice::from_ref(name)),
                RequestPart::Query => exchange.request_edits.query = Some(form_without(exchange.query(), name)),
                RequestPart::Body => remove_field(exchange, name),
            }
        }
    }
}

/// Returns the token in a header that is searched for one. Only `Authorization` needs the scheme.
pub(crate) fn header_token<'v>(name: &HeaderName, value: &'v [u8]) -> Option<&'v [u8]> {
    bearer(value).or_else(|| (*name != AUTHORIZATION).then_some(value)).filter(|token| !token.is_empty())
}

/// Returns a token as text if it can be one, so that nothing else is sent to the provider.
pub(crate) fn token_text(token: &[u8]) -> AuthResult<String> {
    let is_token = token.len() <= TOKEN_LEN_MAX && token.iter().all(u8::is_ascii_graphic);
    let text = str::from_utf8(token).ok().filter(|_| is_token);
    text.map(str::to_owned).ok_or(AuthFailure::Invalid("the token is too long or has invalid characters".into()))
}

/// Returns the id and the secret of a client in each way that they can be meant, the likelier first. In a header, RFC 6749
/// §2.3.1 encodes them as in a form, and many clients do not.
fn client_readings(sent: (String, String), is_in_header: bool) -> Vec<(String, String)> {
    let decoded = |text: &str| String::from_utf8(decode(text.as_bytes()).into_owned()).ok();
    match decoded(&sent.0).zip(decoded(&sent.1)).filter(|decoded| is_in_header && *decoded != sent) {
        Some(decoded) if sent.0.contains('%') || sent.1.contains('%') => vec![decoded, sent],
        Some(decoded) => vec![sent, decoded],
        None => vec![sent],
    }
}

fn basic_login(request: &RequestParameters<'_, '_>) -> Option<(String, String)> {
    let login = Login::parse_basic(request.header(&AUTHORIZATION)?.as_bytes())?;
    let password = str::from_utf8(login.password()).ok().filter(|password| !password.is_empty())?;
    Some((login.user().to_owned(), password.to_owned()))
}
