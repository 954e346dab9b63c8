//! Compares the plugins that requests meet at two places, and collects the findings of a review.

use std::cell::RefCell;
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
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::review::example::Examples;
use crate::effects::review::finding::{Finding, Loss};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::passage::{guest_named, is_blocked, refusals};
use crate::effects::route_map::{RouteMap, RoutedSet};
use crate::effects::transition::WriteSide::{self, After, Before};
use crate::effects::transition::{Attachment, ScopedWrite};

/// Maximum number of routes in a finding: those that a warning names, and one to show that there are more.
pub(super) const ROUTES_MAX: usize = 4;
/// Maximum number of warnings of one review.
pub(super) const WARNINGS_MAX: usize = 50;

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
    /// The position in `findings` for each plugin name and culprit, and whether the finding is a hole.
    positions: RefCell<BTreeMap<(String, Uuid, bool), usize>>,
}

/// A protection that requests meet at one place, and not or only in a weaker form at another.
pub(super) struct Gap {
    pub lost: Rc<AttachedPlugin>,
    /// The instance that runs instead, and how it admits more.
    pub successor: Option<(Rc<AttachedPlugin>, Weakening)>,
    pub clients: PluginAudience,
    /// False if the plugin may not have refused anybody, or if the same clients may still be refused.
    pub is_certain: bool,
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
        has_any(Before) || has_any(After)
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
        let new = self.plugins.running(After, to, clients)?;
        let logins = Vec::from_iter(new.iter().filter(|it| it.facts.protection_kind() == Some(Authentication)));
        let is_added = |login: &AttachedPlugin| !old.iter().any(|it| it.name == login.name);

        let has_clients = can_occur(clients, &old);

        let mut gaps = Vec::new();
        for lost in &old {
            let Some(kind) = lost.facts.protection_kind() else { continue };
            let successor = match new.iter().find(|it| it.competes_with(lost)) {
                Some(next) => match next.weakening_of(lost) {
                    Some(weakening) => Some((Rc::clone(next), weakening)),
                    None => continue,
                },
                None => None,
            };
            let has_loophole = lost.facts.loophole(lost.config()).is_some();
            if has_loophole && matches!(kind, Limit | Code) {
                continue;
            }

            let is_missed = match &successor {
                Some((next, weakening)) => self.is_clearly_weaker(kind, lost, (next, to), weakening),
                None if kind != Authentication => true,
                // Logins with an anonymous consumer are alternatives, so only the loss of the last one opens access.
                None if has_loophole => logins.is_empty(),
                None => !logins.iter().any(|login| is_added(login) && self.keeps_out(After, login, to)),
            };
            let is_certain = has_clients && is_missed && self.keeps_out(side, lost, from);
            gaps.push(Gap { lost: Rc::clone(lost), successor, clients, is_certain });
        }
        Ok(gaps)
    }

    /// As `gaps`, for all clients: also the consumers and groups that have a plugin of their own at only one place.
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
        Ok(match running.iter().map(|it| it.forwarded_path()).max() {
            Some(ForwardedPath::Diverted) => true,
            Some(ForwardedPath::Answered) => false,
            _ => route.service.is_some() || running.iter().any(|it| it.facts.protection_kind() == Some(Code)),
        })
    }

    /// Whether a login refuses strangers on a route after the write.
    pub(super) fn has_login(&self, route: Attachment, clients: PluginAudience) -> Result<bool, Harm> {
        let running = self.plugins.running(After, route, clients)?;
        Ok(running
            .iter()
            .any(|it| it.facts.protection_kind() == Some(Authentication) && self.keeps_out(After, it, route)))
    }

    /// Adds a finding, or its route to an earlier one. Returns whether the finding takes further routes.
    pub(super) fn add(&self, mut finding: Finding) -> Result<bool, Harm> {
        let culprit = if self.purpose == Purpose::Rollout { finding.cause.1 } else { finding.culprit() };
        let is_hole = matches!(finding.loss, Loss::Exposed { .. });
        let key = (finding.lost.name.clone(), culprit, is_hole);
        let mut findings = self.findings.borrow_mut();
        let move_at = self.positions.borrow().get(&(key.0.clone(), culprit, false)).copied();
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
        let mut personal = plugins.iter().filter(|it| it.audience != PluginAudience::All);
        personal.any(|it| it.facts.fate_of(&stranger, it.config()) == StrangerFate::NobodyPasses)
    }
}

/// Whether requests that meet these plugins can be those of `clients`. Only a login or code identifies a consumer.
fn can_occur(clients: PluginAudience, running: &[Rc<AttachedPlugin>]) -> bool {
    clients == PluginAudience::All
        || running.iter().any(|it| matches!(it.facts.protection_kind(), Some(Authentication | Code)))
}
