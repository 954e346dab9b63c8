//! OpenAI's API, which Azure, Mistral and most servers for open models have too.

use serde_json::{Value, json};

use crate::ai::chat::event::{AnswerEvent, Emit, Finish, emit_call, emit_finish, emit_text, emit_usage, first_text};
use crate::ai::chat::{Chat, Message, Part, ToolChoice, items, list_or_null, only_text, present};

pub(super) fn write(chat: &Chat<'_>, model: &str) -> Value {
    let has_tools = !chat.tools.is_empty();
    json!({
        "model": model,
        "messages": chat.messages.iter().flat_map(messages).collect::<Vec<_>>(),
        "tools": tools(chat),
        "tool_choice": chat.tool_choice.filter(|_| has_tools).map(|choice| match choice {
            ToolChoice::Auto => json!("auto"),
            ToolChoice::Required => json!("required"),
            ToolChoice::None => json!("none"),
            ToolChoice::Named(name) => json!({"type": "function", "function": {"name": name}}),
        }),
        "parallel_tool_calls": (chat.is_serial && has_tools).then_some(false),
        "max_tokens": chat.max_tokens,
        "temperature": chat.source["temperature"],
        "top_p": chat.source["top_p"],
        "top_k": chat.source["top_k"],
        "stop": chat.stop,
        "response_format": chat.answer_schema.map(|schema| match schema {
            Value::Null => json!({"type": "json_object"}),
            schema => json!({"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}),
        }),
        "stream": chat.is_stream,
    })
}

pub(super) fn tools(chat: &Chat<'_>) -> Value {
    list_or_null(chat.tools.iter().map(|tool| {
        let function = json!({"name": tool.name, "description": tool.description, "parameters": tool.schema});
        json!({"type": "function", "function": present(function)})
    }))
}

/// Returns a message for each result of a tool, and one for the other parts.
fn messages(message: &Message<'_>) -> Vec<Value> {
    let (mut messages, mut calls, mut parts, mut content) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for part in &message.parts {
        content.push(match part {
            Part::Text { text, .. } => json!({"type": "text", "text": text}),
            Part::ImageUrl(url) => json!({"type": "image_url", "image_url": {"url": url}}),
            Part::Inline { media_type, data } => match format!("data:{media_type};base64,{data}") {
                url if media_type.starts_with("image/") => json!({"type": "image_url", "image_url": {"url": url}}),
                url => json!({"type": "file", "file": {"filename": "document", "file_data": url}}),
            },
            Part::Call { id, name, arguments, .. } => {
                let function = json!({"name": name, "arguments": arguments.to_string()});
                calls.push(json!({"id": id, "type": "function", "function": function}));
                continue;
            }
            Part::Result { id, text, .. } => {
                messages.push(json!({"role": "tool", "tool_call_id": id, "content": text}));
                continue;
            }
        });
        parts.push(part);
    }
    if !parts.is_empty() || !calls.is_empty() {
        // Not all servers take a list of texts.
        let content = (!parts.is_empty()).then(|| only_text(parts).map_or(Value::Array(content), Value::String));
        let message = json!({"role": message.role.name(), "content": content, "tool_calls": list_or_null(calls)});
        messages.push(present(message));
    }
    messages
}

pub(super) fn read(document: &Value, emit: Emit<'_>) {
    if let Some(kind) = document["type"].as_str().and_then(|kind| kind.strip_prefix("response.")) {
        return read_response_event(kind, document, emit);
    }
    emit(AnswerEvent::Start { id: &document["id"], model: &document["model"], created: &document["created"] });
    for choice in items(&document["choices"]) {
        let message = choice.get("delta").filter(|delta| !delta.is_null()).unwrap_or(&choice["message"]);
        let reasoning = first_text([&message["reasoning_content"], &message["reasoning"]]);
        reasoning.into_iter().for_each(|text| emit(AnswerEvent::Reasoning(text)));
        // Some servers repeat each piece of a chat in `text`, also those of reasoning and of tool calls.
        let is_chat = reasoning.is_some() || !message["content"].is_null() || !items(&message["tool_calls"]).is_empty();
        match first_text([&message["refusal"]]) {
            Some(refusal) => emit(AnswerEvent::Refusal(first_text([&message["content"]]).unwrap_or(refusal))),
            None => emit_text(if is_chat { &message["content"] } else { &choice["text"] }, emit),
        }
        items(&message["content"]).iter().for_each(|part| emit_text(&part["text"], emit));
        for (position, call) in (0..).zip(items(&message["tool_calls"])) {
            let (slot, function) = (call["index"].as_u64().unwrap_or(position), &call["function"]);
            emit_call(slot, [&call["id"], &function["name"], &function["arguments"]], None, emit);
        }
        emit_finish(&choice["finish_reason"], emit);
    }
    // In streams, Moonshot and Groq have places of their own.
    let places = [&document["choices"][0]["usage"], &document["x_groq"]["usage"], &document["usage"]];
    places.into_iter().for_each(|usage| emit_usage(usage, emit));
}

/// Reads an event of the API for responses. These streams are only counted, so all pieces are `Text`.
fn read_response_event(kind: &str, event: &Value, emit: Emit<'_>) {
    let response = &event["response"];
    match kind {
        "created" => emit(AnswerEvent::Start { id: &response["id"], model: &response["model"], created: &Value::Null }),
        "completed" | "incomplete" | "failed" => {
            emit(AnswerEvent::Finish(Finish::Stop));
            emit_usage(&response["usage"], emit);
            emit(AnswerEvent::End);
        }
        _ if kind.ends_with(".delta") && !kind.contains("audio") => emit_text(&event["delta"], emit),
        _ => {}
    }
}
