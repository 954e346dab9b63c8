//! Moves that are a series of other moves. Ended processes are folded only after several restarts or after an hour, which
//! single moves seldom reach on both sides of one cut.

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::moves::{Action, Ending, Move, REGIONS, Restart};
use crate::invariants::operator::STEP_MS;
use crate::invariants::oracle::Violation;

/// Number of requests that each process gets, and the time in ms in which it decides them.
const REQUESTS: u64 = 5;
const REQUESTS_MS: u64 = 300;

impl LimitCluster {
    pub fn restart_repeatedly(
        &mut self,
        customer: Customer,
        regions: [usize; 2],
        rounds: u64,
        restart: Restart,
        is_cut: bool,
    ) -> Result<(), Violation> {
        let regions = self.among_used(regions);
        self.send_to(customer, &regions)?;
        if is_cut {
            self.make_at_once(Action::Partition { side: 1 << regions[0] })?;
        }
        for _ in 0..rounds {
            self.send_to(customer, &regions)?;
            self.restart_in(regions, restart)?;
        }
        Ok(())
    }

    pub fn wake_in_turns(
        &mut self,
        customer: Customer,
        regions: [usize; 2],
        rounds: u64,
        hours: u64,
    ) -> Result<(), Violation> {
        let stop = |region| Action::End { region, ending: Ending::Stop, restarts: false };
        for region in 0..REGIONS {
            self.make_at_once(stop(region))?;
        }
        for round in 0..rounds {
            if round == rounds / 2 {
                self.make_at_once(Action::Suspend { region: None, ms: hours * 3_600_000 })?;
            }
            for region in self.among_used(regions) {
                self.make_at_once(Action::Start { region })?;
                self.send_to(customer, &[region])?;
                self.make_at_once(stop(region))?;
            }
        }
        self.start_all();
        Ok(())
    }

    /// The hours pass in a suspension of all nodes, because simulating them would take minutes.
    pub fn cut_for(
        &mut self,
        customer: Customer,
        regions: [usize; 2],
        restarts: bool,
        hours: u64,
    ) -> Result<(), Violation> {
        let regions = self.among_used(regions);
        self.send_to(customer, &regions)?;
        self.make_at_once(Action::Calm)?;
        self.make_at_once(Action::Partition { side: 1 << regions[0] })?;
        self.send_to(customer, &regions)?;
        if restarts {
            self.restart_in(regions, Restart::After(Ending::Stop))?;
        }
        self.make_at_once(Action::Suspend { region: None, ms: hours * 3_600_000 })?;
        self.make_at_once(Action::Idle)?;
        self.send_to(customer, &regions)
    }

    fn restart_in(&mut self, regions: [usize; 2], restart: Restart) -> Result<(), Violation> {
        regions.into_iter().try_for_each(|region| {
            self.make_at_once(match restart {
                Restart::After(ending) => Action::End { region, ending, restarts: true },
                Restart::Reload => Action::Reload { region },
            })
        })
    }

    /// Sends requests to each region, as soon as the nodes that run there serve.
    fn send_to(&mut self, customer: Customer, regions: &[usize]) -> Result<(), Violation> {
        let is_starting = |cluster: &Self, region: usize| {
            cluster.processes[cluster.regions[region]].as_ref().is_some_and(|process| !process.is_serving())
        };
        self.run_until(STEP_MS, |cluster| !regions.iter().any(|region| is_starting(cluster, *region)));
        regions.iter().try_for_each(|region| {
            let action = Action::Requests { customer, region: Some(*region), count: REQUESTS, over_ms: 0 };
            self.make(&Move { action, pause_ms: REQUESTS_MS })
        })
    }

    fn among_used(&self, regions: [usize; 2]) -> [usize; 2] {
        regions.map(|region| region % self.used_regions)
    }

    fn make_at_once(&mut self, action: Action) -> Result<(), Violation> {
        self.make(&Move { action, pause_ms: 0 })
    }
}
