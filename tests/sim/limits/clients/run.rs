//! Sends the requests of a scenario to a simulated cluster without faults.

use std::collections::BTreeSet;
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_limits::counter::AnyWindow;
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::limits::clients::outcome::{ClientLedger, ClientOutcome, DecidedRequest};
use crate::limits::clients::plugin::{LimitPlugin, OpenUnit, PluginCall, PluginStep, PluginWait};
use crate::limits::clients::scenario::{Behaviour, ClientScenario, Itinerary, Series};
use crate::limits::run::START_MS;
use crate::network::event_queue::EventQueue;

/// Unix time in ms at which the clients begin: noon, when all windows up to an hour begin.
const BEGIN_MS: u64 = START_MS + 12 * 3_600_000;
/// Interval in ms at which a request that waits for a permit looks for a change.
const WATCH_MS: u64 = 5;
/// The time for which a request waits for slots that peers may have freed, as a node sets it for round trips of 250 ms.
const REPORT_DELAY: Duration = Duration::from_millis(800);

#[derive(Clone, Copy)]
struct ClientRequest {
    client: usize,
    node: usize,
    arrived_ms: u64,
    /// The time of the refusal whose `Retry-After` this request obeys.
    retry_of_ms: Option<u64>,
}

enum ClientEvent {
    Arrival(ClientRequest),
    /// A look at a waiting request, whose next try is due at this time at the latest.
    Waiting(ClientRequest, u64, PluginWait),
    Response(usize, OpenUnit),
}

/// Times are Unix ms, and all clocks are exact.
struct ClientRun<'a> {
    scenario: &'a ClientScenario,
    cluster: LimitCluster,
    random: Random,
    events: EventQueue<ClientEvent>,
    /// The subject and the counts of each client.
    clients: Vec<(u64, ClientLedger)>,
    outcome: ClientOutcome,
}

/// Runs a scenario until all its requests have their response.
pub fn run_clients(scenario: &ClientScenario, seed: u64) -> ClientOutcome {
    let mut run = ClientRun {
        scenario,
        cluster: start_cluster(scenario, seed),
        random: Random(seed),
        events: EventQueue::default(),
        clients: Vec::new(),
        outcome: ClientOutcome::default(),
    };
    for _ in 0..scenario.clients() {
        run.add_client();
    }

    while let Some((at_us, event)) = run.events.pop(u64::MAX) {
        let pause_ms = at_us / 1_000 - run.cluster.true_ms();
        if pause_ms > 0 {
            run.cluster.run_ms(pause_ms);
        }
        run.perform(event);
    }

    for (_, ledger) in run.clients {
        ledger.close(&mut run.outcome);
    }
    run.outcome
}

/// Returns a cluster with a database that serves, at `BEGIN_MS`.
fn start_cluster(scenario: &ClientScenario, seed: u64) -> LimitCluster {
    let nodes = scenario.nodes;
    // A single node first waits for peers.
    let start_up_ms = if nodes == 1 { 15_000 } else { 8_000 };
    let mut cluster = LimitCluster::unstarted(nodes, seed ^ 0x636c_6965, true, BEGIN_MS - start_up_ms);
    cluster.world.network.delays = scenario.delays;
    cluster.options.corrects_clock = false;
    cluster.options.strict_limits = Some(vec![BTreeSet::from_iter(scenario.rule.strict_limit()); nodes]);

    for node in 0..nodes {
        cluster.start_process(node);
    }
    cluster.run_ms(start_up_ms);
    for node in 0..nodes {
        cluster.process(node).counters.in_progress().set_report_delay(REPORT_DELAY);
    }
    assert!((0..nodes).all(|node| cluster.process(node).is_serving()), "a node does not serve after {start_up_ms} ms");
    cluster
}

