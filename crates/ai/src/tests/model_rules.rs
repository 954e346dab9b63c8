//! What the built-in rules and those of a config make of requests.

use serde_json::{Value, json};
use tidegate_core::testing::seeds;
use tidegate_entity::validate::validate_value;

use crate::chat::reasoning::EFFORTS;
use crate::model_rules::declaration::MODEL_RULES;
use crate::model_rules::{RuleBook, built_in_list};
use crate::tests::{forward, model, proxy, translated};

fn chat(mut members: Value) -> Value {
    members["messages"] = json!([{"role": "user", "content": "Hi"}]);
    members
}

fn with_rules(provider: &str, name: &str, rules: Value) -> Value {
    let mut model = model(provider, name);
    model["options"]["rules"] = rules;
    model
}

/// Checks the values at JSON pointers in what a model gets for a chat, and the names of the dropped members.
#[track_caller]
fn check(format: &str, model: &Value, members: Value, expected: Value, dropped: &str) {
    let (sent, named) = translated(format, model, &chat(members)).unwrap();
    for (pointer, value) in expected.as_object().unwrap() {
        assert_eq!(sent.pointer(pointer).unwrap_or(&Value::Null), value, "{pointer} in {sent}");
    }
    assert_eq!(named, dropped, "{sent}");
}

fn effort(effort: &str) -> Value {
    json!({"reasoning_effort": effort})
}

fn disabled() -> Value {
    json!({"thinking": {"type": "disabled"}})
}

fn with_choice(choice: Value) -> Value {
    json!({"tools": [{"type": "function", "function": {"name": "f"}}], "tool_choice": choice})
}

/// Returns a model at OpenAI's own host, and not at the URL that `proxy` sets.
fn at_openai(name: &str, rules: Value) -> Value {
    let mut model = with_rules("openai", name, rules);
    model["options"]["upstream_url"] = Value::Null;
    model
}

fn with_tool(format: &str, mut members: Value) -> Value {
    members["tools"] = match format {
        "anthropic" => json!([{"name": "f", "input_schema": {"type": "object"}}]),
        _ => json!([{"type": "function", "function": {"name": "f"}}]),
    };
    members
}

#[test]
fn the_built_in_rules_are_valid_in_a_config() {
    let mut rules = built_in_list().unwrap();
    assert!(rules[0].is_object());
    assert_eq!(validate_value(&MODEL_RULES, &mut rules, false), Ok(()));
}

#[test]
fn a_model_that_always_reasons_is_not_asked_to_stop() {
    for name in ["claude-sonnet-5-5", "claude-opus-5-6", "claude-fable-5", "claude-mythos-preview"] {
        let claude = model("anthropic", name);
        check("openai", &claude, effort("none"), json!({"/thinking": null}), "reasoning_effort");
        check("anthropic", &claude, disabled(), json!({"/thinking": null}), "thinking");
    }
    let in_bedrock = model("bedrock", "us.anthropic.claude-sonnet-5-5");
    check("anthropic", &in_bedrock, disabled(), json!({"/additionalModelRequestFields": null}), "thinking");
    for name in ["claude-sonnet-5", "claude-haiku-5-5", "claude-sonnet-4-6"] {
        check("openai", &model("anthropic", name), effort("none"), json!({"/thinking/type": "disabled"}), "");
    }

    let absent = json!({"/reasoning_effort": null, "/thinking": null});
    for format in ["openai", "anthropic"] {
        check(format, &model("openai", "gpt-6.2-sol"), disabled(), absent.clone(), "thinking");
        check(format, &model("openai", "gpt-6-sol"), disabled(), json!({"/reasoning_effort": "none"}), "");
    }
    check("openai", &model("openai", "gpt-6.2-sol"), effort("none"), absent, "reasoning_effort");
    let absent = json!({"/generationConfig/thinkingConfig": null});
    check("openai", &model("gemini", "gemini-3.1-pro-preview"), effort("none"), absent, "reasoning_effort");
}

