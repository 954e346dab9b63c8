//! Decides a request with the calls that the plugins make, and with their `Retry-After`.
//!
//! The simulator builds without plugins and has no async runtime, so this file repeats their few steps around the
//! counters: `WindowLimits::decide` and `StrictCounters::wait`, and `admission::decide` of the plugin `quota`.

use std::sync::Arc;
use std::time::Duration;

use tidegate_counters::in_flight::{HeldSlot, SlotLimit};
use tidegate_limits::counter::attempt::{CountHold, HitAttempt, ReportWait, Ruling};
use tidegate_limits::counter::budget::{Budget, BudgetClaim, Reservation};
use tidegate_limits::counter::decision::SlotWait;
use tidegate_limits::counter::quota::{
    QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait,
};
use tidegate_limits::counter::strict::{ConfiguredLimit, CounterFamily, PermitWait, ReservationWait, StrictSubject};
use tidegate_limits::counter::{AnyLimit, AnyPeriod, Charge, Consistency, Counters, Limit, LimitHit, Window};
use uuid::Uuid;

const FAMILY: CounterFamily = CounterFamily(1);
/// The default of `strict_wait_ms`.
const PERMIT_WAIT_MS: u64 = 1_000;
/// Further time in ms for which a request that has its permits waits for the disk.
const RECORD_WAIT_MS: u64 = 1_000;
/// Time in ms between two tries of a request that waits for a budget, and between two looks at one that waits for a slot.
const PAUSE_MS: u64 = 25;

/// One limit of one plugin. Sliding windows have the penalty, which is the default.
#[derive(Clone, Copy, Debug)]
pub struct LimitRule {
    pub plugin: LimitPlugin,
    pub period: AnyPeriod,
    pub limit: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitPlugin {
    /// A rate limit that each node counts alone.
    Local,
    Shared,
    Strict,
    /// A shared rate limit before a plugin that takes this time, and may still refuse the request.
    Held {
        check_ms: u64,
    },
    /// A quota whose price is open until the service responds.
    Quota {
        mode: QuotaMode,
        service_ms: u64,
    },
    /// A shared budget, of which each request reserves one unit until the service responds.
    Budget {
        service_ms: u64,
    },
    /// A shared concurrency limit. The period only groups the results.
    Slots {
        service_ms: u64,
    },
}

/// One try of a request at a node.
pub struct PluginCall<'a> {
    pub rule: LimitRule,
    pub counters: &'a Arc<Counters>,
    pub subject: u64,
    pub unix_ms: u64,
    /// Time since the first try.
    pub waited_ms: u64,
}

pub enum PluginStep {
    /// With the unit of the request, if that is not counted yet.
    Admit(Option<OpenUnit>),
    Refuse {
        retry_after_s: u64,
    },
    /// The next try is due after this time, or when the wait has changed.
    Wait(u64, PluginWait),
}

pub enum PluginWait {
    Reports(Box<ReportWait>),
    Permit(Box<PermitWait>),
    Quota(Box<QuotaWait>),
    Budget { _wait: ReservationWait },
    Slot(Box<SlotWait>),
}

pub enum OpenUnit {
    Count(Box<CountHold>),
    Quota(Box<QuotaHold>),
    Budget(Reservation),
    Slot(HeldSlot),
}

impl LimitRule {
    pub fn window_ms(&self) -> u64 {
        self.period.length_s() * 1_000
    }

    /// Returns the time in ms from the admission of a request to its response.
    pub fn response_ms(&self) -> u64 {
        match self.plugin {
            LimitPlugin::Local | LimitPlugin::Shared | LimitPlugin::Strict => 0,
            LimitPlugin::Held { check_ms } => check_ms,
            LimitPlugin::Quota { service_ms, .. }
            | LimitPlugin::Budget { service_ms }
            | LimitPlugin::Slots { service_ms } => service_ms,
        }
    }

