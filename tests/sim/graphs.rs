//! Clusters in which only some links work. As long as those connect all nodes, no living node is dead, every call
//! arrives, and a change, a count and a death are known everywhere within 15 s.

use std::collections::BTreeSet;

use tidegate_base::random::Random;
use tidegate_cluster::core::view::MemberState;
use tidegate_limits::counter::Period;
use tidegate_proto::call::CallError;

use crate::calls::ROWS;
use crate::limits::run::TrafficRun;
use crate::limits::traffic::{Distribution, steady};
use crate::network::Delays;
use crate::random::Seeds;
use crate::replication::connected_cluster;
use crate::world::World;

/// Time in ms within which all nodes have to know of an event.
const SPREAD_MAX_MS: u64 = 15_000;
/// Interval in ms of the checks.
const STEP_MS: u64 = 100;
/// A limit whose counters stay cold, and whose every count is large enough to be sent.
const LIMIT: f64 = 400.0;

#[derive(Clone, Copy, Debug)]
enum Shape {
    Chain,
    Ring,
    Star,
    Tree,
    /// A tree with further links.
    Web,
    /// Two groups with all links, and one link between them.
    Dumbbell,
}

const SHAPES: [Shape; 6] = [Shape::Chain, Shape::Ring, Shape::Star, Shape::Tree, Shape::Web, Shape::Dumbbell];

/// The working links between nodes.
#[derive(Debug)]
struct Graph {
    /// The indices of the nodes. The others stay connected without the last one.
    order: Vec<usize>,
    /// Pairs of positions in `order`, the smaller first.
    links: BTreeSet<(usize, usize)>,
}

impl Graph {
    fn new(shape: Shape, count: usize, random: &mut Random) -> Self {
        let mut links = BTreeSet::new();
        let half = count / 2;
        for at in 1..count {
            let earlier = match shape {
                Shape::Chain => vec![at - 1],
                Shape::Ring if at == count - 1 => vec![at - 1, 0],
                Shape::Ring => vec![at - 1],
                Shape::Star => vec![0],
                Shape::Tree => vec![random.below(at)],
                Shape::Web => vec![random.below(at), random.below(at)],
                Shape::Dumbbell if at < half => (0..at).collect(),
                Shape::Dumbbell if at == half => vec![0],
                Shape::Dumbbell => (half..at).collect(),
            };
            links.extend(earlier.into_iter().map(|other| (other, at)));
        }
        Self { order: random.shuffled((0..count).collect()).collect(), links }
    }

    /// Cuts all other links: half of them in both directions, and half in one.
    fn apply(&self, world: &mut World) {
        let network = &mut world.network;
        network.faults.cuts.clear();
        for (second, other) in self.order.iter().enumerate() {
            for first in (0..second).filter(|first| !self.links.contains(&(*first, second))) {
                let both = [(self.order[first], *other), (*other, self.order[first])];
                let directions = [&both[..], &both[..], &both[..1], &both[1..]][network.random.below(4)];
                network.faults.cuts.extend(directions);
            }
        }
    }
}

/// A cluster with limits, and the requests that it has admitted.
struct GraphRun {
    run: TrafficRun,
    keys: [usize; 2],
}

impl GraphRun {
    fn new(count: usize, seed: u64) -> Self {
        // The time until a death is assumed bounds the delay along the longest route.
        let rtt_us = Random(seed).between(90_000, if count <= 10 { 500_000 } else { 250_000 });
        let mut run = TrafficRun::with_delays(count, seed, Delays::Fixed { rtt_us });
        let keys = [Period::Minute, Period::Day].map(|period| run.add(period, LIMIT, &steady(0.0, Distribution::Even)));
        Self { run, keys }
    }

    fn world(&mut self) -> &mut World {
        &mut self.run.cluster.world
    }

    /// Runs for one step, and checks that no living node is dead and that no route has a loop.
    fn step(&mut self) {
        self.run.run_ms(STEP_MS);
        let running = self.run.running();
        let world = &self.run.cluster.world;
        for &viewer in &running {
            for member in world.view(viewer).nodes.iter().filter(|member| member.state == MemberState::Dead) {
                let runs = running.iter().any(|node| world.nodes[*node].name == member.node_id);
                assert!(!runs, "{} is dead for node {viewer}: {}", member.node_id, describe(world, &member.node_id));
            }
        }
        assert_no_loops(world, &running);
    }

