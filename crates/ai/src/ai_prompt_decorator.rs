//! The plugin `ai-prompt-decorator`: puts fixed messages before and after those of a chat.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_core::plugin::exchange::body_demand::UndecoratedBody;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::json_object::{JsonObject, elements};
use tidegate_plugin_kit::fields::null_as_default;

use crate::client::body::BodyLimit;
use crate::client::error::{ClientFormat, Refusal};
use crate::client::model_list;
use crate::llm;

/// The definition of `ai-prompt-decorator`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-prompt-decorator`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "instructions context prepend append",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-prompt-decorator",
    priority: 772,
    config: RecordSchema::of(&[Field::record("prompts", &PROMPTS), llm::MAX_REQUEST_BODY_SIZE, llm::LLM_FORMAT]),
    rules: &[DocumentRule::AtLeastOneOf(&["config.prompts.prepend", "config.prompts.append"])],
    ..PluginDeclaration::EMPTY
};

static PROMPTS: RecordSchema = RecordSchema::of(&[
    Field::array("prepend", &Field::record("", &PROMPT)).checks(&[Check::LenMax(15)]),
    Field::array("append", &Field::record("", &PROMPT)).checks(&[Check::LenMax(15)]),
]);

static PROMPT: RecordSchema = RecordSchema::of(&[
    Field::string("role").required().default(Literal::Str("system")).checks(&[Check::OneOf(&[
        "system",
        "assistant",
        "user",
    ])]),
    Field::string("content").required().checks(&[Check::LenMax(500)]),
]);

#[derive(Deserialize)]
struct Decorator {
    prompts: Prompts,
    max_request_body_size: BodyLimit,
    #[serde(default, deserialize_with = "null_as_default")]
    llm_format: ClientFormat,
}

#[derive(Deserialize)]
struct Prompts {
    #[serde(default, deserialize_with = "null_as_default")]
    prepend: Vec<Prompt>,
    #[serde(default, deserialize_with = "null_as_default")]
    append: Vec<Prompt>,
}

#[derive(Deserialize)]
struct Prompt {
    role: String,
    content: String,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(Decorator::deserialize(build.config).map_err(|error| error.to_string())?))
}

impl Plugin for Decorator {
    fn may_refuse(&self) -> bool {
        true
    }

    fn phases(&self) -> Phases {
        Phases { request_body_max: self.max_request_body_size.0, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if model_list::is_requested(exchange) {
            return Step::Continue;
        }
        let format = self.llm_format.or_detected(exchange);
        let decorated = self.max_request_body_size.object(exchange).and_then(|body| {
            let decorated = self.decorate(body, format);
            if exchange.extensions.find::<UndecoratedBody>().is_none() {
                exchange.extensions.insert(UndecoratedBody(self.max_request_body_size.text(exchange)?));
            }
            decorated.ok_or_else(|| Refusal::bad_request("this LLM route only supports llm/chat type requests"))
        });
        decorated.map_or_else(
            |refusal| refusal.respond(format),
            |body| {
                exchange.request_edits.body = Some(body);
                Step::Continue
            },
        )
    }
}

impl Decorator {
    /// Returns `None` if the body is no chat.
    fn decorate(&self, mut body: JsonObject, format: ClientFormat) -> Option<Bytes> {
        let message = |Prompt { role, content }: &Prompt| match format {
            ClientFormat::OpenAi | ClientFormat::Anthropic => json!({"role": role, "content": content}),
            ClientFormat::Bedrock => json!({"role": role, "content": [{"text": content}]}),
            ClientFormat::Gemini => json!({"role": role.replace("assistant", "model"), "parts": [{"text": content}]}),
        };
        // Only OpenAI has system messages among the others.
        let is_message = |prompt: &Prompt| format == ClientFormat::OpenAi || prompt.role != "system";
        // Of several conversations, the provider might read one that was not decorated.
        let mut names = ["messages", "contents", "input"].into_iter().filter(|name| body.has(name));
        let name = names.next().filter(|_| names.next().is_none())?;
        let own = match body.text("input").filter(|_| name == "input") {
            Some(text) => vec![json!({"role": "user", "content": text}).to_string().into()],
            None => elements(body.raw(name)?).filter(|all| all.iter().all(|it| it.starts_with(b"{")))?,
        };
        body.set_raw(name, self.surround(own, &|prompt| is_message(prompt).then(|| message(prompt))));
        if self.prompts.prepend.iter().chain(&self.prompts.append).all(is_message) {
            return Some(body.encode());
        }
        let part = |text: &str| {
            if format == ClientFormat::Anthropic {
                json!({"type": "text", "text": text})
            } else {
                json!({"text": text})
            }
        };
        let instruction = body.remove("system_instruction").or(body.remove("systemInstruction"));
        let own = match (body.text("system"), instruction) {
            (Some(text), _) => Vec::from_iter((!text.is_empty()).then(|| part(&text).to_string().into())),
            (None, Some(instruction)) => elements(JsonObject::parse(&instruction)?.raw("parts")?)?,
            (None, None) => body.raw("system").map_or(Some(Vec::new()), elements)?,
        };
        let parts = self.surround(own, &|prompt| (!is_message(prompt)).then(|| part(&prompt.content)));
        match format {
            ClientFormat::Gemini => {
                body.set_raw("systemInstruction", [b"{\"parts\":", &parts[..], b"}"].concat().into())
            }
            _ => body.set_raw("system", parts),
        }
        Some(body.encode())
    }

    /// Returns a list with these elements between those that `element` makes of the prompts.
    fn surround(&self, own: Vec<Bytes>, element: &dyn Fn(&Prompt) -> Option<Value>) -> Bytes {
        let texts =
            |prompts: &[Prompt]| prompts.iter().filter_map(element).map(|it| Bytes::from(it.to_string())).collect();
        let all: [Vec<Bytes>; 3] = [texts(&self.prompts.prepend), own, texts(&self.prompts.append)];
        [b"[", &all.concat().join(&b',')[..], b"]"].concat().into()
    }
}
