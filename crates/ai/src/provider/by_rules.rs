//! Fits the fields of a client's chat or completion to the rules of its model, before any translation.

use serde_json::{Value, json};
use tidegate_plugin_kit::decode::json_object::{JsonObject, elements};

use crate::chat::dropped::DroppedMembers;
use crate::chat::reasoning::Reasoning;
use crate::model_rules::ModelRules;
use crate::model_rules::rule::{BOUNDED_FIELDS, EffortWithTools, FieldTreatment, ThinkingControl, Vendor};
use crate::provider::members::has_no_effect;

const EFFORT_OF_OPENAI: &str = "reasoning_effort";
const EFFORT_OF_ANTHROPIC: &str = "output_config.effort";

/// A request that is being fitted. A field that no rule is about stays as it is.
pub(crate) struct Fitting<'a> {
    pub body: JsonObject,
    /// Whether the request has Anthropic's format, and not OpenAI's.
    pub is_of_anthropic: bool,
    /// Whether the provider has another API. The effort may then become a budget, so the translation fits it.
    pub is_translated: bool,
    pub is_hosted_by_openai: bool,
    pub rules: &'a ModelRules,
    pub dropped: &'a DroppedMembers,
}

impl Fitting<'_> {
    /// Returns the body. Fails if it has a field that a rule refuses, or tools that the model cannot take.
    pub(crate) fn apply(mut self) -> Result<JsonObject, String> {
        self.fit_thinking();
        self.fit_reasoning_to_tools()?;
        if !self.is_translated {
            self.fit_effort();
        }
        self.treat_fields()?;
        self.fit_numbers();
        if !self.rules.takes_temperature_with_top_p() {
            self.keep_temperature_or_top_p();
        }
        if !self.rules.takes_forced_tools() {
            self.unforce_tools();
        }
        Ok(self.body)
    }

    /// Removes or changes a request for reasoning that the model cannot follow.
    fn fit_thinking(&mut self) {
        let members = self.reasoning_members();
        let Some(reasoning) = Reasoning::of(&members) else { return };
        if self.rules.lacks_thinking() {
            reasoning.names().for_each(|name| self.drop_member(name));
            return;
        }

        let kind = reasoning.thinking["type"].as_str();
        if self.rules.has_effort("none") == Some(false) {
            if kind == Some("disabled") {
                self.drop_member("thinking");
            }
            if reasoning.effort == Some("none") {
                self.drop_member(reasoning.effort_name);
            }
        }

        // The translations for other vendors choose between a budget and an effort themselves.
        if self.rules.vendor() == Some(Vendor::Anthropic) {
            let lacks = |control| self.rules.has_thinking(control) == Some(false);
            match kind {
                Some("adaptive") if lacks(ThinkingControl::Adaptive) => self.drop_member("thinking"),
                Some("enabled") if lacks(ThinkingControl::Budget) => self.replace_budget(reasoning),
                _ => {}
            }
        }
    }

    /// Asks for adaptive thinking, with the effort that is nearest to the budget.
    fn replace_budget(&mut self, reasoning: Reasoning<'_>) {
        let Some(mut thinking) = self.body.object("thinking") else { return };
        thinking.set("type", "adaptive");
        thinking.remove("budget_tokens");
        self.body.set_raw("thinking", thinking.encode());

        if reasoning.effort.is_none() {
            self.edit(self.effort_name(), Some(reasoning.level()));
        }
    }

    /// Turns reasoning off if the model takes the request's tools only without it. Fails if the model always reasons.
    fn fit_reasoning_to_tools(&mut self) -> Result<(), String> {
        let allowed = self.rules.effort_with_tools(self.is_hosted_by_openai);
        if allowed == EffortWithTools::Any || !self.has_function_tools() {
            return Ok(());
        }
        let takes_none = self.rules.has_effort("none") == Some(true);
        if allowed == EffortWithTools::None && !takes_none {
            return Err("the model takes function tools only in OpenAI's API for responses, because it cannot turn \
                        reasoning off: use that API, or another model"
                .to_owned());
        }

        let members = self.reasoning_members();
        match Reasoning::of(&members) {
            None if allowed == EffortWithTools::NoneOrAbsent => return Ok(()),
            None => {}
            Some(reasoning) if reasoning.is_off() => reasoning.names().for_each(|name| self.edit(name, None)),
            Some(reasoning) => reasoning.names().for_each(|name| self.drop_member(name)),
        }
        if takes_none {
            self.edit(self.effort_name(), Some("none"));
        }
        Ok(())
    }

    /// Whether the request has a function tool. Anthropic's format gives such a tool the type `custom`, or no type.
    fn has_function_tools(&self) -> bool {
        let tools = self.body.raw("tools").and_then(elements).unwrap_or_default();
        tools.iter().filter_map(JsonObject::parse).any(|tool| match tool.text("type").as_deref() {
            Some("function") => true,
            None | Some("custom") => self.is_of_anthropic,
            Some(_) => false,
        })
    }

    /// Returns the member that has the effort in the request's format.
    fn effort_name(&self) -> &'static str {
        if self.is_of_anthropic { EFFORT_OF_ANTHROPIC } else { EFFORT_OF_OPENAI }
    }

    fn fit_effort(&mut self) {
        let members = self.reasoning_members();
        let Some(Reasoning { effort: Some(asked), effort_name, .. }) = Reasoning::of(&members) else { return };
        match self.rules.effort(asked) {
            Some(effort) if effort == asked => {}
            Some(effort) => self.edit(effort_name, Some(effort)),
            None => self.drop_member(effort_name),
        }
    }

    fn treat_fields(&mut self) -> Result<(), String> {
        let rules = self.rules;
        for (name, treatment) in rules.fields() {
            let Some(text) = self.body.raw(name) else { continue };
            let is_removed = match treatment {
                FieldTreatment::Keep => false,
                FieldTreatment::DropWhileReasoning => self.reasons(),
                FieldTreatment::Drop | FieldTreatment::Refuse => true,
            };
            if !is_removed {
                continue;
            }

            if serde_json::from_slice::<Value>(text).is_ok_and(|value| has_no_effect(name, &value)) {
                self.body.remove(name);
            } else if treatment == FieldTreatment::Refuse {
                return Err(format!("the model does not take '{name}': remove it from the request"));
            } else {
                self.drop_member(name);
            }
        }
        Ok(())
    }

    fn fit_numbers(&mut self) {
        for name in BOUNDED_FIELDS {
            let bound = self.number(name).and_then(|number| self.rules.bounds(name).exceeded_by(number));
            match bound {
                // Providers refuse `500.0` where they expect an integer.
                Some(bound) if bound.fract() == 0.0 => self.body.set(name, bound as i64),
                Some(bound) => self.body.set(name, bound),
                None => {}
            }
        }
    }

    /// Removes one of the two, if possible one that has its default.
    fn keep_temperature_or_top_p(&mut self) {
        match (self.number("temperature"), self.number("top_p")) {
            (None, _) | (_, None) => {}
            (_, Some(1.0)) => self.edit("top_p", None),
            (Some(1.0), _) => self.edit("temperature", None),
            _ => self.drop_member("top_p"),
        }
    }

    /// Leaves it to the model whether it calls a tool.
    fn unforce_tools(&mut self) {
        let choice = self.body.object("tool_choice");
        let kind = choice.as_ref().map_or_else(|| self.body.text("tool_choice"), |choice| choice.text("type"));
        let names_function = choice.is_some_and(|choice| choice.has("function"));
        match (self.is_of_anthropic, kind.as_deref()) {
            (true, Some("any" | "tool")) => {
                self.edit("tool_choice.type", Some("auto"));
                self.edit("tool_choice.name", None);
            }
            (false, kind) if kind == Some("required") || names_function => self.edit("tool_choice", Some("auto")),
            _ => return,
        }
        self.dropped.add("tool_choice");
    }

    /// Whether the model reasons for this request.
    fn reasons(&self) -> bool {
        let members = self.reasoning_members();
        Reasoning::of(&members).map_or(self.rules.reasons_by_default(), |reasoning| !reasoning.is_off())
    }

    /// Returns the members that `Reasoning::of` reads, or null if the request has none of them.
    fn reasoning_members(&self) -> Value {
        if !["thinking", EFFORT_OF_OPENAI, "output_config"].iter().any(|name| self.body.has(name)) {
            return Value::Null;
        }
        let thinking = self.body.read::<Value>("thinking", "JSON").ok().flatten();
        let effort = self.body.object("output_config").and_then(|config| config.text("effort"));
        json!({"thinking": thinking, "reasoning_effort": self.body.text(EFFORT_OF_OPENAI), "output_config": {"effort": effort}})
    }

    fn number(&self, name: &str) -> Option<f64> {
        self.body.read(name, "a number").ok().flatten()
    }

    /// Removes a member, and names it to the client.
    fn drop_member(&mut self, path: &str) {
        self.edit(path, None);
        self.dropped.add(path);
    }

    /// Sets or removes a member. `path` is a name, or two names with a dot for a member of a member.
    fn edit(&mut self, path: &str, text: Option<&str>) {
        let change = |object: &mut JsonObject, name: &str| match text {
            Some(text) => object.set(name, text),
            None => _ = object.remove(name),
        };
        let Some((outer, name)) = path.split_once('.') else { return change(&mut self.body, path) };
        // A value that is no object stays, so that it is refused as such.
        let absent = || (!self.body.has(outer)).then(JsonObject::default);
        let Some(mut object) = self.body.object(outer).or_else(absent) else { return };
        change(&mut object, name);
        if object.members().next().is_some() {
            self.body.set_raw(outer, object.encode());
        } else {
            self.body.remove(outer);
        }
    }
}
