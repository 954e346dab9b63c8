//! Export of all entities as a declarative configuration, for `GET /config` and `tidegate config db_export`.

use std::sync::Arc;

use tidegate_base::pace;

use crate::declarative::yaml;
use crate::declare::FieldType;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::Entity;
use crate::write::present_for_export;

/// Returns a YAML text with all fields of all `entities`. Entities are not nested, and foreign keys are ids. Kong can
/// import the text, unless it contains kinds or fields that Kong lacks.
pub fn export(entities: &[Arc<Entity>], plugins: &Plugins) -> String {
    let mut text = String::from("_format_version: '3.0'\n_transform: false\n");
    for kind in Kind::all().iter().filter(|kind| kind.exported) {
        let mut of_kind = entities.iter().filter(|entity| entity.kind() == *kind).peekable();
        if of_kind.peek().is_some() {
            text.push_str(kind.name);
            text.push_str(":\n");
        }
        for entity in of_kind {
            pace::yield_point();
            yaml::write_entry(export_entity(entity, plugins), &mut text);
        }
    }
    text
}

fn export_entity(entity: &Entity, plugins: &Plugins) -> Doc {
    let kind = entity.kind();
    let mut doc = present_for_export(kind, entity.doc(), plugins);
    for field in kind.fields {
        if let FieldType::Foreign { .. } = field.field_type
            && let Some(id) = doc.get(field.name).and_then(|reference| reference.get("id")).cloned()
        {
            doc.insert(field.name.to_owned(), id);
        }
    }
    doc
}