#[test]
fn a_call_is_forced_only_if_the_model_allows_it() {
    let claude = model("anthropic", "claude-sonnet-5-5");
    for choice in [json!("required"), json!({"type": "function", "function": {"name": "f"}})] {
        check("openai", &claude, with_choice(choice), json!({"/tool_choice": {"type": "auto"}}), "tool_choice");
    }
    check("openai", &claude, with_choice("none".into()), json!({"/tool_choice/type": "none"}), "");
    let own = json!({"tool_choice": {"type": "tool", "name": "f", "disable_parallel_tool_use": true}});
    let expected = json!({"/tool_choice": {"type": "auto", "disable_parallel_tool_use": true}});
    check("anthropic", &claude, own, expected, "tool_choice");

    let haiku = model("anthropic", "claude-haiku-5-5");
    check("openai", &haiku, with_choice("required".into()), json!({"/tool_choice/type": "any"}), "");
}

#[test]
fn a_model_gets_the_nearest_effort_that_it_has() {
    for (provider, name, asked, pointer, expected) in [
        ("anthropic", "claude-sonnet-4-6", "xhigh", "/output_config/effort", "high"),
        ("anthropic", "claude-sonnet-4-6", "max", "/output_config/effort", "max"),
        ("anthropic", "claude-opus-4-7", "xhigh", "/output_config/effort", "xhigh"),
        ("openai", "gpt-6.2-sol", "minimal", "/reasoning_effort", "low"),
        ("openai", "gpt-5", "xhigh", "/reasoning_effort", "high"),
        ("openai", "unknown", "none", "/reasoning_effort", "none"),
        ("bedrock", "us.openai.gpt-6.2-sol", "max", "/additionalModelRequestFields/reasoning_effort", "xhigh"),
        ("gemini", "gemini-4-neon", "max", "/generationConfig/thinkingConfig/thinkingLevel", "XHIGH"),
        ("ollama", "gpt-oss:20b", "low", "/think", "low"),
    ] {
        check("openai", &model(provider, name), effort(asked), json!({pointer: expected}), "");
    }
    let own = || json!({"output_config": {"effort": "xhigh"}});
    check("anthropic", &model("anthropic", "claude-sonnet-4-6"), own(), json!({"/output_config/effort": "high"}), "");
    let haiku = model("anthropic", "claude-haiku-4-5");
    check("anthropic", &haiku, own(), json!({"/output_config": null}), "output_config.effort");
}

#[test]
fn claude_gets_the_type_of_thinking_that_it_has() {
    let budget = json!({"type": "enabled", "budget_tokens": 2_000});
    for format in ["openai", "anthropic"] {
        let expected = json!({"/thinking": {"type": "adaptive"}, "/output_config/effort": "low"});
        check(format, &model("anthropic", "claude-opus-4-7"), json!({"thinking": budget}), expected, "");
        let expected = json!({"/thinking": budget});
        check(format, &model("anthropic", "claude-opus-4-6"), json!({"thinking": budget}), expected, "");
        let adaptive = json!({"thinking": {"type": "adaptive"}});
        check(format, &model("anthropic", "claude-haiku-4-5"), adaptive, json!({"/thinking": null}), "thinking");
    }
}

#[test]
fn cohere_gets_numbers_within_its_ranges() {
    let cohere = model("cohere", "command-a-03-2025");
    let members = json!({"top_p": 1, "top_k": 900, "presence_penalty": -1});
    check("openai", &cohere, members, json!({"/p": 0.99, "/k": 500, "/presence_penalty": 0}), "");
    check("anthropic", &cohere, json!({"top_p": 0}), json!({"/p": 0.01}), "");
}

