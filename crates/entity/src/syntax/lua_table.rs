//! Formats JSON values as Lua tables, such as `{id="…"}`, for error messages.
//!
//! Kong prints values in this way, and tools compare Kong's messages, so JSON is not an option.

use std::fmt::Write as _;

use serde_json::Value;

/// Formats a value on one line, with the keys in alphabetical order: `{consumer=null,name="x"}`. In an array, null
/// elements are left out, and the elements after the first null have their position as key: `{"a",[3]="c"}`.
pub fn line(value: &Value) -> String {
    let mut out = String::new();
    write_line(&mut out, value);
    out
}

/// Formats a value over several lines: one entry per line, indented by two spaces per level. Null elements are treated
/// as in [`line()`].
pub fn block(value: &Value) -> String {
    let mut out = String::new();
    write_block(&mut out, value, 0);
    out
}

/// Returns the members of an object in alphabetical order.
pub fn sorted(doc: &crate::doc::Doc) -> Vec<(&String, &Value)> {
    let mut members: Vec<_> = doc.iter().collect();
    members.sort_unstable_by_key(|(name, _)| *name);
    members
}

fn write_line(out: &mut String, value: &Value) {
    out.push('{');
    match value {
        Value::Object(doc) => separated(out, sorted(doc), |out, (name, value)| {
            key(out, name);
            out.push('=');
            line_item(out, value);
        }),
        Value::Array(items) => separated(out, elements(items), |out, (position, item)| {
            if let Some(position) = position {
                let _ = write!(out, "[{position}]=");
            }
            line_item(out, item);
        }),
        scalar => line_item(out, scalar),
    }
    out.push('}');
}

/// Returns the elements that are not null. Those after the first null are returned with their position, counted from 1.
fn elements(items: &[Value]) -> impl Iterator<Item = (Option<usize>, &Value)> {
    let first_null = items.iter().take_while(|item| !item.is_null()).count();
    let present = items.iter().enumerate().filter(|(_, item)| !item.is_null());
    present.map(move |(at, item)| ((at >= first_null).then_some(at + 1), item))
}

fn line_item(out: &mut String, value: &Value) {
    match value {
        Value::Object(_) | Value::Array(_) => write_line(out, value),
        scalar => write_scalar(out, scalar),
    }
}

/// Writes items separated by commas.
fn separated<T>(out: &mut String, items: impl IntoIterator<Item = T>, mut write: impl FnMut(&mut String, T)) {
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        write(out, item);
    }
}

fn write_block(out: &mut String, value: &Value, depth: usize) {
    match value {
        Value::Object(doc) => {
            let members = sorted(doc);
            let (quoted, plain): (Vec<_>, Vec<_>) = members.into_iter().partition(|(name, _)| !is_identifier(name));
            let members = quoted.into_iter().chain(plain);
            write_entries(out, members.map(|(name, value)| (Some(key_text(name)), value)), depth);
        }
        Value::Array(items) => {
            let key = |position: usize| format!("[{position}]");
            write_entries(out, elements(items).map(|(position, item)| (position.map(key), item)), depth);
        }
        scalar => write_scalar(out, scalar),
    }
}

fn write_entries<'a>(out: &mut String, entries: impl Iterator<Item = (Option<String>, &'a Value)>, depth: usize) {
    out.push('{');
    for (at, (name, value)) in entries.enumerate() {
        out.push_str(if at > 0 { ",\n" } else { "\n" });
        out.push_str(&"  ".repeat(depth + 1));
        if let Some(name) = name {
            out.push_str(&name);
            out.push_str(" = ");
        }
        write_block(out, value, depth + 1);
    }
    out.push('\n');
    out.push_str(&"  ".repeat(depth));
    out.push('}');
}

fn write_scalar(out: &mut String, value: &Value) {
    match value {
        Value::String(text) => quote(out, text),
        other => {
            // Writing to a String cannot fail.
            let _ = write!(out, "{other}");
        }
    }
}

fn key_text(name: &str) -> String {
    let mut out = String::new();
    key(&mut out, name);
    out
}

/// Writes a name as a key: `name`, or `["a-b"]` when the name is not an identifier.
fn key(out: &mut String, name: &str) {
    if is_identifier(name) {
        out.push_str(name);
    } else {
        out.push('[');
        quote(out, name);
        out.push(']');
    }
}

fn is_identifier(name: &str) -> bool {
    let mut bytes = name.bytes();
    bytes.next().is_some_and(|byte| byte.is_ascii_alphabetic() || byte == b'_')
        && bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn quote(out: &mut String, text: &str) {
    out.push('"');
    for char in text.chars() {
        match char {
            '"' | '\\' | '\n' => out.extend(['\\', char]),
            '\r' => out.push_str("\\r"),
            '\0' => out.push_str("\\0"),
            other => out.push(other),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn line_formats_a_value_as_a_lua_table() {
        let rows = [
            (json!({"id": "x"}), r#"{id="x"}"#),
            (
                json!({"service": {"id": "s"}, "name": "n", "route": null, "a-b": 1}),
                r#"{["a-b"]=1,name="n",route=null,service={id="s"}}"#,
            ),
            (json!({"a": r#"q"\"#}), r#"{a="q\"\\"}"#),
            (json!({"a": ["x", true]}), r#"{a={"x",true}}"#),
            (json!({"a": ["x", null, {"b": "y"}]}), r#"{a={"x",[3]={b="y"}}}"#),
        ];
        for (value, expected) in rows {
            assert_eq!(line(&value), expected);
        }
    }

    #[test]
    fn block_writes_one_entry_per_line() {
        let rows = [
            (json!({"port": "expected an integer"}), "{\n  port = \"expected an integer\"\n}"),
            (json!(["bad"]), "{\n  \"bad\"\n}"),
            (json!([null, "bad"]), "{\n  [2] = \"bad\"\n}"),
            (
                json!({"healthy": {"http_statuses": [null, "i"], "interval": "n"}, "timeout": "t"}),
                "{\n  healthy = {\n    http_statuses = {\n      [2] = \"i\"\n    },\n    interval = \"n\"\n  },\n  timeout = \"t\"\n}",
            ),
            (json!({"@entity": ["x"]}), "{\n  [\"@entity\"] = {\n    \"x\"\n  }\n}"),
        ];
        for (value, expected) in rows {
            assert_eq!(block(&value), expected);
        }
    }
}
