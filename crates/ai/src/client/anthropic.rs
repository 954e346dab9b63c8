//! Anthropic's messages as the format of a client.

use std::collections::VecDeque;

use serde_json::{Value, json};
use tidegate_core::traffic::models::TokenCounts;

use crate::chat::dropped::DroppedMembers;
use crate::chat::event::Finish;
use crate::chat::exact;
use crate::chat::media::Media;
use crate::chat::reasoning::CALL_SIGNATURE;
use crate::chat::{Chat, Message, Part, Role, Tool, ToolChoice, call_arguments, items, required};
use crate::client::answer::{AnswerHead, AnswerWriter, Piece, Thought, WholeAnswer};
use crate::frames::write_event;

/// Reads a request. The caller sets `max_tokens`, `is_stream` and `is_for_vertex`.
pub(crate) fn read<'a>(source: &'a Value, dropped: &'a DroppedMembers) -> Result<Chat<'a>, String> {
    let system = Message { role: Role::System, parts: parts(&source["system"])? };
    let system = Some(system).filter(|system| !system.parts.is_empty()).map(Ok);
    let choice = &source["tool_choice"];
    Ok(Chat {
        source,
        dropped,
        is_of_anthropic: true,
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
        answer_schema: source["output_config"]["format"].get("schema").or(source["output_format"].get("schema")),
        is_stream: false,
        is_completion: false,
        is_for_vertex: false,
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
    let mut found = Vec::from_iter(content.as_str().and_then(Part::text));
    // Other providers take images only after the results of tools, not in them.
    let mut attachments = Vec::new();
    let mut signatures = VecDeque::new();
    for block in items(content) {
        let source = &block["source"];
        match (required(block, "type")?, source["type"].as_str()) {
            ("text", _) => found.extend(Part::text(required(block, "text")?)),
            ("image" | "document", Some("base64")) => {
                found.push(Part::Inline(Media::new(required(source, "media_type")?, required(source, "data")?)));
            }
            ("image", Some("url")) => found.push(Part::ImageUrl(required(source, "url")?)),
            ("document", Some("text")) => found.extend(Part::text(required(source, "data")?)),
            ("tool_use", _) => {
                let id = required(block, "id")?;
                let name = required(block, "name")?;
                let signature = signatures.pop_front();
                found.push(Part::Call { id, name, arguments: call_arguments(id, &block["input"])?, signature });
            }
            ("tool_result", _) => {
                let (texts, others): (Vec<_>, Vec<_>) = parts(&block["content"])?
                    .into_iter()
                    .partition(|it| matches!(it, Part::Text(_) | Part::CacheMark(_)));
                found.extend(Part::result(required(block, "tool_use_id")?, texts, block["is_error"] == true)?);
                attachments.extend(others);
            }
            ("thinking" | "redacted_thinking", _) => {
                match block["data"].as_str().and_then(|it| it.strip_prefix(CALL_SIGNATURE)) {
                    Some(signature) => signatures.push_back(signature),
                    None => found.push(thought(block)?),
                }
            }
            (other, _) => return Err(format!("this block of the type '{other}' is not supported")),
        }
        found.extend(Part::cache_mark(block));
    }
    found.append(&mut attachments);
    Ok(found)
}

/// Reads a block of reasoning.
pub(super) fn thought(block: &Value) -> Result<Part<'_>, String> {
    Ok(match block["type"].as_str() {
        Some("redacted_thinking") => Part::Redacted(required(block, "data")?),
        _ => Part::Thought {
            text: required(block, "thinking")?,
            signature: block["signature"].as_str().unwrap_or_default(),
        },
    })
}

/// Returns the writer of an answer.
pub(crate) fn writer(is_stream: bool) -> Box<dyn AnswerWriter> {
    if is_stream { Box::<EventWriter>::default() } else { Box::new(WholeAnswer::new(whole)) }
}

fn whole(answer: &WholeAnswer, head: &AnswerHead, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    let text = (!answer.text.is_empty()).then(|| json!({"type": "text", "text": answer.text}));
    let calls = answer.calls.iter().map(|(call, arguments)| {
        let mut block = json!({"type": "tool_use", "id": call.id, "name": call.name});
        // Assigned afterwards, because `json!` would copy the tree. `Translation::end` has checked that it parses.
        block["input"] = exact::decode(arguments.as_bytes()).unwrap_or_default();
        block
    });
    document(head, answer.thoughts.iter().map(Thought::block).chain(text).chain(calls).collect(), finish, tokens)
}

fn document(head: &AnswerHead, content: Vec<Value>, finish: Option<Finish>, tokens: TokenCounts) -> Value {
    let mut document = json!({
        "id": head.id, "type": "message", "role": "assistant", "model": head.model, "content": null,
        "stop_reason": finish.map(reason), "stop_sequence": head.stop_sequence, "usage": usage(tokens),
    });
    document["content"] = Value::Array(content);
    document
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
        Finish::StopSequence => "stop_sequence",
        Finish::Length => "max_tokens",
        Finish::ToolCalls => "tool_use",
        Finish::Filtered => "refusal",
    }
}

