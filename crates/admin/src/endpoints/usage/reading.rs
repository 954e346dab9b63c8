//! Collects the counts of all nodes for some counters, and combines them with the credits.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde_json::Value;
use tidegate_cluster::core::view::{Cluster, MemberState};
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_limits::counter::consumption::credits::{Credit, Credits};
use tidegate_limits::counter::consumption::{CountQuery, NodeCounts};
use tidegate_limits::counter::{AnyWindow, Consistency, Counters, WindowCounts};
use tidegate_proto::call::{Call, topics};

use crate::answers::shared::EntityId;
use crate::answers::usage::{ConsumptionRow, CountingPlugin};
use crate::endpoints::usage::probe::FoundMeter;

pub(crate) const USAGE: Call<CountQuery, Vec<NodeCounts>> = topics::usage();

/// Maximum number of counters in one query, which then fits the 4 KiB that nodes of all versions accept.
const QUERY_LEN: usize = 80;

/// The counts of all nodes for one counter.
pub(super) struct ConsumptionReading {
    pub found: FoundMeter,
    /// The rights of a credit that is being given, which no node has yet.
    pub new_rights: u64,
    /// Cluster time of the reading in Unix ms.
    at_ms: u64,
    by_node: BTreeMap<String, NodeCounts>,
    /// The part of these counts that consists of penalties.
    penalties: Option<Box<ConsumptionReading>>,
}

/// Asks all nodes. Also returns the members that did not answer.
pub(super) async fn read(
    cluster: &dyn Cluster,
    counters: &Counters,
    meters: Vec<FoundMeter>,
    unix_ms: u64,
) -> (Vec<ConsumptionReading>, BTreeSet<String>) {
    let view = cluster.view();
    let at_ms = counters.cluster_ms(unix_ms);
    let unread = |found| ConsumptionReading { found, new_rights: 0, at_ms, by_node: BTreeMap::new(), penalties: None };
    let apart = |it: &FoundMeter| Some(FoundMeter { meter: it.meter.penalties()?, plugin_name: "".into(), ..*it });
    let mut penalties: Vec<_> = meters.iter().filter_map(apart).map(unread).collect();
    let mut readings: Vec<_> = meters.into_iter().map(unread).collect();
    let mut queries = Vec::new();
    for part in readings.chunks_mut(QUERY_LEN).chain(penalties.chunks_mut(QUERY_LEN)) {
        let query = CountQuery::new(part.iter().map(|reading| &reading.found.meter), at_ms);
        let own = (view.me.clone(), Ok(counters.node_usage(&query)));
        let peers = cluster.call_all(USAGE, &query);
        queries.push(async move {
            for (node, usages) in peers.await.into_iter().chain([own]) {
                for (reading, usage) in part.iter_mut().zip(usages.unwrap_or_default()) {
                    reading.by_node.insert(node.clone(), usage);
                }
            }
        });
    }
    join_all(queries).await;
    let sliding = readings.iter_mut().filter(|reading| reading.found.meter.penalties().is_some());
    sliding.zip(penalties).for_each(|(reading, penalties)| reading.penalties = Some(Box::new(penalties)));
    let members = view.nodes.into_iter().filter(|member| member.state != MemberState::Left);
    let is_missing = |node: &String| readings.iter().any(|reading| !reading.by_node.contains_key(node));
    let missing = members.map(|member| member.node_id).filter(is_missing).collect();
    (readings, missing)
}

impl ConsumptionReading {
    /// Returns the key of the counter and its current window; `None` for requests in progress.
    pub(super) fn counter(&self) -> Option<(u64, AnyWindow)> {
        let subject = self.found.meter.subject;
        let period = self.found.meter.period?;
        Some((Counters::key(subject, period), AnyWindow::at(period, self.at_ms / 1000)))
    }

    pub(super) fn has_counts(&self) -> bool {
        self.counts().iter().any(|(_, counts)| *counts != [0, 0])
    }

