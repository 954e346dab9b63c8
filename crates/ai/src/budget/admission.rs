//! Reserves the budgets of a call, and settles them.
//!
//! A strict budget reserves the bound of the prompt and the limit of the answer, which is lowered to what the budget has
//! left. Other budgets reserve the estimate of the prompt and the mean of the latest answers.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::limit_headers::room::LimitRoom;
use tidegate_core::plugin::limit_reports::report;
use tidegate_core::traffic::models::TokenCounts;
use tidegate_counters::counter::Consistency;
use tidegate_counters::counter::budget::{Budget, BudgetBalance, BudgetClaim, BudgetShortage, Reservation};
use tidegate_counters::counter::decision::{BudgetAnswer, SuccessorWait};
use tidegate_counters::counter::strict::ReservationWait;
use tokio::time::Instant;

use crate::budget::policy::{CallNames, Measure};
use crate::budget::refusal::{Exceeded, refusal};
use crate::budget::rules::{AppliedLimit, BudgetRules};
use crate::client::billing;
use crate::client::error::Refusal;
use crate::client::prompt::PromptSize;
use crate::client::request::{Api, ModelRequest};
use crate::model::options::Prices;

/// The limit of an answer is not lowered below this many tokens. OpenAI's responses accept no fewer.
const MAX_TOKENS_MIN: u64 = 16;
/// Tokens that are expected in an answer before the first has ended.
const FIRST_OUTPUT: u64 = 256;
/// Number of answers over which the mean is taken, roughly.
const MEAN_ANSWERS: u64 = 8;

const NOT_COUNTABLE: &str = "a budget applies, and the usage of this request cannot be counted: send plain JSON without \
                             repeated names, and ask for an answer at once, not in the background or in a batch";

/// In `Exchange::extensions`: the budgets that apply to the calls of an exchange.
#[derive(Clone)]
pub(crate) struct ExchangeBudgets {
    /// Of each instance, in their order. A call reserves the budgets of all of them, or none.
    instances: Arc<SmallVec<[Arc<BudgetRules>; 1]>>,
    /// A Unix time in ms, and the same moment on the monotonic clock. Later phases have the time of the request's start.
    clock: (u64, Instant),
}

/// What budgets have to know of a call.
pub(crate) struct PlannedCall<'a> {
    pub request: &'a ModelRequest,
    pub names: CallNames<'a>,
    /// Other models that the call may run, if a policy lists models.
    pub further: &'a [String],
    pub prompt: PromptSize,
    pub prices: Prices,
    pub is_translated: bool,
}

pub(crate) enum BudgetAdmission {
    /// No limit applies.
    Unlimited,
    Held(BudgetHold),
    /// Rights or their record may come, and the call waits for so long.
    Wait(ReservationWait, Duration),
    /// The successor of this process reserves the budgets, with so many tokens for each answer.
    Ask(SuccessorWait<BudgetAnswer>, u64),
}

/// The state of a call that has waited.
#[derive(Default)]
pub(crate) struct EarlierTries {
    /// When the budgets were first asked; the wait for permits counts from then.
    began: Option<Instant>,
    /// The result of `BudgetAdmission::Ask`, with its number of tokens.
    pub answer: Option<(BudgetAnswer, u64)>,
}

/// The reservations of a call.
pub(crate) struct BudgetHold {
    budgets: ExchangeBudgets,
    reservation: Reservation,
    /// In the order of the claims.
    measures: SmallVec<[Measure; 2]>,
    /// The least that a call counts if its output cannot be measured.
    pub unmeasured: TokenCounts,
    /// The limit of each answer that the request must have; `None` unless the budgets are strict.
    pub max_tokens: Option<u64>,
}

/// The claims of a call, depending on the tokens of each answer.
struct Claims<'a> {
    call: &'a PlannedCall<'a>,
    applied: &'a [AppliedLimit<'a>],
    /// Whether any of the budgets is strict.
    is_strict: bool,
    /// The prices by which the call is reserved.
    prices: Prices,
}

impl ExchangeBudgets {
    /// Adds the budgets of an instance to those of an exchange, unless it has them.
    pub(crate) fn add(exchange: &mut Exchange<'_>, rules: &Arc<BudgetRules>) {
        let Some(budgets) = exchange.extensions.find_mut::<Self>() else {
            let instances = Arc::new(SmallVec::from_buf([Arc::clone(rules)]));
            return exchange.extensions.insert(Self { instances, clock: (exchange.now_ms, Instant::now()) });
        };
        if budgets.instances.iter().all(|other| other.id != rules.id) {
            Arc::make_mut(&mut budgets.instances).push(Arc::clone(rules));
        }
    }

