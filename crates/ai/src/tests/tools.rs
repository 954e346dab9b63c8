//! Tool calls keep their results, their names and their numbers through a translation.

use serde_json::{Value, json};

use crate::tests::{CHAT, access, answer, model, proxy, request, sent, translated};

/// A number that fits no integer of 64 bits.
const ICCID: &str = "89014103211118510720";

/// Returns an answer with calls, and their results. A call is its id and its tool, a result its id and its text.
fn round(format: &str, calls: &[[&str; 2]], results: &[[&str; 2]]) -> Vec<Value> {
    if format == "openai" {
        let calls: Value = calls.iter().map(|[id, name]| json!({"id": id, "function": {"name": name}})).collect();
        let results = results.iter().map(|[id, text]| json!({"role": "tool", "tool_call_id": id, "content": text}));
        return [json!({"role": "assistant", "tool_calls": calls})].into_iter().chain(results).collect();
    }
    let calls: Value = calls.iter().map(|[id, name]| json!({"type": "tool_use", "id": id, "name": name})).collect();
    let results = results.iter().map(|[id, text]| json!({"type": "tool_result", "tool_use_id": id, "content": text}));
    vec![json!({"role": "assistant", "content": calls}), json!({"role": "user", "content": Value::from_iter(results)})]
}

/// Returns the value at a pointer in each element of a list that has it.
fn column(list: &Value, pointer: &str) -> Value {
    list.as_array().unwrap().iter().filter_map(|element| element.pointer(pointer).cloned()).collect()
}

#[test]
fn results_have_the_order_and_the_tools_of_their_calls() {
    for format in ["openai", "anthropic"] {
        let rounds = [
            round(format, &[["a", "weather"], ["b", "weather"]], &[["b", "Rome"], ["a", "Oslo"]]),
            round(format, &[["b", "f"], ["a", "g"], ["a", "h"]], &[["a", "2"], ["a", "3"], ["b", "1"]]),
        ];
        let body = json!({"messages": rounds.concat()});

        let (gemini, _) = translated(format, &model("gemini", "m"), &body).unwrap();
        let of_turn = |turn: usize, pointer: &str| column(&gemini["contents"][turn]["parts"], pointer);
        assert_eq!(of_turn(0, "/functionCall/id"), json!(["a", "b"]));
        assert_eq!(of_turn(1, "/functionResponse/id"), json!(["a", "b"]));
        assert_eq!(of_turn(1, "/functionResponse/response/output"), json!(["Oslo", "Rome"]));
        assert_eq!(of_turn(3, "/functionResponse/name"), json!(["f", "g", "h"]));

        let (ollama, _) = translated(format, &model("ollama", "m"), &body).unwrap();
        assert_eq!(column(&ollama["messages"], "/content"), json!(["", "Oslo", "Rome", "", "1", "2", "3"]));
        assert_eq!(column(&ollama["messages"], "/tool_name"), json!(["weather", "weather", "f", "g", "h"]));
    }
}

#[test]
fn gemini_gets_no_ids_of_the_gateway_and_older_models_in_vertex_none_at_all() {
    let vertex = json!({"api_endpoint": "vertex.test", "project_id": "p", "location_id": "l"});
    for (name, options, id, count) in [
        ("gemini-3-flash", &Value::Null, "call_0123456789abcdef01234567_0", 0),
        ("gemini-3-flash", &vertex, "ZX9IviSb", 2),
        ("gemini-2.5-pro", &vertex, "toolu_01", 0),
    ] {
        let mut model = model("gemini", name);
        model["options"]["gemini"] = options.clone();
        let body = json!({"messages": round("openai", &[[id, "f"]], &[[id, "7"]])});
        let (body, _) = translated("openai", &model, &body).unwrap();
        assert_eq!(body.to_string().matches(id).count(), count, "{body}");
    }
}

