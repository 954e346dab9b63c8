//! The APIs of providers. Each module writes the body for a `Chat`, and finds the events in a whole answer or in one
//! frame of a stream. Documents of unknown types yield no events.

mod anthropic;
mod bedrock;
pub(super) mod by_rules;
pub(super) mod call_ids;
mod claude;
mod cohere;
mod gemini;
pub(super) mod members;
mod ollama;
mod openai;
pub(super) mod same_api;
mod stop;
mod text_generation;
pub(super) mod tool_names;

use bytes::Bytes;
use serde_json::Value;
use tidegate_plugin_kit::decode::json_object::JsonObject;

use crate::chat::event::{AnswerEvent, Emit, ModelError, emit_usage};
use crate::chat::exact::{self, Exact};
use crate::chat::{Chat, Part};
use crate::client::request::Api;
use crate::frames::StreamFrame;
use crate::model_rules::ModelRules;
use crate::provider::members::Recipient;

/// The format of a provider's requests and answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    OpenAi,
    Anthropic,
    Gemini,
    Bedrock,
    /// Version 1 of the API.
    Cohere,
    /// Version 2, which has tools.
    CohereTools,
    Ollama,
    /// The text generation of Hugging Face.
    HuggingFace,
    /// The same with the marks of Llama 2 in the prompt.
    LlamaRaw,
}

impl Dialect {
    /// Returns the dialect in which a request of this API needs no translation.
    pub(crate) fn of(api: Api) -> Option<Self> {
        match api {
            Api::Chat | Api::Completions | Api::Responses | Api::Embeddings => Some(Self::OpenAi),
            Api::Messages => Some(Self::Anthropic),
            Api::Gemini => Some(Self::Gemini),
            Api::Bedrock => Some(Self::Bedrock),
            Api::Free | Api::Unknown => None,
        }
    }

    /// Returns the body of a request. Members that are null are not sent.
    pub(crate) fn write(
        self,
        mut chat: Chat<'_>,
        recipient: Recipient,
        model: &str,
        rules: &ModelRules,
    ) -> Result<Value, String> {
        let chat = &mut chat;
        if self != Self::Gemini && chat.parts().any(|part| matches!(part, Part::Call { signature: Some(_), .. })) {
            chat.dropped.add("content.redacted_thinking");
        }
        if matches!(self, Self::Gemini | Self::Ollama) {
            chat.pair_results()?;
        }
        stop::fit(chat, recipient, rules);

        match self {
            Self::OpenAi => openai::write(chat, recipient, model, rules),
            Self::Anthropic => anthropic::write(chat, model, rules),
            Self::Gemini => gemini::write(chat, rules),
            Self::Bedrock => bedrock::write(chat, rules),
            Self::Cohere => cohere::write(chat, model),
            Self::CohereTools => Ok(cohere::write_with_tools(chat, model, rules, openai::messages(chat, recipient)?)),
            Self::Ollama => ollama::write(chat, model, rules),
            Self::HuggingFace => Ok(text_generation::write(chat, chat.prompt()?)),
            Self::LlamaRaw => Ok(text_generation::write(chat, text_generation::llama_prompt(chat)?)),
        }
    }

    /// Emits the events of a frame. Returns whether the frame is OpenAI's chunk that has only the usage.
    pub(crate) fn read(self, frame: &StreamFrame<'_>, emit: Emit<'_>) -> bool {
        if *frame.data == *b"[DONE]" {
            emit(AnswerEvent::End);
        }
        let _memory = match exact::reserve_translation(&frame.data) {
            Ok(memory) => memory,
            Err(shortage) => {
                read_undecodable(&frame.data, &format!("cannot parse the answer: {shortage}"), emit);
                return false;
            }
        };
        let Ok(document @ Value::Object(_)) = exact::decode(&frame.data) else {
            read_undecodable(&frame.data, "a part of the answer is not valid JSON", emit);
            return false;
        };
        if !document["error"].is_null() || document["type"] == "error" || frame.name.ends_with("Exception") {
            emit_usage(&document["usage"], emit);
            emit(AnswerEvent::Error(
                ModelError::read(&document).unwrap_or_else(|| ModelError::new(Exact(&document).to_string())),
            ));
            return false;
        }
        match self {
            Self::OpenAi => openai::read(&document, emit),
            Self::Anthropic => anthropic::read(&document, emit),
            Self::Gemini => gemini::read(&document, emit),
            Self::Bedrock => bedrock::read(frame.name, &document, emit),
            Self::Cohere | Self::CohereTools => cohere::read(&document, emit),
            Self::Ollama => ollama::read(&document, emit),
            Self::HuggingFace | Self::LlamaRaw => text_generation::read(&document, emit),
        }
        document["usage"].is_object() && document["choices"].get(0).is_none()
    }
}

/// Emits the failure for an object that cannot be decoded, and its usage if that can. An event may repeat parts of the
/// request, so a client can have it nested too deeply.
pub(crate) fn read_undecodable(data: &[u8], reason: &str, emit: Emit<'_>) {
    if !data.starts_with(b"{") {
        return;
    }
    emit(AnswerEvent::Failure(reason.to_owned()));
    let event = JsonObject::parse(&Bytes::copy_from_slice(data)).unwrap_or_default();
    let answer = event.object("response").unwrap_or(event);
    let usage = answer.raw("usage").or(answer.raw("usageMetadata"));
    emit_usage(&usage.and_then(|text| serde_json::from_slice::<Value>(text).ok()).unwrap_or_default(), emit);
}
