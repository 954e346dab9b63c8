//! The plugins of one route in execution order, and the instances that one exchange selected from them.
//!
//! A chain has one `Candidates` entry per name with its label, highest priority first, and further ones for stacked and
//! shadow instances. An exchange selects at most one instance of each entry: the one with the most specific scope.
//! `scoped_instances` builds the chain for the route and its
//! service. The consumer is known only while `access` runs, because authentication plugins set it.
//!
//! A `ChainRun` stores positions in the chain, not references, so it does not borrow the snapshot. The instances are
//! not stored as `Arc`s, because every request would then write to reference counts that all workers share.

pub mod blocked;
mod candidates;
pub mod conditions;
pub mod held_counts;
mod later_phases;
pub mod latest_groups;
mod limit_rooms;
mod logins;
mod own_paths;
mod pauses;
pub mod responders;
mod roles;
pub mod scoped_instances;
pub mod selection;
mod skipping;
mod stand_ins;

use std::cmp::Reverse;

use http::Method;
use smallvec::SmallVec;
use tidegate_entity::kinds::plugin::name::PluginName;
use uuid::Uuid;

use crate::plugin::chain::blocked::BlockCheck;
pub use crate::plugin::chain::candidates::Instance;
use crate::plugin::chain::candidates::{Candidates, Requester, SelectedScope};
use crate::plugin::chain::held_counts::{HeldCounts, is_refusal};
use crate::plugin::chain::latest_groups::LatestGroups;
use crate::plugin::chain::roles::{ChainRoles, Turn};
use crate::plugin::directory::groups::GroupDirectory;
use crate::plugin::entry::credential_names::CredentialNames;
use crate::plugin::exchange::body_members::MemberEdits;
use crate::plugin::trace::recorder::{ExchangePart, TracedPhase};
use crate::plugin::{BodyFilter, Exchange, Phases, Resume, Step};

/// Length in bytes from which a body is long: a worker serves other requests between two plugins that parse it. Parsing and
/// writing this much JSON takes about a millisecond.
pub const LONG_BODY_BYTES: usize = 128 * 1024;

/// The plugins of one route, highest priority first, each with its candidate instances.
#[derive(Default)]
pub struct PluginChain {
    /// In execution order, by `sort_key`.
    pub(crate) plugins: Box<[Candidates]>,
    /// The plugins that conditions skip for all requests of the route. Only operators ask for them.
    left_out: Box<[Candidates]>,
    /// The phases that at least one instance implements.
    phases: Phases,
    reads_response_variables: bool,
    reads_request_map: bool,
    roles: Option<Box<ChainRoles>>,
    /// Number of turns in `access` up to the last plugin that may refuse a request.
    checked_turns: usize,
    /// The sum of the ids of the instances that charge.
    charging: u128,
    latest_groups: LatestGroups,
    credential_names: CredentialNames,
}

/// The instances that one exchange selected from its chain.
#[derive(Clone, Debug, Default)]
pub struct ChainRun {
    selected: SmallVec<[Selected; 8]>,
    /// Number of plugins whose turn in `access` has come.
    next: usize,
    /// The instance that has ended `access` early. `clear` leaves it, because it is read only after such an end.
    ended_by: Option<Selected>,
    /// What the conditions have spent of their `ConditionBudget`.
    condition_cost: usize,
}

/// The filters for the body of one response, in the order in which they are applied.
pub type BodyFilters = SmallVec<[Box<dyn BodyFilter>; 2]>;

/// The position of a selected instance in a chain.
#[derive(Clone, Copy, Debug)]
pub struct Selected {
    /// Position of the plugin's `Candidates` in the chain.
    plugin: usize,
    scope: SelectedScope,
}

impl Selected {
    pub fn is_same_plugin(self, other: Self) -> bool {
        self.plugin == other.plugin
    }
}

impl ChainRun {
    /// Resets the run, so that another exchange can use its memory.
    #[inline]
    pub fn clear(&mut self) {
        self.selected.clear();
        self.next = 0;
        self.condition_cost = 0;
    }
}

impl PluginChain {
    /// Returns the key that sorts instances in execution order: by priority, then by plugin, both descending. Within a
    /// plugin, labels follow in ascending order, each with its stacked instances, and shadows come last.
    pub(crate) fn sort_key(instance: &Instance) -> (Reverse<i32>, Reverse<&str>, bool, Option<&str>, &str) {
        let PluginName { plugin, label } = PluginName::split(&instance.name);
        (Reverse(instance.priority), Reverse(plugin), instance.plugin.is_shadow(), label, instance.plugin.stack_key())
    }

