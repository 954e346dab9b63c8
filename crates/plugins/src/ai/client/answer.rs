//! Puts the events of a provider in order for the writer of a client's format.

use serde_json::{Map, Value};
use tidegate_core::traffic::models::TokenCounts;

use crate::ai::chat::event::{AnswerEvent, Finish, ModelError};
use crate::ai::client::error::ClientFormat;

/// Maximum number of tool calls in an answer.
const CALLS_MAX: usize = 1_024;
/// Maximum length in bytes of the arguments of all calls in an answer, which are kept to be checked.
const ARGUMENTS_BYTES_MAX: usize = 16 << 20;

/// What identifies an answer.
#[derive(Clone, Debug)]
pub(crate) struct AnswerHead {
    pub id: String,
    pub model: String,
    pub created: Value,
}

#[derive(Clone, Debug)]
pub(crate) struct ToolCall {
    pub id: String,
    pub name: String,
    pub signature: Option<String>,
}

/// One step of an answer. `position` counts its tool calls.
pub(crate) enum Piece<'a> {
    /// Comes first, with the counts that are known.
    Start(TokenCounts),
    Text(&'a str),
    Reasoning(&'a str),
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
    /// Another call or text follows, although the arguments of the latest call are incomplete.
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
    is_identified: bool,
    is_started: bool,
    calls: Vec<ReceivedCall>,
    arguments_bytes: usize,
    /// Whether no text has followed the latest call.
    is_in_call: bool,
    /// Makes the ids that the provider leaves out differ from those in other answers.
    call_prefix: String,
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
    pub reasoning: String,
    /// Each with its arguments.
    pub calls: Vec<(ToolCall, String)>,
    extra: Map<String, Value>,
    render: Render,
}

type Render = fn(&WholeAnswer, &AnswerHead, Option<Finish>, TokenCounts) -> Value;

impl Translation {
    /// `head` has the values for what the provider leaves out.
    pub(crate) fn new(writer: Box<dyn AnswerWriter>, head: AnswerHead) -> Self {
        let call_prefix = format!("call_{}", head.id.get(..24).unwrap_or(&head.id));
        Self {
            writer,
            head,
            is_identified: false,
            is_started: false,
            calls: Vec::new(),
            arguments_bytes: 0,
            is_in_call: false,
            call_prefix,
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
                if !created.is_null() {
                    self.head.created = (*created).clone();
                }
            }
            AnswerEvent::Text(text) | AnswerEvent::Refusal(text) if !text.is_empty() => {
                if matches!(event, AnswerEvent::Refusal(_)) {
                    self.finish = Some(Finish::Filtered);
                }
                self.leave_call(tokens, out);
                self.write(Piece::Text(text), tokens, out);
            }
            AnswerEvent::Reasoning(text) if !text.is_empty() => self.write(Piece::Reasoning(text), tokens, out),
            AnswerEvent::Call { slot, id, name, signature } if !self.has_begun(*slot, id, name) => {
                let position = self.calls.len();
                if position == CALLS_MAX {
                    self.failure = Some(format!("the answer has more than {CALLS_MAX} tool calls"));
                    return;
                }
                self.leave_call(tokens, out);
                let (id, name) = ((*id).to_owned(), (*name).to_owned());
                let own_id = if id.is_empty() { format!("{}_{position}", self.call_prefix) } else { id.clone() };
                let call = ToolCall { id: own_id, name: name.clone(), signature: signature.map(str::to_owned) };
                self.calls.push(ReceivedCall { slot: *slot, id, name, arguments: String::new() });
                self.is_in_call = true;
                self.write(Piece::Call { position, call: &call }, tokens, out);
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

    /// Writes the end of the answer for a client of this format. Writes nothing if the answer has failed, or if the
    /// arguments of a call are no JSON object.
    pub(crate) fn end(
        &mut self,
        format: ClientFormat,
        tokens: TokenCounts,
        out: &mut Vec<u8>,
    ) -> Result<(), ModelError> {
        self.failure.take().map_or(Ok(()), |reason| Err(ModelError::new(reason)))?;
        if !self.is_started && self.finish.is_none() {
            return Err(ModelError::new("the response of the provider contains no answer"));
        }
        let (calls, is_cut) =
            (std::mem::take(&mut self.calls), matches!(self.finish, Some(Finish::Length | Finish::Filtered)));
        let mut without_arguments = Vec::new();
        for (position, call) in calls.iter().enumerate() {
            let is_last = position + 1 == calls.len();
            // Arguments are text in OpenAI's format, so it can show them as far as they came, with the reason.
            if is_last && is_cut && format == ClientFormat::OpenAi {
                continue;
            }
            if call.arguments.is_empty() && !(is_last && (is_cut || self.finish.is_none())) {
                without_arguments.push(position);
            } else if !call.is_complete() {
                let fault = if is_cut { "were cut off" } else { "are no JSON object" };
                return Err(ModelError::new(format!("the arguments of the model's call of '{}' {fault}", call.name)));
            }
        }
        without_arguments.into_iter().for_each(|position| self.write(Piece::NoArguments { position }, tokens, out));
        let finish = if calls.is_empty() || is_cut { self.finish } else { Some(Finish::ToolCalls) };
        self.write(Piece::End(finish, tokens), tokens, out);
        Ok(())
    }

    /// Returns the size in bytes of the arguments that are kept.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.arguments_bytes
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
        if self.arguments_bytes + text.len() > ARGUMENTS_BYTES_MAX {
            self.failure = Some("the arguments of the tool calls are longer than 16 MiB".to_owned());
            return;
        }
        arguments.push_str(text);
        self.arguments_bytes += text.len();
        self.write(Piece::Arguments { position, text }, tokens, out);
    }

    /// Precedes text and each further call.
    fn leave_call(&mut self, tokens: TokenCounts, out: &mut Vec<u8>) {
        let is_incomplete = |call: &ReceivedCall| !call.arguments.is_empty() && !call.is_complete();
        if std::mem::take(&mut self.is_in_call) && self.calls.last().is_some_and(is_incomplete) {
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

impl ReceivedCall {
    fn is_complete(&self) -> bool {
        serde_json::from_str::<Map<String, Value>>(&self.arguments).is_ok()
    }
}

impl WholeAnswer {
    pub(crate) fn new(render: Render) -> Self {
        Self { text: String::new(), reasoning: String::new(), calls: Vec::new(), extra: Map::new(), render }
    }
}

impl AnswerWriter for WholeAnswer {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>) {
        match piece {
            Piece::Start(_) | Piece::Suspension => {}
            Piece::Text(text) => self.text.push_str(text),
            Piece::Reasoning(text) => self.reasoning.push_str(text),
            Piece::Call { call, .. } => self.calls.push((call.clone(), String::new())),
            Piece::Arguments { position, text } => self.calls[position].1.push_str(text),
            Piece::NoArguments { position } => self.calls[position].1.push_str("{}"),
            Piece::Extra(name, value) => drop(self.extra.insert(name.to_owned(), value.clone())),
            Piece::End(finish, tokens) => {
                let mut document = (self.render)(self, head, finish, tokens);
                document.as_object_mut().into_iter().for_each(|members| members.append(&mut self.extra));
                let _ = serde_json::to_writer(out, &document);
            }
        }
    }
}
