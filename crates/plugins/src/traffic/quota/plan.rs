//! The config of `quota` in the form that requests need, and the counters of a consumer.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use foldhash::fast::FixedState;
use serde::Deserialize;
use serde_json::{Value, json};
use smallvec::SmallVec;
use tidegate_core::plugin::limit_headers::room::LimitLabel;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{Exchange, Scope};
use tidegate_counters::counter::consumption::thresholds::Threshold;
use tidegate_counters::counter::quota::{QuotaLimit, QuotaMode, QuotaUse};
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{AnyPeriod, Consistency, CounterName, Period, Window};
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::PluginLayer;
use tidegate_entity::syntax::path;
use tidegate_entity::{Doc, Entity};
use tidegate_plugin_kit::limiting::header_names;
use tidegate_plugin_kit::limiting::strict::{namespace_id, wait_of};
use tidegate_plugin_kit::limiting::subject::{Ipv6Prefix, LimitBy};
use tidegate_plugin_kit::limiting::units::UnitRules;
use uuid::Uuid;

use crate::traffic::quota::calendar::BillingCalendar;
use crate::traffic::quota::declaration::check_name;
use crate::traffic::quota::webhook::{NotifyConfig, WebhookReceiver};

/// The namespaces of the subjects of quotas and of their shadows, which run beside them. Stored counts and the ids of
/// messages depend on them.
pub(super) const QUOTAS: Uuid = Uuid::from_u128(0x3f0c_8a52_6d17_4be9_91a4_c7e2_05db_7361);
const SHADOWS: Uuid = Uuid::from_u128(0xb86e_14f3_a90d_4c25_8e77_52c9_d13a_0f4e);

/// The limits of one payer, in the order of the config.
pub(super) type PayerLimits = SmallVec<[QuotaLimit; 4]>;

#[derive(Deserialize)]
struct QuotaConfig {
    limits: Vec<LimitConfig>,
    time_zone: String,
    anchor: String,
    notify: Option<NotifyConfig>,
    usage_path: Option<String>,
    hide_client_headers: Option<bool>,
    strict_wait_ms: Option<u64>,
    #[serde(default)]
    ipv6_prefix: Ipv6Prefix,
}

#[derive(Deserialize, Hash)]
pub(super) struct LimitConfig {
    name: Option<String>,
    pub limit: u64,
    period: String,
    pub mode: String,
}

pub(super) struct QuotaPlan {
    pub id: Uuid,
    scope: Scope,
    pub namespace: Uuid,
    /// For requests without a consumer and a credential, which count by client IP.
    pub ipv6_prefix: Ipv6Prefix,
    pub limits: Box<[PlanLimit]>,
    /// In the order of `limits`.
    pub labels: Box<[LimitLabel]>,
    pub calendar: BillingCalendar,
    pub units: Option<Arc<UnitRules>>,
    /// The consumer group that the instance is scoped to.
    pub group: Option<Uuid>,
    /// The sorted names of the limits if the instance is stacked, and else empty.
    pub stack_key: String,
    /// Whether it is stacked or labelled, so that it runs after the plan of the customer.
    pub is_additional: bool,
    /// Whether it acts, and has a limit of a day or longer.
    pub has_statements: bool,
    /// A hash of the config of the limits.
    pub fingerprint: u64,
    /// A shadow has no receiver, no path and no headers.
    pub is_shadow: bool,
    pub receiver: Option<WebhookReceiver>,
    pub usage_path: Option<Box<[u8]>>,
    pub has_client_headers: bool,
    pub rights_wait: Duration,
}

pub(super) struct PlanLimit {
    pub name: Box<str>,
    /// Its period is in UTC, and its subject is the exclusive or of a payer and the subject of that payer's counter.
    pub template: QuotaLimit,
    pub is_shifted: bool,
    /// The percentages of `notify.at`, each with its units.
    pub thresholds: Box<[(u16, u64)]>,
}

impl QuotaPlan {
    pub(super) fn new(id: Uuid, scope: Scope, doc: &Doc) -> Result<Self, String> {
        let config = QuotaConfig::deserialize(doc).map_err(|error| error.to_string())?;
        let PluginLayer { is_shadow, stack_key } = layer(ConfigView(doc));
        let notify = config.notify.as_ref().filter(|_| !is_shadow);
        let mut plan = Self {
            id,
            scope,
            namespace: if is_shadow { SHADOWS } else { QUOTAS },
            ipv6_prefix: config.ipv6_prefix,
            limits: Box::default(),
            labels: Box::default(),
            calendar: BillingCalendar::new(&config.time_zone, config.anchor == "consumer")?,
            units: UnitRules::new(doc)?.map(Arc::new),
            group: None,
            is_additional: !stack_key.is_empty(),
            stack_key,
            has_statements: false,
            fingerprint: FixedState::default().hash_one(&config.limits),
            is_shadow,
            receiver: notify.map(WebhookReceiver::new),
            usage_path: config.usage_path.filter(|_| !is_shadow).map(|text| (*path::normalise(text.as_bytes())).into()),
            has_client_headers: config.hide_client_headers != Some(true) && !is_shadow,
            rights_wait: wait_of(config.strict_wait_ms),
        };
        let percents = notify.map_or(&[][..], |notify| &notify.at);
        plan.limits = config.limits.iter().map(|limit| plan.limit(limit, percents)).collect::<Result<_, _>>()?;
        plan.labels = plan.limits.iter().map(|limit| limit.label(plan.has_client_headers)).collect();
        plan.has_statements =
            !is_shadow && plan.limits.iter().any(|it| LimitPeriod::has_statements(it.template.period));
        Ok(plan)
    }