    /// Creates a chain from candidates that are already in execution order.
    pub(crate) fn new(mut plugins: Vec<Candidates>) -> Self {
        let left_out = plugins.extract_if(.., |plugin| plugin.is_needless()).collect();
        let has_conditions = plugins.iter().any(|plugin| plugin.conditions.is_some());
        for plugin in &mut plugins {
            plugin.phases = plugin.acting().map(|it| it.plugin.phases()).reduce(Phases::union).unwrap_or_default();
        }
        Candidates::assign_own_paths(&mut plugins);
        let charging = plugins.iter().map(Candidates::charging).fold(0, u128::wrapping_add);
        let instances = || plugins.iter().flat_map(Candidates::acting).map(|instance| &instance.plugin);
        let mut phases = plugins.iter().map(|plugin| plugin.phases).reduce(Phases::union).unwrap_or_default();
        // Conditions are evaluated in `access`.
        phases.skips_access &= !has_conditions;
        let reads_response_variables = instances().any(|plugin| plugin.reads_response_variables());
        let reads_request_map = instances().any(|plugin| plugin.reads_request_map());
        let roles = ChainRoles::find(plugins.len(), has_conditions, |at| {
            plugins.get(at).into_iter().flat_map(Candidates::unskipped).map(|instance| &*instance.plugin)
        });
        let plugins = plugins.into_boxed_slice();
        let chain = Self {
            credential_names: Candidates::credential_names(&plugins),
            plugins,
            left_out,
            phases,
            reads_response_variables,
            reads_request_map,
            roles,
            charging,
            ..Self::default()
        };
        let may_refuse = |(_, plugin): (usize, &Candidates)| plugin.unskipped().any(|it| it.plugin.may_refuse());
        let last_check = (0..chain.turns()).rfind(|number| chain.turn(*number).is_some_and(may_refuse));
        Self { checked_turns: last_check.map_or(0, |number| number + 1), ..chain }
    }

