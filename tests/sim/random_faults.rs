//! Random sequences of faults, writes and calls, one per seed. After the faults have ended, all nodes converge.

use std::ops::Range;

use tidegate_proto::call::CallError;

use crate::calls::{ROWS, SINGLE};
use crate::random::Seeds;
use crate::replication::connected_cluster;
use crate::world::World;

pub fn apply_random_fault(world: &mut World, with_lost_disks: bool) {
    let count = world.nodes.len();
    let node = world.network.random.below(count);
    match world.network.random.below(13) {
        0 => world.crash(node),
        1 | 2 if world.nodes[node].process.is_none() => world.start(node),
        3 if with_lost_disks && world.nodes[node].process.is_none() => world.nodes[node].lose_disk(),
        4 => {
            let edge = world.network.random.below(count);
            world.partition(&[&(0..edge).collect::<Vec<_>>(), &(edge..count).collect::<Vec<_>>()]);
        }
        5 => drop(world.network.faults.cuts.insert((node, (node + 1) % count))),
        6 => world.network.faults.cuts.clear(),
        7 => world.network.faults.loss = world.network.random.between(0, 30) as f64 / 100.0,
        8 => (world.network.faults.duplication, world.network.faults.reordering_us) = (0.3, 400_000),
        9 => world.nodes[node].skew_ms = world.network.random.between(0, 20_000) as i64 - 10_000,
        10 => world.nodes[node].stopped_until_us = world.network.now_us + world.network.random.between(0, 5_000_000),
        11 => {
            if let Some(database) = &mut world.database {
                database.up = !database.up;
            } else {
                world.nodes[node].disk_fails = !world.nodes[node].disk_fails;
            }
        }
        12 => world.links(node).into_iter().for_each(|(connection, peer)| world.close(connection, node, peer)),
        _ => {}
    }
}

/// Lets random nodes call one peer at the same time.
fn make_random_calls(world: &mut World) {
    let count = world.nodes.len();
    let to = world.network.random.below(count);
    for _ in 0..world.network.random.below(4) {
        let (from, call) = (world.network.random.below(count), [ROWS, ROWS, SINGLE][world.network.random.below(3)]);
        if from != to && world.nodes[from].process.is_some() {
            world.call(from, to, call);
        }
    }
}

fn search(defaults: Range<u64>, postgres: bool, with_lost_disks: bool) {
    for seed in Seeds::search(defaults.clone()) {
        let world = run(seed, postgres, with_lost_disks);
        if defaults.contains(&seed) {
            for result in [Ok(()), Err(CallError::Lost)] {
                assert!(world.calls.results.contains(&Some(result)), "no call has ended with {result:?}");
            }
        }
    }
}

fn run(seed: u64, postgres: bool, with_lost_disks: bool) -> World {
    let mut world = connected_cluster(5, seed, postgres);
    let mut backup = world.database.clone();
    for number in 0..120 {
        if world.network.random.chance(0.3) {
            apply_random_fault(&mut world, with_lost_disks);
        }
        if postgres && world.network.random.chance(0.02) {
            world.database.as_mut().unwrap().restore(backup.as_ref().unwrap());
        } else if world.network.random.chance(0.05) {
            backup = world.database.clone();
        }
        let (writer, id) = (world.network.random.below(5), world.network.random.below(8) as u8);
        let text = if number % 4 == 0 { String::new() } else { format!("{number}") };
        world.write(writer, id, &text);
        make_random_calls(&mut world);
        let pause_ms = world.network.random.between(0, 500);
        world.run_ms(pause_ms);
    }
    end_faults(&mut world);
    world.run_until_equal_ms(15_000);
    if !with_lost_disks {
        world.assert_oracle();
    }
    world.run_until_ms(15_000, "one cluster", World::is_one_cluster);
    world.run_until_ms(10_000, "all calls end", World::have_calls_ended);
    assert!(
        world.disconnected.is_empty(),
        "a node was disconnected although it followed the protocol: {:?}",
        world.disconnected
    );
    world
}

pub fn end_faults(world: &mut World) {
    world.heal();
    if let Some(database) = &mut world.database {
        database.up = true;
    }
    for index in 0..world.nodes.len() {
        world.nodes[index].disk_fails = false;
        if world.nodes[index].process.is_none() {
            world.start(index);
        }
    }
    if world.database.is_some() {
        // Nodes that poll the database need one interval to detect changes.
        world.run_ms(2_000);
    }
}

#[test]
fn embedded_stores_converge_after_random_faults() {
    search(1..9, false, false);
}

#[test]
fn embedded_stores_converge_after_random_faults_and_lost_disks() {
    search(9..15, false, true);
}

#[test]
fn nodes_converge_after_random_faults_with_a_database_that_fails_and_is_restored() {
    search(1..9, true, false);
}
