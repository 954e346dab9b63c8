//! The plugin `ai-prompt-template`: replaces a request that names a template by that template, with the values of the
//! request in it.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Field, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::json_object::JsonObject;
use tidegate_plugin_kit::fields::flag;

use crate::client::body::BodyLimit;
use crate::client::error::{ClientFormat, Refusal};
use crate::client::model_list;
use crate::llm;

/// The definition of `ai-prompt-template`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-prompt-template`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "prompts variables placeholders",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-prompt-template",
    priority: 773,
    config: RecordSchema::of(&[
        Field::array("templates", &Field::record("", &TEMPLATE)).required(),
        flag("allow_untemplated_requests", true).required(),
        flag("log_original_request", false).required(),
        llm::MAX_REQUEST_BODY_SIZE,
    ]),
    ..PluginDeclaration::EMPTY
};

static TEMPLATE: RecordSchema =
    RecordSchema::of(&[Field::string("name").required(), Field::string("template").required()]);

/// The members of a request that remain unless the template has them. Libraries send the first two with every request.
const KEPT: [&str; 3] = ["model", "stream", "stream_options"];

#[derive(Deserialize)]
struct Templates {
    templates: Vec<Template>,
    allow_untemplated_requests: bool,
    log_original_request: bool,
    max_request_body_size: BodyLimit,
}

#[derive(Deserialize)]
struct Template {
    name: String,
    template: String,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(Templates::deserialize(build.config).map_err(|error| error.to_string())?))
}

impl Plugin for Templates {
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
        if let Ok(text) = self.max_request_body_size.text(exchange)
            && self.log_original_request
            && exchange.is_logged
        {
            exchange
                .log_members
                .insert("ai.payload.original_request".to_owned(), String::from_utf8_lossy(&text).into());
        }
        match self.max_request_body_size.object(exchange).and_then(|body| self.apply(&body)) {
            Ok(None) => Step::Continue,
            Ok(body) => {
                exchange.request_edits.body = body;
                Step::Continue
            }
            Err(refusal) => refusal.respond(ClientFormat::OpenAi.or_detected(exchange)),
        }
    }
}

impl Templates {
    /// Returns the new body; `None` if the request names no template. The errors are Kong's.
    fn apply(&self, body: &JsonObject) -> Result<Option<Bytes>, Refusal> {
        let reference = match (body.has("messages"), body.has("prompt")) {
            (true, true) => {
                return Err(Refusal::bad_request("cannot run 'messages' and 'prompt' templates at the same time"));
            }
            (false, false) if !(self.allow_untemplated_requests && body.has("input")) => {
                let message = "only 'llm/v1/chat' and 'llm/v1/completions' formats are supported for templating";
                return Err(Refusal::bad_request(message));
            }
            _ => body.text("messages").or_else(|| body.text("prompt")).unwrap_or_default(),
        };
        let Some(name) = reference.strip_prefix("{template://").and_then(|rest| rest.strip_suffix('}')) else {
            let refusal = || Refusal::bad_request("this LLM route only supports templated requests");
            return self.allow_untemplated_requests.then_some(None).ok_or_else(refusal);
        };
        let template = self.templates.iter().find(|template| template.name == name);
        let template = template.ok_or_else(|| format!("could not find template name [{name}]"))?;
        let properties = body.read("properties", "an object").map_err(|_| "properties must be an object".to_owned())?;
        let filled = fill(&template.template, &properties.unwrap_or_default(), self.max_request_body_size.0)?;
        let mut filled = JsonObject::parse(&filled.into()).ok_or_else(|| {
            Refusal::internal(&format!("the template '{name}' of ai-prompt-template is no JSON object"))
        })?;
        for (name, value) in KEPT.into_iter().filter_map(|name| Some((name, body.raw(name)?))) {
            if !filled.has(name) {
                filled.set_raw(name, value.clone());
            }
        }
        Ok(Some(filled.encode()))
    }
}

/// Replaces each `{{NAME}}` by the property, escaped for a JSON string. Values are not searched for further names.
fn fill(template: &str, properties: &serde_json::Map<String, Value>, bytes_max: usize) -> Result<String, String> {
    let mut parts = template.split("{{");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    let mut missing = BTreeSet::new();
    for part in parts {
        let Some((name, rest)) = part.split_once("}}").filter(|(name, _)| !name.contains('"')) else {
            filled.extend(["{{", part]);
            continue;
        };
        let wrong = |kind: &str| Err(format!("property values must be a string, got {kind}"));
        match properties.get(name.trim()) {
            None | Some(Value::Null) => missing.extend([format!("[{}]", name.trim())]),
            Some(text @ Value::String(_)) => {
                let quoted = text.to_string();
                filled.push_str(&quoted[1..quoted.len() - 1]);
            }
            Some(Value::Number(_)) => return wrong("number"),
            Some(Value::Bool(_)) => return wrong("boolean"),
            Some(Value::Array(_) | Value::Object(_)) => return wrong("table"),
        }
        filled.push_str(rest);
        if filled.len() > bytes_max {
            return Err(format!("the filled template is longer than {bytes_max} bytes (max_request_body_size)"));
        }
    }
    match missing.is_empty() {
        true => Ok(filled),
        false => Err(format!("missing template parameters: {}", Vec::from_iter(missing).join(", "))),
    }
}