    /// Whether the chain has no plugins.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.plugins.is_empty()
    }

    /// Returns a digest of the instances that charge the cost of a route; `None` if there is none.
    pub fn charging_digest(&self) -> Option<u128> {
        (self.charging != 0).then_some(self.charging)
    }

    /// Whether an instance reads request bodies of any content type.
    pub fn reads_raw_body(&self) -> bool {
        let mut plugins = self.plugins.iter().flat_map(Candidates::unskipped).map(|instance| &instance.plugin);
        plugins.any(|plugin| plugin.phases().request_body_max > 0 && !plugin.reads_only_body_fields())
    }

    /// Whether an instance reads variables of the response.
    #[inline]
    pub fn reads_response_variables(&self) -> bool {
        self.reads_response_variables
    }

    /// Whether `RequestHead::headers` must be filled before a phase runs.
    #[inline]
    pub fn reads_request_map(&self) -> bool {
        self.reads_request_map
    }

    /// Returns the union of the phases of all instances in the chain.
    #[inline]
    pub fn phases(&self) -> Phases {
        self.phases
    }

    /// Runs `rewrite` of the instances that are not scoped to a consumer, starting at position `next` of the chain.
    /// After `Step::Wait`, the caller awaits the future and calls the `Resume` that it returns. If the result is
    /// `Step::Continue`, the caller calls this method again with the same `next`.
    pub fn rewrite(&self, exchange: &mut Exchange<'_>, next: &mut usize) -> Step {
        while let Some(plugin) = self.plugins.get(*next) {
            let position = *next;
            *next += 1;
            let Some(instance) = plugin.any_consumer.as_ref().filter(|instance| instance.plugin.phases().rewrite)
            else {
                continue;
            };
            exchange.trace.begin(ExchangePart::Plugin(TracedPhase::Rewrite, position));
            match instance.plugin.rewrite(exchange) {
                Step::Continue => exchange.trace.end(),
                ended => return ended,
            }
        }
        Step::Continue
    }

    /// Runs `access` of the chain's plugins in order and records the selected instances in `run`. When an instance ends
    /// the exchange, the remaining instances are selected for the later phases, but their `access` does not run. After
    /// `Step::Wait`, call `resume`.
    pub fn access(&self, exchange: &mut Exchange<'_>, run: &mut ChainRun) -> Step {
        let mut blocks = BlockCheck::new(exchange);
        loop {
            if let Some(refusal) = blocks.as_mut().and_then(|it| it.refusal(exchange, || self.priority(run.next))) {
                let step = refusal.respond(exchange);
                return self.select_rest(step, exchange, run);
            }
            if run.next == self.checked_turns {
                HeldCounts::settle(exchange, &Step::Continue);
            }
            let Some((position, plugin)) = self.turn(run.next) else { break };
            let reads_body = plugin.phases.request_body_max > 0;
            if reads_body && let Some(wait) = self.wait_for_body(position, exchange) {
                return wait;
            }
            if !plugin.own_paths.is_empty()
                && let Some(step) = self.answer_own_path(position, exchange, run)
            {
                return step;
            }
            run.next += 1;
            let Some((scope, instance)) = plugin.select_for(exchange) else {
                continue;
            };
            if let Some(roles) = &self.roles {
                match self.prepare_access(roles, instance, run, exchange) {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(step) => {
                        run.selected.push(Selected { plugin: position, scope });
                        return self.select_rest(*step, exchange, run);
                    }
                }
            }
            run.selected.push(Selected { plugin: position, scope });
            if plugin.phases.skips_access && !exchange.trace.is_recording() {
                continue;
            }
            exchange.trace.begin(ExchangePart::Plugin(TracedPhase::Access, position));
            let plugin = &instance.plugin;
            let is_checked_later = run.next < self.checked_turns;
            match if is_checked_later { plugin.access_before_checks(exchange) } else { plugin.access(exchange) } {
                Step::Continue if reads_body && self.needs_pause(exchange, run) => return Self::pause(),
                Step::Continue => exchange.trace.end(),
                step => return self.select_rest(step, exchange, run),
            }
        }
        self.restore_order(run);
        Step::Continue
    }

    /// Gives the instance whose turn has come what it needs in `access`. Returns whether it takes this turn, or the
    /// failure of its condition, or the step with which it answers although it is skipped.
    #[inline(never)]
    fn prepare_access(
        &self,
        roles: &ChainRoles,
        instance: &Instance,
        run: &mut ChainRun,
        exchange: &mut Exchange<'_>,
    ) -> Result<bool, Box<Step>> {
        let Turn { position, is_for_cors } = roles.access_order[run.next - 1];
        let plugin = &self.plugins[position];
        if plugin.conditions.is_some() && !plugin.meets_condition(instance, exchange, run)? {
            return self.access_skipped(position, instance, exchange, run).map(|()| false);
        }
        if is_for_cors && exchange.method() != Method::OPTIONS {
            instance.plugin.allow_origin(exchange);
            return Ok(false);
        }
        if roles.stand_in == Some(position) {
            self.note_met_conditions(run, exchange);
            self.collect_member_edits(run, exchange);
        } else if !is_for_cors && roles.translators.contains(&position) {
            self.collect_member_edits(run, exchange);
        }
        Ok(true)
    }

    /// Leaves the `MemberEdits` of the selected instances, and of those that would be selected for the present consumer.
    fn collect_member_edits(&self, run: &ChainRun, exchange: &mut Exchange<'_>) {
        let mut edits = MemberEdits::default();
        self.selected_instances(run).for_each(|instance| edits.add(instance.plugin.member_use(), true));
        for (_, plugin) in (run.next..).map_while(|number| self.turn(number)) {
            if let Some((_, instance)) = plugin.select_for(exchange)
                && !plugin.on_route(instance).is_skipped()
            {
                edits.add(instance.plugin.member_use(), false);
            }
        }
        exchange.extensions.insert(edits);
    }

    /// Returns the plugin whose `access` runs after that of `number` others, and its position.
    #[inline]
    fn turn(&self, number: usize) -> Option<(usize, &Candidates)> {
        let position = match &self.roles {
            None => number,
            Some(roles) => roles.access_order.get(number)?.position,
        };
        Some((position, self.plugins.get(position)?))
    }

    /// Returns the priority of the plugin whose `access` runs after that of `number` others.
    #[inline(never)]
    fn priority(&self, number: usize) -> Option<i32> {
        Some(self.turn(number)?.1.instances().next()?.priority)
    }

    /// Returns the number of turns in `access`.
    fn turns(&self) -> usize {
        self.roles.as_ref().map_or(self.plugins.len(), |roles| roles.access_order.len())
    }

    /// Sorts the selected instances by priority, for the phases after `access`.
    #[inline]
    fn restore_order(&self, run: &mut ChainRun) {
        if self.roles.as_ref().is_some_and(|roles| roles.is_reordered) {
            run.selected.sort_by_key(|selected| selected.plugin);
            run.selected.dedup_by_key(|selected| selected.plugin);
        }
    }

    /// Continues `access` after `Step::Wait`. `resume`: the result of the future.
    pub fn resume(&self, resume: Resume, exchange: &mut Exchange<'_>, run: &mut ChainRun) -> Step {
        match resume(exchange) {
            Step::Continue => {
                exchange.trace.end();
                self.access(exchange, run)
            }
            step => self.select_rest(step, exchange, run),
        }
    }

    /// Handles a step that interrupts `access`. Unless it is `Step::Wait`, selects the remaining instances. Returns
    /// `step`, unless the client is blocked.
    fn select_rest(&self, step: Step, exchange: &mut Exchange<'_>, run: &mut ChainRun) -> Step {
        if let Step::Wait(_) = step {
            return step;
        }
        let (step, is_blocked) = match BlockCheck::new(exchange) {
            Some(blocks) => blocks.last_step(step, exchange),
            None => (step, false),
        };
        run.ended_by = run.selected.last().copied();
        HeldCounts::settle(exchange, &step);
        exchange.trace.end();
        self.select_remaining(exchange, run);
        if is_refusal(&step) && !is_blocked {
            self.selected_instances(run).for_each(|instance| instance.plugin.access_refused(exchange));
            self.report_limits_after_refusal(run, exchange);
        } else if let Some(latest) = run.ended_by {
            // The `error_code` of a limit may be any status.
            self.report_limits_after(latest, run, exchange);
        }
        step
    }

    /// Returns the instances that run for a consumer, in execution order. `None`: for requests without a consumer.
    /// Includes those whose condition depends on the request.
    pub fn applicable_to<'c>(
        &'c self,
        consumer: Option<Uuid>,
        groups: &GroupDirectory,
    ) -> impl Iterator<Item = &'c Instance> {
        let requester = Requester::new(consumer, groups);
        self.plugins.iter().filter_map(move |plugin| plugin.applicable(requester))
    }

    /// As `applicable_to`, with the groups that the consumer has in the newest snapshot.
    pub fn applicable(&self, consumer: Option<Uuid>) -> impl Iterator<Item = &Instance> {
        let groups = consumer.map(|_| self.latest_groups.current());
        self.plugins.iter().filter_map(move |plugin| {
            let requester = groups.as_ref().map(|groups| Requester::new(consumer, groups)).unwrap_or_default();
            plugin.applicable(requester)
        })
    }

    /// Selects the instance of each plugin that is not scoped to a consumer, without running `access`. Asks no
    /// condition. Used for streams, and for chains without a plugin that implements `access`, because only such a plugin
    /// identifies a consumer.
    pub fn select_without_access(&self) -> ChainRun {
        let plugins = self.plugins.iter().enumerate().filter(|(_, plugin)| plugin.any_consumer.is_some());
        ChainRun {
            selected: plugins.map(|(plugin, _)| Selected { plugin, scope: SelectedScope::AnyConsumer }).collect(),
            next: self.turns(),
            ..ChainRun::default()
        }
    }

    pub fn selected_instances<'c>(&'c self, run: &'c ChainRun) -> impl Iterator<Item = &'c Instance> {
        run.selected.iter().filter_map(|selected| self.instance(*selected))
    }

    /// Whether both chains have the same instances, compared by `Arc` pointer, for the same scopes.
    pub fn has_same_instances(&self, other: &PluginChain) -> bool {
        let are_same = |mine: &[Candidates], others: &[Candidates]| {
            mine.len() == others.len() && mine.iter().zip(others).all(|(a, b)| a.has_same_instances(b))
        };
        are_same(&self.plugins, &other.plugins) && are_same(&self.left_out, &other.left_out)
    }

    /// Returns the instance at a position of this chain.
    pub fn instance(&self, selected: Selected) -> Option<&Instance> {
        self.plugins.get(selected.plugin)?.at(selected.scope)
    }
}
