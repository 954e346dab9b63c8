//! The API Converse of Amazon Bedrock.

use serde_json::{Value, json};

use crate::ai::chat::event::{AnswerEvent, Emit, emit_call, emit_finish, emit_text, emit_usage};
use crate::ai::chat::{Chat, Part, Role, ToolChoice, items, list_or_null, present};

pub(super) fn write(chat: &Chat<'_>) -> Result<Value, String> {
    let source = chat.source;
    let turn = |(role, parts): (Role, Vec<&Part<'_>>)| Ok(json!({"role": role.name(), "content": blocks(parts)?}));
    let schema = chat.answer_schema.filter(|schema| !schema.is_null()).map(|schema| {
        let structure = json!({"jsonSchema": {"name": "answer", "schema": schema.to_string()}});
        json!({"textFormat": {"type": "json_schema", "structure": structure}})
    });
    Ok(json!({
        "system": list_or_null(blocks(chat.system().collect())?),
        "messages": chat.turns().into_iter().map(turn).collect::<Result<Vec<_>, String>>()?,
        "inferenceConfig": present(json!({
            "maxTokens": chat.max_tokens,
            "temperature": source["temperature"],
            "topP": source["top_p"],
            "stopSequences": chat.stop,
        })),
        "toolConfig": tool_config(chat),
        "outputConfig": schema,
        "guardrailConfig": source["guardrailConfig"],
        "additionalModelRequestFields": source["additionalModelRequestFields"],
    }))
}

fn tool_config(chat: &Chat<'_>) -> Option<Value> {
    let has_calls = || chat.turns().iter().flat_map(|(_, parts)| parts).any(|part| matches!(part, Part::Call { .. }));
    let choice = match chat.tool_choice {
        // The API has no such choice, and needs the tools of earlier calls.
        Some(ToolChoice::None) if !has_calls() => return None,
        None | Some(ToolChoice::None) => Value::Null,
        Some(ToolChoice::Auto) => json!({"auto": {}}),
        Some(ToolChoice::Required) => json!({"any": {}}),
        Some(ToolChoice::Named(name)) => json!({"tool": {"name": name}}),
    };
    let tools = chat.tools.iter().map(|tool| {
        let description = tool.description.filter(|text| !text.is_empty());
        let tool = json!({"name": tool.name, "description": description, "inputSchema": {"json": tool.schema}});
        json!({"toolSpec": present(tool)})
    });
    (!chat.tools.is_empty()).then(|| present(json!({"tools": list_or_null(tools), "toolChoice": choice})))
}

fn blocks(parts: Vec<&Part<'_>>) -> Result<Vec<Value>, String> {
    let mut blocks = Vec::new();
    for part in parts {
        blocks.push(match part {
            Part::Text { text, .. } => json!({"text": text}),
            Part::Inline { media_type, data } => match media_type.split_once('/').unwrap_or_default() {
                ("image", format) => json!({"image": {"format": format, "source": {"bytes": data}}}),
                (_, format) => {
                    let (format, name) = (format.replace("plain", "txt"), format!("document {}", blocks.len()));
                    json!({"document": {"format": format, "name": name, "source": {"bytes": data}}})
                }
            },
            Part::ImageUrl(_) => return Err("an image must be sent as data, not as a link".to_owned()),
            Part::Call { id, name, arguments, .. } => {
                json!({"toolUse": {"toolUseId": id, "name": name, "input": arguments}})
            }
            Part::Result { id, text, is_error } => {
                let result =
                    json!({"toolUseId": id, "content": [{"text": text}], "status": is_error.then_some("error")});
                json!({"toolResult": present(result)})
            }
        });
        if matches!(part, Part::Text { cache_control, .. } if !cache_control.is_null()) {
            blocks.push(json!({"cachePoint": {"type": "default"}}));
        }
    }
    Ok(blocks)
}

/// `name`: the type of an event; empty for a whole answer.
pub(super) fn read(name: &str, document: &Value, emit: Emit<'_>) {
    let slot = document["contentBlockIndex"].as_u64().unwrap_or(0);
    [&document["start"], &document["delta"]].into_iter().for_each(|piece| read_block(slot, piece, emit));
    let blocks = items(&document["output"]["message"]["content"]);
    (0..).zip(blocks).for_each(|(slot, block)| read_block(slot, block, emit));
    document.get("trace").into_iter().for_each(|trace| emit(AnswerEvent::Extra("trace", trace)));
    emit_finish(&document["stopReason"], emit);
    emit_usage(&document["usage"], emit);
    if name == "metadata" {
        emit(AnswerEvent::End);
    }
}

/// Reads a block, or a piece of one.
fn read_block(slot: u64, block: &Value, emit: Emit<'_>) {
    let (call, reasoning) = (&block["toolUse"], &block["reasoningContent"]);
    let reasoning = reasoning["text"].as_str().or(reasoning["reasoningText"]["text"].as_str());
    reasoning.into_iter().for_each(|text| emit(AnswerEvent::Reasoning(text)));
    emit_text(&block["text"], emit);
    emit_call(slot, [&call["toolUseId"], &call["name"], &call["input"]], None, emit);
}
