//! The one form of a chat into which requests of clients are read, and from which those for providers are written.
//! Answers are a sequence of `event::AnswerEvent`s, whether they arrive whole or as a stream.

pub(super) mod event;
pub(super) mod usage;

use serde_json::Value;

/// A request, with the texts of the document that it was read from.
#[derive(Debug)]
pub(crate) struct Chat<'a> {
    /// The client's request, for the members that only one provider has.
    pub source: &'a Value,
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
    /// `cache_control` is Anthropic's mark for the end of a cached prefix, or null.
    Text {
        text: &'a str,
        cache_control: &'a Value,
    },
    /// An image or document in base64.
    Inline {
        media_type: &'a str,
        data: &'a str,
    },
    ImageUrl(&'a str),
    /// `signature` is the one that Gemini has attached to the call.
    Call {
        id: &'a str,
        name: &'a str,
        arguments: Value,
        signature: Option<&'a str>,
    },
    Result {
        id: &'a str,
        text: String,
        is_error: bool,
    },
}

#[derive(Debug)]
pub(crate) struct Tool<'a> {
    pub name: &'a str,
    pub description: Option<&'a str>,
    /// The JSON Schema of the arguments.
    pub schema: Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToolChoice<'a> {
    Auto,
    Required,
    None,
    Named(&'a str),
}

impl<'a> Chat<'a> {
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

    /// Finds the tool call with this id in the messages of the chat, and returns the name of its tool.
    pub(crate) fn called_tool(&self, call_id: &str) -> Result<&'a str, String> {
        let mut parts = self.messages.iter().flat_map(|message| &message.parts).rev();
        let name = parts.find_map(|part| match part {
            Part::Call { id, name, .. } if *id == call_id => Some(*name),
            _ => None,
        });
        name.ok_or_else(|| format!("no tool call has the id '{call_id}' of a result"))
    }

    /// Whether the request offers tools, or contains calls.
    pub(crate) fn uses_tools(&self) -> bool {
        let mut parts = self.messages.iter().flat_map(|message| &message.parts);
        !self.tools.is_empty() || parts.any(|part| matches!(part, Part::Call { .. }))
    }

    /// Returns the text of all messages.
    pub(crate) fn prompt(&self) -> Result<String, String> {
        only_text(self.messages.iter().flat_map(|message| &message.parts))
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
    pub(crate) fn text(text: &'a str, cache_control: &'a Value) -> Option<Self> {
        (!text.is_empty()).then_some(Self::Text { text, cache_control })
    }
}

impl<'a> Tool<'a> {
    /// Reads a tool whose schema is in the member `schema_name`.
    pub(crate) fn read(tool: &'a Value, schema_name: &str) -> Result<Self, String> {
        let without_arguments = || serde_json::json!({"type": "object", "properties": {}});
        let schema = Some(&tool[schema_name]).filter(|it| !it.is_null()).map_or_else(without_arguments, Value::clone);
        Ok(Self { name: required(tool, "name")?, description: tool["description"].as_str(), schema })
    }
}

/// Joins parts by line breaks. Fails if one is no text.
pub(crate) fn only_text<'p, 'a: 'p>(parts: impl IntoIterator<Item = &'p Part<'a>>) -> Result<String, String> {
    let text = |part: &'p Part<'a>| match part {
        Part::Text { text, .. } => Ok(*text),
        _ => Err("this API takes only text here, no images, files or tool calls".to_owned()),
    };
    parts.into_iter().map(text).collect::<Result<Vec<_>, _>>().map(|texts| texts.join("\n"))
}

/// Returns the elements of a list; nothing for any other value.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a member that must be a string.
pub(crate) fn required<'a>(object: &'a Value, name: &str) -> Result<&'a str, String> {
    object[name].as_str().ok_or_else(|| format!("'{name}' must be a string"))
}

/// Returns the arguments of the tool call `id` in a request: an object, or the JSON text of one. Nothing, null and an
/// empty text stand for no arguments.
pub(crate) fn call_arguments(id: &str, arguments: &Value) -> Result<Value, String> {
    let decoded = match arguments.as_str().map(str::trim) {
        Some("") => Ok(Value::Null),
        Some(text) => serde_json::from_str(text),
        None => Ok(arguments.clone()),
    };
    match decoded {
        Ok(Value::Null) => Ok(serde_json::json!({})),
        Ok(object @ Value::Object(_)) => Ok(object),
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
