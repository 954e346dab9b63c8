//! Suggests known names for the unknown plugin or fields of a rejected entity.
//!
//! The suggestions are not part of the `Rejection`, because clients compare its texts with Kong's.

use std::fmt;

use serde_json::Value;

use crate::declare::check::UNKNOWN;
use crate::declare::{Field, FieldType, Shorthand};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kinds::plugin::name::PluginName;
use crate::syntax::excerpt::shorten;
use crate::syntax::misspelling::nearest;
use crate::validate::rejection::Rejection;

/// Maximum number of unknown fields of an entity that are compared with the known ones.
const COMPARED_MAX: usize = 10;

/// A name that is probably a misspelling of a known one.
#[derive(Clone, Debug)]
pub struct Misspelling {
    /// The field with the error, as the names and indexes that lead to it.
    pub(crate) path: Vec<String>,
    /// The unknown name, such as `plugin 'keyauth'`.
    unknown: String,
    pub(crate) nearest: &'static str,
}

/// Returns the misspellings for which an entity was rejected. `plugin` is the name of the plugin, if the entity is one.
pub fn of_rejection(kind: Kind, plugin: Option<&str>, rejection: &Rejection, plugins: &Plugins) -> Vec<Misspelling> {
    let Rejection::Schema(violations) = rejection else { return Vec::new() };
    let declaration = plugins.declared(kind).declaration();
    let mut search = FieldSearch::default();
    search.record(&violations.fields, declaration.fields, declaration.shorthands);
    let Some((fields, name)) = kind.plugin_fields().zip(plugin) else { return search.found };

    let Some(plugin) = plugins.named(name) else {
        let name = PluginName::split(name).plugin;
        if plugins.named(name).is_some() {
            // The label is the mistake, and the rejection says so.
            return Vec::new();
        }
        return Vec::from_iter(nearest(name, plugins.iter().map(|plugin| plugin.name)).map(|nearest| Misspelling {
            path: vec![fields.name.to_owned()],
            unknown: format!("plugin '{name}'"),
            nearest,
        }));
    };
    if let Some(Value::Object(errors)) = violations.fields.get(fields.config) {
        search.path.push(fields.config.to_owned());
        search.record(errors, plugin.config.fields, plugin.config.shorthands);
    }
    search.found
}

impl fmt::Display for Misspelling {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "unknown {}: did you mean '{}'?", shorten(&self.unknown), self.nearest)
    }
}

/// Walks through a tree of errors together with the schema.
#[derive(Default)]
struct FieldSearch {
    path: Vec<String>,
    compared: usize,
    found: Vec<Misspelling>,
}

impl FieldSearch {
    fn record(&mut self, errors: &Doc, fields: &'static [Field], shorthands: &'static [Shorthand]) {
        for (name, error) in errors {
            self.path.push(name.clone());
            if let Some(field) = fields.iter().find(|field| field.name == name) {
                self.field(error, field);
            } else if error == UNKNOWN && self.compared < COMPARED_MAX {
                let known = fields.iter().map(|field| field.name).chain(shorthands.iter().map(|it| it.name));
                self.compared += 1;
                self.suggest(nearest(name, known).filter(|nearest| *nearest != name));
            }
            self.path.pop();
        }
    }

    fn field(&mut self, errors: &Value, field: &Field) {
        match (errors, field.field_type) {
            // The `config` of a plugin entity declares no fields: they are those of the plugin.
            (Value::Object(errors), FieldType::Record(record)) if !record.fields.is_empty() => {
                self.record(errors, record.fields, record.shorthands)
            }
            (Value::Array(errors), FieldType::Array(element) | FieldType::Set(element)) => {
                for (at, error) in errors.iter().enumerate() {
                    self.path.push(at.to_string());
                    self.field(error, element);
                    self.path.pop();
                }
            }
            _ => {}
        }
    }

    fn suggest(&mut self, nearest: Option<&'static str>) {
        let Some(nearest) = nearest else { return };
        // Errors count the elements of a list from 1, so the text leaves the indexes out.
        let names = self.path.iter().map(String::as_str).filter(|step| step.parse::<usize>().is_err());
        let unknown = format!("field '{}'", Vec::from_iter(names).join("."));
        self.found.push(Misspelling { path: self.path.clone(), unknown, nearest });
    }
}
