//! No limit suffers from a zero-downtime restart. Requests run, wait and are throttled while their nodes restart at random,
//! also several times during one request. The run judges only what clients see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_counters::in_flight::{HeldSlot, SlotLimit};
use tidegate_limits::counter::attempt::CountHold;
use tidegate_limits::counter::decision::{
    QuotaAnswer, RateAttempt, RateWait, SharedLimits, SlotAttempt, SlotWait, SuccessorWait,
};
use tidegate_limits::counter::quota::{
    QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait,
};
use tidegate_limits::counter::strict::{ConfiguredLimit, CounterFamily};
use tidegate_limits::counter::{
    AnyLimit, AnyPeriod, AnyWindow, Charge, Consistency, Counters, LimitHit, Period, Window,
};
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::draining::LateFolder;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

const MOVES: usize = 24;
const STEP_MS: u64 = 20;
/// The limit of `Client::Throttled` in 10 s, the pause between its tries in ms, and their number.
const THROTTLED_LIMIT: u64 = 4;
const THROTTLE_MS: u64 = 5_000;
const THROTTLED_TRIES: u64 = 4;
/// The monthly limit of the other clients that count, and the units that a request of `Client::Priced` reserves.
const MONTHLY_LIMIT: u64 = 600;
const RESERVED_UNITS: u64 = 20;
const PERMIT_WAIT: Duration = Duration::from_secs(3);
const QUEUE: SlotLimit = SlotLimit { places: 2, queue_len: 1_000, is_shared: false };
const WORKERS: SlotLimit = SlotLimit { places: 5, queue_len: 0, is_shared: true };
/// What a node with these round trips sets as the delay of reports about slots.
const REPORT_DELAY: Duration = Duration::from_millis(900);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Client {
    /// Sends to the first node only, and is decided again after each refusal.
    Throttled(Consistency),
    /// Has a strict limit, which decides when a plugin has read the body.
    Uploading,
    /// Has a quota. Each request reserves `RESERVED_UNITS`, and costs 1.
    Priced(Consistency),
    /// Waits for a slot of the first node.
    Queued,
    /// One of as many workers as its limit has slots. Each sends one request after the other, to any node.
    Roaming,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Law {
    NeverExceeded,
    BelowTheLimitMeansServed,
    CountsAreExact,
}

struct Request {
    client: Client,
    node: usize,
    /// Those of the process that has accepted the request.
    counters: Arc<Counters>,
    /// Virtual time of the next step, and of the first try of the present decision.
    due_ms: u64,
    began_ms: u64,
    /// Time for which the service works on the request.
    service_ms: u64,
    tries: u64,
    stage: Stage,
}

enum Stage {
    Undecided,
    Rate(Box<RateWait>),
    Slot(Box<SlotWait>),
    Quota { _wait: Box<QuotaWait> },
    AskedQuota(Box<SuccessorWait<QuotaAnswer>>),
    AtService(Held),
}

enum Held {
    Count(Option<Box<CountHold>>),
    Units(Box<QuotaHold>),
    Slot { _slot: HeldSlot },
}

struct RestartRun {
    cluster: LimitCluster,
    random: Random,
    /// Whether successors are of this release. Otherwise they answer no question and take no permit back, as 0.4 does.
    is_current_release: bool,
    folders: Vec<LateFolder>,
    requests: Vec<Request>,
    /// By client and start of the window.
    admitted: BTreeMap<(Client, u64), u64>,
    has_workers: bool,
    /// Whether refusals are expected, because a client uses its limit up.
    is_exhausting: bool,
    broken: BTreeMap<(Law, Client), String>,
}

impl Client {
    const COUNTING: [Self; 3] =
        [Self::Uploading, Self::Priced(Consistency::Strict), Self::Priced(Consistency::Cluster)];

    fn subject(self, counters: &Counters) -> u64 {
        counters.subject(Uuid::nil(), Uuid::max(), format!("{self:?}").as_bytes())
    }

    fn family(self) -> CounterFamily {
        CounterFamily(if self == Self::Uploading { 101 } else { 102 })
    }

    fn limit(self) -> AnyLimit {
        match self {
            Self::Throttled(_) => AnyLimit { period: AnyPeriod::fixed(10).unwrap(), limit: THROTTLED_LIMIT as f64 },
            _ => AnyLimit { period: Period::Month.into(), limit: MONTHLY_LIMIT as f64 },
        }
    }

    fn quota(self, counters: &Counters) -> QuotaLimit {
        let mode = if self == Self::Priced(Consistency::Cluster) { QuotaMode::Hard } else { QuotaMode::Strict };
        let period = Period::Month.into();
        QuotaLimit { subject: self.subject(counters), family: self.family(), period, limit: MONTHLY_LIMIT, mode }
    }
}

impl RestartRun {
    fn new(seed: u64, is_current_release: bool) -> Self {
        let nodes = if seed.is_multiple_of(3) { 1 } else { 3 };
        let month: AnyWindow = Window::at(Period::Month.into(), EPOCH_MS / 1_000);
        let mut cluster = LimitCluster::unstarted(nodes, seed, true, (month.end_s() - 20 * 86_400 - 40_000) * 1_000);
        let strict = [Client::Uploading, Client::Priced(Consistency::Strict)].map(|client| ConfiguredLimit {
            plugin: Uuid::from_u128(client.family().0.into()),
            family: client.family(),
            period: Period::Month.into(),
            limit: MONTHLY_LIMIT,
        });
        cluster.options.strict_limits = Some(vec![BTreeSet::from(strict); nodes]);
        cluster.start_all();
        cluster.run_ms(15_000);
        // A simulated node writes the first weights after a random delay. Strict limits admit nothing without them.
        assert!(cluster.run_until(60_000, |cluster| (0..nodes).all(|node| cluster.weights(node).is_some())));
        for node in 0..nodes {
            cluster.process(node).counters.in_progress().set_report_delay(REPORT_DELAY);
        }

        Self {
            cluster,
            random: Random(seed ^ 0x7265_6c6f),
            is_current_release,
            folders: (0..nodes).map(|_| LateFolder::default()).collect(),
            requests: Vec::new(),
            admitted: BTreeMap::new(),
            has_workers: false,
            is_exhausting: false,
            broken: BTreeMap::new(),
        }
    }

    fn require(&mut self, holds: bool, law: Law, client: Client, text: impl FnOnce() -> String) {
        if !holds {
            let at_ms = self.cluster.now_ms();
            self.broken.entry((law, client)).or_insert_with(|| format!("at {at_ms} ms: {}", text()));
        }
    }

    fn random_move(&mut self) {
        let node = self.random.below(self.folders.len());
        let shared = [Consistency::Cluster, Consistency::Local][self.random.below(2)];
        let priced = [Consistency::Cluster, Consistency::Strict, Consistency::Strict][self.random.below(3)];
        match self.random.below(10) {
            0..4 => self.restart(node),
            4 => self.send(Client::Throttled(shared), 0, 8),
            5 => self.send(Client::Uploading, node, 6),
            6 | 7 => self.send(Client::Priced(priced), node, 2),
            8 => self.send(Client::Queued, 0, 3),
            _ if self.has_workers => {}
            _ => {
                self.has_workers = true;
                self.send(Client::Roaming, node, WORKERS.places.into());
            }
        }
        let pause_ms = [0, 100, 1_000, 3_000, 6_000][self.random.below(5)];
        self.run_ms(pause_ms);
    }

    fn send(&mut self, client: Client, node: usize, count: u64) {
        for _ in 0..count {
            let is_prompt = client == Client::Roaming || self.is_exhausting || self.random.chance(0.5);
            let due_ms = self.cluster.now_ms() + if is_prompt { 0 } else { self.random.between(1, 8_000) };
            let service_ms = match client {
                Client::Roaming => 300,
                Client::Priced(_) if !self.is_exhausting => self.random.between(1, 9_000),
                Client::Queued => self.random.between(1, 3_000),
                _ => 0,
            };
            let counters = self.cluster.process(node).counters.clone();
            let stage = Stage::Undecided;
            self.requests.push(Request {
                client,
                node,
                counters,
                due_ms,
                began_ms: due_ms,
                service_ms,
                tries: 0,
                stage,
            });
        }
    }

    fn restart(&mut self, node: usize) {
        self.folders[node].begin_release(&mut self.cluster, node, self.is_current_release);
        for _ in 0..1_000 {
            if self.cluster.process(node).rights.is_saved() {
                break;
            }
            self.step();
        }
        self.folders[node].hand_over(&mut self.cluster, node);
        self.cluster.process(node).counters.in_progress().set_report_delay(REPORT_DELAY);
        self.folders[node].read(&mut self.cluster, node, self.is_current_release);
    }

    fn run_ms(&mut self, ms: u64) {
        (0..ms / STEP_MS).for_each(|_| self.step());
    }

    fn step(&mut self) {
        self.cluster.run_ms(STEP_MS);
        for request in std::mem::take(&mut self.requests) {
            let next = if request.due_ms <= self.cluster.now_ms() { self.advance(request) } else { Some(request) };
            self.requests.extend(next);
        }
        let is_running = |it: &&Request| it.client == Client::Queued && matches!(it.stage, Stage::AtService(_));
        let running = self.requests.iter().filter(is_running).count();
        self.require(running <= QUEUE.places as usize, Law::NeverExceeded, Client::Queued, || format!("{running} run"));

        // The two sides look at the folder at their own times.
        for (node, folder) in self.folders.iter_mut().enumerate().filter(|(_, folder)| !folder.is_idle()) {
            if self.random.chance(0.6) {
                folder.write(self.cluster.unix_ms(node));
                folder.end_drained(|counters| self.requests.iter().any(|it| Arc::ptr_eq(&it.counters, counters)));
            }
            if self.random.chance(0.6) {
                folder.read(&mut self.cluster, node, self.is_current_release);
            }
        }
    }

    /// Takes the next step of a request. Returns `None` if it has ended.
    fn advance(&mut self, mut request: Request) -> Option<Request> {
        let Request { client, node, .. } = request;
        let counters = request.counters.clone();
        let unix_ms = self.cluster.unix_ms(node);
        let waited = Duration::from_millis(self.cluster.now_ms() - request.began_ms);
        self.cluster.enter(node);

        match (std::mem::replace(&mut request.stage, Stage::Undecided), client) {
            (Stage::Undecided, Client::Throttled(_) | Client::Uploading) => {
                let consistency = if let Client::Throttled(it) = client { it } else { Consistency::Strict };
                let is_held = self.random.chance(0.5);
                let hit = LimitHit { subject: client.subject(&counters), consistency, charge: Charge::ONE, is_held };
                let attempt = counters.decide_rate(&hit, &[client.limit()], (client.family(), PERMIT_WAIT), unix_ms);
                self.on_rate(request, attempt, None)
            }
            (Stage::Rate(wait), _) => {
                let ended = wait.ended_window(unix_ms);
                self.on_rate(request, wait.retry(unix_ms), ended)
            }
            (Stage::Undecided, Client::Queued | Client::Roaming) => {
                let limit = if client == Client::Queued { QUEUE } else { WORKERS };
                let attempt = counters.decide_slot(client.subject(&counters), limit, Duration::from_secs(600));
                self.on_slot(request, attempt)
            }
            (Stage::Slot(wait), _) => self.on_slot(request, wait.retry(waited)),
            (stage @ (Stage::Undecided | Stage::Quota { .. }), _) => {
                let waited = matches!(stage, Stage::Quota { .. }).then_some(waited);
                drop(stage);
                self.try_quota(request, waited)
            }
            (Stage::AskedQuota(wait), _) => match wait.try_finish(waited) {
                Ok(answer) => self.on_quota(request, answer.into_outcome(&mut [QuotaUse::default()])),
                Err(wait) => Some(Request { stage: Stage::AskedQuota(Box::new(wait)), ..request }),
            },
            (Stage::AtService(held), _) => {
                match held {
                    Held::Count(hold) => hold.into_iter().for_each(|hold| hold.settle(unix_ms)),
                    Held::Units(mut hold) => hold.settle_as_admitted(1, unix_ms),
                    Held::Slot { .. } => drop(held),
                }
                self.roam(client);
                None
            }
        }
    }

    /// Lets a worker send its next request. The connections of a node that restarts wait for the successor.
    fn roam(&mut self, client: Client) {
        if client == Client::Roaming && self.has_workers {
            let node = self.random.below(self.folders.len());
            self.send(client, node, 1);
        }
    }

    /// `ended` is the window in which the request arrived, if it is decided in that window after its end.
    fn on_rate(&mut self, mut request: Request, attempt: RateAttempt, ended: Option<AnyWindow>) -> Option<Request> {
        let ruling = match attempt {
            Ok(ruling) => ruling,
            Err(wait) => return Some(Request { stage: Stage::Rate(wait), ..request }),
        };
        if ruling.verdict.admitted {
            let at_ms = ended.map_or(ruling.verdict.at_ms, |window| window.start_s() * 1_000);
            return Some(self.admit(request, Held::Count(ruling.hold), at_ms));
        }
        if request.client == Client::Uploading {
            return self.refuse(&request);
        }
        request.tries += 1;
        request.due_ms = self.cluster.now_ms() + THROTTLE_MS;
        request.began_ms = request.due_ms;
        (request.tries < THROTTLED_TRIES).then_some(request)
    }

    fn on_slot(&mut self, request: Request, attempt: SlotAttempt) -> Option<Request> {
        match attempt {
            Ok(Some((slot, _))) => {
                let due_ms = self.cluster.now_ms() + request.service_ms;
                Some(Request { due_ms, stage: Stage::AtService(Held::Slot { _slot: slot }), ..request })
            }
            Ok(None) => self.refuse(&request),
            Err(wait) => Some(Request { stage: Stage::Slot(wait), ..request }),
        }
    }

    fn try_quota(&mut self, request: Request, waited: Option<Duration>) -> Option<Request> {
        let limit = request.client.quota(&request.counters);
        let quota = QuotaRequest {
            payer: limit.subject,
            limits: &[limit],
            units: if self.is_exhausting { 1 } else { RESERVED_UNITS },
            is_held: true,
            is_shadow: false,
            waited,
            rights_wait: PERMIT_WAIT,
        };
        let unix_ms = self.cluster.unix_ms(request.node);
        match request.counters.decide_quota(&quota, SharedLimits::default(), &mut [QuotaUse::default()], unix_ms) {
            Ok(outcome) => self.on_quota(request, outcome),
            Err(wait) => Some(Request { stage: Stage::AskedQuota(wait), ..request }),
        }
    }

    fn on_quota(&mut self, request: Request, outcome: QuotaOutcome) -> Option<Request> {
        match outcome {
            QuotaOutcome::Admitted(hold) => {
                let at_ms = self.cluster.now(request.node).cluster_ms;
                Some(self.admit(request, Held::Units(hold.unwrap()), at_ms))
            }
            QuotaOutcome::Refused { .. } => self.refuse(&request),
            QuotaOutcome::Waits(wait) => Some(Request { stage: Stage::Quota { _wait: wait }, ..request }),
        }
    }

    fn admit(&mut self, request: Request, held: Held, at_ms: u64) -> Request {
        let limit = request.client.limit();
        let admitted =
            self.admitted.entry((request.client, Window::at(limit.period, at_ms / 1_000).start_s())).or_default();
        *admitted += 1;
        let admitted = *admitted;
        let text = || format!("{admitted} requests were admitted in one window");
        self.require(admitted <= limit.max_requests(), Law::NeverExceeded, request.client, text);
        Request { due_ms: self.cluster.now_ms() + request.service_ms, stage: Stage::AtService(held), ..request }
    }

    /// Ends a request of a client that stays below its limit, except at the end of the run.
    fn refuse(&mut self, request: &Request) -> Option<Request> {
        let is_draining = !Arc::ptr_eq(&request.counters, &self.cluster.process(request.node).counters);
        let text = || format!("node {} refuses a request, in a draining process: {is_draining}", request.node);
        self.require(self.is_exhausting, Law::BelowTheLimitMeansServed, request.client, text);
        self.roam(request.client);
        None
    }

    fn admitted_in_month(&self, client: Client) -> u64 {
        self.admitted.iter().filter(|((other, _), _)| *other == client).map(|(_, count)| count).sum()
    }

    fn complete_requests(&mut self) {
        for _ in 0..600_000 / STEP_MS {
            if self.requests.is_empty() && self.folders.iter().all(LateFolder::is_idle) {
                return;
            }
            self.step();
        }
        panic!("a request or a draining process does not end");
    }

    /// Checks that all nodes show what was used, and that the rest of each strict limit is admitted.
    fn finish(&mut self) {
        self.has_workers = false;
        self.complete_requests();
        self.run_ms(15_000);
        for (client, node) in Client::COUNTING
            .into_iter()
            .flat_map(|it| (0..self.folders.len()).map(move |node| (it, node)))
            .collect::<Vec<_>>()
        {
            let counters = &self.cluster.process(node).counters;
            let limit = client.quota(counters);
            let used = counters.quota_use(limit.subject, &limit, self.cluster.unix_ms(node)).used;
            let admitted = self.admitted_in_month(client);
            self.require(used == admitted, Law::CountsAreExact, client, || {
                format!("node {node} shows {used} of {admitted}")
            });
        }

        self.is_exhausting = true;
        for client in [Client::Uploading, Client::Priced(Consistency::Strict)] {
            for _ in 0..MONTHLY_LIMIT / 100 + 2 {
                self.send(client, 0, 100);
                self.complete_requests();
            }
            let admitted = self.admitted_in_month(client);
            self.require(admitted == MONTHLY_LIMIT, Law::CountsAreExact, client, || {
                format!("the month admits {admitted}")
            });
        }
    }
}

fn broken_laws(seed: u64, is_current_release: bool) -> BTreeMap<(Law, Client), String> {
    let mut run = RestartRun::new(seed, is_current_release);
    (0..MOVES).for_each(|_| run.random_move());
    run.finish();
    run.broken
}

#[test]
fn random_restarts_break_no_law() {
    let runs = Seeds::search(0..12).map(|seed| (seed, broken_laws(seed, true)));
    let broken = Vec::from_iter(runs.filter(|(_, broken)| !broken.is_empty()));
    assert!(broken.is_empty(), "the seeds that break a law: {broken:#?}");
}

#[test]
fn the_search_finds_the_faults_of_a_process_that_decides_alone() {
    let found = BTreeMap::from_iter([0, 3, 6, 9].into_iter().flat_map(|seed| broken_laws(seed, false)));
    println!("{found:#?}");
    for fault in [
        (Law::CountsAreExact, Client::Priced(Consistency::Strict)),
        (Law::NeverExceeded, Client::Throttled(Consistency::Cluster)),
        (Law::BelowTheLimitMeansServed, Client::Uploading),
    ] {
        assert!(found.contains_key(&fault), "{fault:?} is not among {found:#?}");
    }
}
