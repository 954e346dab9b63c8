//! Compares the plugins that requests meet at two places, and collects the findings of a review.

use std::cell::{LazyCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use serde_json::Value;
use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::{self, Authentication, Code, Limit, Restriction};
use tidegate_entity::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use tidegate_entity::kind::plugin_facts::weakening::Weakening;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::labels::{self, Labels};
use crate::effects::review::example::{ExampleRequest, Examples};
use crate::effects::review::finding::{Finding, Loss, LossClass};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::passage::{guest_named, is_blocked, refusals, singles_out};
use crate::effects::review::variants::Variants;
use crate::effects::route_map::{RouteMap, RoutedSet};
use crate::effects::transition::WriteSide::{self, After, Before};
use crate::effects::transition::{Attachment, STEP_COST, ScopedWrite};

/// Maximum number of routes in a finding: those that a warning names, and one to show that there are more.
pub(super) const ROUTES_MAX: usize = 4;
/// Maximum number of warnings of one review.
pub(super) const WARNINGS_MAX: usize = 50;
/// Maximum number of routes that are searched for the example of one warning about plugins.
pub(super) const ROUTES_TRIED_MAX: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Only certain losses count, each with an example.
    Warning,
    /// All possible losses of access control count.
    Rollout,
}

pub(super) struct Analysis<'a> {
    pub write: &'a ScopedWrite<'a>,
    pub purpose: Purpose,
    pub plugins: PluginIndex<'a>,
    pub routes: RouteMap<'a>,
    pub examples: Examples<'a>,
    pub findings: RefCell<Vec<Finding>>,
    /// The warnings about conditions that concern no lost protection.
    pub remarks: RefCell<Vec<String>>,
    /// The position in `findings` for each plugin name, culprit and class.
    positions: RefCell<BTreeMap<(String, Uuid, LossClass), usize>>,
}

/// A protection that requests meet at one place, and not or only in a weaker form at another.
pub(super) struct Gap {
    pub lost: Rc<AttachedPlugin>,
    /// The instance that runs instead, and how it admits more.
    pub successor: Option<(Rc<AttachedPlugin>, Weakening)>,
    pub clients: PluginAudience,
    /// False if the plugin may not have refused anybody, or if the same clients may still be refused.
    pub is_certain: bool,
    /// The instance that is selected instead, if its condition skips the requests.
    pub skipped: Option<Rc<AttachedPlugin>>,
    /// One of the requests, if conditions confine the gap to some.
    pub example: Option<ExampleRequest>,
}

impl Gap {
    pub(super) fn is_of_limit(&self) -> bool {
        self.lost.facts.protection_kind() == Some(Limit)
    }
}

impl<'a> Analysis<'a> {
    pub(super) fn new(write: &'a ScopedWrite<'a>, purpose: Purpose) -> Self {
        let routes = match purpose {
            Purpose::Warning => RouteMap::without_opaque_routes(write),
            Purpose::Rollout => RouteMap::new(write),
        };
        Self {
            write,
            purpose,
            plugins: PluginIndex::new(write),
            routes,
            examples: Examples::new(write),
            findings: RefCell::default(),
            remarks: RefCell::default(),
            positions: RefCell::default(),
        }
    }

    /// Whether any protection depends on the route of a request.
    pub(super) fn has_local_protection(&self) -> bool {
        let places = [PluginPlace::Attached, PluginPlace::Consumer, PluginPlace::Group];
        let has_any = |side| {
            let mut names = places.iter().flat_map(|place| self.write.state(side).plugin_names(*place));
            names.any(|name| installed::facts(name).protection.is_some())
        };
        has_any(Before) || has_any(After) || self.plugins.conditional().iter().any(|it| it.facts.protection.is_some())
    }

    /// Whether a gap is a finding wherever it occurs. To change or remove a limit is ordinary work, so limits count only
    /// in traps.
    pub(super) fn counts(&self, gap: &Gap) -> bool {
        !gap.is_of_limit() && (gap.is_certain || self.purpose == Purpose::Rollout)
    }

