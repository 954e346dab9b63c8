//! Fits the ids of tool calls to what a provider takes. After a failover, a conversation has the ids of another one.

use std::collections::HashMap;

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::Value;

use crate::chat::elements_mut;
use crate::provider::members::Recipient;

/// Number of letters and digits in an id that the gateway makes. Mistral takes no other length.
const ID_CHARS: usize = 9;
const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Whether the recipient takes this id.
pub(crate) fn fits(recipient: Recipient, id: &[u8]) -> bool {
    let has_only = |marks: &[u8]| id.iter().all(|byte| byte.is_ascii_alphanumeric() || marks.contains(byte));
    match recipient {
        Recipient::OpenAi => (1..=40).contains(&id.len()),
        Recipient::Mistral => id.len() == ID_CHARS && has_only(b""),
        // Bedrock itself also takes `.` and `:`, but Claude behind it does not.
        Recipient::Anthropic | Recipient::Bedrock => (1..=64).contains(&id.len()) && has_only(b"_-"),
        _ => true,
    }
}

/// Replaces the ids in messages of either format that do not fit, in calls and results alike. The new id depends only on
/// the old one and on earlier messages, so that it is the same in each turn and the provider's cache stays valid.
pub(crate) fn fit(recipient: Recipient, messages: &mut Value) {
    // Some servers count the calls of each answer from 0.
    let needs_unique = matches!(recipient, Recipient::Mistral | Recipient::Anthropic | Recipient::Bedrock);
    let mut calls = HashMap::<String, usize>::new();
    let mut replace = |id: Option<&mut Value>, is_call: bool| {
        let Some(Value::String(id)) = id else { return };
        let count = calls.entry(id.clone()).or_default();
        *count += usize::from(is_call);
        let repetitions = if needs_unique { count.saturating_sub(1) } else { 0 };
        if repetitions > 0 || !fits(recipient, id.as_bytes()) {
            *id = short_hash(&format!("{repetitions} {id}"));
        }
    };
    for message in elements_mut(Some(messages)) {
        replace(message.get_mut("tool_call_id"), false);
        elements_mut(message.get_mut("tool_calls")).for_each(|call| replace(call.get_mut("id"), true));
        for block in elements_mut(message.get_mut("content")) {
            match block["type"].as_str() {
                Some("tool_use") => replace(block.get_mut("id"), true),
                Some("tool_result") => replace(block.get_mut("tool_use_id"), false),
                _ => {}
            }
        }
    }
}

/// Returns `ID_CHARS` letters and digits that depend only on the text.
pub(super) fn short_hash(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    hash.as_ref()[..ID_CHARS].iter().map(|byte| char::from(ALPHABET[usize::from(*byte) % 62])).collect()
}
