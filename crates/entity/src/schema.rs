//! The JSON of the Admin API's `/schemas/*`, generated from declarations.
//!
//! Kong's tools read defaults, types and references from it. Like Kong, it leaves out checks that are functions.
//!
//! Fields that Kong does not have are left out as well: decK compares a plugin's `config` with all fields of the
//! schema, so a field that is in the schema but not in a response would make each `deck sync` write the plugin again.

use serde_json::{Value, json};

use crate::declare::{
    Check, DocumentRule, Field, FieldDeprecation, FieldMatch, FieldType, OnDelete, RecordSchema, Replacement, Shorthand,
};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::PluginDeclaration;

/// Version of Kong that removes deprecated fields.
const REMOVAL: &str = "4.0";

/// Returns the response to `GET /schemas/{kind}`: `{"fields": [...], "entity_checks": [...]}`.
pub fn of_kind(kind: Kind) -> Value {
    let lists = kind
        .child_lists
        .iter()
        .map(|list| named(list.field, json!({"type": "array", "elements": {"type": "string", "len_min": 1}})));
    // Clients fill a record that the schema has with an empty one. Then each decK sync would change the entity, because
    // responses have no record that Kong 3.9 lacks.
    let is_shown = |field: &&Field| !(field.tidegate_only && matches!(field.field_type, FieldType::Record(_)));
    let fields = kind.declaration().fields.iter().filter(is_shown).map(|member| named(member.name, field(member)));
    let fields: Value = fields.chain(lists).collect();
    json!({"fields": fields, "entity_checks": entity_checks(kind.rules)})
}

/// Returns the response to `GET /schemas/plugins/{name}`: the fields of the kind `plugins` that the plugin's
/// declaration restricts. `plugins` is the handle of this kind.
pub fn of_plugin(plugins: Kind, plugin: &PluginDeclaration) -> Value {
    let mut members = Vec::new();
    let Some(names) = plugins.plugin_fields() else { return Value::Null };
    for scope in names.scopes.iter().filter(|scope| !plugin.scopes.contains(scope)) {
        if let Some(Field { field_type: FieldType::Foreign { kind, .. }, tidegate_only: false, .. }) =
            plugins.field(scope)
        {
            members.push(named(scope, json!({"type": "foreign", "reference": kind, "eq": null})));
        }
    }
    members.push(json!({names.protocols: {
        "type": "set",
        "required": true,
        "default": plugin.default_protocols,
        "elements": {"type": "string", "one_of": plugin.protocols, "len_min": 1},
    }}));
    members.push(named(names.config, of_required_record(&plugin.config)));
    json!({"fields": members, "entity_checks": entity_checks(plugin.rules)})
}

/// Returns the schema of a required record.
pub fn of_required_record(inner: &RecordSchema) -> Value {
    let mut out = json!({"type": "record", "required": true});
    extend(&mut out, record(inner));
    out
}

/// Returns the response to `GET /plugins/schema/{name}`: the fields of a plugin's `config`.
pub fn of_config(config: &RecordSchema) -> Value {
    Value::Object(record(config))
}

fn fields(fields: &[Field]) -> Value {
    let fields = fields.iter().filter(|field| !field.tidegate_only);
    fields.map(|member| named(member.name, field(member))).collect()
}

/// Returns the object `{NAME: VALUE}`.
fn named(name: &str, value: Value) -> Value {
    Value::Object(Doc::from_iter([(name.to_owned(), value)]))
}

/// Returns the description of a field: type, flags, default and checks.
fn field(field: &Field) -> Value {
    let mut out = kind(&field.field_type);
    let flags = [
        ("required", field.required),
        ("unique", field.unique),
        ("auto", field.auto.is_some()),
        ("referenceable", field.referenceable),
        ("encrypted", field.encrypted),
    ];
    for (name, _) in flags.into_iter().filter(|(_, set)| *set) {
        out[name] = true.into();
    }
    if let Some(default) = &field.default {
        out["default"] = default.value();
    }
    if let Some(FieldDeprecation { message, old_default }) = &field.deprecation {
        out["deprecation"] =
            json!({"message": message, "old_default": old_default.value(), "removal_in_version": REMOVAL});
    }
    if matches!(field.field_type, FieldType::String) {
        out["len_min"] = 1.into();
    }
    for member in field.checks.iter().filter_map(check) {
        extend(&mut out, member);
    }
    out
}