    /// Whether a warning is needless because a route that loses a login is public on purpose.
    pub(super) fn is_meant_open(&self, route: Attachment, lost: &AttachedPlugin) -> bool {
        let route = route.route.and_then(|id| self.write.after.draft.get(Kind::ROUTES, id));
        self.purpose == Purpose::Warning
            && lost.facts.protection_kind() == Some(Authentication)
            && route.is_some_and(|route| RouteIntent::of(&route).is_public)
    }

    /// Returns the written route of a changed set, or else the service that is turned on or off.
    pub(super) fn cause_of_change(&self, changed: &RoutedSet) -> (Kind, Uuid) {
        let route = changed.route.id();
        let [old, new] = [Before, After].map(|side| self.write.state(side).get(Kind::ROUTES, route));
        match changed.attachment.service {
            Some(service) if old == new => (Kind::SERVICES, service),
            _ => (Kind::ROUTES, route),
        }
    }

    /// Compares what `clients` meet at `from` with what they meet at `to` after the write.
    pub(super) fn gaps(
        &self,
        (side, from): (WriteSide, Attachment),
        to: Attachment,
        clients: PluginAudience,
    ) -> Result<Vec<Gap>, Harm> {
        let old = self.plugins.running(side, from, clients)?;
        let new = self.plugins.selected(After, to, clients)?;
        let old_labels = LazyCell::new(|| labels::at(self.write, side, from));
        let new_labels = LazyCell::new(|| labels::at(self.write, After, to));
        let is_added = |plugin: &AttachedPlugin| !old.iter().any(|it| it.name == plugin.name);

        let mut gaps = Vec::new();
        for lost in &old {
            let Some(kind) = lost.facts.protection_kind() else { continue };
            let is_renamed = |it: &Rc<AttachedPlugin>| {
                it.is_same_plugin(lost)
                    && is_added(it)
                    && it.weakening_of(lost).is_none()
                    && it.covers(lost, [&new_labels, &old_labels])
            };
            if new.iter().any(is_renamed) {
                continue;
            }

            let next = new.iter().find(|it| it.competes_with(lost));
            let skipped = next.filter(|it| it.condition.is_some() && !it.covers(lost, [&new_labels, &old_labels]));
            let successor = next.and_then(|next| Some((Rc::clone(next), next.weakening_of(lost)?)));
            let is_absent = next.is_none() || skipped.is_some();
            if !is_absent && successor.is_none() {
                continue;
            }
            let has_loophole = lost.facts.loophole(lost.config()).is_some();
            if has_loophole && matches!(kind, Limit | Code) {
                continue;
            }

            let has_refused = can_occur(clients, &old) && self.keeps_out(side, lost, from);
            let gap = |is_certain| Gap {
                lost: Rc::clone(lost),
                successor: None,
                clients,
                is_certain,
                skipped: None,
                example: None,
            };
            if is_absent {
                // Logins with an anonymous consumer are alternatives, so only the loss of the last one opens access.
                let stands_in = |it: &&Rc<AttachedPlugin>| {
                    lost.is_login()
                        && it.is_login()
                        && (has_loophole || (is_added(it) && self.keeps_out(After, it, to)))
                };
                let evaded = Vec::from_iter(new.iter().filter(stands_in).chain(skipped).map(Rc::as_ref));
                gaps.push(self.confirmed(
                    Gap { skipped: skipped.cloned(), ..gap(has_refused) },
                    (side, from),
                    to,
                    &evaded,
                )?);
            }
            if let Some((next, weakening)) = &successor {
                let is_certain = has_refused && self.is_clearly_weaker(kind, lost, (next, to), weakening);
                gaps.push(self.confirmed(Gap { successor, ..gap(is_certain) }, (side, from), to, &[])?);
            }
        }
        Ok(gaps)
    }

