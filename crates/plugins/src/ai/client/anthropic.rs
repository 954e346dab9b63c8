//! Anthropic's messages as the format of a client.

use serde_json::{Value, json};
use tidegate_core::traffic::models::TokenCounts;

use crate::ai::chat::event::Finish;
use crate::ai::chat::{Chat, Message, Part, Role, Tool, ToolChoice, call_arguments, items, only_text, required};
use crate::ai::client::answer::{AnswerHead, AnswerWriter, Piece, WholeAnswer};
use crate::ai::frames::write_event;

/// Reads a request. The caller sets `max_tokens` and `is_stream`.
pub(crate) fn read(source: &Value) -> Result<Chat<'_>, String> {
    let system = Message { role: Role::System, parts: parts(&source["system"])? };
    let system = Some(system).filter(|system| !system.parts.is_empty()).map(Ok);
    let choice = &source["tool_choice"];
    Ok(Chat {
        source,
        messages: system.into_iter().chain(items(&source["messages"]).iter().map(message)).collect::<Result<_, _>>()?,
        tools: items(&source["tools"]).iter().map(tool).collect::<Result<_, _>>()?,
        tool_choice: match choice["type"].as_str() {
            None => None,
            Some("any") => Some(ToolChoice::Required),
            Some("none") => Some(ToolChoice::None),
            Some("tool") => Some(ToolChoice::Named(required(choice, "name")?)),
            Some("auto") => Some(ToolChoice::Auto),
            Some(other) => return Err(format!("a 'tool_choice' of the type '{other}' is not supported")),
        },
        is_serial: choice["disable_parallel_tool_use"] == true,
        max_tokens: None,
        stop: source["stop_sequences"].as_array().map(|all| all.iter().filter_map(Value::as_str).collect()),
        answer_schema: source["output_config"]["format"].get("schema"),
        is_stream: false,
        is_completion: false,
    })
}

fn tool(tool: &Value) -> Result<Tool<'_>, String> {
    match tool["type"].as_str() {
        None | Some("custom") => Tool::read(tool, "input_schema"),
        Some(other) => Err(format!("tools of the type '{other}' are not supported")),
    }
}

fn message(message: &Value) -> Result<Message<'_>, String> {
    let role = match required(message, "role")? {
        "system" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        other => return Err(format!("the role '{other}' is not supported")),
    };
    Ok(Message { role, parts: parts(&message["content"])? })
}

fn parts(content: &Value) -> Result<Vec<Part<'_>>, String> {
    let mut found = Vec::from_iter(content.as_str().and_then(|text| Part::text(text, &Value::Null)));
    // Other providers take images only after the results of tools, not in them.
    let mut attachments = Vec::new();
    for block in items(content) {
        let source = &block["source"];
        match (required(block, "type")?, source["type"].as_str()) {
            ("text", _) => found.extend(Part::text(required(block, "text")?, &block["cache_control"])),
            ("image" | "document", Some("base64")) => {
                found.push(Part::Inline {
                    media_type: required(source, "media_type")?,
                    data: required(source, "data")?,
                });
            }
            ("image", Some("url")) => found.push(Part::ImageUrl(required(source, "url")?)),
            ("document", Some("text")) => found.extend(Part::text(required(source, "data")?, &Value::Null)),
            ("tool_use", _) => {
                let (id, name) = (required(block, "id")?, required(block, "name")?);
                found.push(Part::Call { id, name, arguments: call_arguments(id, &block["input"])?, signature: None });
            }
            ("tool_result", _) => {
                let (texts, others): (Vec<_>, Vec<_>) =
                    parts(&block["content"])?.into_iter().partition(|part| matches!(part, Part::Text { .. }));
                let (id, text) = (required(block, "tool_use_id")?, only_text(&texts)?);
                found.push(Part::Result { id, text, is_error: block["is_error"] == true });
                attachments.extend(others);
            }
            // Only the model that wrote them can read them.
            ("thinking" | "redacted_thinking", _) => {}
            (other, _) => return Err(format!("this block of the type '{other}' is not supported")),
        }
    }
    found.append(&mut attachments);
    Ok(found)
}

