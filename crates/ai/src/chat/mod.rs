//! The one form of a chat into which requests of clients are read, and from which those for providers are written.
//! Answers are a sequence of `event::AnswerEvent`s, whether they arrive whole or as a stream.

pub(super) mod dropped;
pub(super) mod event;
pub(super) mod exact;
pub(super) mod media;
pub(super) mod reasoning;
pub(super) mod usage;

use std::collections::{HashMap, VecDeque};

use serde_json::Value;
use tidegate_base::order::Order;

use crate::chat::dropped::DroppedMembers;
use crate::chat::media::Media;
use crate::chat::reasoning::Reasoning;

/// A request, with the texts of the document that it was read from.
#[derive(Debug)]
pub(crate) struct Chat<'a> {
    /// The client's request, for the members that only one provider has.
    pub source: &'a Value,
    /// Receives the members that a provider cannot take in this request.
    pub dropped: &'a DroppedMembers,
    /// Whether the request has Anthropic's format, and not OpenAI's.
    pub is_of_anthropic: bool,
    pub messages: Vec<Message<'a>>,
    pub tools: Vec<Tool<'a>>,
    pub tool_choice: Option<ToolChoice<'a>>,
    /// Whether the model may call only one tool at a time.
    pub is_serial: bool,
    pub max_tokens: Option<u64>,
    pub stop: Option<Vec<&'a str>>,
    /// Set if the answer must be JSON: its schema, or null.
    pub answer_schema: Option<&'a Value>,
    pub is_stream: bool,
    /// Whether the only message is a text that the model continues.
    pub is_completion: bool,
    /// Whether the provider is Gemini in Vertex AI.
    pub is_for_vertex: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Message<'a> {
    pub role: Role,
    pub parts: Vec<Part<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    System,
    /// Also sends the results of tools.
    User,
    Assistant,
}