/// Writes one block after the other. Clients may run a tool when its block ends.
#[derive(Default)]
struct EventWriter {
    /// Number of blocks that have ended, and so the index of the open one.
    blocks: usize,
    open: Option<OpenBlock>,
    /// Number of tool calls whose blocks have begun.
    calls: usize,
    /// What has arrived while the arguments of the open call were incomplete. It is written at the end.
    held: Option<WholeAnswer>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum OpenBlock {
    Text,
    Thought,
    Call(usize),
}

impl AnswerWriter for EventWriter {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>) {
        match (piece, &mut self.held) {
            (Piece::Start(tokens), _) => {
                event("message_start", json!({"message": document(head, Vec::new(), None, tokens)}), out)
            }
            (Piece::Arguments { position, text }, _) if self.open == Some(OpenBlock::Call(position)) => {
                self.add(json!({"type": "input_json_delta", "partial_json": text}), out);
            }
            (Piece::End(finish, tokens), _) => {
                self.write_held(head, out);
                self.end_block(out);
                let delta = json!({"stop_reason": finish.map(reason), "stop_sequence": head.stop_sequence});
                event("message_delta", json!({"delta": delta, "usage": usage(tokens)}), out);
                event("message_stop", json!({}), out);
            }
            (piece, Some(held)) => held.write(head, piece, out),
            (Piece::Suspension, None) => self.held.insert(WholeAnswer::new(whole)).first_call = self.calls,
            (Piece::Text(text), None) => {
                self.enter(OpenBlock::Text, || json!({"type": "text", "text": ""}), out);
                self.add(json!({"type": "text_delta", "text": text}), out);
            }
            (Piece::Reasoning(text), None) => {
                self.enter(OpenBlock::Thought, empty_thought, out);
                self.add(json!({"type": "thinking_delta", "thinking": text}), out);
            }
            (Piece::Thought(Thought::Text { signature, .. }), None) => {
                self.enter(OpenBlock::Thought, empty_thought, out);
                self.add(json!({"type": "signature_delta", "signature": signature}), out);
                self.end_block(out);
            }
            (Piece::Thought(redacted), None) => {
                self.enter(OpenBlock::Thought, || redacted.block(), out);
                self.end_block(out);
            }
            (Piece::Call { position, call }, None) => {
                self.calls += 1;
                let block = || json!({"type": "tool_use", "id": call.id, "name": call.name, "input": {}});
                self.enter(OpenBlock::Call(position), block, out);
            }
            // A block begins with an empty input, and only blanks can follow complete arguments.
            (Piece::NoArguments { .. } | Piece::Arguments { .. } | Piece::Image(_) | Piece::Extra(..), None) => {}
        }
    }
}

impl EventWriter {
    /// Begins a block, unless it is open.
    fn enter(&mut self, kind: OpenBlock, block: impl FnOnce() -> Value, out: &mut Vec<u8>) {
        if self.open != Some(kind) {
            self.end_block(out);
            event("content_block_start", json!({"index": self.blocks, "content_block": block()}), out);
            self.open = Some(kind);
        }
    }

    fn add(&self, delta: Value, out: &mut Vec<u8>) {
        event("content_block_delta", json!({"index": self.blocks, "delta": delta}), out);
    }

    fn end_block(&mut self, out: &mut Vec<u8>) {
        if self.open.take().is_some() {
            event("content_block_stop", json!({"index": self.blocks}), out);
            self.blocks += 1;
        }
    }

    fn write_held(&mut self, head: &AnswerHead, out: &mut Vec<u8>) {
        let Some(held) = self.held.take() else { return };
        for thought in &held.thoughts {
            if let Thought::Text { text, .. } = thought {
                self.write(head, Piece::Reasoning(text), out);
            }
            self.write(head, Piece::Thought(thought), out);
        }
        if !held.text.is_empty() {
            self.write(head, Piece::Text(&held.text), out);
        }
        for (position, (call, text)) in (held.first_call..).zip(&held.calls) {
            self.write(head, Piece::Call { position, call }, out);
            self.write(head, Piece::Arguments { position, text }, out);
        }
    }
}

fn empty_thought() -> Value {
    json!({"type": "thinking", "thinking": "", "signature": ""})
}

fn event(name: &str, mut data: Value, out: &mut Vec<u8>) {
    data["type"] = name.into();
    write_event(name, data, out);
}
