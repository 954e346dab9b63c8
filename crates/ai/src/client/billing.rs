//! What a request makes a provider bill besides a prompt and the answer that the client sees.

use bytes::Bytes;
use memchr::memmem;
use tidegate_plugin_kit::decode::json_object::{JsonObject, elements};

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

/// The members that select a price, each with the values for which the usual prices or lower ones apply.
const TIERS: [(&str, &[&str]); 5] = [
    ("speed", &["standard"]),
    ("service_tier", &["auto", "default", "flex", "standard", "standard_only", "on_demand"]),
    ("serviceTier", &["default", "flex", "standard"]),
    ("performanceConfig", &["standard"]),
    ("inference_geo", &["global"]),
];
/// The starts of the types and names of tools for which providers charge a fee, in lower case and without `_`.
const PAID_TOOLS: [&str; 11] = [
    "websearch",
    "xsearch",
    "filesearch",
    "googlesearch",
    "googlemaps",
    "enterprisewebsearch",
    "retrieval",
    "codeinterpreter",
    "codeexecution2",
    "imagegeneration",
    "systemtool",
];

/// Returns the member or the tool with which a request costs more than its tokens at the usual prices.
pub(crate) fn surcharge(body: &JsonObject) -> Option<String> {
    let is_raised = |(name, usual): &&(&str, &[&str])| {
        let nested = || body.object(name).and_then(|it| it.text("type").or(it.text("latency")));
        body.text(name).or_else(nested).is_some_and(|it| !usual.contains(&&*it.to_ascii_lowercase()))
    };
    let is_paid = |name: &String| {
        let name = name.to_ascii_lowercase().replace('_', "");
        PAID_TOOLS.iter().any(|start| name.starts_with(start))
    };
    let paid_tool = |tool: Bytes| match JsonObject::parse(&tool) {
        Some(tool) => {
            let names = tool.members().map(|(name, _)| String::from_utf8_lossy(name).into_owned());
            tool.text("type").into_iter().chain(names).find(is_paid)
        }
        // A repeated or escaped name may hide the type.
        None => Some("tools".to_owned()),
    };
    let of_bedrock = list(&body.object("toolConfig").unwrap_or_default(), "tools");
    let member = TIERS.iter().find(is_raised).map(|(name, _)| *name);
    let member = member.or(Some("web_search_options").filter(|name| body.has(name)));
    member.map(str::to_owned).or_else(|| list(body, "tools").into_iter().chain(of_bedrock).find_map(paid_tool))
}

/// Whether the body contains the JSON string `"1h"`, also with escapes. It may be the `ttl` of a `cache_control`.
pub(crate) fn may_cache_for_an_hour(body: &JsonObject) -> bool {
    let spellings = [r#""1h""#, r#""1\u0068"#, r#""\u0031"#];
    body.members().any(|(_, value)| spellings.iter().any(|it| memmem::find(value, it.as_bytes()).is_some()))
}

/// Returns the tokens that a request grants for reasoning. Anthropic requires a higher limit for the whole answer.
pub(crate) fn thinking_budget(body: &JsonObject) -> Option<u64> {
    let of_bedrock = || body.object("additionalModelRequestFields")?.object("thinking");
    body.object("thinking").or_else(of_bedrock)?.read::<u32>("budget_tokens", "a number").ok()?.map(u64::from)
}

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