    /// Leaves a gap certain only if a request meets the lost plugin at `from`, and none of the `evaded` ones at `to`.
    pub(super) fn confirmed(
        &self,
        gap: Gap,
        (side, from): (WriteSide, Attachment),
        to: Attachment,
        evaded: &[&AttachedPlugin],
    ) -> Result<Gap, Harm> {
        if !gap.is_certain || self.purpose == Purpose::Rollout || (gap.lost.condition.is_none() && evaded.is_empty()) {
            return Ok(gap);
        }
        let old = self.labels_of(side, from, gap.clients)?;
        let new = self.labels_of(After, to, gap.clients)?;
        if evaded.iter().any(|it| it.runs(&new) == Ok(true)) {
            return Ok(Gap { is_certain: false, ..gap });
        }
        if gap.lost.runs(&old) == Ok(true) && evaded.iter().all(|it| it.runs(&new) == Ok(false)) {
            return Ok(gap);
        }

        let is_lost = |request: &ExampleRequest| {
            request.meets(&gap.lost, &old) == Ok(true) && evaded.iter().all(|it| request.meets(it, &new) == Ok(false))
        };
        let example = self.find_request((side, from), to, &[evaded, &[&*gap.lost]].concat(), &is_lost)?;
        Ok(Gap { is_certain: example.is_some(), example, ..gap })
    }

    /// Returns what conditions can know about all requests of `clients` on a route.
    pub(super) fn labels_of(
        &self,
        side: WriteSide,
        route: Attachment,
        clients: PluginAudience,
    ) -> Result<Labels, Harm> {
        let labels = labels::at(self.write, side, route);
        Ok(match clients {
            _ if !self.plugins.running(side, route, clients)?.iter().any(|it| it.may_identify()) => {
                labels.without_login()
            }
            PluginAudience::Consumer(id) => labels::with_consumer(labels, self.write.state(side), id),
            PluginAudience::All | PluginAudience::Group(_) => labels,
        })
    }

    /// Searches the constants in the conditions of `plugins` for a request that belongs to `from`, and goes to `to`.
    pub(super) fn find_request(
        &self,
        (side, from): (WriteSide, Attachment),
        to: Attachment,
        plugins: &[&AttachedPlugin],
        is_wanted: &dyn Fn(&ExampleRequest) -> bool,
    ) -> Result<Option<ExampleRequest>, Harm> {
        let Some(taker) = to.route else { return Ok(None) };
        let giver = from.route.filter(|id| *id != taker);
        let belongs = |request: &ExampleRequest| match (giver, side) {
            (None, _) => Ok(true),
            (Some(id), Before) => self.examples.gets(Before, id, request),
            (Some(id), After) => self.examples.matches(id, request),
        };

        let mut variants = Variants::new(self.write.after.draft.get(Kind::ROUTES, taker).as_deref(), plugins);
        if let Some(route) = giver.and_then(|id| self.write.state(side).get(Kind::ROUTES, id)) {
            variants.narrow_to(&route);
        }
        let requests = variants.requests(&|_| true);
        self.write.spend(STEP_COST / 10 * requests.len())?;
        for request in requests {
            if is_wanted(&request) && self.examples.gets(After, taker, &request)? && belongs(&request)? {
                return Ok(Some(request));
            }
        }
        Ok(None)
    }

    /// As `gaps`, for all clients: also the consumers and groups that have a plugin of their own at only one place, or
    /// with a condition on the route.
    pub(super) fn gaps_on_move(&self, (side, from): (WriteSide, Attachment), to: Attachment) -> Result<Vec<Gap>, Harm> {
        let mut audiences = BTreeSet::new();
        for (side, own, other) in [(side, from, to), (After, to, from)] {
            for place in [PluginPlace::Consumer, PluginPlace::Group] {
                let names = self.write.state(side).plugin_names(place).into_iter();
                for name in names.filter(|name| installed::facts(name).protection_kind().is_some_and(|it| it != Limit))
                {
                    let named = self.plugins.named(side, place, name);
                    self.write.spend(named.len())?;
                    let local = named.iter().filter(|it| it.attachment.includes(own) && !it.attachment.includes(other));
                    audiences.extend(local.map(|it| it.audience));
                }
            }
        }

        let conditional = self.plugins.conditional().iter().filter(|it| it.attachment.includes(to));
        audiences.extend(conditional.filter(|it| it.tests(ConditionField::is_of_route)).map(|it| it.audience));
        audiences.remove(&PluginAudience::All);

        let mut gaps = self.gaps((side, from), to, PluginAudience::All)?;
        for audience in audiences {
            gaps.extend(self.gaps((side, from), to, audience)?);
        }
        Ok(gaps)
    }

