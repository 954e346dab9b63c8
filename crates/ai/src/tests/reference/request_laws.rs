//! Random combinations of the samples, with a wrong value somewhere.

use serde_json::{Value, json};
use tidegate_core::plugin::Plugin;
use tidegate_core::testing::{replace_value, seeds};

use crate::tests::reference::sample::samples;
use crate::tests::{access, forward, model, proxy, request, sent};

const QUESTION: &str = "The last question";

/// Returns the path and the body that the provider gets, or the refusal.
fn outcome(plugin: &dyn Plugin, body: &str) -> Result<(String, Value), String> {
    let mut fixture = request(body);
    let result = access(plugin, &mut fixture);
    if result == "continue" { Ok(sent(&fixture)) } else { Err(result) }
}

#[test]
fn a_request_keeps_its_question_or_is_refused_however_it_is_spelled() {
    let names = include_str!("samples.txt").lines().filter_map(|line| Some(line.split_once(" {")?.0));
    let all = Vec::from_iter(names.flat_map(samples));
    let formats = ["openai", "anthropic"].map(|format| {
        let samples = Vec::from_iter(all.iter().filter(|sample| sample.format == format && sample.name != "prompt"));
        let plugins = ["openai", "anthropic", "gemini", "bedrock", "cohere", "ollama", "mistral"]
            .map(|provider| proxy(json!({"llm_format": format, "model": model(provider, "m")})));
        (samples, plugins)
    });
    for random in seeds(300) {
        for (samples, plugins) in &formats {
            let random = &mut random.clone();
            let mut body = json!({"max_tokens": 5_000, "messages": []});
            for _ in 0..=random.below(3) {
                let mut members = random.pick(samples).with.clone();
                if random.chance(0.5) {
                    replace_value(random, &mut members);
                }
                body.as_object_mut().unwrap().extend(members.as_object().cloned().unwrap_or_default());
            }
            if let Some(messages) = body["messages"].as_array_mut() {
                messages.push(json!({"role": "user", "content": QUESTION}));
            }

            let plugin = &*plugins[random.below(plugins.len())];
            let result = outcome(plugin, &body.to_string());
            match &result {
                Ok((_, sent)) => assert!(sent.to_string().contains(QUESTION), "{body} became {sent}"),
                Err(refusal) => assert!(refusal.starts_with("400 "), "{body}: {refusal}"),
            }
            assert_eq!(outcome(plugin, &respelled(&body)).ok(), result.ok(), "{body}");
        }
    }
}

#[test]
fn ambiguous_options_of_a_stream_are_named_as_dropped() {
    let options = json!({"include_usage": false, "Include_Usage": false});
    let body = json!({"stream": true, "stream_options": options, "messages": [{"role": "user", "content": "Hi"}]});
    let forwarded = forward(&*proxy(json!({})), &body).unwrap();
    assert_eq!(forwarded.body["stream_options"], json!({"include_usage": true}));
    assert_eq!(forwarded.dropped, "stream_options");
}

#[test]
fn an_escape_hides_no_member_of_another_provider() {
    let body =
        r#"{"messages":[{"role":"user","content":[{"type":"tool_result","tool\u005fuse_id":"a.b"}]}],"max_tokens":9}"#;
    let plugin = proxy(json!({"llm_format": "anthropic", "model": model("anthropic", "m")}));
    let (_, sent) = outcome(&*plugin, body).unwrap();
    assert!(!sent["messages"][0]["content"][0]["tool_use_id"].as_str().unwrap().contains('.'), "{sent}");
}

/// Returns the same request with blanks and escapes. Its own names and those in `stream_options` get none, because
/// they would count as ambiguous.
fn respelled(body: &Value) -> String {
    let members = body.as_object().unwrap().iter().map(|(name, value)| match &**name {
        "stream_options" => format!("{name:?} : {value:#}"),
        _ => format!("{name:?} : {}", format!("{value:#}").replace('m', r"\u006d").replace('o', r"\u006F")),
    });
    format!(" {{ {} }}\n", Vec::from_iter(members).join(" ,\n"))
}
