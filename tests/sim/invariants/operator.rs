//! Makes the moves, and tells the oracle which copies they destroy and which promises they void.

use tidegate_limits::counter::Consistency;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::draining::LateFolder;
use crate::invariants::moves::{Action, DatabaseFault, DiskFault, Ending, Move, REGIONS};
use crate::invariants::oracle::{Holder, Invariant, Violation};
use crate::invariants::storage::{CountRows, Volume};

/// Time limit in ms for a stop or a start.
pub const STEP_MS: u64 = 25_000;

impl LimitCluster {
    pub fn make(&mut self, Move { action, pause_ms }: &Move) -> Result<(), Violation> {
        match *action {
            Action::Requests { customer, region, count, over_ms } => (0..count).for_each(|at| {
                self.request_after(at * over_ms / count, customer, region.unwrap_or(at as usize % REGIONS));
            }),
            Action::Flood { region } => self.flood(region),
            Action::Slow { customer, region, ms } => {
                self.serving(region).into_iter().for_each(|node| self.meter(node, customer, true, ms))
            }
            Action::Report { region } => self.report(region),
            Action::Hold { region } => {
                self.oracle.has_slots = true;
                self.hold(region);
            }
            Action::Plan { customer, plan } => {
                let greatest = self.oracle.changed.entry(customer).or_default();
                *greatest = plan.limit.max(*greatest);
                self.serving(0).map(|node| self.world.commit(node, &[(customer.entity(), Some(plan.to_text()))]));
            }
            Action::Secret => (self.secret, self.oracle.may_lack_permits) = (self.secret + 1, true),
            Action::Credit { customer, region, amount } => self.credit(customer, region, Some(amount)),
            Action::Reset { customer, region } => self.credit(customer, region, None),
            Action::Revoke { customer, region } => self.revoke(customer, region),
            Action::Calm => self.calm(),
            Action::Reclaim { region } => self.calm_and_reclaim(region),
            Action::Idle => self.run_ms(620_000),
            Action::Restarts { customer, regions, rounds, restart, is_cut } => {
                self.restart_repeatedly(customer, regions, rounds, restart, is_cut)?;
            }
            Action::Turns { customer, regions, rounds, hours } => {
                self.wake_in_turns(customer, regions, rounds, hours)?
            }
            Action::LongCut { customer, regions, restarts, hours } => {
                self.cut_for(customer, regions, restarts, hours)?
            }
            _ => self.disturb(action),
        }
        self.run_ms(*pause_ms);
        self.check_never_twice();
        self.check_reports();
        self.oracle.violation.take().map_or(Ok(()), Err)
    }

    pub fn start_all(&mut self) {
        (0..self.used_regions).for_each(|region| self.start(region));
    }

    /// Ends all faults, and starts the nodes that have ended.
    pub fn heal(&mut self) {
        self.owe_copies();
        self.world.heal();
        self.world.database.iter_mut().for_each(|database| database.up = true);
        self.volumes.iter().for_each(|volume| volume.lock().unwrap().is_full = false);
        let (now_us, shift_ms) = (self.world.network.now_us, self.shift_ms);
        self.world.nodes.iter_mut().for_each(|node| node.skew_ms = shift_ms);
        self.follow_clocks();
        let resumed_us =
            self.running().iter().map(|node| self.world.nodes[*node].stopped_until_us).fold(now_us, u64::max);
        self.run_ms((resumed_us - now_us).div_ceil(1_000));
        self.oracle.faulty_until_ms = self.oracle.faulty_until_ms.min(self.true_ms());
        self.failing_until_ms = self.failing_until_ms.min(self.now_ms());
        self.start_all();
    }

    /// Ends a process. One that stops regularly owes its counts to all that it can reach.
    pub fn end_process(&mut self, node: usize, is_regular: bool) {
        self.owe_copies();
        let holder = Holder::Process(self.process(node).id);
        if is_regular {
            self.owe_last_copies(node);
            self.world.links(node).into_iter().for_each(|(connection, peer)| self.world.close(connection, node, peer));
        }
        self.oracle.crashes += u64::from(!is_regular);
        self.oracle.destroy(holder);
        self.world.crash(node);
        (self.processes[node], self.world.nodes[node].stopped_until_us, self.changed_ms) = (None, 0, self.now_ms());
    }