#[test]
fn a_name_that_the_provider_refuses_is_replaced_there_and_back() {
    let long = |middle: &str| format!("{}{middle}{}", "a".repeat(20), "z".repeat(54));
    let names = [long("1"), long("2"), "größe.lesen".to_owned(), "x".repeat(64)];
    for (format, pointer) in
        [("openai", "/choices/0/message/tool_calls/0/function/name"), ("anthropic", "/content/0/name")]
    {
        let named = |name: &str, kind: &str| match format {
            "openai" => json!({"type": "function", "function": {"name": name}}),
            _ => json!({"type": kind, "name": name}),
        };
        let body = json!({
            "messages": round(format, &[["t", &names[1]]], &[["t", "7"]]),
            "tools": names.each_ref().map(|name| named(name, "custom")),
            "tool_choice": named(&names[1], "tool"),
        });
        let plugin = proxy(json!({"llm_format": format, "model": model("bedrock", "m")}));
        let mut fixture = request(&body.to_string());
        assert_eq!(access(&*plugin, &mut fixture), "continue");

        let (_, body) = sent(&fixture);
        let fitted: [String; 4] =
            serde_json::from_value(column(&body["toolConfig"]["tools"], "/toolSpec/name")).unwrap();
        assert_eq!(fitted.each_ref().map(String::len), [64, 64, 21, 64]);
        assert!(fitted[0] != fitted[1] && fitted[2].starts_with("gr__e_lesen_") && fitted[3] == names[3], "{fitted:?}");
        assert_eq!(body.to_string().matches(&fitted[1]).count(), 3);

        let call = json!({"toolUse": {"toolUseId": "u", "name": fitted[1], "input": {}}});
        let whole = json!({"output": {"message": {"content": [call]}}, "stopReason": "tool_use"});
        let answered: Value = serde_json::from_str(&answer(&*plugin, &mut fixture, &whole.to_string())).unwrap();
        assert_eq!(answered.pointer(pointer).unwrap(), &names[1]);
    }
}

#[test]
fn long_numbers_reach_each_provider_in_schemas_arguments_and_results() {
    let of_openai = r#"{"tools":[{"function":{"name":"f","parameters":{"const":N}}}],
        "response_format":{"type":"json_schema","json_schema":{"schema":{"const":N}}},"messages":[
        {"role":"assistant","tool_calls":[{"id":"t","function":{"name":"f","arguments":"{\"iccid\":N}"}}]},
        {"role":"tool","tool_call_id":"t","content":"{\"iccid\":N}"}]}"#;
    let of_anthropic = r#"{"tools":[{"name":"f","input_schema":{"const":N}}],
        "output_config":{"format":{"schema":{"const":N}}},"messages":[
        {"role":"assistant","content":[{"type":"tool_use","id":"t","name":"f","input":{"iccid":N}}]},
        {"role":"user","content":[{"type":"tool_result","tool_use_id":"t","content":"{\"iccid\":N}"}]}]}"#;
    for (format, body) in [("openai", of_openai), ("anthropic", of_anthropic)] {
        for provider in ["openai", "mistral", "anthropic", "gemini", "bedrock", "cohere", "ollama"] {
            let plugin = proxy(json!({"llm_format": format, "model": model(provider, "m")}));
            let mut fixture = request(&body.replace('N', ICCID));
            assert_eq!(access(&*plugin, &mut fixture), "continue");
            let text = String::from_utf8_lossy(fixture.request_edits.body.as_ref().unwrap());
            assert_eq!(text.matches(&format!(":{ICCID}")).count(), 4, "{format} {provider}: {text}");
        }
    }
}

#[test]
fn long_numbers_in_the_calls_of_a_model_reach_the_client() {
    for (provider, whole) in [
        ("anthropic", r#"{"content":[{"type":"tool_use","id":"t","name":"f","input":{"iccid":N}}]}"#),
        ("gemini", r#"{"candidates":[{"content":{"parts":[{"functionCall":{"name":"f","args":{"iccid":N}}}]}}]}"#),
        ("bedrock", r#"{"output":{"message":{"content":[{"toolUse":{"name":"f","input":{"iccid":N}}}]}}}"#),
        ("ollama", r#"{"message":{"tool_calls":[{"function":{"name":"f","arguments":{"iccid":N}}}]},"done":true}"#),
        (
            "openai",
            r#"{"choices":[{"message":{"tool_calls":[{"function":{"name":"f","arguments":"{\"iccid\":N}"}}]}}]}"#,
        ),
    ] {
        for format in ["openai", "anthropic"] {
            let plugin = proxy(json!({"llm_format": format, "model": model(provider, "m")}));
            let mut fixture = request(CHAT);
            assert_eq!(access(&*plugin, &mut fixture), "continue");
            let answered = answer(&*plugin, &mut fixture, &whole.replace('N', ICCID));
            assert!(answered.contains(&format!(":{ICCID}}}")), "{format} {provider}: {answered}");
        }
    }
}
