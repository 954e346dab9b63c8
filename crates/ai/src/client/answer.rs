//! Puts the events of a provider in order for the writer of a client's format.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};
use tidegate_core::traffic::models::TokenCounts;

use crate::chat::event::{AnswerEvent, Finish, ModelError};
use crate::chat::exact::{self, Exact};
use crate::chat::reasoning::CALL_SIGNATURE;
use crate::client::request::Api;

/// Maximum number of tool calls in an answer.
const CALLS_MAX: usize = 1_024;
/// Maximum length in bytes of what is kept of an answer: the arguments of its calls, the current block of reasoning,
/// and all that follows a `Piece::Suspension`.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// Number of characters of the request's id in the id that a call gets if the provider gives it none.
const REQUEST_ID_CHARS: usize = 24;

/// What identifies an answer.
#[derive(Clone, Debug)]
pub(crate) struct AnswerHead {
    pub id: String,
    pub model: String,
    /// Unix time in seconds.
    pub created: u64,
    /// The text at which the model has stopped.
    pub stop_sequence: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct ToolCall {
    pub id: String,
    pub name: String,
    pub signature: Option<String>,
}

/// A whole block of reasoning.
#[derive(Clone, Debug)]
pub(crate) enum Thought {
    /// `signature` is Anthropic's, or one of the gateway's.
    Text {
        text: String,
        signature: String,
    },
    Redacted(String),
}

/// One step of an answer. `position` counts its tool calls.
pub(crate) enum Piece<'a> {
    /// Comes first, with the counts that are known.
    Start(TokenCounts),
    Text(&'a str),
    Reasoning(&'a str),
    /// Ends a block of reasoning, and repeats its pieces.
    Thought(&'a Thought),
    /// A `data:` URL.
    Image(&'a str),
    Call {
        position: usize,
        call: &'a ToolCall,
    },
    Arguments {
        position: usize,
        text: &'a str,
    },
    /// Stands in for the arguments of a call that got none.
    NoArguments {
        position: usize,
    },
    Extra(&'static str, &'a Value),
    /// Further content follows, although the arguments of the latest call are incomplete. Comes at most once.
    Suspension,
    /// Comes last, unless the answer has failed. `None`: the provider has named no reason.
    End(Option<Finish>, TokenCounts),
}

/// Writes an answer in the format of a client.
pub(crate) trait AnswerWriter {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>);
}

/// An answer that is being translated.
pub(crate) struct Translation {
    writer: Box<dyn AnswerWriter>,
    head: AnswerHead,
    /// The API of the client.
    api: Api,
    /// Whether Gemini's signatures of calls become blocks of redacted reasoning.
    wraps_signatures: bool,
    is_identified: bool,
    is_started: bool,
    calls: Vec<ReceivedCall>,
    /// The text and the gateway's signature of the block of reasoning that has begun.
    thought: Option<(String, &'static str)>,
    kept_bytes: usize,
    is_suspended: bool,
    /// Whether no text has followed the latest call.
    is_in_call: bool,
    /// Makes the ids that the provider leaves out differ from those in other answers.
    call_prefix: String,
    /// The client's names of the tools that the provider got under other names.
    pub tool_names: BTreeMap<String, String>,
    finish: Option<Finish>,
    /// Why the answer must end with an error. No further piece is written.
    failure: Option<String>,
}

/// A tool call with the arguments that have arrived.
struct ReceivedCall {
    slot: u64,
    /// The provider's id, which may be empty.
    id: String,
    name: String,
    arguments: String,
}

/// Collects the pieces of an answer that is sent as one JSON document, which `render` builds after the last piece.
pub(crate) struct WholeAnswer {
    pub text: String,
    pub thoughts: Vec<Thought>,
    pub images: Vec<String>,
    /// Each with its arguments.
    pub calls: Vec<(ToolCall, String)>,
    /// The position of the first of `calls`.
    pub first_call: usize,
    extra: Map<String, Value>,
    render: Render,
}

type Render = fn(&WholeAnswer, &AnswerHead, Option<Finish>, TokenCounts) -> Value;

impl Translation {
    /// `head` has the values for what the provider leaves out.
    pub(crate) fn new(writer: Box<dyn AnswerWriter>, head: AnswerHead, api: Api, wraps_signatures: bool) -> Self {
        let call_prefix = format!("call_{}", head.id.get(..REQUEST_ID_CHARS).unwrap_or(&head.id));
        Self {
            writer,
            head,
            api,
            wraps_signatures,
            is_identified: false,
            is_started: false,
            calls: Vec::new(),
            thought: None,
            kept_bytes: 0,
            is_suspended: false,
            is_in_call: false,
            call_prefix,
            tool_names: BTreeMap::new(),
            finish: None,
            failure: None,
        }
    }

    /// Translates an event. `tokens`: the counts so far.
    pub(crate) fn add(&mut self, event: &AnswerEvent<'_>, tokens: TokenCounts, out: &mut Vec<u8>) {
        match event {
            _ if self.failure.is_some() => {}
            AnswerEvent::Start { id, model, created } if !self.is_identified && !self.is_started => {
                let text = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
                self.is_identified = text(id).or(text(model)).is_some();
                text(id).into_iter().for_each(|id| self.head.id = id);
                text(model).into_iter().for_each(|model| self.head.model = model);
                let of_date = || created.as_str()?.parse::<jiff::Timestamp>().ok()?.as_second().try_into().ok();
                self.head.created = created.as_u64().or_else(of_date).unwrap_or(self.head.created);
            }
            AnswerEvent::Text(text) | AnswerEvent::Refusal(text) if !text.is_empty() => {
                if matches!(event, AnswerEvent::Refusal(_)) {
                    self.finish = Some(Finish::Filtered);
                }
                self.end_thought(None, tokens, out);
                self.leave_call(tokens, out);
                self.keep(if self.is_suspended { text.len() } else { 0 });
                self.write(Piece::Text(text), tokens, out);
            }
            AnswerEvent::Reasoning { text, signature } if !text.is_empty() => {
                self.leave_call(tokens, out);
                self.keep(text.len());
                self.thought.get_or_insert((String::new(), *signature)).0.push_str(text);
                self.write(Piece::Reasoning(text), tokens, out);
            }
            AnswerEvent::Signature(signature) => self.end_thought(Some(signature), tokens, out),
            AnswerEvent::Redacted(data) => self.add_redacted((*data).to_owned(), tokens, out),
            AnswerEvent::Media(media) if media.is_image() && self.api == Api::Chat => {
                self.write(Piece::Image(&media.url()), tokens, out);
            }
            AnswerEvent::Media(media) => {
                let kind = &media.media_type;
                self.failure = Some(format!("the answer has content of the type '{kind}', which this API cannot hold"));
            }
            AnswerEvent::StopSequence(text) => self.head.stop_sequence = Some((*text).to_owned()),
            AnswerEvent::Call { slot, id, name, signature } if !self.has_begun(*slot, id, name) => {
                self.begin_call(*slot, [*id, *name], *signature, tokens, out);
            }
            AnswerEvent::Arguments { slot, text } if !text.is_empty() => self.add_arguments(*slot, text, tokens, out),
            AnswerEvent::Extra(name, value) => self.write(Piece::Extra(name, value), tokens, out),
            // A later `Stop` does not undo a block or a cut.
            AnswerEvent::Finish(finish) if self.finish.is_none() || *finish != Finish::Stop => {
                self.finish = Some(*finish);
            }
            AnswerEvent::Failure(reason) => self.failure = Some(reason.clone()),
            _ => {}
        }
    }

    /// Writes the end of the answer. Writes nothing if the answer has failed, or if the arguments of a call are no JSON
    /// object.
    pub(crate) fn end(&mut self, tokens: TokenCounts, out: &mut Vec<u8>) -> Result<(), ModelError> {
        self.failure.take().map_or(Ok(()), |reason| Err(ModelError::new(reason)))?;
        if !self.is_started && self.finish.is_none() {
            return Err(ModelError::new("the response of the provider contains no answer"));
        }
        let calls = std::mem::take(&mut self.calls);
        let is_cut = matches!(self.finish, Some(Finish::Length | Finish::Filtered));
        let mut without_arguments = Vec::new();
        for (position, call) in calls.iter().enumerate() {
            let is_last = position + 1 == calls.len();
            // Arguments are text in OpenAI's format, so it can show them as far as they came, with the reason.
            if is_last && is_cut && self.api != Api::Messages {
                continue;
            }
            if call.arguments.is_empty() && !(is_last && (is_cut || self.finish.is_none())) {
                without_arguments.push(position);
            } else if !call.is_complete() {
                let fault = if is_cut { "were cut off" } else { "are no JSON object" };
                return Err(ModelError::new(format!("the arguments of the model's call of '{}' {fault}", call.name)));
            }
        }
        // Only the Messages API returns the arguments as an object, for which they are parsed.
        let mut parsed = Vec::new();
        if self.api == Api::Messages {
            parsed.extend(calls.iter().map(|call| call.arguments.as_bytes()));
        }
        let unparsed =
            |reason: &dyn Display| ModelError::new(format!("cannot parse the arguments of a call: {reason}"));
        let _memory = exact::reserve_trees(&parsed).map_err(|shortage| unparsed(&shortage))?;
        // A tree has a maximum depth, and no numbers beyond the range of a float.
        for arguments in parsed.into_iter().filter(|arguments| !arguments.is_empty()) {
            serde_json::from_slice::<Value>(arguments).map_err(|error| unparsed(&error))?;
        }

        self.end_thought(None, tokens, out);
        without_arguments.into_iter().for_each(|position| self.write(Piece::NoArguments { position }, tokens, out));
        let finish = if calls.is_empty() || is_cut { self.finish } else { Some(Finish::ToolCalls) };
        let is_at_sequence = finish == Some(Finish::Stop) && self.head.stop_sequence.is_some();
        let finish = if is_at_sequence { Some(Finish::StopSequence) } else { finish };
        self.write(Piece::End(finish, tokens), tokens, out);
        Ok(())
    }

    /// Writes an event without content, so that an idle timeout does not end a stream while the model works.
    pub(crate) fn keep_alive(&self, out: &mut Vec<u8>) {
        let is_event = self.api == Api::Messages && self.is_started;
        out.extend_from_slice(if is_event { b"event: ping\ndata: {\"type\":\"ping\"}\n\n" } else { b": ping\n\n" });
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.kept_bytes
    }

    /// Counts bytes that are kept, and fails the answer above their maximum.
    fn keep(&mut self, bytes: usize) {
        self.kept_bytes += bytes;
        if self.kept_bytes > KEPT_BYTES_MAX {
            self.failure = Some("the tool calls or the reasoning of the answer are longer than 16 MiB".to_owned());
        }
    }

    /// Ends the block of reasoning, if one has begun. The provider's `signature` also stands for a block without text.
    fn end_thought(&mut self, signature: Option<&str>, tokens: TokenCounts, out: &mut Vec<u8>) {
        let Some((text, own)) = self.thought.take().or(signature.map(|_| Default::default())) else { return };
        self.kept_bytes -= text.len();
        self.write_thought(&Thought::Text { text, signature: signature.unwrap_or(own).to_owned() }, tokens, out);
    }

    fn add_redacted(&mut self, data: String, tokens: TokenCounts, out: &mut Vec<u8>) {
        self.end_thought(None, tokens, out);
        self.write_thought(&Thought::Redacted(data), tokens, out);
    }

    fn write_thought(&mut self, thought: &Thought, tokens: TokenCounts, out: &mut Vec<u8>) {
        self.leave_call(tokens, out);
        self.keep(match thought {
            _ if !self.is_suspended => 0,
            Thought::Text { text, signature } => text.len() + signature.len(),
            Thought::Redacted(data) => data.len(),
        });
        self.write(Piece::Thought(thought), tokens, out);
    }

    fn begin_call(
        &mut self,
        slot: u64,
        [id, name]: [&str; 2],
        signature: Option<&str>,
        tokens: TokenCounts,
        out: &mut Vec<u8>,
    ) {
        let position = self.calls.len();
        if position == CALLS_MAX {
            self.failure = Some(format!("the answer has more than {CALLS_MAX} tool calls"));
            return;
        }
        self.end_thought(None, tokens, out);
        self.leave_call(tokens, out);
        if let Some(signature) = signature.filter(|_| self.wraps_signatures) {
            self.add_redacted([CALL_SIGNATURE, signature].concat(), tokens, out);
        }
        let own_id = if id.is_empty() { format!("{}_{position}", self.call_prefix) } else { id.to_owned() };
        let own_name = self.tool_names.get(name).map_or(name, String::as_str);
        let call = ToolCall { id: own_id, name: own_name.to_owned(), signature: signature.map(str::to_owned) };
        self.calls.push(ReceivedCall { slot, id: id.to_owned(), name: name.to_owned(), arguments: String::new() });
        self.is_in_call = true;
        self.keep(id.len() + name.len() + signature.map_or(0, str::len));
        self.write(Piece::Call { position, call: &call }, tokens, out);
    }

    /// Whether a call has begun before. Some servers repeat its name, with or without the id, in each piece.
    fn has_begun(&self, slot: u64, id: &str, name: &str) -> bool {
        let mut in_slot = self.calls.iter().rev().filter(|call| call.slot == slot);
        match id {
            "" => in_slot.next().is_some_and(|call| !call.id.is_empty() && call.name == name && !call.is_complete()),
            id => in_slot.any(|call| call.id == id),
        }
    }

    fn add_arguments(&mut self, slot: u64, text: &str, tokens: TokenCounts, out: &mut Vec<u8>) {
        let Some(position) = self.calls.iter().rposition(|call| call.slot == slot) else { return };
        let arguments = &mut self.calls[position].arguments;
        // Cohere sends `null` for a tool without parameters.
        if arguments.is_empty() && matches!(text.trim(), "" | "null") {
            return;
        }
        arguments.push_str(text);
        self.keep(text.len());
        self.write(Piece::Arguments { position, text }, tokens, out);
    }

    /// Precedes text, reasoning and each further call.
    fn leave_call(&mut self, tokens: TokenCounts, out: &mut Vec<u8>) {
        let is_open = std::mem::take(&mut self.is_in_call) && !self.is_suspended;
        if is_open && self.calls.last().is_some_and(|call| !call.is_complete()) {
            self.is_suspended = true;
            self.write(Piece::Suspension, tokens, out);
        }
    }

    fn write(&mut self, piece: Piece<'_>, tokens: TokenCounts, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.is_started, true) {
            self.writer.write(&self.head, Piece::Start(tokens), out);
        }
        self.writer.write(&self.head, piece, out);
    }
}

impl Thought {
    /// Returns the block in Anthropic's format.
    pub(crate) fn block(&self) -> Value {
        match self {
            Self::Text { text, signature } => json!({"type": "thinking", "thinking": text, "signature": signature}),
            Self::Redacted(data) => json!({"type": "redacted_thinking", "data": data}),
        }
    }
}

impl ReceivedCall {
    /// Whether the arguments are a JSON object. Builds no tree, so it needs no memory.
    fn is_complete(&self) -> bool {
        self.arguments.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(&self.arguments).is_ok()
    }
}

impl WholeAnswer {
    pub(crate) fn new(render: Render) -> Self {
        Self {
            text: String::new(),
            thoughts: Vec::new(),
            images: Vec::new(),
            calls: Vec::new(),
            first_call: 0,
            extra: Map::new(),
            render,
        }
    }
}

impl AnswerWriter for WholeAnswer {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>) {
        match piece {
            Piece::Start(_) | Piece::Suspension | Piece::Reasoning(_) => {}
            Piece::Text(text) => self.text.push_str(text),
            Piece::Thought(thought) => self.thoughts.push(thought.clone()),
            Piece::Image(url) => self.images.push(url.to_owned()),
            Piece::Call { call, .. } => self.calls.push((call.clone(), String::new())),
            Piece::Arguments { position, text } => {
                let call = position.checked_sub(self.first_call).and_then(|at| self.calls.get_mut(at));
                call.into_iter().for_each(|(_, arguments)| arguments.push_str(text));
            }
            Piece::NoArguments { position } => self.write(head, Piece::Arguments { position, text: "{}" }, out),
            Piece::Extra(name, value) => drop(self.extra.insert(name.to_owned(), value.clone())),
            Piece::End(finish, tokens) => {
                let mut document = (self.render)(self, head, finish, tokens);
                document.as_object_mut().into_iter().for_each(|members| members.append(&mut self.extra));
                let _ = serde_json::to_writer(out, &Exact(&document));
            }
        }
    }
}

/// Whether a `Translation` has made this id of a call.
pub(crate) fn is_own_call_id(id: &str) -> bool {
    let parts = id.strip_prefix("call_").and_then(|rest| rest.rsplit_once('_'));
    parts.is_some_and(|(request, position)| request.len() == REQUEST_ID_CHARS && position.parse::<usize>().is_ok())
}
