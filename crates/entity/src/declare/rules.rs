//! Evaluation of rules over several fields (`DocumentRule`).
//!
//! As in Kong, a rule is skipped while one of its fields has an error, so that one mistake is reported once. The rules
//! `AtLeastOneOf`, `OnlyOneOf` and `ConditionalAtLeastOneOf` run nevertheless, and a `Conditional` rule whose condition
//! holds is violated by an invalid value. A rule is also skipped when the value of a field is a vault reference, because
//! the actual value is not available.

use serde_json::Value;

use crate::declare::check;
use crate::declare::violations::Violations;
use crate::declare::{DocumentRule, Violation};
use crate::doc::Doc;

/// Adds the violations of `rules` by `doc` to `violations`. `updating` is true for a PATCH, which changes one error
/// text.
pub fn run(rules: &[DocumentRule], doc: &Doc, updating: bool, violations: &mut Violations) {
    let invalid_fields = violations.fields.clone();
    for rule in rules {
        let paths = fields_of(rule);
        if paths.iter().any(|path| is_vault_reference(value_at(doc, path))) {
            continue;
        }
        // An update that replaces a record by another type of value has none of the record's fields.
        if updating && !paths.is_empty() && paths.iter().all(|path| is_in_invalid_record(&invalid_fields, path)) {
            continue;
        }
        let found = if always_runs(rule) || !paths.iter().any(|path| has_error(&violations.fields, path)) {
            evaluate(rule, doc, updating)
        } else {
            violation_by_invalid_field(rule, doc, &invalid_fields).into_iter().collect()
        };
        for violation in found {
            match violation {
                Violation::Entity(text) => violations.entity.push(text),
                Violation::Field(path, text) => add(&mut violations.fields, path, text),
            }
        }
    }
}

/// Returns the value at a dotted path; null when the path does not exist.
pub fn value_at<'a>(doc: &'a Doc, path: &str) -> &'a Value {
    let mut steps = path.split('.');
    let first = steps.next().and_then(|name| doc.get(name));
    steps.fold(first, |value, name| value?.get(name)).unwrap_or(&Value::Null)
}

/// Whether the value has the form `{vault://…}`: a reference to a secret that is resolved later.
pub fn is_vault_reference(value: &Value) -> bool {
    value.as_str().is_some_and(|text| is_reference(text.as_bytes()))
}

/// As `is_vault_reference`, for a text. One that a client sends must not be compared with hashes: earlier releases stored
/// those of references.
pub fn is_reference(text: &[u8]) -> bool {
    text.starts_with(b"{vault://") && text.ends_with(b"}")
}

/// Returns the dotted paths of the fields that a rule reads.
fn fields_of(rule: &DocumentRule) -> Vec<&'static str> {
    match *rule {
        DocumentRule::AtLeastOneOf(fields)
        | DocumentRule::OnlyOneOf(fields)
        | DocumentRule::MutuallyRequired(fields)
        | DocumentRule::MutuallyExclusive(fields)
        | DocumentRule::Distinct(fields)
        | DocumentRule::Custom { fields, .. } => fields.to_vec(),
        DocumentRule::Conditional { if_field, then_field, .. } => vec![if_field, then_field],
        DocumentRule::ConditionalAtLeastOneOf { if_field, then, .. } => [&[if_field][..], then].concat(),
    }
}

/// Whether a rule also runs when one of its fields has an error.
fn always_runs(rule: &DocumentRule) -> bool {
    matches!(
        rule,
        DocumentRule::AtLeastOneOf(_) | DocumentRule::OnlyOneOf(_) | DocumentRule::ConditionalAtLeastOneOf { .. }
    )
}

