//! Cohere's chats and completions. As in Kong, requests use version 1 of the API unless they have tools.

use serde_json::{Value, json};

use crate::ai::chat::event::{
    AnswerEvent, Emit, emit_call, emit_finish, emit_marked_end, emit_text, emit_usage, first_text,
};
use crate::ai::chat::{Chat, Message, Role, ToolChoice, items, list_or_null, only_text, present};

pub(super) fn write(chat: &Chat<'_>, model: &str) -> Result<Value, String> {
    let (last, earlier) = chat.messages.split_last().ok_or("there is no message")?;
    let text = only_text(&last.parts)?;
    if chat.is_completion {
        return Ok(with_parameters(chat, model, json!({"prompt": text})));
    }
    let entry = |message: &Message<'_>| {
        let role = if message.role == Role::Assistant { "CHATBOT" } else { "USER" };
        Ok(json!({"role": role, "message": only_text(&message.parts)?}))
    };
    let history = list_or_null(earlier.iter().map(entry).collect::<Result<Vec<_>, String>>()?);
    let format = chat.answer_schema.map(|schema| present(json!({"type": "json_object", "schema": schema})));
    let body = json!({"message": text, "chat_history": history, "preamble": chat.source["preamble"], "response_format": format});
    Ok(with_parameters(chat, model, body))
}

/// `like_openai`: the same request for OpenAI, whose messages and tools version 2 shares.
pub(super) fn write_with_tools(chat: &Chat<'_>, model: &str, mut like_openai: Value) -> Value {
    let mut tools = like_openai["tools"].take();
    if let (Some(ToolChoice::Named(name)), Some(tools)) = (chat.tool_choice, tools.as_array_mut()) {
        tools.retain(|tool| tool["function"]["name"] == name);
    }
    let choice = match chat.tool_choice {
        None | Some(ToolChoice::Auto) => None,
        Some(ToolChoice::Required | ToolChoice::Named(_)) => Some("REQUIRED"),
        Some(ToolChoice::None) => Some("NONE"),
    };
    let format = chat.answer_schema.map(|schema| present(json!({"type": "json_object", "json_schema": schema})));
    let body =
        json!({"messages": like_openai["messages"], "tools": tools, "tool_choice": choice, "response_format": format});
    with_parameters(chat, model, body)
}

fn with_parameters(chat: &Chat<'_>, model: &str, mut body: Value) -> Value {
    (body["model"], body["stream"]) = (model.into(), chat.is_stream.into());
    (body["max_tokens"], body["stop_sequences"]) = (json!(chat.max_tokens), json!(chat.stop));
    (body["p"], body["k"]) = (chat.source["top_p"].clone(), chat.source["top_k"].clone());
    let same = ["temperature", "seed", "frequency_penalty", "presence_penalty", "documents"];
    same.into_iter().for_each(|name| body[name] = chat.source[name].clone());
    body
}

pub(super) fn read(document: &Value, emit: Emit<'_>) {
    let id = document.get("generation_id").unwrap_or(&document["id"]);
    emit(AnswerEvent::Start { id, model: &Value::Null, created: &Value::Null });
    // Events of version 2 have in `delta` what a whole answer has at its top.
    let answer = document.get("delta").unwrap_or(document);
    let message = &answer["message"];
    let generation = &answer["generations"][0];
    if answer["event_type"].as_str().is_none_or(|kind| kind == "text-generation") {
        match first_text([answer, generation, &message["content"]].map(|part| &part["text"])) {
            Some(text) => emit(AnswerEvent::Text(text)),
            None => items(&message["content"]).iter().for_each(|part| emit_text(&part["text"], emit)),
        }
    }
    message["tool_plan"].as_str().into_iter().for_each(|text| emit(AnswerEvent::Reasoning(text)));
    let piece = document["index"].as_u64().map(|slot| (slot, &message["tool_calls"]));
    for (slot, call) in (0..).zip(items(&message["tool_calls"])).chain(piece) {
        emit_call(slot, [&call["id"], &call["function"]["name"], &call["function"]["arguments"]], None, emit);
    }
    let ends = [answer, generation, &answer["response"], &answer["response"]["generations"][0]];
    let reason = ends.into_iter().map(|it| &it["finish_reason"]).find(|it| !it.is_null()).unwrap_or(&Value::Null);
    if answer["is_finished"] == true {
        emit_marked_end(reason, emit)
    } else {
        emit_finish(reason, emit)
    }
    let counts = [&answer["meta"], &answer["usage"], &answer["response"]["meta"]];
    counts.into_iter().for_each(|it| emit_usage(&it["billed_units"], emit));
}
