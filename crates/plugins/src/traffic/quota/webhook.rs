//! Sends messages that are signed as the Standard Webhooks specification describes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Deserialize;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::Doc;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema, format};
use tidegate_entity::kind::plugin_declaration::ConfigReview;
use tidegate_entity::secrets::Secrets;
use tidegate_plugin_kit::decode::lenient_base64::STANDARD;

/// Time limit for connecting, and again for the request and its response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Longest pause that `Retry-After` can request.
const PAUSE_MAX: Duration = Duration::from_secs(86_400);
/// A pause is a problem while more than this many seconds of it remain.
const LONG_PAUSE_S: i64 = 60;
/// The end of the pause after status 410.
const NEVER: i64 = i64::MAX;
/// The least length of a key in bytes that the specification allows. Earlier releases accept shorter ones, so they work.
const KEY_LEN_MIN: usize = 24;
const SHORT_KEY: &str =
    "quota: notify.secret has fewer than 24 bytes, so webhooks can be forged: use 'openssl rand -base64 32'";

pub(super) static NOTIFY: RecordSchema = RecordSchema::of(&[
    Field::string("url")
        .required()
        .checks(&[
            Check::Format(&format::URL),
            Check::Custom(|url| parse_url(url.as_str().unwrap_or_default()).map(drop)),
        ])
        .referenceable()
        .encrypted(),
    Field::string("secret")
        .required()
        .checks(&[Check::Custom(|secret| parse_secret(secret.as_str().unwrap_or_default()).map(drop))])
        .referenceable()
        .encrypted(),
    Field::set("at", &Field::integer("").checks(&[Check::Between(1, 1_000)]))
        .required()
        .default(Literal::Ints(&[80, 100]))
        .checks(&[Check::LenMin(1), Check::LenMax(16)]),
]);

/// The option `notify`.
#[derive(Deserialize)]
pub(super) struct NotifyConfig {
    url: String,
    secret: String,
    pub at: Vec<u16>,
    /// Set by `with_unusable_receiver`.
    failure: Option<String>,
}

/// A write of the plugin builds a new receiver, which ends a pause.
pub(super) struct WebhookReceiver {
    /// The error says why the config has none.
    endpoint: Result<(HttpUrl, Key), String>,
    /// The Unix time in seconds before which the receiver takes no attempt.
    paused_until_s: Arc<AtomicI64>,
}

/// Warns of a short secret, and of references to the environment that have no valid value on this node.
#[derive(Debug)]
pub struct NotifyReview(pub Arc<Secrets>);

/// Returns the config with which an instance runs if its references cannot be resolved, all of which are in `notify`.
pub(crate) fn with_unusable_receiver(config: &Doc, reason: &str) -> Option<Doc> {
    let mut config = config.clone();
    config.get_mut("notify")?.as_object_mut()?.insert("failure".to_owned(), reason.into());
    Some(config)
}

pub(super) fn parse_url(url: &str) -> Result<HttpUrl, String> {
    HttpUrl::parse(url, true)
}

/// Returns the key of a secret. The error does not repeat the secret.
pub(super) fn parse_secret(secret: &str) -> Result<Vec<u8>, String> {
    let text = secret.trim();
    let key = STANDARD.decode(text.strip_prefix("whsec_").unwrap_or(text).trim_end_matches('=')).ok();
    key.filter(|key| !key.is_empty()).ok_or_else(|| {
        "the secret must be whsec_ and a key in base64, such as the output of 'openssl rand -base64 32'".to_owned()
    })
}

