//! Rewrites a schema in Kong's own format as JSON Schema.
//!
//! Such a schema is a list of fields, as in `[{"age": {"type": "integer", "required": true, "between": [0, 130]}}]`.

use serde_json::{Map, Value, json};

use crate::document::part::error_at;
use crate::json::escaped_name;

const NO_LIST: &str = "expected a list of fields, as in [{\"name\": {\"type\": \"string\"}}]; \
                       for a JSON Schema, set version to its draft, such as draft4";

pub(super) fn convert(fields: &Value) -> Result<Value, String> {
    record(fields, "#")
}

/// A record has no other members than its fields, and an optional field may be null.
fn record(fields: &Value, pointer: &str) -> Result<Value, String> {
    let mut properties = Map::new();
    let mut required = Vec::new();
    for (at, entry) in fields.as_array().ok_or_else(|| error_at(pointer, NO_LIST))?.iter().enumerate() {
        let pointer = format!("{pointer}/{at}");
        for (name, stated) in entry.as_object().ok_or_else(|| error_at(&pointer, NO_LIST))? {
            let mut schema = field(stated, &format!("{pointer}/{}", escaped_name(name)))?;
            if stated["required"] != true {
                schema = json!({ "anyOf": [schema, { "type": "null" }] });
            } else if stated.get("default").is_none() {
                required.push(name);
            }
            if properties.insert(name.clone(), schema).is_some() {
                return Err(error_at(&pointer, format!("the field '{name}' occurs twice: remove one")));
            }
        }
    }
    Ok(json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false }))
}

fn field(stated: &Value, pointer: &str) -> Result<Value, String> {
    let inner = |name: &str| field(&stated[name], &format!("{pointer}/{name}"));
    // The keywords for the least and the greatest length.
    let mut lengths = ["minItems", "maxItems"];
    let typed = match stated["type"].as_str().unwrap_or_default() {
        "string" => {
            lengths = ["minLength", "maxLength"];
            // A string must not be empty unless the field says so.
            json!({ "type": "string", "minLength": u8::from(stated.get("len_min").is_none()) })
        }
        plain @ ("number" | "integer" | "boolean") => json!({ "type": plain }),
        "array" | "set" => json!({ "type": "array", "items": inner("elements")? }),
        "map" => {
            lengths = ["minProperties", "maxProperties"];
            json!({ "type": "object", "propertyNames": inner("keys")?, "additionalProperties": inner("values")? })
        }
        "record" => record(&stated["fields"], &format!("{pointer}/fields"))?,
        _ => {
            let problem = "give the field a type: string, number, integer, boolean, array, set, map or record";
            return Err(error_at(pointer, problem));
        }
    };

    let mut all = vec![typed];
    for (name, value) in stated.as_object().into_iter().flatten() {
        let converted = validator(name, value, lengths);
        all.extend(converted.map_err(|problem| error_at(&format!("{pointer}/{}", escaped_name(name)), problem))?);
    }
    Ok(json!({ "allOf": all }))
}

/// Returns the schema for one attribute of a field, if it restricts the value.
fn validator(name: &str, value: &Value, [min_length, max_length]: [&str; 2]) -> Result<Option<Value>, String> {
    let matching = |pattern: &Value| Ok(json!({ "pattern": regex_of(pattern.as_str().ok_or("expected a string")?)? }));
    let each_matching = |patterns: &Value| -> Result<Value, String> {
        let patterns = patterns.as_array().ok_or("expected a list of patterns")?;
        patterns.iter().map(|entry| matching(entry.get("pattern").unwrap_or(entry))).collect()
    };
    Ok(Some(match name {
        "type" | "required" | "default" | "description" | "elements" | "keys" | "values" | "fields" => return Ok(None),
        "uuid" if value != true => return Ok(None),
        "uuid" => json!({ "pattern": "^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$" }),
        "between" => json!({ "minimum": value[0], "maximum": value[1] }),
        "gt" => json!({ "exclusiveMinimum": value }),
        "eq" => json!({ "const": value }),
        "ne" => json!({ "not": { "const": value } }),
        "one_of" => json!({ "enum": value }),
        "not_one_of" => json!({ "not": { "enum": value } }),
        "contains" => json!({ "contains": { "const": value } }),
        "len_min" => json!({ min_length: value }),
        "len_max" => json!({ max_length: value }),
        "len_eq" => json!({ min_length: value, max_length: value }),
        "starts_with" => {
            let start = value.as_str().ok_or("expected a string")?;
            json!({ "pattern": format!("^{}", String::from_iter(start.chars().map(literal))) })
        }
        "match" => matching(value)?,
        "not_match" => json!({ "not": matching(value)? }),
        "match_all" => json!({ "allOf": each_matching(value)? }),
        "match_any" => json!({ "anyOf": each_matching(&value["patterns"])? }),
        "match_none" => json!({ "not": { "anyOf": each_matching(value)? } }),
        _ => return Err(format!("'{name}' is not supported: remove it, or write the schema as JSON Schema")),
    }))
}

/// Rewrites a pattern of Lua as a regular expression.
fn regex_of(pattern: &str) -> Result<String, String> {
    let unsupported = || format!("the pattern '{pattern}' is not supported: write the schema as JSON Schema");
    let mut regex = String::new();
    let mut is_in_set = false;
    // Whether a quantifier may follow.
    let mut is_after_item = false;
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let was_after_item = std::mem::replace(&mut is_after_item, true);
        match character {
            '%' => match characters.next().ok_or_else(unsupported)? {
                escaped if !escaped.is_ascii_alphanumeric() => regex += &literal(escaped),
                class if is_in_set => regex += ranges_of(class).ok_or_else(unsupported)?,
                class => {
                    let ranges = ranges_of(class.to_ascii_lowercase()).ok_or_else(unsupported)?;
                    regex.extend([if class.is_ascii_uppercase() { "[^" } else { "[" }, ranges, "]"]);
                }
            },
            '[' | ']' if is_in_set == (character == ']') => {
                is_in_set = !is_in_set;
                regex.push(character);
            }
            '-' if is_in_set => regex.push('-'),
            '^' if regex.is_empty() || (is_in_set && regex.ends_with('[')) => {
                is_after_item = false;
                regex.push('^');
            }
            _ if is_in_set => regex += &literal(character),
            '$' if characters.as_str().is_empty() => regex.push('$'),
            '.' => regex += r"[\s\S]",
            // A capture has no effect on whether a pattern matches.
            '(' | ')' => is_after_item = false,
            '*' | '+' | '?' | '-' if was_after_item => {
                is_after_item = false;
                regex.push(if character == '-' { '*' } else { character });
            }
            _ => regex += &literal(character),
        }
    }
    Ok(regex)
}

fn ranges_of(class: char) -> Option<&'static str> {
    Some(match class {
        'a' => "A-Za-z",
        'c' => r"\x00-\x1f\x7f",
        'd' => "0-9",
        'g' => r"\x21-\x7e",
        'l' => "a-z",
        'p' => r"\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e",
        's' => r"\x09-\x0d\x20",
        'u' => "A-Z",
        'w' => "0-9A-Za-z",
        'x' => "0-9A-Fa-f",
        _ => return None,
    })
}

fn literal(character: char) -> String {
    match character {
        '-' | '&' | '~' => format!(r"\x{:02x}", u32::from(character)),
        _ if r"\.+*?()|[]{}^$".contains(character) => format!(r"\{character}"),
        _ => character.into(),
    }
}
