//! Fits a chat for a provider that has the client's API. Such a request passes unchanged, unless it has members or a
//! history of another provider, as it does after a failover. A search in its text finds out, so most are not decoded.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde_json::Value;
use tidegate_plugin_kit::decode::json_object::JsonObject;

use crate::chat::dropped::DroppedMembers;
use crate::chat::reasoning::{OWN_SIGNATURE, Reasoning};
use crate::chat::{elements_mut, exact, items};
use crate::model_rules::ModelRules;
use crate::provider::members::{Recipient, Sieve};
use crate::provider::{call_ids, openai, stop};

static THINKING_BLOCKS: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("thinking_blocks\""));
static FOREIGN_MEMBERS: LazyLock<[Finder<'static>; 4]> =
    LazyLock::new(|| ["cache_control\"", "\"reasoning", "thinking_blocks\"", "extra_content\""].map(Finder::new));
static OWN_SIGNATURES: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(OWN_SIGNATURE));
static CALL_ID: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"tool_call_id\""));
static USE_ID: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"tool_use_id\""));
static ESCAPE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r"\u00"));

/// Returns the body for a model with these rules.
pub(crate) fn fit(
    mut body: JsonObject,
    recipient: Recipient,
    rules: &ModelRules,
    dropped: &DroppedMembers,
) -> Result<JsonObject, String> {
    stop::fit_member(&mut body, recipient, rules, dropped);
    let sieve = Sieve { recipient, is_of_anthropic: false, keeps_unknown: true, dropped };
    let Some((mut request, _memory)) =
        may_need_changes(&body, &sieve).then(|| exact::decode_body(&body).ok()).flatten()
    else {
        return Ok(body);
    };
    match recipient {
        Recipient::Anthropic => fit_thinking(&mut request, dropped),
        Recipient::Compatible => elements_mut(request.get_mut("messages")).for_each(|it| remove_signed(it, dropped)),
        _ => {
            sieve.apply(&mut request)?;
            if let Some(reasoning) = Reasoning::of(&request).filter(|it| !it.thinking.is_null()) {
                let effort = reasoning.effort.or(openai::effort(reasoning, rules)).map(Value::from);
                if effort.is_none() {
                    dropped.add("thinking");
                }
                request["reasoning_effort"] = effort.into();
                request["thinking"] = Value::Null;
            }
        }
    }
    request.get_mut("messages").into_iter().for_each(|messages| call_ids::fit(recipient, messages));
    if recipient == Recipient::Mistral {
        openai::fit_to_mistral(&mut request);
    }
    Ok(exact::encode_body(&request))
}

fn may_need_changes(body: &JsonObject, sieve: &Sieve<'_>) -> bool {
    let text = |name| searchable(body.raw(name).map_or(&b""[..], |text| text));
    let messages = &*text("messages");
    match sieve.recipient {
        Recipient::Mistral => true,
        Recipient::Compatible => THINKING_BLOCKS.find(messages).is_some(),
        Recipient::OpenAi => {
            let is_foreign = |name: &str| name == "thinking" || sieve.catches(name);
            body.members().any(|(name, _)| str::from_utf8(name).is_ok_and(is_foreign))
                || FOREIGN_MEMBERS.iter().any(|member| member.find(messages).is_some())
                || FOREIGN_MEMBERS[0].find(&text("tools")).is_some()
                || values(&CALL_ID, messages).any(|id| !call_ids::fits(Recipient::OpenAi, id))
        }
        Recipient::Anthropic => {
            let is_own =
                |id: &[u8]| id.starts_with(b"toolu_") || id.starts_with(b"srvtoolu_") || id.starts_with(b"mcptoolu_");
            OWN_SIGNATURES.find(messages).is_some() || !values(&USE_ID, messages).all(is_own)
        }
        _ => false,
    }
}

/// Returns a JSON text without escaped letters and underscores, which would hide a name from the search.
fn searchable(text: &[u8]) -> Cow<'_, [u8]> {
    let has_escapes =
        ESCAPE.find_iter(text).any(|at| matches!(text.get(at + ESCAPE.needle().len()), Some(b'4'..=b'7')));
    let decoded = has_escapes.then(|| serde_json::from_slice::<Value>(text).ok()).flatten();
    decoded.map_or(text.into(), |value| value.to_string().into_bytes().into())
}

/// Returns the strings that follow a name in a JSON text, up to their first quote.
fn values<'a>(name: &'a Finder<'static>, text: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    name.find_iter(text).filter_map(|at| text[at + name.needle().len()..].split(|byte| *byte == b'"').nth(1))
}

/// Removes the `thinking_blocks` that the gateway has written. Those of a server that has this member lack `index`.
fn remove_signed(message: &mut Value, dropped: &DroppedMembers) {
    if message["thinking_blocks"][0]["index"].is_number()
        && let Some(members) = message.as_object_mut()
    {
        members.shift_remove("thinking_blocks");
        dropped.add("messages.thinking_blocks");
    }
}

/// Removes the reasoning of other providers from a request to Anthropic, which checks each signature.
fn fit_thinking(request: &mut Value, dropped: &DroppedMembers) {
    let is_foreign = |block: &Value| {
        [&block["signature"], &block["data"]]
            .iter()
            .any(|it| it.as_str().is_some_and(|it| it.starts_with(OWN_SIGNATURE)))
    };
    let Some(messages) = request.get_mut("messages").and_then(Value::as_array_mut) else { return };
    messages.retain_mut(|message| match message.get_mut("content").and_then(Value::as_array_mut) {
        Some(blocks) if blocks.iter().any(is_foreign) => {
            dropped.add("content.thinking");
            blocks.retain(|block| !is_foreign(block));
            !blocks.is_empty()
        }
        _ => true,
    });
    // With a budget for reasoning, the answer that began the current series of tool calls must begin with reasoning.
    let has_results = |message: &Value| items(&message["content"]).iter().any(|block| block["type"] == "tool_result");
    let series = messages.iter().rev().take_while(|message| message["role"] != "user" || has_results(message));
    let first = series.filter(|message| message["role"] == "assistant").last();
    let lacks_reasoning =
        first.is_some_and(|it| !it["content"][0]["type"].as_str().is_some_and(|it| it.ends_with("thinking")));
    if lacks_reasoning && request["thinking"]["type"] == "enabled" {
        request["thinking"] = Value::Null;
        dropped.add("thinking");
    }
}
