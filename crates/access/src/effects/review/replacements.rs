//! Finds the instances that take the place of a guard or a limit for requests that they do not handle themselves.
//!
//! Of the instances with one name, the *winner* runs in place of the *loser*. That is a finding if the winner's condition
//! is false for a request that the loser would meet, or if the winner lacks a rule by `lost_rule`. Only the later state is
//! read, so files and writes in any order get the same warning. A label on one of the two makes both run.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_json::Value;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, shown};
use tidegate_entity::kind::plugin_facts::counting::SharedCounters;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::{Authentication, Code, Limit, Restriction};
use tidegate_entity::kind::plugin_facts::weakening::Weakening;
use uuid::Uuid;

use crate::effects::attached::PluginAudience::{self, All, Consumer, Group};
use crate::effects::attached::{AttachedPlugin, AttachedPlugins};
use crate::effects::exemptions::{names, parameter};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::{Analysis, Gap, ROUTES_TRIED_MAX, can_occur};
use crate::effects::review::finding::{Finding, Loss, is_tier};
use crate::effects::review::instances::begins;
use crate::effects::transition::Attachment;
use crate::effects::transition::WriteSide::After;

/// Maximum number of the plugins of consumers with which an instance is compared, and again of those with a condition.
/// Most of them are alike.
const CONSUMER_PLUGINS_MAX: usize = 200;
/// Maximum number of the instances of written routes, or of the routes of a new login, that are compared with those of
/// consumers and groups.
const ROUTE_PLUGINS_MAX: usize = 20;

/// The search of one review.
struct Search<'s, 'a> {
    analysis: &'s Analysis<'a>,
    /// The instances of consumers and groups, by their name.
    personal: BTreeMap<String, AttachedPlugins>,
    /// The routes that are examined; `None` for all.
    routes: Option<Vec<Attachment>>,
    /// The written instances that have been shadows.
    ended_trials: BTreeSet<Uuid>,
}

pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let mut search = Search::new(analysis);
    let mut seen = BTreeSet::new();
    for plugin in analysis.write.after.draft.visible(Kind::PLUGINS).filter_map(|it| analysis.plugins.read(it)) {
        if may_guard(&plugin) && seen.insert(likeness(analysis, &plugin)) {
            search.as_winner(&plugin)?;
        }
    }
    Ok(())
}

/// Finds the replacements in which a written plugin, route or membership takes part.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let write = analysis.write;
    let mut search = Search::new(analysis);
    let mut routes = analysis.written_routes();
    for edit in write.edits(Kind::PLUGINS) {
        let [old, new] = [&edit.before, &edit.after].map(|it| analysis.plugins.read(it.as_ref()?));
        if let Some(new) = new.as_ref().filter(|it| may_guard(it)) {
            if old.as_ref().is_some_and(|old| old.layer().is_shadow) {
                search.ended_trials.insert(edit.id);
            }
            search.as_winner(new)?;
            search.as_loser(new)?;
        }
        // Without this instance, a more specific one replaces the next wider one.
        if let Some(old) = old.filter(|old| may_guard(old) && new.as_ref().is_none_or(|new| !new.competes_with(old))) {
            for winner in search.above(&old)? {
                search.as_winner(&winner)?;
            }
        }
        // With a login, the instances of consumers begin to apply, and conditions on consumers begin to hold.
        if let Some(login) = new.filter(|it| it.is_login() && begins(edit) && depends_on_logins(analysis)) {
            routes.extend(write.routes_within(login.attachment));
        }
    }

    for edit in write.edits(Kind::CONSUMER_GROUP_CONSUMERS) {
        let consumer = edit.after.as_ref().and_then(|it| it.reference("consumer"));
        for plugin in analysis.plugins.of_owner(After, "consumer", consumer).iter().filter(|it| may_guard(it)) {
            for other in analysis.plugins.personal(After, plugin.audience) {
                search.judge(plugin, &other)?;
                search.judge(&other, plugin)?;
            }
        }
    }
    search.on_routes(routes.into_iter().collect())
}