    /// Runs until `condition` holds, and returns the time taken in ms.
    fn until(&mut self, expected: &str, condition: impl Fn(&mut Self) -> bool) -> u64 {
        let mut waited_ms = 0;
        while !condition(self) {
            assert!(waited_ms < SPREAD_MAX_MS, "not within {SPREAD_MAX_MS} ms: {expected}");
            self.step();
            waited_ms += STEP_MS;
        }
        waited_ms
    }

    /// Lets each node write and count, and waits until all nodes have all of it. Begins early enough in a minute.
    fn spread(&mut self, before: impl FnOnce(&mut World)) -> u64 {
        while self.world().network.now_ms() % 60_000 + SPREAD_MAX_MS + 1_000 > 60_000 {
            self.step();
        }
        before(self.world());
        for node in self.run.running() {
            let text = format!("at {}", self.run.now_us());
            assert!(self.world().write(node, node as u8, &text));
            for key in self.keys.repeat(4) {
                self.run.decide_request(node, key);
            }
        }
        let waited_ms =
            self.until("all changes and counts everywhere", |run| run.has_all_counts() && run.is_converged());
        self.world().assert_oracle();
        waited_ms
    }

    fn is_converged(&mut self) -> bool {
        let running = self.run.running();
        let world = self.world();
        world.is_equal() && world.is_one_cluster() && running.iter().all(|node| world.view(*node).converged)
    }

    /// Whether each node shows all admitted requests. Checks that none shows more.
    fn has_all_counts(&mut self) -> bool {
        let mut is_complete = true;
        for node in self.run.running() {
            for key in self.keys {
                let admitted = self.run.oracle.admitted((key as u16, self.run.window(key).number));
                let shown = self.run.reported_counters(node).get(&(key as u16)).map_or(0, |row| row.own + row.remote);
                assert!(shown <= admitted, "node {node} shows {shown} of {admitted} requests");
                is_complete &= shown == admitted;
            }
        }
        is_complete
    }

    /// Calls each node from a random other one, and checks that only failing handlers cause errors.
    fn call_everywhere(&mut self) {
        let running = self.run.running();
        let is_ready = |run: &mut Self| {
            let world = run.world();
            running.iter().all(|from| running.iter().all(|to| from == to || world.is_way_open(*from, *to)))
        };
        self.until("a way between all nodes", is_ready);

        let first = self.world().calls.results.len();
        for (at, to) in running.iter().enumerate() {
            let from = running[(at + 1 + self.run.random.below(running.len() - 1)) % running.len()];
            self.world().call(from, *to, ROWS);
        }
        self.until("the end of all calls", |run| run.world().have_calls_ended());
        for (number, result) in self.world().calls.results.iter().enumerate().skip(first) {
            assert!(*result == Some(Ok(())) || number % 7 == 6, "call {number} ended with {result:?}");
        }
    }

    fn crash(&mut self, node: usize) -> u64 {
        self.run.crash(node);
        let running = self.run.running();
        self.until("a death", |run| running.iter().all(|it| run.world().state_of(*it, node) == Some(MemberState::Dead)))
    }
}

/// Returns the time, and how each running node reaches the node `name`.
fn describe(world: &World, name: &str) -> String {
    let mut text = format!("at {} ms", world.network.now_ms());
    for viewer in (0..world.nodes.len()).filter(|node| world.nodes[*node].process.is_some()) {
        let member = world.view(viewer).nodes.into_iter().find(|member| member.node_id == name);
        let seen = member.map(|member| (member.reachable, member.since_last_heard_ms));
        let via = world.routes(viewer).upstreams().remove(name);
        text += &format!("\n  node {viewer}: {seen:?} via {via:?}");
    }
    text
}

fn assert_no_loops(world: &World, running: &[usize]) {
    let routes: Vec<_> = (0..world.nodes.len()).map(|node| world.routes(node)).collect();
    for &from in running {
        for destination in routes[from].0.keys() {
            let next = |at: &usize| world.index_of(&routes[*at].0.get(destination)?.via);
            let way: Vec<_> = std::iter::successors(Some(from), next).take(routes.len() + 1).collect();
            assert!(way.len() <= routes.len(), "the route to {destination} is a loop: {way:?}");
        }
    }
}