    fn limit(&self, config: &LimitConfig, percents: &[u16]) -> Result<PlanLimit, String> {
        let name = config.name();
        check_name(name)?;
        let period = config.period().ok_or_else(|| format!("{} is not a period", config.period))?;
        let mode = match config.mode.as_str() {
            "soft" => QuotaMode::Soft,
            "strict" if !self.is_shadow => QuotaMode::Strict,
            _ => QuotaMode::Hard,
        };
        let limit = config.limit;
        let (subject, family) = counters_of(self.namespace, name);
        Ok(PlanLimit {
            name: name.into(),
            template: QuotaLimit { subject, family, period, limit, mode },
            is_shifted: self.calendar.shifts(period),
            thresholds: percents.iter().map(|percent| (*percent, Threshold::units(limit, *percent))).collect(),
        })
    }

    pub(super) fn set_label(&mut self, label: &str) {
        for limit in &mut self.limits {
            limit.name = format!("{label}.{}", limit.name).into();
            (limit.template.subject, limit.template.family) = counters_of(self.namespace, &limit.name);
        }
        self.labels = self.limits.iter().map(|limit| limit.label(self.has_client_headers)).collect();
        self.fingerprint = FixedState::default().hash_one((self.fingerprint, label));
        self.is_additional = true;
    }

    pub(super) fn declared(&self) -> DeclaredLimits {
        let declare = |PlanLimit { template, is_shifted, .. }: &PlanLimit| {
            // Any shift stands for all.
            let period = if *is_shifted { template.period.in_zone(0, |_| 1_800) } else { template.period };
            (template.consistency(), (template.family, QuotaLimit { period, ..*template }.any()))
        };
        let limits = || self.limits.iter().map(declare);
        let mut declared = DeclaredLimits::of(Consistency::Cluster, limits().map(|(_, limit)| limit));
        declared.strict = limits().filter(|(it, _)| *it == Consistency::Strict).map(|(_, limit)| limit).collect();
        declared.is_metered = self.has_statements;
        declared
    }

    /// Returns the name under which the Admin API shows the counter of the limit at this position.
    pub(super) fn name(&self, exchange: &Exchange<'_>, at: usize) -> CounterName {
        let (limit_by, payer) = LimitBy::Consumer.display_name_with(exchange, self.ipv6_prefix);
        let identifier = format!("{payer} ({})", self.limits[at].name);
        CounterName { limit_by, identifier, route: self.scope.route, service: self.scope.service }
    }

    #[cold]
    pub(super) fn name_counters(&self, exchange: &Exchange<'_>, limits: &[QuotaLimit], uses: &[QuotaUse]) {
        for (at, limit) in limits.iter().enumerate().filter(|(at, _)| uses[*at].needs_name) {
            exchange.counters.set_name(limit.subject, &[limit.any()], || self.name(exchange, at));
        }
    }
}

impl LimitConfig {
    /// Returns the limits of a config.
    pub(super) fn all(config: ConfigView<'_>) -> Vec<Self> {
        Vec::deserialize(config.value("limits")).unwrap_or_default()
    }

    /// Returns the name that selects the counters of the limit.
    pub(super) fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.period)
    }

    pub(super) fn period(&self) -> Option<AnyPeriod> {
        calendar_period(&self.period).map(AnyPeriod::from).or((self.period == "week").then_some(AnyPeriod::WEEK))
    }
}

impl PlanLimit {
    fn label(&self, is_shown: bool) -> LimitLabel {
        let names = match calendar_period(&self.name.to_ascii_lowercase()) {
            Some(period) => Some(header_names::of_period(period)),
            None => header_names::spelled_limit_and_remaining("X-RateLimit", &self.name),
        };
        let QuotaLimit { period, limit, .. } = self.template;
        LimitLabel::of_requests(names, limit as f64, period.length_s(), "quota-", is_shown)
    }

    /// Returns what customers and receivers of messages learn about a limit.
    pub(super) fn describe(&self, (limit, used): (&QuotaLimit, u64), now_s: u64) -> Value {
        let window = Window::at(limit.period, now_s);
        let mode = match limit.mode {
            QuotaMode::Hard => "hard",
            QuotaMode::Strict => "strict",
            QuotaMode::Soft => "soft",
        };
        json!({
            "name": self.name, "period": limit.period.to_string(), "mode": mode, "limit": limit.limit, "used": used,
            "window_start": window.start_s(), "window_end": window.end_s(),
        })
    }
}

/// Returns the layer of an instance. Stacked instances replace each other only if their limits have the same names.
pub(super) fn layer(config: ConfigView<'_>) -> PluginLayer {
    let stacked = if config.is_on("stack") { LimitConfig::all(config) } else { Vec::new() };
    let mut names = Vec::from_iter(stacked.iter().map(LimitConfig::name));
    names.sort_unstable();
    PluginLayer { stack_key: names.join(" "), ..PluginLayer::unstacked(config) }
}

/// Returns the subject for `PlanLimit::template`, and the family, of the limits with a name.
fn counters_of(namespace: Uuid, name: &str) -> (u64, CounterFamily) {
    let of_name = namespace_id(Some(name), Uuid::nil());
    (of_name.as_u64_pair().0, CounterFamily::of(namespace, of_name))
}

fn calendar_period(name: &str) -> Option<Period> {
    Period::ALL.into_iter().find(|period| period.name() == name)
}

pub(super) fn describe_consumer(consumer: &Entity) -> Value {
    let doc = consumer.doc();
    json!({"id": consumer.id(), "username": doc.get("username"), "custom_id": doc.get("custom_id")})
}
