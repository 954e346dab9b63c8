//! The plugin `request-size-limiting`: rejects requests whose body is too long.
//!
//! Departure from Kong: a body without `Content-Length` is measured while it is forwarded, not before. If it becomes
//! too long, the request to the upstream is aborted and the client receives the same response.

use http::StatusCode;
use http::header::{CONTENT_LENGTH, EXPECT, HeaderMap, TRANSFER_ENCODING};
use serde::Deserialize;
use tidegate_core::http1::parse_decimal;
use tidegate_core::plugin::exchange::request_edits::BODY_LIMIT_EXCEEDED;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::flag;
use tidegate_plugin_kit::steps::refuse;

/// The definition of `request-size-limiting`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `request-size-limiting`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "uploads payload maximum length firewall waf",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |config| {
            format!("bodies up to {} {}", config["allowed_payload_size"], config.text("size_unit").unwrap_or_default())
        },
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Custom(&["allowed_payload_size", "size_unit"], larger_bodies),
            FieldRule::Check("require_content_length"),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "request-size-limiting",
    priority: 951,
    config: RecordSchema::of(&[
        Field::integer("allowed_payload_size").default(Literal::Int(128)),
        Field::string("size_unit").required().default(Literal::Str("megabytes")).checks(&[Check::OneOf(&[
            "megabytes",
            "kilobytes",
            "bytes",
        ])]),
        flag("require_content_length", false).required(),
    ]),
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    allowed_payload_size: Option<i64>,
    size_unit: String,
    require_content_length: bool,
}

/// An instance of the plugin.
struct RequestSizeLimiting {
    bytes_max: u64,
    require_content_length: bool,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let bytes_max = config.bytes_max()?;
    Ok(Box::new(RequestSizeLimiting { bytes_max, require_content_length: config.require_content_length }))
}

impl Config {
    fn bytes_max(&self) -> Result<u64, String> {
        let size = self.allowed_payload_size.ok_or("allowed_payload_size is not set")?;
        let unit_bytes = match self.size_unit.as_str() {
            "bytes" => 1,
            "kilobytes" => 1 << 10,
            "megabytes" => 1 << 20,
            other => return Err(format!("unknown unit {other}")),
        };
        Ok(u64::try_from(size).unwrap_or(0).saturating_mul(unit_bytes))
    }
}

fn larger_bodies(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let field = if old["size_unit"] == new["size_unit"] { "allowed_payload_size" } else { "size_unit" };
    let sizes = [old, new].map(|config| config.read::<Config>()?.bytes_max().ok());
    let [Some(old), Some(new)] = sizes else { return Some(Weakening::undecided(field)) };
    (new > old).then(|| Weakening::certain(field, format!("the size of bodies rises from {old} to {new} bytes")))
}

impl Plugin for RequestSizeLimiting {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let headers = exchange.request.header_map();
        match headers.get(CONTENT_LENGTH).and_then(|length| parse_decimal(length.as_bytes())) {
            Some(length) if length > self.bytes_max => refuse(status_of_excess(headers), BODY_LIMIT_EXCEEDED),
            Some(_) => Step::Continue,
            None if self.require_content_length && !headers.contains_key(TRANSFER_ENCODING) => {
                refuse(StatusCode::LENGTH_REQUIRED, "A valid Content-Length header is required")
            }
            // A later plugin, such as `aws-lambda`, may send a body that was already read.
            None if exchange.body.as_ref().is_some_and(|body| body.len() as u64 > self.bytes_max) => {
                refuse(status_of_excess(headers), BODY_LIMIT_EXCEEDED)
            }
            None => {
                let of_earlier = exchange.request_edits.body_bytes_max.unwrap_or(u64::MAX);
                exchange.request_edits.body_bytes_max = Some(self.bytes_max.min(of_earlier));
                Step::Continue
            }
        }
    }
}

/// Returns the status for a body that is too long: 417 if the client waits for permission to send it, otherwise 413.
fn status_of_excess(headers: &HeaderMap) -> StatusCode {
    let expects_continue = |expect: &http::HeaderValue| expect.as_bytes().eq_ignore_ascii_case(b"100-continue");
    match headers.get(EXPECT).is_some_and(expects_continue) {
        true => StatusCode::EXPECTATION_FAILED,
        false => StatusCode::PAYLOAD_TOO_LARGE,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use crate::testing::{ExchangeFixture, build_validated, describe};

    /// Returns the result of `access`, and the limit for a body of unknown length.
    fn access(config: Value, headers: &[(&'static str, &str)]) -> (String, Option<u64>) {
        let plugin = build_validated("request-size-limiting", config).unwrap();
        let fixture = ExchangeFixture::get("/");
        let mut fixture = headers.iter().fold(fixture, |fixture, (name, value)| fixture.with_header(name, value));
        let step = describe(&plugin.access(&mut fixture.exchange()));
        (step, fixture.request_edits.body_bytes_max)
    }

    #[test]
    fn a_longer_body_than_allowed_is_rejected() {
        let check = |config: Value, length: u64, expected: &str| {
            let (step, _) = access(config.clone(), &[("content-length", &length.to_string())]);
            assert_eq!(step, expected, "{config} {length}");
        };
        let too_large = "413 Request size limit exceeded";
        check(json!({}), 128 << 20, "continue");
        check(json!({}), (128 << 20) + 1, too_large);
        check(json!({"allowed_payload_size": 2, "size_unit": "kilobytes"}), 2_048, "continue");
        check(json!({"allowed_payload_size": 2, "size_unit": "kilobytes"}), 2_049, too_large);
        check(json!({"allowed_payload_size": 2, "size_unit": "bytes"}), 3, too_large);
        check(json!({"allowed_payload_size": -1, "size_unit": "bytes"}), 1, too_large);
    }

    #[test]
    fn a_client_that_waits_for_permission_gets_417() {
        let headers = [("content-length", "3"), ("expect", "100-Continue")];
        let (step, _) = access(json!({"allowed_payload_size": 2, "size_unit": "bytes"}), &headers);
        assert_eq!(step, "417 Request size limit exceeded");
    }

    #[test]
    fn a_body_of_unknown_length_is_limited_while_it_arrives() {
        let bytes =
            |require: bool| json!({"allowed_payload_size": 2, "size_unit": "bytes", "require_content_length": require});
        let chunked = [("transfer-encoding", "chunked")];
        assert_eq!(access(bytes(false), &[]), ("continue".to_owned(), Some(2)));
        assert_eq!(access(bytes(false), &chunked), ("continue".to_owned(), Some(2)));
        assert_eq!(access(bytes(true), &chunked), ("continue".to_owned(), Some(2)));
        assert_eq!(access(bytes(true), &[]), ("411 A valid Content-Length header is required".to_owned(), None));
    }
}
