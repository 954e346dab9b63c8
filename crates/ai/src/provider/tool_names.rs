//! Fits the names of tools to what a provider takes. Clients of MCP join the names of server and tool into long ones.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::chat::elements_mut;
use crate::provider::call_ids::short_hash;
use crate::provider::members::Recipient;

/// Replaces the names that do not fit in a request of either format: in its tools, its choice and its earlier calls.
/// Returns the client's name for each new one. A new name depends only on the old one, so it is the same in each turn.
pub(crate) fn fit(recipient: Recipient, request: &mut Value) -> BTreeMap<String, String> {
    let mut originals = BTreeMap::new();
    let len_max = match recipient {
        Recipient::OpenAi | Recipient::Bedrock => 64,
        Recipient::Anthropic => 128,
        _ => return originals,
    };
    let mut replace = |named: &mut Value| {
        let name =
            if named["function"].is_object() { named["function"].get_mut("name") } else { named.get_mut("name") };
        if let Some(Value::String(name)) = name
            && let Some(new) = fitted(name, len_max)
        {
            originals.insert(new.clone(), std::mem::replace(name, new));
        }
    };

    elements_mut(request.get_mut("tools")).for_each(&mut replace);
    if let Some(choice) = request.get_mut("tool_choice") {
        replace(choice);
    }
    for message in elements_mut(request.get_mut("messages")) {
        elements_mut(message.get_mut("tool_calls")).for_each(&mut replace);
        elements_mut(message.get_mut("content")).filter(|block| block["type"] == "tool_use").for_each(&mut replace);
    }
    originals
}

/// Returns `None` if the name fits. The model chooses a tool by its name, so the new one keeps both ends of a long name.
fn fitted(name: &str, len_max: usize) -> Option<String> {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | '-');
    if name.len() <= len_max && name.chars().all(is_allowed) {
        return None;
    }

    let mut new = format!("{}_{}", name.replace(|character| !is_allowed(character), "_"), short_hash(name));
    let excess = new.len().saturating_sub(len_max);
    if excess > 0 {
        let start = len_max / 4;
        new.replace_range(start..=start + excess, "_");
    }
    Some(new)
}
