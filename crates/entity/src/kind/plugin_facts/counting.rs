//! How a plugin counts for its limits. Instances are built with the same functions.

use tidegate_counters::counter::Consistency;

use crate::kind::plugin_facts::config_view::ConfigView;

/// The field of a config that makes a validator report invalid requests instead of refusing them.
pub const NOTIFY_ONLY: &str = "notify_only_request_validation_failure";

#[derive(Clone, Copy, Debug)]
pub struct Counting {
    pub sharing: CountSharing,
    /// Returns the counters that an instance may share with others; none if its id selects them.
    pub counters: fn(ConfigView<'_>) -> Vec<SharedCounters>,
    pub layer: fn(ConfigView<'_>) -> PluginLayer,
}

/// What decides whether the nodes of a cluster share the counts of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountSharing {
    Always,
    /// The fields `policy` and `guarantee`.
    ByPolicy,
    /// The fields `strategy`, `sync_rate` and `guarantee`.
    ByStrategy,
    /// The code of a custom plugin, so no config shows it.
    ByCode,
}

/// Why each node counts alone for an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalCount {
    /// The field of the config that causes it.
    pub field: &'static str,
    /// How to share the count, such as `set policy to cluster`.
    pub remedy: &'static str,
}

/// What selects counters that several instances can share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SharedCounters {
    /// The name of a limit of a quota.
    Quota {
        name: String,
        is_shadow: bool,
    },
    Namespace(CounterNamespace),
    /// Counters that the plugin's name, route and service identify. Instances that differ only in their consumer share them.
    Attachment,
}

/// The field `namespace`. A shadow runs beside a real limit, and must not count the same request in its counters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CounterNamespace {
    pub name: String,
    pub is_shadow: bool,
}

/// `Plugin::is_shadow` and `Plugin::stack_key` of an instance. Instances in different layers run beside each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PluginLayer {
    pub is_shadow: bool,
    pub stack_key: String,
}

impl Counting {
    /// Each instance has counters of its own.
    pub const BY_INSTANCE: Self =
        Self { sharing: CountSharing::ByPolicy, counters: |_| Vec::new(), layer: |_| PluginLayer::default() };

    /// The instances with the same route and service share their counters, unless `limit_by` tells consumers apart.
    pub const BY_ATTACHMENT: Self = Self {
        counters: |config| match config.text("limit_by") {
            Some("consumer" | "credential") => Vec::new(),
            _ => vec![SharedCounters::Attachment],
        },
        ..Self::BY_INSTANCE
    };

    /// The instances with the same `namespace` share their counters.
    pub const BY_NAMESPACE: Self = Self {
        sharing: CountSharing::ByStrategy,
        counters: |config| Vec::from_iter(CounterNamespace::of(config).map(SharedCounters::Namespace)),
        ..Self::BY_INSTANCE
    };
}

impl CountSharing {
    /// Returns the field whose values `cluster` and `redis` ask for shared counts.
    pub fn field(self) -> Option<&'static str> {
        match self {
            Self::ByPolicy => Some("policy"),
            Self::ByStrategy => Some("strategy"),
            Self::Always | Self::ByCode => None,
        }
    }

    /// Returns which counts decide about the requests of an instance.
    pub fn consistency(self, config: ConfigView<'_>) -> Consistency {
        let asks_for_sharing = matches!(self.field().and_then(|field| config.text(field)), Some("cluster" | "redis"));
        match self {
            Self::Always => Consistency::Cluster,
            _ if !asks_for_sharing => Consistency::Local,
            _ if config["guarantee"] == "strict" => Consistency::Strict,
            Self::ByStrategy if never_syncs(config) => Consistency::Local,
            Self::ByPolicy | Self::ByStrategy | Self::ByCode => Consistency::Cluster,
        }
    }

    /// Returns the cause if each node counts alone, although the config could ask for shared counts.
    pub fn local_count(self, config: ConfigView<'_>) -> Option<LocalCount> {
        let field = self.field().filter(|_| self.consistency(config) == Consistency::Local)?;
        Some(match self {
            Self::ByPolicy => LocalCount { field, remedy: "set policy to cluster" },
            _ if !never_syncs(config) => LocalCount { field, remedy: "set strategy to cluster" },
            _ if config[field] == "local" => LocalCount { field, remedy: "set strategy to cluster and sync_rate to 0" },
            _ => LocalCount { field: "sync_rate", remedy: "set sync_rate to 0" },
        })
    }
}

impl CounterNamespace {
    pub fn of(config: ConfigView<'_>) -> Option<Self> {
        let name = config["namespace"].as_str()?.to_owned();
        Some(Self { name, is_shadow: PluginLayer::unstacked(config).is_shadow })
    }
}

impl PluginLayer {
    /// Returns the layer of an instance of a plugin with the field `shadow`.
    pub fn unstacked(config: ConfigView<'_>) -> Self {
        Self { is_shadow: config["shadow"] == true, stack_key: String::new() }
    }
}

fn never_syncs(config: ConfigView<'_>) -> bool {
    config["sync_rate"].as_f64() == Some(-1.0)
}
