//! Collects the readings of all nodes for some counters, and shows them as rows.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde_json::Value;
use tidegate_cluster::core::view::{Cluster, MemberState};
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_limits::counter::consumption::credits::{Credit, Credits};
use tidegate_limits::counter::verdict::{CounterFigures, CounterSurvey, LimitVerdict, NodeReading, RoomQuery};
use tidegate_limits::counter::{AnyWindow, Consistency, Counters};
use tidegate_proto::call::{Call, topics};

use crate::answers::shared::EntityId;
use crate::answers::usage::{ConsumptionRow, CountingPlugin};
use crate::endpoints::usage::probe::{FoundMeter, RouteRule};

pub(crate) const USAGE: Call<RoomQuery, Vec<NodeReading>> = topics::usage();

/// Maximum number of counters in one query, which then fits the 4 KiB that nodes of all versions accept.
const QUERY_LEN: usize = 40;

/// The readings of all nodes for one counter.
pub(super) struct ConsumptionReading {
    pub found: FoundMeter,
    /// The rights of a credit that is being given, which no node has yet.
    pub new_rights: u64,
    survey: CounterSurvey,
}

/// The verdicts of one counter for the routes on which it applies, the cheapest first.
pub(super) type RouteVerdicts = Vec<(RouteRule, LimitVerdict)>;

/// Asks all nodes. Also returns the members that did not answer.
pub(super) async fn read(
    cluster: &dyn Cluster,
    counters: &Counters,
    meters: Vec<FoundMeter>,
    unix_ms: u64,
) -> (Vec<ConsumptionReading>, BTreeSet<String>) {
    // Also has the members that this process has never reached.
    let view = cluster.attendance().view;
    let at_ms = counters.cluster_ms(unix_ms);
    let unread = |meter| CounterSurvey::new(meter, at_ms);
    let mut penalties = Vec::from_iter(meters.iter().filter_map(|found| found.meter.penalties()).map(unread));
    let mut surveys = Vec::from_iter(meters.iter().map(|found| unread(found.meter.clone())));

    let mut queries = Vec::new();
    for part in surveys.chunks_mut(QUERY_LEN).chain(penalties.chunks_mut(QUERY_LEN)) {
        let query = RoomQuery::new(part.iter().map(CounterSurvey::meter), at_ms);
        let own = (view.me.clone(), Ok(counters.node_readings(&query)));
        let peers = cluster.call_all(USAGE, &query);
        queries.push(async move {
            for (node, readings) in peers.await.into_iter().chain([own]) {
                for (survey, reading) in part.iter_mut().zip(readings.unwrap_or_default()) {
                    survey.add(node.clone(), reading);
                }
            }
        });
    }
    join_all(queries).await;
    let sliding = surveys.iter_mut().filter(|survey| survey.meter().penalties().is_some());
    for (survey, penalties) in sliding.zip(penalties) {
        survey.set_penalties(penalties);
    }

    let members = view.nodes.into_iter().filter(|member| member.state != MemberState::Left);
    let is_missing = |node: &String| surveys.iter().any(|survey| !survey.has_answer_of(node));
    let missing = members.map(|member| member.node_id).filter(is_missing).collect();
    let reading = |(found, survey)| ConsumptionReading { found, new_rights: 0, survey };
    (meters.into_iter().zip(surveys).map(reading).collect(), missing)
}

impl ConsumptionReading {
    /// Returns the key of the counter and its current window; `None` for requests in progress.
    pub(super) fn counter(&self) -> Option<(u64, AnyWindow)> {
        self.survey.counter()
    }

    pub(super) fn has_counts(&self) -> bool {
        self.survey.counts().iter().any(|(_, counts)| *counts != [0, 0])
    }

