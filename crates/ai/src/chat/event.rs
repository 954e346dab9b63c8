//! The parts of an answer, in the same form for all providers.

use std::borrow::Cow;

use serde_json::Value;

use crate::chat::exact::Exact;
use crate::chat::media::Media;
use crate::chat::reasoning::UNSIGNED;
use crate::chat::usage::ReportedUsage;

#[derive(Debug)]
pub(crate) enum AnswerEvent<'a> {
    /// What identifies the answer; each member may be null. Repetitions are ignored.
    Start {
        id: &'a Value,
        model: &'a Value,
        created: &'a Value,
    },
    Text(&'a str),
    /// `signature` is one of the gateway's, for the case that no `Signature` follows.
    Reasoning {
        text: &'a str,
        signature: &'static str,
    },
    /// Anthropic's signature, which ends a block of reasoning.
    Signature(&'a str),
    /// Reasoning that the provider has encrypted.
    Redacted(&'a str),
    /// An image or a sound that the model has generated.
    Media(Media<'a>),
    /// The text at which the model has stopped.
    StopSequence(&'a str),
    /// Text with which the model declines to answer.
    Refusal(&'a str),
    /// Begins a tool call. `slot` is the provider's number for it, and `id` may be empty.
    Call {
        slot: u64,
        id: &'a str,
        name: &'a str,
        signature: Option<&'a str>,
    },
    /// A piece of the arguments of the latest call in this slot, as JSON text.
    Arguments {
        slot: u64,
        text: Cow<'a, str>,
    },
    /// A member that only this provider has, which a whole answer keeps.
    Extra(&'static str, &'a Value),
    Finish(Finish),
    /// The answer is not usable, for this reason. Unlike after `Error`, the usage may still follow.
    Failure(String),
    /// Running totals. They are final if they follow `Finish` or `Failure`.
    Usage(ReportedUsage),
    Error(ModelError),
    /// Nothing follows.
    End,
}

/// Receives the events that a provider's module finds in a document.
pub(crate) type Emit<'e> = &'e mut dyn FnMut(AnswerEvent<'_>);

/// Why the model stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finish {
    Stop,
    StopSequence,
    Length,
    ToolCalls,
    Filtered,
}

/// An error of a provider or of the gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ModelError {
    pub message: String,
    /// The provider's name for the kind of error.
    pub kind: Option<String>,
}

impl Finish {
    /// Reads the reason of any provider, as their libraries list them. Returns `None` for a reason that stands for a
    /// failure, such as `error` or `malformed_function_call`, and for an unknown one.
    pub(crate) fn named(reason: &str) -> Option<Self> {
        Some(match reason.to_ascii_lowercase().as_str() {
            "stop" | "end_turn" | "complete" | "eos" | "eos_token" => Self::Stop,
            "stop_sequence" => Self::StopSequence,
            "length" | "max_tokens" | "model_length" | "model_context_window_exceeded" => Self::Length,
            // The answer is incomplete, and a further request can continue it.
            "pause_turn" | "compaction" | "continuation" => Self::Length,
            "tool_calls" | "tool_call" | "tool_use" | "function_call" => Self::ToolCalls,
            "content_filter"
            | "content_filtered"
            | "guardrail_intervened"
            | "refusal"
            | "error_toxic"
            | "safety"
            | "recitation"
            | "language"
            | "blocklist"
            | "prohibited_content"
            | "spii"
            | "escalation"
            | "model_armor"
            | "pup_limited_disabled"
            | "image_safety"
            | "image_recitation"
            | "image_prohibited_content" => Self::Filtered,
            _ => return None,
        })
    }
}

impl ModelError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), kind: None }
    }

    /// Reads the error document of any provider.
    pub(crate) fn read(document: &Value) -> Option<Self> {
        let document = document.get(0).unwrap_or(document);
        let error = &document["error"];
        let text = |values: &[&Value]| values.iter().find_map(|value| value.as_str().map(str::to_owned));
        let places = [&error["message"], error, &document["message"], &document["Message"], &document["detail"]];
        // Servers that validate with pydantic, such as Mistral's, list the faults in an object.
        let listed =
            || [places[0], places[2], places[4]].into_iter().find(|it| !it.is_null()).map(|it| Exact(it).to_string());
        let message = text(&places).or_else(listed)?;
        Some(Self { message, kind: text(&[&error["type"], &error["status"]]) })
    }
}

/// Emits `Text` if the value is a string.
pub(crate) fn emit_text(text: &Value, emit: Emit<'_>) {
    text.as_str().into_iter().for_each(|text| emit(AnswerEvent::Text(text)));
}

/// Emits `Reasoning` if the value is a string.
pub(crate) fn emit_reasoning(text: &Value, emit: Emit<'_>) {
    text.as_str().into_iter().for_each(|text| emit(AnswerEvent::Reasoning { text, signature: UNSIGNED }));
}

/// Emits `Signature` or `Redacted` for each of the two values that is a string with content.
pub(crate) fn emit_signed(signature: &Value, redacted: &Value, emit: Emit<'_>) {
    first_text([signature]).into_iter().for_each(|signature| emit(AnswerEvent::Signature(signature)));
    first_text([redacted]).into_iter().for_each(|data| emit(AnswerEvent::Redacted(data)));
}

/// Emits `StopSequence` if the value is a string.
pub(crate) fn emit_stop_sequence(text: &Value, emit: Emit<'_>) {
    text.as_str().into_iter().for_each(|text| emit(AnswerEvent::StopSequence(text)));
}

/// Returns the first string that is not empty. Some servers send one text under several names.
pub(crate) fn first_text<const N: usize>(alternatives: [&Value; N]) -> Option<&str> {
    alternatives.into_iter().filter_map(Value::as_str).find(|text| !text.is_empty())
}

/// Emits `Finish` or `Failure`, unless the value is null or empty, as it is before the last piece of a stream.
pub(crate) fn emit_finish(reason: &Value, emit: Emit<'_>) {
    if !reason.is_null() && reason != "" {
        let failure = || AnswerEvent::Failure(format!("the model did not complete its answer: the reason is {reason}"));
        emit(reason.as_str().and_then(Finish::named).map_or_else(failure, AnswerEvent::Finish));
    }
}

/// As `emit_finish`, for the document that marks the end of an answer in an API whose reasons are optional.
pub(crate) fn emit_marked_end(reason: &Value, emit: Emit<'_>) {
    if reason.is_null() || reason == "" { emit(AnswerEvent::Finish(Finish::Stop)) } else { emit_finish(reason, emit) }
}

/// Emits `Usage` if the value is an object with counts.
pub(crate) fn emit_usage(usage: &Value, emit: Emit<'_>) {
    ReportedUsage::read(usage).into_iter().for_each(|usage| emit(AnswerEvent::Usage(usage)));
}

/// Emits the beginning of a tool call if `name` is a string, and then its arguments: a piece of text, or an object.
pub(crate) fn emit_call(slot: u64, [id, name, arguments]: [&Value; 3], signature: Option<&str>, emit: Emit<'_>) {
    if let Some(name) = name.as_str().filter(|name| !name.is_empty()) {
        emit(AnswerEvent::Call { slot, id: id.as_str().unwrap_or_default(), name, signature });
    }
    match arguments {
        Value::String(text) => emit(AnswerEvent::Arguments { slot, text: text.into() }),
        // Streams announce a call with an empty object, which the pieces replace.
        Value::Object(members) if members.is_empty() => {}
        Value::Null => {}
        _ => emit(AnswerEvent::Arguments { slot, text: Exact(arguments).to_string().into() }),
    }
}
