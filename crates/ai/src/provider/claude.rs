//! What Claude's models require of a request, at Anthropic and in Bedrock.

use serde_json::{Value, json};

use crate::chat::reasoning::{Reasoning, budget_below, is_signed};
use crate::chat::{Chat, Message, Part, Role, ToolChoice};

/// The limit of an answer in tokens, besides its reasoning, if neither the client nor the config has one.
pub(super) const MAX_TOKENS: u64 = 4_096;
/// Both APIs have no mode for JSON without a schema.
const JSON_INSTRUCTION: &str = "Respond with one valid JSON object and nothing else, without a code fence.";

/// The parameters of a request that depend on each other and on the model.
pub(super) struct ClaudeParameters<'a> {
    pub thinking: Value,
    pub effort: Option<&'a str>,
    pub max_tokens: Option<u64>,
    pub temperature: Value,
    pub top_p: Value,
    pub top_k: Value,
}

impl<'a> ClaudeParameters<'a> {
    pub(super) fn new(chat: &Chat<'a>, model: &str) -> Self {
        let version = version(model);
        let (thinking, effort) = chat.reasoning().map(|it| thinking(chat, it, version)).unwrap_or_default();
        let is_fixed = version >= Some((4, 7)) || thinking["type"].as_str().is_some_and(|kind| kind != "disabled");
        let sampling = |name: &str| match &chat.source[name] {
            value if !is_fixed || value.is_null() => at_most_one(value, name != "top_k"),
            value => {
                if name == "top_k" || value.as_f64() != Some(1.0) {
                    chat.dropped.add(name);
                }
                Value::Null
            }
        };
        let max_tokens = chat.max_tokens.or(thinking["budget_tokens"].as_u64().map(|it| it.saturating_add(MAX_TOKENS)));
        let [temperature, top_p, top_k] = ["temperature", "top_p", "top_k"].map(sampling);
        let mut parameters = Self { thinking, effort, max_tokens, temperature, top_p, top_k };
        if version >= Some((4, 1)) {
            parameters.keep_temperature_or_top_p(chat);
        }
        parameters
    }

    /// Removes one of the two, if possible one that has its default.
    fn keep_temperature_or_top_p(&mut self, chat: &Chat<'_>) {
        match (self.temperature.as_f64(), self.top_p.as_f64()) {
            (None, _) | (_, None) => {}
            (_, Some(1.0)) => self.top_p = Value::Null,
            (Some(1.0), _) => self.temperature = Value::Null,
            _ => {
                self.top_p = Value::Null;
                chat.dropped.add("top_p");
            }
        }
    }
}

/// Returns `thinking` and the effort.
fn thinking<'a>(chat: &Chat<'a>, reasoning: Reasoning<'a>, version: Option<(u32, u32)>) -> (Value, Option<&'a str>) {
    let is_adaptive = version >= Some((4, 6));
    // Anthropic's effort does not turn reasoning on, while OpenAI's does.
    let has_effort = is_adaptive || chat.is_of_anthropic;
    let effort =
        reasoning.effort.filter(|it| has_effort && *it != "none").map(|it| if it == "minimal" { "low" } else { it });
    let mut thinking = match reasoning.thinking {
        Value::Null if chat.is_of_anthropic => Value::Null,
        Value::Null if reasoning.is_off() => json!({"type": "disabled"}),
        Value::Null if is_adaptive => json!({"type": "adaptive"}),
        Value::Null => json!({"type": "enabled", "budget_tokens": reasoning.budget()}),
        own => {
            reasoning.effort.iter().filter(|_| !has_effort).for_each(|_| chat.dropped.add(reasoning.effort_name));
            own.clone()
        }
    };
    // Some servers with OpenAI's API have a `thinking` with further members.
    if let Some(members) = thinking.as_object_mut().filter(|_| !chat.is_of_anthropic) {
        let is_known = |name: &str| ["type", "budget_tokens", "display"].contains(&name);
        members.keys().filter(|name| !is_known(name)).for_each(|name| chat.dropped.add(&format!("thinking.{name}")));
        members.retain(|name, _| is_known(name));
    }
    if thinking["type"] == "enabled" {
        let budget = budget_below(reasoning.budget(), chat.max_tokens.unwrap_or(u64::MAX));
        match budget.filter(|_| allows_budget(chat) && version.is_none_or(|version| version >= (3, 7))) {
            Some(budget) => thinking["budget_tokens"] = budget.into(),
            None => {
                chat.dropped.add(if reasoning.thinking.is_null() { reasoning.effort_name } else { "thinking" });
                thinking = Value::Null;
            }
        }
    }
    (thinking, effort)
}

