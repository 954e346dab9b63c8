//! docs/reference/plugins.md and one page for each category, from the declarations and descriptions of the plugins.

use serde_json::Value;
use tidegate_core::plugin::PluginDefinition;
use tidegate_core::plugin::tools::response_cache::{BODY_BYTES_MAX, CACHE_BYTES_MAX};
use tidegate_entity::declare::{Check, Field, FieldType, Literal, RecordSchema, Replacement};
use tidegate_entity::descriptions::nested_fields;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_plugins::bundled::PLUGINS;
use tidegate_plugins::descriptions::of_plugin;

use crate::plugins::reference::{assert_current, code_list, in_repository, row, table_head};

/// The name and the title of each page, and the folders in `crates` that have its plugins.
const CATEGORIES: &[(&str, &str, &[&str])] = &[
    ("ai", "AI plugins", &["ai/src"]),
    ("auth", "Authentication plugins", &["auth/src"]),
    ("logging", "Log plugins", &["plugins/src/logging"]),
    ("monitoring", "Plugins for metrics and traces", &["plugins/src/monitoring"]),
    ("security", "Security plugins", &["plugins/src/security"]),
    ("serverless", "Plugins that run functions", &["plugins/src/serverless", "lua/src"]),
    ("traffic", "Plugins that control traffic", &["plugins/src/traffic"]),
    ("transform", "Plugins that change requests and responses", &["plugins/src/transform"]),
];

const INTRODUCTION: &str = "\
# Plugins

Each name links to the fields of the plugin's `config`. A node serves the same descriptions at `/schemas/plugins/NAME`.
Plugins with a higher priority run first, so the table is in the order of execution.

[Differences from Kong](kong-differences.md) compares them with Kong's plugins.

";

const NOTATION: &str = "\
[All plugins](../plugins.md). Fields are members of `config`. Dots lead into records, also into those in a list or map. A
value without a default is null. *Required* means that you must set the field whenever you send its record, and
*referenceable* that its value can be a reference to a secret, such as `{vault://env/NAME}`.
";

/// Maximum length of a default in a table. Longer ones follow the table.
const DEFAULT_LEN_MAX: usize = 120;

#[test]
fn the_reference_of_plugins_is_current() {
    let mut index = INTRODUCTION.to_owned() + &table_head(&["plugin", "priority", "purpose"]);
    for plugin in PLUGINS {
        let PluginDeclaration { name, priority, .. } = plugin.declaration;
        let link = format!("[`{name}`](plugins/{}.md#{name})", category(name));
        index += &row(&[&link, &priority.to_string(), of_plugin(name, "").unwrap()]);
    }
    assert_current("docs/reference/plugins.md", &index);
    for (page, title, _) in CATEGORIES {
        let mut plugins: Vec<_> = PLUGINS.iter().filter(|plugin| category(plugin.declaration.name) == *page).collect();
        plugins.sort_by_key(|plugin| plugin.declaration.name);
        let sections: String = plugins.into_iter().map(|plugin| section(plugin)).collect();
        assert_current(&format!("docs/reference/plugins/{page}.md"), &format!("# {title}\n\n{NOTATION}{sections}"));
    }
}

/// Returns the page whose folders have the descriptions of a plugin.
fn category(name: &str) -> &'static str {
    let describes = |folder: &&str| {
        let folder = in_repository(&format!("crates/{folder}"));
        let inner = std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
        let mut texts =
            inner.chain([folder]).filter_map(|path| std::fs::read_to_string(path.join("descriptions.txt")).ok());
        texts.any(|text| text.contains(&format!("\n[{name}] ")))
    };
    let found = CATEGORIES.iter().find(|(_, _, folders)| folders.iter().any(describes)).map(|(page, ..)| *page);
    found.unwrap_or_else(|| panic!("add the folder of {name} to CATEGORIES"))
}

