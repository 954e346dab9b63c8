//! Replication of the configuration under faults: lost packets, crashes, restored databases, failing disks and
//! malicious peers.

use std::collections::BTreeMap;

use crate::random::Seeds;
use crate::world::World;

/// Returns a cluster of `count` nodes that have all connected to each other.
pub fn connected_cluster(count: usize, seed: u64, postgres: bool) -> World {
    let mut world = World::new(count, seed, postgres);
    world.run_until_ms(10_000, "one cluster", World::is_one_cluster);
    world
}

#[test]
fn transactions_of_many_writers_are_applied_in_commit_order() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(5, seed, true);
        (world.network.faults.loss, world.network.faults.reordering_us) = (0.05, 200_000);
        for number in 0..100u32 {
            let writer = world.network.random.below(5);
            assert!(world.write(writer, (number % 7) as u8, &format!("{number}")));
            let pause_ms = world.network.random.between(0, 30);
            world.run_ms(pause_ms);
        }
        world.heal();
        world.run_until_equal_ms(5_000);
        world.assert_oracle();
    }
}

#[test]
fn a_crash_after_a_write_loses_no_acknowledged_write() {
    for seed in Seeds::fixed(40) {
        let mut world = connected_cluster(3, seed, false);
        world.write(0, 1, "first");
        let pause_ms = world.network.random.between(0, 150);
        world.run_ms(pause_ms);
        world.write(0, 2, "second");
        let pause_ms = world.network.random.between(0, 60);
        world.run_ms(pause_ms);
        world.crash(0);
        world.write(1, 1, "third");
        let pause_ms = world.network.random.between(0, 9_000);
        world.run_ms(pause_ms);
        world.start(0);
        world.run_until_equal_ms(3_000);
        world.assert_oracle();
    }
}

#[test]
fn nodes_adopt_an_older_copy_of_the_database_within_5_s() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(5, seed, true);
        for id in 0..20 {
            world.write(usize::from(id) % 5, id, "kept");
        }
        let copy = world.database.clone();
        for id in 0..30 {
            world.write(usize::from(id) % 5, id, "lost");
            world.run_ms(10);
        }
        world.run_until_equal_ms(3_000);
        world.database = copy;
        let writes = world.network.random.chance(0.5) && world.write(4, 99, "after the restore");
        world.run_ms(5_000);
        assert!(world.is_equal(), "{writes}");
        assert_eq!(world.nodes[2].disk.vector.epoch, 2);
        world.assert_oracle();
        assert!(world.write(3, 50, "goes on"));
        world.run_until_equal_ms(2_000);
        world.assert_oracle();
    }
}

#[test]
fn a_node_that_cannot_apply_an_update_neither_reports_nor_forwards_it() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(5, seed, false);
        world.nodes[1].disk_fails = true;
        world.nodes[2].disk_fails = true;
        world.write(0, 1, "poison for two");
        world.run_ms(20_000);
        let digest = world.nodes[0].disk.vector.digest();
        for (index, applied) in [(1, false), (2, false), (3, true), (4, true)] {
            let seen =
                world.view(0).nodes.iter().find(|member| member.node_id == world.nodes[index].name).unwrap().digest;
            assert_eq!(seen == digest, applied, "node {index}");
        }
        assert!(!world.view(0).converged);
        assert!(world.disconnected.is_empty(), "{:?}", world.disconnected);
        world.nodes[1].disk_fails = false;
        world.nodes[2].disk_fails = false;
        world.run_until_equal_ms(10_000);
        world.assert_oracle();
    }
}

#[test]
fn nodes_never_have_a_state_between_two_commits() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(4, seed, true);
        (world.network.faults.loss, world.network.faults.reordering_us, world.network.faults.duplication) =
            (0.1, 300_000, 0.2);
        let mut history = BTreeMap::from([(0, BTreeMap::new())]);
        for number in 0..60u8 {
            let key = |id: u8| ("routes".to_owned(), [id; 16]);
            let text = Some(format!("{number}"));
            let both = [(key(number % 5), text.clone()), (key(100 + number % 5), text.filter(|_| number % 3 > 0))];
            let writer = world.network.random.below(4);
            assert!(world.commit(writer, &both));
            let database = world.database.clone().unwrap();
            history.insert(database.number, database.docs);
            for _ in 0..20 {
                world.run_ms(2);
                for node in &world.nodes {
                    assert_eq!(
                        node.disk.docs,
                        history[&node.disk.vector.count("")],
                        "the node has a state that was never committed"
                    );
                }
            }
        }
        world.heal();
        world.run_until_equal_ms(5_000);
    }
}

