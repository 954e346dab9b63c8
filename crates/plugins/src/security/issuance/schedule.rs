//! Decides when a name needs an order, and which node makes it. Times are Unix seconds.
//!
//! The alive nodes are ranked for each name by a hash. The first acts when the name is due, and each further one
//! `TURN_S` later, if nobody has claimed the name by then. A claim ends with its lease, or when its node is lost. The
//! next node then continues the same order.

use std::collections::HashMap;

use uuid::Uuid;

use crate::security::issuance::config::AcmeConfig;
use crate::security::issuance::records::{ADVISED_ISSUES_MAX, ISSUES_MAX, NameRecord, RenewalAdvice};

const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;

/// Duration of a claim.
pub const LEASE_S: i64 = 180;
/// Time that a node waits for each node that ranks before it, and the number of nodes that it waits for at most.
const TURN_S: i64 = 10;
const TURNS_MAX: usize = 6;
/// Maximum number of names that one node works on at a time.
const JOBS_MAX: usize = 4;
/// The least pauses after failures in a row; the last one repeats. Let's Encrypt permits five failures in an hour.
const PAUSES_S: [i64; 5] = [1, 60, 600, 6_000, DAY_S];
/// A certificate that is valid for less than this is renewed after half of its life, others after two thirds.
const SHORT_LIFE_S: i64 = 10 * DAY_S;
/// The period in which `ISSUES_MAX` certificates are ordered at most, unless their life is shorter.
const ISSUE_PERIOD_S: i64 = 7 * DAY_S;
/// Time in which the peers of a new process connect, and the time that it waits at most for missing ones.
const CONNECT_S: i64 = 2;
const CONNECT_MAX_S: i64 = 10;

/// A name that needs a certificate.
pub struct WantedName {
    pub name: String,
    /// The start and the end of the validity of its certificate.
    pub validity: Option<(i64, i64)>,
    pub record: NameRecord,
}

/// The cluster as this node sees it.
#[derive(Default)]
pub struct IssuerPeers {
    pub me: String,
    pub has_mesh: bool,
    /// The peers that are alive, and those that are known and not alive.
    pub alive: Vec<String>,
    pub lost: Vec<String>,
    /// Whether the alive nodes have the same records.
    pub is_converged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AcmeJob {
    Order,
    AskForAdvice,
}

/// What this node does next.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AcmePlan {
    /// The jobs to start, each with the position of its name.
    pub jobs: Vec<(usize, AcmeJob)>,
    /// When to plan again, unless a record changes or a job ends before.
    pub wake_at_s: Option<i64>,
}

/// The state of one node's decisions.
pub struct AcmeScheduler {
    started_s: i64,
    running: HashMap<String, AcmeJob>,
    /// Since when this node has seen a job as due and unclaimed.
    due_since_s: HashMap<(String, AcmeJob), i64>,
    /// Until when no job starts, because the store has failed.
    paused_until_s: i64,
}

impl WantedName {
    /// Returns the time of the next order.
    pub fn order_at_s(&self, config: &AcmeConfig) -> i64 {
        let record = &self.record;
        if record.is_requested {
            return self.request_at_s(config);
        }
        let has_other_issuer = record.issuer.as_ref().is_some_and(|issuer| issuer.authority != config.api_uri);
        let is_unfinished = record.claim.is_some() || record.order.is_some();
        let renewal_s = self.renewal_at_s(config).filter(|_| !has_other_issuer && !is_unfinished);
        let allowed_s = (!is_unfinished).then(|| self.allowed_at_s());
        [renewal_s, allowed_s, self.retry_at_s()].into_iter().flatten().fold(self.request_at_s(config), i64::max)
    }