    /// Whether a policy lists models.
    pub(crate) fn lists_models(&self) -> bool {
        self.instances.iter().any(|rules| rules.lists_models())
    }

    fn now_ms(&self) -> u64 {
        self.clock.0 + self.clock.1.elapsed().as_millis() as u64
    }

    /// Returns the seconds until no budget of a call with these names is used up; 0 if none is.
    pub(crate) fn wait_s(&self, exchange: &Exchange<'_>, names: CallNames<'_>) -> u64 {
        let counters = exchange.counters;
        let now_ms = self.now_ms();
        let applied = self.instances.iter().flat_map(|rules| rules.applied(exchange, names));
        let used_up = applied.filter(|it| counters.balance(&it.budget, now_ms).left == 0);
        used_up.map(|it| counters.refill_ms(&it.budget, 1, now_ms).div_ceil(1_000)).max().unwrap_or(0)
    }

    /// Reserves the budgets of a call, and reports their balances for the response headers.
    pub(crate) fn admit(
        &self,
        exchange: &mut Exchange<'_>,
        call: &PlannedCall<'_>,
        tries: &mut EarlierTries,
    ) -> Result<BudgetAdmission, Refusal> {
        let waited = tries.began.get_or_insert_with(Instant::now).elapsed();
        let counters = exchange.counters;
        let now_ms = self.now_ms();
        if call.request.api == Api::Free {
            return Ok(BudgetAdmission::Unlimited);
        }
        let applied = self.applied(exchange, call)?;
        // One instance decides how long the answer may be, and how long the call waits: a strict one, if there is one.
        let leading = applied.iter().find(|it| is_strict(&it.budget)).or(applied.first());
        let Some(&AppliedLimit { rules, .. }) = leading else { return Ok(BudgetAdmission::Unlimited) };
        let claims = Claims::new(call, &applied);
        claims.check_countable().map_err(|refusal| Refusal { budget: Some(rules.id), ..refusal })?;
        let thinking = claims.is_strict.then(|| billing::thinking_budget(&call.request.body)).flatten().unwrap_or(0);
        let wanted = wanted_output(rules, call.request, claims.is_strict, thinking);
        let least = wanted.min(thinking + MAX_TOKENS_MIN);
        counters.note_needs(&claims.with(least), now_ms);
        let reserve = |output| match counters.decide_budgets(&claims.with(output), rules.strict_wait, now_ms) {
            Err(wait) => Err(Box::new(BudgetAdmission::Ask(wait, output))),
            Ok(Err(BudgetShortage { wait: Some(wait), .. })) if waited < wait.time_limit(rules.strict_wait) => {
                let time_left = wait.time_limit(rules.strict_wait).saturating_sub(waited);
                Err(Box::new(BudgetAdmission::Wait(wait, time_left)))
            }
            Ok(reserved) => Ok(reserved.map_err(|shortage| shortage.position)),
        };

        let (balances, mut output, mut reserved) = if let Some((answer, output)) = tries.answer.take() {
            (answer.balances.into(), output, answer.reserved.map_err(|shortage| shortage.position))
        } else {
            let balances: SmallVec<[_; 2]> = applied.iter().map(|it| counters.balance(&it.budget, now_ms)).collect();
            // The balances of a draining process are old. If the call does not fit, the answer has the present ones.
            let fitting = || claims.fitting(least..=wanted, &balances, |balance| balance.left).unwrap_or(least);
            let output = if counters.has_successor() { wanted } else { fitting() };
            match reserve(output) {
                Ok(reserved) => (balances, output, reserved),
                Err(wait) => return Ok(*wait),
            }
        };
        // The last call of a budget takes what is left. If that fails, it takes what this node has, because other permits
        // may be lost.
        let fitting_left = claims.fitting(least..=wanted, &balances, |balance| balance.left).unwrap_or(least);
        let fitting_free = claims.fitting(least..=fitting_left, &balances, |balance| balance.free);
        for fewer in [Some(fitting_left), fitting_free.filter(|_| fitting_left < wanted)].into_iter().flatten() {
            if reserved.is_err() && fewer < output {
                output = fewer;
                reserved = match reserve(fewer) {
                    Ok(reserved) => reserved,
                    Err(wait) => return Ok(*wait),
                };
            }
        }

        report_balances(exchange, &applied, &balances);
        let reservation = reserved.map_err(|short| {
            counters.refuse(&claims.with(output)[short], now_ms);
            let exceeded = claims.with(least).into_iter().zip(applied.iter().zip(&balances)).enumerate();
            let exceeded =
                exceeded.filter_map(|(position, (BudgetClaim { budget, needed, .. }, (applied, balance)))| {
                    // What other calls have reserved is free again soon.
                    let wait_ms = if needed > balance.left { counters.refill_ms(&budget, needed, now_ms) } else { 0 };
                    let wait_s = wait_ms.div_ceil(1_000).max(1);
                    let never_fits = needed > budget.limit.max_requests();
                    (needed > balance.left || position == short).then_some(Exceeded { applied, wait_s, never_fits })
                });
            refusal(applied[short].rules, &exceeded.collect::<Vec<_>>())
        })?;
        for it in applied.iter().filter(|_| reservation.needs_name) {
            counters.set_name(it.budget.subject, &[it.budget.limit], || it.rules.name(it, exchange));
        }
        let (prompt, each) = match claims.is_strict {
            true => (call.prompt.bound, output),
            false => (0, call.request.max_tokens.unwrap_or(u64::MAX).min(rules.default_max_tokens)),
        };
        let completion = each.saturating_mul(call.request.answers);
        Ok(BudgetAdmission::Held(BudgetHold {
            budgets: self.clone(),
            reservation,
            measures: applied.iter().map(|it| it.limit.measure).collect(),
            unmeasured: TokenCounts { prompt, completion, ..TokenCounts::default() },
            max_tokens: claims.limits_output().then_some(output),
        }))
    }

