//! The moves of customers, operators and faults, and the random sequences of them that a seed gives.

use tidegate_base::random::Random;
use tidegate_limits::counter::Consistency;

use crate::invariants::customers::{Customer, Plan};

/// Number of regions. Each has at most one node at a time.
pub const REGIONS: usize = 5;

#[derive(Clone, Debug)]
pub struct Move {
    pub action: Action,
    pub pause_ms: u64,
}

/// A move that does not apply, such as the start of a running node, has no effect.
#[derive(Clone, Debug)]
pub enum Action {
    /// Requests to one region, or to all in turn.
    Requests {
        customer: Customer,
        region: Option<usize>,
        count: u64,
        over_ms: u64,
    },
    /// More clients than the table has counters call a route with a limit per minute.
    Flood {
        region: usize,
    },
    /// A request without a limit, whose response takes this time.
    Slow {
        customer: Customer,
        region: usize,
        ms: u64,
    },
    /// A report of the usage in the hours that have ended.
    Report {
        region: usize,
    },
    /// A request that stays in progress.
    Hold {
        region: usize,
    },
    Start {
        region: usize,
    },
    End {
        region: usize,
        ending: Ending,
        restarts: bool,
    },
    /// An operator removes a node that has ended. The next node of the region is a new one.
    Remove {
        region: usize,
    },
    /// A node ends and is removed, and a new one starts.
    Replace {
        region: usize,
        ending: Ending,
    },
    ReplaceAll {
        ending: Ending,
    },
    /// All nodes restart, one after the other.
    Deploy,
    /// All nodes end, and start again after this time.
    Downtime {
        ending: Ending,
        hours: u64,
    },
    Suspend {
        region: Option<usize>,
        ms: u64,
    },
    Disk {
        region: usize,
        fault: DiskFault,
    },
    /// Cuts off the regions with these bits.
    Partition {
        side: u8,
    },
    /// Cuts the link between a region and the next one.
    Cut {
        region: usize,
    },
    /// All faults end, and an operator reclaims the permits that are missing, while a customer sends requests.
    Reclaim {
        region: usize,
    },
    Loss,
    Database(DatabaseFault),
    Clock {
        region: usize,
        off_ms: i64,
    },
    Plan {
        customer: Customer,
        plan: Plan,
    },
    /// Nodes that start get another secret.
    Secret,
    Credit {
        customer: Customer,
        region: usize,
        amount: u64,
    },
    Reset {
        customer: Customer,
        region: usize,
    },
    /// Revokes the last credit of a customer.
    Revoke {
        customer: Customer,
        region: usize,
    },
    /// All faults end, and all nodes show the counts that they have.
    Calm,
    /// Time enough for ended processes to be folded.
    Idle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// After a signal, or `cluster leave`.
    Stop,
    Crash,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    Full,
    Backup,
    /// The node crashes, and restarts with an empty disk, with its backup, or with the backup of the next region.
    Lost,
    Old,
    Forked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseFault {
    Down,
    Up,
    Dump,
    Restored,
    /// Another database has the configuration, but no counts.
    Moved,
}

/// Number of kinds of moves besides requests.
const KINDS: usize = 28;

/// Each seed has only some kinds of moves and some customers, so that the few have the room to meet.
pub fn random_moves(seed: u64, count: usize) -> Vec<Move> {
    let mut random = Random(seed ^ 0x6d6f_7665);
    let kinds: Vec<usize> = (0..random.between(2, 12)).map(|_| random.below(KINDS)).collect();
    let customers: Vec<Customer> = (0..random.between(1, 4)).map(|_| pick(&mut random, &Customer::ALL)).collect();
    let next = |_| {
        let (kind, customer) = (pick(&mut random, &kinds), pick(&mut random, &customers));
        let action = match (random.below(20), random.below(REGIONS)) {
            (0, region) => Action::Slow { customer, region, ms: pick(&mut random, &[3_000, 20_000, 60_000]) },
            (1..=3, region) => Action::Report { region },
            (4..=10, _) => requests(&mut random, customer),
            _ => other(&mut random, kind, customer),
        };
        Move { action, pause_ms: pick(&mut random, &[0, 100, 1_000, 3_000, 6_000, 16_000]) }
    };
    (0..count).map(next).collect()
}

fn requests(random: &mut Random, customer: Customer) -> Action {
    let region = random.chance(0.6).then(|| random.below(REGIONS));
    let count = if customer == Customer::Loyal { random.between(1, 12) } else { pick(random, &[1, 5, 30, 60, 95]) };
    Action::Requests { customer, region, count, over_ms: pick(random, &[0, 0, 1_000, 10_000]) }
}

fn other(random: &mut Random, kind: usize, customer: Customer) -> Action {
    let (region, ending) = (random.below(REGIONS), pick(random, &[Ending::Stop, Ending::Stop, Ending::Crash]));
    let changeable = if customer == Customer::Loyal { Customer::Local } else { customer };
    match kind {
        0 => Action::Flood { region },
        1 => Action::Hold { region },
        2 => Action::Start { region },
        3 => Action::End { region, ending, restarts: false },
        4 => Action::End { region, ending: Ending::Stop, restarts: true },
        5 => Action::End { region, ending: Ending::Crash, restarts: true },
        6 => Action::Remove { region },
        7 => Action::Replace { region, ending: Ending::Stop },
        8 => Action::Replace { region, ending },
        9 => Action::ReplaceAll { ending },
        10 => Action::Deploy,
        11 => Action::Downtime { ending, hours: pick(random, &[0, 2, 24 * 8]) },
        12 if random.chance(0.2) => Action::Suspend { region: None, ms: pick(random, &[2, 24 * 8]) * 3_600_000 },
        12 => Action::Suspend { region: Some(region), ms: pick(random, &[3_000, 20_000]) },
        13 => Action::Disk { region, fault: pick(random, &[DiskFault::Full, DiskFault::Lost]) },
        14 => Action::Disk { region, fault: pick(random, &[DiskFault::Backup, DiskFault::Old, DiskFault::Forked]) },
        15 => Action::Partition { side: random.below(1 << (REGIONS - 1)) as u8 },
        16 => Action::Loss,
        17 => Action::Database(pick(random, &[DatabaseFault::Down, DatabaseFault::Up])),
        18 => Action::Database(pick(random, &[DatabaseFault::Dump, DatabaseFault::Restored, DatabaseFault::Moved])),
        19 => Action::Clock { region, off_ms: pick(random, &[-60_000, -2_000, 0, 300, 2_000, 60_000]) },
        20 | 21 => {
            let consistencies = [Consistency::Local, Consistency::Cluster, Consistency::Cluster, Consistency::Strict];
            let consistencies = &consistencies[..if changeable.period().is_sliding() { 3 } else { 4 }];
            let limit = changeable.first_plan().limit * pick(random, &[1, 2, 2, 4]) / 2;
            Action::Plan { customer: changeable, plan: Plan { limit, consistency: pick(random, consistencies) } }
        }
        22 => Action::Secret,
        23 if random.chance(0.3) => Action::Reset { customer: changeable, region },
        23 if random.chance(0.3) => Action::Revoke { customer: changeable, region },
        23 => Action::Credit { customer: changeable, region, amount: random.between(1, 50) },
        24 if random.chance(0.1) => Action::Idle,
        26 => Action::Cut { region },
        27 => Action::Reclaim { region },
        _ => Action::Calm,
    }
}

fn pick<T: Copy>(random: &mut Random, all: &[T]) -> T {
    all[random.below(all.len())]
}