/// Cuts a whole mesh down to a graph while all nodes write and count. Then calls, and lets a node crash.
fn check_graph(shape: Shape, count: usize, seed: u64) {
    let mut run = GraphRun::new(count, seed);
    let graph = Graph::new(shape, count, &mut run.run.random);
    run.until("one cluster", |run| run.world().is_one_cluster());
    let pause_ms = run.run.random.between(3_000, 6_000);
    run.run.run_ms(pause_ms);

    let during_cut_ms = run.spread(|world| graph.apply(world));
    (0..SPREAD_MAX_MS / STEP_MS).for_each(|_| run.step());
    let settled_ms = run.spread(|_| ());
    run.call_everywhere();

    if matches!(shape, Shape::Ring) {
        // Routes have to turn round.
        let (first, last) = (graph.order[0], graph.order[count - 1]);
        run.spread(|world| world.network.faults.cuts.extend([(first, last), (last, first)]));
        run.call_everywhere();
    }

    let death_ms = run.crash(graph.order[count - 1]);
    run.spread(|_| ());
    println!("{shape:?} of {count}: {during_cut_ms} ms during the cut, then {settled_ms} ms; a death {death_ms} ms");
}

#[test]
fn all_that_nodes_share_converges_over_random_connected_graphs() {
    for seed in Seeds::search(0..6) {
        let count = 4 + Random(seed).below(7);
        check_graph(SHAPES[seed as usize % SHAPES.len()], count, seed);
    }
}

#[test]
fn nodes_that_never_had_a_link_find_each_other_and_see_departures_and_restarts() {
    for seed in Seeds::fixed(3) {
        let mut world = World::new(5, seed, false);
        let chain = Graph::new(Shape::Chain, 5, &mut Random(seed));
        world.seeds = (0..5).collect();
        chain.apply(&mut world);
        for pair in chain.order.windows(2) {
            world.dial(pair[0], world.nodes[pair[1]].address.clone());
        }
        world.run_until_ms(30_000, "one cluster", World::is_one_cluster);

        let (first, last) = (chain.order[0], chain.order[4]);
        world.leave(last);
        world.run_until_ms(3_000, "a departure", |world| world.state_of(first, last) == Some(MemberState::Left));
        world.crash(last);
        world.start(last);
        world.run_until_ms(30_000, "a restart", World::is_one_cluster);
    }
}

#[test]
fn a_partition_ends_everywhere_when_one_link_returns() {
    for seed in Seeds::fixed(3) {
        let mut world = connected_cluster(10, seed, false);
        world.partition(&[&[0, 1, 2, 3, 4], &[5, 6, 7, 8, 9]]);
        world.run_ms(60_000);
        world.network.faults.cuts.retain(|cut| ![(4, 5), (5, 4)].contains(cut));
        world.run_until_ms(SPREAD_MAX_MS, "one cluster", World::is_one_cluster);

        world.heal();
        world.run_until_ms(5_000, "no routes", |world| (0..10).all(|node| world.routes(node).0.is_empty()));

        // A whole mesh pays nothing: the next round has neither requests nor offers.
        world.run_ms(5_000);
        let round_ms = world.network.now_ms() + 2_000;
        let round = world.nodes[0].process.as_mut().unwrap().members.due_heartbeats(round_ms, round_ms);
        let mut extensions = round.iter().flat_map(|(_, heartbeat)| &heartbeat.extensions);
        assert!(round.len() == 9 && extensions.all(|(number, _)| ![13, 14].contains(number)), "{round:?}");
    }
}

#[test]
fn a_relayed_call_ends_with_an_error_if_its_relay_fails() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(3, seed, false);
        world.network.faults.cuts.insert((0, 2));
        world.run_until_ms(SPREAD_MAX_MS, "a route", |world| world.is_way_open(0, 2));
        world.call(0, 2, ROWS);
        world.run_ms(300);
        world.crash(1);
        world.run_until_ms(5_000, "the end of the call", |world| world.calls.results[0].is_some());
        assert_eq!(world.calls.results, [Some(Err(CallError::Lost))]);
    }
}

mod large {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: simulates 35 nodes on four graphs"]
    fn all_that_35_nodes_share_converges_over_sparse_graphs() {
        for shape in [Shape::Star, Shape::Tree, Shape::Web, Shape::Dumbbell] {
            check_graph(shape, 35, 1);
        }
    }
}
