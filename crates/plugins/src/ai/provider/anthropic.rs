//! Anthropic's messages, and its older API for completions.

use serde_json::{Value, json};

use crate::ai::chat::event::{AnswerEvent, Emit, emit_call, emit_finish, emit_text, emit_usage};
use crate::ai::chat::{Chat, Part, Role, ToolChoice, items, list_or_null, only_text, present};

/// The limit of an answer in tokens if neither the client nor the config has one. The API requires it.
const MAX_TOKENS: u64 = 4_096;

pub(super) fn write(chat: &Chat<'_>, model: &str) -> Result<Value, String> {
    let (source, max_tokens) = (chat.source, chat.max_tokens.unwrap_or(MAX_TOKENS));
    let mut body = if chat.is_completion {
        json!({"prompt": format!("\n\nHuman: {}\n\nAssistant:", chat.prompt()?), "max_tokens_to_sample": max_tokens})
    } else {
        let turn = |(role, parts): (Role, Vec<_>)| json!({"role": role.name(), "content": content(parts)});
        let schema = chat.answer_schema.filter(|schema| !schema.is_null());
        json!({
            "system": Some(chat.system().collect::<Vec<_>>()).filter(|parts| !parts.is_empty()).map(content),
            "messages": chat.turns().into_iter().map(turn).collect::<Vec<_>>(),
            "max_tokens": max_tokens,
            "tools": list_or_null(chat.tools.iter().map(|tool| {
                present(json!({"name": tool.name, "description": tool.description, "input_schema": tool.schema}))
            })),
            "tool_choice": tool_choice(chat),
            "output_config": schema.map(|schema| json!({"format": {"type": "json_schema", "schema": schema}})),
            "thinking": source["thinking"],
            "cache_control": source["cache_control"],
        })
    };
    (body["model"], body["stream"], body["stop_sequences"]) = (model.into(), chat.is_stream.into(), json!(chat.stop));
    ["temperature", "top_p", "top_k"].into_iter().for_each(|name| body[name] = source[name].clone());
    Ok(body)
}

fn tool_choice(chat: &Chat<'_>) -> Option<Value> {
    let choice = chat.tool_choice.or(chat.is_serial.then_some(ToolChoice::Auto)).filter(|_| !chat.tools.is_empty())?;
    let (kind, name) = match choice {
        ToolChoice::None => return Some(json!({"type": "none"})),
        ToolChoice::Auto => ("auto", None),
        ToolChoice::Required => ("any", None),
        ToolChoice::Named(name) => ("tool", Some(name)),
    };
    Some(present(json!({"type": kind, "name": name, "disable_parallel_tool_use": chat.is_serial.then_some(true)})))
}

/// Returns a string if that loses nothing, else a list of blocks.
fn content(parts: Vec<&Part<'_>>) -> Value {
    let is_plain = parts.iter().all(|part| matches!(part, Part::Text { cache_control: Value::Null, .. }));
    let text = is_plain.then(|| only_text(parts.iter().copied()).ok()).flatten();
    text.map_or_else(|| parts.into_iter().map(block).collect(), Value::String)
}

fn block(part: &Part<'_>) -> Value {
    present(match part {
        Part::Text { text, cache_control } => json!({"type": "text", "text": text, "cache_control": cache_control}),
        Part::Inline { media_type, data } => json!({
            "type": if media_type.starts_with("image/") { "image" } else { "document" },
            "source": {"type": "base64", "media_type": media_type, "data": data},
        }),
        Part::ImageUrl(url) => json!({"type": "image", "source": {"type": "url", "url": url}}),
        Part::Call { id, name, arguments, .. } => {
            json!({"type": "tool_use", "id": id, "name": name, "input": arguments})
        }
        Part::Result { id, text, is_error } => {
            json!({"type": "tool_result", "tool_use_id": id, "content": text, "is_error": is_error.then_some(true)})
        }
    })
}

pub(super) fn read(document: &Value, emit: Emit<'_>) {
    let (slot, delta) = (document["index"].as_u64().unwrap_or(0), &document["delta"]);
    match document["type"].as_str().unwrap_or("message") {
        "message" | "completion" => read_message(document, emit),
        "message_start" => read_message(&document["message"], emit),
        "content_block_start" => read_block(slot, &document["content_block"], emit),
        "content_block_delta" => read_block(slot, delta, emit),
        "message_delta" => {
            emit_finish(&delta["stop_reason"], emit);
            emit_usage(&document["usage"], emit);
        }
        "message_stop" => emit(AnswerEvent::End),
        _ => {}
    }
}

fn read_message(message: &Value, emit: Emit<'_>) {
    emit(AnswerEvent::Start { id: &message["id"], model: &message["model"], created: &Value::Null });
    (0..).zip(items(&message["content"])).for_each(|(slot, block)| read_block(slot, block, emit));
    if items(&message["content"]).is_empty() {
        emit_text(&message["completion"], emit);
    }
    emit_finish(&message["stop_reason"], emit);
    emit_usage(&message["usage"], emit);
}

/// Reads a block, or a piece of one.
fn read_block(slot: u64, block: &Value, emit: Emit<'_>) {
    match block["type"].as_str().unwrap_or("text") {
        "text" | "text_delta" => emit_text(&block["text"], emit),
        "thinking" | "thinking_delta" => emit(AnswerEvent::Reasoning(block["thinking"].as_str().unwrap_or_default())),
        "tool_use" => emit_call(slot, [&block["id"], &block["name"], &block["input"]], None, emit),
        "input_json_delta" => emit_call(slot, [&Value::Null, &Value::Null, &block["partial_json"]], None, emit),
        _ => {}
    }
}