    fn disturb(&mut self, action: &Action) {
        self.owe_copies();
        self.changed_ms = self.now_ms();
        self.invoices.has_late_requests |=
            matches!(action, Action::Clock { .. } | Action::Suspend { ms: 60_000.., .. })
                || self.now_ms() > 20 * 86_400_000;
        self.invoices.has_backups |= !self.backups.is_empty() || self.dump.is_some();
        let all: Vec<usize> = (0..self.used_regions).collect();
        match *action {
            Action::Start { region } => self.start(region),
            Action::End { region, ending, restarts } => {
                if self.end(&[region], ending) && restarts {
                    self.start(region);
                }
            }
            Action::Reload { region } => self.reload(region),
            Action::Remove { region } => self.remove(region),
            Action::Replace { region, ending } => self.replace(&[region], ending),
            Action::ReplaceAll { ending } => self.replace(&all, ending),
            Action::Deploy => all.into_iter().for_each(|region| {
                self.end(&[region], Ending::Stop);
                self.start(region);
                self.run_until(STEP_MS, |cluster| cluster.process(cluster.regions[region]).is_serving());
            }),
            Action::Downtime { ending, hours } => {
                self.end(&all, ending);
                self.run_ms(hours * 3_600_000);
                self.start_all();
            }
            Action::Suspend { region, ms } => {
                self.fault_network(self.true_ms() + ms);
                let nodes = self.running().into_iter().filter(|node| region.is_none_or(|it| node % REGIONS == it));
                nodes.for_each(|node| self.world.nodes[node].stopped_until_us = (self.changed_ms + ms) * 1_000);
                self.run_ms(if region.is_none() { ms } else { 0 });
            }
            Action::Disk { region, fault } => self.fault_disk(region, fault),
            Action::Partition { side } => {
                self.fault_network(u64::MAX);
                let (cut, rest): (Vec<usize>, Vec<usize>) =
                    (0..self.processes.len()).partition(|node| side >> (node % REGIONS) & 1 == 1);
                self.world.partition(&[&cut, &rest]);
            }
            Action::Cut { region } => {
                self.fault_network(u64::MAX);
                let [one, other] = [region, (region + 1) % REGIONS].map(|region| self.regions[region]);
                self.world.network.faults.cuts.extend([(one, other), (other, one)]);
            }
            Action::Loss => {
                self.fault_network(u64::MAX);
                (self.world.network.faults.loss, self.world.network.faults.duplication) = (0.2, 0.1);
            }
            Action::Database(fault) => self.fault_database(fault),
            Action::Clock { region, off_ms } => {
                self.fault_network(u64::MAX);
                self.world.nodes[self.regions[region]].skew_ms = self.shift_ms + off_ms;
                self.follow_clocks();
            }
            _ => unreachable!("{action:?} is no disturbance"),
        }
    }

    fn calm_and_reclaim(&mut self, region: usize) {
        self.calm();
        let Some(node) = self.serving(region) else { return };
        let key = self.process(node).counters.hash_key();
        self.oracle.excuse_unreported(key);
        (0..40).for_each(|at| self.request_after(at * 30, Customer::Strict, region));
        // A reclaim that has begun has cancelled the permits of the nodes that do not run.
        self.oracle.may_lack_permits |= self.reclaim(node).is_err();
    }

    /// A process notices a jump of its clock whenever it reads the time.
    pub fn follow_clocks(&mut self) {
        self.running().into_iter().for_each(|node| self.follow_clock(node));
    }

    fn fault_network(&mut self, until_ms: u64) {
        (self.oracle.faulty_until_ms, self.oracle.may_lack_permits) = (until_ms.max(self.oracle.faulty_until_ms), true);
    }

    pub fn start(&mut self, region: usize) {
        let node = self.regions[region];
        if self.processes[node].is_none() {
            self.used_regions = self.used_regions.max(region + 1);
            self.world.seeds = self.regions.clone();
            let inherits = self.volumes[node].lock().unwrap().counts.is_empty() && self.world.database.is_some();
            self.oracle.copied_local += u64::from(inherits && !self.oracle.admissions.is_empty());
            self.changed_ms = self.now_ms();
            self.start_process(node);
        }
    }

    /// Returns whether a node has run in these regions.
    fn end(&mut self, regions: &[usize], ending: Ending) -> bool {
        let nodes: Vec<usize> = self.running().into_iter().filter(|node| regions.contains(&(node % REGIONS))).collect();
        for node in nodes.iter().copied() {
            let crashes = ending == Ending::Crash || !self.is_awake(node);
            if crashes || self.volumes[node].lock().unwrap().is_full {
                self.note_unsaved_change(node);
            }
            if crashes {
                self.end_process(node, false);
            } else {
                self.begin_stop(node);
            }
        }
        let have_ended = self.run_until(STEP_MS, |it| nodes.iter().all(|node| it.processes[*node].is_none()));
        self.oracle.require(have_ended, Invariant::NodesStartAndStop, || "a stop does not end".to_owned());
        !nodes.is_empty()
    }

    /// Restarts a node without downtime. Its requests end first, so the old process does not drain.
    pub fn reload(&mut self, region: usize) {
        let node = self.regions[region];
        if !self.is_awake(node) || !self.process(node).is_serving() || self.volumes[node].lock().unwrap().is_full {
            return;
        }
        let mut folder = LateFolder::default();
        folder.begin_release(self, node, true);
        let is_saved = self.run_until(STEP_MS, |cluster| cluster.process(node).rights.is_saved());
        self.oracle.require(is_saved, Invariant::NodesStartAndStop, || "a reload does not end".to_owned());

        self.respond(node, u64::MAX);
        let (process, _) = self.enter(node);
        process.waiting.clear();
        process.slots.clear();
        folder.hand_over(self, node);
        folder.read(self, node, true);
    }

