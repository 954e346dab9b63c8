//! The redirect to the provider's login, and the browser's return from it (authorization code with PKCE, RFC 7636).
//!
//! The parameter `state` is the encrypted record of the login, and a cookie has a random key of the browser. The nonce and
//! the code verifier derive from both. So a return is valid only in the browser that began it, any node can end it, and
//! the logins of several tabs do not overwrite each other.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, Uri};
use serde::{Deserialize, Serialize};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::values::parameter::{ParameterValue, decode};
use tidegate_core::plugin::{Exchange, Step};
use tidegate_entity::write::random_secret;

use crate::digest::digest_text;
use crate::openid_connect::browser::cookies::{CookieAttributes, sealer};
use crate::openid_connect::browser::login_action::ReturnedBrowser;
use crate::openid_connect::browser::login_keys::LoginKeys;
use crate::openid_connect::config::{EngineConfig, of_client};
use crate::openid_connect::failure::{AuthFailure, AuthResult, error_code};
use crate::openid_connect::provider::endpoints::{ProviderEndpoints, TokenGrant};
use crate::openid_connect::provider::extras::{EndpointExtras, with_query};
use crate::openid_connect::request::{RequestParameters, RequestPart, origin};
use crate::openid_connect::responses::redirect;
use crate::session::seal::Sealer;

/// Purpose for which `state` is encrypted. Another format of its content needs another purpose.
const PURPOSE: &str = "openid-connect state 1";
/// Maximum length in bytes of the request target that `state` keeps. Providers limit the length of their URLs.
const TARGET_LEN_MAX: usize = 1_024;

pub(crate) struct BrowserLogin {
    sealer: Sealer,
    keys: LoginKeys,
    /// Longest time in seconds from the redirect to the return.
    timeout_s: Option<f64>,
    /// By client. An entry that begins with `/` is a path on the request's host.
    redirect_uris: Vec<String>,
    /// Whether the default of the redirect URI is the request's path with its last slash added or removed.
    redirects_beside_path: bool,
    scopes: Vec<String>,
    audience: String,
    max_age: String,
    is_form_post: bool,
    uses_pkce: bool,
    extras: EndpointExtras,
}

/// The content of `state`.
#[derive(Serialize, Deserialize)]
struct LoginState {
    /// Makes the nonce and the verifier of each login differ.
    seed: String,
    /// Derived from the browser's key.
    proof: String,
    /// The slot of that key; `None` if a node of 0.2.0 has begun the login.
    slot: Option<u8>,
    began_s: u64,
    client: usize,
    redirect_uri: String,
    /// Path and query of the request that began the login.
    target: String,
}

/// A return from the provider that belongs to a login of this browser.
pub(crate) struct LoginReturn {
    /// Where the request has its parameters.
    pub(crate) part: RequestPart,
    pub(crate) client: usize,
    /// The code, or the provider's refusal.
    pub(crate) grant: AuthResult<TokenGrant>,
    pub(crate) nonce: String,
    pub(crate) browser_key: String,
    /// The parameter `iss` (RFC 9207); empty if it is repeated or no text.
    pub(crate) issuer: Option<String>,
    /// Path and query of the request that began the login.
    pub(crate) target: String,
}

impl BrowserLogin {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self, String> {
        let is_form_post = config.value("response_mode") == "form_post";
        let mut cookie = CookieAttributes::new(config, "authorization");
        cookie.is_cross_site = is_form_post;
        Ok(Self {
            sealer: sealer(config),
            keys: LoginKeys::new(cookie),
            timeout_s: config.limit_s("authorization_rolling_timeout"),
            redirect_uris: config.texts("redirect_uri"),
            redirects_beside_path: config.flag("redirect_beside_path"),
            scopes: config
                .texts("scopes")
                .iter()
                .flat_map(|scope| scope.split_ascii_whitespace())
                .map(str::to_owned)
                .collect(),
            audience: config.texts("audience").join(" "),
            max_age: config.seconds("max_age").map(|seconds| (seconds as u64).to_string()).unwrap_or_default(),
            is_form_post,
            uses_pkce: config.value("require_proof_key_for_code_exchange") != false,
            extras: EndpointExtras::new(config, None, "authorization_query_args")?,
        })
    }