    /// Returns the time from which the number of earlier certificates permits another. A renewal that the authority
    /// advises is exempt from the weekly limit (RFC 9773 §4.2).
    fn allowed_at_s(&self) -> i64 {
        let life_s = self.validity.map_or(i64::MAX, |(start_s, end_s)| end_s - start_s);
        let after = |count: usize, period_s: i64| {
            let oldest_s = self.record.issued_at.iter().rev().nth(count - 1);
            oldest_s.map_or(0, |oldest_s| oldest_s.saturating_add(period_s.min(life_s)))
        };
        let advised_s = self.advice().and_then(|advice| advice.renew_at).unwrap_or(i64::MAX);
        after(ISSUES_MAX, ISSUE_PERIOD_S).min(advised_s.max(after(ADVISED_ISSUES_MAX, DAY_S)))
    }

    /// Returns the time from which an operator can ask for an order.
    pub fn request_at_s(&self, config: &AcmeConfig) -> i64 {
        let failure = self.record.failure.as_ref();
        failure.map_or(0, |failure| failure.retry_at.max(failure.at.saturating_add(config.fail_backoff_s)))
    }

    /// Returns the time at which the certificate is due: when the authority advises, or else after a share of its life.
    /// Advice cannot use up the last sixth, and `renew_threshold_days` counts up to half of the life.
    fn renewal_at_s(&self, config: &AcmeConfig) -> Option<i64> {
        let (start_s, end_s) = self.validity?;
        let life_s = end_s - start_s;
        let due_s = match self.advice().and_then(|advice| advice.renew_at) {
            Some(advised_s) => advised_s.min(end_s - life_s / 6),
            None => end_s - life_s / if life_s < SHORT_LIFE_S { 2 } else { 3 },
        };
        Some(due_s.min(end_s - config.renew_threshold_s.min(life_s / 2)))
    }

    /// Returns the end of the pause after a failure. It shrinks to an hour as a certificate nears its expiry.
    fn retry_at_s(&self) -> Option<i64> {
        let failure = self.record.failure.as_ref()?;
        let pause_s = PAUSES_S[(failure.count as usize).clamp(1, PAUSES_S.len()) - 1];
        let left_s = self.validity.map(|(_, end_s)| end_s.saturating_sub(failure.at)).filter(|left_s| *left_s > 0);
        Some(failure.at.saturating_add(left_s.map_or(pause_s, |left_s| pause_s.min(HOUR_S.max(left_s / 4)))))
    }

    fn advice(&self) -> Option<&RenewalAdvice> {
        let (start_s, _) = self.validity?;
        self.record.advice.as_ref().filter(|advice| advice.not_before == start_s)
    }

    /// Returns the next job and its time.
    fn next_job(&self, config: &AcmeConfig, now_s: i64) -> (AcmeJob, i64) {
        let order_s = self.order_at_s(config);
        match self.validity.map(|_| self.advice().map_or(0, |advice| advice.ask_at)) {
            Some(ask_s) if ask_s.max(now_s) < order_s => (AcmeJob::AskForAdvice, ask_s),
            _ => (AcmeJob::Order, order_s),
        }
    }
}

impl RenewalAdvice {
    /// Returns the advice for a certificate. `window`: the times that the authority suggests. `pause_s`: its
    /// `Retry-After`, or 0. The moment in the window depends on `name` only, so it is the same after each question.
    pub fn new(name: &str, not_before_s: i64, window: Option<(i64, i64)>, pause_s: i64, now_s: i64) -> Self {
        let moment =
            |(start_s, end_s): (i64, i64)| start_s + (hash(name, "") % (end_s - start_s).unsigned_abs()).cast_signed();
        let renew_at = window.filter(|(start_s, end_s)| start_s < end_s).map(moment);
        let pause_s = if pause_s == 0 { 6 * HOUR_S } else { pause_s.clamp(60, 12 * HOUR_S) };
        Self { not_before: not_before_s, renew_at, ask_at: now_s + pause_s }
    }
}

