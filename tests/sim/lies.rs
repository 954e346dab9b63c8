//! A member that lies. It has the secret, so it can send any frame. The other nodes have to stay connected to each
//! other, converge, and keep all acknowledged writes.

use tidegate_cluster::core::hybrid_clock::{TIMESTAMP_MAX, timestamp_at};
use tidegate_proto::Revision;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityChange, Extensions, Frame, FullSyncRequired, Heartbeat, Pull, Span, Spans};

use crate::node::EPOCH_MS;
use crate::random::Seeds;
use crate::replication::connected_cluster;
use crate::world::World;

/// Index of the lying node.
const LIAR: usize = 3;
/// Index of the node in whose name the lying node sends transactions.
const VICTIM: usize = 0;

struct Lie {
    name: &'static str,
    /// Whether an honest node must detect that the lying node sent a false frame. Some lies look like valid
    /// transactions and only need to be harmless.
    is_named: bool,
    frame: fn(&World) -> Frame,
}

fn victim(world: &World) -> (String, u64) {
    let disk = &world.nodes[VICTIM].disk;
    (disk.writer.origin().to_owned(), disk.vector.count(disk.writer.origin()))
}

fn change(id: u8, time: u64) -> EntityChange {
    EntityChange { kind: "routes".into(), id: [id; 16], time, text: Some("forged".into()) }
}

fn now(world: &World) -> u64 {
    timestamp_at(EPOCH_MS + world.network.now_us / 1_000)
}

/// Returns a frame with one span, and with a version vector that includes it.
fn spans(world: &World, origin: &str, upto: u64, changes: Vec<EntityChange>) -> Frame {
    let mut vector = world.nodes[VICTIM].disk.vector.clone();
    let span = Span { epoch: 1, origin: origin.to_owned(), after: vector.count(origin), upto, changes };
    vector.advance(origin, upto);
    Frame::Spans(Spans { spans: vec![span], vector, extensions: Extensions::new() })
}

fn huge_vector(world: &World) -> VersionVector {
    let mut vector = world.nodes[VICTIM].disk.vector.clone();
    vector.advance(&victim(world).0, u64::MAX);
    vector
}

const LIES: &[Lie] = &[
    Lie {
        name: "the largest number of transactions in the name of the victim",
        is_named: true,
        frame: |world| spans(world, &victim(world).0, u64::MAX, Vec::new()),
    },
    Lie {
        name: "the next transaction in the name of the victim",
        is_named: false,
        frame: |world| spans(world, &victim(world).0, victim(world).1 + 1, vec![change(200, now(world))]),
    },
    Lie {
        name: "many transactions in the name of the victim",
        is_named: false,
        frame: |world| {
            let changes = (0..50).map(|id| change(100 + id, now(world))).collect();
            spans(world, &victim(world).0, victim(world).1 + 50, changes)
        },
    },
    Lie {
        name: "the largest timestamp",
        is_named: true,
        frame: |world| spans(world, "liar.1", 1, vec![change(1, TIMESTAMP_MAX)]),
    },
    Lie {
        name: "a timestamp beyond the largest",
        is_named: true,
        frame: |world| spans(world, "liar.1", 1, vec![change(1, u64::MAX)]),
    },
    Lie {
        name: "a timestamp in one minute",
        is_named: true,
        frame: |world| spans(world, "liar.1", 1, vec![change(1, now(world) + (60_000 << 16))]),
    },
    Lie {
        name: "an empty transaction of an invented writer",
        is_named: true,
        frame: |world| spans(world, "invented.1", 1, Vec::new()),
    },
    Lie {
        name: "a pull with an impossible version vector",
        is_named: true,
        frame: |world| Frame::Pull(Pull { vector: huge_vector(world), extensions: Extensions::new() }),
    },
    Lie {
        name: "an answer with an impossible version vector",
        is_named: true,
        frame: |world| {
            Frame::FullSyncRequired(FullSyncRequired { vector: huge_vector(world), extensions: Extensions::new() })
        },
    },
    Lie {
        name: "the largest revision",
        is_named: true,
        frame: |_| {
            Frame::Heartbeat(Heartbeat {
                sequence: u64::MAX - 1,
                revision: Revision::new(1, u64::MAX),
                digest: 7,
                time_ms: 0,
                echo_ms: 0,
                echo_age_ms: 0,
                draining: false,
                extensions: Extensions::new(),
            })
        },
    },
];

/// Sends a lie to some of the honest nodes, while the victim writes, and checks that no write is lost.
fn check(lie: &Lie, seed: u64) {
    let mut world = connected_cluster(4, seed, false);
    world.synchronized_clocks = true;
    for id in 0..10 {
        world.write(usize::from(id) % 3, id, "before");
    }
    world.run_until_equal_ms(3_000);
    let frame = (lie.frame)(&world);
    let receivers: &[usize] = if seed.is_multiple_of(2) { &[VICTIM, 1, 2] } else { &[1] };
    for receiver in receivers {
        let peer = world.nodes[*receiver].name.clone();
        world.send(LIAR, &peer, frame.clone());
    }
    // With some seeds, the writes overtake the lie.
    let pause_ms = world.network.random.between(0, 400);
    world.run_ms(pause_ms);
    for id in 0..40 {
        assert!(world.write(usize::from(id) % 3, 20 + id, "after"));
        world.run_ms(5);
    }
    world.run_ms(500);
    world.crash(LIAR);
    world.run_until_equal_ms(15_000);
    for (key, (_, _, text)) in &world.oracle {
        let found = world.nodes[1].disk.docs.get(key);
        assert_eq!(found, text.as_ref(), "{}: lost the write to {key:?}", lie.name);
    }
    let liar = &world.nodes[LIAR].name;
    let honest = world.disconnected.iter().filter(|(node, peer, _)| *node != LIAR && peer != liar);
    assert_eq!(honest.count(), 0, "{}: {:?}", lie.name, world.disconnected);
    let is_named = world.liars.contains(liar) || world.disconnected.iter().any(|(_, peer, _)| peer == liar);
    assert!(is_named || !lie.is_named, "{}: nobody noticed", lie.name);
    let revision = world.nodes[1].disk.vector.revision().number;
    assert!(revision < 1_000, "{}: revision {revision}", lie.name);
}

#[test]
fn a_lie_at_a_random_time_cannot_suppress_or_revert_writes_of_others() {
    for seed in Seeds::search(1..3) {
        for lie in LIES {
            check(lie, seed);
        }
    }
}