    /// Returns the limits of all instances that match a call.
    fn applied<'r>(
        &'r self,
        exchange: &Exchange<'_>,
        call: &'r PlannedCall<'_>,
    ) -> Result<SmallVec<[AppliedLimit<'r>; 2]>, Refusal> {
        let mut of_all = SmallVec::new();
        for rules in self.instances.iter() {
            let mut applied = rules.applied(exchange, call.names);
            for model in call.further {
                rules.apply_further(exchange, CallNames { model, aliased: None, ..call.names }, &mut applied);
            }
            // A batch, or a body that cannot be read, may be for any model.
            let may_apply = || rules.policies.iter().any(|policy| policy.depends_on_model(exchange, call.names));
            if !call.request.is_billed_at_once() && (!applied.is_empty() || may_apply()) {
                return Err(Refusal { budget: Some(rules.id), ..Refusal::bad_request(NOT_COUNTABLE) });
            }
            of_all.extend(applied);
        }
        Ok(of_all)
    }
}

/// Returns the tokens of one answer that are reserved if the budgets have room. `thinking`: those for reasoning.
fn wanted_output(rules: &BudgetRules, request: &ModelRequest, is_strict: bool, thinking: u64) -> u64 {
    match (request.max_tokens, rules.mean_output.load(Ordering::Relaxed)) {
        _ if !request.api.has_output() => 0,
        (max_tokens, _) if is_strict => max_tokens.unwrap_or(rules.default_max_tokens + thinking),
        (max_tokens, mean) => max_tokens.unwrap_or(u64::MAX).min(if mean == 0 { FIRST_OUTPUT } else { mean }),
    }
}

fn is_strict(budget: &Budget) -> bool {
    budget.consistency == Consistency::Strict
}

