//! OpenAI's chats and completions as the format of a client.

use std::sync::LazyLock;

use serde_json::{Value, json};
use tidegate_core::traffic::models::TokenCounts;

use crate::chat::dropped::DroppedMembers;
use crate::chat::event::{Finish, first_text};
use crate::chat::media::Media;
use crate::chat::reasoning::is_signed;
use crate::chat::{
    Chat, Message, Part, Role, Tool, ToolChoice, call_arguments, items, list_or_null, present, required,
};
use crate::client::answer::{AnswerHead, AnswerWriter, Piece, Thought, ToolCall, WholeAnswer};
use crate::client::anthropic;
use crate::frames::write_event;

/// What stands for OpenAI's `prompt_cache_breakpoint`.
static CACHE_MARK: LazyLock<Value> = LazyLock::new(|| json!({"type": "ephemeral"}));

/// Reads a request. The caller sets `max_tokens`, `is_stream` and `is_for_vertex`.
pub(crate) fn read<'a>(
    source: &'a Value,
    dropped: &'a DroppedMembers,
    is_completion: bool,
) -> Result<Chat<'a>, String> {
    let messages = if is_completion {
        let prompt = match items(&source["prompt"]) {
            [only] => only.as_str(),
            _ => source["prompt"].as_str(),
        };
        let part = Part::text(prompt.ok_or("'prompt' must be one string")?);
        vec![Message { role: Role::User, parts: part.into_iter().collect() }]
    } else {
        items(&source["messages"]).iter().map(message).collect::<Result<_, _>>()?
    };
    let choice = &source["tool_choice"];
    let format = &source["response_format"];
    Ok(Chat {
        source,
        dropped,
        is_of_anthropic: false,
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
        is_for_vertex: false,
    })
}

fn tool(tool: &Value) -> Result<Tool<'_>, String> {
    if !tool["function"].is_object() {
        return Err(format!("tools of the type {} are not supported", tool["type"]));
    }
    let read = Tool::read(&tool["function"], "parameters")?;
    Ok(Tool { cache_mark: tool.get("cache_control").unwrap_or(read.cache_mark), ..read })
}

fn message(message: &Value) -> Result<Message<'_>, String> {
    let mut parts: Vec<_> =
        items(&message["thinking_blocks"]).iter().map(anthropic::thought).collect::<Result<_, _>>()?;
    let unsigned = first_text([&message["reasoning_content"], &message["reasoning"]]).filter(|_| parts.is_empty());
    parts.extend(unsigned.map(|text| Part::Thought { text, signature: "" }));
    match &message["content"] {
        Value::Null => {}
        Value::String(text) => parts.extend(Part::text(text)),
        Value::Array(list) => {
            for it in list {
                let breakpoint = it["prompt_cache_breakpoint"].is_object().then(|| Part::CacheMark(&CACHE_MARK));
                parts.extend(part(it)?.into_iter().chain(Part::cache_mark(it).or(breakpoint)));
            }
        }
        _ => return Err("'content' must be a string or a list of parts".to_owned()),
    }
    let role = match required(message, "role")? {
        "system" | "developer" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        "tool" => {
            parts = Part::result(required(message, "tool_call_id")?, parts, false)?;
            Role::User
        }
        other => return Err(format!("the role '{other}' is not supported")),
    };
    for call in items(&message["tool_calls"]) {
        let id = required(call, "id")?;
        let name = required(&call["function"], "name")?;
        let arguments = call_arguments(id, &call["function"]["arguments"])?;
        let signature = call["extra_content"]["google"]["thought_signature"].as_str();
        parts.push(Part::Call { id, name, arguments, signature });
        parts.extend(Part::cache_mark(call).or(Part::cache_mark(&call["function"])));
    }
    parts.extend(Part::cache_mark(message));
    Ok(Message { role, parts })
}