    /// Returns the limit as the escrow gets it from the configuration; `None` unless it is strict.
    pub fn strict_limit(&self) -> Option<ConfiguredLimit> {
        let limit = ConfiguredLimit { plugin: Uuid::nil(), family: FAMILY, period: self.period, limit: self.limit };
        (self.consistency() == Consistency::Strict).then_some(limit)
    }

    fn consistency(&self) -> Consistency {
        match self.plugin {
            LimitPlugin::Local => Consistency::Local,
            LimitPlugin::Strict | LimitPlugin::Quota { mode: QuotaMode::Strict, .. } => Consistency::Strict,
            LimitPlugin::Shared
            | LimitPlugin::Held { .. }
            | LimitPlugin::Quota { .. }
            | LimitPlugin::Budget { .. }
            | LimitPlugin::Slots { .. } => Consistency::Cluster,
        }
    }
}

impl PluginCall<'_> {
    /// `wait` is the result of the previous try.
    pub fn decide(&self, wait: Option<PluginWait>) -> PluginStep {
        let is_retry = wait.is_some();
        match wait {
            Some(PluginWait::Reports(wait)) => return self.conclude_attempt(wait.retry(self.unix_ms)),
            Some(PluginWait::Slot(wait)) => return conclude_slot(wait.retry(Duration::from_millis(self.waited_ms))),
            wait => drop(wait),
        }

        match self.rule.plugin {
            LimitPlugin::Local | LimitPlugin::Shared | LimitPlugin::Held { .. } => {
                self.conclude_attempt(self.counters.try_hit(&self.hit(), &self.limits(), self.unix_ms))
            }
            LimitPlugin::Strict => self.take_permit(),
            LimitPlugin::Quota { mode, .. } => self.take_quota(mode, is_retry),
            LimitPlugin::Budget { .. } => self.reserve(),
            LimitPlugin::Slots { .. } => {
                let limit = SlotLimit { places: self.rule.limit as u32, queue_len: 0, is_shared: true };
                conclude_slot(self.counters.decide_slot(self.subject, limit, Duration::ZERO))
            }
        }
    }

    fn reserve(&self) -> PluginStep {
        let [limit] = self.limits();
        let budget = Budget { subject: self.subject, family: FAMILY, consistency: Consistency::Cluster, limit };
        let has_time = |wait: &ReservationWait| Duration::from_millis(self.waited_ms) < wait.time_limit(Duration::ZERO);
        match self.counters.reserve(&[BudgetClaim { budget, amount: 1, needed: 1 }], self.unix_ms) {
            Ok(reservation) => PluginStep::Admit(Some(OpenUnit::Budget(reservation))),
            Err(shortage) => match shortage.wait.filter(has_time) {
                Some(wait) => PluginStep::Wait(PAUSE_MS, PluginWait::Budget { _wait: wait }),
                None => PluginStep::Refuse { retry_after_s: 1 },
            },
        }
    }

    fn take_permit(&self) -> PluginStep {
        let strict = self.counters.strict();
        let subject = StrictSubject { hash: self.subject, family: FAMILY };
        let limits = self.limits();
        let awaits_permits = self.waited_ms < PERMIT_WAIT_MS;
        let end_ms = if awaits_permits { PERMIT_WAIT_MS } else { PERMIT_WAIT_MS + RECORD_WAIT_MS };
        let attempt = match self.waited_ms < end_ms {
            true => strict.try_hit(subject, &limits, (awaits_permits, false), self.unix_ms),
            false => Ok(strict.hit(subject, &limits, self.unix_ms)),
        };

        match attempt {
            Ok(verdict) => self.conclude(self.counters.hold_rights(&self.hit(), &limits, verdict)),
            Err(wait) => PluginStep::Wait(end_ms - self.waited_ms, PluginWait::Permit(wait)),
        }
    }

    fn take_quota(&self, mode: QuotaMode, is_retry: bool) -> PluginStep {
        let LimitRule { period, limit, .. } = self.rule;
        let request = QuotaRequest {
            payer: self.subject,
            limits: &[QuotaLimit { subject: self.subject ^ 1, family: FAMILY, period, limit, mode }],
            units: 1,
            is_held: true,
            is_shadow: false,
            waited: is_retry.then(|| Duration::from_millis(self.waited_ms)),
            rights_wait: Duration::from_millis(PERMIT_WAIT_MS),
        };

        match self.counters.take_quota(&request, &mut [QuotaUse::default()], self.unix_ms) {
            QuotaOutcome::Admitted(hold) => PluginStep::Admit(hold.map(OpenUnit::Quota)),
            QuotaOutcome::Refused { is_provisional: true } => PluginStep::Refuse { retry_after_s: 1 },
            QuotaOutcome::Refused { is_provisional: false } => {
                PluginStep::Refuse { retry_after_s: self.window_left_s(self.unix_ms) }
            }
            QuotaOutcome::Waits(wait) => PluginStep::Wait(wait.pause.as_millis() as u64, PluginWait::Quota(wait)),
        }
    }

    fn conclude_attempt(&self, attempt: HitAttempt) -> PluginStep {
        match attempt {
            Ok(ruling) => self.conclude(ruling),
            Err(wait) => PluginStep::Wait(wait.pause_ms, PluginWait::Reports(wait)),
        }
    }

    fn conclude(&self, ruling: Ruling) -> PluginStep {
        match ruling.verdict.admitted {
            true => PluginStep::Admit(ruling.hold.map(OpenUnit::Count)),
            false => PluginStep::Refuse { retry_after_s: self.retry_after_s(&ruling) },
        }
    }

    /// Returns the header of `rate-limiting` and `rate-limiting-advanced`.
    fn retry_after_s(&self, ruling: &Ruling) -> u64 {
        let LimitRule { period, limit, .. } = self.rule;
        if ruling.is_provisional {
            return 1;
        }
        if !period.is_sliding() {
            return self.window_left_s(ruling.verdict.at_ms);
        }
        let counts = self.counters.window_counts(self.subject, self.rule.consistency(), period, self.unix_ms);
        let turn_ms = self.counters.turn_wait_ms(self.subject, &Limit { period, limit: limit as f64 }, self.unix_ms);
        counts.wait_ms(limit).max(turn_ms).div_ceil(1_000).max(1)
    }

    fn window_left_s(&self, at_ms: u64) -> u64 {
        let now_s = at_ms / 1_000;
        Window::at(self.rule.period, now_s).end_s() - now_s
    }

    fn hit(&self) -> LimitHit {
        LimitHit {
            subject: self.subject,
            consistency: self.rule.consistency(),
            charge: Charge { has_penalty: self.rule.period.is_sliding(), ..Charge::ONE },
            is_held: matches!(self.rule.plugin, LimitPlugin::Held { .. }),
        }
    }

    fn limits(&self) -> [AnyLimit; 1] {
        [Limit { period: self.rule.period, limit: self.rule.limit as f64 }]
    }
}

