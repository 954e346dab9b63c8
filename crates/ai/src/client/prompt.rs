//! Reads the prompt of a request in any format, without translating it: its size for budgets, its texts for guards.

use std::sync::LazyLock;

use bytes::Bytes;
use memchr::memmem::Finder;
use tidegate_core::traffic::models::quarter_tokens;
use tidegate_plugin_kit::decode::json_object::{JsonObject, elements};
use tidegate_plugin_kit::decode::tree_memory::reserve_tree;

/// The members of a body that contain messages.
const CONVERSATIONS: [&str; 3] = ["messages", "contents", "input"];
/// The members of a body that contain a system prompt.
const INSTRUCTIONS: [&str; 4] = ["system", "instructions", "systemInstruction", "system_instruction"];
/// The members that contain the prompt in APIs which a guard does not read. Beside one of them, a conversation could be
/// a decoy.
const OTHER_PROMPTS: [&str; 6] = ["message", "chat_history", "inputs", "instances", "requests", "batch"];
/// The members of a body with further text of the user.
const USER_ASIDES: [&str; 13] = [
    "suffix",
    "input_prefix",
    "input_suffix",
    "input_extra",
    "documents",
    "query",
    "texts",
    "prediction",
    "prefill",
    "promptVariables",
    "additionalModelRequestFields",
    "chat_template",
    "chat_template_kwargs",
];
/// The members of a body with further text of the application, which counts as a system prompt does.
const SYSTEM_ASIDES: [&str; 12] = [
    "tools",
    "functions",
    "toolConfig",
    "response_format",
    "text",
    "output_config",
    "outputConfig",
    "generationConfig",
    "generation_config",
    "context_management",
    "compaction",
    "preamble",
];
/// The members of a message or a part, besides its text, that a model reads.
const PART_ASIDES: [&str; 21] = [
    "name",
    "title",
    "context",
    "citations",
    "tool_calls",
    "function_call",
    "functionCall",
    "toolUse",
    "arguments",
    "input",
    "json",
    "thinking",
    "reasoning",
    "reasoning_content",
    "reasoningContent",
    "citationsContent",
    "summary",
    "executableCode",
    "executable_code",
    "codeExecutionResult",
    "code_execution_result",
];
/// The members of a body that a model does not read, besides all numbers and booleans.
const NOT_READ: [&str; 5] = ["model", "stream_options", "user", "metadata", "inferenceConfig"];
/// The members of a part that contain an image, a sound or a file.
const MEDIA: [&str; 8] =
    ["image_url", "input_audio", "file", "file_data", "inlineData", "inline_data", "image", "video"];
/// Tokens that are assumed for one of them. Providers count about this many for a large image.
const MEDIA_TOKENS: u64 = 2_000;
/// Tokens that a server adds to each prompt, such as the default system prompt of a chat template.
const TEMPLATE_TOKENS: u64 = 16;
/// Tokens that a provider adds to explain the use of tools.
const TOOL_TOKENS: u64 = 600;

/// The size of a prompt in tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PromptSize {
    pub estimate: u64,
    /// No text has more tokens than this: a token stands for at least one byte, and the JSON around a message has more
    /// bytes than the marks around it have tokens.
    pub bound: u64,
}

/// The text of one message.
#[derive(Default)]
pub(crate) struct PromptText {
    pub is_from_user: bool,
    pub parts: Vec<String>,
    /// Other strings that the model reads, such as the title of a document or the arguments of a tool call.
    pub asides: Vec<String>,
}

impl PromptSize {
    pub(crate) fn of(body: &JsonObject) -> Self {
        let mut bytes = 0;
        let mut quarters = 0;
        let mut media = 0;
        for (name, value) in body.members() {
            let is_scalar = !matches!(value.first(), Some(b'"' | b'[' | b'{'));
            if is_scalar || NOT_READ.iter().any(|other| name == other.as_bytes()) {
                continue;
            }
            (bytes, quarters) = (bytes + value.len() as u64, quarters + quarter_tokens(value));
            if CONVERSATIONS.iter().any(|other| name == other.as_bytes()) && may_have_media(value) {
                visit_media(value, 3, &mut |data| {
                    (bytes, quarters, media) = (bytes - data.len() as u64, quarters - quarter_tokens(data), media + 1);
                });
            }
        }
        let tools = if body.has("tools") || body.has("toolConfig") { TOOL_TOKENS } else { 0 };
        let media = media * MEDIA_TOKENS;
        Self { estimate: quarters.div_ceil(4) + media, bound: bytes + media + tools + TEMPLATE_TOKENS }
    }
}

