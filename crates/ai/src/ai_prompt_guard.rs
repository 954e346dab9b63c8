//! The plugin `ai-prompt-guard`: allows or denies prompts by regular expressions. It refuses a body that it cannot read.
//!
//! Departure from Kong: the messages that `ai-prompt-decorator` adds are not checked, so they cannot hide the client's.

use std::sync::Arc;

use http::StatusCode;
use serde::Deserialize;
use tidegate_base::turns::request_threads::{LONG_WORK, WorkError};
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::exchange::body_demand::UndecoratedBody;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::allowed_and_denied;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::pcre::{ConfiguredPattern, PcrePattern};
use tidegate_plugin_kit::decode::json_object::JsonObject;
use tidegate_plugin_kit::fields::{flag, null_as_default};
use tidegate_plugin_kit::steps::{OVERLOADED, overload_headers, wait_then};

use crate::client::body::BodyLimit;
use crate::client::error::{ClientFormat, Refusal};
use crate::client::model_list;
use crate::client::prompt::{self, PromptText};
use crate::llm;

/// The definition of `ai-prompt-guard`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-prompt-guard`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "guardrails moderation jailbreak injection filter firewall waf blocking banning regex allowlist \
               denylist whitelist blacklist",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Restriction,
        summary: |config| format!("prompts: {}", allowed_and_denied(config, "allow_patterns", "deny_patterns")),
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Perhaps(&FieldRule::AllowList("allow_patterns")),
            FieldRule::Perhaps(&FieldRule::Enforced("deny_patterns")),
            FieldRule::Harmless(&["max_request_body_size"]),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-prompt-guard",
    priority: 771,
    config: RecordSchema::of(&[
        Field::array("allow_patterns", &PATTERN).checks(&[Check::LenMax(10)]),
        Field::array("deny_patterns", &PATTERN).checks(&[Check::LenMax(10)]),
        flag("allow_all_conversation_history", false).required(),
        llm::MAX_REQUEST_BODY_SIZE,
        flag("match_all_roles", false).required(),
        llm::LLM_FORMAT,
    ]),
    rules: &[
        DocumentRule::AtLeastOneOf(&["config.allow_patterns", "config.deny_patterns"]),
        DocumentRule::when(
            "config.match_all_roles",
            FieldMatch::Bool(true),
            "config.allow_all_conversation_history",
            FieldMatch::Bool(false),
        ),
    ],
    ..PluginDeclaration::EMPTY
};

static PATTERN: Field = Field::string("")
    .checks(&[Check::LenMax(500), Check::Custom(|pattern| compile(pattern.as_str().unwrap_or_default()).map(drop))]);

#[derive(Deserialize)]
struct Config {
    #[serde(default, deserialize_with = "null_as_default")]
    allow_patterns: Vec<String>,
    #[serde(default, deserialize_with = "null_as_default")]
    deny_patterns: Vec<String>,
    allow_all_conversation_history: bool,
    match_all_roles: bool,
    max_request_body_size: BodyLimit,
    #[serde(default, deserialize_with = "null_as_default")]
    llm_format: ClientFormat,
}

struct Guard {
    config: Config,
    patterns: Arc<Patterns>,
}

struct Patterns {
    allow: Vec<ConfiguredPattern>,
    deny: Vec<ConfiguredPattern>,
}

/// The texts of a request that are checked.
struct Examined {
    messages: Vec<String>,
    /// The other strings that the model reads, one on each line. They can deny a request, but not allow it.
    asides: String,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let all = |patterns: &[String]| patterns.iter().map(|pattern| compile(pattern)).collect::<Result<_, _>>();
    let patterns = Arc::new(Patterns { allow: all(&config.allow_patterns)?, deny: all(&config.deny_patterns)? });
    Ok(Box::new(Guard { config, patterns }))
}

fn compile(pattern: &str) -> Result<ConfiguredPattern, String> {
    ConfiguredPattern::anywhere(pattern)
        .map_err(|error| error.message(pattern, format!("'{pattern}' is not a valid regex")))
}

impl Plugin for Guard {
    fn may_refuse(&self) -> bool {
        true
    }