/// Returns the writer of an answer. It leaves reasoning out, because a block of that type needs Anthropic's signature.
pub(crate) fn writer(is_stream: bool) -> Box<dyn AnswerWriter> {
    if is_stream { Box::<EventWriter>::default() } else { Box::new(WholeAnswer::new(whole)) }
}

fn whole(answer: &WholeAnswer, head: &AnswerHead, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    let text = (!answer.text.is_empty()).then(|| json!({"type": "text", "text": answer.text}));
    let calls = answer.calls.iter().map(|(call, arguments)| {
        // `Translation` has checked that this is an object.
        let input = serde_json::from_str::<Value>(arguments).ok();
        json!({"type": "tool_use", "id": call.id, "name": call.name, "input": input})
    });
    document(head, text.into_iter().chain(calls).collect(), finish, tokens)
}

fn document(head: &AnswerHead, content: Vec<Value>, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    json!({
        "id": head.id, "type": "message", "role": "assistant", "model": head.model, "content": content,
        "stop_reason": finish.map(reason), "stop_sequence": null, "usage": usage(tokens),
    })
}

fn usage(tokens: TokenCounts) -> Value {
    json!({
        "input_tokens": tokens.prompt.saturating_sub(tokens.cached + tokens.cache_written),
        "cache_read_input_tokens": tokens.cached,
        "cache_creation_input_tokens": tokens.cache_written,
        "output_tokens": tokens.completion,
    })
}

fn reason(finish: Finish) -> &'static str {
    match finish {
        Finish::Stop => "end_turn",
        Finish::Length => "max_tokens",
        Finish::ToolCalls => "tool_use",
        Finish::Filtered => "refusal",
    }
}

#[derive(Default)]
struct EventWriter {
    /// Number of blocks that have begun. The last one is open.
    blocks: usize,
    /// The index of each tool call's block.
    calls: Vec<usize>,
    /// The indexes of the blocks that end only with the answer. Clients may run a tool when its block ends.
    suspended: Vec<usize>,
}

impl AnswerWriter for EventWriter {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>) {
        match piece {
            Piece::Start(tokens) => {
                event("message_start", json!({"message": document(head, Vec::new(), None, tokens)}), out)
            }
            Piece::Text(text) => {
                if self.blocks == 0 || self.calls.last() == Some(&(self.blocks - 1)) {
                    self.begin_block(json!({"type": "text", "text": ""}), out);
                }
                let delta = json!({"type": "text_delta", "text": text});
                event("content_block_delta", json!({"index": self.blocks - 1, "delta": delta}), out);
            }
            Piece::Call { call, .. } => {
                self.calls.push(self.blocks);
                self.begin_block(json!({"type": "tool_use", "id": call.id, "name": call.name, "input": {}}), out);
            }
            // A block begins with an empty input.
            Piece::NoArguments { .. } | Piece::Reasoning(_) | Piece::Extra(..) => {}
            Piece::Arguments { position, text } => {
                let delta = json!({"type": "input_json_delta", "partial_json": text});
                event("content_block_delta", json!({"index": self.calls.get(position), "delta": delta}), out);
            }
            Piece::Suspension => self.suspended.extend(self.calls.last()),
            Piece::End(finish, tokens) => {
                self.end_block(out);
                self.suspended.iter().for_each(|index| event("content_block_stop", json!({"index": index}), out));
                let delta = json!({"stop_reason": finish.map(reason), "stop_sequence": null});
                event("message_delta", json!({"delta": delta, "usage": usage(tokens)}), out);
                event("message_stop", json!({}), out);
            }
        }
    }
}

impl EventWriter {
    fn begin_block(&mut self, block: Value, out: &mut Vec<u8>) {
        self.end_block(out);
        event("content_block_start", json!({"index": self.blocks, "content_block": block}), out);
        self.blocks += 1;
    }

    fn end_block(&self, out: &mut Vec<u8>) {
        if let Some(index) = self.blocks.checked_sub(1).filter(|index| self.suspended.last() != Some(index)) {
            event("content_block_stop", json!({"index": index}), out);
        }
    }
}

fn event(name: &str, mut data: Value, out: &mut Vec<u8>) {
    data["type"] = name.into();
    write_event(name, data, out);
}