fn section(plugin: &PluginDefinition) -> String {
    let PluginDeclaration { name, priority, scopes, config, .. } = plugin.declaration;
    let scopes = match scopes {
        [] => "Can only be global".to_owned(),
        scopes => format!("Can be global, or limited by {}", code_list(*scopes)),
    };
    let mut text =
        format!("\n## {name}\n\n{}\n\nRuns with priority {priority}. {scopes}.\n\n", of_plugin(name, "").unwrap());
    text += &table_head(&["field", "type", "default", "allowed values", "description"]);
    let mut notes = Vec::new();
    let fields = nested_fields(config.fields);
    for (path, field) in &fields {
        let default = match default(path, field, &fields) {
            long if long.len() > DEFAULT_LEN_MAX => {
                notes.push(format!("The default of `{path}` is {long}."));
                "see below".to_owned()
            }
            short => short,
        };
        let sentence = of_plugin(name, path).unwrap();
        text += &row(&[&format!("`{path}`"), &type_and_flags(field), &default, &allowed_values(field), sentence]);
    }
    notes.extend(old_names(config).into_iter().chain(bounds(name)));
    notes.iter().fold(text, |text, note| format!("{text}\n{note}\n"))
}

/// Returns the default of a field. The default of its record, which is among `fields`, takes precedence.
fn default(path: &str, field: &Field, fields: &[(String, &Field)]) -> String {
    let of_record = path.rsplit_once('.').and_then(|(outer, _)| {
        let (_, record) = fields.iter().find(|(other, _)| other == outer)?;
        record.default?.value().get(field.name).cloned()
    });
    match (field.default, field.field_type) {
        (Some(Literal::ProcessSecret), _) => "random".to_owned(),
        _ if field.auto.is_some() => "random".to_owned(),
        (_, FieldType::Record(_)) => String::new(),
        (own, _) => code_list(of_record.or_else(|| own.map(|literal| literal.value()))),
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
        FieldType::Array(element) => match type_name(element).strip_prefix("list of ") {
            Some(inner) => format!("list of lists of {inner}"),
            None => format!("list of {}s", type_name(element)),
        },
        FieldType::Set(element) => format!("set of {}s", type_name(element)),
        FieldType::Map { values, .. } => format!("map of {}s", type_name(values)),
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
        Check::Format(format) => {
            format.name.replace("url", "URL").replace("ip_or_cidr", "IP or CIDR").replace('_', " ")
        }
        Check::Described(described) => {
            let range: Value = described.members.iter().find(|(name, _)| *name == "between")?.1.value();
            format!("{} to {}", range[0].as_f64()?, range[1].as_f64()?)
        }
        Check::Timestamp | Check::MutuallyExclusiveSubsets(_) | Check::Custom(_) => return None,
    })
}

/// Returns a paragraph about the names that a config accepts beside its fields.
fn old_names(config: &RecordSchema) -> Option<String> {
    let names = config.shorthands.iter().map(|old| match old.replacement {
        Replacement::Alias { path, .. } => format!("`{}` for `{}`", old.name, path.join(".")),
        Replacement::Renamed { name, .. } => format!("`{}` for `{name}`", old.name),
        Replacement::Expand(_) => format!("`{}`", old.name),
    });
    let names: Vec<String> = names.collect();
    (!names.is_empty()).then(|| format!("Names of older versions of Kong are accepted, too: {}.", names.join(", ")))
}

/// Returns a paragraph about the bounds of a plugin that no field sets.
fn bounds(name: &str) -> Option<String> {
    let (cache_mib, body_mib) = (CACHE_BYTES_MAX >> 20, BODY_BYTES_MAX >> 20);
    (name == "proxy-cache").then(|| {
        format!(
            "All instances on a node share one cache. By default it has {cache_mib} MiB at most, and stores bodies of up to \
             {body_mib} MiB.\n[Cache responses](../../traffic/cache.md) explains freshness, sharing, purges and these sizes."
        )
    })
}
