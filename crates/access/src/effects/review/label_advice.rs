//! The way out of a replacement: the name under which one of two instances runs beside the other.

use std::collections::BTreeSet;

use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_facts::weakening::Weakening;
use tidegate_entity::kinds::plugin::free_name::free_name;
use tidegate_plugins::installed;

use crate::effects::attached::{AttachedPlugin, PluginAudience, PluginIndex};
use crate::effects::review::finding::{Finding, Loss};
use crate::effects::transition::{Attachment, ScopedWrite};

/// Where the reader of a warning changes the configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConfigSource {
    AdminApi,
    File,
}

/// Words the advice of one review. No two warnings suggest the same name, so all can be followed together.
pub(super) struct LabelAdvice<'a> {
    write: &'a ScopedWrite<'a>,
    source: ConfigSource,
    suggested: BTreeSet<String>,
}

impl<'a> LabelAdvice<'a> {
    pub(super) fn new(write: &'a ScopedWrite<'a>, source: ConfigSource) -> Self {
        Self { write, source, suggested: BTreeSet::new() }
    }

    /// Returns the advice about a finding in which `winner` replaces the lost instance. `place` names an instance.
    pub(super) fn fix(
        &mut self,
        finding: &Finding,
        winner: &AttachedPlugin,
        place: fn(&ScopedWrite<'_>, &AttachedPlugin) -> String,
    ) -> String {
        let write = self.write;
        let renamed = finding.to_rename().filter(|it| !it.is_foreign);
        let is_lost_present = write.after.draft.get(Kind::PLUGINS, finding.lost.entity.id()).is_some();
        let labelled = renamed.filter(|_| is_lost_present).and_then(|it| Some((it, self.name_for(it)?)));

        let own = place(write, winner);
        let fix = match (labelled, &finding.loss) {
            (Some((plugin, name)), _) => self.labelling(plugin, &name, finding, place),
            (None, _) if winner.is_foreign => return "ask an operator".to_owned(),
            (None, Loss::Replaced { weakening: Weakening { field, .. }, .. }) => {
                format!("give {own} the same config.{field}")
            }
            (None, _) => format!("remove the condition of {own}"),
        };
        if winner.is_foreign { fix } else { format!("{fix}, or tag {own} with intent:replace if that is intended") }
    }

    /// Returns the advice to give `plugin` a name with a label, and what else changes then.
    fn labelling(
        &self,
        plugin: &AttachedPlugin,
        name: &str,
        finding: &Finding,
        place: fn(&ScopedWrite<'_>, &AttachedPlugin) -> String,
    ) -> String {
        let write = self.write;
        let plugins = PluginIndex::new(write);
        let is_limit = plugin.facts.counting.is_some();
        let admits_more =
            |other: &AttachedPlugin| is_limit && plugin.weakening_of(other).is_some_and(|it| it.is_certain);
        let is_lost = plugin.entity.id() == finding.lost.entity.id();
        let own = place(write, plugin);

        // Under another name, the limit would no longer replace a stricter default.
        let rivals = if is_lost { plugins.rivals(plugin).unwrap_or_default() } else { Vec::new() };
        let mut text = if rivals.iter().any(|it| it.rank() < plugin.rank() && admits_more(it)) {
            format!("to apply both, add a copy of {own} with name={name}")
        } else if self.source == ConfigSource::File {
            format!("to apply both, set name={name} on {own}")
        } else {
            let effect = if is_limit { ", which starts new counts" } else { "" };
            format!("to apply both, set name={name} on {own} (PATCH /plugins/{}){effect}", plugin.entity.id())
        };
        if !plugins.exceptions_from(plugin, &plugin.name).is_empty() {
            text += ", and copy the exceptions from it under that name";
        }
        if !is_lost && plugin.condition.is_some() && admits_more(&finding.lost) {
            text = format!("to admit more than the other instance, remove that condition; {text}");
        }
        text
    }

    /// Returns a name that no instance has, so that it replaces none. `None` if the plugin cannot have labels.
    fn name_for(&mut self, plugin: &AttachedPlugin) -> Option<String> {
        installed::bundled_definition(&plugin.name)?;
        let in_use = self.write.after.draft.all_plugin_names();
        let is_taken = |name: &str| in_use.contains(name) || self.suggested.contains(name);
        let name = free_name(&plugin.name, &self.stem(plugin), &is_taken)?;
        installed::bundled_definition(&name)?;
        self.suggested.insert(name.clone());
        Some(name)
    }

    /// A label outlasts a consumer in counters and statements, so it has no username.
    fn stem(&self, plugin: &AttachedPlugin) -> String {
        let (noun, kind, id) = match (plugin.audience, plugin.attachment) {
            (PluginAudience::Consumer(_), _) => return "consumer".to_owned(),
            (PluginAudience::Group(id), _) => ("group", Kind::CONSUMER_GROUPS, id),
            (PluginAudience::All, Attachment { route: Some(id), .. }) => ("route", Kind::ROUTES, id),
            (PluginAudience::All, Attachment { service: Some(id), .. }) => ("service", Kind::SERVICES, id),
            (PluginAudience::All, Attachment { .. }) => return "global".to_owned(),
        };
        let owner = self.write.after.draft.get(kind, id).filter(|_| !self.write.is_foreign(kind, id));
        match owner.as_ref().and_then(|it| it.text_member("name")) {
            Some(name) if kind == Kind::ROUTES => name.into_owned(),
            // A service often has the name of its route.
            Some(name) => format!("{noun}-{name}"),
            None => noun.to_owned(),
        }
    }
}