#[derive(Clone, Debug)]
pub(crate) enum Part<'a> {
    Text(&'a str),
    Inline(Media<'a>),
    ImageUrl(&'a str),
    /// `signature` is the one that Gemini has attached to the call.
    Call {
        id: &'a str,
        name: &'a str,
        arguments: Value,
        signature: Option<&'a str>,
    },
    /// `tool` is empty before `Chat::pair_results`.
    Result {
        id: &'a str,
        tool: &'a str,
        text: String,
        is_error: bool,
    },
    /// Reasoning of an earlier answer. `signature` may be empty.
    Thought {
        text: &'a str,
        signature: &'a str,
    },
    /// Reasoning that Anthropic has encrypted.
    Redacted(&'a str),
    /// Anthropic's `cache_control`: a cached prefix ends with the previous part.
    CacheMark(&'a Value),
}

#[derive(Debug)]
pub(crate) struct Tool<'a> {
    pub name: &'a str,
    pub description: Option<&'a str>,
    /// The JSON Schema of the arguments.
    pub schema: Value,
    /// Whether the arguments must match the schema.
    pub is_strict: bool,
    /// As in `Part::CacheMark`, or null.
    pub cache_mark: &'a Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToolChoice<'a> {
    Auto,
    Required,
    None,
    Named(&'a str),
}

impl<'a> Chat<'a> {
    pub(crate) fn reasoning(&self) -> Option<Reasoning<'a>> {
        Reasoning::of(self.source)
    }

    /// Lists the members that ask for reasoning, such as `thinking`, among those that the provider does not get.
    pub(crate) fn drop_reasoning(&self) {
        self.reasoning().into_iter().flat_map(Reasoning::names).for_each(|name| self.dropped.add(name));
    }

    /// Reports that the reasoning of an earlier answer does not reach the provider.
    pub(crate) fn drop_thought(&self) {
        self.dropped.add(if self.is_of_anthropic { "content.thinking" } else { "messages.reasoning_content" });
    }

    /// Removes the reasoning of earlier answers for which `keeps` does not hold. It gets the signature.
    pub(crate) fn retain_thoughts(&mut self, keeps: impl Fn(&str) -> bool) {
        let mut is_dropped = false;
        for message in &mut self.messages {
            message.parts.retain(|part| {
                let (Part::Thought { signature, .. } | Part::Redacted(signature)) = part else { return true };
                is_dropped |= !keeps(signature);
                keeps(signature)
            });
        }
        if is_dropped {
            self.drop_thought();
        }
    }

    /// Returns `strict` for a tool. Names the member if the model does not support it.
    pub(crate) fn strictness(&self, tool: &Tool<'_>, is_supported: bool) -> Option<bool> {
        if tool.is_strict && !is_supported {
            self.dropped.add("tools.strict");
        }
        (tool.is_strict && is_supported).then_some(true)
    }

    /// Returns the tools among which the model may choose, for an API in which a request cannot name one.
    pub(crate) fn offered_tools(&self) -> impl Iterator<Item = &Tool<'a>> {
        self.tools.iter().filter(|tool| !matches!(self.tool_choice, Some(ToolChoice::Named(name)) if name != tool.name))
    }

    pub(crate) fn parts(&self) -> impl DoubleEndedIterator<Item = &Part<'a>> {
        self.messages.iter().flat_map(|message| &message.parts)
    }

    /// Returns the parts of all system messages.
    pub(crate) fn system(&self) -> impl Iterator<Item = &Part<'a>> {
        self.messages.iter().filter(|message| message.role == Role::System).flat_map(|message| &message.parts)
    }

    /// Returns the other messages, with neighbours of the same role joined.
    pub(crate) fn turns(&self) -> Vec<(Role, Vec<&Part<'a>>)> {
        let mut turns: Vec<(Role, Vec<_>)> = Vec::new();
        for message in self.messages.iter().filter(|it| it.role != Role::System && !it.parts.is_empty()) {
            match turns.last_mut() {
                Some((role, parts)) if *role == message.role => parts.extend(&message.parts),
                _ => turns.push((message.role, message.parts.iter().collect())),
            }
        }
        turns
    }

    /// Gives each result the name of its tool, and puts the results of each turn in the order of their calls. Clients may
    /// send them in any order, while some providers pair them by position.
    pub(crate) fn pair_results(&mut self) -> Result<(), String> {
        let mut calls = HashMap::new();
        let mut position = 0_usize;
        for turn in self.messages.chunk_by_mut(|a, b| (a.role == Role::Assistant) == (b.role == Role::Assistant)) {
            // Some servers repeat ids, in each answer or even within one.
            let mut of_turn = HashMap::<_, VecDeque<_>>::new();
            for part in turn.iter().flat_map(|message| &message.parts) {
                if let Part::Call { id, name, .. } = part {
                    of_turn.entry(*id).or_default().push_back((position, *name));
                    position += 1;
                }
            }
            calls.extend(of_turn);
            order_results(turn, &mut calls)?;
        }
        Ok(())
    }

    /// Returns the text of all messages.
    pub(crate) fn prompt(&self) -> Result<String, String> {
        only_text(self.parts())
    }
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::User => "user",
            Self::Assistant => "assistant",
        }
    }
}

impl<'a> Part<'a> {
    /// Returns `None` for an empty text, which several providers refuse.
    pub(crate) fn text(text: &'a str) -> Option<Self> {
        (!text.is_empty()).then_some(Self::Text(text))
    }

    /// Returns the mark that a message, a part or a tool call has.
    pub(crate) fn cache_mark(marked: &'a Value) -> Option<Self> {
        marked.get("cache_control").filter(|mark| !mark.is_null()).map(Self::CacheMark)
    }

    /// Returns the result of a tool, followed by the last mark in its content.
    pub(crate) fn result(id: &'a str, content: Vec<Self>, is_error: bool) -> Result<Vec<Self>, String> {
        let (mut marks, texts): (Vec<_>, Vec<_>) = content.into_iter().partition(|it| matches!(it, Self::CacheMark(_)));
        Ok([Self::Result { id, tool: "", text: only_text(&texts)?, is_error }].into_iter().chain(marks.pop()).collect())
    }
}

