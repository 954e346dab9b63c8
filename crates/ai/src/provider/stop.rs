//! Fits the texts at which a model stops to what it takes.

use serde_json::Value;

use crate::chat::Chat;
use crate::chat::dropped::DroppedMembers;
use crate::provider::members::Recipient;
use crate::provider::{bedrock, openai};

/// Removes the texts that the model would refuse, and names the member if there are any.
pub(super) fn fit(chat: &mut Chat<'_>, recipient: Recipient, model: &str) {
    let Some(texts) = &mut chat.stop else { return };
    // An empty text stops nothing.
    texts.retain(|text| !text.is_empty());
    let asked = texts.len();

    if recipient == Recipient::Anthropic || (recipient == Recipient::Bedrock && bedrock::is_claude(model)) {
        texts.retain(|text| !text.trim().is_empty());
    }
    texts.truncate(texts_max(recipient, model));

    if texts.len() < asked {
        chat.dropped.add(if chat.is_of_anthropic { "stop_sequences" } else { "stop" });
    }
    chat.stop.take_if(|texts| texts.is_empty());
}

/// Whether OpenAI's model takes this member `stop`.
pub(super) fn fits_openai(stop: &Value, model: &str) -> bool {
    let texts_max = texts_max(Recipient::OpenAi, model);
    stop.is_null() || (texts_max > 0 && stop.get(texts_max).is_none())
}

/// As `fit`, for a request to OpenAI in its own format.
pub(super) fn fit_to_openai(request: &mut Value, model: &str, dropped: &DroppedMembers) {
    let Some(stop) = request.get_mut("stop").filter(|stop| !fits_openai(stop, model)) else { return };
    if !stop.as_array().is_some_and(Vec::is_empty) {
        dropped.add("stop");
    }
    match (stop, texts_max(Recipient::OpenAi, model)) {
        (Value::Array(texts), texts_max @ 1..) => texts.truncate(texts_max),
        (stop, _) => *stop = Value::Null,
    }
}

fn texts_max(recipient: Recipient, model: &str) -> usize {
    match recipient {
        Recipient::OpenAi if !openai::takes_stop(model) => 0,
        Recipient::OpenAi => 4,
        Recipient::Gemini | Recipient::Cohere | Recipient::CohereV1 => 5,
        _ => usize::MAX,
    }
}