    /// Returns the resets after which nothing is used. If nodes count alone, one that has nothing to reset gets a reset
    /// too, so that it does not take over that of another node when it starts again.
    pub(super) fn resets(&self, credits: &Credits) -> Vec<Credit> {
        let Some((key, current)) = self.counter() else { return Vec::new() };
        let by_node = self.counts();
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

    /// Returns the counter as responses show it. `plugin` is the document of its plugin entity.
    pub(super) fn row(&self, credits: &Credits, plugin: &Value) -> ConsumptionRow {
        let FoundMeter { plugin_id, plugin_name, meter } = &self.found;
        let counter = self.counter();
        let totals = self.counts().into_iter().map(|(node, counts)| {
            let Some((key, window)) = counter else { return (node, counts[0], 0) };
            let weighted =
                |[current, previous]: [u64; 2]| WindowCounts { window, current, previous, at_ms: self.at_ms }.usage();
            let mut given = windows(window).map(|window| credits.in_window(key, window).on_node(node));
            (node, weighted(counts), weighted(std::array::from_fn(|_| given.next().unwrap_or(0))))
        });
        let totals: Vec<_> = totals.collect();
        let by_node = totals
            .iter()
            .filter_map(|(node, counted, credit)| Some(((*node)?.to_owned(), counted.saturating_sub(*credit))));
        let most_used = totals.iter().max_by_key(|(_, counted, credit)| i128::from(*counted) - i128::from(*credit));
        let (node, counted, credit) = most_used.copied().unwrap_or_default();
        let penalty = self.penalty(node).min(counted);
        // Only the unspent rights of a strict limit outlast the nodes that leave.
        let mut used = counted.saturating_sub(credit);
        let mut remaining = meter.limit.saturating_add(credit).saturating_sub(counted);
        if meter.consistency == Consistency::Strict {
            remaining = remaining.min(self.sum(|usage| usage.spare).saturating_add(self.new_rights));
            used = used.max(meter.limit.saturating_sub(remaining));
        }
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
            period: meter.period.map(|period| period.to_string()),
            window_start: counter.map(|(_, window)| window.start_s()),
            window_end: counter.map(|(_, window)| window.end_s()),
            limit: meter.limit,
            counted: counted - penalty,
            penalty,
            credit,
            used,
            remaining,
            waiting: counter.is_none().then(|| self.sum(|usage| usage.waiting)),
            nodes: (meter.consistency == Consistency::Local).then(|| BTreeMap::from_iter(by_node)),
        }
    }

    /// Returns the counts of the current and the previous window: those of each node if nodes count alone, and else
    /// those of the cluster, without a node.
    ///
    /// The sum of the nodes' own counts lacks processes that have ended, and the total on one node lacks counts that
    /// were not reported to it. Neither is too high, so the greater one is used.
    fn counts(&self) -> Vec<(Option<&str>, [u64; 2])> {
        if self.found.meter.consistency == Consistency::Local {
            return self.by_node.iter().map(|(node, usage)| (Some(node.as_str()), usage.own)).collect();
        }
        let count = |at: usize| {
            let totals = self.by_node.values().map(|usage| usage.total[at]);
            totals.fold(self.sum(|usage| usage.own[at]), u64::max)
        };
        vec![(None, [count(0), count(1)])]
    }

    /// Returns the penalties that still count, for one of the nodes of `counts`.
    fn penalty(&self, node: Option<&str>) -> u64 {
        let counts = self.penalties.iter().flat_map(|it| it.counts()).find(|(other, _)| *other == node);
        counts.zip(self.counter()).map_or(0, |((_, [current, previous]), (_, window))| {
            WindowCounts { window, current, previous, at_ms: self.at_ms }.usage()
        })
    }

    fn sum(&self, number: impl Fn(&NodeCounts) -> u64) -> u64 {
        self.by_node.values().map(number).fold(0, u64::saturating_add)
    }
}

/// Returns the windows whose counts decide: the current one, and for a sliding limit the previous one.
fn windows(current: AnyWindow) -> impl Iterator<Item = AnyWindow> {
    std::iter::once(current).chain(current.period.is_sliding().then(|| current.previous()))
}

/// Whether the document of a plugin entity describes limits that refuse nothing.
pub(super) fn is_shadow(plugin: &Value) -> bool {
    plugin["config"]["shadow"] == true
}