    pub(crate) fn reads_body(&self) -> bool {
        self.is_form_post
    }

    /// Whether the provider must issue an ID token.
    pub(crate) fn needs_id_token(&self) -> bool {
        self.scopes.iter().any(|scope| scope == "openid")
    }

    /// Returns the URL of the provider's login.
    pub(crate) async fn address(&self, endpoints: &ProviderEndpoints) -> AuthResult<String> {
        let url = endpoints.needed_url(&endpoints.authorization).await?;
        HttpUrl::parse(&url, true)
            .map_err(|reason| AuthFailure::Provider(format!("authorization_endpoint: {reason}")))?;
        endpoints.check_supported("response_modes_supported", if self.is_form_post { "form_post" } else { "query" })?;
        self.scopes.iter().try_for_each(|scope| endpoints.check_supported("scopes_supported", scope))?;
        Ok(url)
    }

    /// Sends the browser to the provider's login at `address`.
    pub(crate) fn begin(&self, exchange: &mut Exchange<'_>, address: &str, client: usize, client_id: &str) -> Step {
        let (key, slot) = self.keys.issue(exchange, self.timeout_s.map(|seconds| seconds.ceil() as u64));
        let request = RequestParameters::of(exchange);
        let seed = random_secret();
        let earlier = self.returned_state(&request).and_then(|(_, text)| self.open(&text));
        let state = LoginState {
            proof: derived("proof", &seed, &key),
            slot: Some(slot),
            began_s: exchange.now_s,
            client,
            redirect_uri: self.redirect_uri(exchange, client, earlier.as_ref()),
            target: earlier.map_or_else(|| kept_target(exchange), |earlier| earlier.target),
            seed,
        };
        let sealed = serde_json::to_vec(&state).ok().and_then(|json| self.sealer.seal(PURPOSE, &json));
        let Some(sealed) = sealed else { return Step::Fail("openid-connect: there is no source of randomness".into()) };
        let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, derived("verifier", &state.seed, &key).as_bytes()));
        let own = [
            ("response_type", "code"),
            ("client_id", client_id),
            ("redirect_uri", &state.redirect_uri),
            ("state", &sealed),
            ("nonce", &derived("nonce", &state.seed, &key)),
            ("code_challenge", if self.uses_pkce { &challenge } else { "" }),
            ("code_challenge_method", if self.uses_pkce { "S256" } else { "" }),
            ("response_mode", if self.is_form_post { "form_post" } else { "" }),
        ];
        let scope = self.scopes.join(" ");
        let defaults = [("scope", scope.as_str()), ("audience", &self.audience), ("max_age", &self.max_age)];
        let arguments = self.extras.of(&request).form(&own, &defaults);
        redirect(&with_query(address, &arguments))
    }

    /// Returns the login that a request ends; `None` unless this browser has begun it in time.
    pub(crate) fn find_return(&self, request: &RequestParameters<'_, '_>) -> Option<LoginReturn> {
        let keys = Some(self.keys.sent(request.exchange)).filter(|keys| !keys.is_empty())?;
        let (part, text) = self.returned_state(request)?;
        let state = self.open(&text).filter(|state| !self.has_expired(state, request.exchange.now_s))?;
        let key = keys.iter().find(|sent| state.proof == derived("proof", &state.seed, sent.key))?.key;
        let verifier = if self.uses_pkce { derived("verifier", &state.seed, key) } else { String::new() };
        let grant = match (request.text(part, "error"), request.text(part, "code")) {
            (None, Some(code)) => Ok(TokenGrant::Code { code, redirect_uri: state.redirect_uri, verifier }),
            (error, _) => {
                let reason = format!("the provider refused the login: {}", error_code(&error.unwrap_or_default()));
                Err(AuthFailure::Invalid(reason.into()))
            }
        };
        let sent = if part == RequestPart::Body { request.in_body("iss") } else { request.in_query("iss") };
        let issuer = (sent != ParameterValue::Missing).then(|| request.text(part, "iss").unwrap_or_default());
        let nonce = derived("nonce", &state.seed, key);
        Some(LoginReturn {
            part,
            client: state.client,
            grant,
            nonce,
            browser_key: key.to_owned(),
            issuer,
            target: state.target,
        })
    }

    /// Whether a request has a `state` of this instance, and the path of the redirect URI in that state. The callbacks
    /// of the service's own logins have another state.
    pub(crate) fn is_callback(&self, request: &RequestParameters<'_, '_>) -> bool {
        let Some(state) = self.returned_state(request).and_then(|(_, text)| self.open(&text)) else { return false };
        let path = request.exchange.request.target.path();
        state.redirect_uri.parse::<Uri>().is_ok_and(|uri| decode(uri.path().as_bytes()) == decode(path))
    }

    /// Returns the return of a browser that has a session already: that of a second tab, or a reload of the redirect URI.
    pub(crate) fn repeated_return(&self, request: &RequestParameters<'_, '_>) -> Option<ReturnedBrowser> {
        let (part, text) = self.returned_state(request)?;
        Some(ReturnedBrowser { part, target: self.open(&text)?.target })
    }

    /// Whether a request that `find_return` does not accept is a return from the provider. A new login would then repeat
    /// without end in a browser that refuses the cookie. An expired return, as from a bookmark, begins a new login.
    /// So does one whose slot has another key: that browser keeps cookies, and another tab has overwritten this one.
    pub(crate) fn is_foreign_return(&self, request: &RequestParameters<'_, '_>) -> bool {
        let Some((_, text)) = self.returned_state(request) else { return false };
        let Some(state) = self.open(&text) else { return true };
        let is_overwritten =
            state.slot.is_some() && self.keys.sent(request.exchange).iter().any(|sent| sent.slot == state.slot);
        !is_overwritten && !self.has_expired(&state, request.exchange.now_s)
    }

    /// Deletes the cookies of a login, and removes them from the request for the upstream.
    pub(crate) fn end(&self, exchange: &mut Exchange<'_>, browser_key: &str) {
        self.keys.delete(exchange, browser_key);
    }

    /// Returns the parameter `state` of a request that also has `code` or `error`.
    fn returned_state(&self, request: &RequestParameters<'_, '_>) -> Option<(RequestPart, String)> {
        let is_posted = self.is_form_post && request.exchange.request.method == Method::POST;
        let part = if is_posted { RequestPart::Body } else { RequestPart::Query };
        request.text(part, "code").or_else(|| request.text(part, "error"))?;
        Some((part, request.text(part, "state").unwrap_or_default())).filter(|(_, state)| !state.is_empty())
    }

    fn open(&self, text: &str) -> Option<LoginState> {
        serde_json::from_slice(&self.sealer.open(PURPOSE, text.as_bytes())?).ok()
    }

    fn has_expired(&self, state: &LoginState, now_s: u64) -> bool {
        self.timeout_s.is_some_and(|timeout_s| now_s.saturating_sub(state.began_s) as f64 > timeout_s)
    }

    /// Returns the address to which the provider sends the browser. The provider accepts only registered ones.
    fn redirect_uri(&self, exchange: &Exchange<'_>, client: usize, earlier: Option<&LoginState>) -> String {
        let own = String::from_utf8_lossy(exchange.request.target.path());
        let path = match of_client(&self.redirect_uris, client) {
            Some(uri) if !uri.starts_with('/') => return uri.clone(),
            Some(path) => path.clone(),
            None if !self.redirects_beside_path || earlier.is_some() => own.into_owned(),
            None if own == "/" => "/cb".to_owned(),
            None => own.strip_suffix('/').map_or_else(|| format!("{own}/"), str::to_owned),
        };
        origin(exchange) + &path
    }
}

/// Returns the request's target, without its query or as `/` if it is too long.
fn kept_target(exchange: &Exchange<'_>) -> String {
    let target = &exchange.request.target;
    let fitting = [target.path_and_query(), target.path()].into_iter().find(|text| text.len() <= TARGET_LEN_MAX);
    String::from_utf8_lossy(fitting.unwrap_or(b"/")).into_owned()
}

fn derived(purpose: &str, seed: &str, browser_key: &str) -> String {
    digest_text([purpose, seed, browser_key])
}