impl IssuerPeers {
    /// Returns how long this node leaves a name to others.
    fn delay_s(&self, name: &str) -> i64 {
        let own = hash(name, &self.me);
        self.alive.iter().filter(|peer| hash(name, peer) < own).take(TURNS_MAX).map(|_| TURN_S).sum()
    }

    /// Whether a peer works on the name. One that is not known, as without a mesh, does so until its lease ends.
    fn is_working_on(&self, wanted: &WantedName, now_s: i64) -> bool {
        let claim = wanted.record.claim.as_ref();
        claim.is_some_and(|claim| claim.node != self.me && claim.until > now_s && !self.lost.contains(&claim.node))
    }
}

impl AcmeScheduler {
    pub fn new(now_s: i64) -> Self {
        Self { started_s: now_s, running: HashMap::new(), due_since_s: HashMap::new(), paused_until_s: 0 }
    }

    /// Returns the jobs to start now, which count as running until `ended`. `names` have the same order on all nodes.
    pub fn plan(
        &mut self,
        config: &AcmeConfig,
        names: &[WantedName],
        has_account: bool,
        peers: &IssuerPeers,
        now_s: i64,
    ) -> AcmePlan {
        let mut plan = AcmePlan::default();
        if config.obstacle.is_some() || names.is_empty() {
            return plan;
        }
        if now_s < self.paused_until_s || self.awaits_peers(peers, now_s) {
            plan.wake_at_s = Some(self.paused_until_s.max(now_s + 1));
            return plan;
        }
        let mut wake_at = |at_s: i64| plan.wake_at_s = Some(plan.wake_at_s.map_or(at_s, |other_s| other_s.min(at_s)));
        let previous = std::mem::take(&mut self.due_since_s);
        // The first order creates the account. Until then there is no other one, so that the cluster has one account.
        let mut has_order = self.running.values().any(|job| *job == AcmeJob::Order)
            || names.iter().any(|wanted| peers.is_working_on(wanted, now_s));
        for (position, wanted) in names.iter().enumerate() {
            let (job, at_s) = wanted.next_job(config, now_s);
            if self.running.contains_key(&wanted.name) {
                continue;
            }
            if peers.is_working_on(wanted, now_s) || at_s > now_s {
                // No event reports the loss of a peer.
                wake_at(if peers.is_working_on(wanted, now_s) { now_s + 1 } else { at_s });
                continue;
            }
            if job == AcmeJob::Order && std::mem::replace(&mut has_order, true) && !has_account {
                continue;
            }
            let key = (wanted.name.clone(), job);
            let since_s = previous.get(&key).copied().unwrap_or(now_s);
            let delay_s = if wanted.record.is_claimed_by(&peers.me) { 0 } else { peers.delay_s(&wanted.name) };
            if since_s + delay_s <= now_s && self.running.len() < JOBS_MAX {
                self.running.insert(key.0, job);
                plan.jobs.push((position, job));
                continue;
            }
            if since_s + delay_s > now_s {
                wake_at(since_s + delay_s);
            }
            self.due_since_s.insert(key, since_s);
        }
        plan
    }

    /// Records the end of a job. `is_stored`: whether the store has accepted its writes.
    pub fn ended(&mut self, name: &str, is_stored: bool, now_s: i64) {
        self.running.remove(name);
        if !is_stored {
            self.paused_until_s = now_s + TURN_S;
        }
    }

    /// Whether this process is new, and may lack peers or their records.
    fn awaits_peers(&self, peers: &IssuerPeers, now_s: i64) -> bool {
        let is_complete = !peers.alive.is_empty() && peers.lost.is_empty() && peers.is_converged;
        peers.has_mesh && now_s <= self.started_s + if is_complete { CONNECT_S } else { CONNECT_MAX_S }
    }
}

/// Returns a number that is the same on all nodes and in all releases.
fn hash(name: &str, node: &str) -> u64 {
    Uuid::new_v5(&Uuid::NAMESPACE_DNS, format!("{name} {node}").as_bytes()).as_u64_pair().0
}
