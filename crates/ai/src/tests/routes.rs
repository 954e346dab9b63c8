//! Which requests each route type takes, where it sends them, and what it counts.

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_core::plugin::diversion::Diversion;

use crate::testing::build_validated;
use crate::tests::{CHAT, access, access_at, answer, counted, model, proxy, request, respond_with, sent, target};

const INPUT: &str = r#"{"input":"Hi"}"#;

#[test]
fn embeddings_get_no_options_of_a_chat_and_count_only_their_input() {
    let plugin = proxy(json!({
        "route_type": "llm/v1/embeddings",
        "response_streaming": "always",
        "model": {"options": {"max_tokens": 9, "temperature": 1}},
    }));
    let usage = r#""usage":{"prompt_tokens":8,"total_tokens":8}"#;
    // Longer than the part of an answer that is kept.
    let long = format!(r#""data":[{}0]"#, "0.123456,".repeat(150_000));
    for body in [format!(r#"{{"data":[],{usage}}}"#), format!("{{{long},{usage}}}"), format!("{{{usage},{long}}}")] {
        let mut fixture = request(INPUT);
        assert_eq!(access(&*plugin, &mut fixture), "continue");
        assert_eq!(sent(&fixture), ("/v1/embeddings".to_owned(), json!({"input": "Hi", "model": "m"})));
        assert!(answer(&*plugin, &mut fixture, &body) == body);
        assert_eq!(counted(&mut fixture), (8, 0), "{body:.50}");
    }
}

#[test]
fn responses_get_the_options_under_their_own_names_and_are_counted() {
    let plugin = proxy(json!({"route_type": "llm/v1/responses", "model": {"options": {"max_tokens": 9, "top_k": 1}}}));
    let mut fixture = request(r#"{"input":"Hi","max_output_tokens":99,"max_completion_tokens":99}"#);
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    let expected = json!({"input": "Hi", "max_output_tokens": 9, "model": "m", "stream": false});
    assert_eq!(sent(&fixture), ("/v1/responses".to_owned(), expected));
    let body = r#"{"usage":{"input_tokens":31,"output_tokens":3,"input_tokens_details":{"cached_tokens":24}}}"#;
    assert_eq!(answer(&*plugin, &mut fixture, body), body);
    assert_eq!(counted(&mut fixture), (31, 3));
}

#[test]
fn the_path_selects_between_targets_for_responses_and_for_embeddings() {
    let targets = ["llm/v1/responses", "llm/v1/embeddings"].map(|it| target(json!({"route_type": it})));
    let plugin = build_validated("ai-proxy-advanced", json!({"targets": targets})).unwrap();
    for path in ["/v1/embeddings", "/v1/embeddings", "/v1/responses", "/v1/responses"] {
        let mut fixture = request(INPUT);
        assert_eq!(access_at(path, &*plugin, &mut fixture), "continue");
        assert_eq!(sent(&fixture).0, path);
    }
    assert_eq!(
        access_at("/v1/responses", &*proxy(json!({})), &mut request(INPUT)),
        "400 [llm/v1/responses] message format is not compatible with [llm/v1/chat] route type"
    );
}

#[test]
fn another_operation_is_refused_by_name_although_its_body_is_a_prompt() {
    let chat = r#"{"messages":[{"role":"user","content":"Hi"}]}"#;
    for (route_type, path, body, name) in [
        ("llm/v1/responses", "/v1/responses/input_tokens", INPUT, "responses/input_tokens"),
        ("llm/v1/responses", "/v1/responses/compact", INPUT, "responses/compact"),
        ("llm/v1/responses", "/v1/responses/resp_1/cancel", "", "responses/resp_1/cancel"),
        ("llm/v1/chat", "/v1/messages/count_tokens", chat, "count_tokens"),
    ] {
        let answer = access_at(path, &*proxy(json!({"route_type": route_type})), &mut request(body));
        assert!(answer.starts_with("400 ") && answer.contains(&format!("the operation '{name}'")), "{path}: {answer}");
    }
}

#[test]
fn the_library_of_anthropic_gets_its_own_format_on_a_route_for_chats() {
    let (plugin, body) = (proxy(json!({})), r#"{"system":"Be brief","messages":[{"role":"user","content":"Hi"}]}"#);
    let of_library = || request(body).with_header("anthropic-version", "2023-06-01");
    let mut fixture = of_library();
    assert_eq!(access_at("/v1/messages", &*plugin, &mut fixture), "continue");
    assert_eq!(sent(&fixture).1["messages"][0], json!({"role": "system", "content": "Be brief"}));
    let answered = answer(&*plugin, &mut fixture, r#"{"choices":[{"message":{"content":"Ho"}}]}"#);
    assert_eq!(serde_json::from_str::<Value>(&answered).unwrap()["content"][0]["text"], "Ho");
    let for_responses = proxy(json!({"route_type": "llm/v1/responses"}));
    assert!(access_at("/v1/messages", &*for_responses, &mut of_library()).starts_with("400 [anthropic]"));
}

#[test]
fn a_base_url_gets_the_usual_path() {
    for (own, expected) in [
        ("", "/v1/chat/completions"),
        ("/v1", "/v1/chat/completions"),
        ("/openai/v1/", "/openai/v1/chat/completions"),
        ("/v1/own", "/v1/own"),
    ] {
        let plugin = proxy(json!({"model": {"options": {"upstream_url": format!("http://127.0.0.1:9{own}")}}}));
        let mut fixture = request(CHAT);
        assert_eq!(access(&*plugin, &mut fixture), "continue");
        assert_eq!(sent(&fixture).0, expected);
    }
}

#[test]
fn each_provider_gets_its_operation_after_a_base_url() {
    let azure = json!({"provider": "azure", "options": {"azure_instance": "i", "azure_deployment_id": "d"}});
    for (mut model, base, expected) in [
        (azure, "/openai/v1", "/openai/v1/chat/completions"),
        (model("gemini", "m"), "/v1", "/v1/models/m:generateContent"),
        (model("gemini", "m"), "/a/v1beta/", "/a/v1beta/models/m:generateContent"),
        (model("ollama", "m"), "/v1", "/api/chat"),
        (model("bedrock", "m"), "/a/v1", "/a/model/m/converse"),
        (model("cohere", "m"), "/v2", "/v2/chat"),
        (json!({"provider": "huggingface"}), "", "/v1/chat/completions"),
    ] {
        model["options"]["upstream_url"] = json!((!base.is_empty()).then(|| format!("http://127.0.0.1:9{base}")));
        let mut fixture = request(CHAT);
        assert_eq!(access(&*proxy(json!({"model": model})), &mut fixture), "continue");
        let Diversion { query, .. } = fixture.exchange().extensions.remove().unwrap();
        assert_eq!((sent(&fixture).0.as_str(), query.as_str()), (expected, ""));
        assert_eq!(sent(&fixture).1["model"] == "d", model["provider"] == "azure");
        let destination = format!("{:?}", fixture.request_edits.destination);
        assert_eq!(destination.contains("router.huggingface.co"), base.is_empty(), "{destination}");
    }
}

#[test]
fn null_does_not_remove_the_limit_of_an_answer_and_stream_options_can_be_dropped() {
    let plugin = proxy(json!({"model": {"name": "gpt-5", "options": {"drop_fields": ["stream_options"]}}}));
    let mut fixture = request(r#"{"messages":[{}],"stream":true,"max_tokens":5,"max_completion_tokens":null}"#);
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    assert_eq!(
        sent(&fixture).1,
        json!({"messages": [{}], "stream": true, "max_completion_tokens": 5, "model": "gpt-5"})
    );
}

#[test]
fn a_translated_error_does_not_repeat_a_key_that_the_provider_has_escaped() {
    let plugin = proxy(json!({"llm_format": "anthropic", "auth": {"header_value": "the/secret"}}));
    let (mut fixture, mut out) = (request(CHAT), Vec::new());
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    let mut filter = respond_with(StatusCode::UNAUTHORIZED, &*plugin, &mut fixture, "application/json");
    filter.filter(br#"{"error":{"message":"wrong: the\/secret"}}"#, true, &mut out);
    assert_eq!(serde_json::from_slice::<Value>(&out).unwrap()["error"]["message"], "wrong: **********");
}

#[test]
fn gemini_and_bedrock_count_tokens_for_the_model_of_the_route() {
    for (format, path, of_other, body) in [
        ("gemini", "/v1beta/models/m:countTokens", "/v1beta/models/x:countTokens", json!({"contents": [{}]})),
        ("bedrock", "/model/m/count-tokens", "/model/x/count-tokens", json!({"input": {"converse": {}}})),
    ] {
        let mut model = model(format, "m");
        model["options"]["max_tokens"] = 9.into();
        let plugin = proxy(json!({"llm_format": format, "model": model, "response_streaming": "always"}));
        assert!(access_at(of_other, &*plugin, &mut request(&body.to_string())).starts_with("400 cannot use own model"));

        let mut fixture = request(&body.to_string());
        assert_eq!(access_at(path, &*plugin, &mut fixture), "continue");
        assert_eq!(sent(&fixture), (path.to_owned(), body));
        assert_eq!(answer(&*plugin, &mut fixture, r#"{"inputTokens":7}"#), r#"{"inputTokens":7}"#);
        assert_eq!(counted(&mut fixture), (0, 0));
    }
}

#[test]
fn other_operations_of_gemini_and_bedrock_are_refused_by_name() {
    let body = r#"{"messages":[{}],"contents":[{}]}"#;
    for (format, path, operation) in [
        ("bedrock", "/model/m/invoke", "invoke"),
        ("bedrock", "/model/arn%3Aa%2Fb/invoke-with-response-stream", "invoke-with-response-stream"),
        ("gemini", "/v1/models/m:computeTokens", "computeTokens"),
        ("gemini", "/v1beta/cachedContents", "cachedContents"),
    ] {
        let plugin = proxy(json!({"llm_format": format, "model": model(format, "m")}));
        let refusal = access_at(path, &*plugin, &mut request(body));
        assert!(refusal.starts_with("400") && refusal.contains(&format!("'{operation}'")), "{refusal}");
        assert_eq!(access_at("/own/invoke", &*plugin, &mut request(body)), "continue");
    }
}
