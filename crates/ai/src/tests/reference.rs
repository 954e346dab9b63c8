//! The table of members: the plugins behave as each of its cells says, and `docs/reference/model-members.md` shows it.

use std::path::Path;

use serde_json::{Value, json};

use crate::provider::members::{TABLE, Treatment};
use crate::tests::{model, translated};

/// Returns the title and a model for each column.
fn columns() -> [(&'static str, Value); 10] {
    let mut cohere = model("cohere", "m");
    cohere["options"] = json!({"upstream_url": "http://127.0.0.1:9/v2/chat"});
    [
        ("OpenAI", model("openai", "gpt-5")),
        ("other servers", json!({"provider": "llama2", "options": {"llama2_format": "openai"}})),
        ("Mistral", model("mistral", "m")),
        ("Anthropic", model("anthropic", "m")),
        ("Gemini", model("gemini", "m")),
        ("Bedrock", model("bedrock", "m")),
        ("Cohere 2", cohere),
        ("Cohere 1", model("cohere", "m")),
        ("Ollama", model("ollama", "m")),
        ("text", json!({"provider": "llama2", "options": {"llama2_format": "raw"}})),
    ]
}

/// Returns the format of a request, its members with this one, and its members without it.
fn sample(name: &str) -> (&'static str, Value, Value) {
    let tool = json!({"name": "f", "input_schema": {"type": "object"}});
    let call = json!({"role": "assistant", "content": [{"type": "tool_use", "id": "a.b", "name": "f", "input": {}}]});
    let result = |is_error: bool| json!({"messages": [call, {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "a.b", "is_error": is_error}]}]});
    let signed = |extra: Value| json!({"messages": [{"role": "assistant", "tool_calls": [{"id": "t", "function": {"name": "f"}, "extra_content": extra}]}]});
    let said = |role: &str, parts: Value| json!({"messages": [{"role": role, "content": parts}]});
    let (text, nothing) = (json!({"type": "text", "text": "Hi"}), json!({}));
    let of_openai = |value: Value| ("openai", json!({name: value}), json!({}));
    let of_anthropic = |value: Value| ("anthropic", json!({name: value}), json!({}));
    match name {
        "messages" => ("openai", said("user", "Ho".into()), nothing),
        "stream_options" => ("openai", json!({"stream": true, name: {}}), nothing),
        "stop" => of_openai("end".into()),
        "temperature" | "frequency_penalty" => of_anthropic(json!(0.5)),
        "top_k" | "seed" => of_anthropic(json!(5)),
        "tools" => of_anthropic(json!([tool])),
        "tools.strict" => {
            ("anthropic", json!({"tools": [{"name": "f", "strict": true}]}), json!({"tools": [{"name": "f"}]}))
        }
        "tool_choice" => ("anthropic", json!({"tools": [tool], name: {"type": "any"}}), json!({"tools": [tool]})),
        "parallel_tool_calls" => {
            let tools = json!([{"type": "function", "function": {"name": "f"}}]);
            ("openai", json!({"tools": tools, name: false}), json!({"tools": tools}))
        }
        "messages.tool_calls" | "tool_calls.id" => ("anthropic", result(false), nothing),
        "content.is_error" => ("anthropic", result(true), result(false)),
        "reasoning_effort" => of_openai("high".into()),
        "messages.reasoning_content" => {
            let messages =
                |text: Value| json!({"messages": [{"role": "assistant", "content": "Hi", "reasoning_content": text}]});
            ("openai", messages("Hm".into()), messages(Value::Null))
        }
        "tool_calls.extra_content" => {
            ("openai", signed(json!({"google": {"thought_signature": "c2ln"}})), signed(Value::Null))
        }
        "cache_control" => of_anthropic(json!({"type": "ephemeral"})),
        "content.prompt_cache_breakpoint" => {
            let marked = json!([{"type": "text", "text": "Hi", "prompt_cache_breakpoint": {"mode": "explicit"}}]);
            ("openai", said("user", marked), said("user", json!([text])))
        }
        "response_format" => of_openai(json!({"type": "json_schema", "json_schema": {"name": "a", "schema": {}}})),
        "content.image_url" => (
            "openai",
            said("user", json!([{"type": "image_url", "image_url": {"url": "data:image/png;base64,AA=="}}])),
            nothing,
        ),
        "n" => of_openai(json!(2)),
        "modalities" => of_openai(json!(["text", "image"])),
        "service_tier" | "mcp_servers" | "metadata" => of_anthropic("x".into()),
        "guardrailConfig" | "safetySettings" | "documents" | "preamble" | "think" => of_anthropic("x".into()),
        _ => of_openai(true.into()),
    }
}

fn bare(name: &str) -> &str {
    name.split_once(':').map_or(name, |(_, name)| name)
}

#[test]
fn requests_are_treated_as_the_table_says() {
    let mut faults = Vec::new();
    for (names, row) in TABLE {
        let name = bare(names.split_whitespace().next().unwrap());
        let (format, with, without) = sample(name);
        for ((title, model), treatment) in columns().into_iter().zip(row) {
            let [with, without] = [&with, &without].map(|members| {
                let mut body = json!({"messages": [{"role": "user", "content": "Hi"}]});
                body.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
                // A request with tools goes to version 2, and an API without tools refuses them.
                if title == "Cohere 1" || (title == "text" && *treatment != Treatment::Refused) {
                    body.as_object_mut().unwrap().shift_remove("tools");
                }
                translated(format, &model, &body)
            });
            let is_own_api = matches!((format, title), ("anthropic", "Anthropic") | ("openai", "other servers"));
            let is_as_listed = match (treatment, &with, &without) {
                (_, Ok((_, dropped)), _) if is_own_api => dropped.is_empty() && with != without,
                (Treatment::Refused, Ok(_), _) => title == "Cohere 1" && name.starts_with("tools"),
                (Treatment::Refused, Err(refusal), _) => refusal.starts_with("400"),
                (Treatment::Carried, Ok((_, dropped)), _) => dropped.is_empty() && with != without,
                // `stream_options` can also change only the answer.
                (Treatment::Fitted, Ok(_), _) => with != without || name == "stream_options",
                (Treatment::Harmless, Ok(_), _) => with == without,
                (Treatment::Named, Ok((body, dropped)), Ok((usual, _))) => body == usual && dropped == name,
                _ => false,
            };
            faults.extend((!is_as_listed).then(|| format!("{name} for {title} is not {treatment:?}: {with:?}")));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn the_documentation_shows_the_table() {
    let titles = columns().map(|(title, _)| title).join(" | ");
    let mut table = format!("| member | {titles} |\n|{}\n", "---|".repeat(11));
    for (names, row) in TABLE {
        let names: Vec<_> = names.split_whitespace().map(|name| format!("`{}`", bare(name))).collect();
        let cells = row.map(|treatment| format!("{treatment:?}").to_lowercase());
        table += &format!("| {} | {} |\n", names.join(", "), cells.join(" | "));
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/model-members.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let start = page.find("| member |").unwrap();
    let end = start + page[start..].find("\n\n").unwrap() + 1;
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        return std::fs::write(&path, [&page[..start], &table, &page[end..]].concat()).unwrap();
    }
    assert!(
        page[start..end] == table,
        "docs/reference/model-members.md is out of date: run this test with UPDATE_DOCS=1"
    );
}
