//! Export of all entities as a declarative configuration, for `GET /config` and `tidegate config db_export`.

use std::io;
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
    let mut text = Vec::new();
    // Writing to a vector cannot fail, and an export consists of strings.
    let _ = export_to(entities, plugins, &mut text);
    String::from_utf8(text).unwrap_or_default()
}

/// Writes the text of [`export`] to `out`, one entity at a time. Give it a buffered writer.
pub fn export_to(entities: &[Arc<Entity>], plugins: &Plugins, out: &mut impl io::Write) -> io::Result<()> {
    let mut export = ExportWriter::begin(plugins, out)?;
    // Most lists are grouped by kind already, so the search for each kind visits few runs.
    let runs: Vec<_> = entities.chunk_by(|one, other| one.kind() == other.kind()).collect();
    for kind in Kind::all() {
        for entity in runs.iter().filter(|run| run[0].kind() == *kind).copied().flatten() {
            export.write(entity)?;
        }
    }
    Ok(())
}

/// Writes an export whose entities arrive one at a time.
pub struct ExportWriter<'a, W> {
    plugins: &'a Plugins,
    out: W,
    /// The kind whose list is open.
    kind: Option<Kind>,
    /// Buffer for the text of one entity.
    text: String,
}

impl<'a, W: io::Write> ExportWriter<'a, W> {
    /// Writes the first lines of the export.
    pub fn begin(plugins: &'a Plugins, mut out: W) -> io::Result<Self> {
        out.write_all(b"_format_version: '3.0'\n_transform: false\n")?;
        Ok(Self { plugins, out, kind: None, text: String::new() })
    }

    /// Writes `entity`, unless exports omit its kind. The entities of one kind must follow each other.
    pub fn write(&mut self, entity: &Entity) -> io::Result<()> {
        let kind = entity.kind();
        if !kind.exported {
            return Ok(());
        }
        pace::yield_point();

        if self.kind.replace(kind) != Some(kind) {
            writeln!(self.out, "{}:", kind.name)?;
        }
        self.text.clear();
        yaml::write_entry(export_entity(entity, self.plugins), &mut self.text);
        self.out.write_all(self.text.as_bytes())
    }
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
