//! Google's Gemini, on its own host and in Vertex AI.

use serde_json::{Value, json};

use crate::chat::event::{AnswerEvent, Emit, Finish, emit_call, emit_finish, emit_reasoning, emit_usage};
use crate::chat::media::Media;
use crate::chat::reasoning::is_signed;
use crate::chat::{Chat, Part, Role, ToolChoice, exact, items, list_or_null, only_text, present};
use crate::client::answer::is_own_call_id;
use crate::model_rules::ModelRules;
use crate::model_rules::rule::ThinkingControl;

/// What Gemini accepts in place of the signature of a call, for clients that do not return it.
const NO_SIGNATURE: &str = "skip_thought_signature_validator";
/// Maximum budget for reasoning in tokens that all models take.
const BUDGET_MAX: u64 = 24_576;

pub(super) fn write(chat: &mut Chat<'_>, rules: &ModelRules) -> Result<Value, String> {
    chat.retain_thoughts(|signature| !is_signed(signature));
    let chat = &*chat;
    let source = chat.source;
    let system = only_text(chat.system())?;
    // Vertex AI has refused the ids of calls, and issues none for the older models.
    let takes_ids = !chat.is_for_vertex || rules.takes_vertex_call_ids();
    let turn = |(role, parts): (Role, Vec<&Part<'_>>)| {
        let mut parts = parts.into_iter().map(|it| part(it, takes_ids)).collect::<Result<Vec<_>, String>>()?;
        let first_call = parts.iter_mut().find(|part| part.get("functionCall").is_some());
        if let Some(call) = first_call.filter(|call| call.get("thoughtSignature").is_none()) {
            call["thoughtSignature"] = NO_SIGNATURE.into();
        }
        Ok(json!({"role": if role == Role::Assistant { "model" } else { "user" }, "parts": parts}))
    };
    let functions = list_or_null(chat.tools.iter().map(|tool| {
        present(json!({"name": tool.name, "description": tool.description, "parametersJsonSchema": tool.schema}))
    }));
    let is_strict =
        chat.tools.iter().filter_map(|tool| chat.strictness(tool, rules.takes_strict_tools())).next().is_some();
    let choice = chat.tool_choice.or(is_strict.then_some(ToolChoice::Auto));
    let calling = choice.filter(|_| !chat.tools.is_empty()).map(|choice| match choice {
        ToolChoice::Auto if is_strict => json!({"mode": "VALIDATED"}),
        ToolChoice::Auto => json!({"mode": "AUTO"}),
        ToolChoice::Required => json!({"mode": "ANY"}),
        ToolChoice::None => json!({"mode": "NONE"}),
        ToolChoice::Named(name) => json!({"mode": "ANY", "allowedFunctionNames": [name]}),
    });
    Ok(json!({
        "systemInstruction": (!system.is_empty()).then(|| json!({"parts": [{"text": system}]})),
        "contents": chat.turns().into_iter().map(turn).collect::<Result<Vec<_>, String>>()?,
        "tools": (!functions.is_null()).then(|| json!([{"functionDeclarations": functions}])),
        "toolConfig": calling.map(|calling| json!({"functionCallingConfig": calling})),
        "generationConfig": present(json!({
            "maxOutputTokens": chat.max_tokens,
            "temperature": source["temperature"],
            "topP": source["top_p"],
            "topK": source["top_k"],
            "stopSequences": chat.stop,
            "seed": source["seed"],
            "responseMimeType": chat.answer_schema.map(|_| "application/json"),
            "responseJsonSchema": chat.answer_schema,
            "responseModalities": list_or_null(items(&source["modalities"]).iter().map(|it| json!(it.as_str().map(str::to_uppercase)))),
            "thinkingConfig": thinking_config(chat, rules),
        })),
        "safetySettings": source["safetySettings"],
    }))
}

fn thinking_config(chat: &Chat<'_>, rules: &ModelRules) -> Value {
    let own = &chat.source["thinkingConfig"];
    let Some(reasoning) = chat.reasoning().filter(|_| own.is_null()) else {
        chat.drop_reasoning();
        return own.clone();
    };
    if reasoning.is_off() {
        return json!({"thinkingBudget": 0});
    }

    let keeps_budget =
        !reasoning.thinking["budget_tokens"].is_null() && rules.has_thinking(ThinkingControl::Budget) != Some(false);
    let takes_level = rules.has_thinking(ThinkingControl::Adaptive) == Some(true) && !keeps_budget;
    match rules.effort(reasoning.level()).filter(|_| takes_level) {
        Some(level) => json!({"thinkingLevel": level.to_ascii_uppercase(), "includeThoughts": true}),
        None => json!({"thinkingBudget": reasoning.budget().min(BUDGET_MAX), "includeThoughts": true}),
    }
}

fn part(part: &Part<'_>, takes_ids: bool) -> Result<Value, String> {
    let sent_id = |id: &str| (takes_ids && !id.is_empty() && !is_own_call_id(id)).then(|| json!(id));
    Ok(match part {
        Part::Text(text) => json!({"text": text}),
        Part::Thought { text, .. } => json!({"text": text, "thought": true}),
        Part::Redacted(_) | Part::CacheMark(_) => return Err("the provider takes no such block".to_owned()),
        Part::Inline(media) => json!({"inlineData": {"mimeType": media.media_type, "data": media.data}}),
        Part::ImageUrl(url) => {
            let ending = url.split(['?', '#']).next().and_then(|path| path.rsplit('.').next());
            let subtype = ending.filter(|ending| ["png", "webp", "gif", "heic"].contains(ending)).unwrap_or("jpeg");
            json!({"fileData": {"mimeType": format!("image/{subtype}"), "fileUri": url}})
        }
        Part::Call { id, name, arguments, signature } => {
            let call = present(json!({"id": sent_id(id), "name": name, "args": arguments}));
            present(json!({"functionCall": call, "thoughtSignature": signature}))
        }
        Part::Result { id, tool, text, is_error } => {
            let object = exact::decode_embedded(text).ok().flatten().filter(|value| value.is_object() && !is_error);
            let response = object.unwrap_or_else(|| json!({(if *is_error { "error" } else { "output" }): text}));
            json!({"functionResponse": present(json!({"id": sent_id(id), "name": tool, "response": response}))})
        }
    })
}

pub(super) fn read(document: &Value, emit: Emit<'_>) {
    emit(AnswerEvent::Start { id: &document["responseId"], model: &document["modelVersion"], created: &Value::Null });
    for candidate in items(&document["candidates"]) {
        for part in items(&candidate["content"]["parts"]) {
            let call = &part["functionCall"];
            let signature = part["thoughtSignature"].as_str();
            match part["text"].as_str() {
                _ if part["thought"] == true => emit_reasoning(&part["text"], emit),
                Some(text) => emit(AnswerEvent::Text(text)),
                None if part["inlineData"].is_object() => {
                    let [media_type, data] =
                        ["mimeType", "data"].map(|it| part["inlineData"][it].as_str().unwrap_or_default());
                    emit(AnswerEvent::Media(Media::new(media_type, data)));
                }
                None => emit_call(0, [&call["id"], &call["name"], &call["args"]], signature, emit),
            }
        }
        emit_finish(&candidate["finishReason"], emit);
    }
    if document["promptFeedback"]["blockReason"].is_string() {
        emit(AnswerEvent::Finish(Finish::Filtered));
    }
    emit_usage(&document["usageMetadata"], emit);
}
