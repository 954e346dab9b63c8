//! Why the result of a write is refused. The texts have the name of a foreign plugin, and nothing else outside the scope.

use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_plugins::installed;

pub(super) enum Harm {
    TakesRequests,
    /// In the router flavor `traditional`, requests may move between two other routes.
    Reorders,
    /// In the router flavor `traditional`, a prefix and a regex near the write have the same text, but other matches.
    AmbiguousPath,
    DisablesRoute,
    /// This and the next three have the name of the foreign plugin.
    Bypasses(String),
    /// A tag of the team's route would state that its requests evade the plugin on purpose.
    Excuses(String),
    Replaces(String),
    DivertsSecrets(String),
    /// The team's plugin would replace a foreign one with this name, and may admit more because of this field.
    Weakens {
        name: String,
        field: String,
    },
    /// The team's limits with this name would admit more together than the foreign one that they replace.
    AddsUp(String),
    /// The team's plugin with this name may replace a foreign one, but only with this tag.
    LacksTag {
        name: String,
        tag: &'static str,
    },
    /// Has the name of the team's plugin.
    DisclosesSecrets(String),
    /// The labels of the team's entity would change where the foreign plugin with this name runs.
    TurnsCondition(String),
    /// The team's plugin may edit what the condition of a foreign one reads.
    FeedsCondition {
        own: String,
        foreign: String,
    },
    /// The team's plugin with this name would replace a foreign one, and may skip more requests.
    SkipsMore(String),
    /// The team's plugin may undo what a foreign instance of the same plugin does under another label.
    Overrides {
        own: String,
        foreign: String,
    },
    LeavesAllPlans,
    /// Has the name of the team's group, and that of its foreign plugin.
    KeepsPlan {
        group: String,
        plugin: String,
    },
    SharesQuota(String),
    SharesNamespace,
    SharesAttachment,
    TooLarge,
    /// A harm by the team's route with this name or id.
    ByRoute {
        route: String,
        harm: Box<Harm>,
        is_undecided: bool,
    },
}

impl Harm {
    pub(super) fn explain(&self) -> String {
        match self {
            Self::TakesRequests => "it would take requests from a route outside the scope: choose narrower hosts or \
                paths, or ask an operator to give the other route the higher priority, such as by the same host"
                .to_owned(),
            Self::Reorders => {
                "with router_flavor = traditional, it could change which of two routes outside the scope \
                gets a request, because it shares a host, path, method or header with them: use a plain path of your \
                own without other conditions, or ask an operator"
                    .to_owned()
            }
            Self::AmbiguousPath => {
                "with router_flavor = traditional, a plain path and a regex with the same text take \
                each other's requests, and the write is near such a pair: write one of them differently, or ask an \
                operator"
                    .to_owned()
            }
            Self::DisablesRoute => {
                "it would turn a route outside the scope on or off with its service: ask an operator".to_owned()
            }
            Self::Bypasses(name) => format!(
                "requests would no longer meet a plugin {name} outside the scope: keep them where it applies, or ask an \
                 operator to make the change"
            ),
            Self::Excuses(name) => format!(
                "requests of its route would evade a plugin {name} outside the scope, and only an operator can state that \
                 this is intended: leave out the tags intent and mirrors, or ask an operator"
            ),
            Self::Replaces(name) => format!(
                "its plugin {name} would run in place of one outside the scope: leave it out, or ask an operator to \
                 create it with the tags of the scope"
            ),
            Self::Weakens { name, field } => format!(
                "its plugin {name} would run in place of one outside the scope, and may admit more because of \
                 config.{field}: make it at least as strict, {}or ask an operator to create it with the tags of the scope",
                label_advice(name)
            ),
            Self::AddsUp(name) => format!(
                "its plugins {name} would run in place of one outside the scope, and admit more together than that \
                 one, because each counts alone: lower their limits, {}or ask an operator",
                label_advice(name)
            ),
            Self::LacksTag { name, tag } => {
                format!("its plugin {name} would run in place of one outside the scope: give it the tag {tag}")
            }
            Self::DivertsSecrets(name) => format!(
                "an operator's plugin {name} may add secrets to the requests, which would reach another address or \
                 host: ask an operator to make the change"
            ),
            Self::DisclosesSecrets(name) => format!(
                "its plugin {name} could pass on secrets that an operator's plugin adds to the same requests: leave it \
                 out, or ask an operator to make the change"
            ),
            Self::TurnsCondition(name) => format!(
                "a name, tag or group would change for which requests the condition of a plugin {name} outside the \
                 scope holds: choose another, or ask an operator to make the change"
            ),
            Self::FeedsCondition { own, foreign } => format!(
                "its plugin {own} could edit what the condition of a plugin {foreign} outside the scope reads: leave \
                 it out, or ask an operator to make the change"
            ),
            Self::SkipsMore(name) => format!(
                "its plugin {name} would run in place of one outside the scope, and requests that its condition skips \
                 would meet neither: leave the condition out, {}or ask an operator",
                label_advice(name)
            ),
            Self::Overrides { own, foreign } => format!(
                "its plugin {own} could override a plugin {foreign} outside the scope, because both run for the same \
                 requests: leave it out, or ask an operator to create it with the tags of the scope"
            ),
            Self::LeavesAllPlans => "the consumer would no longer meet a plugin quota outside the scope: first add it \
                to another group with an operator's quota for the same requests, or ask an operator"
                .to_owned(),
            Self::KeepsPlan { group, plugin } => format!(
                "the consumer would keep the quota of the group '{group}', which it cannot leave because the new group \
                 does not take over a plugin {plugin} outside the scope: ask an operator to change the plan"
            ),
            Self::SharesQuota(name) => format!(
                "its limit '{name}' would share the counters of a quota outside the scope: give the limit a name of \
                 its own in config.limits"
            ),
            Self::SharesNamespace => {
                "it would share the counters of a plugin outside the scope: choose another namespace".to_owned()
            }
            Self::SharesAttachment => "it would share the counters of a plugin outside the scope on the same route or \
                service: set limit_by to consumer, or use rate-limiting-advanced"
                .to_owned(),
            Self::TooLarge => {
                "it concerns too many routes and plugins to be checked: split it, or ask an operator".to_owned()
            }
            Self::ByRoute { route, harm, is_undecided: false } => format!("at the route '{route}', {}", harm.explain()),
            Self::ByRoute { route, harm, is_undecided: true } => format!(
                "a regex is compared only by its possible beginnings, and an expression or a route for streams \
                 not at all, so at the route '{route}' the check must assume that {}",
                harm.explain()
            ),
        }
    }
}

/// Returns a further way out for a list of them, if the plugin can have labels.
fn label_advice(name: &str) -> String {
    let labelled = format!("{}.team", PluginName::split(name).plugin);
    if installed::bundled_definition(&labelled).is_none() {
        return String::new();
    }
    format!("give it another label so that both apply, as in {labelled}, ")
}