impl<'a> Claims<'a> {
    fn new(call: &'a PlannedCall<'a>, applied: &'a [AppliedLimit<'a>]) -> Self {
        let is_strict = applied.iter().any(|it| is_strict(&it.budget));
        let mut claims = Self { call, applied, is_strict, prices: call.prices };
        if is_strict && claims.limits_cost() {
            claims.prices = call.prices.highest(billing::may_cache_for_an_hour(&call.request.body));
        }
        claims
    }

    fn limits_cost(&self) -> bool {
        self.applied.iter().any(|it| it.limit.measure == Measure::Cost)
    }

    fn with(&self, output: u64) -> SmallVec<[BudgetClaim; 2]> {
        let (PlannedCall { request, prompt, .. }, prices) = (self.call, self.prices);
        let claim = |&AppliedLimit { policy, limit, budget, .. }: &AppliedLimit<'_>| {
            let prompt = if is_strict(&budget) { prompt.bound } else { prompt.estimate };
            let input = TokenCounts { prompt, ..TokenCounts::default() };
            let tokens = TokenCounts { completion: output.saturating_mul(request.answers), ..input };
            let amount = limit.measure.of(tokens, prices.millionths(tokens)).max(1);
            // As in Kong, the limit of a provider admits a call while anything is left, and a policy if the prompt fits.
            let needed = match (is_strict(&budget), policy.is_of_provider) {
                (true, _) => amount,
                (false, true) => 1,
                (false, false) => limit.measure.of(input, prices.millionths(input)).max(1),
            };
            BudgetClaim { budget, amount, needed }
        };
        self.applied.iter().map(claim).collect()
    }

    /// Returns the most tokens of an answer in this range for which all budgets have room.
    fn fitting(
        &self,
        range: std::ops::RangeInclusive<u64>,
        balances: &[BudgetBalance],
        room: fn(&BudgetBalance) -> u64,
    ) -> Option<u64> {
        let fits =
            |output| self.with(output).iter().zip(balances).all(|(claim, balance)| claim.needed <= room(balance));
        let (mut low, mut high) = range.into_inner();
        if fits(high) {
            return Some(high);
        }
        while low + 1 < high {
            let middle = low.midpoint(high);
            (low, high) = if fits(middle) { (middle, high) } else { (low, middle) };
        }
        fits(low).then_some(low)
    }

    /// Whether the limit of the answer has to be written into the request.
    fn limits_output(&self) -> bool {
        self.call.request.api.has_output()
            && self.applied.iter().any(|it| is_strict(&it.budget) && it.limit.measure != Measure::Prompt)
    }

    /// Refuses a call that a budget could not count.
    fn check_countable(&self) -> Result<(), Refusal> {
        let PlannedCall { request, names, prices, is_translated, .. } = self.call;
        if self.is_strict && request.api == Api::Unknown {
            return Err(Refusal::bad_request(
                "a strict budget applies, and the usage of this request cannot be counted",
            ));
        }
        if !self.limits_cost() {
            return Ok(());
        }
        if !prices.are_known(request.api.has_output()) {
            let reason =
                format!("a limit of cost applies: set input_cost and output_cost of the model {}", names.model);
            return Err(Refusal::internal(&reason));
        }
        // A translation carries no member with a surcharge, except inside the one for Bedrock's models.
        let nested = || billing::surcharge(&request.body.object("additionalModelRequestFields")?);
        match (!is_translated).then(|| billing::surcharge(&request.body)).flatten().or_else(nested) {
            Some(name) => Err(Refusal::bad_request(format!(
                "a limit of cost applies, and the price of '{name}' is not known: remove it from the request"
            ))),
            None => Ok(()),
        }
    }
}

/// Reports what the budgets had left before the call. Whether another call fits depends on its size and on this answer.
fn report_balances(exchange: &mut Exchange<'_>, applied: &[AppliedLimit<'_>], balances: &[BudgetBalance]) {
    for (AppliedLimit { limit, budget, .. }, balance) in applied.iter().zip(balances) {
        let Some(label) = &limit.label else { continue };
        let left = limit.measure.shown(balance.left.min(budget.limit.max_requests()));
        report(exchange, slice::from_ref(label), &|_| LimitRoom::unenforced(left, 0));
    }
}

impl BudgetHold {
    /// Counts the tokens and the cost of the call, and gives the rest back. `is_complete`: whether the model ended the answer.
    pub(crate) fn settle(self, tokens: TokenCounts, millionths: f64, is_complete: bool) {
        if is_complete && tokens.completion > 0 {
            for mean in self.budgets.instances.iter().map(|rules| &rules.mean_output) {
                let before = Some(mean.load(Ordering::Relaxed)).filter(|mean| *mean > 0).unwrap_or(tokens.completion);
                mean.store((before * (MEAN_ANSWERS - 1) + tokens.completion).div_ceil(MEAN_ANSWERS), Ordering::Relaxed);
            }
        }
        self.reservation.settle(|position| self.measures[position].of(tokens, millionths), self.budgets.now_ms());
    }
}
