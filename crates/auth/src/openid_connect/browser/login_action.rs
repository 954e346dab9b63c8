//! What happens with the request that has completed a login: the option `login_action`.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tidegate_core::plugin::values::parameter::form_without;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_entity::Doc;
use tidegate_entity::syntax::path;

use crate::authentication::json_response;
use crate::openid_connect::admissions::Admission;
use crate::openid_connect::config::{AuthMethod, EngineConfig, of_client};
use crate::openid_connect::provider::extras::with_query;
use crate::openid_connect::request::RequestPart;
use crate::openid_connect::responses::{no_store, redirect};

/// The parameters that a provider adds to the redirect URI.
const RETURN_PARAMETERS: [&str; 4] = ["code", "state", "iss", "session_state"];

pub(crate) struct LoginAction {
    kind: ActionKind,
    /// The methods that count as a login.
    methods: Vec<AuthMethod>,
    /// The elements of `login_tokens`.
    tokens: Vec<String>,
    redirect_uris: Vec<String>,
    has_tokens_in_query: bool,
    preserves_query: bool,
    hides_credentials: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ActionKind {
    Upstream,
    Response,
    Redirect,
}

/// How a browser has returned from the provider.
pub(crate) struct ReturnedBrowser {
    pub(crate) part: RequestPart,
    /// Path and query of the request that began the login.
    pub(crate) target: String,
}

impl LoginAction {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self, String> {
        Ok(Self {
            kind: match config.value("login_action").as_str() {
                Some("response") => ActionKind::Response,
                Some("redirect") => ActionKind::Redirect,
                _ => ActionKind::Upstream,
            },
            methods: config.list("login_methods")?,
            tokens: config.texts("login_tokens"),
            redirect_uris: config.texts("login_redirect_uri"),
            has_tokens_in_query: config.value("login_redirect_mode") == "query",
            preserves_query: config.flag("preserve_query_args"),
            hides_credentials: config.flag("hide_credentials"),
        })
    }

    /// Returns the step for a request that `method` has authenticated.
    pub(crate) fn step(
        &self,
        exchange: &mut Exchange<'_>,
        admission: &Admission,
        method: AuthMethod,
        client: usize,
        returned: Option<&ReturnedBrowser>,
    ) -> Step {
        let kind = if self.methods.contains(&method) { self.kind } else { ActionKind::Upstream };
        match (kind, of_client(&self.redirect_uris, client), returned) {
            (ActionKind::Response, ..) => {
                Step::Respond(json_response(StatusCode::OK, vec![no_store()], &self.shown_tokens(admission).into()))
            }
            (ActionKind::Redirect, Some(uri), _) => redirect(&self.configured_address(uri, admission, returned)),
            (ActionKind::Redirect, None, Some(returned)) => redirect(&local_address(&returned.target)),
            (ActionKind::Upstream, _, Some(returned)) => {
                self.restore_request(exchange, returned);
                Step::Continue
            }
            (ActionKind::Redirect | ActionKind::Upstream, _, None) => Step::Continue,
        }
    }

    /// Removes the traces of the provider from the request that goes to the upstream.
    fn restore_request(&self, exchange: &mut Exchange<'_>, returned: &ReturnedBrowser) {
        if returned.part == RequestPart::Body {
            let edits = &mut *exchange.request_edits;
            edits.method = Some(Method::GET);
            edits.body = Some(Bytes::new());
            edits.headers.remove(&CONTENT_TYPE);
        }
        if self.preserves_query {
            exchange.request_edits.query = Some(returned.query());
        } else if self.hides_credentials && returned.part == RequestPart::Query {
            for name in RETURN_PARAMETERS {
                exchange.request_edits.query = Some(form_without(exchange.query(), name));
            }
        }
    }

    fn configured_address(&self, uri: &str, admission: &Admission, returned: Option<&ReturnedBrowser>) -> String {
        let (uri, fragment) = uri.split_once('#').unwrap_or((uri, ""));
        let preserved = returned.filter(|_| self.preserves_query).map(ReturnedBrowser::query);
        let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let tokens = self.shown_tokens(admission).into_iter().map(|(name, value)| (name, text(value)));
        let tokens = form_urlencoded::Serializer::new(String::new()).extend_pairs(tokens).finish();
        let (in_query, in_fragment) = if self.has_tokens_in_query { (&*tokens, "") } else { ("", &*tokens) };
        let address = with_query(&with_query(uri, &preserved.unwrap_or_default()), in_query);
        let fragment: Vec<&str> = [fragment, in_fragment].into_iter().filter(|part| !part.is_empty()).collect();
        if fragment.is_empty() { address } else { format!("{address}#{}", fragment.join("&")) }
    }

    fn shown_tokens(&self, admission: &Admission) -> Doc {
        let tokens = &admission.tokens;
        let expires_in = tokens.expires_s.map(|expires_s| expires_s.saturating_sub(tokens.received_s));
        let all = [
            ("access_token", json!(tokens.access)),
            ("id_token", json!(tokens.id)),
            ("refresh_token", json!(tokens.refresh)),
            ("token_type", json!("Bearer")),
            ("expires_in", json!(expires_in)),
            ("introspection", json!(admission.introspection.as_deref())),
        ];
        let is_named = |name: &str| self.tokens.iter().any(|named| named == name);
        let is_shown = |name: &str| is_named(name) || (name != "introspection" && is_named("tokens"));
        let shown = all.into_iter().filter(|(name, value)| is_shown(name) && !value.is_null());
        shown.map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

impl ReturnedBrowser {
    fn query(&self) -> String {
        self.target.split_once('?').map(|(_, query)| escaped(query)).unwrap_or_default()
    }
}

/// Returns a request target as an address on the same host. Browsers take `//a.test` and `/\a.test` for another host.
fn local_address(target: &str) -> String {
    format!("/{}", escaped(target).trim_start_matches('/'))
}

/// Percent-encodes what a URL cannot have, such as backslashes and control characters.
fn escaped(text: &str) -> String {
    path::escape(text.as_bytes()).replace('\\', "%5C").replace('#', "%23")
}
