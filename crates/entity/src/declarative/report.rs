//! The errors of a configuration as an indented text for the terminal. Unlike Kong's, it has the names and lines of the
//! invalid entities, and hints such as the known name for a misspelt one.

use std::fmt::Write;

use serde_json::Value;

use crate::declarative::config_entity::{member_list, nested_kinds};
use crate::declarative::places::{DocumentPlace, Places, path_step};
use crate::declare::check::UNKNOWN;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::syntax::misspelling;
use crate::write::misspellings::Misspelling;

/// The errors that get a hint, besides `UNKNOWN`. In Kong's tree of errors, the text is all that identifies an error.
pub(super) const ENTERPRISE_ONLY: &str = "not supported by tidegate";
pub(super) const UNQUOTED_VERSION: &str = "expected a string";
/// The beginning of the error about two instances of a plugin with one name and one scope.
const SECOND_INSTANCE: &str = "uniqueness violation: 'plugins' entity with name, ";

/// Members of the document or of a plugin that only decK reads.
const DECK_MEMBERS: [&str; 5] = ["_config", "_info", "_workspace", "_konnect", "_plugin_configs"];

/// Returns the report about a tree of errors with the structure of the document. `shown` returns the form in which
/// a part of a line is printed.
pub(super) fn report(
    errors: &Doc,
    places: &Places,
    misspellings: &[(String, Misspelling)],
    shown: &dyn Fn(&str) -> String,
) -> String {
    let mut report = Report { places, misspellings, shown, out: String::new() };
    report.members(errors, &names_of_document(), "");
    report.out
}

struct Report<'a> {
    places: &'a Places,
    /// The misspelt names that validation has found, by the paths of their errors.
    misspellings: &'a [(String, Misspelling)],
    shown: &'a dyn Fn(&str) -> String,
    out: String,
}

impl Report<'_> {
    /// Writes the members of the error tree at `path`. `known` has the names that are allowed here, to suggest one for
    /// an unknown name.
    fn members(&mut self, members: &Doc, known: &[&str], path: &str) {
        for (name, value) in members {
            let path = format!("{path}/{}", path_step(name));
            let hinted = value.as_str().and_then(|error| {
                let hint = hint(name, error, known).or_else(|| self.suggestion(&path))?;
                Some(format!("{error}: {hint}"))
            });
            let known_below = Kind::named(name).map(names_of).unwrap_or_default();
            let head = format!("in '{name}'");
            self.entry(&head, name, hinted.map(Value::from).as_ref().unwrap_or(value), &known_below, &path);
        }
    }

    fn suggestion(&self, path: &str) -> Option<String> {
        let (_, misspelling) = self.misspellings.iter().find(|(other, _)| other == path)?;
        Some(format!("did you mean '{}'?", misspelling.nearest))
    }

    /// Writes the error tree of the member `name`, or of one of its elements.
    fn entry(&mut self, head: &str, name: &str, value: &Value, known: &[&str], path: &str) {
        let text = match value {
            Value::Null => return,
            Value::Object(_) | Value::Array(_) => String::new(),
            Value::String(text) => format!(" {text}"),
            Value::Bool(_) | Value::Number(_) => format!(" {value}"),
        };
        let place = match self.places.at(path).filter(|_| !text.is_empty() || head.starts_with('-')) {
            Some(DocumentPlace { line, name: Some(name) }) => format!(" ('{name}', line {line})"),
            Some(DocumentPlace { line, name: None }) => format!(" (line {line})"),
            None => String::new(),
        };
        let indent = "  ".repeat(path.matches('/').count() - 1);
        let [head, text, place] = [head, &text, &place].map(self.shown);
        let _ = writeln!(self.out, "{indent}{head}:{text}{place}");
        if value.as_str().is_some_and(|text| text.starts_with(SECOND_INSTANCE)) {
            let _ = writeln!(self.out, "{indent}  to apply both, add a label to one name, as in rate-limiting.extra");
        }
        if let Value::Object(members) = value {
            self.members(members, known, path);
        }
        for (at, element) in value.as_array().into_iter().flatten().enumerate() {
            self.entry(&format!("- in entry {} of '{name}'", at + 1), name, element, known, &format!("{path}/{at}"));
        }
    }
}

