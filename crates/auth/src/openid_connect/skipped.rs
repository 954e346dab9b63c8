//! The turn of an instance whose condition is false. It answers its callback and its logout, and hides its credentials.
//!
//! Hiding is on by default, and the service may have sessions and tokens of its own under the same names. So only what
//! the instance recognizes without a server is hidden, and no body is changed.

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::plugin::{Exchange, Step};

use crate::openid_connect::access::{self, is_exempt, log_out, open_session};
use crate::openid_connect::engine::OpenidEngine;
use crate::openid_connect::request::RequestParameters;
use crate::openid_connect::tokens::UnverifiedToken;

pub(crate) fn run(engine: &Arc<OpenidEngine>, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
    if !is_exempt(engine, exchange)
        && let Some(step) = answer(engine, exchange)
    {
        return step;
    }

    if let Some(sessions) = &engine.sessions
        && engine.hides_session
        && sessions.open(exchange).is_some()
    {
        sessions.hide(exchange);
    }
    if engine.hides_tokens && !has_later_login {
        // `Authorization` may have the token that an earlier login has accepted, and forwards.
        let spares_authorization = exchange.credential.is_some();
        for place in engine.search.own_places(&RequestParameters::of(exchange), |token| names_provider(engine, token)) {
            if !(spares_authorization && place.is_authorization()) {
                place.hide(exchange);
            }
        }
    }
    Step::Continue
}

/// Whether a token is a JWT that names the provider as its issuer.
fn names_provider(engine: &OpenidEngine, token: &[u8]) -> bool {
    let Some(token) = str::from_utf8(token).ok().and_then(UnverifiedToken::parse) else { return false };
    token.claims.get("iss").and_then(Value::as_str).is_some_and(|issuer| engine.endpoints().issuers.is_named_by(issuer))
}

/// Returns the step for a callback or a logout. Only the callback identifies the client, so no parameter makes the
/// instance accept a credential on another path.
fn answer(engine: &Arc<OpenidEngine>, exchange: &mut Exchange<'_>) -> Option<Step> {
    let request = RequestParameters::of(exchange);
    if engine.login.as_ref().is_some_and(|login| login.is_callback(&request)) {
        return Some(access::run(engine, exchange));
    }
    if !engine.logout.is_requested(&request) {
        return None;
    }

    // Without a session of this instance, the logout is that of the service.
    let (sessions, session, client) = open_session(engine, exchange)?;
    let context = engine.endpoints().context(&request, client, true);
    Some(log_out(engine, exchange, sessions, session, context))
}
