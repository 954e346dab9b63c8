//! Derives the `curl` commands that create the entities of a declarative file.

use serde_json::{Map, Value};
use tidegate_entity::Kind;

/// The address of the Admin API in the manual.
pub const ADMIN_ADDRESS: &str = "localhost:8001";

/// A command continues on the next line before it exceeds this many characters, so that code blocks need no scrolling.
const LINE_LEN_MAX: usize = 90;

/// A POST to the Admin API that creates one entity.
pub struct Creation {
    pub path: String,
    /// The fields of the form, each as `NAME=VALUE`.
    form: Vec<String>,
}

impl Creation {
    pub fn command(&self) -> String {
        let mut lines = Vec::new();
        let mut line = format!("curl {ADMIN_ADDRESS}{}", self.path);
        for option in self.form.iter().map(|field| form_option(field)) {
            if line.len() + " ".len() + option.len() + " \\".len() > LINE_LEN_MAX {
                lines.push(line);
                line = " ".to_owned();
            }
            line += &format!(" {option}");
        }
        lines.push(line);
        lines.join(" \\\n")
    }
}

/// Returns the requests for all entities of a parsed file. A parent comes before the entities that are nested in it.
pub fn creations(file: &Map<String, Value>) -> Vec<Creation> {
    let mut creations = Vec::new();
    add_lists(file, "", &mut creations);
    creations
}

/// Adds the entities in the lists of `owner`, which is the file or the entity at `owner_path`.
fn add_lists(owner: &Map<String, Value>, owner_path: &str, creations: &mut Vec<Creation>) {
    for (kind, list) in owner.iter().filter_map(|(name, list)| Some((Kind::named(name)?, list))) {
        let path = format!("{owner_path}/{}", kind.nested_path);
        for entity in list.as_array().unwrap().iter().map(|entity| entity.as_object().unwrap()) {
            let fields = entity.iter().filter(|(name, _)| Kind::named(name).is_none());
            let form = fields.flat_map(|(name, value)| form_fields(name, value)).collect();
            creations.push(Creation { path: path.clone(), form });

            if let Some(key) = kind.endpoint_key.and_then(|field| entity.get(field)?.as_str()) {
                add_lists(entity, &format!("/{}/{key}", kind.path.unwrap()), creations);
            }
        }
    }
}

/// Returns a value in the Admin API's notation for forms: `a.b=1`, `list[]=x` and `records[1].name=x`.
fn form_fields(name: &str, value: &Value) -> Vec<String> {
    let of_element = |(number, element): (u32, &Value)| {
        let index = if element.is_object() { number.to_string() } else { String::new() };
        form_fields(&format!("{name}[{index}]"), element)
    };
    match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(inner, value)| form_fields(&format!("{name}.{inner}"), value)).collect()
        }
        Value::Array(elements) => (1..).zip(elements).flat_map(of_element).collect(),
        Value::String(text) => vec![format!("{name}={text}")],
        Value::Null => vec![format!("{name}=")],
        Value::Bool(_) | Value::Number(_) => vec![format!("{name}={value}")],
    }
}

/// Returns the option of `curl` that sends a field, quoted for a shell if necessary.
fn form_option(field: &str) -> String {
    let option = if field.contains(['&', '+', '%', ';', ' ']) { "--data-urlencode" } else { "-d" };
    if field.chars().all(|c| c.is_ascii_alphanumeric() || "=._-/:@,".contains(c)) {
        return format!("{option} {field}");
    }
    format!("{option} '{}'", field.replace('\'', r"'\''"))
}
