//! Membership under faults: restarts, changed addresses, partitions, lost packets, deploys and paused processes.

use tidegate_cluster::core::view::{Member, MemberState, Reachability};

use crate::random::Seeds;
use crate::replication::connected_cluster;
use crate::world::World;

#[test]
fn after_100_restarts_peers_know_the_last_incarnation() {
    let mut world = connected_cluster(4, 1, false);
    for _ in 0..100 {
        world.crash(3);
        world.start(3);
        let pause_ms = world.network.random.between(0, 300);
        world.run_ms(pause_ms);
    }
    let incarnation = world.nodes[3].incarnation;
    let sees_the_last = |world: &World, viewer: usize| {
        let view = world.view(viewer);
        assert_eq!(view.nodes.len(), 4);
        view.nodes.iter().any(|member| member.incarnation == incarnation)
    };
    world.run_until_ms(2_000, "the last one everywhere", |world| (0..3).all(|viewer| sees_the_last(world, viewer)));
    world.run_until_ms(2_000, "alive again", World::is_one_cluster);
}

#[test]
fn a_kill_is_detected_within_8_s_and_a_restart_within_1_s() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(5, seed, false);
        let pause_ms = world.network.random.between(0, 1_000);
        world.run_ms(pause_ms);
        world.crash(2);
        let others = [0, 1, 3, 4];
        let noticed = |world: &World| {
            others
                .iter()
                .all(|viewer| matches!(world.state_of(*viewer, 2), Some(MemberState::Suspect | MemberState::Dead)))
        };
        world.run_until_ms(8_000, "suspect or dead everywhere", noticed);
        world.run_ms(20_000);
        assert!(others.iter().all(|viewer| world.state_of(*viewer, 2) == Some(MemberState::Dead)));
        world.start(2);
        world.run_until_ms(1_000, "alive again", World::is_one_cluster);
    }
}

#[test]
fn nodes_that_swap_addresses_are_identified_correctly() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(5, seed, false);
        world.crash(3);
        world.crash(4);
        world.run_ms(1_000);
        let (three, four) = (world.nodes[3].address.clone(), world.nodes[4].address.clone());
        (world.nodes[3].address, world.nodes[4].address) = (four, three);
        world.start(3);
        world.start(4);
        world.write(3, 3, "of three");
        world.write(4, 4, "of four");
        world.run_until_ms(3_000, "one cluster", World::is_one_cluster);
        world.run_until_equal_ms(2_000);
        world.assert_oracle();
        let is_identified = |world: &World, member: &Member| {
            let node = world.nodes.iter().find(|node| node.name == member.node_id).unwrap();
            (&member.address, &member.region) == (&node.address, &node.hello().region)
        };
        let are_identified =
            |world: &World| (0..5).all(|viewer| world.view(viewer).nodes.iter().all(|node| is_identified(world, node)));
        world.run_until_ms(1_000, "addresses and regions known everywhere", are_identified);
    }
}

#[test]
fn data_takes_another_path_if_one_direction_is_cut() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(5, seed, false);
        world.network.faults.cuts.insert((0, 1));
        world.write(0, 1, "goes around");
        world.write(1, 2, "comes around");
        // Time for a node to learn from another peer's heartbeat that it lacks data, and to ask a second peer if the
        // first does not respond.
        world.run_until_equal_ms(5_000);
        for _ in 0..120 {
            world.run_ms(100);
            assert_eq!([world.state_of(0, 1), world.state_of(1, 0)], [Some(MemberState::Alive); 2]);
        }
        assert_eq!(world.view(0).nodes[1].reachable, Reachability::Indirect);
        assert_eq!(world.view(1).nodes[1].reachable, Reachability::Indirect);
        assert!(world.view(0).converged && world.view(1).converged);
        world.write(0, 3, "still");
        world.run_until_equal_ms(3_000);
        world.heal();
        world.run_until_ms(1_500, "one cluster", World::is_one_cluster);
        world.assert_oracle();
    }
}

fn write_everywhere(world: &mut World, rounds: u8) {
    for round in 0..rounds {
        for index in 0..world.nodes.len() {
            world.write(index, (index as u8) * 3 + round % 3, &format!("{index} {round}"));
            world.write(index, 200, &format!("of all, {index} {round}"));
        }
        world.run_ms(100);
    }
}

#[test]
fn two_sides_of_a_partition_converge_within_1_s() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(6, seed, false);
        world.partition(&[&[0, 1, 2], &[3, 4, 5]]);
        write_everywhere(&mut world, 10);
        world.run_ms(59_000);
        assert!(!world.is_equal() && world.state_of(0, 5) == Some(MemberState::Dead));
        world.heal();
        world.run_until_equal_ms(1_000);
        world.assert_oracle();
    }
}

