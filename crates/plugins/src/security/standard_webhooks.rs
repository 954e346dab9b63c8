//! The plugin `standard-webhooks`: accepts only requests that are signed with a secret, as the Standard Webhooks
//! specification describes.
//!
//! The specification writes a secret as `whsec_` and the key in base64, while Kong uses the text itself as the key. Both
//! keys are accepted. Departures from Kong: a message can have several signatures and an empty body, and its time must
//! not lie in the future.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac::{Context, HMAC_SHA256, Key};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::StatusCode;
use http::header::HeaderName;
use serde::Deserialize;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::lenient_base64::STANDARD;
use tidegate_plugin_kit::decode::request_headers::forward_only_first;
use tidegate_plugin_kit::steps::refuse;

/// The definition of `standard-webhooks`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `standard-webhooks`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "hmac signed signing verify svix replay",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Restriction,
        summary: |_| "webhook signature".to_owned(),
        loophole: |_| None,
        stranger: StrangerFate::refused,
        rules: &[FieldRule::Tolerance("tolerance_second")],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "standard-webhooks",
    priority: 760,
    config: RecordSchema::of(&[
        Field::string("secret_v1").required().referenceable().encrypted(),
        Field::integer("tolerance_second").required().default(Literal::Int(300)).checks(&[Check::GreaterThan(-1)]),
    ]),
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

static ID: HeaderName = HeaderName::from_static("webhook-id");
static SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");
static TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");

/// Maximum length of a request body in bytes. Longer ones get status 413.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

#[derive(Deserialize)]
struct Config {
    secret_v1: String,
    tolerance_second: u64,
}

/// An instance of the plugin.
struct StandardWebhooks {
    /// The key that the secret encodes in base64, if it does, and the text of the secret.
    keys: Vec<Key>,
    /// Maximum difference in seconds between the time of a message and the current time.
    tolerance_s: u64,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let text = config.secret_v1.trim();
    let decoded = STANDARD.decode(text.strip_prefix("whsec_").unwrap_or(text).trim_end_matches('=')).ok();
    let keys = decoded.as_deref().filter(|key| !key.is_empty()).into_iter().chain([config.secret_v1.as_bytes()]);
    let keys = keys.map(|key| Key::new(HMAC_SHA256, key)).collect();
    Ok(Box::new(StandardWebhooks { keys, tolerance_s: config.tolerance_second }))
}

impl Plugin for StandardWebhooks {
    fn may_refuse(&self) -> bool {
        true
    }

    fn phases(&self) -> Phases {
        Phases { request_body_max: MESSAGE_BYTES_MAX, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let Some(body) = &exchange.body else { return refuse(StatusCode::PAYLOAD_TOO_LARGE, "") };
        match self.is_signed(exchange, body) {
            Some(true) => {
                [&ID, &TIMESTAMP].into_iter().for_each(|name| forward_only_first(exchange, name));
                Step::Continue
            }
            Some(false) | None => refuse(StatusCode::BAD_REQUEST, ""),
        }
    }
}

impl StandardWebhooks {
    /// Whether a message is recent and has the right signature. `None`: a header is missing or malformed.
    fn is_signed(&self, exchange: &Exchange<'_>, body: &[u8]) -> Option<bool> {
        let header = |name| exchange.header_values(name).next();
        let id = header(&ID)?.as_bytes();
        let timestamp = header(&TIMESTAMP)?.to_str().ok()?;
        if id.is_empty() || exchange.now_s.abs_diff(timestamp.parse().ok()?) > self.tolerance_s {
            return Some(false);
        }
        // While a secret is being replaced, the sender signs with the old and the new one.
        let listed = exchange.header_values(&SIGNATURE).flat_map(|list| list.as_bytes().split(u8::is_ascii_whitespace));
        let stated: Vec<_> =
            listed.filter_map(|item| BASE64_STANDARD.decode(item.strip_prefix(b"v1,")?).ok()).collect();
        let is_signed_with = |key: &Key| {
            let mut signed = Context::with_key(key);
            for part in [id, b".", timestamp.as_bytes(), b".", body] {
                signed.update(part);
            }
            let expected = signed.sign();
            stated.iter().any(|stated| verify_slices_are_equal(expected.as_ref(), stated).is_ok())
        };
        Some(!stated.is_empty() && self.keys.iter().any(is_signed_with))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{ExchangeFixture, NOW_S, build_validated, describe};

    /// HMAC-SHA256 of the message with the key `a secret`.
    fn signature(message: &str) -> String {
        let key = Key::new(HMAC_SHA256, b"a secret");
        format!("v1,{}", BASE64_STANDARD.encode(aws_lc_rs::hmac::sign(&key, message.as_bytes())))
    }

    fn access(headers: &[(&'static str, &str)], body: &str) -> String {
        let plugin = build_validated("standard-webhooks", json!({"secret_v1": "a secret"})).unwrap();
        let fixture = ExchangeFixture::get("/").with_body("text/plain", body);
        let mut fixture = headers.iter().fold(fixture, |fixture, (name, value)| fixture.with_header(name, value));
        describe(&plugin.access(&mut fixture.exchange()))
    }

    #[test]
    fn hmac_sha256_has_its_published_test_value() {
        let key = Key::new(HMAC_SHA256, b"key");
        let tag = aws_lc_rs::hmac::sign(&key, b"The quick brown fox jumps over the lazy dog");
        assert_eq!(BASE64_STANDARD.encode(tag), "97yD9DBThCSxMpjmqm+xQ+9NWaFJRhdZl0edvC0aPNg=");
    }

    #[test]
    fn only_recent_messages_with_the_right_signature_pass() {
        let check = |at_s: u64, signed: &str, body: &str, expected: &str| {
            let (time, signature) = (at_s.to_string(), signature(&format!("msg-1.{at_s}.{signed}")));
            let headers = [("webhook-id", "msg-1"), ("webhook-timestamp", &*time), ("webhook-signature", &*signature)];
            assert_eq!(access(&headers, body), expected, "{at_s} {signed} {body}");
            for left_out in 0..headers.len() {
                let mut rest = headers.to_vec();
                rest.remove(left_out);
                assert_eq!(access(&rest, body), "400 ");
            }
        };
        check(NOW_S, "payload", "payload", "continue");
        check(NOW_S - 300, "payload", "payload", "continue");
        check(NOW_S - 301, "payload", "payload", "400 ");
        check(NOW_S, "payload", "changed", "400 ");
        check(NOW_S + 300, "payload", "payload", "continue");
        check(NOW_S + 301, "payload", "payload", "400 ");
        check(NOW_S, "", "", "continue");
        check(NOW_S, "payload", "", "400 ");
    }

    proptest::proptest! {
        #[test]
        fn no_other_signature_passes(
            id in "[ -~]{0,9}",
            time in "[0-9+. -]{0,12}",
            signature in "(v1,)?[ -~]{0,50}",
            body in ".*",
        ) {
            let headers = [("webhook-id", &*id), ("webhook-timestamp", &*time), ("webhook-signature", &*signature)];
            assert_eq!(access(&headers, &body), "400 ");
        }
    }
}
