//! The moves of customers, operators and faults.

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
    /// A zero-downtime restart.
    Reload {
        region: usize,
    },
    /// In each round, a customer sends requests to two regions, and their nodes restart. `is_cut`: whether the first
    /// region is cut off just before.
    Restarts {
        customer: Customer,
        regions: [usize; 2],
        rounds: u64,
        restart: Restart,
        is_cut: bool,
    },
    /// All nodes stop. In each round, the nodes of two regions wake in turn, serve a customer, and stop. The nodes sleep
    /// for `hours` in the middle.
    Turns {
        customer: Customer,
        regions: [usize; 2],
        rounds: u64,
        hours: u64,
    },
    /// A customer sends requests to two regions. The first is cut off, and both nodes restart if `restarts`. After
    /// `hours`, the customer sends again.
    LongCut {
        customer: Customer,
        regions: [usize; 2],
        restarts: bool,
        hours: u64,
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
    /// Time enough for a process to begin to fold what had ended an hour before.
    Idle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// After a signal, or `cluster leave`.
    Stop,
    Crash,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    After(Ending),
    Reload,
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
