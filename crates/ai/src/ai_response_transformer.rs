//! The plugin `ai-response-transformer`: replaces the body of a response by what a language model makes of it.
//!
//! Departure from Kong: the proxy sends the request to the service, with its balancer and retries.

use std::sync::Arc;

use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, ETAG};
use http::{HeaderValue, StatusCode};
use serde::Deserialize;
use serde_json::{Map, Value};
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::http1::spelling::GivenSpelling;
use tidegate_core::plugin::exchange::response_control::{
    BUFFERED_RESPONSE_BYTES_MAX, BufferedResponse, ResponseBuffering, ResponseInPhase,
};
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, PluginResponse, Step};
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::decode::header_config::{final_status, header_value, spelled_changeable_header};
use tidegate_plugin_kit::decode::tree_memory::reserve_tree;
use tidegate_plugin_kit::fields::{flag, host, port};

use crate::call::ask::Rewriter;
use crate::call::body_text::BodyText;
use crate::call::proxy::ReadAnswer;
use crate::client::error::{ClientFormat, Refusal};
use crate::llm;
use crate::reach::REACH;

static ACCEPT_ENCODING: StaticHeaderName = header_name!("accept-encoding");

/// The definition of `ai-response-transformer`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-response-transformer`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "rewrite translate redact summarize",
    main_fields: &["prompt", "llm"],
    reach: REACH,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-response-transformer",
    priority: 768,
    config: RecordSchema::of(&[
        Field::string("prompt").required(),
        Field::string("transformation_extract_pattern"),
        flag("parse_llm_response_json_instructions", false).required(),
        Field::integer("http_timeout").required().default(Literal::Int(60_000)),
        flag("https_verify", true).required(),
        llm::MAX_REQUEST_BODY_SIZE,
        host("http_proxy_host"),
        port("http_proxy_port"),
        host("https_proxy_host"),
        port("https_proxy_port"),
        Field::record("llm", &llm::RECORD).required(),
    ]),
    rules: llm::TRANSFORMER_RULES,
    ..PluginDeclaration::EMPTY
};

struct ResponseRewriting {
    rewriter: Arc<Rewriter>,
    /// Whether the answer is an `Instructions`.
    has_instructions: bool,
}

/// The response that a model asks for.
#[derive(Deserialize)]
struct Instructions {
    status: Option<u16>,
    headers: Option<Map<String, Value>>,
    body: Option<Value>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let has_instructions = build.config.get("parse_llm_response_json_instructions").is_some_and(|flag| flag == true);
    Ok(Box::new(ResponseRewriting { rewriter: Rewriter::new(&build, "ai.ai-response-transformer")?, has_instructions }))
}

impl Plugin for ResponseRewriting {
    fn calls_models(&self) -> bool {
        true
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        exchange.request_edits.headers.set_spelled(&ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        exchange.extensions.insert(ResponseBuffering::ForResponsePhase);
        Step::Continue
    }

    fn response(&self, exchange: &mut Exchange<'_>) -> Step {
        let format = ClientFormat::OpenAi.or_detected(exchange);
        let has_instructions = self.has_instructions;
        let of_model = exchange.extensions.remove::<ReadAnswer>().map(|answer| answer.0);
        let body = of_model.or(exchange.extensions.find::<BufferedResponse>().map(|response| response.body.clone()));
        let (Some(body), Some(ResponseInPhase(head))) =
            (body.filter(|body| !body.is_empty()), exchange.extensions.find_mut())
        else {
            return Step::Continue;
        };
        let status = head.status;
        let coding = ContentCoding::of(head.headers.get_all(CONTENT_ENCODING).iter());
        for name in [CONTENT_ENCODING, CONTENT_LENGTH, ETAG] {
            head.headers.remove(name);
        }
        let text = match BodyText::measure(body, coding, BUFFERED_RESPONSE_BYTES_MAX) {
            Ok(text) => text,
            Err(fault) => {
                let message = format!("the response of the service {fault}");
                return Refusal::new(StatusCode::BAD_GATEWAY, message).respond(format);
            }
        };
        self.rewriter.rewrite(text, exchange, move |exchange, answer| {
            let response = answer.and_then(|answer| match has_instructions {
                false => Ok(PluginResponse::Exit { status, headers: Vec::new(), body: answer.into() }),
                true => follow(&answer, status, &mut exchange.extensions.spelling).map_err(|reason| {
                    let message = format!("failed to parse JSON response instructions from AI backend: {reason}");
                    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, message)
                }),
            });
            response.map_or_else(|refusal| refusal.respond_to_call(format, exchange), Step::Respond)
        })
    }
}

/// Returns the response that an answer describes. `status`: that of the service. `spelling` receives the names of its
/// headers.
fn follow(answer: &str, status: StatusCode, spelling: &mut GivenSpelling) -> Result<PluginResponse, String> {
    let _memory = reserve_tree(answer.as_bytes()).map_err(|shortage| shortage.to_string())?;
    let instructions: Instructions =
        serde_json::from_str(&with_escaped_controls(answer)).map_err(|error| error.to_string())?;
    let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut headers = Vec::new();
    for (name, value) in instructions.headers.unwrap_or_default() {
        let value = header_value(&text(value))?;
        if let Some(name) = spelled_changeable_header(&name)? {
            spelling.add(&name);
            headers.push((name.header().clone(), value));
        }
    }
    let status = instructions.status.map_or(Ok(status), final_status)?;
    Ok(PluginResponse::Exit { status, headers, body: instructions.body.map_or_else(|| answer.to_owned(), text).into() })
}

/// Escapes the control characters inside the strings of a JSON text. Models often write a line break there as it is.
fn with_escaped_controls(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    let mut is_in_string = false;
    let mut follows_backslash = false;
    for character in json.chars() {
        if is_in_string && !follows_backslash && character < ' ' {
            escaped.push_str(&format!("\\u{:04x}", u32::from(character)));
        } else {
            escaped.push(character);
        }
        is_in_string ^= character == '"' && !follows_backslash;
        follows_backslash = character == '\\' && !follows_backslash;
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_may_have_line_breaks_in_their_strings() {
        let answer = "{\n\t\"status\": 209, \"headers\": {\"x-a\": \"\\\\\"},\n\"body\": \"<a b=\\\"c>\r\n\t</a>\"\n}";
        let Ok(PluginResponse::Exit { status, headers, body }) =
            follow(answer, StatusCode::OK, &mut GivenSpelling::default())
        else {
            panic!("the instructions were refused");
        };
        assert_eq!(status.as_u16(), 209);
        assert_eq!(headers[0].1, "\\");
        assert_eq!(body, "<a b=\"c>\r\n\t</a>");
    }

    #[test]
    fn a_line_break_in_a_header_is_refused() {
        assert!(
            follow("{\"headers\": {\"x-a\": \"b\r\nx-c: d\"}}", StatusCode::OK, &mut GivenSpelling::default()).is_err()
        );
    }
}