impl<'a> Tool<'a> {
    /// Reads a tool whose schema is in the member `schema_name`.
    pub(crate) fn read(tool: &'a Value, schema_name: &str) -> Result<Self, String> {
        let without_arguments = || serde_json::json!({"type": "object", "properties": {}});
        let schema = Some(&tool[schema_name]).filter(|it| !it.is_null()).map_or_else(without_arguments, Value::clone);
        let description = tool["description"].as_str();
        let is_strict = tool["strict"] == true;
        Ok(Self { name: required(tool, "name")?, description, schema, is_strict, cache_mark: &tool["cache_control"] })
    }

    /// Returns the schema with the `type` that OpenAI's format may leave out.
    pub(crate) fn object_schema(&self) -> Value {
        let mut schema = self.schema.clone();
        schema.as_object_mut().into_iter().for_each(|members| _ = members.entry("type").or_insert("object".into()));
        schema
    }
}

/// `calls` has the position and the tool of the latest calls with each id.
fn order_results<'a>(
    turn: &mut [Message<'a>],
    calls: &mut HashMap<&'a str, VecDeque<(usize, &'a str)>>,
) -> Result<(), String> {
    let mut places = Vec::new();
    let mut results = Vec::new();
    for part in turn.iter_mut().flat_map(|message| &mut message.parts) {
        let Part::Result { id, tool, .. } = part else { continue };
        // The last call remains, for further results of it.
        let call =
            calls.get_mut(*id).and_then(|all| if all.len() > 1 { all.pop_front() } else { all.front().copied() });
        let (position, name) = call.ok_or_else(|| format!("no tool call has the id '{id}' of a result"))?;
        *tool = name;
        results.push((position, std::mem::replace(part, Part::Text(""))));
        places.push(part);
    }

    results.order_by_key(|(position, _)| *position);
    for (place, (_, result)) in places.into_iter().zip(results) {
        *place = result;
    }
    Ok(())
}

/// Joins parts by line breaks. Fails if one is no text.
pub(crate) fn only_text<'p, 'a: 'p>(parts: impl IntoIterator<Item = &'p Part<'a>>) -> Result<String, String> {
    let text = |part: &'p Part<'a>| match part {
        Part::Text(text) => Ok(*text),
        _ => Err("this API takes only text here, no images, files or tool calls".to_owned()),
    };
    parts.into_iter().map(text).collect::<Result<Vec<_>, _>>().map(|texts| texts.join("\n"))
}

/// Returns the elements of a list; nothing for any other value.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// As `items`, for a member that may be absent.
pub(crate) fn elements_mut(list: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    list.and_then(Value::as_array_mut).into_iter().flatten()
}

/// Returns a member that must be a string.
pub(crate) fn required<'a>(object: &'a Value, name: &str) -> Result<&'a str, String> {
    object[name].as_str().ok_or_else(|| format!("'{name}' must be a string"))
}

/// Returns the arguments of the tool call `id` in a request: an object, or the JSON text of one. Nothing, null and an
/// empty text stand for no arguments.
pub(crate) fn call_arguments(id: &str, arguments: &Value) -> Result<Value, String> {
    let decoded = match arguments.as_str().map(str::trim) {
        Some("") => Some(Value::Null),
        Some(text) => exact::decode_embedded(text)
            .map_err(|shortage| format!("cannot parse the arguments of the call '{id}': {shortage}"))?,
        None => Some(arguments.clone()),
    };
    match decoded {
        Some(Value::Null) => Ok(serde_json::json!({})),
        Some(object @ Value::Object(_)) => Ok(object),
        _ => Err(format!("the arguments of the call '{id}' are no JSON object")),
    }
}

/// Removes the members of an object that are null.
pub(crate) fn present(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

/// Returns a list, or null if it would be empty.
pub(crate) fn list_or_null(items: impl IntoIterator<Item = Value>) -> Value {
    Some(Vec::from_iter(items)).filter(|items| !items.is_empty()).map_or(Value::Null, Value::Array)
}