#[test]
fn gpt_gets_a_temperature_only_while_it_does_not_reason() {
    for (name, effort, is_sent) in [
        ("gpt-6-sol", None, false),
        ("gpt-6-sol", Some("none"), true),
        ("gpt-6.2-sol", Some("none"), false),
        ("gpt-5.4", None, true),
        ("gpt-5.4", Some("low"), false),
    ] {
        let body = chat(json!({"temperature": 0.5, "reasoning_effort": effort}));
        let (sent, dropped) = translated("openai", &model("openai", name), &body).unwrap();
        assert_eq!(sent["temperature"] == 0.5, is_sent, "{name} {effort:?}");
        assert_eq!(dropped.contains("temperature"), !is_sent, "{name} {effort:?}");
    }
    check("openai", &model("openai", "gpt-6-sol"), json!({"temperature": 1}), json!({"/temperature": null}), "");
}

#[test]
fn gpt_gets_function_tools_only_with_an_effort_that_openai_accepts() {
    let high = json!({"output_config": {"effort": "high"}});
    let budget = json!({"thinking": {"type": "enabled", "budget_tokens": 2_000}});
    for (format, name, members, sent, dropped) in [
        ("anthropic", "gpt-5.2", high.clone(), Some("high"), ""),
        ("anthropic", "gpt-5.4", high, Some("none"), "output_config.effort"),
        ("anthropic", "gpt-5.5", json!({}), None, ""),
        ("anthropic", "gpt-5.6-terra", json!({}), Some("none"), ""),
        ("anthropic", "gpt-6-sol", budget.clone(), Some("none"), "thinking"),
        ("anthropic", "gpt-6-sol", disabled(), Some("none"), ""),
        ("openai", "gpt-5.4-mini", effort("low"), Some("none"), "reasoning_effort"),
        ("openai", "gpt-6-sol", budget, Some("none"), "thinking"),
        ("openai", "gpt-6-sol", effort("none"), Some("none"), ""),
        ("openai", "gpt-6-sol", json!({"temperature": 0.5}), Some("none"), ""),
    ] {
        let expected = json!({"/reasoning_effort": sent, "/tools/0/function/name": "f", "/thinking": null});
        check(format, &at_openai(name, Value::Null), with_tool(format, members), expected, dropped);
    }
}

#[test]
fn function_tools_are_refused_only_where_openai_refuses_them() {
    let refusal = |format, model: &Value| translated(format, model, &chat(with_tool(format, json!({})))).err();
    let at = |url: &str, rules: Value| {
        let mut model = with_rules("openai", "gpt-6.2-sol", rules);
        model["options"]["upstream_url"] = url.into();
        model
    };
    let azure = |name: &str| json!({"provider": "azure", "name": name, "options": {"azure_instance": "a", "azure_deployment_id": "d"}});
    let refusing = [
        at_openai("gpt-6.2-sol", Value::Null),
        azure("gpt-6.2-sol"),
        at("https://eu.api.openai.com/v1", Value::Null),
        at("https://proxy.test/v1", json!([{"effort_with_tools": "none"}])),
    ];
    let accepting = [
        at("https://proxy.test/v1", Value::Null),
        at_openai("gpt-6.2-sol", json!([{"effort_with_tools": "any"}])),
        model("bedrock", "us.openai.gpt-6.2-sol"),
        azure("gpt-35-turbo"),
        azure("gpt-oss-120b"),
    ];
    for format in ["openai", "anthropic"] {
        for model in &refusing {
            let text = refusal(format, model).unwrap_or_default();
            assert!(text.starts_with("400 ") && text.contains("API for responses"), "{model}: {text}");
        }
        for model in &accepting {
            assert_eq!(refusal(format, model), None, "{model}");
        }
    }

    for tools in [json!([]), json!([{"type": "custom", "custom": {"name": "f"}}])] {
        let members = json!({"tools": tools, "reasoning_effort": "high"});
        check("openai", &at_openai("gpt-6.2-sol", Value::Null), members, json!({"/reasoning_effort": "high"}), "");
    }
}