/// Returns the violations of one rule by `doc`.
fn evaluate(rule: &DocumentRule, doc: &Doc, updating: bool) -> Vec<Violation> {
    let count_set = |fields: &[&str]| fields.iter().filter(|path| check::is_nonempty(value_at(doc, path))).count();
    let violation_if = |is_violated: bool, text: &str, fields: &[&str]| {
        if is_violated { vec![Violation::Entity(format!("{text}: {}", quoted(fields)))] } else { Vec::new() }
    };
    match *rule {
        DocumentRule::AtLeastOneOf(fields) => {
            let when = if updating { "when updating, " } else { "" };
            let text = format!("{when}at least one of these fields must be non-empty");
            violation_if(count_set(fields) == 0, &text, fields)
        }
        DocumentRule::OnlyOneOf(fields) => {
            violation_if(count_set(fields) != 1, "exactly one of these fields must be non-empty", fields)
        }
        DocumentRule::MutuallyRequired(fields) => violation_if(
            !matches!(count_set(fields), n if n == 0 || n == fields.len()),
            "all or none of these fields must be set",
            fields,
        ),
        DocumentRule::MutuallyExclusive(fields) => {
            violation_if(count_set(fields) > 1, "only one or none of these fields must be set", fields)
        }
        DocumentRule::Distinct(fields) => {
            let values: Vec<&Value> =
                fields.iter().map(|path| value_at(doc, path)).filter(|value| !value.is_null()).collect();
            let has_duplicates = values.iter().enumerate().any(|(n, value)| values[..n].contains(value));
            violation_if(has_duplicates, "values of these fields must be distinct", fields)
        }
        DocumentRule::Conditional { if_field, ref matches, then_field, ref then, message } => {
            if check::matches(matches, value_at(doc, if_field)).is_err() {
                return Vec::new();
            }
            let Err(text) = check::matches(then, value_at(doc, then_field)) else { return Vec::new() };
            vec![failed_condition(if_field, message), Violation::Field(then_field, text)]
        }
        DocumentRule::ConditionalAtLeastOneOf { if_field, values, then, message } => {
            let applies = value_at(doc, if_field).as_str().is_some_and(|value| values.contains(&value));
            if !applies || count_set(then) > 0 {
                return Vec::new();
            }
            vec![Violation::Entity(message.replace("%s", &quoted(then)))]
        }
        DocumentRule::Custom { check, .. } => check(doc),
    }
}

/// Returns the violation of a `Conditional` rule whose condition holds, and whose dependent field is in `invalid_fields`.
fn violation_by_invalid_field(rule: &DocumentRule, doc: &Doc, invalid_fields: &Doc) -> Option<Violation> {
    let DocumentRule::Conditional { if_field, ref matches, then_field, message, .. } = *rule else { return None };
    let applies = !has_error(invalid_fields, if_field) && check::matches(matches, value_at(doc, if_field)).is_ok();
    (applies && has_error(invalid_fields, then_field)).then(|| failed_condition(if_field, message))
}

fn failed_condition(if_field: &str, message: Option<&str>) -> Violation {
    let standard = || format!("failed conditional validation given value of field '{if_field}'");
    Violation::Entity(message.map_or_else(standard, str::to_owned))
}

fn quoted(paths: &[&str]) -> String {
    let names: Vec<String> = paths.iter().map(|path| format!("'{path}'")).collect();
    names.join(", ")
}

/// Adds the error text of the field at a dotted path, unless this field or the record around it already has an error
/// text.
fn add(fields: &mut Doc, path: &str, text: String) {
    match path.split_once('.') {
        None => {
            fields.entry(path).or_insert(Value::String(text));
        }
        Some((first, rest)) => {
            if let Value::Object(inner) = fields.entry(first).or_insert_with(|| Value::Object(Doc::new())) {
                add(inner, rest, text);
            }
        }
    }
}

/// Whether the record that contains the field at a dotted path is invalid as a whole.
fn is_in_invalid_record(fields: &Doc, path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(record, _)| value_at(fields, record).is_string())
}