    /// Whether an instance refuses some clients. A maintenance page or a mock refuses nobody in particular. A custom
    /// plugin is assumed to, because its code is not in the configuration.
    pub(super) fn keeps_out(&self, side: WriteSide, plugin: &AttachedPlugin, at: Attachment) -> bool {
        match plugin.facts.protection_kind() {
            Some(Authentication) => {
                plugin.facts.loophole(plugin.config()).is_none() || self.refuses_guest(side, plugin, at)
            }
            Some(Restriction) => plugin.fixed_status().is_none_or(|status| (400..500).contains(&status)),
            Some(Limit) => true,
            Some(Code) => plugin.is_custom() || refusals(plugin) > 0,
            None => false,
        }
    }

    /// Whether the requests of a route reach any server after the write. A redirect or a fixed response opens nothing.
    pub(super) fn reaches_server(&self, route: Attachment) -> Result<bool, Harm> {
        let running = self.plugins.running(After, route, PluginAudience::All)?;
        let labels = labels::at(self.write, After, route);
        let counts =
            |it: &&Rc<AttachedPlugin>| it.forwarded_path() != ForwardedPath::Answered || it.runs(&labels) == Ok(true);
        Ok(match running.iter().filter(counts).map(|it| it.forwarded_path()).max() {
            Some(ForwardedPath::Diverted) => true,
            Some(ForwardedPath::Answered) => false,
            _ => route.service.is_some() || running.iter().any(|it| it.facts.protection_kind() == Some(Code)),
        })
    }

    /// Whether a login refuses strangers on a route after the write.
    pub(super) fn has_login(&self, route: Attachment, clients: PluginAudience) -> Result<bool, Harm> {
        let running = self.plugins.running(After, route, clients)?;
        let labels = labels::at(self.write, After, route);
        Ok(running.iter().any(|it| it.is_login() && it.runs(&labels) == Ok(true) && self.keeps_out(After, it, route)))
    }

    /// Adds a finding, or its route to an earlier one. Returns whether the finding takes further routes.
    pub(super) fn add(&self, mut finding: Finding) -> Result<bool, Harm> {
        let culprit = if self.purpose == Purpose::Rollout { finding.cause.1 } else { finding.culprit() };
        if self.purpose == Purpose::Warning && finding.winner().is_some_and(AttachedPlugin::is_meant_to_replace) {
            return Ok(true);
        }
        let is_hole = finding.class() == LossClass::Hole;
        let key = (finding.lost.name.clone(), culprit, finding.class());
        let mut findings = self.findings.borrow_mut();
        let move_at = self.positions.borrow().get(&(key.0.clone(), culprit, LossClass::Other)).copied();
        if is_hole && let Some(at) = move_at {
            let earlier = &mut findings[at];
            match earlier.loss {
                // A route that outranks a protected one usually makes a hole too. The trap names the cause, so it is enough.
                Loss::Rerouted { trap: Some(_), .. } => return Ok(true),
                // For the same request, the fix of the hole includes that of the move.
                Loss::Rerouted { .. } if earlier.example.is_some() && earlier.example == finding.example => {
                    *earlier = finding;
                    self.positions.borrow_mut().insert(key, at);
                    return Ok(true);
                }
                _ => {}
            }
        }

        let known = self.positions.borrow().get(&key).copied();
        if let Some(routes) = known.and_then(|at| findings.get_mut(at)).map(|earlier| &mut earlier.routes) {
            finding.routes.retain(|route| !routes.contains(route));
            routes.extend(finding.routes);
            routes.truncate(ROUTES_MAX);
            return Ok(routes.len() < ROUTES_MAX && self.purpose == Purpose::Warning);
        }

        if self.purpose == Purpose::Warning {
            if findings.len() == WARNINGS_MAX {
                return Err(Harm::TooLarge);
            }
            if let (None, Some(route)) = (&finding.example, finding.routes.first()) {
                finding.example = self.examples.of_route(&self.routes, *route)?;
            }
        }
        self.positions.borrow_mut().insert(key, findings.len());
        findings.push(finding);
        Ok(self.purpose == Purpose::Warning)
    }

    pub(super) fn has_finding(&self, plugin: &str, culprit: Uuid) -> bool {
        self.positions.borrow().contains_key(&(plugin.to_owned(), culprit, LossClass::Other))
    }

