//! What a request makes a provider bill besides a prompt and the answer that the client sees.

use bytes::Bytes;

use crate::decode::json_object::{JsonObject, elements};

/// The members that turn reasoning on, unless they have one of the values `OFF`.
const REASONING: [&str; 6] =
    ["reasoning", "reasoning_effort", "thinking", "think", "thinkingConfig", "enable_thinking"];
const OFF: [&[u8]; 3] = [b"false", b"\"none\"", b"\"disabled\""];
/// The members with which a provider reads or generates more than the request and the stream show.
const UNSEEN: [&str; 15] = [
    "context_management",
    "compaction",
    "fallbacks",
    "mcp_servers",
    "web_search_options",
    "previous_response_id",
    "conversation",
    "thread",
    "cachedContent",
    "cached_content",
    "prediction",
    "best_of",
    "audio",
    "extra_body",
    "additionalModelRequestFields",
];
/// The members with which a provider responds before the work is done.
const DEFERRING: [&str; 2] = ["background", "deferred"];
/// Words in the paths of operations whose work, and so its bill, follows the response.
const DEFERRED_PATHS: [&str; 11] = [
    "batches",
    "batchgenerate",
    "async",
    "longrunning",
    "jobs",
    "/runs",
    "/threads",
    "/videos",
    "/sessions",
    "/realtime",
    "/cachedcontents",
];
/// The ends of the paths of operations that bill no tokens, besides those that all route types know.
const FREE_PATHS: [&str; 4] = ["/files", "/cancel", "/moderations", "/responses/input_tokens"];
/// The members that contain the input of an operation that answers at once.
const INPUTS: [&str; 10] =
    ["messages", "message", "contents", "content", "prompt", "input", "inputs", "inputText", "texts", "query"];

/// Whether the provider may bill tokens for this request that its stream does not show.
pub(crate) fn has_unseen_work(body: &JsonObject) -> bool {
    let is_on = |value: &Bytes| {
        let options = JsonObject::parse(value).unwrap_or_default();
        !OFF.contains(&&options.raw("type").or(options.raw("effort")).unwrap_or(value)[..])
    };
    let is_of_client = |tool: &Bytes| {
        JsonObject::parse(tool).is_some_and(|tool| match tool.text("type") {
            Some(kind) => kind == "function" || kind == "custom",
            None => tool.has("name") || (tool.has("functionDeclarations") && tool.members().count() == 1),
        })
    };
    let parameters = body.object("generationConfig").unwrap_or_default();
    REASONING.iter().filter_map(|name| body.raw(name)).any(is_on)
        || ["thinkingConfig", "thinking_config"].iter().any(|name| parameters.has(name))
        || UNSEEN.iter().any(|name| body.has(name))
        || !list(body, "tools").iter().all(is_of_client)
}

/// Returns the further models that a request may run: Anthropic's advisors and fallbacks, and OpenRouter's `models`.
pub(crate) fn further_models(body: &JsonObject) -> Result<Vec<String>, String> {
    let mut models = Vec::new();
    for name in ["tools", "fallbacks", "models"] {
        for entry in list(body, name) {
            let model = match entry.first() {
                Some(b'{') => {
                    let entry = JsonObject::parse(&entry);
                    entry.ok_or_else(|| format!("an element of '{name}' has a repeated or escaped name"))?.text("model")
                }
                _ => serde_json::from_slice(&entry).ok(),
            };
            models.extend(model);
        }
    }
    Ok(models)
}

/// Whether the body asks the provider to respond before the work is done.
pub(crate) fn is_deferred(body: &JsonObject) -> bool {
    // For images, `background` is a kind of colour.
    let harmless: [&[u8]; 4] = [b"false", b"\"auto\"", b"\"opaque\"", b"\"transparent\""];
    DEFERRING.iter().filter_map(|name| body.raw(name)).any(|value| !harmless.contains(&&value[..]))
}

/// Whether an operation that the gateway does not know has its input in the request, and its result in the response.
pub(crate) fn answers_at_once(path: &str, body: &JsonObject) -> bool {
    let path = path.to_ascii_lowercase();
    !DEFERRED_PATHS.iter().any(|word| path.contains(word))
        && (INPUTS.iter().any(|name| body.has(name)) || path.ends_with(":batchembedcontents"))
}

/// Whether the operation with this path bills no tokens.
pub(crate) fn is_free(path: &str) -> bool {
    FREE_PATHS.iter().any(|end| path.ends_with(end))
}

/// Whether the operation with this path bills only its input.
pub(crate) fn has_only_input(path: &str) -> bool {
    ["/embed", "/rerank", ":embedContent", ":batchEmbedContents"].iter().any(|end| path.ends_with(end))
}

fn list(body: &JsonObject, name: &str) -> Vec<Bytes> {
    body.raw(name).and_then(elements).unwrap_or_default()
}