/// Whether an edit adds a consumer with plugins of its own to a group. This is no lookup.
pub(super) fn joins_with_plugins(edit: &EntityEdit, draft: &Draft<'_>) -> bool {
    let membership = edit.after.as_ref().filter(|_| edit.kind == Kind::CONSUMER_GROUP_CONSUMERS);
    let Some(consumer) = membership.and_then(|it| it.reference("consumer")) else { return false };
    let own = |earlier: &Draft<'_>| {
        Vec::from_iter(earlier.children(Kind::PLUGINS, "consumer", consumer).iter().map(|it| it.id()))
    };
    !draft.peek_found(Kind::PLUGINS, own).is_empty()
}

impl<'s, 'a> Search<'s, 'a> {
    fn new(analysis: &'s Analysis<'a>) -> Self {
        Self { analysis, personal: BTreeMap::new(), routes: None, ended_trials: BTreeSet::new() }
    }

    fn as_winner(&mut self, winner: &Rc<AttachedPlugin>) -> Result<(), Harm> {
        let plugins = &self.analysis.plugins;
        let mut losers = match self.analysis.write.intersection(winner.attachment, winner.attachment) {
            Some(place) if winner.audience == All => plugins.for_everybody(After, place),
            _ => plugins.rivals(winner)?,
        };
        losers.extend(plugins.personal(After, winner.audience));
        let (links, ..) = winner.rank();
        if links > 1 && !matches!(winner.audience, Consumer(_)) {
            losers.extend(self.personal(&winner.name).iter().cloned());
        }
        losers.iter().try_for_each(|loser| self.judge(winner, loser))
    }

    fn as_loser(&mut self, loser: &Rc<AttachedPlugin>) -> Result<(), Harm> {
        self.above(loser)?.iter().try_for_each(|winner| self.judge(winner, loser))
    }