/// Returns the way out of an error about the member `name`.
fn hint(name: &str, error: &str, known: &[&str]) -> Option<String> {
    match error {
        UNKNOWN if DECK_MEMBERS.contains(&name) => {
            Some("only decK reads it: use 'deck gateway sync', or remove it after 'deck file render'".to_owned())
        }
        UNKNOWN => misspelling::nearest(name, known.iter().copied()).map(|known| format!("did you mean '{known}'?")),
        ENTERPRISE_ONLY => Some("remove this list of Kong's Enterprise edition".to_owned()),
        UNQUOTED_VERSION if name == "_format_version" => Some("write it in quotes, as in '3.0'".to_owned()),
        _ => None,
    }
}

/// Returns the names that a document can have at the top level.
fn names_of_document() -> Vec<&'static str> {
    Kind::all().iter().map(|kind| kind.declaration().name).chain(["_format_version", "_transform"]).collect()
}

/// Returns the names of the fields and nested lists that an entity of `kind` can have in a document.
fn names_of(kind: Kind) -> Vec<&'static str> {
    let declaration = kind.declaration();
    let fields = declaration.fields.iter().map(|field| field.name);
    let shorthands = declaration.shorthands.iter().map(|shorthand| shorthand.name);
    let lists = nested_kinds(kind).iter().map(|(child, _)| child.declaration().name);
    fields.chain(shorthands).chain(lists).chain(member_list(kind).map(|(name, _)| name)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(errors: Value, expected: &str) {
        let Value::Object(errors) = errors else { panic!("{errors}") };
        assert_eq!(
            report(&errors, &Places::default(), &[], &str::to_owned).lines().last().map(str::trim),
            Some(expected)
        );
    }

    #[test]
    fn a_known_name_is_suggested_for_a_misspelled_one() {
        check(json!({"service": UNKNOWN}), "in 'service': unknown field: did you mean 'services'?");
        check(json!({"consumers": [{"group": UNKNOWN}]}), "in 'group': unknown field: did you mean 'groups'?");
        let advice = "only decK reads it: use 'deck gateway sync', or remove it after 'deck file render'";
        check(json!({"plugins": [{"_config": UNKNOWN}]}), &format!("in '_config': unknown field: {advice}"));
        check(json!({"widgets": UNKNOWN}), "in 'widgets': unknown field");
        check(json!({"routes": [{"path": UNKNOWN}]}), "in 'path': unknown field: did you mean 'paths'?");
        check(json!({"services": [{"route": UNKNOWN}]}), "in 'route': unknown field: did you mean 'routes'?");
        check(json!({"services": [{"urls": UNKNOWN}]}), "in 'urls': unknown field: did you mean 'url'?");
        check(json!({"plugins": [{"config": {"paths": UNKNOWN}}]}), "in 'paths': unknown field");
    }

    #[test]
    fn invalid_entities_have_their_name_and_line() {
        let text =
            "_info: {}\nservices:\n- name: a\n- {x: &x [1], y: *x}\n- routes:\n  - paths: [/a,\n      b]\n  name: c\n";
        let routes = json!([{"paths": [null, "invalid"]}]);
        let errors =
            json!({"services": [null, {"y": UNKNOWN}, {"host": "missing", "routes": routes}], "_info": UNKNOWN});
        let errors = errors.as_object().unwrap();
        let expected = [
            "in 'services':",
            "  - in entry 2 of 'services': (line 4)",
            "    in 'y': unknown field (line 4)",
            "  - in entry 3 of 'services': ('c', line 5)",
            "    in 'host': missing",
            "    in 'routes':",
            "      - in entry 1 of 'routes': (line 6)",
            "        in 'paths':",
            "          - in entry 2 of 'paths': invalid (line 7)",
            "in '_info': unknown field: only decK reads it: use 'deck gateway sync', or remove it after 'deck file \
             render' (line 1)",
        ];
        assert_eq!(
            report(errors, &Places::find(text, errors), &[], &str::to_owned).lines().collect::<Vec<_>>(),
            expected
        );
    }
}
