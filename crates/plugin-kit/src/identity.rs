//! Who sent a request: the headers that state it to the upstream, and the tokens that tell the users of one credential
//! apart.

use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue};
use tidegate_core::http1::edits::HeaderEdits;
pub use tidegate_core::http1::header_name::is_alias;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::Exchange;
use uuid::Uuid;

pub static CONSUMER_ID: HeaderName = HeaderName::from_static("x-consumer-id");
pub static CONSUMER_CUSTOM_ID: HeaderName = HeaderName::from_static("x-consumer-custom-id");
pub static CONSUMER_USERNAME: HeaderName = HeaderName::from_static("x-consumer-username");
pub static CONSUMER_GROUPS: HeaderName = HeaderName::from_static("x-consumer-groups");
pub static CREDENTIAL_IDENTIFIER: HeaderName = HeaderName::from_static("x-credential-identifier");
pub static ANONYMOUS: HeaderName = HeaderName::from_static("x-anonymous-consumer");
pub static AUTHENTICATED_GROUPS: HeaderName = HeaderName::from_static("x-authenticated-groups");
pub static AUTHENTICATED_SCOPE: HeaderName = HeaderName::from_static("x-authenticated-scope");
pub static AUTHENTICATED_USER_ID: HeaderName = HeaderName::from_static("x-authenticated-userid");

/// The headers that upstreams trust, because only the gateway sets them. All begin with `x`.
pub static IDENTITY_HEADERS: [&HeaderName; 9] = [
    &CONSUMER_ID,
    &CONSUMER_CUSTOM_ID,
    &CONSUMER_USERNAME,
    &CONSUMER_GROUPS,
    &CREDENTIAL_IDENTIFIER,
    &ANONYMOUS,
    &AUTHENTICATED_GROUPS,
    &AUTHENTICATED_SCOPE,
    &AUTHENTICATED_USER_ID,
];

static CREDENTIAL_NAME: HeaderName = HeaderName::from_static("x-credential-name");
static CREDENTIAL_TAGS: HeaderName = HeaderName::from_static("x-credential-tags");

/// Returns Kong's `IDENTITY_HEADERS`, and those that only tidegate sets.
pub fn identity_headers<'a>() -> impl Iterator<Item = &'a HeaderName> + Clone {
    IDENTITY_HEADERS.into_iter().chain([&CREDENTIAL_NAME, &CREDENTIAL_TAGS])
}

/// The tokens that plugins accepted for a request, in `Exchange::extensions`. Many users can share a credential, each
/// with a token of their own, so `proxy-cache` stores responses by token. A token in `Authorization` need not be listed.
pub struct AcceptedTokens(pub Vec<Box<[u8]>>);

/// The `consumer_id` of a credential that Lua code has set, in `Exchange::extensions`.
pub struct CredentialOwner {
    pub credential: Uuid,
    pub consumer: Option<Uuid>,
}

/// Returns the id of the request's consumer, or else that of the consumer to which its credential belongs.
pub fn consumer_or_owner(exchange: &Exchange<'_>) -> Option<Uuid> {
    exchange.consumer.map(|consumer| consumer.id).or_else(|| {
        let credential = exchange.credential?;
        exchange.extensions.find::<CredentialOwner>().filter(|owner| owner.credential == credential.id)?.consumer
    })
}

/// The request header whose first value is a verified signature, in `Exchange::extensions`. The signature differs with
/// each request and identifies nothing but the credential, so `proxy-cache` ignores it.
pub struct SignedIn(pub &'static HeaderName);

/// States that the received `Authorization` has the token that the plugin `jwt` verified, in `Exchange::extensions`.
pub struct JwtInAuthorization;

/// The token that the plugin `jwt` verified, in `Exchange::extensions`, if it was not in `Authorization`.
pub struct VerifiedJwt(pub Box<[u8]>);

/// Returns the token that the plugin `jwt` verified.
pub fn verified_jwt<'e>(exchange: &'e Exchange<'_>) -> Option<&'e [u8]> {
    match exchange.extensions.find::<JwtInAuthorization>() {
        Some(JwtInAuthorization) => {
            Some(exchange.request.header_map().get(AUTHORIZATION)?.as_bytes().get("Bearer".len()..)?.trim_ascii())
        }
        None => exchange.extensions.find::<VerifiedJwt>().map(|token| &*token.0),
    }
}

/// Adds a token to the `AcceptedTokens` of the exchange.
pub fn accept_token(exchange: &mut Exchange<'_>, token: Box<[u8]>) {
    match exchange.extensions.find_mut::<AcceptedTokens>() {
        Some(tokens) => tokens.0.push(token),
        None => exchange.extensions.insert(AcceptedTokens(vec![token])),
    }
}

/// Removes the identity headers that the client sent, also those with other punctuation. Values that plugins have set
/// remain. Every path on which an authentication plugin lets a request pass must call this function.
pub fn remove_forged_headers(exchange: &mut Exchange<'_>) {
    let received = exchange.request.fields();
    let edits = &mut exchange.request_edits.headers;
    let forged = received.lines().filter(|line| line.begins_with("x") && is_identity_header(line.name));
    for name in forged.filter_map(|line| HeaderName::from_bytes(line.name).ok()) {
        remove_received(edits, &name);
    }
}

fn is_identity_header(received: &[u8]) -> bool {
    identity_headers().any(|name| is_alias(received, name.as_str()))
}

/// Removes the values of a header that the client sent, in all spellings. Values that plugins have set remain.
#[cold]
pub fn remove_received(edits: &mut HeaderEdits, name: &HeaderName) {
    edits.remove_received(name);
}

/// Returns a copy of the headers of a name that plugins have set.
pub(crate) fn lines_of_plugins(edits: &HeaderEdits, name: &HeaderName) -> Vec<(SpelledName, HeaderValue)> {
    let named = edits.spelled_lines().filter(|(other, _)| other.header() == name);
    named.map(|(spelled, value)| (spelled.clone(), value.clone())).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::ExchangeFixture;

    #[test]
    fn values_of_plugins_remain_and_those_of_the_client_do_not() {
        let names =
            ["x-authenticated-groups", "x_authenticated-groups", "x-consumer-id", "x.consumer.id", "x-consumer-ip"];
        let mut fixture =
            names.iter().fold(ExchangeFixture::get("/"), |fixture, name| fixture.with_header(name, "sent"));
        fixture.request_edits.headers.append(&AUTHENTICATED_GROUPS, HeaderValue::from_static("staff"));
        remove_forged_headers(&mut fixture.exchange());
        let headers = fixture.exchange().headers();
        let mut left: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.to_str().unwrap())).collect();
        left.sort_unstable();
        assert_eq!(left, [("x-authenticated-groups", "staff"), ("x-consumer-ip", "sent")]);
    }
}
