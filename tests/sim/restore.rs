//! Nodes whose disk was replaced by an older copy. No acknowledged write may be lost, except for those that no other
//! node had received.

use crate::random::Seeds;
use crate::replication::connected_cluster;

/// Writes on node 0 before the copy is made, after that, and after the copy was restored.
const WRITES: [(u8, &str); 3] = [(20, "before"), (15, "after the copy"), (40, "after the restore")];

#[test]
fn an_older_copy_of_a_disk_loses_no_acknowledged_write() {
    for seed in Seeds::fixed(30) {
        let mut world = connected_cluster(3, seed, false);
        let mut id = 0;
        let mut write = |world: &mut crate::world::World, round: usize, count: u8| {
            for _ in 0..count {
                id += 1;
                assert!(world.write(0, id, WRITES[round].1));
                // Deletes some of the entities of the previous round.
                if id % 5 == 0 && id > 7 {
                    world.write(0, id - 7, "");
                }
                world.run_ms(1);
            }
        };
        write(&mut world, 0, WRITES[0].0);
        world.run_until_equal_ms(3_000);
        let copy = world.nodes[0].disk.clone();
        write(&mut world, 1, WRITES[1].0);
        world.run_until_equal_ms(3_000);

        world.crash(0);
        world.nodes[0].disk = copy;
        world.nodes[0].applied = world.nodes[0].disk.vector.clone();
        // The node writes before it meets a peer: fewer transactions than the copy lacks, or more.
        let is_alone = seed % 3 > 0;
        if is_alone {
            world.partition(&[&[0], &[1, 2]]);
        }
        world.start(0);
        let count = if seed % 3 == 1 { 3 } else { WRITES[2].0 };
        write(&mut world, 2, count);
        world.heal();
        world.run_until_equal_ms(12_000);
        world.assert_oracle();
        assert_eq!(world.outdated.len(), 1, "one report: {:?}", world.outdated);
        assert!(world.disconnected.is_empty() && world.liars.is_empty(), "{:?}", world.disconnected);
    }
}

#[test]
fn a_restart_with_the_same_disk_is_no_restore() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(3, seed, false);
        for round in 0..6 {
            world.write(round % 3, round as u8, "kept");
            world.run_ms(500);
            world.crash(round % 3);
            world.start(round % 3);
        }
        world.run_until_equal_ms(5_000);
        world.assert_oracle();
        assert!(world.outdated.is_empty(), "{:?}", world.outdated);
    }
}
