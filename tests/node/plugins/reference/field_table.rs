//! The tables of fields on the pages of plugins and entities.

use serde_json::Value;
use tidegate_entity::declare::{Auto, Check, Field, FieldType, Literal};

use crate::plugins::reference::{code_list, row, table_head};

/// The paragraph that explains the tables.
pub const NOTATION: &str = "\
In the tables of fields, a *record* is a JSON object, and `a.b` is the field `b` of the record `a`, or of each record in the
list or map `a`. A field without a default is null unless you set it. *Required* means that you must set the field whenever
you send the record that contains it. *Referenceable* means that the value can be a reference to a secret: with
`{vault://env/my-secret}`, each node reads the value from its environment variable `MY_SECRET`.
";

/// Maximum length of a default in a table. Longer ones follow the table.
const DEFAULT_LEN_MAX: usize = 120;

/// Words for the formats of strings whose names mean nothing to a reader.
const FORMATS: &[(&str, &str)] = &[
    ("http_method", "HTTP method"),
    ("ip_or_cidr", "IP or CIDR"),
    ("path", "begins with `/`"),
    ("route_host", "host name"),
    ("router_path", "begins with `/` or `~/`"),
    ("sni", "host name"),
    ("tag", "without `,` and `/`"),
    ("upstream_name", "host name"),
    ("url", "URL"),
    ("utf8_name", "letters, digits, `.`, `-`, `_`, `~`"),
    ("wildcard_host", "host name"),
];

/// A field with its dotted path.
pub type NestedField<'a> = (String, &'a Field);

/// Returns the table of the `shown` fields, followed by the defaults that are too long for it. `all` must also have the
/// records that contain these fields. `describe` returns the sentence for a path.
pub fn field_table(
    shown: &[NestedField<'_>],
    all: &[NestedField<'_>],
    describe: impl Fn(&str) -> Option<&'static str>,
) -> String {
    let mut table = table_head(&["field", "type", "default", "allowed values", "description"]);
    let mut long_defaults = String::new();
    for (path, field) in shown {
        let mut default = default(path, field, all);
        if default.len() > DEFAULT_LEN_MAX {
            long_defaults += &format!("\nThe default of `{path}` is {default}.\n");
            default = "see below".to_owned();
        }
        let sentence = describe(path).unwrap_or_else(|| panic!("{path} has no description"));
        table += &row(&[&format!("`{path}`"), &type_and_flags(field), &default, &allowed_values(field), sentence]);
    }
    table + &long_defaults
}

/// Returns the default of a field. The default of its record, which is among `fields`, takes precedence.
fn default(path: &str, field: &Field, fields: &[NestedField<'_>]) -> String {
    let of_record = path.rsplit_once('.').and_then(|(outer, _)| {
        let (_, record) = fields.iter().find(|(other, _)| other == outer)?;
        record.default?.value().get(field.name).cloned()
    });
    match (field.auto, field.default, field.field_type) {
        (Some(Auto::Uuid | Auto::Secret), ..) | (None, Some(Literal::ProcessSecret), _) => "random".to_owned(),
        (Some(Auto::Created | Auto::Updated | Auto::CreatedMs | Auto::UpdatedMs), ..) => "current time".to_owned(),
        (None, _, FieldType::Record(_)) => String::new(),
        (None, own, _) => code_list(of_record.or_else(|| own.map(|literal| literal.value()))),
    }
}

fn type_and_flags(field: &Field) -> String {
    let is_record = matches!(field.field_type, FieldType::Record(_));
    let is_required = field.required && field.default.is_none() && field.auto.is_none() && !is_record;
    let flags =
        [(", required", is_required), (", referenceable", field.referenceable || innermost(field).referenceable)];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag);
    flags.fold(type_name(field), |text, flag| text + flag)
}

fn type_name(field: &Field) -> String {
    match field.field_type {
        FieldType::String => "string".to_owned(),
        FieldType::Integer => "integer".to_owned(),
        FieldType::Number => "number".to_owned(),
        FieldType::Boolean => "boolean".to_owned(),
        FieldType::Record(_) => "record".to_owned(),
        FieldType::Foreign { .. } => "reference".to_owned(),
        FieldType::Array(element) => format!("list of {}", plural_type_name(element)),
        FieldType::Set(element) => format!("set of {}", plural_type_name(element)),
        FieldType::Map { values, .. } => format!("map of {}", plural_type_name(values)),
    }
}

fn plural_type_name(field: &Field) -> String {
    let name = type_name(field);
    match name.split_once(" of ") {
        Some((collection, elements)) => format!("{collection}s of {elements}"),
        None => format!("{name}s"),
    }
}

/// Returns the elements of a list or the values of a map, and any other field unchanged.
fn innermost(field: &Field) -> &Field {
    match field.field_type {
        FieldType::Array(inner) | FieldType::Set(inner) | FieldType::Map { values: inner, .. } => innermost(inner),
        _ => field,
    }
}

/// Returns the checks of a field and of its elements, except those that are functions.
fn allowed_values(field: &Field) -> String {
    let inner = innermost(field);
    let is_collection = !std::ptr::eq(field, inner);
    let own =
        field.checks.iter().filter_map(|check| check_text(check, if is_collection { "entries" } else { "characters" }));
    let of_elements = inner.checks.iter().filter(|_| is_collection).filter_map(|check| check_text(check, "characters"));
    own.chain(of_elements).collect::<Vec<_>>().join("; ")
}

/// `unit`: what the length of the value counts.
fn check_text(check: &Check, unit: &str) -> Option<String> {
    Some(match *check {
        Check::Between(low, high) => format!("{low} to {high}"),
        Check::GreaterThan(low) => format!("above {low}"),
        Check::OneOf(words) => code_list(words),
        Check::OneOfOrNewer(words, newer) => code_list(words.iter().chain(newer)),
        Check::OneOfInt(numbers) => code_list(numbers),
        Check::NotOneOf(words) => format!("not {}", code_list(words)),
        Check::LenMin(0) => return None,
        Check::LenMin(1) => "not empty".to_owned(),
        Check::LenMin(least) => format!("at least {least} {unit}"),
        Check::LenEq(exact) => format!("{exact} {unit}"),
        Check::LenMax(most) => format!("at most {most} {unit}"),
        Check::Contains(word) => format!("with `{word}`"),
        Check::Uuid => "UUID".to_owned(),
        Check::Regex => "regular expression".to_owned(),
        Check::Format(format) => match FORMATS.iter().find(|(name, _)| *name == format.name) {
            Some((_, words)) => (*words).to_owned(),
            None => format.name.replace('_', " "),
        },
        Check::Described(described) => {
            let range: Value = described.members.iter().find(|(name, _)| *name == "between")?.1.value();
            format!("{} to {}", range[0].as_f64()?, range[1].as_f64()?)
        }
        Check::Timestamp | Check::MutuallyExclusiveSubsets(_) | Check::Custom(_) => return None,
    })
}
