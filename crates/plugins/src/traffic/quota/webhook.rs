//! Sends messages that are signed as the Standard Webhooks specification describes.

use std::time::Duration;

use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue};
use serde::Deserialize;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema, format};
use tidegate_plugin_kit::decode::lenient_base64::STANDARD;

/// Time limit for connecting, and again for the request and its response.
const TIMEOUT: Duration = Duration::from_secs(10);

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
}

pub(super) struct WebhookReceiver {
    url: HttpUrl,
    key: Key,
}

pub(super) fn parse_url(url: &str) -> Result<HttpUrl, String> {
    HttpUrl::parse(url, true)
}

/// Returns the key of a secret. The error does not repeat the secret.
pub(super) fn parse_secret(secret: &str) -> Result<Key, String> {
    let text = secret.trim();
    let key = STANDARD.decode(text.strip_prefix("whsec_").unwrap_or(text).trim_end_matches('=')).ok();
    key.filter(|key| !key.is_empty()).map(|key| Key::new(HMAC_SHA256, &key)).ok_or_else(|| {
        "the secret must be whsec_ and a key in base64, such as the output of 'openssl rand -base64 32'".to_owned()
    })
}

impl WebhookReceiver {
    pub(super) fn new(config: &NotifyConfig) -> Result<Self, String> {
        Ok(Self { url: parse_url(&config.url)?, key: parse_secret(&config.secret)? })
    }

    /// Makes one attempt. The error has neither a secret nor a part of the response, which may repeat one.
    pub(super) fn send(
        &self,
        outbound: &dyn Outbound,
        (id, body): (&str, &str),
        now_s: i64,
    ) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let signature = BASE64_STANDARD.encode(sign(&self.key, format!("{id}.{now_s}.{body}").as_bytes()));
        let mut call = HttpCall::post(self.url.remote.clone(), self.url.target(), body.to_owned());
        call.connect_timeout = TIMEOUT;
        call.timeout = TIMEOUT;
        call.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        call.headers.extend(self.url.authorization.clone().map(|value| (AUTHORIZATION, value)));
        for (name, value) in [
            ("webhook-id", id.to_owned()),
            ("webhook-timestamp", now_s.to_string()),
            ("webhook-signature", format!("v1,{signature}")),
        ] {
            call.headers.extend(HeaderValue::try_from(value).ok().map(|value| (HeaderName::from_static(name), value)));
        }
        let reply = outbound.http(call);
        async move {
            match reply.await.map_err(|error| error.to_string())?.status {
                status if status.is_success() => Ok(()),
                status => Err(format!("the receiver has responded with status {}", status.as_u16())),
            }
        }
    }
}
