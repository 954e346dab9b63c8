//! The plugins that a document states with `x-kong-plugin-NAME`, as for decK.

use serde_json::{Value, json};
use tidegate_entity::Doc;
use tidegate_entity::declarative::Outline;
use tidegate_entity::declare::rules::is_vault_reference;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kind::plugin_facts::PluginCategory;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::reach::has_any;
use tidegate_entity::kinds::plugin::is_for_streams_only;
use tidegate_entity::syntax::bounded_tree::LIST_BYTES_PER_BYTE;

use crate::document::part::{DocumentObject, DocumentPart};
use crate::document::remarks::Remarks;

pub(super) const PLUGIN_PREFIX: &str = "x-kong-plugin-";
/// The fields of a plugin that name entities. The place of the extension decides where the plugin applies.
const ENTITY_FIELDS: [&str; 5] = ["id", "service", "route", "consumer", "consumer_group"];
/// The creation time of a plugin that is only validated, in Unix seconds. 0 is no valid timestamp.
const ANY_TIME_S: i64 = 1;

/// A valid plugin of the document, of a path or of an operation.
#[derive(Clone)]
pub(super) struct StatedPlugin<'d> {
    pub name: &'d str,
    /// Whether it is enabled, and for HTTP.
    pub runs: bool,
    pub protection: Option<ProtectionKind>,
    /// The reason if any client can pass it.
    pub loophole: Option<&'static str>,
    /// Whether it may serve a request in place of the service, before `request-termination` has its turn.
    pub may_serve: bool,
    pub part: DocumentPart<'d>,
}

impl<'d> StatedPlugin<'d> {
    /// Reads and validates the plugins among the members of an object.
    pub(super) fn all_of(
        object: &DocumentObject<'d>,
        plugins: &Plugins,
        remarks: &mut Remarks,
    ) -> Result<Vec<Self>, String> {
        let stated = object.members.iter().filter_map(|(name, part)| Some((name.strip_prefix(PLUGIN_PREFIX)?, part)));
        stated.map(|(name, part)| Self::read(name, part, plugins, remarks)).collect()
    }

    /// Returns the entity as the document has it, without defaults.
    pub(super) fn entity(&self) -> Result<Doc, String> {
        entity(self.name, &self.part)
    }

    /// Whether it keeps some clients out in this way.
    pub(super) fn enforces(&self, kind: ProtectionKind) -> bool {
        self.runs && self.protection == Some(kind) && self.loophole.is_none()
    }

    fn read(name: &'d str, part: &DocumentPart<'d>, plugins: &Plugins, remarks: &mut Remarks) -> Result<Self, String> {
        let invalid = |problem| part.error(format!("correct or remove this plugin: {problem}"));
        let checked = with_defaults(entity(name, part)?, plugins).map_err(invalid)?;
        let config = checked.get("config").unwrap_or(&Value::Null);
        let facts = plugins.facts(name);
        let runs = checked.get("enabled") == Some(&Value::Bool(true)) && !is_for_streams_only(&checked);

        if !runs {
            let effect = "it protects nothing, and turns no other instance off";
            remarks.add(format!("the plugin {name} is disabled or not for HTTP: {effect}"), &part.pointer);
        }
        if let Some(reach) = facts.reach.of(config) {
            remarks.add(format!("the plugin {name} {reach}: read it before you load the configuration"), &part.pointer);
        }
        if has_any(config, &is_vault_reference) {
            let way_out = "check that the document may use them";
            remarks.add(format!("the plugin {name} refers to secrets of the node: {way_out}"), &part.pointer);
        }

        let protection = facts.protection_kind();
        let may_serve = matches!(protection, None | Some(ProtectionKind::Code))
            && matches!(facts.category, PluginCategory::Functions | PluginCategory::Ai | PluginCategory::Custom);
        Ok(Self { name, runs, protection, loophole: facts.loophole(config), may_serve, part: part.clone() })
    }
}

/// Returns one plugin of each name: the first that runs, or else the first. `candidates` has the most specific first.
pub(super) fn most_specific<'a, 'd>(candidates: &[&'a StatedPlugin<'d>]) -> Vec<&'a StatedPlugin<'d>> {
    let mut chosen: Vec<&StatedPlugin<'_>> = Vec::new();
    for &candidate in candidates {
        match chosen.iter_mut().find(|other| other.name == candidate.name) {
            Some(other) if candidate.runs && !other.runs => *other = candidate,
            Some(_) => {}
            None => chosen.push(candidate),
        }
    }
    chosen
}

fn entity(name: &str, part: &DocumentPart<'_>) -> Result<Doc, String> {
    let mut entity = Doc::from_iter([("name".to_owned(), Value::from(part.bounded(name)?))]);
    for (field, member) in part.object()?.members {
        if field == "name" && member.value.as_str() != Some(name) {
            return Err(member.error(format!("the extension is for the plugin {name}: remove this name")));
        }
        if ENTITY_FIELDS.contains(&field) && !member.value.is_null() {
            let way_out = "remove the field, or add this plugin to the configuration yourself";
            return Err(member.error(format!("a plugin of the document cannot have the field {field}: {way_out}")));
        }
        let mut text = String::new();
        member.value.write(&mut text, &|_| false);
        member.charge(text.len() * LIST_BYTES_PER_BYTE)?;
        entity.insert(field.to_owned(), member.value.to_value());
    }
    Ok(entity)
}

/// Validates a plugin as the only entity of a configuration.
pub(super) fn with_defaults(plugin: Doc, plugins: &Plugins) -> Result<Doc, String> {
    let members = [("_format_version".to_owned(), json!("3.0")), ("plugins".to_owned(), json!([plugin]))];
    match Outline::of_doc(Doc::from_iter(members)).and_then(|outline| outline.check(plugins, ANY_TIME_S)) {
        Ok((loaded, _)) => Ok(loaded.checked.first().map(|checked| checked.doc()).unwrap_or_default()),
        // The first two lines name the list and its entry.
        Err(errors) => Err(Vec::from_iter(errors.report().lines().skip(2).map(str::trim)).join(" ")),
    }
}
