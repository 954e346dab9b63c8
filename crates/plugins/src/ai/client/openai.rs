//! OpenAI's chats and completions as the format of a client.

use serde_json::{Value, json};
use tidegate_core::traffic::models::TokenCounts;

use crate::ai::chat::event::Finish;
use crate::ai::chat::{
    Chat, Message, Part, Role, Tool, ToolChoice, call_arguments, items, list_or_null, only_text, present, required,
};
use crate::ai::client::answer::{AnswerHead, AnswerWriter, Piece, ToolCall, WholeAnswer};
use crate::ai::frames::write_event;

/// Reads a request. The caller sets `max_tokens` and `is_stream`.
pub(crate) fn read(source: &Value, is_completion: bool) -> Result<Chat<'_>, String> {
    let messages = if is_completion {
        let prompt = match items(&source["prompt"]) {
            [only] => only.as_str(),
            _ => source["prompt"].as_str(),
        };
        let part = Part::text(prompt.ok_or("'prompt' must be one string")?, &Value::Null);
        vec![Message { role: Role::User, parts: part.into_iter().collect() }]
    } else {
        items(&source["messages"]).iter().map(message).collect::<Result<_, _>>()?
    };
    let (choice, format) = (&source["tool_choice"], &source["response_format"]);
    Ok(Chat {
        source,
        messages,
        tools: items(&source["tools"]).iter().map(tool).collect::<Result<_, _>>()?,
        tool_choice: match choice.as_str() {
            _ if choice.is_null() => None,
            Some("auto") => Some(ToolChoice::Auto),
            Some("required") => Some(ToolChoice::Required),
            Some("none") => Some(ToolChoice::None),
            _ => Some(ToolChoice::Named(choice["function"]["name"].as_str().ok_or("'tool_choice' is not supported")?)),
        },
        is_serial: source["parallel_tool_calls"] == false,
        max_tokens: None,
        stop: match &source["stop"] {
            Value::String(one) => Some(vec![one.as_str()]),
            stop => stop.as_array().map(|all| all.iter().filter_map(Value::as_str).collect()),
        },
        answer_schema: matches!(format["type"].as_str(), Some("json_object" | "json_schema"))
            .then(|| &format["json_schema"]["schema"]),
        is_stream: false,
        is_completion,
    })
}

fn tool(tool: &Value) -> Result<Tool<'_>, String> {
    match tool["function"].is_object() {
        true => Tool::read(&tool["function"], "parameters"),
        false => Err(format!("tools of the type {} are not supported", tool["type"])),
    }
}

fn message(message: &Value) -> Result<Message<'_>, String> {
    let mut parts = match &message["content"] {
        Value::Null => Vec::new(),
        Value::String(text) => Part::text(text, &message["cache_control"]).into_iter().collect(),
        Value::Array(parts) => parts.iter().filter_map(|it| part(it).transpose()).collect::<Result<_, _>>()?,
        _ => return Err("'content' must be a string or a list of parts".to_owned()),
    };
    let role = match required(message, "role")? {
        "system" | "developer" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        "tool" => {
            let (id, text) = (required(message, "tool_call_id")?, only_text(&parts)?);
            return Ok(Message { role: Role::User, parts: vec![Part::Result { id, text, is_error: false }] });
        }
        other => return Err(format!("the role '{other}' is not supported")),
    };
    for call in items(&message["tool_calls"]) {
        let (id, name) = (required(call, "id")?, required(&call["function"], "name")?);
        let arguments = call_arguments(id, &call["function"]["arguments"])?;
        let signature = call["extra_content"]["google"]["thought_signature"].as_str();
        parts.push(Part::Call { id, name, arguments, signature });
    }
    Ok(Message { role, parts })
}

fn part(part: &Value) -> Result<Option<Part<'_>>, String> {
    Ok(match required(part, "type")? {
        kind @ ("text" | "refusal") => Part::text(required(part, kind)?, &part["cache_control"]),
        "image_url" => {
            let url = required(&part["image_url"], "url")?;
            inline(url).or(Some(Part::ImageUrl(url)))
        }
        "file" => Some(part["file"]["file_data"].as_str().and_then(inline).ok_or("a file must be a data: URL")?),
        other => return Err(format!("parts of the type '{other}' are not supported")),
    })
}

/// Reads a `data:` URL.
fn inline(url: &str) -> Option<Part<'_>> {
    let (media_type, data) = url.strip_prefix("data:")?.split_once(";base64,")?;
    Some(Part::Inline { media_type, data })
}

