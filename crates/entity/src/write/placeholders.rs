//! Finds placeholders that a tool should have replaced. In a credential, such a text would be a secret that everyone who
//! has seen the file knows.

use serde_json::Value;

use crate::doc::Doc;
use crate::kind::Kind;

/// What to do about a template of decK.
pub(crate) const DECK_ADVICE: &str = "replace the templates with 'deck file render' first";

/// Fields of credentials that hold a secret.
const SECRET_FIELDS: [&str; 4] = ["key", "secret", "password", "client_secret"];

/// Whether a text contains a template of decK, such as `${{ env "DECK_KEY" }}`.
pub(crate) fn has_deck_template(text: &str) -> bool {
    let actions = text.split("${{").skip(1).filter_map(|rest| rest.split_once("}}"));
    actions.map(|(action, _)| action).any(|action| action.split([' ', '-', '(']).any(|word| word == "env"))
}

/// Whether a value, or any value in it, contains a template of decK.
pub(crate) fn contains_deck_template(value: &Value) -> bool {
    match value {
        Value::String(text) => has_deck_template(text),
        Value::Array(elements) => elements.iter().any(contains_deck_template),
        Value::Object(members) => members.values().any(contains_deck_template),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Returns warnings about the secrets of a credential that look like a mistake. They do not quote the secret.
pub(crate) fn warnings(kind: Kind, doc: &Doc) -> impl Iterator<Item = String> {
    let fields = SECRET_FIELDS.into_iter().filter(move |_| kind.plugin.is_some());
    fields.filter_map(move |name| {
        let mistake = mistake(doc.get(name)?.as_str()?)?;
        Some(format!(
            "{name} {mistake}, but clients authenticate with exactly this text; {{vault://env/NAME}} reads a variable"
        ))
    })
}

/// Whether a text is a variable or a template that a shell, Compose, Kubernetes, Helm or a person should have replaced.
pub fn is_placeholder(text: &str) -> bool {
    let inner = |open: &str, close: &str| text.strip_prefix(open)?.strip_suffix(close);
    let is_variable = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
        name.len() > 1 && name.chars().all(is_allowed) && !name.starts_with(|first: char| first.is_ascii_digit())
    };
    [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<", ">")].into_iter().any(|(open, close)| inner(open, close).is_some())
        || inner("$", "").or(inner("%", "%")).is_some_and(is_variable)
}

fn mistake(text: &str) -> Option<&'static str> {
    let is_enclosed = |open, close| text.starts_with(open) && text.ends_with(close);
    if has_deck_template(text) {
        Some("is a template of decK that 'deck file render' has not replaced")
    } else if is_placeholder(text) {
        Some("looks like a variable that was not replaced")
    } else if is_enclosed("“", "”") || is_enclosed("‘", "’") {
        Some("is enclosed in typographic quotation marks")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_told_from_secrets() {
        for text in [r#"${{ env "DECK_KEY" }}"#, r#"a${{- (env "A") | trim }}"#] {
            assert!(has_deck_template(text), "{text}");
        }
        for text in ["${KEY}", "$KEY_2", "$(KEY)", "%KEY%", "<key>", "{{ .Values.key }}", "“key”"] {
            assert!(!has_deck_template(text) && mistake(text).is_some(), "{text}");
        }
        for text in ["secret", "$2y$10$abc", "$A", "$ecret", "a${{b", "{vault://env/key}"] {
            assert_eq!(mistake(text), None, "{text}");
        }
    }
}
