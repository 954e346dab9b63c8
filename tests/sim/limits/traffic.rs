//! Generates requests as a Poisson process whose rate and distribution over the nodes change at given times.
//!
//! One process per key generates the times for all nodes, and each request is assigned to a node by its weight. This is
//! equivalent to one Poisson process per node, and needs only one pending event. At the start of a phase the next time
//! is drawn again, which changes nothing, because a Poisson process is memoryless.

use tidegate_base::random::Random;

/// Distribution of requests over the nodes.
#[derive(Clone, Debug, PartialEq)]
pub enum Distribution {
    Even,
    /// The node with rank r receives 1/r of the requests of the first one. The ranks are random.
    Zipf,
    /// All requests go to this node.
    One(usize),
}

/// Rate and distribution of requests from a given time.
#[derive(Clone, Debug)]
pub struct Phase {
    pub from_us: u64,
    pub per_s: f64,
    pub distribution: Distribution,
    /// Whether the ranks of the nodes in [`Distribution::Zipf`] change at the start of this phase.
    pub reshuffles: bool,
}

/// The requests for one key.
#[derive(Debug)]
pub struct Traffic {
    parts: Vec<PhaseWeights>,
    /// Time of the last request. Not rounded to microseconds, because that would lower high rates.
    last_us: f64,
}

#[derive(Debug)]
struct PhaseWeights {
    from_us: u64,
    per_us: f64,
    /// Cumulative fractions of the requests by node.
    cumulative: Vec<f64>,
}

impl Traffic {
    /// Creates the traffic. `phases` must be in order of time.
    pub fn new(phases: &[Phase], nodes: usize, random: &mut Random) -> Self {
        let mut order: Vec<usize> = (0..nodes).collect();
        shuffle(&mut order, random);
        let mut parts = Vec::with_capacity(phases.len());
        for phase in phases {
            if phase.reshuffles {
                shuffle(&mut order, random);
            }
            let weights = weights(&phase.distribution, &order);
            let total: f64 = weights.iter().sum();
            let mut sum = 0.0;
            let cumulative = weights.iter().map(|weight| {
                sum += weight / total;
                sum
            });
            let cumulative = cumulative.collect();
            parts.push(PhaseWeights { from_us: phase.from_us, per_us: phase.per_s / 1e6, cumulative });
        }
        Self { parts, last_us: 0.0 }
    }

    /// Returns time and node of the next request, or `None` if there are no more.
    pub fn next(&mut self, random: &mut Random) -> Option<(u64, usize)> {
        loop {
            let at = self.parts.partition_point(|part| part.from_us as f64 <= self.last_us);
            let end_us = self.parts.get(at).map(|part| part.from_us as f64);
            let part = at.checked_sub(1).and_then(|at| self.parts.get(at)).filter(|part| part.per_us > 0.0);
            let Some(part) = part else {
                self.last_us = end_us?;
                continue;
            };
            self.last_us += -(1.0 - random.unit()).ln() / part.per_us;
            if let Some(end_us) = end_us.filter(|end_us| self.last_us >= *end_us) {
                self.last_us = end_us;
                continue;
            }
            let draw = random.unit();
            let node = part.cumulative.partition_point(|cumulative| *cumulative <= draw).min(part.cumulative.len() - 1);
            return Some((self.last_us as u64, node));
        }
    }
}

/// Returns traffic with a constant rate and distribution.
pub fn steady(per_s: f64, distribution: Distribution) -> Vec<Phase> {
    vec![Phase { from_us: 0, per_s, distribution, reshuffles: false }]
}

/// Returns traffic with a constant rate whose distribution changes every `every_us`.
pub fn moving(per_s: f64, distribution: &Distribution, every_us: u64, until_us: u64) -> Vec<Phase> {
    let starts = (0..).map(|number| number * every_us).take_while(|from_us| *from_us < until_us);
    starts.map(|from_us| Phase { from_us, per_s, distribution: distribution.clone(), reshuffles: true }).collect()
}

/// Returns the traffic of a flash crowd between `at_us` and `end_us`, with a low rate before and none afterwards.
pub fn flash(before_per_s: f64, crowd_per_s: f64, distribution: &Distribution, at_us: u64, end_us: u64) -> Vec<Phase> {
    let phase = |from_us, per_s| Phase { from_us, per_s, distribution: distribution.clone(), reshuffles: false };
    vec![phase(0, before_per_s), phase(at_us, crowd_per_s), phase(end_us, 0.0)]
}

fn weights(distribution: &Distribution, order: &[usize]) -> Vec<f64> {
    let mut weights = vec![0.0; order.len()];
    match distribution {
        Distribution::Even => weights.fill(1.0),
        Distribution::Zipf => {
            for (rank, node) in order.iter().enumerate() {
                weights[*node] = 1.0 / (rank + 1) as f64;
            }
        }
        Distribution::One(node) => weights[*node] = 1.0,
    }
    weights
}

fn shuffle(order: &mut [usize], random: &mut Random) {
    for last in (1..order.len()).rev() {
        order.swap(last, random.below(last + 1));
    }
}
