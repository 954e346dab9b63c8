//! A document as a flat list of values, and the difference between two documents.

use std::collections::HashMap;

use maud::{Html, html};
use serde_json::Value;

use crate::console::pages::config::form::entries::text_of;
use crate::console::pages::config::form::model::{FormControl, FormField, joined};
use crate::console::parts;

/// Shown in place of a secret. Its length is not that of the secret.
pub(crate) const MASK: &str = "••••••••";

/// A value that one control edits, or an empty list, map or record.
#[derive(Clone, Debug)]
pub(crate) struct FormLeaf<'a> {
    /// Such as `config.metrics[1].name`. Rows are counted from 1.
    pub path: String,
    pub field: &'a FormField,
    pub value: &'a Value,
}

/// Returns the values of a document in the order of its form.
pub(crate) fn leaves<'a>(form: &'a FormField, document: &'a Value) -> Vec<FormLeaf<'a>> {
    let mut found = Vec::new();
    collect(form, String::new(), document, &mut found);
    found
}

/// Returns the leaves of `after` whose values differ in `before`, each with its earlier value. Removed leaves are null.
pub(crate) fn differences<'a>(
    form: &'a FormField,
    before: &'a Value,
    after: &'a Value,
) -> Vec<(&'a Value, FormLeaf<'a>)> {
    let before = leaves(form, before);
    let mut earlier: HashMap<&str, &Value> = before.iter().map(|leaf| (leaf.path.as_str(), leaf.value)).collect();
    let paired = |leaf: FormLeaf<'a>| (earlier.remove(leaf.path.as_str()).unwrap_or(&Value::Null), leaf);
    let mut found: Vec<_> = leaves(form, after).into_iter().map(paired).collect();
    let removed = before.iter().filter(|leaf| earlier.contains_key(leaf.path.as_str()));
    found.extend(removed.map(|leaf| (leaf.value, FormLeaf { value: &Value::Null, ..leaf.clone() })));
    found.retain(|(earlier, leaf)| *earlier != leaf.value);
    found
}

/// Returns the table of differences, with secrets masked. `origin` is the heading of the earlier values.
pub(crate) fn comparison(differences: &[(&Value, FormLeaf<'_>)], origin: &str) -> Html {
    let rows = html! {
        @for (earlier, leaf) in differences {
            @let (before, after) = (lines(leaf.field, earlier), lines(leaf.field, leaf.value));
            @let (leading, trailing) = if before == after { (0, 0) } else { common_ends(&before, &after) };
            tr.difference {
                th scope="row" { (parts::text(&leaf.path)) }
                @for (lines, is_after) in [(&before, false), (&after, true)] {
                    td {
                        @if lines.is_empty() { span.muted { "not set" } }
                        @for (at, line) in lines.iter().enumerate() {
                            @if at < leading || at >= lines.len() - trailing {
                                div { (parts::text(line)) }
                            } @else if is_after {
                                ins { (parts::text(line)) }
                            } @else {
                                del { (parts::text(line)) }
                            }
                        }
                    }
                }
            }
        }
    };
    parts::table("Changes", &["Field", origin, "New"], rows)
}

/// Returns the new elements of lists that look like several values on one line, each with the path of its list.
pub(crate) fn joined_values<'a>(differences: &'a [(&'a Value, FormLeaf<'a>)]) -> Vec<(&'a str, &'a str)> {
    // Headers with their values, and regular expressions, have commas for good reasons.
    let is_joined = |text: &&str| {
        (text.contains(',') || text.contains(" /"))
            && !text.starts_with('~')
            && (!text.contains(':') || text.contains("://"))
    };
    let mut found = Vec::new();
    for (earlier, leaf) in differences.iter().filter(|(_, leaf)| matches!(leaf.field.control, FormControl::Lines(..))) {
        let is_new = |element: &&Value| earlier.as_array().is_none_or(|earlier| !earlier.contains(element));
        let added = leaf.value.as_array().into_iter().flatten().filter(is_new).filter_map(Value::as_str);
        found.extend(added.filter(is_joined).map(|text| (leaf.path.as_str(), text)));
    }
    found
}

fn collect<'a>(field: &'a FormField, path: String, value: &'a Value, found: &mut Vec<FormLeaf<'a>>) {
    let count = found.len();
    match (&field.control, value) {
        (FormControl::Record(members), Value::Object(_)) => {
            members.iter().for_each(|member| collect(member, joined(&path, member.name), &value[member.name], found));
            if field.is_required || found[count..].iter().any(|leaf| !leaf.value.is_null()) {
                return;
            }
        }
        (FormControl::Rows(element), Value::Array(rows)) if !rows.is_empty() => {
            return (1..).zip(rows).for_each(|(row, value)| collect(element, format!("{path}[{row}]"), value, found));
        }
        (FormControl::Pairs(element), Value::Object(map)) if !map.is_empty() => {
            return map.iter().for_each(|(key, value)| collect(element, format!("{path}[{key}]"), value, found));
        }
        _ => {}
    }
    found.push(FormLeaf { path, field, value });
}

/// Returns the lines that show a value: those of a text, or the elements of a list.
fn lines(field: &FormField, value: &Value) -> Vec<String> {
    match value {
        _ if field.hides(value) => vec![MASK.to_owned()],
        Value::Null => Vec::new(),
        Value::Array(elements) if !elements.is_empty() => elements.iter().map(text_of).collect(),
        Value::String(text) if !text.is_empty() => text.lines().map(str::to_owned).collect(),
        Value::Object(_) => vec!["{}".to_owned()],
        other => vec![other.to_string()],
    }
}

/// Returns the numbers of lines that two texts have in common at their beginning, and after that at their end.
fn common_ends(before: &[String], after: &[String]) -> (usize, usize) {
    let is_equal = |(before, after): &(&String, &String)| before == after;
    let leading = before.iter().zip(after).take_while(is_equal).count();
    (leading, before[leading..].iter().rev().zip(after[leading..].iter().rev()).take_while(is_equal).count())
}