    fn phases(&self) -> Phases {
        Phases { request_body_max: self.config.max_request_body_size.0, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if model_list::is_requested(exchange) {
            return Step::Continue;
        }
        let format = self.config.llm_format.or_detected(exchange);
        let body = match exchange.extensions.find().and_then(|UndecoratedBody(text)| JsonObject::parse(text)) {
            Some(body) => Ok(body),
            None => self.config.max_request_body_size.object(exchange),
        };
        // The message does not tell clients that there is a guard.
        let conclude = move |verdict: Result<(), &str>| {
            verdict
                .inspect_err(|reason| log_throttled!(info, by: reason, reason, "ai-prompt-guard: request refused"))
                .map_or_else(|_| Refusal::bad_request("bad request").respond(format), |()| Step::Continue)
        };
        let texts = match body.map(|body| prompt::texts(&body)) {
            Ok(Some(texts)) => self.examined(&texts),
            Ok(None) => return conclude(Err("the body has no prompt that can be read")),
            Err(refusal) => return refusal.respond(format),
        };
        let budget = SearchBudget::default();
        let verdict = self.patterns.judge(&texts, |pattern, text| pattern.is_match(text, &budget));
        if !budget.is_exceeded() {
            return conclude(verdict);
        }
        let patterns = Arc::clone(&self.patterns);
        let search = LONG_WORK.run(exchange.client_ip, move || patterns.judge_long(&texts));
        wait_then(search, move |exchange, outcome| {
            let verdict = match outcome {
                Ok(verdict) => verdict,
                Err(WorkError::Panicked) => Err("the search failed"),
                Err(WorkError::Overdue) => {
                    let refusal = Refusal::new(StatusCode::SERVICE_UNAVAILABLE, OVERLOADED);
                    return Refusal { headers: overload_headers(), ..refusal }.respond(format);
                }
            };
            if verdict.is_err() {
                HeldCounts::count_costly_refusal(exchange);
            }
            conclude(verdict)
        })
    }
}

impl Guard {
    /// Returns the messages that are checked, the newest first and joined by blanks. If one has several parts, there is a
    /// second text without blanks between them, because providers join them in either way.
    fn examined(&self, texts: &[PromptText]) -> Examined {
        let is_checked = |text: &&PromptText| text.is_from_user || self.config.match_all_roles;
        let last = texts.iter().rposition(|text| is_checked(&text) && !text.parts.is_empty());
        let texts = &texts[last.filter(|_| self.config.allow_all_conversation_history).unwrap_or(0)..];
        let asides = texts.iter().filter(is_checked).flat_map(|text| &text.asides).map(String::as_str);
        let checked = || texts.iter().rev().filter(is_checked).filter(|text| !text.parts.is_empty());
        let separators = if checked().any(|text| text.parts.len() > 1) { &[" ", ""][..] } else { &[" "] };
        let joined = |separator: &&str| checked().map(|text| text.parts.join(separator)).collect::<Vec<_>>().join(" ");
        Examined { messages: separators.iter().map(joined).collect(), asides: asides.collect::<Vec<_>>().join("\n") }
    }
}

impl Patterns {
    /// Returns the reason if the texts are not allowed.
    fn judge(&self, texts: &Examined, matches: impl Fn(&PcrePattern, &[u8]) -> bool) -> Result<(), &'static str> {
        let is_found =
            |pattern: &ConfiguredPattern| texts.messages.iter().any(|text| matches(pattern, text.as_bytes()));
        let is_in_asides =
            |pattern: &ConfiguredPattern| !texts.asides.is_empty() && matches(pattern, texts.asides.as_bytes());
        if self.deny.iter().any(|pattern| is_found(pattern) || is_in_asides(pattern)) {
            return Err("the prompt matches a denied pattern");
        }
        if self.allow.is_empty() || self.allow.iter().any(is_found) {
            Ok(())
        } else {
            Err("the prompt matches no allowed pattern")
        }
    }

    /// As `judge`, with a limit only for the patterns whose search is not linear in the text.
    fn judge_long(&self, texts: &Examined) -> Result<(), &'static str> {
        let budget = SearchBudget::default();
        let verdict = self.judge(texts, |pattern, text| match pattern {
            PcrePattern::Linear(regex) => regex.is_match_unbounded(text),
            PcrePattern::Backtracking(_) => pattern.is_match(text, &budget),
        });
        if budget.is_exceeded() {
            Err("the prompt is too long for a pattern with look-around or references")
        } else {
            verdict
        }
    }
}
