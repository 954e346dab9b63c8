//! Finds a plugin of the team that would count together with a foreign one.
//!
//! Such a write is refused. The counters are not separated by scope, because stored counts depend on their names, and
//! the plans of one owner share them on purpose.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::counting::SharedCounters;
use tidegate_entity::{Doc, Kind};
use tidegate_plugins::installed;

use crate::effects::attached::parts_of;
use crate::effects::harm::Harm;
use crate::effects::transition::{Attachment, ScopedWrite};

/// Counters that several instances can share.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CounterKey {
    counters: SharedCounters,
    /// Instances with different labels share no counters. The label of a quota is a part of the names of its limits.
    label: Option<String>,
    /// The name of the plugin and its attachment, if these select the counters.
    place: Option<(String, Attachment)>,
}

pub(super) fn check(write: &ScopedWrite<'_>) -> Result<(), Harm> {
    let wanted = BTreeSet::from_iter(write.edits(Kind::PLUGINS).flat_map(newly_used));
    if wanted.is_empty() {
        return Ok(());
    }

    let texts = BTreeSet::from_iter(wanted.iter().map(CounterKey::text));
    for plugin in write.before.draft.visible(Kind::PLUGINS) {
        write.spend(texts.len())?;
        if texts.iter().any(|text| plugin.contains(text))
            && !write.before.contains(plugin)
            && let Some(shared) = CounterKey::of(&plugin.doc()).into_iter().find(|it| wanted.contains(it))
        {
            return Err(shared.harm());
        }
    }
    Ok(())
}

impl CounterKey {
    fn of(plugin: &Doc) -> Vec<Self> {
        let name = value_at(plugin, "name").as_str().unwrap_or_default();
        let label = parts_of(name).label;
        let key = |mut counters: SharedCounters| {
            let mut label = label.map(str::to_owned);
            if let SharedCounters::Quota { name: limit, .. } = &mut counters
                && let Some(label) = label.take()
            {
                *limit = format!("{label}.{limit}");
            }
            let is_attached = counters == SharedCounters::Attachment;
            Self { counters, label, place: is_attached.then(|| (name.to_owned(), Attachment::of_plugin(plugin))) }
        };
        installed::facts(name).shared_counters(value_at(plugin, "config")).into_iter().map(key).collect()
    }

    /// Returns a text that each plugin with these counters has in its JSON.
    fn text(&self) -> String {
        let name = match &self.counters {
            // What precedes the last dot may be a label. These names need no escapes.
            SharedCounters::Quota { name, .. } => return format!("{}\"", name.rsplit('.').next().unwrap_or_default()),
            SharedCounters::Namespace(namespace) => Some(&namespace.name),
            SharedCounters::Attachment => self.place.as_ref().map(|(plugin, _)| plugin),
        };
        Value::from(name.map_or("", String::as_str)).to_string()
    }

    fn harm(self) -> Harm {
        match self.counters {
            SharedCounters::Quota { name, .. } => Harm::SharesQuota(name),
            SharedCounters::Namespace(_) => Harm::SharesNamespace,
            SharedCounters::Attachment => Harm::SharesAttachment,
        }
    }
}

/// Returns the counters of a written plugin, unless it counts and reports as before.
fn newly_used(edit: &EntityEdit) -> Vec<CounterKey> {
    let Some(after) = edit.after.as_ref().map(|it| it.doc()) else { return Vec::new() };
    let is_as_before = edit.before.as_ref().is_some_and(|before| counting(&before.doc()) == counting(&after));
    if is_as_before || *value_at(&after, "enabled") == false { Vec::new() } else { CounterKey::of(&after) }
}

/// Returns a plugin without its tags and the heights of its limits. These may change while it shares counters.
fn counting(plugin: &Doc) -> Value {
    let fields = ["config", "name", "enabled", "route", "service", "consumer", "consumer_group"];
    let mut values = Value::from_iter(fields.map(|field| value_at(plugin, field).clone()));
    for (name, value) in values[0].as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "limit" | "second" | "minute" | "hour" | "day" | "month" | "year" => *value = value.is_null().into(),
            "limits" => {
                for height in value.as_array_mut().into_iter().flatten().filter_map(|it| it.get_mut("limit")) {
                    *height = Value::Null;
                }
            }
            _ => {}
        }
    }
    values
}