    /// Returns the resets after which nothing is used. If nodes count alone, one that has nothing to reset gets a reset
    /// too, so that it does not take over that of another node when it starts again.
    pub(super) fn resets(&self, credits: &Credits) -> Vec<Credit> {
        let Some((key, current)) = self.counter() else { return Vec::new() };
        let by_node = self.survey.counts();
        let mut resets = Vec::new();
        for (at, window) in windows(current).enumerate() {
            let given = credits.in_window(key, window);
            if by_node.iter().any(|(node, counts)| counts[at] > given.on_node(*node)) {
                resets.extend(by_node.iter().map(|(node, counts)| Credit {
                    is_reset: true,
                    node: node.map(str::to_owned),
                    ..Credit::new(key, window, counts[at].saturating_sub(given.granted))
                }));
            }
        }
        resets
    }

    /// `lacks_nodes` is whether a member has not answered.
    pub(super) fn verdicts(&self, credits: &Credits, lacks_nodes: bool) -> RouteVerdicts {
        let judge = |applied: &RouteRule| (applied.clone(), self.survey.verdict(&applied.rule, credits, lacks_nodes));
        self.found.rules.iter().map(judge).collect()
    }

    /// Returns the counter as responses show it, without a verdict. `plugin` is the document of its plugin entity.
    pub(super) fn row(&self, credits: &Credits, plugin: &Value) -> ConsumptionRow {
        let FoundMeter { plugin_id, plugin_name, meter, is_soft, .. } = &self.found;
        let counter = self.counter();
        let CounterFigures { counted, penalty, credit, held, absent, free, waiting, .. } =
            self.survey.figures(credits, self.new_rights);

        // `used` and `remaining` keep the meanings with which they were released.
        let mut used = (counted + penalty).saturating_sub(credit);
        let mut remaining = meter.limit.saturating_add(credit).saturating_sub(counted + penalty);
        if meter.consistency == Consistency::Strict {
            remaining = free;
            used = used.max(meter.limit.saturating_sub(remaining));
        }
        let usages = self.survey.usages(credits).into_iter();
        let by_node = usages.filter_map(|(node, usage, credit)| Some((node?.to_owned(), usage.saturating_sub(credit))));

        let instance_name = plugin["instance_name"].as_str().map(str::to_owned);
        let condition = plugin[CONDITION].as_str().map(str::to_owned);
        ConsumptionRow {
            plugin: CountingPlugin { id: *plugin_id, name: plugin_name.clone(), instance_name, condition },
            route: EntityId::of(&plugin["route"]),
            service: EntityId::of(&plugin["service"]),
            limit_by: meter.limit_by.join("+"),
            identifier: meter.identifier.clone(),
            user: None,
            unit: meter.unit.clone(),
            policy: meter.consistency.into(),
            shadow: is_shadow(plugin),
            soft: *is_soft,
            period: meter.period.map(|period| period.to_string()),
            window_start: counter.map(|(_, window)| window.start_s()),
            window_end: counter.map(|(_, window)| window.end_s()),
            limit: meter.limit,
            counted,
            penalty,
            credit,
            held,
            absent,
            free: Some(free),
            used,
            remaining,
            waiting: counter.is_none().then_some(waiting),
            nodes: (meter.consistency == Consistency::Local).then(|| BTreeMap::from_iter(by_node)),
            cost: None,
            refused_on: None,
        }
    }
}

/// Adds to a row what its limit would do with the next request.
pub(super) fn add_verdicts(row: &mut ConsumptionRow, verdicts: &RouteVerdicts) {
    let enforced = verdicts.iter().filter(|(applied, _)| applied.rule.effect.refuses());
    let refusals = enforced.flat_map(|(_, verdict)| &verdict.obstacles).filter(|obstacle| !obstacle.is_queued);
    let nodes = BTreeSet::from_iter(refusals.flat_map(|obstacle| &obstacle.nodes));
    row.refused_on = Some(nodes.into_iter().cloned().collect());
    row.cost = verdicts.iter().filter_map(|(_, verdict)| verdict.need).max();
}

/// Returns the windows whose counts decide: the current one, and for a sliding limit the previous one.
fn windows(current: AnyWindow) -> impl Iterator<Item = AnyWindow> {
    std::iter::once(current).chain(current.period.is_sliding().then(|| current.previous()))
}

/// Whether the document of a plugin entity describes limits that refuse nothing.
pub(super) fn is_shadow(plugin: &Value) -> bool {
    plugin["config"]["shadow"] == true
}