impl ConfigReview for NotifyReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        if plugin != "quota" {
            return Vec::new();
        }
        let text = |field| value_at(config, field).as_str().unwrap_or_default();
        let unusable = |field, is_valid: fn(&str) -> bool| {
            let is_unusable = text(field).starts_with("{vault://env/")
                && !self.0.resolve(text(field)).is_ok_and(|value| is_valid(&value));
            is_unusable.then(|| {
                format!("quota: the reference in {field} has no valid value on this node, which will send no webhooks")
            })
        };
        let url = unusable("notify.url", |url| parse_url(url).is_ok());
        let secret = unusable("notify.secret", |secret| parse_secret(secret).is_ok());
        let is_short = parse_secret(text("notify.secret")).is_ok_and(|key| key.len() < KEY_LEN_MIN);
        [url, secret, is_short.then(|| SHORT_KEY.to_owned())].into_iter().flatten().collect()
    }
}

impl WebhookReceiver {
    pub(super) fn new(config: &NotifyConfig) -> Self {
        let endpoint = config.failure.clone().map_or_else(|| Self::endpoint(config), Err);
        Self { endpoint, paused_until_s: Arc::default() }
    }

    fn endpoint(config: &NotifyConfig) -> Result<(HttpUrl, Key), String> {
        let url = parse_url(&config.url).map_err(|_| "notify.url is not a valid URL")?;
        let key = parse_secret(&config.secret)?;
        if key.len() < KEY_LEN_MIN {
            tracing::warn!("{SHORT_KEY}");
        }
        Ok((url, Key::new(HMAC_SHA256, &key)))
    }

    /// Whether an attempt may begin.
    pub(super) fn is_ready(&self, now_s: i64) -> bool {
        self.endpoint.is_ok() && self.paused_until_s.load(Ordering::Relaxed) <= now_s
    }

    /// Returns why no attempt will begin for long.
    pub(super) fn problem(&self, now_s: i64) -> Option<&str> {
        match (&self.endpoint, self.paused_until_s.load(Ordering::Relaxed)) {
            (Err(reason), _) => Some(reason),
            (Ok(_), NEVER) => Some("the receiver has responded with status 410; repair it, and write the plugin again"),
            (Ok(_), until_s) => (until_s > now_s + LONG_PAUSE_S)
                .then_some("the receiver has requested a pause with Retry-After; write the plugin again to end it"),
        }
    }

    /// Makes one attempt; `None` without a valid endpoint. The error has neither a secret nor a part of the response,
    /// which may repeat one.
    pub(super) fn send(
        &self,
        outbound: &dyn Outbound,
        (id, body): (&str, &str),
        now_s: i64,
    ) -> Option<impl Future<Output = Result<(), String>> + Send + use<>> {
        let (url, key) = self.endpoint.as_ref().ok()?;
        let signature = BASE64_STANDARD.encode(sign(key, format!("{id}.{now_s}.{body}").as_bytes()));
        let mut call = HttpCall::post(url.remote.clone(), url.target(), body.to_owned());
        call.connect_timeout = TIMEOUT;
        call.timeout = TIMEOUT;
        call.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        call.headers.extend(url.authorization.clone().map(|value| (AUTHORIZATION, value)));
        for (name, value) in [
            ("webhook-id", id.to_owned()),
            ("webhook-timestamp", now_s.to_string()),
            ("webhook-signature", format!("v1,{signature}")),
        ] {
            call.headers.extend(utf8_value(value).ok().map(|value| (HeaderName::from_static(name), value)));
        }
        let reply = outbound.http(call);
        let began = Instant::now();
        let paused_until_s = Arc::clone(&self.paused_until_s);
        Some(async move {
            let reply = reply.await.map_err(|error| error.to_string())?;
            if reply.status.is_success() {
                return Ok(());
            }

            let now = Duration::from_secs(now_s.unsigned_abs()) + began.elapsed();
            let pause = reply.retry_after(UNIX_EPOCH + now).min(PAUSE_MAX);
            if reply.status == StatusCode::GONE {
                paused_until_s.store(NEVER, Ordering::Relaxed);
            } else if !pause.is_zero() {
                // Both `now_s` and the sum are rounded down.
                paused_until_s.fetch_max((now + pause).as_secs().cast_signed() + 2, Ordering::Relaxed);
            }
            Err(format!("the receiver has responded with status {}", reply.status.as_u16()))
        })
    }
}