/// Returns the members that describe a field's type, such as `{"type": "string"}`.
fn kind(kind: &FieldType) -> Value {
    match kind {
        FieldType::String => json!({"type": "string"}),
        FieldType::Integer => json!({"type": "integer"}),
        FieldType::Number => json!({"type": "number"}),
        FieldType::Boolean => json!({"type": "boolean"}),
        FieldType::Array(element) => json!({"type": "array", "elements": field(element)}),
        FieldType::Set(element) => json!({"type": "set", "elements": field(element)}),
        FieldType::Map { keys, values } => json!({"type": "map", "keys": field(keys), "values": field(values)}),
        FieldType::Record(inner) => {
            let mut out = json!({"type": "record"});
            extend(&mut out, record(inner));
            out
        }
        FieldType::Foreign { kind, on_delete: OnDelete::Restrict } => json!({"type": "foreign", "reference": kind}),
        FieldType::Foreign { kind, on_delete: OnDelete::Cascade } => {
            json!({"type": "foreign", "reference": kind, "on_delete": "cascade"})
        }
    }
}

fn record(record: &RecordSchema) -> Doc {
    let mut out = Doc::from_iter([("fields".to_owned(), fields(record.fields))]);
    if !record.shorthands.is_empty() {
        out.insert("shorthand_fields".to_owned(), record.shorthands.iter().map(shorthand).collect());
    }
    if !record.rules.is_empty() {
        out.insert("entity_checks".to_owned(), entity_checks(record.rules));
    }
    out
}

fn shorthand(shorthand: &Shorthand) -> Value {
    let mut out = kind(&shorthand.field_type);
    match shorthand.replacement {
        Replacement::Expand(expand) => {
            let paths = written_paths(shorthand.field_type, expand);
            if !paths.is_empty() {
                out["deprecation"] = json!({"message": "this field has a new name", "replaced_with": paths, "removal_in_version": REMOVAL});
            }
        }
        Replacement::Renamed { name, deprecation } => {
            out["deprecation"] =
                json!({"message": deprecation, "replaced_with": [{"path": [name]}], "removal_in_version": REMOVAL});
        }
        Replacement::Alias { path, deprecation, removal, checks } => {
            out["deprecation"] =
                json!({"message": deprecation, "replaced_with": [{"path": path}], "removal_in_version": removal});
            checks.iter().filter_map(check).for_each(|members| extend(&mut out, members));
        }
    }
    named(shorthand.name, out)
}

/// Returns the fields that a shorthand sets in an empty record. decK does not expect their defaults if a config has the
/// shorthand.
fn written_paths(field_type: FieldType, expand: fn(&Value, &mut Doc)) -> Vec<Value> {
    let sample = match field_type {
        FieldType::String => json!(""),
        FieldType::Integer | FieldType::Number => json!(1),
        FieldType::Boolean => json!(true),
        FieldType::Array(_) | FieldType::Set(_) => json!([]),
        FieldType::Map { .. } | FieldType::Record(_) | FieldType::Foreign { .. } => json!({}),
    };
    let mut record = Doc::new();
    expand(&sample, &mut record);
    record.keys().map(|name| json!({"path": [name]})).collect()
}

/// Returns the members that describe a check. `None` for checks that are functions in Kong.
fn check(check: &Check) -> Option<Doc> {
    let (name, value) = match *check {
        Check::Uuid => ("uuid", true.into()),
        Check::Timestamp => ("timestamp", true.into()),
        Check::Between(low, high) => ("between", json!([low, high])),
        Check::GreaterThan(low) => ("gt", low.into()),
        Check::OneOf(words) => ("one_of", words.into()),
        Check::OneOfOrNewer(words, newer) => ("one_of", [words, newer].concat().into()),
        Check::OneOfInt(numbers) => ("one_of", numbers.into()),
        Check::NotOneOf(words) => ("not_one_of", words.into()),
        Check::LenMin(least) => ("len_min", least.into()),
        Check::LenEq(exact) => ("len_eq", exact.into()),
        Check::Contains(word) => ("contains", word.into()),
        Check::MutuallyExclusiveSubsets(sets) => ("mutually_exclusive_subsets", json!(sets)),
        Check::LenMax(most) => ("len_max", most.into()),
        Check::Regex => ("is_regex", true.into()),
        Check::Described(described) => {
            return Some(described.members.iter().map(|(name, value)| ((*name).to_owned(), value.value())).collect());
        }
        Check::Format(_) | Check::Custom(_) => return None,
    };
    Some(Doc::from_iter([(name.to_owned(), value)]))
}

