//! Says in sentences what refuses a client now, and what else its limits do. The verdicts decide; this only words them.

use std::collections::BTreeSet;

use tidegate_base::order::Order;
use tidegate_limits::counter::verdict::{LimitEffect, LimitObstacle, LimitPrice, LimitVerdict, ObstacleCause};
use uuid::Uuid;

use crate::answers::diagnosis::{ClientBlock, ClientDiagnosis};
use crate::answers::usage::ConsumptionRow;
use crate::endpoints::usage::probe::RouteRule;
use crate::endpoints::usage::reading::RouteVerdicts;

/// Maximum number of nodes that a sentence names.
const NAMED_MAX: usize = 5;

/// What the sentences need besides the rows and their verdicts.
pub(super) struct Circumstances<'a> {
    /// Whether the client has a valid credential.
    pub has_credential: bool,
    /// The route and the service of the client's latest refused request.
    pub latest: Option<(Uuid, Option<Uuid>)>,
    /// The nodes that an operator has removed lately.
    pub removed: Vec<String>,
    /// The sentences of `tidegate cluster status` about absent permits, and about a node that spends none.
    pub why_absent: Option<String>,
    pub why_closed: Option<String>,
    /// Returns the name of a route, if the caller may see it.
    pub route_name: &'a dyn Fn(Uuid) -> Option<String>,
}

/// One row of a diagnosis.
struct ShownLimit<'a> {
    row: &'a ConsumptionRow,
    is_shared: bool,
    missing: &'a [String],
    around: &'a Circumstances<'a>,
}

/// Returns the reasons, in the order in which a request meets their causes, and the notes. `verdicts` has those of
/// `data`, and then those of `shared`.
pub(super) fn of(
    diagnosis: &ClientDiagnosis,
    verdicts: &[RouteVerdicts],
    around: &Circumstances<'_>,
) -> (Vec<String>, Vec<String>) {
    let mut reasons = Vec::from_iter(diagnosis.blocks.iter().map(of_block));
    if let Some(key) = diagnosis.expired_keys.first().filter(|_| !around.has_credential) {
        reasons.push(format!("The consumer has no valid key: its last one expired at {}.", time(key.expires_at)));
    }

    let mut refusals = Vec::new();
    let mut notes = Vec::new();
    let own = diagnosis.data.iter().map(|row| (row, false));
    for ((row, is_shared), verdicts) in own.chain(diagnosis.shared.iter().map(|row| (row, true))).zip(verdicts) {
        let limit = ShownLimit { row, is_shared, missing: &diagnosis.missing, around };
        let mut covered = BTreeSet::new();
        let mut names_permits = false;
        for (applied, verdict) in verdicts {
            for obstacle in &verdict.obstacles {
                // What stops a cheaper request on a node also stops this one.
                if obstacle.nodes.iter().all(|node| covered.contains(node)) {
                    continue;
                }
                covered.extend(&obstacle.nodes);
                names_permits |= obstacle.cause == ObstacleCause::Permits;

                let sentence = limit.sentence(applied, verdict, obstacle);
                match sentence {
                    Some(sentence) if applied.rule.effect.refuses() && !obstacle.is_queued => {
                        refusals.push(((limit.is_elsewhere(), stage(applied), applied.turn), sentence));
                    }
                    other => notes.extend(other),
                }
            }
        }
        if row.absent > 0 && !names_permits {
            notes.push(format!("The limit {} lacks permits: {}", limit.name(), limit.absent_permits()));
        }
    }

    refusals.order_by_key(|(order, _)| *order);
    reasons.extend(refusals.into_iter().map(|(_, sentence)| sentence));
    (reasons, notes)
}

/// Returns when a limit decides: before the request is sent, when a model is called, or at the response.
fn stage(applied: &RouteRule) -> u8 {
    match (applied.rule.effect, applied.rule.price) {
        (LimitEffect::RefusalOfResponse, _) => 2,
        (_, LimitPrice::OfCall) => 1,
        _ => 0,
    }
}