/// Returns the writer of an answer. `has_usage`: whether a stream ends with the usage.
pub(crate) fn writer(is_completion: bool, is_stream: bool, has_usage: bool) -> Box<dyn AnswerWriter> {
    match (is_stream, is_completion) {
        (true, _) => Box::new(ChunkWriter { is_completion, has_usage }),
        (false, true) => Box::new(WholeAnswer::new(completion)),
        (false, false) => Box::new(WholeAnswer::new(chat)),
    }
}

fn chat(answer: &WholeAnswer, head: &AnswerHead, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    let mut message = present(json!({
        "role": "assistant",
        "reasoning_content": Some(&answer.reasoning).filter(|text| !text.is_empty()),
        "tool_calls": list_or_null(answer.calls.iter().map(|(call, arguments)| tool_call(call, arguments))),
    }));
    message["content"] = json!(Some(&answer.text).filter(|text| !text.is_empty() || answer.calls.is_empty()));
    let choice = json!({"index": 0, "message": message, "finish_reason": finish.map(reason)});
    document(head, "chat.completion", Some(choice), Some(tokens))
}

fn completion(answer: &WholeAnswer, head: &AnswerHead, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    let choice = json!({"index": 0, "text": answer.text, "finish_reason": finish.map(reason)});
    document(head, "text_completion", Some(choice), Some(tokens))
}

fn document(head: &AnswerHead, object: &str, choice: Option<Value>, tokens: Option<TokenCounts>) -> Value {
    let AnswerHead { id, model, created } = head;
    let (choices, usage) = (choice.as_slice(), tokens.map(usage));
    present(json!({"id": id, "object": object, "created": created, "model": model, "choices": choices, "usage": usage}))
}

/// Returns the counts under OpenAI's names, which Kong's logs have too.
pub(crate) fn usage(tokens: TokenCounts) -> Value {
    json!({
        "prompt_tokens": tokens.prompt,
        "completion_tokens": tokens.completion,
        "total_tokens": tokens.total(),
        "prompt_tokens_details": {"cached_tokens": tokens.cached, "cache_write_tokens": tokens.cache_written},
        "completion_tokens_details": {"reasoning_tokens": tokens.reasoning},
    })
}

fn tool_call(call: &ToolCall, arguments: &str) -> Value {
    present(json!({
        "id": call.id,
        "type": "function",
        "function": {"name": call.name, "arguments": arguments},
        // As in Google's own version of this API. Clients that return the message unchanged return it too.
        "extra_content": call.signature.as_ref().map(|signature| json!({"google": {"thought_signature": signature}})),
    }))
}

fn reason(finish: Finish) -> &'static str {
    match finish {
        Finish::Stop => "stop",
        Finish::Length => "length",
        Finish::ToolCalls => "tool_calls",
        Finish::Filtered => "content_filter",
    }
}

struct ChunkWriter {
    is_completion: bool,
    has_usage: bool,
}

impl AnswerWriter for ChunkWriter {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>) {
        let object = if self.is_completion { "text_completion" } else { "chat.completion.chunk" };
        let (delta, end) = match piece {
            Piece::Text(text) => (json!({"content": text}), None),
            Piece::End(finish, tokens) => (json!({}), Some((finish.map(reason), tokens))),
            _ if self.is_completion => return,
            Piece::Start(_) => (json!({"role": "assistant", "content": ""}), None),
            Piece::Reasoning(text) => (json!({"reasoning_content": text}), None),
            Piece::Call { position, call } => {
                let mut call = tool_call(call, "");
                call["index"] = position.into();
                (json!({"tool_calls": [call]}), None)
            }
            Piece::Arguments { position, text } => {
                (json!({"tool_calls": [{"index": position, "function": {"arguments": text}}]}), None)
            }
            Piece::NoArguments { position } => return self.write(head, Piece::Arguments { position, text: "{}" }, out),
            Piece::Extra(..) | Piece::Suspension => return,
        };
        let finish = end.and_then(|(reason, _)| reason);
        let choice = match self.is_completion {
            true => json!({"index": 0, "text": delta["content"].as_str().unwrap_or_default(), "finish_reason": finish}),
            false => json!({"index": 0, "delta": delta, "finish_reason": finish}),
        };
        write_event("", document(head, object, Some(choice), None), out);
        if let Some((_, tokens)) = end {
            if self.has_usage {
                write_event("", document(head, object, None, Some(tokens)), out);
            }
            write_event("", "[DONE]", out);
        }
    }
}
