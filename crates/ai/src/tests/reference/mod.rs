//! The table of members: the plugins behave as each of its cells says, and `docs/reference/model-members.md` shows it.
//!
//! Each member is sent to each provider, in each format that has it. The word of a cell does not say where a value
//! arrives or what it is fitted to, so `effects.txt` records that.

mod effect;
mod request_laws;
mod sample;

use std::path::Path;
use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::provider::members::{TABLE, Treatment};
use crate::tests::reference::effect::Effect;
use crate::tests::reference::sample::{Sample, bare, samples};
use crate::tests::{forward, model, proxy};

/// The title and a model for each column.
static COLUMNS: LazyLock<[(&str, Value); 10]> = LazyLock::new(|| {
    let mut cohere = model("cohere", "m");
    cohere["options"] = json!({"upstream_url": "http://127.0.0.1:9/v2/chat"});
    [
        ("OpenAI", model("openai", "gpt-5")),
        ("other servers", json!({"provider": "llama2", "name": "m", "options": {"llama2_format": "openai"}})),
        ("Mistral", model("mistral", "m")),
        ("Anthropic", model("anthropic", "m")),
        ("Gemini", model("gemini", "m")),
        ("Bedrock", model("bedrock", "m")),
        ("Cohere 2", cohere),
        ("Cohere 1", model("cohere", "m")),
        ("Ollama", model("ollama", "m")),
        ("text", json!({"provider": "llama2", "name": "m", "options": {"llama2_format": "raw"}})),
    ]
});

/// Sends both requests of a sample to the model of a column.
fn effect(sample: &Sample, title: &str, mut model: Value) -> Effect {
    // The client names the model, because the name in a config would take precedence.
    let mut base = json!({"model": model["name"].take()});
    let route_type = if sample.name == "prompt" {
        "llm/v1/completions"
    } else {
        base["messages"] = json!([{"role": "user", "content": "Hi"}]);
        "llm/v1/chat"
    };
    let plugin = proxy(json!({"llm_format": sample.format, "route_type": route_type, "model": model}));

    let send = |members: &Value| {
        let mut body = base.as_object().unwrap().clone();
        body.extend(members.as_object().unwrap().clone());
        // No request with tools reaches these two APIs.
        if matches!(title, "Cohere 1" | "text") && !sample.name.starts_with("tools") {
            body.shift_remove("tools");
        }
        forward(&*plugin, &body.into())
    };
    Effect::between(send(&sample.with), send(&sample.without))
}

/// Tries a sample in each column, and adds the cells that are wrong to `faults`. Returns its lines of `effects.txt`.
fn try_row(sample: &Sample, row: &[Treatment; 10], faults: &mut Vec<String>) -> String {
    let mut titles_by_effect: Vec<(String, Vec<&str>)> = Vec::new();
    for ((title, model), &listed) in COLUMNS.iter().cloned().zip(row) {
        // The page says that these two get all members of their own API.
        let is_own_api = matches!((sample.format, title), ("anthropic", "Anthropic") | ("openai", "other servers"));
        let treatment = if is_own_api { Treatment::Carried } else { listed };
        let effect = effect(sample, title, model);
        let text = effect.to_string();
        if !effect.is(treatment, sample.name) {
            faults.push(format!("{} of {} is not {treatment:?} for {title}: {text}", sample.name, sample.format));
        }

        match titles_by_effect.iter_mut().find(|(other, _)| *other == text) {
            Some((_, titles)) => titles.push(title),
            None => titles_by_effect.push((text, vec![title])),
        }
    }

    let mut lines = format!("{} of {}\n", sample.name, sample.format);
    for (effect, titles) in titles_by_effect {
        lines += &format!("  {}: {effect}\n", titles.join(", "));
    }
    lines
}

fn is_updating() -> bool {
    std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1")
}

#[test]
fn requests_are_treated_as_the_table_says() {
    let mut faults = Vec::new();
    let mut effects = String::new();
    for (names, row) in TABLE {
        for sample in names.split_whitespace().flat_map(samples) {
            effects += &try_row(&sample, row, &mut faults);
        }
    }

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/reference/effects.txt");
    if is_updating() {
        std::fs::write(&path, &effects).unwrap();
    }
    assert!(faults.is_empty(), "{faults:#?}");
    let recorded = std::fs::read_to_string(&path).unwrap();
    assert!(
        recorded == effects,
        "providers get other requests: run this test with UPDATE_DOCS=1, and review effects.txt"
    );
}

#[test]
fn the_documentation_shows_the_table() {
    let titles = COLUMNS.each_ref().map(|(title, _)| *title).join(" | ");
    let mut table = format!("| field | {titles} |\n|{}\n", "---|".repeat(11));
    for (names, row) in TABLE {
        let names: Vec<_> = names.split_whitespace().map(|name| format!("`{}`", bare(name))).collect();
        let cells = row.map(|treatment| format!("{treatment:?}").to_lowercase());
        table += &format!("| {} | {} |\n", names.join(", "), cells.join(" | "));
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/model-members.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let start = page.find("| field |").unwrap();
    let end = start + page[start..].find("\n\n").unwrap() + 1;
    if is_updating() {
        return std::fs::write(&path, [&page[..start], &table, &page[end..]].concat()).unwrap();
    }
    assert!(
        page[start..end] == table,
        "docs/reference/model-members.md is out of date: run this test with UPDATE_DOCS=1"
    );
}
