//! Rules about what each model takes. `built_in.yml` has those of this release, and `model.options.rules` of a config
//! has further ones in the same format, which `docs/reference/model-rules.md` describes.
//!
//! The code of the providers reads `ModelRules`, and decides nothing by the name of a model.

pub(super) mod declaration;
mod pattern;
pub(super) mod rule;

use std::sync::{Arc, LazyLock};

use serde::Deserialize;
use serde_json::Value;
use tidegate_entity::declarative::parse_tree;

use crate::chat::reasoning::EFFORTS;
use crate::model_rules::pattern::MatchedName;
use crate::model_rules::rule::{
    Bounds, EffortWithTools, FieldTreatment, ModelRule, ThinkingControl, TokenLimitField, Vendor,
};

static BUILT_IN: LazyLock<Result<Vec<Arc<ModelRule>>, String>> =
    LazyLock::new(|| read(&built_in_list()?, false).map_err(|reason| format!("built-in rules for models: {reason}")));

/// The rules for the models of one provider. A later rule takes precedence.
pub(crate) struct RuleBook {
    rules: Vec<Arc<ModelRule>>,
    /// Whether names can begin with a region and a vendor, as those of Bedrock do.
    has_prefixes: bool,
}

/// The rules that match one model, in descending precedence. A method returns `None` if no rule states the fact.
#[derive(Clone)]
pub(crate) struct ModelRules(Arc<[Arc<ModelRule>]>);

impl RuleBook {
    /// `configured`: the value of `model.options.rules`, which may be null.
    pub(crate) fn new(provider: &str, configured: &Value) -> Result<Self, String> {
        let built_in = BUILT_IN.as_ref().map_err(String::clone)?;
        let configured = read(configured, true).map_err(|reason| format!("model.options.rules: {reason}"))?;
        let rules = built_in.iter().cloned().chain(configured).filter(|rule| rule.is_for(provider));
        Ok(Self { rules: rules.collect(), has_prefixes: provider == "bedrock" })
    }

    /// Returns the rules for the model with this name.
    pub(crate) fn resolve(&self, name: &str) -> ModelRules {
        let name = name.to_ascii_lowercase();
        let name = MatchedName::new(&name, self.has_prefixes);
        ModelRules(self.rules.iter().rev().filter(|rule| rule.matches(name)).cloned().collect())
    }
}

impl ModelRules {
    pub(crate) fn vendor(&self) -> Option<Vendor> {
        self.first(|rule| rule.vendor)
    }

    /// Whether the model takes this effort.
    pub(crate) fn has_effort(&self, effort: &str) -> Option<bool> {
        Some(self.first(|rule| rule.efforts.as_ref())?.iter().any(|own| own == effort))
    }

    /// Returns the model's effort that is nearest to `asked`, and of two such efforts the one nearer to `high`. `none`
    /// neither replaces another effort nor is replaced. Returns `None` if the model takes no such effort.
    pub(crate) fn effort<'a>(&self, asked: &'a str) -> Option<&'a str> {
        let rank = |effort: &str| EFFORTS.iter().position(|own| *own == effort);
        let (Some(false), Some(asked_rank)) = (self.has_effort(asked), rank(asked)) else { return Some(asked) };
        if asked == "none" {
            return None;
        }

        let high_rank = rank("high")?;
        let taken = EFFORTS.iter().enumerate().filter(|(_, it)| **it != "none" && self.has_effort(it) == Some(true));
        let nearest = taken.min_by_key(|(at, _)| (at.abs_diff(asked_rank), at.abs_diff(high_rank)));
        nearest.map(|(_, effort)| *effort)
    }

    /// Whether a request can control the model's reasoning in this way.
    pub(crate) fn has_thinking(&self, control: ThinkingControl) -> Option<bool> {
        Some(self.first(|rule| rule.thinking.as_ref())?.contains(&control))
    }

    /// Whether a rule states that the model takes no request for reasoning.
    pub(crate) fn lacks_thinking(&self) -> bool {
        self.first(|rule| rule.thinking.as_ref()).is_some_and(Vec::is_empty)
    }

    pub(crate) fn reasons_by_default(&self) -> bool {
        self.first(|rule| rule.reasons_by_default).unwrap_or(false)
    }

    pub(crate) fn takes_forced_tools(&self) -> bool {
        self.first(|rule| rule.forced_tools).unwrap_or(true)
    }

    pub(crate) fn takes_strict_tools(&self) -> bool {
        self.first(|rule| rule.strict_tools).unwrap_or(true)
    }

    /// Returns the reasoning effort that a request with function tools can have. Built-in rules apply only to the
    /// servers of OpenAI and Azure: a proxy may translate the request to OpenAI's API for responses, which takes any.
    pub(crate) fn effort_with_tools(&self, is_hosted_by_openai: bool) -> EffortWithTools {
        let stated =
            self.first(|rule| if is_hosted_by_openai || rule.is_configured { rule.effort_with_tools } else { None });
        stated.unwrap_or(EffortWithTools::Any)
    }

    pub(crate) fn takes_temperature_with_top_p(&self) -> bool {
        self.first(|rule| rule.temperature_with_top_p).unwrap_or(true)
    }

    pub(crate) fn takes_cache_points(&self) -> bool {
        self.first(|rule| rule.cache_points).unwrap_or(true)
    }

    pub(crate) fn takes_tool_result_status(&self) -> bool {
        self.first(|rule| rule.tool_result_status).unwrap_or(true)
    }

    pub(crate) fn takes_vertex_call_ids(&self) -> bool {
        self.first(|rule| rule.vertex_call_ids).unwrap_or(false)
    }

    pub(crate) fn stop_sequences_max(&self) -> Option<usize> {
        self.first(|rule| rule.stop_sequences_max)
    }

    pub(crate) fn max_tokens_field(&self) -> Option<TokenLimitField> {
        self.first(|rule| rule.max_tokens_field)
    }

    /// Returns each field that a rule names with its treatment. A field may occur more than once.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, FieldTreatment)> {
        let names = self.0.iter().flat_map(|rule| rule.fields.keys());
        names.filter_map(|name| Some((name.as_str(), self.first(|rule| rule.fields.get(name).copied())?)))
    }

    /// Returns the least and the greatest value of a field.
    pub(crate) fn bounds(&self, field: &str) -> Bounds {
        Bounds {
            min: self.first(|rule| rule.min.get(field).copied()),
            max: self.first(|rule| rule.max.get(field).copied()),
        }
    }

    fn first<'a, T>(&'a self, fact: impl Fn(&'a ModelRule) -> Option<T>) -> Option<T> {
        self.0.iter().find_map(|rule| fact(rule))
    }
}

/// Returns the list in `built_in.yml`.
pub(crate) fn built_in_list() -> Result<Value, String> {
    let (mut document, _) = parse_tree(include_bytes!("built_in.yml"))?;
    Ok(document.shift_remove("rules").unwrap_or_default())
}

fn read(list: &Value, is_configured: bool) -> Result<Vec<Arc<ModelRule>>, String> {
    let rules = Option::<Vec<ModelRule>>::deserialize(list).map_err(|error| error.to_string())?;
    let mut rules = rules.unwrap_or_default();
    for rule in &mut rules {
        rule.is_configured = is_configured;
    }
    Ok(rules.into_iter().map(Arc::new).collect())
}
