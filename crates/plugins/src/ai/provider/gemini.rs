//! Google's Gemini, on its own host and in Vertex AI.

use serde_json::{Value, json};

use crate::ai::chat::event::{AnswerEvent, Emit, Finish, emit_call, emit_finish, emit_usage};
use crate::ai::chat::{Chat, Part, Role, ToolChoice, items, list_or_null, only_text, present};

/// What Gemini accepts in place of the signature of a call, for clients that do not return it.
const NO_SIGNATURE: &str = "skip_thought_signature_validator";

pub(super) fn write(chat: &Chat<'_>) -> Result<Value, String> {
    let (source, system) = (chat.source, only_text(chat.system())?);
    let turn = |(role, parts): (Role, Vec<&Part<'_>>)| {
        let mut parts = parts.into_iter().map(|it| part(chat, it)).collect::<Result<Vec<_>, String>>()?;
        let first_call = parts.iter_mut().find(|part| part.get("functionCall").is_some());
        if let Some(call) = first_call.filter(|call| call.get("thoughtSignature").is_none()) {
            call["thoughtSignature"] = NO_SIGNATURE.into();
        }
        Ok(json!({"role": if role == Role::Assistant { "model" } else { "user" }, "parts": parts}))
    };
    let functions = list_or_null(chat.tools.iter().map(|tool| {
        present(json!({"name": tool.name, "description": tool.description, "parametersJsonSchema": tool.schema}))
    }));
    let calling = chat.tool_choice.filter(|_| !chat.tools.is_empty()).map(|choice| match choice {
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
            "thinkingConfig": source["thinkingConfig"],
        })),
        "safetySettings": source["safetySettings"],
    }))
}

fn part(chat: &Chat<'_>, part: &Part<'_>) -> Result<Value, String> {
    Ok(match part {
        Part::Text { text, .. } => json!({"text": text}),
        Part::Inline { media_type, data } => json!({"inlineData": {"mimeType": media_type, "data": data}}),
        Part::ImageUrl(url) => {
            let ending = url.split(['?', '#']).next().and_then(|path| path.rsplit('.').next());
            let subtype = ending.filter(|ending| ["png", "webp", "gif", "heic"].contains(ending)).unwrap_or("jpeg");
            json!({"fileData": {"mimeType": format!("image/{subtype}"), "fileUri": url}})
        }
        Part::Call { name, arguments, signature, .. } => {
            present(json!({"functionCall": {"name": name, "args": arguments}, "thoughtSignature": signature}))
        }
        Part::Result { id, text, is_error } => {
            let object = serde_json::from_str::<Value>(text).ok().filter(|value| value.is_object() && !is_error);
            let response = object.unwrap_or_else(|| json!({(if *is_error { "error" } else { "output" }): text}));
            json!({"functionResponse": {"name": chat.called_tool(id)?, "response": response}})
        }
    })
}

pub(super) fn read(document: &Value, emit: Emit<'_>) {
    emit(AnswerEvent::Start { id: &document["responseId"], model: &document["modelVersion"], created: &Value::Null });
    for candidate in items(&document["candidates"]) {
        for part in items(&candidate["content"]["parts"]) {
            let (call, signature) = (&part["functionCall"], part["thoughtSignature"].as_str());
            match part["text"].as_str() {
                Some(text) if part["thought"] == true => emit(AnswerEvent::Reasoning(text)),
                Some(text) => emit(AnswerEvent::Text(text)),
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