#[test]
#[ignore = "suite sim: simulates seven nodes for ten minutes"]
fn three_sides_of_a_partition_converge_within_1_s() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(7, seed, seed % 2 == 0);
        world.partition(&[&[0, 1, 2], &[3, 4], &[5, 6]]);
        if world.database.is_some() {
            for id in 0..20 {
                world.write(usize::from(id) % 3, id, "on the side of the database");
            }
        } else {
            write_everywhere(&mut world, 3);
        }
        world.run_ms(60_000);
        world.heal();
        world.run_until_equal_ms(1_000);
        world.assert_oracle();
    }
}

#[test]
fn nodes_converge_after_repeated_partitions_of_random_length() {
    for seed in Seeds::search(1..2) {
        let mut world = connected_cluster(5, seed, false);
        for round in 0..20 {
            world.partition(&[&[0, 1], &[2, 3, 4]]);
            write_everywhere(&mut world, 1);
            let pause_ms = world.network.random.between(0, 12_000);
            world.run_ms(pause_ms);
            world.heal();
            let pause_ms = world.network.random.between(0, if round % 4 == 0 { 2_000 } else { 200 });
            world.run_ms(pause_ms);
        }
        world.run_until_equal_ms(3_000);
        world.assert_oracle();
    }
}

#[test]
fn nodes_find_members_through_gossip() {
    for seed in Seeds::fixed(5) {
        let mut world = World::new(12, seed, false);
        world.network.faults.loss = 0.2;
        world.run_until_ms(15_000, "one cluster", World::is_one_cluster);
    }
}

#[test]
fn a_rolling_deploy_loses_no_writes() {
    for seed in Seeds::fixed(2) {
        let mut world = connected_cluster(9, seed, seed % 2 == 0);
        for index in 0..9 {
            world.leave(index);
            world.run_ms(300);
            world.crash(index);
            for id in 0..4 {
                world.write((index + 1 + usize::from(id)) % 9, id, &format!("{index} {id}"));
                world.run_ms(500);
            }
            world.start(index);
            world.run_ms(500);
        }
        world.run_until_equal_ms(3_000);
        world.run_until_ms(5_000, "one cluster", World::is_one_cluster);
        world.assert_oracle();
    }
}

#[test]
fn a_node_paused_for_3_s_is_not_declared_dead() {
    for seed in Seeds::fixed(10) {
        let mut world = connected_cluster(5, seed, false);
        world.nodes[2].stopped_until_us = world.network.now_us + 3_000_000;
        world.write(0, 1, "meanwhile");
        for _ in 0..60 {
            world.run_ms(100);
            for viewer in [0, 1, 3, 4] {
                assert_ne!(world.state_of(viewer, 2), Some(MemberState::Dead));
            }
        }
        assert!(world.is_one_cluster() && world.is_equal());
    }
}

#[test]
fn a_node_that_leaves_is_marked_left_and_not_dialled() {
    let mut world = connected_cluster(4, 3, false);
    world.leave(3);
    world.run_ms(500);
    world.crash(3);
    world.run_ms(5_000);
    assert!((0..3).all(|viewer| world.state_of(viewer, 3) == Some(MemberState::Left)));
    world.start(3);
    world.run_until_ms(2_000, "alive again", World::is_one_cluster);
}

#[test]
fn all_members_learn_that_a_node_has_left_despite_a_cut() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(5, seed, false);
        world.network.faults.cuts.extend([(0, 4), (4, 0)]);
        let pause_ms = if seed % 2 == 0 { 0 } else { world.network.random.between(0, 20_000) };
        world.run_ms(pause_ms);
        world.leave(4);
        let has_left = |world: &World| (0..4).all(|viewer| world.state_of(viewer, 4) == Some(MemberState::Left));
        world.run_until_ms(2_000, "left everywhere", has_left);
        world.crash(4);
        world.run_ms(20_000);
        assert!(has_left(&world));
    }
}

#[test]
fn a_node_that_was_isolated_learns_which_members_have_left_meanwhile() {
    for seed in Seeds::fixed(5) {
        let mut world = connected_cluster(16, seed, false);
        world.partition(&[&[0], &Vec::from_iter(1..16)]);
        world.run_ms(20_000);
        // More departures than one heartbeat can report.
        for node in 3..16 {
            world.leave(node);
            world.run_ms(500);
            world.crash(node);
        }
        world.run_ms(60_000);
        assert_eq!(world.state_of(0, 15), Some(MemberState::Dead));
        world.heal();
        let have_left = |world: &World| (3..16).all(|node| world.state_of(0, node) == Some(MemberState::Left));
        world.run_until_ms(30_000, "all departures known", have_left);
    }
}