    /// Returns the instances that may replace `loser`.
    fn above(&mut self, loser: &AttachedPlugin) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let mut winners = self.analysis.plugins.rivals(loser)?;
        winners.extend(self.analysis.plugins.personal(After, loser.audience));
        if !matches!(loser.audience, Consumer(_)) {
            winners.extend(self.personal(&loser.name).iter().cloned());
        }
        winners.retain(|it| it.rank() > loser.rank() && it.competes_with(loser));
        Ok(winners)
    }

    /// Compares the instances that apply to some routes. It reads none of another route.
    fn on_routes(&mut self, routes: Vec<Attachment>) -> Result<(), Harm> {
        if routes.is_empty() {
            return Ok(());
        }
        let plugins = &self.analysis.plugins;
        self.routes = Some(routes.clone());

        let mut seen = BTreeSet::new();
        let mut compared = 0;
        for route in routes {
            let shared = plugins.for_everybody(After, route);
            for plugin in shared.iter().filter(|it| may_guard(it) && seen.insert(it.entity.id())) {
                shared.iter().try_for_each(|loser| self.judge(plugin, loser))?;
                let personal = self.personal(&plugin.name);
                compared += usize::from(!personal.is_empty());
                if compared > ROUTE_PLUGINS_MAX {
                    continue;
                }
                for other in personal.iter() {
                    self.judge(plugin, other)?;
                    self.judge(other, plugin)?;
                }
            }
        }

        let state = self.analysis.write.after.draft;
        let mut names = state.plugin_names(PluginPlace::Group);
        names.extend(state.plugin_names(PluginPlace::Consumer));
        for name in names {
            for winner in self.personal(name).iter().filter(|it| may_guard(it)) {
                plugins.personal(After, winner.audience).iter().try_for_each(|loser| self.judge(winner, loser))?;
            }
        }
        Ok(())
    }

    /// Returns the instances of groups with a name, and one of each `likeness` among those of the first consumers.
    fn personal(&mut self, name: &str) -> AttachedPlugins {
        let analysis = self.analysis;
        let read = || {
            let ids = analysis.write.after.draft.plugins_named(PluginPlace::Consumer, name);
            let mut all = analysis.plugins.read_all(After, ids.into_iter().take(CONSUMER_PLUGINS_MAX));
            let conditional = analysis.plugins.conditional().iter();
            let of_consumers = conditional.filter(|it| it.name == name && matches!(it.audience, Consumer(_)));
            all.extend(of_consumers.take(CONSUMER_PLUGINS_MAX).cloned());

            let mut seen = BTreeSet::new();
            all.retain(|it| seen.insert(likeness(analysis, it)));
            analysis.plugins.named(After, PluginPlace::Group, name).iter().cloned().chain(all).collect()
        };
        Rc::clone(self.personal.entry(name.to_owned()).or_insert_with(read))
    }

    fn judge(&self, winner: &Rc<AttachedPlugin>, loser: &Rc<AttachedPlugin>) -> Result<(), Harm> {
        let write = self.analysis.write;
        write.spend(1)?;
        if winner.rank() <= loser.rank() || !winner.competes_with(loser) || !may_guard(loser) || winner.is_exemption() {
            return Ok(());
        }
        let Some(clients) = common_audience(self.analysis, winner, loser) else { return Ok(()) };
        let ends_trial = [winner, loser].iter().any(|it| self.ended_trials.contains(&it.entity.id()));
        let weakening = lost_rule(winner, loser, ends_trial);
        if weakening.is_none() && winner.always_covers(loser) {
            return Ok(());
        }

        let Some(place) = write.intersection(winner.attachment, loser.attachment) else { return Ok(()) };
        let routes = match &self.routes {
            Some(routes) => Vec::from_iter(routes.iter().copied().filter(|it| place.includes(*it))),
            None => write.routes_within(place).take(ROUTES_TRIED_MAX).collect(),
        };
        for route in routes.into_iter().take(ROUTES_TRIED_MAX) {
            if let Some(finding) = finding_at(self.analysis, [winner, loser], weakening.as_ref(), route, clients)?
                && !self.analysis.add(finding)?
            {
                break;
            }
        }
        Ok(())
    }
}

/// Returns what the requests of `clients` lose on one route.
fn finding_at(
    analysis: &Analysis<'_>,
    pair: [&AttachedPlugin; 2],
    weakening: Option<&Weakening>,
    route: Attachment,
    clients: PluginAudience,
) -> Result<Option<Finding>, Harm> {
    let eligible = analysis.plugins.eligible(After, route, clients)?;
    let [Some(winner), Some(loser)] = pair.map(|own| eligible.iter().find(|it| it.entity.id() == own.entity.id()))
    else {
        return Ok(None);
    };
    let running = analysis.plugins.running(After, route, clients)?;
    let may_be_idle = matches!(loser.facts.protection_kind(), Some(Authentication | Code));
    if !can_occur(clients, &running)
        || running.iter().any(|it| is_copy(it, loser))
        || analysis.is_meant_open(route, loser)
        || (may_be_idle && !analysis.keeps_out(After, loser, route))
    {
        return Ok(None);
    }

    let above = eligible.iter().filter(|it| it.rank() > loser.rank() && it.competes_with(loser));
    let above = Vec::from_iter(above.map(Rc::as_ref));
    let is_next = above.iter().all(|it| it.rank() >= winner.rank());
    let is_selected = above.iter().all(|it| it.rank() <= winner.rank());
    let confirmed = |loss: Loss, evaded: &[&AttachedPlugin]| -> Result<Option<Finding>, Harm> {
        let lost = Rc::clone(loser);
        let gap = Gap { lost, successor: None, clients, is_certain: true, skipped: None, example: None };
        let Gap { is_certain, lost, example, .. } = analysis.confirmed(gap, (After, route), route, evaded)?;
        let cause = (Kind::PLUGINS, winner.entity.id());
        Ok(is_certain.then(|| Finding { cause, lost, loss, clients, routes: Vec::from_iter(route.route), example }))
    };

    // No example can choose a header that a login sets.
    let identity = Vec::from_iter(running.iter().flat_map(|it| it.identity_headers()));
    let is_identity = |name: &str| identity.iter().any(|it| names(it, name));
    let may_skip = |it: &&AttachedPlugin| {
        it.condition.is_some()
            && !it.is_meant_to_replace()
            && !it.is_exemption()
            && !it.tested_fields().iter().filter_map(parameter).any(is_identity)
    };
    // A replaced winner counts too, so that one review names all instances that need a label.
    if is_next && above.iter().all(may_skip) {
        let stands_in = |it: &&AttachedPlugin| {
            loser.is_login() && it.is_login() && it.name != loser.name && analysis.keeps_out(After, it, route)
        };
        let evaded = Vec::from_iter(running.iter().map(Rc::as_ref).filter(stands_in).chain(above));
        if let Some(finding) = confirmed(Loss::Skipped(Rc::clone(winner)), &evaded)? {
            return Ok(Some(finding));
        }
    }
    match weakening {
        Some(weakening) if is_selected && (is_next || is_tier(winner, loser)) => {
            confirmed(Loss::Replaced { by: Rc::clone(winner), weakening: weakening.clone() }, &[])
        }
        _ => Ok(None),
    }
}