impl ShownLimit<'_> {
    /// Returns `None` if the obstacle has no effect that is worth a sentence.
    fn sentence(&self, applied: &RouteRule, verdict: &LimitVerdict, obstacle: &LimitObstacle) -> Option<String> {
        let row = self.row;
        let name = self.name();
        let place = if obstacle.is_everywhere { String::new() } else { format!(" on {}", listed(&obstacle.nodes)) };
        if applied.rule.effect == LimitEffect::Overage {
            let excess = row.spent().saturating_sub(row.limit.saturating_add(row.credit));
            let allowance = self.allowance(None);
            let overage = format!("The soft limit {name} refuses nothing: {excess} used beyond {allowance}.");
            return (excess > 0).then_some(overage);
        }

        let LimitObstacle { left, taken, .. } = *obstacle;
        let allowance = self.allowance(obstacle.room_at_ms);
        let price = self.price(applied, verdict);
        let rest = if left == 1 { "1 unit is left".to_owned() } else { format!("{left} units are left") };
        let state = match obstacle.cause {
            ObstacleCause::Counts if left == 0 => format!("is used up{place}: {allowance}."),
            ObstacleCause::Counts => format!("has too little left{place}: {rest}{price}. It allows {allowance}."),
            ObstacleCause::InFlight if row.period.is_none() => format!("is used up{place}: {allowance}."),
            ObstacleCause::InFlight => {
                format!("is taken{place}: {rest}, running requests hold {taken}{price}. It allows {allowance}.")
            }
            ObstacleCause::Permits if row.absent > 0 => format!("lacks permits{place}: {}", self.absent_permits()),
            ObstacleCause::Permits if !applied.rule.awaits_permits => {
                format!(
                    "lacks permits{place}: other nodes have them, and with strict_wait_ms 0 no request waits for them."
                )
            }
            ObstacleCause::Permits => format!(
                "lacks permits{place}: no peer passes its own on. {}",
                remedy(self.around.why_absent.as_deref())
            ),
            ObstacleCause::Closed => {
                format!("is strict, and spends no permits{place} now. {}", remedy(self.around.why_closed.as_deref()))
            }
            ObstacleCause::Forecast => {
                format!("keeps its rest{place} for {}: {rest}. It allows {allowance}.", self.silent_nodes())
            }
        };

        let mut sentence = format!("The limit {name} {state}");
        match applied.rule.effect {
            LimitEffect::Shadow => sentence += " It is in shadow mode, so it refuses nothing.",
            LimitEffect::RefusalOfResponse => sentence += " It refuses the requests whose response uses this unit.",
            _ if obstacle.is_queued => sentence += " Further requests wait in its queue.",
            _ => {}
        }
        if self.is_shared {
            sentence += &format!(" All clients with the same {} share it.", row.limit_by);
        }
        if applied.spares_guests {
            sentence += " It does not apply to anonymous clients.";
        }
        if applied.is_conditional {
            sentence += " It applies only where its condition holds.";
        }
        Some(sentence)
    }

    fn name(&self) -> String {
        let plugin = &self.row.plugin;
        let name = plugin.instance_name.as_deref().unwrap_or(&plugin.name);
        self.row.unit.as_ref().map_or_else(|| name.to_owned(), |unit| format!("{name} ({unit})"))
    }

    /// Returns the limit with its credit and its window. A sliding limit has room again at `room_at_ms`.
    fn allowance(&self, room_at_ms: Option<u64>) -> String {
        let ConsumptionRow { limit, credit, period, window_end, .. } = self.row;
        let Some(period) = period else { return format!("{limit} at a time") };
        let credit = if *credit > 0 { format!(" plus a credit of {credit}") } else { String::new() };
        match room_at_ms.map(|at_ms| at_ms.div_ceil(1000)).filter(|at_s| Some(*at_s) != *window_end) {
            Some(at_s) => format!("{limit} per {period}{credit}, with room again at {}", time(Some(at_s))),
            None => format!("{limit} per {period}{credit}, in the window that ends at {}", time(*window_end)),
        }
    }

    /// Returns the clause about a request that needs more than one unit.
    fn price(&self, applied: &RouteRule, verdict: &LimitVerdict) -> String {
        let Some(need) = verdict.need.filter(|need| *need > 1) else { return String::new() };
        if applied.rule.price == LimitPrice::OfCall {
            return format!(", and a call like the latest needs {need}");
        }
        match ((self.around.route_name)(applied.route), applied.routes) {
            (Some(name), 1) => format!(", and the route {name} costs {need}"),
            (Some(name), routes) => format!(", and {routes} routes, such as {name}, cost {need}"),
            (None, _) => format!(", and a route costs {need}"),
        }
    }

    /// Returns the sentences about the permits that no answering node has.
    fn absent_permits(&self) -> String {
        let absent = self.row.absent;
        let permits = if absent == 1 { "1 permit is".to_owned() } else { format!("{absent} permits are") };
        let removed = &self.around.removed;
        let mut holders = Vec::new();
        if !self.missing.is_empty() {
            holders.push(self.silent_nodes());
        }
        if !removed.is_empty() {
            holders.push(format!(
                "{}, which {} removed",
                listed(removed),
                if removed.len() == 1 { "was" } else { "were" }
            ));
        }

        let place =
            if holders.is_empty() { "missing".to_owned() } else { format!("with {}", holders.join(", or with ")) };
        let remedy = remedy(self.around.why_absent.as_deref());
        format!("{} used; {permits} {place}. It allows {}. {remedy}", self.row.spent(), self.allowance(None))
    }

    fn silent_nodes(&self) -> String {
        format!("{}, which {} not answer", listed(self.missing), if self.missing.len() == 1 { "does" } else { "do" })
    }

    /// Whether the limit belongs to another route or service than the client's latest refused request.
    fn is_elsewhere(&self) -> bool {
        let Some((route, service)) = self.around.latest else { return false };
        let row = self.row;
        let counted = |attribute: &str| row.identifier.parse::<Uuid>().ok().filter(|_| row.limit_by == attribute);
        let of_route = row.route.map(|it| it.id).or_else(|| counted("route"));
        let of_service = row.service.map(|it| it.id).or_else(|| counted("service"));
        of_route.is_some_and(|id| id != route) || of_service.is_some_and(|id| Some(id) != service)
    }
}

fn remedy(problem: Option<&str>) -> String {
    match problem {
        Some(problem) => format!("The cluster status says: {problem}."),
        None => "If this lasts, 'tidegate cluster status' has the cause and the fix.".to_owned(),
    }
}

fn of_block(block: &ClientBlock) -> String {
    let target = block.ip.as_ref().map_or_else(|| "The client".to_owned(), |ip| format!("The address {ip}"));
    let end = block.expires_at.map(|end_s| format!(" until {}", time(Some(end_s)))).unwrap_or_default();
    let reason = block.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    format!("{target} is blocked{end}{reason}.")
}

/// Returns "a, b", or "a, b and 3 more" if there are too many.
fn listed(nodes: &[String]) -> String {
    match nodes.split_at_checked(NAMED_MAX) {
        Some((named, more)) if !more.is_empty() => format!("{} and {} more", named.join(", "), more.len()),
        _ => nodes.join(", "),
    }
}

fn time(unix_s: Option<u64>) -> String {
    let at = unix_s.and_then(|unix_s| jiff::Timestamp::from_second(unix_s.try_into().ok()?).ok());
    at.map(|at| at.to_string()).unwrap_or_default()
}
