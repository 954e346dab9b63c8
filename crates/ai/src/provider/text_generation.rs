//! Servers that continue one text: those of Hugging Face, and Llama 2 in the format `raw`.

use serde_json::{Value, json};

use crate::chat::event::{AnswerEvent, Emit, emit_marked_end, emit_text, emit_usage};
use crate::chat::{Chat, Part, Role, only_text, present};

pub(super) fn write(chat: &Chat<'_>, prompt: String) -> Value {
    let parameters = present(json!({
        "max_new_tokens": chat.max_tokens,
        "temperature": chat.source["temperature"],
        "top_p": chat.source["top_p"],
        "top_k": chat.source["top_k"],
        "stop": chat.stop,
        "return_full_text": false,
    }));
    json!({"inputs": prompt, "parameters": parameters, "stream": chat.is_stream})
}

/// Returns a chat in the template of Llama 2.
pub(super) fn llama_prompt(chat: &Chat<'_>) -> Result<String, String> {
    let system = only_text(chat.system())?;
    let mut system = (!system.is_empty()).then(|| format!("<<SYS>>\n{system}\n<</SYS>>\n\n"));
    let turn = |(role, parts): (Role, Vec<&Part<'_>>)| {
        Ok(match (role, only_text(parts)?) {
            (Role::Assistant, text) => format!(" {text} </s>"),
            (_, text) => format!("<s>[INST] {}{text} [/INST]", system.take().unwrap_or_default()),
        })
    };
    chat.turns().into_iter().map(turn).collect()
}

pub(super) fn read(document: &Value, emit: Emit<'_>) {
    let token = &document["token"];
    let whole = document["generated_text"].as_str().or(document["data"][0]["generated_text"].as_str());
    match whole {
        _ if token["special"] == true => {}
        // Some servers repeat the prompt.
        Some(text) if token.is_null() => {
            emit(AnswerEvent::Text(text.rsplit_once("[/INST]").map_or(text, |it| it.1.trim())))
        }
        _ => emit_text(&token["text"], emit),
    }
    if whole.is_some() {
        emit_marked_end(&document["details"]["finish_reason"], emit);
        [&document["details"], &document["usage"]].into_iter().for_each(|usage| emit_usage(usage, emit));
    }
}
