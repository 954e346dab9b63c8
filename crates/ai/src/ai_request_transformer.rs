//! The plugin `ai-request-transformer`: replaces the body of a request by what a language model makes of it.

use std::sync::Arc;

use http::header::CONTENT_ENCODING;
use serde::Deserialize;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::fields::{flag, host, port};

use crate::call::ask::Rewriter;
use crate::call::body_text::BodyText;
use crate::client::body::BodyLimit;
use crate::client::error::{ClientFormat, Refusal};
use crate::llm;
use crate::reach::REACH;

/// The definition of `ai-request-transformer`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-request-transformer`.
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
    name: "ai-request-transformer",
    priority: 777,
    config: RecordSchema::of(&[
        Field::string("prompt").required(),
        Field::string("transformation_extract_pattern"),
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
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

struct RequestRewriting {
    rewriter: Arc<Rewriter>,
    limit: BodyLimit,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let limit = BodyLimit::deserialize(build.config.get("max_request_body_size").unwrap_or_default());
    let rewriter = Rewriter::new(&build, "ai.ai-request-transformer")?;
    let limit = limit.map_err(|error| error.to_string())?;
    Ok(Box::new(RequestRewriting { rewriter, limit }))
}

impl Plugin for RequestRewriting {
    fn calls_models(&self) -> bool {
        true
    }

    fn may_refuse(&self) -> bool {
        true
    }

    fn phases(&self) -> Phases {
        Phases { request_body_max: self.limit.0, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let format = ClientFormat::OpenAi.or_detected(exchange);
        let body = match self.limit.text(exchange) {
            Ok(body) if body.is_empty() => return Step::Continue,
            Ok(body) => body,
            Err(refusal) => return refusal.respond(format),
        };
        let coding = ContentCoding::of(exchange.header_values(&CONTENT_ENCODING));
        let text = match BodyText::measure(body, coding, self.limit.0) {
            Ok(text) => text,
            Err(fault) => return Refusal::bad_request(format!("the request body {fault}")).respond(format),
        };
        self.rewriter.rewrite(text, exchange, move |exchange, answer| match answer {
            Ok(answer) => {
                exchange.request_edits.headers.remove(&CONTENT_ENCODING);
                exchange.request_edits.body = Some(answer.into());
                Step::Continue
            }
            Err(refusal) => refusal.respond_to_call(format, exchange),
        })
    }
}
