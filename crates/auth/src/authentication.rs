//! The steps that all authentication plugins share: the anonymous consumer, identity headers and rejections.

use std::borrow::Cow;

use http::header::{AUTHORIZATION, CONTENT_TYPE, PROXY_AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, StatusCode};
use tidegate_core::http1::edits::HeaderEdits;
use tidegate_core::plugin::directory::{Credential, CredentialData, CredentialRef, Principal};
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};
use tidegate_plugin_kit::decode::request_headers::spelled_values;
use tidegate_plugin_kit::identity::remove_forged_headers;
use tidegate_plugin_kit::identity_names::{
    ANONYMOUS, CONSUMER_CUSTOM_ID, CONSUMER_ID, CONSUMER_USERNAME, CREDENTIAL_IDENTIFIER,
};
use uuid::Uuid;

/// The headers that can contain credentials, in the order in which plugins read them.
pub static AUTHORIZATION_HEADERS: [HeaderName; 2] = [PROXY_AUTHORIZATION, AUTHORIZATION];

/// Runs the phase `access` of an authentication plugin. `authenticate` verifies the request and sets its consumer.
/// `response` turns the error of a rejected request into a response. `anonymous` is the plugin's option of that name:
/// the id or username of a consumer as which rejected requests continue.
pub fn run<'a, E>(
    exchange: &mut Exchange<'a>,
    anonymous: Option<&str>,
    authenticate: impl FnOnce(&mut Exchange<'a>) -> Result<(), E>,
    response: impl FnOnce(E) -> PluginResponse,
) -> Step {
    if is_skipped(exchange, anonymous) {
        return Step::Continue;
    }
    match (authenticate(exchange), anonymous) {
        (Ok(()), _) => Step::Continue,
        (Err(_), Some(anonymous)) => continue_as_anonymous(exchange, anonymous),
        (Err(error), None) => Step::Respond(response(error)),
    }
}

/// Whether a plugin accepts a request without reading its credentials. With `anonymous` set, authentication plugins are
/// alternatives: the request needs a credential for only one of them.
pub(crate) fn is_skipped(exchange: &Exchange<'_>, anonymous: Option<&str>) -> bool {
    anonymous.is_some() && exchange.credential.is_some()
}

/// Removes those of the `AUTHORIZATION_HEADERS` that have a value for which `is_own` holds. For `hide_credentials` in
/// the cases in which a plugin has not used the header.
pub(crate) fn hide_unused(exchange: &mut Exchange<'_>, is_own: impl Fn(&[u8]) -> bool) {
    for name in &AUTHORIZATION_HEADERS {
        if spelled_values(exchange, name).any(&is_own) {
            exchange.request_edits.headers.remove(name);
        }
    }
}

/// Returns the data of a credential that does not expire. `name` is its lookup key and its identifier for upstreams.
pub(crate) fn named_credential(name: &str, consumer: Uuid) -> CredentialData {
    CredentialData {
        lookup_key: name.into(),
        identifier: utf8_value(name).ok(),
        consumer,
        expires_at_s: None,
        is_referenced: false,
        verification_data: None,
    }
}

/// Returns a value of `WWW-Authenticate`, such as `Basic realm="service"`. Fails if `realm` is not valid in a header.
pub fn challenge(scheme: &str, realm: Option<&str>) -> Result<HeaderValue, String> {
    let text = match realm {
        Some(realm) => format!("{scheme} realm=\"{realm}\""),
        None => scheme.to_owned(),
    };
    utf8_value(text).map_err(|_| "realm cannot be part of a header".to_owned())
}

/// Returns a 401 response. `challenge` is the value of its header `WWW-Authenticate`.
pub fn unauthorized(message: &'static str, challenge: &HeaderValue) -> PluginResponse {
    PluginResponse::Error {
        status: StatusCode::UNAUTHORIZED,
        message: Cow::Borrowed(message),
        headers: vec![(WWW_AUTHENTICATE, challenge.clone())],
    }
}

/// Returns a response with a JSON body, without the request id that error messages have.
pub fn json_response(
    status: StatusCode,
    mut headers: Vec<(HeaderName, HeaderValue)>,
    body: &serde_json::Value,
) -> PluginResponse {
    headers.push((CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8")));
    PluginResponse::Exit { status, headers, body: body.to_string().into() }
}

/// Sets the consumer and the credential of the exchange, and the request headers that identify them to the upstream.
pub fn set_consumer(exchange: &mut Exchange<'_>, credential: &Credential) {
    exchange.set_consumer(Some(&credential.consumer));
    set_identity(exchange, exchange.consumer, credential.reference, credential.identifier.clone());
}

/// As [`set_consumer`], for a credential that is not in the index of credentials. `identifier` is the value of
/// `X-Credential-Identifier`. All identity headers that the client sent are removed.
pub fn set_identity<'a>(
    exchange: &mut Exchange<'a>,
    consumer: Option<&'a Principal>,
    credential: CredentialRef,
    identifier: Option<HeaderValue>,
) {
    exchange.consumer = consumer;
    exchange.credential = Some(credential);
    remove_forged_headers(exchange);
    let headers = &mut exchange.request_edits.headers;
    // An earlier plugin may have continued as the anonymous consumer.
    if headers.bloom_filter() != 0 {
        headers.set_trusted_spelled(&ANONYMOUS, None);
    }
    set_consumer_headers(headers, consumer);
    headers.set_trusted_spelled(&CREDENTIAL_IDENTIFIER, identifier);
}

/// As [`set_identity`], for a user that another system has authenticated.
pub(crate) fn set_external_user<'a>(
    exchange: &mut Exchange<'a>,
    consumer: Option<&'a Principal>,
    user: ExternalUser,
    identifier: Option<HeaderValue>,
) {
    set_identity(exchange, consumer, user.credential(), identifier);
    user.record_in(exchange.counters.users());
    exchange.extensions.insert(user);
}

/// Continues the request as the anonymous consumer, given by id or username. Returns `Step::Fail` if there is no such
/// consumer.
pub fn continue_as_anonymous(exchange: &mut Exchange<'_>, id_or_username: &str) -> Step {
    let Some(consumer) = exchange.directory.find_by_id_or_username(id_or_username) else {
        return Step::Fail(format!("the anonymous consumer {id_or_username} does not exist").into());
    };
    exchange.set_consumer(Some(&consumer));
    exchange.credential = None;
    remove_forged_headers(exchange);
    let headers = &mut exchange.request_edits.headers;
    set_consumer_headers(headers, Some(&consumer));
    headers.set_trusted_spelled(&CREDENTIAL_IDENTIFIER, None);
    headers.set_trusted_spelled(&ANONYMOUS, Some(HeaderValue::from_static("true")));
    Step::Continue
}

/// Sets the headers that identify the consumer to the upstream, or removes them without a consumer. Those of the
/// client must be removed already.
fn set_consumer_headers(headers: &mut HeaderEdits, consumer: Option<&Principal>) {
    let custom_id = consumer.and_then(|consumer| consumer.custom_id_header.clone());
    // Without a custom id, the edit only removes a value that an earlier plugin has set. Skip it if none has.
    let has_custom_id_edit = custom_id.is_some() || headers.bloom_filter() != 0;
    headers.set_trusted_spelled(&CONSUMER_ID, consumer.map(|consumer| consumer.id_header.clone()));
    if has_custom_id_edit {
        headers.set_trusted_spelled(&CONSUMER_CUSTOM_ID, custom_id);
    }
    headers.set_trusted_spelled(&CONSUMER_USERNAME, consumer.and_then(|consumer| consumer.username_header.clone()));
}