impl ClientRun<'_> {
    /// Schedules the requests of a script, which begins at any time of a second, or the first request of each thread.
    fn add_client(&mut self) {
        let scenario = self.scenario;
        let client = self.clients.len();
        let home = self.random.below(scenario.nodes);
        let (begin_ms, script) = match scenario.behaviour {
            Behaviour::Script(ref script) => (BEGIN_MS + self.random.between(0, 999), script.clone()),
            Behaviour::Threads { count, route, .. } => (BEGIN_MS, vec![Series::burst(0, count, route)]),
        };
        let subject = self.cluster.process(0).counters.subject(Uuid::nil(), Uuid::nil(), &[client as u8]);
        self.clients.push((subject, ClientLedger::new(scenario.rule, begin_ms + scenario.warm_up_ms)));

        for Series { from_ms, count, over_ms, route } in script {
            for number in 0..count {
                let places = match route {
                    Itinerary::Home => 0,
                    Itinerary::Away(places) => places,
                    Itinerary::InRegion => (home ^ (number as usize % 2)) + scenario.nodes - home,
                    Itinerary::InTurn => number as usize,
                    Itinerary::AtRandom => self.random.below(scenario.nodes),
                };
                let node = (home + places) % scenario.nodes;
                let arrived_ms = begin_ms + from_ms + number * over_ms / count;
                self.send(ClientRequest { client, node, arrived_ms, retry_of_ms: None });
            }
        }
    }

    fn perform(&mut self, event: ClientEvent) {
        let now_ms = self.cluster.true_ms();
        match event {
            ClientEvent::Arrival(request) => {
                self.clients[request.client].1.arrive(now_ms);
                self.decide(request, None);
            }
            ClientEvent::Waiting(request, due_ms, wait) if now_ms < due_ms && wait.has_changed() != Some(true) => {
                self.wait(request, due_ms, wait);
            }
            ClientEvent::Waiting(request, _, wait) => self.decide(request, Some(wait)),
            ClientEvent::Response(node, unit) => {
                unit.settle(now_ms);
                self.cluster.enter(node);
            }
        }
    }

    fn decide(&mut self, request: ClientRequest, wait: Option<PluginWait>) {
        let rule = self.scenario.rule;
        let now_ms = self.cluster.true_ms();
        let call = PluginCall {
            rule,
            counters: &self.cluster.process(request.node).counters,
            subject: self.clients[request.client].0,
            unix_ms: now_ms,
            waited_ms: now_ms - request.arrived_ms,
        };
        let ended_window = match &wait {
            Some(PluginWait::Reports(wait)) => wait.ended_window(now_ms),
            _ => None,
        };
        let step = call.decide(wait);
        match rule.plugin {
            LimitPlugin::Local | LimitPlugin::Shared => self.cluster.after_hit(request.node),
            LimitPlugin::Strict
            | LimitPlugin::Held { .. }
            | LimitPlugin::Quota { .. }
            | LimitPlugin::Budget { .. }
            | LimitPlugin::Slots { .. } => {
                self.cluster.enter(request.node);
            }
        }

        match step {
            PluginStep::Admit(unit) => {
                if let Some(unit) = unit {
                    self.schedule(now_ms + rule.response_ms(), ClientEvent::Response(request.node, unit));
                }
                self.answer(request, None, ended_window);
            }
            PluginStep::Refuse { retry_after_s } => self.answer(request, Some(retry_after_s), ended_window),
            PluginStep::Wait(pause_ms, wait) => self.wait(request, now_ms + pause_ms.max(1), wait),
        }
    }

    fn wait(&mut self, request: ClientRequest, due_ms: u64, wait: PluginWait) {
        let is_watching = wait.has_changed().is_some();
        let look_ms = if is_watching { due_ms.min(self.cluster.true_ms() + WATCH_MS) } else { due_ms };
        self.schedule(look_ms, ClientEvent::Waiting(request, due_ms, wait));
    }

    /// Records a decision. A thread then sends its next request.
    fn answer(&mut self, request: ClientRequest, retry_after_s: Option<u64>, ended_window: Option<AnyWindow>) {
        let ClientRequest { client, arrived_ms, retry_of_ms, .. } = request;
        let decided_ms = self.cluster.true_ms();
        let decided = DecidedRequest { arrived_ms, decided_ms, ended_window, retry_after_s, retry_of_ms };
        self.clients[client].1.record(decided, &mut self.outcome);

        if let Behaviour::Threads { turnaround_ms, .. } = self.scenario.behaviour {
            let pause_ms = retry_after_s.map_or(self.scenario.rule.response_ms(), |seconds| seconds * 1_000);
            let arrived_ms = decided_ms + pause_ms + self.random.between(turnaround_ms, 3 * turnaround_ms);
            if arrived_ms < BEGIN_MS + self.scenario.duration_ms() {
                self.send(ClientRequest { arrived_ms, retry_of_ms: retry_after_s.map(|_| decided_ms), ..request });
            }
        }
    }

    fn send(&mut self, request: ClientRequest) {
        self.schedule(request.arrived_ms, ClientEvent::Arrival(request));
    }

    fn schedule(&mut self, at_ms: u64, event: ClientEvent) {
        self.events.push(at_ms * 1_000, event);
    }
}