/// Returns a rule of `loser` that `winner` lacks. Another number, another allow list or another plan is the purpose of an
/// exception, and so is no lost rule, except in these cases:
///
/// - A tier admits more than the limit of a route, which is probably there because the route is expensive.
/// - A trial ends. The shadow has run beside the other instance until now.
fn lost_rule(winner: &AttachedPlugin, loser: &AttachedPlugin, ends_trial: bool) -> Option<Weakening> {
    match loser.facts.protection_kind()? {
        Restriction => {
            let is_lifted = |it: &Weakening| ConfigView::from(winner.config()).list(&it.field).is_empty();
            winner.weakening_of(loser).filter(|it| (it.is_certain && is_lifted(it)) || it.field == "deny")
        }
        Limit => lost_quota(winner, loser, ends_trial).or_else(|| lost_limit(winner, loser, ends_trial)),
        Authentication | Code => None,
    }
}

fn lost_limit(winner: &AttachedPlugin, loser: &AttachedPlugin, ends_trial: bool) -> Option<Weakening> {
    if is_tier(winner, loser)
        && loser.attachment.route.is_some()
        && winner.layer().stack_key.is_empty()
        && let Some(weakening) = winner.weakening_of(loser).filter(|it| it.is_certain)
    {
        return Some(weakening);
    }

    let is_for_everybody = winner.audience == All && loser.audience == All;
    match (is_for_everybody, ends_trial) {
        (true, true) => lost_window(winner, loser).or_else(|| looser_limit(winner, loser)),
        (true, false) => lost_window(winner, loser).or_else(|| lost_statuses(winner, loser)),
        (false, true) => lost_window(winner, loser),
        (false, false) => None,
    }
}

fn lost_quota(winner: &AttachedPlugin, loser: &AttachedPlugin, ends_trial: bool) -> Option<Weakening> {
    let is_plan = |it: &AttachedPlugin| it.attachment.route.is_none() && it.condition.is_none();
    if winner.audience != All && is_plan(winner) && is_plan(loser) && !ends_trial {
        return None;
    }
    let [kept, all] = [winner, loser].map(|it| it.facts.shared_counters(it.config()));
    all.iter().filter(|it| !kept.contains(it)).find_map(|lost| match lost {
        SharedCounters::Quota { name, .. } => {
            Some(Weakening::certain("limits", format!("the limit '{}' is gone", shown(name))))
        }
        SharedCounters::Namespace(_) | SharedCounters::Attachment => None,
    })
}