fn part(part: &Value) -> Result<Option<Part<'_>>, String> {
    Ok(match required(part, "type")? {
        kind @ ("text" | "refusal") => Part::text(required(part, kind)?),
        "image_url" => {
            let url = required(&part["image_url"], "url")?;
            Some(Media::of_url(url).map_or(Part::ImageUrl(url), Part::Inline))
        }
        "file" => {
            let media = part["file"]["file_data"].as_str().and_then(Media::of_url);
            Some(Part::Inline(media.ok_or("a file must be a data: URL")?))
        }
        other => return Err(format!("parts of the type '{other}' are not supported")),
    })
}

/// Returns the writer of an answer. `has_usage`: whether a stream ends with the usage.
pub(crate) fn writer(is_completion: bool, is_stream: bool, has_usage: bool) -> Box<dyn AnswerWriter> {
    match (is_stream, is_completion) {
        (true, _) => Box::new(ChunkWriter { is_completion, has_usage, thoughts: 0, images: 0 }),
        (false, true) => Box::new(WholeAnswer::new(completion)),
        (false, false) => Box::new(WholeAnswer::new(chat)),
    }
}

fn chat(answer: &WholeAnswer, head: &AnswerHead, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    let reasoning = answer.thoughts.iter().map(|thought| match thought {
        Thought::Text { text, .. } => text.as_str(),
        Thought::Redacted(_) => "",
    });
    let signed = answer.thoughts.iter().filter(|thought| is_of_anthropic(thought));
    let mut message = present(json!({
        "role": "assistant",
        "reasoning_content": Some(reasoning.collect::<String>()).filter(|text| !text.is_empty()),
        "thinking_blocks": list_or_null(signed.enumerate().map(|(index, thought)| thinking_block(index, thought))),
        "images": list_or_null(answer.images.iter().enumerate().map(|(index, url)| image(index, url))),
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
    let AnswerHead { id, model, created, .. } = head;
    let choices = choice.as_slice();
    let usage = tokens.map(usage);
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

/// Whether the provider needs this block back with its signature.
fn is_of_anthropic(thought: &Thought) -> bool {
    let (Thought::Text { signature, .. } | Thought::Redacted(signature)) = thought;
    is_signed(signature)
}

/// Returns an entry of `thinking_blocks`, a member that LiteLLM has introduced. OpenAI's library needs `index` to join the
/// lists of a stream.
fn thinking_block(index: usize, thought: &Thought) -> Value {
    let mut block = thought.block();
    block["index"] = index.into();
    block
}

/// Returns an entry of `images`, a member that OpenRouter has introduced.
fn image(index: usize, url: &str) -> Value {
    json!({"index": index, "type": "image_url", "image_url": {"url": url}})
}

fn reason(finish: Finish) -> &'static str {
    match finish {
        Finish::Stop | Finish::StopSequence => "stop",
        Finish::Length => "length",
        Finish::ToolCalls => "tool_calls",
        Finish::Filtered => "content_filter",
    }
}

struct ChunkWriter {
    is_completion: bool,
    has_usage: bool,
    /// Number of entries that were written to `thinking_blocks` and to `images`.
    thoughts: usize,
    images: usize,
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
            Piece::Thought(thought) if is_of_anthropic(thought) => {
                self.thoughts += 1;
                (json!({"thinking_blocks": [thinking_block(self.thoughts - 1, thought)]}), None)
            }
            Piece::Image(url) => {
                self.images += 1;
                (json!({"images": [image(self.images - 1, url)]}), None)
            }
            Piece::Call { position, call } => {
                let mut call = tool_call(call, "");
                call["index"] = position.into();
                (json!({"tool_calls": [call]}), None)
            }
            Piece::Arguments { position, text } => {
                (json!({"tool_calls": [{"index": position, "function": {"arguments": text}}]}), None)
            }
            Piece::NoArguments { position } => return self.write(head, Piece::Arguments { position, text: "{}" }, out),
            Piece::Thought(_) | Piece::Extra(..) | Piece::Suspension => return,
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
