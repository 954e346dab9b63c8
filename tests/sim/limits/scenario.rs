//! The scenarios of the simulation, and how their results are measured.
//!
//! The overshoot of a window is the number of requests admitted above the limit, divided by the limit. The utilization
//! is the number of admitted requests divided by the limit, or by the number of requests if they were fewer. The first
//! windows, in which the nodes connect, and the incomplete last window are not measured.
//!
//! Scenarios with flash crowds have many of them in one run, each with its own key and starting at a random time within
//! a window. Each is judged by its worst window.

use tidegate_limits::counter::Period;

use crate::limits::run::TrafficRun;
use crate::limits::trace;
use crate::limits::traffic::{Distribution, Phase, flash, moving, steady};
use crate::network::Delays;

/// Rate of requests before a flash crowd, divided by the limit.
const RATE_BEFORE_FLASH: f64 = 0.02;
/// Duration of a flash crowd in windows.
const FLASH_WINDOWS: u64 = 3;
/// Number of windows between the starts of two flash crowds.
const FLASH_INTERVAL: u64 = 4;
/// Number of windows before the first flash crowd.
const WINDOWS_BEFORE_FLASH: u64 = 6;
/// Time between the starts of two bursts. All begin in the first measured window.
const BURST_INTERVAL_US: u64 = 3_100_000;

#[derive(Clone, Debug, PartialEq)]
pub enum TrafficPattern {
    Steady(Distribution),
    /// The distribution over the nodes changes every two windows.
    Moving(Distribution),
    Flash(Distribution),
    /// New clients, each of which sends all requests of a window within one second. For limits per minute.
    Burst(Distribution),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disturbance {
    None,
    /// In every other window a node is killed, and restarted 0.5 s later.
    Restarts,
    /// All nodes are restarted one after another, with a graceful shutdown.
    Deploy,
    /// A partition into two halves during the middle third of the run.
    Partition,
    /// Each clock differs from the true time by up to this many ms.
    Skew(u64),
}

/// Required accuracy as fractions of the limit: maximum mean and worst overshoot, minimum utilization. `None`: not
/// required.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RequiredAccuracy {
    pub mean_overshoot: Option<f64>,
    pub worst_overshoot: Option<f64>,
    pub utilization: Option<f64>,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub nodes: usize,
    pub delays: Delays,
    pub period: Period,
    pub limit: f64,
    /// Rate of requests, divided by the limit.
    pub factor: f64,
    pub pattern: TrafficPattern,
    pub loss: f64,
    pub disturbance: Disturbance,
    /// Number of measured windows, or of flash crowds or bursts.
    pub windows: u64,
    pub required: RequiredAccuracy,
}

#[derive(Clone, Debug, Default)]
pub struct ScenarioResult {
    /// Overshoot of each window, or of each flash crowd, as a fraction of the limit.
    pub overshoot: Vec<f64>,
    /// Overshoot of each flash crowd, summed over its windows.
    pub summed_overshoot: Vec<f64>,
    /// Utilization of each window, as a fraction.
    pub utilization: Vec<f64>,
    /// UDP payload in bytes that a node sent per second: mean of all nodes.
    pub bytes_per_s: f64,
}

/// Time after which all nodes have measured the differences between their clocks.
const CLOCKS_KNOWN_US: u64 = 3_000_000;

impl Scenario {
    /// Returns a scenario with 35 nodes, 1 % packet loss and ten times a limit of 1,000 per second.
    pub fn regions(name: &'static str, pattern: TrafficPattern) -> Self {
        Self {
            name,
            nodes: 35,
            delays: Delays::Regions,
            period: Period::Second,
            limit: 1_000.0,
            factor: 10.0,
            pattern,
            loss: 0.01,
            disturbance: Disturbance::None,
            windows: 30,
            required: RequiredAccuracy::default(),
        }
    }

    pub fn length_us(&self) -> u64 {
        if self.period == Period::Second { 1_000_000 } else { 60_000_000 }
    }

    /// Number of first windows that are not measured. In these, the nodes connect and collect history for their
    /// forecasts.
    fn warm_up(&self) -> u64 {
        if self.period == Period::Second { 5 } else { 1 }
    }

    pub fn run(&self, seed: u64) -> ScenarioResult {
        let mut world = TrafficRun::with_delays(self.nodes, seed, self.delays);
        world.network().faults.loss = self.loss;
        if let Disturbance::Skew(most_ms) = self.disturbance {
            for index in 0..self.nodes {
                let skew_ms = world.random.between(0, 2 * most_ms) as i64 - most_ms as i64;
                world.set_clock(index, skew_ms);
            }
        }
        let windows = match self.pattern {
            TrafficPattern::Flash(_) => WINDOWS_BEFORE_FLASH + FLASH_INTERVAL * (self.windows + 1),
            TrafficPattern::Burst(_) => self.warm_up() + 1,
            _ => self.warm_up() + self.windows,
        };
        for mut phases in self.phases(windows, &mut world) {
            if matches!(self.disturbance, Disturbance::Skew(_)) {
                // A process that has not measured its clock yet may count in a wrong window; `failures.rs` tests that.
                // Here requests start when the clock differences are known.
                let no_requests = Phase { per_s: 0.0, ..phases[0].clone() };
                phases[0].from_us = CLOCKS_KNOWN_US;
                phases.insert(0, no_requests);
            }
            world.add(self.period, self.limit, &phases);
        }
        for window in 0..windows {
            self.disturb(&mut world, window, windows);
            let end_us = (window + 1) * self.length_us();
            // Slightly beyond the end of the window, for nodes with slow clocks.
            let rest_ms = (end_us + 5_000).saturating_sub(world.now_us()) / 1_000;
            trace::run(&mut world, rest_ms);
        }
        trace::print(self, &world);
        self.measure(&world)
    }