/// Returns the list `entity_checks`, which describes the rules over several fields.
fn entity_checks(rules: &[DocumentRule]) -> Value {
    rules.iter().filter_map(rule).collect()
}

/// Returns the description of a rule. `None` for a rule that Kong does not list.
fn rule(rule: &DocumentRule) -> Option<Value> {
    Some(match *rule {
        DocumentRule::AtLeastOneOf(fields) => json!({"at_least_one_of": fields}),
        DocumentRule::OnlyOneOf(fields) => json!({"only_one_of": fields}),
        DocumentRule::MutuallyRequired(fields) => json!({"mutually_required": fields}),
        DocumentRule::MutuallyExclusive(fields) => json!({"mutually_exclusive": fields}),
        DocumentRule::Distinct(fields) => json!({"distinct": fields}),
        DocumentRule::Conditional { if_field, ref matches, then_field, ref then, message } => {
            let mut out = json!({
                "if_field": if_field,
                "if_match": matching(matches),
                "then_field": then_field,
                "then_match": matching(then),
            });
            if let Some(message) = message {
                out["then_err"] = message.into();
            }
            json!({"conditional": out})
        }
        DocumentRule::ConditionalAtLeastOneOf { if_field, values, then, message } => {
            json!({"conditional_at_least_one_of":
                {"if_field": if_field, "if_match": {"one_of": values}, "then_at_least_one_of": then, "then_err": message}})
        }
        DocumentRule::Custom { name: "", .. } => return None,
        DocumentRule::Custom { name, fields, .. } => named(name, json!({"field_sources": fields})),
    })
}

/// Returns the description of a condition on a field.
fn matching(matching: &FieldMatch) -> Value {
    let checked = |of: &Check| Value::Object(check(of).unwrap_or_default());
    match matching {
        FieldMatch::Required => json!({"required": true}),
        FieldMatch::Null => json!({"eq": null}),
        FieldMatch::Eq(word) => json!({"eq": word}),
        FieldMatch::Bool(flag) => json!({"eq": flag}),
        FieldMatch::Is(check) => checked(check),
        FieldMatch::Each(check) => json!({"elements": checked(check)}),
    }
}

