//! The faults of a simulation, generated from its seed before the run, so that a run can be repeated with a part of
//! them.

use tidegate_base::random::Random;

/// Number of nodes.
pub const NODES: usize = 5;
/// Number of nodes that have a part of the limits from the start. The others may receive one later.
pub const MEMBERS: usize = 3;
/// Number of subjects, each with limits of its own.
pub const SUBJECTS: usize = 5;

#[derive(Clone, Debug)]
pub enum Fault {
    /// A partition into two sides, in both directions or in one.
    Cut {
        side: [bool; NODES],
        one_way: bool,
    },
    Heal,
    /// Fractions of frames that are lost and duplicated, and the maximum delay.
    Network {
        loss: f64,
        duplication: f64,
        delay_ms: u64,
    },
    /// A kill and a restart after `pause_ms`, sometimes with an empty disk.
    Crash {
        node: usize,
        pause_ms: u64,
        new_disk: bool,
    },
    /// A graceful shutdown, in which the node leaves the automatic weights and passes its permits on, and a restart.
    Stop {
        node: usize,
        pause_ms: u64,
        has_recipient: bool,
    },
    /// A zero-downtime restart: the node saves its permits, and its next process starts at once.
    HandOver {
        node: usize,
    },
    /// An operator removes a node if it does not run.
    Remove {
        node: usize,
    },
    /// The clock check of a node reports a large difference or none, independent of its actual clock.
    ClockCheck {
        node: usize,
        skewed: bool,
    },
    /// The clock of a node changes by `by_ms`.
    ClockJump {
        node: usize,
        by_ms: i64,
    },
    /// An operator changes the weights, the part of the limits that each node may use, at this node.
    Weights {
        node: usize,
        parts: [u64; NODES],
    },
    /// A limit changes. The nodes receive the change at different times.
    Limit {
        subject: usize,
        factor: f64,
    },
    /// Writes to a node's disk fail, or succeed again.
    Disk {
        node: usize,
        fails: bool,
    },
    /// The distribution of requests over the nodes changes.
    Traffic {
        shares: [u64; NODES],
    },
}

/// Returns the faults of a run with their times: periods of up to 30 s with frequent faults, and quiet ones in between,
/// in which weights and permits can settle.
pub fn plan(seed: u64, until_ms: u64) -> Vec<(u64, Fault)> {
    let mut random = Random(seed ^ 0x5eed_fa17);
    let mut faults = Vec::new();
    let mut at_ms = 26_000;
    while at_ms < until_ms {
        let over_ms = at_ms + random.between(1_000, 30_000);
        while at_ms < over_ms {
            faults.push((at_ms, fault(&mut random)));
            at_ms += random.between(1, 3_000);
        }
        faults.push((at_ms, Fault::Heal));
        faults.push((at_ms, Fault::Network { loss: 0.0, duplication: 0.1, delay_ms: 60 }));
        faults.extend((0..NODES).map(|node| (at_ms, Fault::Disk { node, fails: false })));
        faults.extend((0..NODES).map(|node| (at_ms, Fault::ClockCheck { node, skewed: false })));
        // Single restarts and changes of weights without other faults.
        let quiet_ms = random.between(5_000, 45_000);
        for part in 1..4 {
            let (pick, at_ms) = (random.below(6), at_ms + quiet_ms / 4 * part);
            let parts = std::array::from_fn(|_| random.between(0, 5));
            let node = random.below(NODES);
            match pick {
                0 => faults.push((at_ms, Fault::Weights { node, parts })),
                1 => faults.push((at_ms, Fault::Crash { node, pause_ms: 500, new_disk: false })),
                2 => faults.push((at_ms, Fault::Stop { node, pause_ms: 500, has_recipient: false })),
                3 => faults.push((at_ms, Fault::Stop { node, pause_ms: 8_000 * parts[0], has_recipient: true })),
                4 => faults.extend([
                    (at_ms, Fault::Crash { node, pause_ms: 2_000 + 8_000 * parts[0], new_disk: false }),
                    (at_ms + 1_000, Fault::Remove { node }),
                ]),
                _ => faults.push((at_ms, Fault::HandOver { node })),
            }
        }
        at_ms += quiet_ms;
    }
    faults
}

/// Returns a random fault.
fn fault(random: &mut Random) -> Fault {
    let node = random.below(NODES);
    match random.below(20) {
        0 | 1 => {
            let side = std::array::from_fn(|_| random.chance(0.5));
            Fault::Cut { side, one_way: random.chance(0.3) }
        }
        2 | 3 => Fault::Heal,
        4 => {
            let loss = [0.0, 0.01, 0.05, 0.3][random.below(4)];
            Fault::Network { loss, duplication: [0.0, 0.1, 0.5][random.below(3)], delay_ms: random.between(1, 400) }
        }
        5..=7 => Fault::Crash { node, pause_ms: random.between(1, 5_000), new_disk: random.chance(0.2) },
        8 => Fault::ClockJump { node, by_ms: random.between(0, 6_000) as i64 - 3_000 },
        9 => Fault::ClockJump { node, by_ms: random.between(0, 240_000) as i64 - 120_000 },
        10 | 11 => Fault::Weights { node, parts: std::array::from_fn(|_| random.between(0, 5)) },
        12 => Fault::Limit { subject: random.below(SUBJECTS), factor: [0.1, 0.5, 2.0, 5.0][random.below(4)] },
        13 => Fault::Disk { node, fails: random.chance(0.4) },
        16 => Fault::HandOver { node },
        14 => Fault::Stop { node, pause_ms: random.between(1, 5_000), has_recipient: random.chance(0.4) },
        17 => Fault::Remove { node },
        15 => Fault::ClockCheck { node, skewed: random.chance(0.5) },
        _ => Fault::Traffic { shares: std::array::from_fn(|_| random.between(0, 9).pow(2)) },
    }
}
