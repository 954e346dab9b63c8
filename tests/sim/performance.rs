//! Time and traffic limits for clusters of up to 35 nodes, each in another region.

use crate::network::regions::{REGIONS, rtt_us};
use crate::random::Seeds;
use crate::replication::connected_cluster;
use crate::world::World;

const COUNT: usize = 35;

#[test]
fn simulated_round_trip_times_equal_measured_ones() {
    let of = |code: &str| REGIONS.iter().position(|(other, ..)| *other == code).unwrap();
    assert_eq!(rtt_us(of("gru"), of("nrt")) / 1_000, 249);
    assert_eq!(rtt_us(of("cdg"), of("lhr")) / 100, 65);
}

#[test]
#[ignore = "suite sim: simulates 35 nodes"]
fn idle_nodes_send_at_most_16_kib_per_second() {
    let mut world = connected_cluster(COUNT, 1, false);
    for number in 0..35u8 {
        world.write(usize::from(number), number, "each has written");
    }
    world.run_ms(5_000);
    world.count_frames = true;
    world.network.bytes.fill(0);
    world.run_ms(10_000);
    let most = world.network.bytes.iter().max().unwrap() / 10;
    println!("35 nodes, idle: at most {most} bytes/s sent by a node");
    assert!(most <= 16 * 1_024, "{most} bytes/s");
}

#[test]
fn a_write_reaches_5_nodes_within_250_ms() {
    assert_writes_arrive_within_250_ms(5, 0.0);
}

#[test]
fn a_fifth_node_has_all_entities_within_3_s() {
    assert_join_takes_at_most_3_s(5, 4);
}

fn assert_writes_arrive_within_250_ms(count: usize, loss: f64) {
    let mut times = Vec::new();
    let mut world = connected_cluster(count, 35, false);
    world.network.faults.loss = loss;
    world.run_ms(3_000);
    world.commits.clear();
    for number in 0..120u32 {
        let writer = world.network.random.below(count);
        world.write(writer, (number % 50) as u8, &format!("{number}"));
        world.run_ms(400);
    }
    world.run_ms(2_000);
    for commit in &world.commits {
        assert!(commit.missing.is_empty(), "not everywhere: {:?}", commit.missing);
        times.push((commit.done_us - commit.at_us) / 1_000);
    }
    times.sort_unstable();
    let percentile = |percent: usize| times[times.len() * percent / 100];
    println!(
        "{count} nodes, loss {loss}, {} commits: p50 {} ms, p99 {} ms, max {} ms",
        times.len(),
        percentile(50),
        percentile(99),
        times[times.len() - 1]
    );
    println!("{} pulls, {} full copies", world.pulls, world.full_copies);
    assert!(percentile(99) <= 250, "p99 {} ms", percentile(99));
}

fn assert_join_takes_at_most_3_s(count: usize, writers: u32) {
    let mut world = World::new(count, 5, false);
    world.crash(count - 1);
    world.run_ms(6_000);
    for number in 0..200u32 {
        world.write((number % writers) as usize, (number % 250) as u8, "there before");
    }
    world.run_ms(2_000);
    world.start(count - 1);
    let joined_ms = world.run_until_equal_ms(3_000);
    println!("{count} nodes, one joins: equal after {joined_ms} ms");
    world.assert_oracle();
}

mod large {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn a_write_reaches_35_nodes_within_250_ms_at_1_percent_loss() {
        assert_writes_arrive_within_250_ms(COUNT, 0.01);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn nodes_converge_within_1_s_after_a_partition_of_60_s() {
        for seed in Seeds::fixed(1) {
            let mut world = connected_cluster(COUNT, seed, false);
            let (one, other): (Vec<usize>, Vec<usize>) = (0..COUNT).partition(|index| index % 2 == 0);
            world.partition(&[&one, &other]);
            for number in 0..20u8 {
                world.write(usize::from(number) % COUNT, number, "on both sides");
            }
            world.run_ms(60_000);
            world.heal();
            let healed_ms = world.run_until_equal_ms(1_000);
            println!("35 nodes, 60 s apart: equal {healed_ms} ms after healing");
            world.assert_oracle();
        }
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn a_joining_node_has_all_entities_within_3_s() {
        assert_join_takes_at_most_3_s(COUNT, 30);
    }
}