    /// A disk that lacks the change from `local` to `cluster` has a local count that the peers have as a shared one.
    fn note_unsaved_change(&mut self, node: usize) {
        let is_recent = |at_ms: u64| at_ms + 2_500 > self.true_ms() || self.failing_until_ms > 0;
        let mut decisions = self.oracle.admissions.iter().map(|admission| admission.decision);
        let is_unsaved =
            decisions.any(|it| it.node == node && it.plan.consistency != Consistency::Local && is_recent(it.at_ms));
        self.oracle.copied_local += u64::from(is_unsaved);
    }

    fn replace(&mut self, regions: &[usize], ending: Ending) {
        if self.end(regions, ending) {
            regions.iter().for_each(|region| self.remove(*region));
            regions.iter().for_each(|region| self.start(*region));
        }
    }

    /// Removes a node that has ended. The operator repeats the command until the others find it dead.
    fn remove(&mut self, region: usize) {
        let node = self.regions[region];
        if self.processes[node].is_some()
            || self.world.nodes[node].incarnation == 0
            || node + REGIONS >= self.processes.len()
        {
            return;
        }
        self.oracle.destroy(Holder::Disk(node));
        let may_lack_recipient = self.running().is_empty() || self.running().len() + 1 < self.used_regions;
        self.oracle.may_lack_permits |= self.oracle.crashes > 0 || may_lack_recipient && self.world.database.is_none();
        self.oracle.is_proof_void |= self.world.nodes.iter().any(|node| node.skew_ms != self.shift_ms);
        self.regions[region] += REGIONS;
        self.removed.push(node);
    }

    fn fault_disk(&mut self, region: usize, fault: DiskFault) {
        let node = self.regions[region];
        let backup = match fault {
            DiskFault::Full => {
                (self.failing_until_ms, self.oracle.may_lack_permits) = (u64::MAX, true);
                self.oracle.has_disk_failed = true;
                return self.volumes[node].lock().unwrap().is_full = true;
            }
            DiskFault::Backup => {
                let backup = (self.world.nodes[node].disk.clone(), self.volumes[node].lock().unwrap().clone());
                return drop(self.backups.insert(region, backup));
            }
            DiskFault::Lost => None,
            DiskFault::Old => self.backups.get(&region).cloned(),
            DiskFault::Forked => self.backups.get(&((region + 1) % REGIONS)).cloned(),
        };
        if (backup.is_some() || fault == DiskFault::Lost) && self.end(&[region], Ending::Crash) {
            self.oracle.destroy(Holder::Disk(node));
            self.oracle.may_lack_permits = true;
            self.oracle.is_proof_void |=
                backup.is_some() || self.world.nodes.iter().any(|node| node.skew_ms != self.shift_ms);
            self.oracle.copied_local += u64::from(backup.is_some());
            self.world.nodes[node].lose_disk();
            let (disk, volume) = backup.unzip();
            *self.volumes[node].lock().unwrap() =
                Volume { is_full: false, stamp: self.now_ms(), ..volume.unwrap_or_default() };
            if let Some(disk) = disk.filter(|_| fault == DiskFault::Old) {
                (self.world.nodes[node].applied, self.world.nodes[node].disk) = (disk.vector.clone(), disk);
            }
            self.start(region);
        }
    }

    fn fault_database(&mut self, fault: DatabaseFault) {
        let now_ms = self.now_ms();
        let Some(database) = &mut self.world.database else { return };
        match (fault, &self.dump) {
            (DatabaseFault::Down, _) => (database.up, self.failing_until_ms) = (false, u64::MAX),
            (DatabaseFault::Up, _) => {
                database.up = true;
                if self.volumes.iter().all(|volume| !volume.lock().unwrap().is_full) {
                    self.failing_until_ms = self.failing_until_ms.min(now_ms);
                }
            }
            (DatabaseFault::Dump, _) => self.dump = database.up.then(|| (database.clone(), self.counts.clone())),
            (DatabaseFault::Restored, None) => {}
            (DatabaseFault::Restored, Some((backup, counts))) => {
                let is_up = database.up;
                database.restore(backup);
                (database.up, self.counts) = (is_up, counts.clone());
            }
            (DatabaseFault::Moved, _) => {
                self.oracle.may_lack_permits |= !self.counts.deposits.is_empty();
                self.counts = CountRows::default();
            }
        }
        self.oracle.has_database_failed |= !matches!(fault, DatabaseFault::Up | DatabaseFault::Dump);
        self.oracle.may_lack_permits |= matches!(fault, DatabaseFault::Down | DatabaseFault::Restored);
        if matches!(fault, DatabaseFault::Restored | DatabaseFault::Moved) {
            self.oracle.destroy(Holder::Database);
        }
    }
}
