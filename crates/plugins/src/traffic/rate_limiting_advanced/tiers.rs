//! Warns of a tier whose counts a consumer leaves behind when it moves to another group.

use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_declaration::EntityReview;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::{Doc, Kind};

use crate::traffic::rate_limiting_advanced::declaration::ADVANCED;

#[derive(Debug)]
pub(crate) struct TierReview;

impl EntityReview for TierReview {
    fn notice(&self, kind: Kind, doc: &Doc) -> Option<&'static str> {
        let applies = kind == Kind::PLUGINS
            && value_at(doc, "name").as_str().is_some_and(|name| PluginName::split(name).plugin == ADVANCED.name)
            && !value_at(doc, "consumer_group").is_null()
            && value_at(doc, "config.namespace").is_null()
            && value_at(doc, "config.identifier") != "consumer-group"
            && value_at(doc, "config.shadow") != true;
        applies.then_some(
            "rate-limiting-advanced: a consumer that moves to another group starts a new count; give all tiers one namespace",
        )
    }
}
