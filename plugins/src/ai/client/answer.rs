//! Puts the events of a provider in order for the writer of a client's format.

use serde_json::{Map, Value};
use tidegate_core::traffic::models::TokenCounts;

use crate::ai::chat::event::{AnswerEvent, Finish};

/// Maximum number of tool calls in an answer. Further ones are dropped.
const CALLS_MAX: usize = 1_024;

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
    /// Comes last.
    End(Finish, TokenCounts),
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
    /// The slot of each call, its id, and whether it has arguments.
    calls: Vec<(u64, String, bool)>,
    /// Makes the ids that the provider leaves out differ from those in other answers.
    call_prefix: String,
    finish: Option<Finish>,
}

/// A whole answer, which `render` writes at its end.
pub(crate) struct WholeAnswer {
    pub text: String,
    pub reasoning: String,
    /// Each with its arguments.
    pub calls: Vec<(ToolCall, String)>,
    extra: Map<String, Value>,
    render: fn(&WholeAnswer, &AnswerHead, Finish, TokenCounts) -> Value,
}

impl Translation {
    /// `head` has the values for what the provider leaves out.
    pub(crate) fn new(writer: Box<dyn AnswerWriter>, head: AnswerHead) -> Self {
        let call_prefix = format!("call_{}", head.id.get(..24).unwrap_or(&head.id));
        Self { writer, head, is_identified: false, is_started: false, calls: Vec::new(), call_prefix, finish: None }
    }

    /// Translates an event. `tokens`: the counts so far.
    pub(crate) fn add(&mut self, event: &AnswerEvent<'_>, tokens: TokenCounts, out: &mut Vec<u8>) {
        match event {
            AnswerEvent::Start { id, model, created } if !self.is_identified && !self.is_started => {
                let text = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
                self.is_identified = text(id).or(text(model)).is_some();
                text(id).into_iter().for_each(|id| self.head.id = id);
                text(model).into_iter().for_each(|model| self.head.model = model);
                if !created.is_null() {
                    self.head.created = (*created).clone();
                }
            }
            AnswerEvent::Text(text) if !text.is_empty() => self.write(Piece::Text(text), tokens, out),
            AnswerEvent::Reasoning(text) if !text.is_empty() => self.write(Piece::Reasoning(text), tokens, out),
            AnswerEvent::Call { slot, id, name, signature } => {
                let position = self.calls.len();
                // Some servers repeat the id and the name with each piece of the arguments.
                if position == CALLS_MAX || self.calls.iter().any(|call| (call.0, &*call.1) == (*slot, *id)) {
                    return;
                }
                let id = if id.is_empty() { format!("{}_{position}", self.call_prefix) } else { (*id).to_owned() };
                self.calls.push((*slot, id.clone(), false));
                let call = ToolCall { id, name: (*name).to_owned(), signature: signature.map(str::to_owned) };
                self.write(Piece::Call { position, call: &call }, tokens, out);
            }
            AnswerEvent::Arguments { slot, text } if !text.is_empty() => {
                if let Some(position) = self.calls.iter().rposition(|call| call.0 == *slot) {
                    self.calls[position].2 = true;
                    self.write(Piece::Arguments { position, text }, tokens, out);
                }
            }
            AnswerEvent::Extra(name, value) => self.write(Piece::Extra(name, value), tokens, out),
            AnswerEvent::Finish(finish) => self.finish = Some(*finish),
            _ => {}
        }
    }

    /// Writes the end of the answer.
    pub(crate) fn end(&mut self, tokens: TokenCounts, out: &mut Vec<u8>) {
        let finish = match self.finish {
            None | Some(Finish::Stop) if !self.calls.is_empty() => Finish::ToolCalls,
            finish => finish.unwrap_or(Finish::Stop),
        };
        for (position, _) in std::mem::take(&mut self.calls).iter().enumerate().filter(|(_, call)| !call.2) {
            self.write(Piece::NoArguments { position }, tokens, out);
        }
        self.write(Piece::End(finish, tokens), tokens, out);
    }

    fn write(&mut self, piece: Piece<'_>, tokens: TokenCounts, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.is_started, true) {
            self.writer.write(&self.head, Piece::Start(tokens), out);
        }
        self.writer.write(&self.head, piece, out);
    }
}

impl WholeAnswer {
    pub(crate) fn new(render: fn(&WholeAnswer, &AnswerHead, Finish, TokenCounts) -> Value) -> Self {
        Self { text: String::new(), reasoning: String::new(), calls: Vec::new(), extra: Map::new(), render }
    }
}

impl AnswerWriter for WholeAnswer {
    fn write(&mut self, head: &AnswerHead, piece: Piece<'_>, out: &mut Vec<u8>) {
        match piece {
            Piece::Start(_) => {}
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
