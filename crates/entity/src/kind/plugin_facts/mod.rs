//! `PluginFacts`: what the rest of the gateway needs to know about a plugin, so that no other code lists plugin names.
//!
//! Each bundled plugin has one literal beside its declaration. The facts are no fields of `PluginDeclaration`, because
//! other programs construct that struct. All functions take the `config` of a validated entity, with its defaults.

pub mod config_view;
pub mod counting;
pub mod forwarding;
pub mod labels;
pub mod protection;
pub mod reach;
pub mod stranger;
pub mod weakening;

use serde_json::Value;

use crate::kind::plugin_facts::config_view::ConfigView;
use crate::kind::plugin_facts::counting::{
    CountSharing, Counting, LocalCount, NOTIFY_ONLY, PluginLayer, SharedCounters,
};
use crate::kind::plugin_facts::forwarding::Forwarding;
use crate::kind::plugin_facts::protection::{Protection, ProtectionKind};
use crate::kind::plugin_facts::reach::Reach;
use crate::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use crate::kind::plugin_facts::weakening::Weakening;

/// The facts about a plugin. There is no default, so that a new plugin must state each of them.
#[derive(Debug)]
pub struct PluginFacts {
    pub category: PluginCategory,
    /// Words that a newcomer may search for, besides those of the name and the description. Lower case.
    pub keywords: &'static str,
    /// The fields of the config that a form shows first. Empty for a short config, whose form shows all fields.
    pub main_fields: &'static [&'static str],
    pub reach: Reach,
    pub secrets: SecretUse,
    /// Whether the plugin accepts the protocols of streams, as in Kong, but does not run for streams.
    pub skips_streams: bool,
    /// `None` unless the plugin can change the path that the service receives, or the headers that name the client.
    pub forwarding: Option<Forwarding>,
    /// `None` unless the purpose of the plugin is to refuse requests.
    pub protection: Option<Protection>,
    /// `None` unless the plugin counts for a limit.
    pub counting: Option<Counting>,
}

/// The purposes by which the console groups plugins, in the order in which it shows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PluginCategory {
    Custom,
    Authentication,
    Limits,
    Security,
    Messages,
    Ai,
    Monitoring,
    Logs,
    Functions,
}

/// What a plugin does with secrets in requests. A team's plugin may not pass on what an operator's plugin has added.
#[derive(Clone, Copy, Debug)]
pub enum SecretUse {
    /// The plugin adds no secret to a request, and passes no part of a request on.
    Contained,
    /// It adds no secret. With some configs, it shows a header to the client or in the name of a counter.
    PassesOnIf(fn(ConfigView<'_>) -> bool),
    /// It passes parts of requests on, and uses the secrets of its config only at the servers that the config names.
    PassesOn,
    /// It passes parts of requests on, and with some configs adds values of the config to them.
    AddsIf(fn(ConfigView<'_>) -> bool),
    /// It passes parts of requests on, and adds values of its config to them.
    Adds,
}

impl PluginFacts {
    /// The facts about a custom or unknown plugin, whose code may do anything.
    pub const UNKNOWN: Self = Self {
        category: PluginCategory::Custom,
        keywords: "",
        main_fields: &[],
        reach: Reach::Always("is not one of the bundled plugins"),
        secrets: SecretUse::Adds,
        skips_streams: false,
        forwarding: None,
        protection: Some(Protection {
            kind: ProtectionKind::Code,
            summary: |_| "custom code".to_owned(),
            loophole: |_| None,
            stranger: |_, _| StrangerFate::Undecided,
            rules: &[],
        }),
        counting: Some(Counting { sharing: CountSharing::ByCode, ..Counting::BY_NAMESPACE }),
    };

    /// Whether each list of the config holds Lua functions.
    pub fn has_functions(&self) -> bool {
        matches!(self.reach, Reach::Functions)
    }

    /// Whether an instance may add secrets of its config to requests.
    pub fn adds_secrets(&self, config: &Value) -> bool {
        match self.secrets {
            SecretUse::Contained | SecretUse::PassesOnIf(_) | SecretUse::PassesOn => false,
            SecretUse::AddsIf(adds) => adds(config.into()),
            SecretUse::Adds => true,
        }
    }

    /// Whether an instance may pass parts of a request to others than the service.
    pub fn passes_on_requests(&self, config: &Value) -> bool {
        match self.secrets {
            SecretUse::Contained => false,
            SecretUse::PassesOnIf(passes_on) => passes_on(config.into()),
            SecretUse::PassesOn | SecretUse::AddsIf(_) | SecretUse::Adds => true,
        }
    }

    pub fn protection_kind(&self) -> Option<ProtectionKind> {
        self.protection.map(|protection| protection.kind)
    }

    /// Whether the purpose of the plugin is to keep clients out: it is an authentication or a restriction.
    pub fn controls_access(&self) -> bool {
        matches!(self.protection_kind(), Some(ProtectionKind::Authentication | ProtectionKind::Restriction))
    }

    /// Returns what an instance enforces, such as `allow 10.0.0.0/8`. `None` for a plugin without a protection.
    pub fn summary(&self, config: &Value) -> Option<String> {
        self.protection.map(|protection| (protection.summary)(config.into()))
    }

    /// Returns the reason if any client can pass an instance of a plugin with a protection.
    pub fn loophole(&self, config: &Value) -> Option<&'static str> {
        (self.protection?.loophole)(config.into())
    }

    /// Returns what an instance does with the request of a stranger.
    pub fn fate_of(&self, stranger: &Stranger, config: &Value) -> StrangerFate {
        self.protection.map_or(StrangerFate::Passes, |protection| (protection.stranger)(config.into(), stranger))
    }

    /// Returns how the config `new` may admit a client that `old` refuses, or more requests than `old` admits.
    pub fn weakening(&self, old: &Value, new: &Value) -> Option<Weakening> {
        self.protection?.weakening(old.into(), new.into())
    }

    /// Returns the layer of an instance. Of the instances with one name in one layer, at most one runs for a request.
    pub fn layer(&self, config: &Value) -> PluginLayer {
        match self.counting {
            Some(counting) => (counting.layer)(config.into()),
            None => PluginLayer { is_shadow: config[NOTIFY_ONLY] == true, ..PluginLayer::default() },
        }
    }

    /// Returns the counters that an instance may share with others.
    pub fn shared_counters(&self, config: &Value) -> Vec<SharedCounters> {
        self.counting.map(|counting| (counting.counters)(config.into())).unwrap_or_default()
    }

    /// Returns the cause if each node counts alone for an instance, although the plugin can share its counts.
    pub fn local_count(&self, config: &Value) -> Option<LocalCount> {
        self.counting?.sharing.local_count(config.into())
    }
}
