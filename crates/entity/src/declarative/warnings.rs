//! The warnings about the entities of a configuration. Each appears once, and names its entities.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::Arc;

use tidegate_base::pace;
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::declarative::places::NAME_FIELDS;
use crate::declare::FieldType;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::Entity;
use crate::stored::checked::Checked;
use crate::syntax::excerpt::shorten;
use crate::validate::foreign_id;
use crate::write;
use crate::write::idle_blocks;
use crate::write::plan_overlaps::PlanOverlaps;

/// Maximum number of different warnings.
const WARNINGS_MAX: usize = 100;
/// Maximum number of entities that a warning names.
const NAMED_MAX: usize = 20;

/// A warning, and the entities to which it applies.
struct SharedWarning {
    kind: Kind,
    text: String,
    /// Each name with the places of its entities, because the instances of a plugin share its name.
    names: Vec<(String, Vec<String>)>,
    count: usize,
}

pub(super) fn of_entities(all: &[Checked], plugins: &Plugins) -> Vec<String> {
    let by_id = LazyCell::new(|| {
        let all = all.iter().inspect(|_| pace::yield_point());
        all.map(|checked| ((checked.kind().name, checked.id()), checked.entity())).collect::<HashMap<_, _>>()
    });
    let find = |kind: Kind, id| by_id.get(&(kind.declaration().name, id)).copied().cloned();
    collect(|| all.iter().map(|checked| (checked.entity(), checked.input_warnings())), find, plugins)
}

pub(super) fn of_catalog(catalog: &Catalog, plugins: &Plugins) -> Vec<String> {
    let all = || Kind::all().iter().flat_map(|kind| catalog.all(*kind)).map(|entity| (entity, &[][..]));
    collect(all, |kind, id| catalog.get(kind, id).cloned(), plugins)
}

/// `all` returns each entity with the warnings about its input.
fn collect<'e, I: Iterator<Item = (&'e Arc<Entity>, &'e [String])>>(
    all: impl Fn() -> I,
    find: impl Fn(Kind, Uuid) -> Option<Arc<Entity>> + Copy,
    plugins: &Plugins,
) -> Vec<String> {
    let entities = || all().map(|(entity, _)| entity).inspect(|_| pace::yield_point());
    let overlaps = PlanOverlaps::new(entities(), &find);
    let known = LazyCell::new(|| idle_blocks::most_known(entities(), plugins));

    let mut found: Vec<SharedWarning> = Vec::new();
    for (entity, input_warnings) in all().filter(|(entity, _)| write::may_have_warnings(entity.kind())) {
        pace::yield_point();
        let kind = entity.kind();
        let doc = entity.doc();
        let mut texts = input_warnings.to_vec();
        texts.extend(write::warnings(kind, &doc, plugins));
        texts.dedup();
        texts.extend(write::parent_warning(entity, find));
        texts.extend(overlaps.warnings(entity, &find));
        texts.extend(idle_blocks::warning(entity, || *known).map(str::to_owned));
        for text in texts {
            let at = found.iter().position(|other| other.kind == kind && other.text == text).unwrap_or(found.len());
            if at == found.len() && at < WARNINGS_MAX {
                found.push(SharedWarning { kind, text, names: Vec::new(), count: 0 });
            }
            if let Some(warning) = found.get_mut(at) {
                warning.add(&doc, find);
            }
        }
    }
    found.iter().map(SharedWarning::line).collect()
}

impl SharedWarning {
    fn add(&mut self, doc: &Doc, find: impl Fn(Kind, Uuid) -> Option<Arc<Entity>>) {
        self.count += 1;
        if self.count > NAMED_MAX {
            return;
        }
        let scope = |field: &&str| {
            let FieldType::Foreign { kind, .. } = self.kind.field(field)?.field_type else { return None };
            Some(format!("{field} {}", quoted_name(&find(Kind::named(kind)?, foreign_id(doc.get(*field)?)?)?.doc())))
        };
        let scopes: Vec<String> = self.kind.plugin_fields().iter().flat_map(|it| it.scopes).filter_map(scope).collect();
        let name = quoted_name(doc);
        let place = scopes.join(" and ");
        match self.names.iter_mut().find(|(other, _)| *other == name) {
            Some((_, places)) => places.push(place),
            None => self.names.push((name, vec![place])),
        }
    }

    fn line(&self) -> String {
        let named = |(name, places): &(String, Vec<String>)| match &places[..] {
            [_] => name.clone(),
            _ if self.kind.plugin_fields().is_none() => format!("{name} ({} times)", places.len()),
            _ => {
                let places: Vec<&str> = places.iter().map(|it| if it.is_empty() { "global" } else { it }).collect();
                format!("{name} ({})", places.join(", "))
            }
        };
        let names: Vec<String> = self.names.iter().map(named).collect();
        let more = if self.count > NAMED_MAX { format!(" and {} more", self.count - NAMED_MAX) } else { String::new() };
        format!("{} {}{more}: {}", self.kind, names.join(", "), self.text)
    }
}

fn quoted_name(doc: &Doc) -> String {
    let name = NAME_FIELDS.iter().chain(&["id"]).find_map(|field| doc.get(*field)?.as_str());
    format!("'{}'", shorten(name.unwrap_or_default()))
}