/// Whether the request can have a budget for reasoning: it forces no tool, begins no answer, and the answer that began
/// the current series of tool calls has its signed reasoning.
fn allows_budget(chat: &Chat<'_>) -> bool {
    let turns = chat.turns();
    let has_results = |parts: &[&Part<'_>]| parts.iter().any(|part| matches!(part, Part::Result { .. }));
    let series = turns.iter().rev().take_while(|(role, parts)| *role == Role::Assistant || has_results(parts));
    let first = series.filter(|(role, _)| *role == Role::Assistant).last();
    first.is_none_or(|(_, parts)| matches!(parts.first(), Some(Part::Thought { .. } | Part::Redacted(_))))
        && turns.last().is_none_or(|(role, _)| *role == Role::User)
        && !matches!(chat.tool_choice, Some(ToolChoice::Required | ToolChoice::Named(_)))
}

/// Returns the value, or 1 in place of a greater one if it `is_bounded`. OpenAI's temperature goes up to 2.
pub(super) fn at_most_one(value: &Value, is_bounded: bool) -> Value {
    if is_bounded && value.as_f64() > Some(1.0) { json!(1) } else { value.clone() }
}

/// Returns the version in a name such as `claude-3-7-sonnet-20250219` or `us.anthropic.claude-opus-5`.
fn version(model: &str) -> Option<(u32, u32)> {
    let words = model.split_once("claude-")?.1.split(['-', '.', '@', ':']);
    let mut numbers = words.map(|word| word.parse::<u32>().ok().filter(|it| *it < 100)).skip_while(Option::is_none);
    Some((numbers.next()??, numbers.next().flatten().unwrap_or(0)))
}

/// Whether the model can be held to the schemas of tools.
pub(super) fn has_strict_tools(model: &str) -> bool {
    version(model).is_none_or(|version| version > (4, 0))
}

/// Changes the messages to what both APIs take. `is_claude`: whether the model can read Anthropic's signatures.
pub(super) fn fit_messages(chat: &mut Chat<'_>, is_claude: bool) {
    chat.retain_thoughts(|signature| is_claude && is_signed(signature));
    for message in &mut chat.messages {
        message.parts.retain(|part| !matches!(part, Part::Text(text) if text.trim().is_empty()));
        message.parts.dedup_by(|a, b| matches!((a, b), (Part::CacheMark(_), Part::CacheMark(_))));
    }
    // The mark of an empty text stands for the end of the message before it.
    for at in 0..chat.messages.len() {
        if matches!(chat.messages[at].parts.first(), Some(Part::CacheMark(_))) {
            let mark = chat.messages[at].parts.remove(0);
            match chat.messages[..at].iter_mut().rfind(|message| !message.parts.is_empty()) {
                Some(earlier) if matches!(earlier.parts.last(), Some(Part::CacheMark(_))) => {}
                Some(earlier) => earlier.parts.push(mark),
                None => chat.dropped.add("content.cache_control"),
            }
        }
    }
    if chat.answer_schema.is_some_and(Value::is_null) {
        // It is named too, because an instruction guarantees nothing.
        chat.dropped.add("response_format");
        chat.messages.push(Message { role: Role::System, parts: vec![Part::Text(JSON_INSTRUCTION)] });
    }
}
