//! Finds a plugin of the team that would count together with a foreign one.
//!
//! Such a write is refused. The counters are not separated by scope, because stored counts depend on their names, and
//! the plans of one owner share them on purpose.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Doc, Kind};

use crate::effects::harm::Harm;
use crate::effects::transition::{Attachment, ScopedWrite};

/// What selects the counters of a plugin, unless that is its id.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SharedCounters {
    Quota {
        name: String,
        is_shadow: bool,
    },
    Namespace {
        name: String,
        is_shadow: bool,
    },
    /// The instances of this plugin for different consumers, if they count by something else than the consumer.
    Attached {
        plugin: String,
        attachment: Attachment,
    },
}

pub(super) fn check(write: &ScopedWrite<'_>) -> Result<(), Harm> {
    let wanted = BTreeSet::from_iter(write.edits(Kind::PLUGINS).flat_map(newly_used));
    if wanted.is_empty() {
        return Ok(());
    }

    let texts = BTreeSet::from_iter(wanted.iter().map(SharedCounters::text));
    for plugin in write.before.draft.visible(Kind::PLUGINS) {
        write.spend(texts.len())?;
        if texts.iter().any(|text| plugin.contains(text))
            && !write.before.contains(plugin)
            && let Some(shared) = SharedCounters::of(&plugin.doc()).into_iter().find(|it| wanted.contains(it))
        {
            return Err(shared.harm());
        }
    }
    Ok(())
}

/// Returns the name of a limit of `quota`.
pub(super) fn limit_name(limit: &Value) -> &str {
    limit["name"].as_str().or(limit["period"].as_str()).unwrap_or_default()
}

impl SharedCounters {
    fn of(plugin: &Doc) -> Vec<Self> {
        let config = value_at(plugin, "config");
        let is_shadow = config["shadow"] == true;
        match value_at(plugin, "name").as_str().unwrap_or_default() {
            "quota" => {
                let limits = config["limits"].as_array().into_iter().flatten();
                limits.map(|limit| Self::Quota { name: limit_name(limit).to_owned(), is_shadow }).collect()
            }
            name @ ("rate-limiting" | "response-ratelimiting")
                if !matches!(config["limit_by"].as_str(), Some("consumer" | "credential")) =>
            {
                vec![Self::Attached { plugin: name.to_owned(), attachment: Attachment::of_plugin(plugin) }]
            }
            _ => Vec::from_iter(
                config["namespace"].as_str().map(|it| Self::Namespace { name: it.to_owned(), is_shadow }),
            ),
        }
    }

    /// Returns a text that each plugin with these counters has in its JSON.
    fn text(&self) -> String {
        let (Self::Quota { name, .. } | Self::Namespace { name, .. } | Self::Attached { plugin: name, .. }) = self;
        Value::from(name.as_str()).to_string()
    }

    fn harm(self) -> Harm {
        match self {
            Self::Quota { name, .. } => Harm::SharesQuota(name),
            Self::Namespace { .. } => Harm::SharesNamespace,
            Self::Attached { .. } => Harm::SharesAttachment,
        }
    }
}

/// Returns the counters of a written plugin, unless it counts and reports as before.
fn newly_used(edit: &EntityEdit) -> Vec<SharedCounters> {
    let Some(after) = edit.after.as_ref().map(|it| it.doc()) else { return Vec::new() };
    let is_as_before = edit.before.as_ref().is_some_and(|before| counting(&before.doc()) == counting(&after));
    if is_as_before || *value_at(&after, "enabled") == false { Vec::new() } else { SharedCounters::of(&after) }
}

/// Returns a plugin without its labels and the heights of its limits. These may change while it shares counters.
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
