//! `cjson` and `cjson.safe`.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::testing::{check, check_error, evaluate};

#[track_caller]
fn check_text(expression: &str, expected: &str) {
    let code = format!("local cjson = require('cjson').new() {expression}");
    assert_eq!(evaluate(&code), Ok(json!(expected)), "{expression}");
}

#[test]
fn values_are_encoded_as_by_cjson() {
    for (value, expected) in [
        (r"'/\127\1\n'", r#""\/\u007f\u0001\n""#),
        (
            "{1e15, 1e14, 123456789012345678, 0.1, 1/3, 1e-5, -12}",
            "[1e+15,1e+14,1.2345678901235e+17,0.1,0.33333333333333,1e-05,-12]",
        ),
        ("{[1] = 1, [3] = cjson.null, [4] = {}}", "[1,null,null,{}]"),
        ("{[1.5] = true}", r#"{"1.5":true}"#),
        (
            "{cjson.empty_array, setmetatable({}, cjson.empty_array_mt), setmetatable({a = 1}, cjson.array_mt)}",
            "[[],[],[]]",
        ),
        ("setmetatable({a = 1}, cjson.empty_array_mt)", r#"{"a":1}"#),
        ("cjson.decode('[[],{}]')", "[{},{}]"),
    ] {
        check_text(&format!("return cjson.encode({value})"), expected);
    }
    check("require('cjson.safe').encode({2^53 - 1, [40] = 1}):sub(1, 22)", json!("[9007199254740991,null"));
}

#[test]
fn each_instance_has_its_own_settings() {
    check_text("cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{}]'))", "[[],{}]");
    check_text(
        "cjson.encode_empty_table_as_object(false) return cjson.encode({}) .. require('cjson').encode({})",
        "[]{}",
    );
    check_text("cjson.encode_sparse_array(true) return cjson.encode({[20] = 1})", r#"{"20":1}"#);
    check_text(
        "cjson.encode_number_precision(3) cjson.encode_invalid_numbers('null') return cjson.encode({1/3, 0/0})",
        "[0.333,null]",
    );
    check_text("cjson.encode_escape_forward_slash(false) return cjson.encode('/')", r#""/""#);
}

#[test]
fn errors_have_the_texts_of_cjson() {
    for (text, error) in [
        ("", "Expected value but found T_END at character 1"),
        ("{a}", "Expected object key string but found invalid token at character 2"),
        (r#"{"a" 1}"#, "Expected colon but found T_NUMBER at character 6"),
        (r#"{"a":1,}"#, "Expected object key string but found T_OBJ_END at character 8"),
        ("[1 1]", "Expected comma or array end but found T_NUMBER at character 4"),
        ("[1] x", "Expected the end but found invalid token at character 5"),
        (r#""a"#, "Expected value but found unexpected end of string at character 3"),
        (r#""a\x""#, "Expected value but found invalid escape code at character 3"),
        (r#""\ud83d""#, "Expected value but found invalid unicode escape code at character 2"),
        ("-", "Expected value but found invalid number at character 1"),
    ] {
        check(&format!("select(2, require('cjson.safe').decode([=[{text}]=]))"), json!(error));
    }
    check("select(2, pcall(require('cjson').encode, {print}))", json!("Cannot serialise function: type not supported"));
    check_error("require('cjson').encode({[20] = 1})", "Cannot serialise table: excessively sparse array");
    check_error("local t = {} t[1] = t require('cjson').encode(t)", "Cannot serialise, excessive nesting (1001)");
    check_error("require('cjson').decode(('['):rep(9999))", "Found too many nested data structures (1001)");
}

#[test]
fn a_thousand_levels_are_decoded_and_encoded() {
    // Each `gsub` uses a part of the thread's stack, as code can before it reads JSON.
    let code = r#"local function nested(levels, run)
            if levels == 0 then return run() end
            string.gsub('a', 'a', function() nested(levels - 1, run) end)
        end
        nested(30, function()
            for _, text in ipairs({
                ('['):rep(1000) .. '1' .. (']'):rep(1000),
                ('{"a":'):rep(1000) .. '1' .. ('}'):rep(1000),
                ('[1,{"a":'):rep(500) .. '"b"' .. ('},2]'):rep(500),
            }) do
                for _, json in ipairs({require 'cjson', require 'cjson.safe'}) do
                    assert(json.encode(json.decode(text)) == text)
                end
                assert(require('kong.tools.cjson').decode_with_array_mt(text))
            end
        end)
        local cjson, parser = require 'cjson', require 'kong.plugins.jwt.jwt_parser'
        local text = '{"role":"adm","a":' .. ('['):rep(999) .. (']'):rep(999) .. '}'
        kong.service.request.set_raw_body(text)
        assert(kong.service.request.set_body((kong.request.get_body())))
        local token = parser.encode(cjson.decode(text), 'key')
        return {kong.request.get_body().role, parser:new(token).claims.role,
            require('resty.jwt'):verify('key', token).payload.role}"#;
    assert_eq!(evaluate(code), Ok(json!(["adm", "adm", "adm"])));
}

#[test]
fn an_object_can_have_more_tables_than_a_state_has_handles() {
    let code = "local all = {[0.5] = {}} for i = 1, 20000 do all['k' .. i] = {i} end
        local cjson = require 'cjson'
        local copy = cjson.decode(cjson.encode(all))
        return {table.nkeys(copy), copy.k20000[1]}";
    assert_eq!(evaluate(code), Ok(json!([20_001, 20_000])));
}

#[test]
fn the_last_of_equal_names_counts_and_strings_have_any_bytes() {
    check(r#"require('cjson').decode('{"a":"\255","role":1,"r\\u006fle":2}').role"#, json!(2));
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i32>().prop_map(Value::from),
        ".{0,6}".prop_map(Value::from)
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        let object = proptest::collection::vec((".{0,3}", inner.clone()), 0..3).prop_map(Value::from_iter);
        prop_oneof![proptest::collection::vec(inner, 0..3).prop_map(Value::from), object]
    })
}

/// Returns any bytes as a string of Lua.
fn literal(text: &[u8]) -> String {
    format!("'{}'", text.iter().map(|byte| format!("\\{byte}")).collect::<Vec<_>>().concat())
}

proptest! {
    #[test]
    fn json_of_serde_survives_decoding_and_encoding(value in any_json()) {
        let text = literal(format!("{value:#}").as_bytes());
        let code = format!("local c = require('cjson').new() c.decode_array_with_array_mt(true) return c.encode(c.decode({text}))");
        let encoded = evaluate(&code).unwrap();
        prop_assert_eq!(serde_json::from_str::<Value>(encoded.as_str().unwrap()).unwrap(), value);
    }

    #[test]
    fn no_text_causes_a_panic(text in r#"([\[\]{}:,"\\ ]|\\u[dD8c0]{0,4}|[-+.0-9ex]|null|é){0,12}"#) {
        let code = format!("require('cjson.safe').decode({}) return 1", literal(text.as_bytes()));
        prop_assert_eq!(evaluate(&code), Ok(json!(1)));
    }
}