impl PluginWait {
    /// Whether another try may have another result; `None` if the request only sleeps.
    pub fn has_changed(&self) -> Option<bool> {
        match self {
            Self::Reports(_) | Self::Budget { .. } | Self::Slot(_) => None,
            Self::Permit(wait) => Some(wait.has_changed()),
            Self::Quota(wait) => wait.rights.as_ref().map(|rights| rights.has_changed()),
        }
    }
}

impl OpenUnit {
    /// Counts the unit.
    pub fn settle(self, unix_ms: u64) {
        match self {
            Self::Count(hold) => hold.settle(unix_ms),
            Self::Quota(mut hold) => hold.settle_as_admitted(1, unix_ms),
            Self::Budget(reservation) => reservation.settle(|_| 1, unix_ms),
            Self::Slot(slot) => drop(slot),
        }
    }
}

fn conclude_slot(attempt: Result<Option<(HeldSlot, u32)>, Box<SlotWait>>) -> PluginStep {
    match attempt {
        Ok(Some((slot, _))) => PluginStep::Admit(Some(OpenUnit::Slot(slot))),
        Ok(None) => PluginStep::Refuse { retry_after_s: 1 },
        Err(wait) => PluginStep::Wait(PAUSE_MS, PluginWait::Slot(wait)),
    }
}