fn lost_window(winner: &AttachedPlugin, loser: &AttachedPlugin) -> Option<Weakening> {
    const FIELD: &str = "window_size";
    let [kept, all] = [winner, loser].map(|it| {
        let lengths = it.config()[FIELD].as_array().into_iter().flatten();
        Vec::from_iter(lengths.filter_map(Value::as_f64))
    });
    let length_s = all.into_iter().find(|it| !kept.contains(it))?;
    looser_limit(winner, loser)?;
    Some(Weakening::certain(FIELD, format!("the limit per {length_s} s is gone")))
}

/// A limit on failed logins lets all other requests pass. For a quota, the same field is a part of the price.
fn lost_statuses(winner: &AttachedPlugin, loser: &AttachedPlugin) -> Option<Weakening> {
    const FIELD: &str = "count_statuses";
    let is_lost = !winner.is_quota() && loser.config()[FIELD].is_null() && !winner.config()[FIELD].is_null();
    is_lost.then(|| Weakening::certain(FIELD, "only responses with some statuses still count"))
}

/// Returns how `winner` may admit more, apart from its `namespace`: two instances usually have counters of their own.
fn looser_limit(winner: &AttachedPlugin, loser: &AttachedPlugin) -> Option<Weakening> {
    let mut config = loser.config().clone();
    if let Some(namespace) = config.get_mut("namespace") {
        namespace.clone_from(&winner.config()["namespace"]);
    }
    loser.facts.weakening(&config, winner.config())
}

/// Whether `one` enforces the same as `other`, under another label.
fn is_copy(one: &AttachedPlugin, other: &AttachedPlugin) -> bool {
    one.name != other.name && one.is_same_plugin(other) && one.config() == other.config() && one.always_covers(other)
}

/// Whether an instance can refuse requests, or answer them in place of the service.
fn may_guard(plugin: &AttachedPlugin) -> bool {
    match plugin.facts.protection_kind() {
        Some(Authentication | Restriction) => true,
        Some(Limit) => !plugin.layer().is_shadow,
        Some(Code) => plugin.facts.loophole(plugin.config()).is_none(),
        None => plugin.forwarded_path() == ForwardedPath::Answered,
    }
}

/// Returns the clients to whom both instances apply. Two groups are taken for alternatives.
fn common_audience(analysis: &Analysis<'_>, one: &AttachedPlugin, other: &AttachedPlugin) -> Option<PluginAudience> {
    match (one.audience.min(other.audience), one.audience.max(other.audience)) {
        (All, clients) => Some(clients),
        (group @ Group(_), clients @ Consumer(_)) => {
            analysis.plugins.personal(After, clients).iter().any(|it| it.audience == group).then_some(clients)
        }
        (wider, clients) => (wider == clients).then_some(clients),
    }
}

/// Returns what the instances of many consumers have in common, so that the first one can stand for all.
fn likeness(analysis: &Analysis<'_>, plugin: &AttachedPlugin) -> impl Ord + use<> {
    let id = (!matches!(plugin.audience, Consumer(_))).then(|| plugin.entity.id());
    let personal = analysis.plugins.personal(After, plugin.audience);
    let of_groups = personal.iter().filter(|it| it.name == plugin.name && matches!(it.audience, Group(_)));
    let groups = BTreeSet::from_iter(of_groups.map(|it| it.audience));
    let condition = plugin.condition.as_ref().map(|it| it.text().to_string());
    let config = id.is_none().then(|| plugin.config().to_string());
    (id, groups, plugin.name.clone(), plugin.attachment, config, condition, plugin.is_meant_to_replace())
}

fn depends_on_logins(analysis: &Analysis<'_>) -> bool {
    let state = analysis.write.after.draft;
    [PluginPlace::Consumer, PluginPlace::Group].iter().any(|place| !state.plugin_names(*place).is_empty())
        || analysis.plugins.conditional().iter().any(|it| it.tested_fields().iter().any(|field| field.is_of_login()))
}