/// Whether messages may contain media, so that they are worth taking apart.
fn may_have_media(messages: &[u8]) -> bool {
    static WORDS: LazyLock<[Finder<'static>; 4]> =
        LazyLock::new(|| ["image", "base64", "inline", "input_audio"].map(Finder::new));
    WORDS.iter().any(|word| word.find(messages).is_some())
}

/// Calls `visit` with the media in a list of messages or parts, down to `levels` of such lists.
fn visit_media(list: &Bytes, levels: u8, visit: &mut dyn FnMut(&[u8])) {
    for item in elements(list).into_iter().flatten().filter_map(|item| JsonObject::parse(&item)) {
        let is_text = |source: &JsonObject| !matches!(source.text("type").as_deref(), Some("base64" | "url" | "file"));
        let source = item.raw("source").filter(|_| item.object("source").is_some_and(|source| !is_text(&source)));
        match MEDIA.iter().find_map(|name| item.raw(name)).or(source) {
            Some(data) => visit(data),
            None if levels > 1 => {
                item.raw("content").or(item.raw("parts")).into_iter().for_each(|it| visit_media(it, levels - 1, visit));
            }
            None => {}
        }
    }
}

/// Returns the texts of a request in their order; `None` if it has no prompt, several, or one that cannot be read.
pub(crate) fn texts(body: &JsonObject) -> Option<Vec<PromptText>> {
    let mut texts = Vec::new();
    for instruction in INSTRUCTIONS.iter().filter_map(|name| body.raw(name)) {
        add_message(instruction, false, &mut texts)?;
    }
    // Beside the `input` of a response, `prompt` has the variables of a stored prompt.
    let stored = body.raw("prompt").filter(|prompt| prompt.starts_with(b"{") && body.has("input"));
    let names = CONVERSATIONS.into_iter().chain(stored.is_none().then_some("prompt"));
    let mut prompts = names.filter_map(|name| body.raw(name)).filter(|prompt| &prompt[..] != b"[]");
    let prompt = prompts.next().or(stored)?;
    if prompts.next().is_some() || OTHER_PROMPTS.iter().any(|name| body.has(name)) {
        return None;
    }
    let messages = elements(prompt).unwrap_or_else(|| vec![prompt.clone()]);
    // Each string of a list is a prompt of its own, so none of them is history.
    if messages.iter().all(|message| message.starts_with(b"\"")) {
        add_message(prompt, true, &mut texts)?;
    } else {
        for message in messages {
            let object = JsonObject::parse(&message)?;
            let role = object.read::<String>("role", "a string").ok()?;
            // A server that minds the case of names finds no role in `Role`, and may take the message for the user's.
            let role = role.filter(|_| object.members().any(|(name, _)| name == b"role"));
            let others = ["system", "developer", "assistant", "model", "tool", "function"];
            add_message(&message, role.is_none_or(|role| !others.contains(&role.as_str())), &mut texts)?;
        }
    }
    for (is_from_user, names) in [(false, &SYSTEM_ASIDES[..]), (true, &USER_ASIDES[..])] {
        let mut text = PromptText { is_from_user, ..PromptText::default() };
        let mut values = names.iter().filter_map(|name| body.raw(name)).chain(stored.filter(|_| is_from_user));
        values.try_for_each(|value| add_strings(value, &mut text.asides))?;
        texts.push(text);
    }
    Some(texts)
}

/// Adds the texts of a message. The results of tools in it are not from the user.
fn add_message(message: &Bytes, is_from_user: bool, texts: &mut Vec<PromptText>) -> Option<()> {
    let mut found = [PromptText { is_from_user, ..PromptText::default() }, PromptText::default()];
    collect(message, (false, 8), &mut found)?;
    texts.extend(found.into_iter().rev().filter(|text| !text.parts.is_empty() || !text.asides.is_empty()));
    Some(())
}

/// Adds all strings in a JSON text, at any depth and with the names of members. `None` if one has an invalid escape,
/// or more JSON than the free memory takes.
fn add_strings(mut json: &[u8], strings: &mut Vec<String>) -> Option<()> {
    while let Some(start) = memchr::memchr(b'"', json) {
        let mut reader = serde_json::Deserializer::from_slice(&json[start..]).into_iter::<String>();
        let string = reader.next()?.ok()?;
        json = &json[start + reader.byte_offset()..];
        // The arguments of a tool call are JSON in a string, which servers decode.
        let embedded = Some(string.as_bytes()).filter(|text| text.starts_with(b"{"));
        let _memory = embedded.map(reserve_tree).transpose().ok()?;
        let decoded = embedded.and_then(|text| serde_json::from_slice::<serde_json::Value>(text).ok());
        strings.extend(decoded.map(|value| value.to_string()).into_iter().chain([string]));
    }
    Some(())
}

/// Adds the strings in a message, a part or a list of parts to `texts`: to the second one if they come from a tool.
fn collect(value: &Bytes, (is_from_tool, levels): (bool, u8), texts: &mut [PromptText; 2]) -> Option<()> {
    let levels = levels.checked_sub(1)?;
    match value.first()? {
        b'"' => texts[usize::from(is_from_tool)].parts.push(serde_json::from_slice(value).ok()?),
        b'[' => elements(value)?.iter().try_for_each(|part| collect(part, (is_from_tool, levels), texts))?,
        b'{' => {
            let part = JsonObject::parse(value)?;
            let kind = part.text("type").unwrap_or_default();
            let is_from_tool =
                is_from_tool || (kind == "tool_result" || kind == "function_call_output") && !part.has("role");
            // The `source` of Anthropic's documents can be plain text in `data`.
            let names =
                ["content", "parts", "text", "refusal", "output", "source", "guardContent", "document", "searchResult"]
                    .into_iter();
            let mut members = names.chain((kind == "text").then_some("data")).filter_map(|name| part.raw(name));
            members.try_for_each(|member| collect(member, (is_from_tool, levels), texts))?;
            let variables = part.object("variables").unwrap_or_default();
            variables.members().try_for_each(|(_, value)| collect(value, (is_from_tool, levels), texts))?;
            part.raw("toolResult").into_iter().try_for_each(|result| collect(result, (true, levels), texts))?;
            let mut results = ["functionResponse", "function_response"].into_iter().filter_map(|name| part.raw(name));
            results.try_for_each(|result| add_strings(result, &mut texts[1].asides))?;
            // A call of a tool in a response has no role, but is the model's.
            let asides = &mut texts[usize::from(is_from_tool || kind == "function_call" || kind == "reasoning")].asides;
            PART_ASIDES.iter().filter_map(|name| part.raw(name)).try_for_each(|value| add_strings(value, asides))?;
        }
        // Such as a prompt in tokens.
        _ => return None,
    }
    Some(())
}
