//! The plugin `bot-detection`: rejects requests of bots, which it recognizes by their `User-Agent`.
//!
//! A `User-Agent` that matches a regular expression in `allow` is accepted. Otherwise it is rejected if it matches one
//! in `deny` or belongs to a known bot.

mod known_bots;

use http::StatusCode;
use http::header::USER_AGENT;
use regex::bytes::Regex;
use serde::Deserialize;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::allowed_and_denied;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::pcre::ConfiguredPattern;
use tidegate_plugin_kit::decode::request_headers::spelled_values;
use tidegate_plugin_kit::steps::refuse;

/// The definition of `bot-detection`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `bot-detection`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "bots crawlers scrapers scraping spiders user agent blocking banning abuse firewall waf allowlist \
               denylist whitelist blacklist blocklist",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Restriction,
        summary: |config| match allowed_and_denied(config, "allow", "deny").as_str() {
            "" => "no known bots".to_owned(),
            lists => format!("no known bots; {lists}"),
        },
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[FieldRule::Perhaps(&FieldRule::Accepted("allow")), FieldRule::Perhaps(&FieldRule::Enforced("deny"))],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "bot-detection",
    priority: 2500,
    config: RecordSchema::of(&[
        Field::array("allow", &Field::string("").checks(&[Check::Regex])).default(Literal::Strs(&[])),
        Field::array("deny", &Field::string("").checks(&[Check::Regex])).default(Literal::Strs(&[])),
    ]),
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    allow: Option<Vec<String>>,
    deny: Option<Vec<String>>,
}

/// An instance of the plugin.
struct BotDetection {
    allow: Vec<ConfiguredPattern>,
    deny: Vec<ConfiguredPattern>,
    known_bots: &'static Regex,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let compile = |patterns: Option<Vec<String>>| -> Result<Vec<_>, _> {
        let compile = |text: &String| {
            ConfiguredPattern::anywhere(text).map_err(|error| error.message(text, format!("not a valid regex: {text}")))
        };
        patterns.unwrap_or_default().iter().map(compile).collect()
    };
    Ok(Box::new(BotDetection {
        allow: compile(config.allow)?,
        deny: compile(config.deny)?,
        known_bots: known_bots::regex()?,
    }))
}

impl Plugin for BotDetection {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let name = USER_AGENT;
        let mut agents = spelled_values(exchange, &name);
        let Some(agent) = agents.next() else { return Step::Continue };
        if agents.next().is_some() {
            return refuse(StatusCode::BAD_REQUEST, "Only one User-Agent header allowed");
        }
        if self.is_bot(agent) { refuse(StatusCode::FORBIDDEN, "Forbidden") } else { Step::Continue }
    }
}

impl BotDetection {
    /// Whether a `User-Agent` is rejected. It is also rejected if the configured patterns would take too long to
    /// search.
    fn is_bot(&self, agent: &[u8]) -> bool {
        let budget = SearchBudget::default();
        let matches = |patterns: &[ConfiguredPattern]| patterns.iter().any(|pattern| pattern.is_match(agent, &budget));
        !matches(&self.allow) && (matches(&self.deny) || budget.is_exceeded() || self.known_bots.is_match(agent))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