fn extend(out: &mut Value, members: Doc) {
    if let Value::Object(out) = out {
        out.extend(members);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::declare::Literal;

    static PLUGIN: PluginDeclaration = PluginDeclaration {
        name: "keys",
        priority: 1,
        config: RecordSchema {
            fields: &[
                Field::array("key_names", &Field::string("")).required().default(Literal::Strs(&["apikey"])),
                Field::array("none", &Field::string("")).default(Literal::Strs(&[])),
                Field::record("redis", &REDIS).required(),
            ],
            shorthands: &[Shorthand::alias(
                "redis_port",
                FieldType::Integer,
                &["redis", "port"],
                "use config.redis.port",
            )],
            rules: &[],
        },
        rules: &[
            DocumentRule::AtLeastOneOf(&["config.a", "config.b"]),
            DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.port", FieldMatch::Required),
            DocumentRule::Custom { name: "", fields: &[], check: |_| Vec::new() },
        ],
        scopes: PluginDeclaration::NO_CONSUMER,
        protocols: &["grpc", "http"],
        ..PluginDeclaration::EMPTY
    };
    static REDIS: RecordSchema = RecordSchema {
        fields: &[Field::integer("port").default(Literal::Int(6379)).checks(&[Check::GreaterThan(0)])],
        shorthands: &[],
        rules: &[],
    };

    /// Returns the schema of `field` of `kind`.
    fn described(kind: Kind, field: &str) -> Value {
        let schema = of_kind(kind);
        let found = schema["fields"].as_array().into_iter().flatten().find_map(|member| member.get(field)).cloned();
        found.unwrap_or_default()
    }

    #[test]
    fn fields_have_type_default_and_checks() {
        let protocols = json!(["grpc", "grpcs", "http", "https", "tcp", "tls", "tls_passthrough", "udp"]);
        let rows = [
            (Kind::SERVICES, "id", json!({"type": "string", "auto": true, "uuid": true, "len_min": 1})),
            (
                Kind::SERVICES,
                "port",
                json!({"type": "integer", "required": true, "default": 80, "between": [0, 65535]}),
            ),
            (Kind::SERVICES, "name", json!({"type": "string", "unique": true, "len_min": 1})),
            (Kind::SERVICES, "client_certificate", json!({"type": "foreign", "reference": "certificates"})),
            (
                Kind::SERVICES,
                "protocol",
                json!({"type": "string", "required": true, "default": "http", "len_min": 1, "one_of": protocols}),
            ),
            (Kind::PLUGINS, "route", json!({"type": "foreign", "reference": "routes", "on_delete": "cascade"})),
            (
                Kind::ROUTES,
                "headers",
                json!({"type": "map", "keys": {"type": "string", "len_min": 1},
                    "values": {"type": "array", "elements": {"type": "string", "len_min": 1}}}),
            ),
        ];
        for (kind, field, expected) in rows {
            assert_eq!(described(kind, field), expected, "{field} of {kind}");
        }
        assert_eq!(described(Kind::SERVICES, "url"), Value::Null);
        assert_eq!(
            described(Kind::ROUTES, "sources")["elements"]["entity_checks"],
            json!([{"at_least_one_of": ["ip", "port"]}])
        );
    }

    #[test]
    fn fields_have_the_order_of_the_declaration() {
        for &kind in Kind::all() {
            let schema = of_kind(kind);
            let names =
                schema["fields"].as_array().into_iter().flatten().filter_map(|field| field.as_object()?.keys().next());
            let lists = kind.child_lists.iter().map(|list| list.field);
            // The one record that Kong 3.9 lacks.
            let declared = kind.fields.iter().map(|field| field.name).filter(|name| *name != "tls_sans");
            assert!(names.eq(declared.chain(lists)), "{kind}");
            assert!(schema["entity_checks"].is_array());
        }
    }

    #[test]
    fn rules_are_listed_except_functions() {
        assert_eq!(
            of_kind(Kind::SERVICES)["entity_checks"][0],
            json!({"conditional": {"if_field": "protocol", "if_match": {"one_of": ["tcp", "tls", "udp", "grpc", "grpcs"]},
                "then_field": "path", "then_match": {"eq": null}}})
        );
        assert_eq!(
            of_kind(Kind::ROUTES)["entity_checks"][0]["conditional"]["if_match"],
            json!({"elements": {"not_one_of": ["grpcs", "https", "tls", "tls_passthrough"]}})
        );
        assert_eq!(of_plugin(Kind::PLUGINS, &PLUGIN)["entity_checks"].as_array().map(Vec::len), Some(2));
    }

    #[test]
    fn the_schema_of_a_plugin_has_its_restrictions_and_config() {
        let config = json!({
            "type": "record", "required": true,
            "fields": [
                {"key_names": {"type": "array", "elements": {"type": "string", "len_min": 1}, "required": true, "default": ["apikey"]}},
                {"none": {"type": "array", "elements": {"type": "string", "len_min": 1}, "default": []}},
                {"redis": {"type": "record", "required": true, "fields": [{"port": {"type": "integer", "default": 6379, "gt": 0}}]}},
            ],
            "shorthand_fields": [{"redis_port": {"type": "integer", "deprecation": {"message": "use config.redis.port",
                "replaced_with": [{"path": ["redis", "port"]}], "removal_in_version": "4.0"}}}],
        });
        let schema = of_plugin(Kind::PLUGINS, &PLUGIN);
        assert_eq!(schema["fields"][0], json!({"consumer": {"type": "foreign", "reference": "consumers", "eq": null}}));
        let protocols = json!({"type": "set", "required": true, "default": ["grpc", "grpcs", "http", "https"],
            "elements": {"type": "string", "one_of": ["grpc", "http"], "len_min": 1}});
        assert_eq!(schema["fields"][1]["protocols"], protocols);
        assert_eq!(schema["fields"][2]["config"], config);
        assert_eq!(of_config(&PLUGIN.config)["fields"], config["fields"]);
    }
}