    /// Adds a warning that concerns no lost protection.
    pub(super) fn remark(&self, remark: String) -> Result<(), Harm> {
        let mut remarks = self.remarks.borrow_mut();
        if remarks.len() == WARNINGS_MAX {
            return Err(Harm::TooLarge);
        }
        if !remarks.contains(&remark) {
            remarks.push(remark);
        }
        Ok(())
    }

    /// Returns the served routes that the write has created, or given other requests, labels or another service.
    pub(super) fn written_routes(&self) -> BTreeSet<Attachment> {
        let relabelled = labels::relabelled_places(self.write).into_iter().filter_map(|(_, place)| place.route);
        self.routes.changed.iter().copied().chain(relabelled).filter_map(|id| self.write.served(After, id)).collect()
    }

    /// Returns the findings, and begins again without any.
    pub(super) fn take_findings(&self) -> Vec<Finding> {
        self.positions.take();
        self.findings.take()
    }

    /// Adds a finding for the affected routes on which `lost` runs, or the instance that replaces it.
    pub(super) fn add_where_running(
        &self,
        cause: (Kind, Uuid),
        lost: &Rc<AttachedPlugin>,
        loss: &Loss,
        clients: PluginAudience,
        is_affected: impl Fn(Attachment) -> bool,
    ) -> Result<(), Harm> {
        let (place, winner) = match loss {
            Loss::Replaced { by, .. } => (self.write.intersection(lost.attachment, by.attachment), by),
            _ => (Some(lost.attachment), lost),
        };
        for route in place.into_iter().flat_map(|place| self.write.routes_within(place)) {
            let running = self.plugins.running(After, route, winner.audience)?;
            if !running.iter().any(|it| Arc::ptr_eq(&it.entity, &winner.entity))
                || !is_affected(route)
                || self.is_meant_open(route, lost)
            {
                continue;
            }
            if self.purpose == Purpose::Warning && !can_occur(clients, &running) {
                continue;
            }
            let routes = Vec::from_iter(route.route);
            if !self.add(Finding {
                cause,
                lost: Rc::clone(lost),
                loss: loss.clone(),
                clients,
                routes,
                example: None,
            })? {
                break;
            }
        }
        Ok(())
    }

    fn is_clearly_weaker(
        &self,
        kind: ProtectionKind,
        old: &AttachedPlugin,
        (new, at): (&AttachedPlugin, Attachment),
        weakening: &Weakening,
    ) -> bool {
        match kind {
            Code => refusals(new) < refusals(old),
            Limit => weakening.is_certain,
            Authentication if weakening.field == "anonymous" => !self.refuses_guest(After, new, at),
            Authentication | Restriction => match &new.config()[&weakening.field] {
                // A longer lifetime or tolerance is tuning: it admits nobody who never had access.
                Value::Number(_) => false,
                // One pattern may include another, but a list of patterns hardly changes for another purpose.
                Value::Array(_) | Value::Null => *weakening != Weakening::undecided(&weakening.field),
                _ => weakening.is_certain,
            },
        }
    }

    /// Whether a block or another plugin refuses all requests of the anonymous consumer of a login.
    fn refuses_guest(&self, side: WriteSide, login: &AttachedPlugin, at: Attachment) -> bool {
        let stranger = Stranger::default();
        let StrangerFate::PassesAs(key) = login.facts.fate_of(&stranger, login.config()) else { return false };
        let state = self.write.state(side);
        let Some(guest) = key.parse().ok().or_else(|| guest_named(state, &key)) else { return false };
        if is_blocked(state, guest) {
            return true;
        }

        let plugins = self.plugins.applicable(side, at, PluginAudience::Consumer(guest));
        let labels = labels::with_consumer(labels::at(self.write, side, at).without_login(), state, guest);
        let mut personal = plugins.iter().filter(|it| singles_out(it) && it.runs(&labels) == Ok(true));
        personal.any(|it| it.facts.fate_of(&stranger, it.config()) == StrangerFate::NobodyPasses)
    }
}

/// Whether requests that meet these plugins can be those of `clients`. Only a login or code identifies a consumer.
pub(super) fn can_occur(clients: PluginAudience, running: &[Rc<AttachedPlugin>]) -> bool {
    clients == PluginAudience::All || running.iter().any(|it| it.may_identify())
}