#[test]
fn a_rule_of_the_config_replaces_only_the_facts_that_it_states() {
    let rules = json!([{"forced_tools": false}, {"forced_tools": true, "fields": {"temperature": "keep"}}]);
    let mut members = with_choice("required".into());
    members["temperature"] = 0.5.into();
    members["top_p"] = 0.5.into();
    let expected = json!({"/tool_choice/type": "any", "/temperature": 0.5, "/top_p": null});
    check("openai", &with_rules("anthropic", "claude-sonnet-5-5", rules), members, expected, "top_p");
}

#[test]
fn rules_apply_to_the_model_that_a_client_names() {
    let rules = json!([{
        "models": ["support-*"], "efforts": ["low", "high"], "max": {"temperature": 1}, "stop_sequences_max": 1,
        "fields": {"seed": "drop", "logprobs": "refuse"}, "max_tokens_field": "max_completion_tokens",
    }]);
    let plugin = proxy(json!({"model": {"name": null, "options": {"rules": rules}}}));
    let request = |name: &str| {
        chat(json!({
            "model": name, "stream": false, "reasoning_effort": "xhigh", "temperature": 1.5, "seed": 7,
            "stop": ["a", "b"], "max_tokens": 9,
        }))
    };
    assert_eq!(forward(&*plugin, &request("other")).unwrap().body, request("other"));

    let forwarded = forward(&*plugin, &request("Support-Large")).unwrap();
    let expected = json!({
        "model": "Support-Large", "stream": false, "reasoning_effort": "high", "temperature": 1, "stop": ["a"],
        "max_completion_tokens": 9,
    });
    assert_eq!(forwarded.body, chat(expected));
    assert_eq!(forwarded.dropped, "seed, stop");

    let refusal = forward(&*plugin, &chat(json!({"model": "support-large", "logprobs": true}))).err().unwrap();
    assert_eq!(refusal, "400 the model does not take 'logprobs': remove it from the request");
}

#[test]
fn the_error_for_a_bad_rule_names_its_place() {
    for (rule, pointer, expected) in [
        (json!({"efforts": ["low", "huge"]}), "/1/efforts/1", "expected one of: none, minimal"),
        (json!({"effort": ["low"]}), "/1/effort", "unknown field"),
        (json!({"models": ["a*"], "from_version": "4.x"}), "/1/from_version", "'4.x' is not a version"),
        (json!({"from_version": "4"}), "/1", "from_version needs models"),
        (json!({"min": {"top_p": 1}, "max": {"top_p": 0.5}}), "/1", "min.top_p is 1"),
        (json!({"max": {"p": 1}}), "/1/max", "expected one of: temperature"),
        (json!({"fields": {"Max_Tokens": "drop"}}), "/1/fields", "the gateway needs the field 'Max_Tokens'"),
        (json!({"fields": {"tools.strict": "drop"}}), "/1/fields", "'tools.strict' is inside another field"),
    ] {
        let error = validate_value(&MODEL_RULES, &mut json!([{"forced_tools": true}, rule]), false).unwrap_err();
        assert!(error.pointer(pointer).and_then(Value::as_str).is_some_and(|it| it.starts_with(expected)), "{error}");
    }
}

#[test]
fn a_fitted_effort_is_listed_and_never_turns_reasoning_on_or_off() {
    for mut random in seeds(100) {
        let listed = Vec::from_iter(EFFORTS.into_iter().filter(|_| random.chance(0.4)));
        let rules = RuleBook::new("openai", &json!([{"efforts": listed}])).unwrap().resolve("m");
        for asked in EFFORTS {
            let is_alike = |effort: &str| (effort == "none") == (asked == "none");
            match rules.effort(asked) {
                Some(effort) if listed.contains(&asked) => assert_eq!(effort, asked),
                Some(effort) => assert!(listed.contains(&effort) && is_alike(effort), "{asked} of {listed:?}"),
                None => assert!(!listed.iter().any(|effort| is_alike(effort)), "{asked} of {listed:?}"),
            }
        }
    }
}
