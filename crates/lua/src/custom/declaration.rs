//! Makes a `PluginDeclaration` from the JSON form of a schema in Lua.
//!
//! The declaration has the types and defaults, and the checks that forms and the OpenAPI description show. All other
//! checks run in Lua. Declarations are `'static`, so their parts are leaked: plugins are loaded once per process.

use serde_json::Value;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{
    Auto, Check, Field, FieldType, Literal, OnDelete, RecordSchema, Replacement, Shorthand, check,
};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;

/// A mistake in a schema.
#[derive(Debug, serde::Deserialize)]
pub(super) struct SchemaMistake {
    /// Dotted path of the field; empty for the schema as a whole.
    pub path: String,
    pub text: String,
}

/// What a schema declares.
pub(super) struct DeclaredSchema {
    /// Has the name and the priority of `PluginDeclaration::EMPTY`.
    pub declaration: PluginDeclaration,
    /// The sentences about fields, by their dotted path in `config`.
    pub descriptions: Vec<(String, &'static str)>,
    /// Whether a shorthand is more than the old name of a field.
    pub has_shorthand_functions: bool,
}

/// Converts a schema. `aliases` has a member for the dotted path of each shorthand that is the old name of a field.
pub(super) fn declare(schema: &Value, aliases: &Value) -> Result<DeclaredSchema, SchemaMistake> {
    let of_entity = |name: &str| named(&schema["fields"]).find(|(other, _)| *other == name).map(|(_, field)| field);
    let allows = |scope: &str| of_entity(scope).is_none_or(|field| field.get("eq") != Some(&Value::Null));
    let scopes = PluginDeclaration::ANY_SCOPE.iter().copied();
    let scopes = scopes.filter(|scope| allows(scope) && (*scope != "consumer_group" || allows("consumer")));
    let protocols = of_entity("protocols").unwrap_or(&Value::Null);
    let config = of_entity("config").unwrap_or(&Value::Null);

    let mut converter = SchemaConverter { aliases, descriptions: Vec::new(), has_shorthand_functions: false };
    converter.describe(config, "config");
    let declaration = PluginDeclaration {
        config: converter.record(config, "config")?,
        scopes: scopes.collect::<Vec<_>>().leak(),
        protocols: list(&protocols["elements"]["one_of"], text).unwrap_or(PROTOCOLS),
        default_protocols: list(&protocols["default"], text).unwrap_or(PluginDeclaration::HTTP),
        ..PluginDeclaration::EMPTY
    };
    let SchemaConverter { descriptions, has_shorthand_functions, .. } = converter;
    Ok(DeclaredSchema { declaration, descriptions, has_shorthand_functions })
}

/// Converts definitions, each at its dotted path from the entity, and collects what `Field` has no place for.
struct SchemaConverter<'a> {
    aliases: &'a Value,
    descriptions: Vec<(String, &'static str)>,
    has_shorthand_functions: bool,
}

impl SchemaConverter<'_> {
    fn record(&mut self, record: &Value, path: &str) -> Result<RecordSchema, SchemaMistake> {
        let mut fields = Vec::new();
        let mut shorthands = Vec::new();
        for (name, definition) in named(&record["fields"]) {
            let path = format!("{path}.{name}");
            self.describe(definition, &path);
            fields.push(self.field(name, definition, &path)?);
        }
        for (name, definition) in named(&record["shorthand_fields"]) {
            shorthands.push(self.shorthand(name, definition, &format!("{path}.{name}"))?);
        }
        Ok(RecordSchema { fields: fields.leak(), shorthands: shorthands.leak(), rules: &[] })
    }

    fn field(&mut self, name: &str, definition: &Value, path: &str) -> Result<Field, SchemaMistake> {
        let has = |flag: &str| definition[flag] == true;
        let field_type = self.field_type(definition, path)?;
        let is_string = matches!(field_type, FieldType::String);
        let default = Some(&definition["default"]).filter(|default| !default.is_null()).map(|default| {
            let text = "a default cannot contain lists of booleans, of lists or of mixed types".to_owned();
            literal(default).ok_or_else(|| SchemaMistake { path: path.to_owned(), text })
        });
        let mut field = Field {
            field_type,
            required: has("required"),
            default: default.transpose()?,
            auto: (is_string && has("auto")).then(|| if has("uuid") { Auto::Uuid } else { Auto::Secret }),
            checks: checks(definition).leak(),
            referenceable: is_string && has("referenceable"),
            encrypted: has("encrypted"),
            ..Field::string(name.to_owned().leak())
        };
        if let Some(message) = text(&definition["deprecation"]["message"]) {
            let old_default = literal(&definition["deprecation"]["old_default"]);
            field = field.deprecated(message, old_default.unwrap_or(Literal::Str("")));
        }
        Ok(field)
    }

