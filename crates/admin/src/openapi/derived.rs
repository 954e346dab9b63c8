//! The schemas that schemars derives from the types of answers.

use std::collections::BTreeMap;

use schemars::generate::SchemaSettings;
use schemars::transform::transform_subschemas;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

/// Returns the schema of a type, and adds the named schemas to which it refers.
pub(super) fn schema(generate: fn(&mut SchemaGenerator) -> Schema, by_name: &mut BTreeMap<String, Value>) -> Value {
    let mut settings = SchemaSettings::draft2020_12().for_serialize().with_transform(normalize);
    settings.definitions_path = "/components/schemas".into();
    let mut generator = settings.into_generator();

    let mut schema = generate(&mut generator);
    normalize(&mut schema);

    for (name, mut definition) in generator.take_definitions(true) {
        // Unlike the comments of its fields, the comment of a type is written for readers of the code.
        if let Some(keywords) = definition.as_object_mut() {
            keywords.shift_remove("description");
        }
        by_name.insert(name, definition);
    }
    schema.into()
}

/// Writes a schema as the declared shapes are written, so that generated clients do not depend on Rust's types.
fn normalize(schema: &mut Schema) {
    transform_subschemas(&mut normalize, schema);
    let Some(keywords) = schema.as_object_mut() else { return };

    if let Some(Value::String(text)) = keywords.get_mut("description") {
        *text = text.replace('\n', " ");
    }

    keywords.shift_remove("minimum");
    keywords.shift_remove("maximum");
    match keywords.get("format").and_then(Value::as_str) {
        Some("double") => _ = keywords.shift_remove("format"),
        Some(format) if format.contains("int") => keywords["format"] = "int64".into(),
        _ => {}
    }

    if let Some([words @ .., Value::Null]) = keywords.get("enum").and_then(Value::as_array).map(Vec::as_slice) {
        let alternatives = json!([{ "type": "string", "enum": words }, { "type": "null" }]);
        keywords.retain(|keyword, _| keyword == "description");
        keywords.insert("anyOf".to_owned(), alternatives);
    }
}