#[test]
fn a_node_asks_the_next_peer_if_one_lies_or_does_not_respond() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(6, seed, false);
        let away = 5;
        world.partition(&[&[0, 1, 2, 3, 4], &[away]]);
        for id in 0..10 {
            world.write(0, id, "missed");
        }
        world.run_ms(10_000);
        world.lying_nodes.extend([0, 1]);
        world.silent_nodes.extend([2, 3]);
        world.heal();
        // In the worst case, the node asks a peer that never responds before each of the others.
        world.run_until_equal_ms(10_000);
        world.assert_oracle();
    }
}

#[test]
fn a_node_offline_for_longer_than_tombstones_live_restores_no_deleted_entity() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(4, seed, false);
        for id in 0..20 {
            world.write(usize::from(id) % 4, id, "old");
        }
        world.run_until_equal_ms(3_000);
        world.crash(3);
        for id in 0..10 {
            world.write(usize::from(id) % 3, id, "");
        }
        world.run_ms(3_000);
        if seed % 2 == 0 {
            // The node writes while it is alone, before it receives anything from its peers.
            world.partition(&[&[0, 1, 2], &[3]]);
            world.start(3);
            world.write(3, 77, "unseen");
            world.run_ms(100);
            world.crash(3);
            world.heal();
        }
        for index in 0..4 {
            world.nodes[index].skew_ms += 9 * 24 * 3_600_000;
            let unix_ms = world.nodes[index].unix_ms(world.network.now_us);
            world.nodes[index].disk.registers.purge_tombstones(unix_ms);
        }
        for index in 0..3 {
            world.crash(index);
            world.start(index);
        }
        world.start(3);
        world.run_ms(500);
        world.write(1, 88, "meanwhile");
        world.run_until_equal_ms(8_000);
        assert!(world.nodes[0].disk.docs.keys().all(|(_, id)| id[0] >= 10), "deleted entities exist again");
        world.oracle.retain(|(_, id), (_, _, text)| text.is_some() && id[0] != 77);
        for node in &mut world.nodes {
            node.disk.docs.retain(|(_, id), _| id[0] != 77);
        }
        world.assert_oracle();
    }
}

#[test]
fn nodes_start_without_the_database_from_disk_or_from_peers() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(5, seed, true);
        for id in 0..30 {
            world.write(usize::from(id) % 5, id, "there");
        }
        world.run_until_equal_ms(3_000);
        world.database.as_mut().unwrap().up = false;
        for index in 0..5 {
            world.crash(index);
        }
        world.nodes[4].lose_disk();
        for index in 0..5 {
            world.start(index);
        }
        world.run_until_equal_ms(5_000);
        world.assert_oracle();
        assert!(!world.write(0, 1, "refused"));
        world.database.as_mut().unwrap().up = true;
        assert!(world.write(4, 1, "resumed"));
        world.run_until_equal_ms(2_000);
        world.assert_oracle();
    }
}

#[test]
fn random_concurrent_writes_converge_despite_skewed_and_stepping_clocks() {
    for seed in Seeds::search(1..4) {
        let mut world = connected_cluster(5, seed, false);
        for index in 0..5 {
            world.nodes[index].skew_ms = world.network.random.between(0, 8_000) as i64 - 4_000;
        }
        for number in 0..60 {
            let (writer, step) = (world.network.random.below(5), world.network.random.between(0, 4_000) as i64 - 2_000);
            world.nodes[writer].skew_ms += step;
            world.write(writer, number % 3, &format!("{number}"));
            let pause_ms = world.network.random.between(0, 400);
            world.run_ms(pause_ms);
        }
        world.run_until_equal_ms(3_000);
        world.assert_oracle();
        // A change to an existing entity wins over the previous write, also if the clock of the previous writer was far
        // ahead.
        world.nodes[1].skew_ms = -3_600_000;
        world.write(1, 0, "last");
        world.run_until_equal_ms(3_000);
        assert_eq!(world.nodes[4].disk.docs[&("routes".to_owned(), [0; 16])], "last");
    }
}