    fn field_type(&mut self, definition: &Value, path: &str) -> Result<FieldType, SchemaMistake> {
        let mut inner = |part: &str| self.field("", &definition[part], path).map(|field| &*Box::leak(Box::new(field)));
        Ok(match definition["type"].as_str().unwrap_or_default() {
            "integer" => FieldType::Integer,
            "number" => FieldType::Number,
            "boolean" => FieldType::Boolean,
            "array" => FieldType::Array(inner("elements")?),
            "set" => FieldType::Set(inner("elements")?),
            "map" => FieldType::Map { keys: inner("keys")?, values: inner("values")? },
            "record" => FieldType::Record(Box::leak(Box::new(self.record(definition, path)?))),
            "foreign" => FieldType::Foreign {
                kind: text(&definition["reference"]).unwrap_or_default(),
                on_delete: OnDelete::Restrict,
            },
            _ => FieldType::String,
        })
    }

    fn shorthand(&mut self, name: &str, definition: &Value, path: &str) -> Result<Shorthand, SchemaMistake> {
        let Field { name, field_type, checks, .. } = self.field(name, definition, path)?;
        let deprecation = &definition["deprecation"];
        let target = list(&deprecation["replaced_with"][0]["path"], text).filter(|_| self.aliases[path] == true);
        self.has_shorthand_functions |= target.is_none();
        let replacement = match target {
            Some(path) => Replacement::Alias {
                path,
                deprecation: text(&deprecation["message"]).unwrap_or_default(),
                removal: text(&deprecation["removal_in_version"]).unwrap_or_default(),
                checks,
            },
            // `SchemaProgram::expand` has replaced it before.
            None => Replacement::Expand(|_, _| {}),
        };
        Ok(Shorthand { name, field_type, replacement })
    }

    fn describe(&mut self, definition: &Value, path: &str) {
        let in_config = path.split_once('.').map_or("", |(_, rest)| rest);
        self.descriptions.extend(text(&definition["description"]).map(|sentence| (in_config.to_owned(), sentence)));
    }
}

/// Returns the checks that the declaration can express with the same error text.
fn checks(definition: &Value) -> Vec<Check> {
    if definition["err"].is_string() {
        return vec![Check::LenMin(0)];
    }
    let integer = |name: &str| check::integer(&definition[name]);
    let length = |name: &str| usize::try_from(integer(name)?).ok();
    let between = match list(&definition["between"], check::integer) {
        Some(&[low, high]) => Some(Check::Between(low, high)),
        _ => None,
    };
    let one_of = &definition["one_of"];
    let checks = [
        list(one_of, text).map(Check::OneOf).or_else(|| list(one_of, check::integer).map(Check::OneOfInt)),
        integer("gt").map(Check::GreaterThan),
        between,
        length("len_min").map(Check::LenMin),
        length("len_max").map(Check::LenMax),
    ];
    checks.into_iter().flatten().collect()
}

/// Returns a default as a literal; `None` if none can express it.
fn literal(value: &Value) -> Option<Literal> {
    match value {
        Value::Null => None,
        Value::Bool(flag) => Some(Literal::Bool(*flag)),
        Value::Number(number) => check::integer(value).map(Literal::Int).or(number.as_f64().map(Literal::Float)),
        Value::String(_) => text(value).map(Literal::Str),
        Value::Object(_) => members(value).map(Literal::Record),
        Value::Array(_) => (list(value, text).map(Literal::Strs))
            .or_else(|| list(value, Value::as_f64).map(Literal::Floats))
            .or_else(|| list(value, members).map(Literal::Records)),
    }
}

fn members(record: &Value) -> Option<&'static [(&'static str, Literal)]> {
    let set = record.as_object()?.iter().filter(|(_, value)| !value.is_null());
    let members = set.map(|(name, value)| Some((&*name.clone().leak(), literal(value)?)));
    Some(members.collect::<Option<Vec<_>>>()?.leak())
}

/// Converts each element of an array; `None` if the value is no array, or one element cannot be converted.
fn list<T>(array: &Value, convert: impl Fn(&Value) -> Option<T>) -> Option<&'static [T]> {
    Some(array.as_array()?.iter().map(convert).collect::<Option<Vec<_>>>()?.leak())
}

fn text(value: &Value) -> Option<&'static str> {
    Some(value.as_str()?.to_owned().leak())
}

/// Returns the names and definitions in a list of the form `[{NAME: DEFINITION}]`.
fn named(list: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let entries = list.as_array().into_iter().flatten().filter_map(Value::as_object).flatten();
    entries.map(|(name, definition)| (name.as_str(), definition))
}