/// Whether the field at a dotted path, or a record around it, has an error.
fn has_error(fields: &Doc, path: &str) -> bool {
    let mut steps = path.split('.');
    let Some(mut problem) = steps.next().and_then(|name| fields.get(name)) else { return false };
    for name in steps {
        match problem {
            Value::Object(inner) => match inner.get(name) {
                Some(deeper) => problem = deeper,
                None => return false,
            },
            _ => return true,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::declare::{Check, FieldMatch};

    /// Returns the violations after one rule, with `fields` as the errors that fields had before.
    fn violations(rule: DocumentRule, doc: Value, updating: bool, fields: Value) -> Value {
        let (Value::Object(doc), Value::Object(fields)) = (doc, fields) else { panic!("not objects") };
        let mut violations = Violations { entity: Vec::new(), fields };
        run(&[rule], &doc, updating, &mut violations);
        Value::Object(violations.into_doc())
    }

    #[test]
    fn each_rule_has_its_error_text() {
        const AB: &[&str] = &["a", "c.b"];
        let rows = [
            (
                DocumentRule::AtLeastOneOf(AB),
                json!({"a": "", "c": {"b": []}}),
                "at least one of these fields must be non-empty: 'a', 'c.b'",
            ),
            (
                DocumentRule::OnlyOneOf(AB),
                json!({"a": 1, "c": {"b": 1}}),
                "exactly one of these fields must be non-empty: 'a', 'c.b'",
            ),
            (
                DocumentRule::MutuallyRequired(AB),
                json!({"a": 1}),
                "all or none of these fields must be set: 'a', 'c.b'",
            ),
            (
                DocumentRule::MutuallyExclusive(AB),
                json!({"a": 1, "c": {"b": 1}}),
                "only one or none of these fields must be set: 'a', 'c.b'",
            ),
            (
                DocumentRule::Distinct(AB),
                json!({"a": 1, "c": {"b": 1}}),
                "values of these fields must be distinct: 'a', 'c.b'",
            ),
        ];
        for (rule, doc, expected) in rows {
            assert_eq!(violations(rule, doc, false, json!({})), json!({"@entity": [expected]}));
        }
    }

    #[test]
    fn satisfied_rules_report_nothing() {
        let rows = [
            (DocumentRule::AtLeastOneOf(&["a", "b"]), json!({"a": false})),
            (DocumentRule::MutuallyRequired(&["a", "b"]), json!({})),
            (DocumentRule::Distinct(&["a", "b"]), json!({"a": null, "b": null})),
            (DocumentRule::when("a", FieldMatch::Eq("x"), "b", FieldMatch::Required), json!({"a": "y"})),
            (
                DocumentRule::when("a", FieldMatch::Eq("x"), "b", FieldMatch::Required),
                json!({"a": "x", "b": "{vault://env/b}"}),
            ),
        ];
        for (rule, doc) in rows {
            assert_eq!(violations(rule, doc, false, json!({})), json!({}));
        }
    }

    #[test]
    fn the_error_text_of_an_update_begins_with_when_updating() {
        let result = violations(DocumentRule::AtLeastOneOf(&["a"]), json!({}), true, json!({}));
        assert_eq!(result, json!({"@entity": ["when updating, at least one of these fields must be non-empty: 'a'"]}));
    }

    #[test]
    fn an_update_skips_only_the_rules_about_an_invalid_record() {
        let (doc, invalid) = (|| json!({"c": "x"}), || json!({"c": "expected a record"}));
        assert_eq!(violations(DocumentRule::AtLeastOneOf(&["c.a", "c.b"]), doc(), true, invalid()), invalid());
        let without_fields =
            DocumentRule::Custom { name: "", fields: &[], check: |_| vec![Violation::Entity("no".into())] };
        assert_eq!(violations(without_fields, doc(), true, json!({})), json!({"@entity": ["no"]}));
    }

    #[test]
    fn a_failed_condition_reports_entity_and_field_unless_the_condition_has_an_error() {
        let rule =
            || DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.host", FieldMatch::Required);
        let doc = || json!({"config": {"policy": "redis", "redis": {"host": null}}});
        assert_eq!(
            violations(rule(), doc(), false, json!({})),
            json!({
                "config": {"redis": {"host": "required field missing"}},
                "@entity": ["failed conditional validation given value of field 'config.policy'"],
            })
        );
        assert_eq!(
            violations(rule(), doc(), false, json!({"config": {"redis": {"host": "bad"}}})),
            json!({
                "config": {"redis": {"host": "bad"}},
                "@entity": ["failed conditional validation given value of field 'config.policy'"],
            })
        );
        for fields in [json!({"config": "bad"}), json!({"config": {"policy": "bad"}})] {
            assert_eq!(violations(rule(), doc(), false, fields.clone()), fields);
        }
        let rule =
            DocumentRule::when("a", FieldMatch::Is(Check::GreaterThan(0)), "b", FieldMatch::Is(Check::Contains("exp")));
        assert_eq!(violations(rule, json!({"a": 1, "b": ["exp"]}), false, json!({})), json!({}));
    }
}