    /// Returns the traffic of each key.
    fn phases(&self, windows: u64, world: &mut TrafficRun) -> Vec<Vec<Phase>> {
        let length_us = self.length_us();
        let limit_per_s = self.limit * 1e6 / length_us as f64;
        let per_s = self.factor * limit_per_s;
        match &self.pattern {
            TrafficPattern::Steady(distribution) => vec![steady(per_s, distribution.clone())],
            TrafficPattern::Moving(distribution) => {
                vec![moving(per_s, distribution, 2 * length_us, windows * length_us)]
            }
            TrafficPattern::Flash(distribution) => {
                let crowds = (0..self.windows).map(|number| {
                    let at_us = (WINDOWS_BEFORE_FLASH + FLASH_INTERVAL * number) * length_us
                        + world.random.below(length_us as usize) as u64;
                    flash(
                        RATE_BEFORE_FLASH * limit_per_s,
                        per_s,
                        distribution,
                        at_us,
                        at_us + FLASH_WINDOWS * length_us,
                    )
                });
                crowds.collect()
            }
            TrafficPattern::Burst(distribution) => {
                let bursts = (0..self.windows).map(|number| {
                    let at_us = self.warm_up() * length_us + number * BURST_INTERVAL_US;
                    flash(0.0, self.factor * self.limit, distribution, at_us, at_us + 1_000_000)
                });
                bursts.collect()
            }
        }
    }

    fn disturb(&self, world: &mut TrafficRun, window: u64, windows: u64) {
        let steady = window >= self.warm_up();
        match self.disturbance {
            Disturbance::Restarts if steady && window.is_multiple_of(2) => {
                let index = world.random.below(self.nodes);
                let moment_ms = world.random.between(0, 400);
                world.run_ms(moment_ms);
                world.crash(index);
                world.run_ms(500);
                world.start(index);
            }
            Disturbance::Deploy if steady => {
                let index = ((window - self.warm_up()) % self.nodes as u64) as usize;
                let moment_ms = world.random.between(0, 400);
                world.run_ms(moment_ms);
                world.cluster.begin_stop(index);
                world.run_ms(500);
                world.start(index);
            }
            Disturbance::Partition if window == windows / 3 => {
                let (one, other): (Vec<usize>, Vec<usize>) = (0..self.nodes).partition(|index| index % 2 == 0);
                world.cluster.world.partition(&[&one, &other]);
            }
            Disturbance::Partition if window == 2 * windows / 3 => world.network().faults.cuts.clear(),
            _ => {}
        }
    }

    fn measure(&self, world: &TrafficRun) -> ScenarioResult {
        let mut result = ScenarioResult::default();
        let flash = matches!(self.pattern, TrafficPattern::Flash(_) | TrafficPattern::Burst(_));
        let began = world.first_window(self.period) as u64;
        let ended = u64::from(world.window(0).number);
        for key in 0..world.keys.len() {
            let (mut worst, mut sum, mut is_flash_crowd) = (0.0f64, 0.0, false);
            for (window, totals) in world.oracle.windows(key as u16) {
                let window = u64::from(window);
                if window < began + self.warm_up() || window >= ended {
                    continue;
                }
                let overshoot = (totals.admitted as f64 - self.limit).max(0.0) / self.limit;
                sum += overshoot;
                let utilization =
                    totals.admitted.min(self.limit as u64) as f64 / (totals.offered as f64).min(self.limit);
                if !flash {
                    result.overshoot.push(overshoot);
                    result.utilization.push(utilization);
                } else if totals.offered as f64 > self.limit {
                    (worst, is_flash_crowd) = (worst.max(overshoot), true);
                    result.utilization.push(utilization);
                }
            }
            if is_flash_crowd {
                result.overshoot.push(worst);
                result.summed_overshoot.push(sum);
            }
        }
        let seconds = world.now_us() as f64 / 1e6;
        let nodes = self.nodes as f64;
        result.bytes_per_s = world.cluster.world.network.bytes.iter().sum::<u64>() as f64 / nodes / seconds;
        result
    }
}

impl ScenarioResult {
    pub fn mean_overshoot(&self) -> f64 {
        mean(&self.overshoot)
    }

    pub fn worst_overshoot(&self) -> f64 {
        self.overshoot.iter().copied().fold(0.0, f64::max)
    }

    pub fn mean_utilization(&self) -> f64 {
        mean(&self.utilization)
    }

    /// Returns a message for each value that misses the required accuracy.
    pub fn violations(&self, required: &RequiredAccuracy) -> Vec<String> {
        let above = |name: &str, value: f64, most: Option<f64>| {
            most.filter(|most| value > *most)
                .map(|most| format!("{name} {:.2} % > {:.2} %", value * 100.0, most * 100.0))
        };
        let below = required.utilization.filter(|least| self.mean_utilization() < *least);
        let below =
            below.map(|least| format!("used {:.2} % < {:.2} %", self.mean_utilization() * 100.0, least * 100.0));
        [
            above("mean overshoot", self.mean_overshoot(), required.mean_overshoot),
            above("worst overshoot", self.worst_overshoot(), required.worst_overshoot),
            below,
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len().max(1) as f64
}
