//! Fixed sequences of moves: long partitions, and many deployments.

use std::collections::BTreeMap;

use tidegate_cluster::core::view::MemberState;

use crate::status::machines::{Dns, Machines, STEP_MS};

const HOUR_MS: u64 = 3_600_000;
const SETUPS: [(Dns, bool); 3] = [(Dns::Running, false), (Dns::Running, true), (Dns::OwnRegion, true)];

/// Returns machines of which the first three run.
fn three_of(count: usize, dns: Dns, has_database: bool) -> Machines {
    let mut machines = Machines::new(count, dns, has_database);
    for index in 0..3 {
        machines.start(index);
    }
    machines.run_ms(10_000);
    assert!(all_pass(&machines));
    machines
}

fn all_pass(machines: &Machines) -> bool {
    machines.running().into_iter().all(|index| machines.passes(index))
}

/// Restarts a node every five hours. Of each hour, `STEPPED_MS` pass in steps with a check, and the rest at once.
fn split_for_a_week(dns: Dns, has_database: bool) {
    const STEPPED_MS: u64 = 20_000;
    let mut machines = three_of(3, dns, has_database);
    machines.split(2);
    machines.run_ms(6_000);
    for hour in 1..=7 * 24_usize {
        if hour.is_multiple_of(10) {
            machines.stop(hour % 3);
        }
        if hour.is_multiple_of(5) {
            machines.start(hour % 3);
            // The other side reads the departure and the return from the database.
            machines.run_ms(if has_database { STEP_MS } else { 0 });
        }
        for _ in 0..STEPPED_MS / STEP_MS {
            assert!((0..3).all(|index| !machines.passes(index)), "{dns:?}, hour {hour}");
            machines.run_ms(STEP_MS);
        }
        machines.skip_ms(HOUR_MS - STEPPED_MS);
    }

    machines.cuts.clear();
    let healed_ms = machines.now_ms;
    while !all_pass(&machines) {
        assert!(machines.now_ms - healed_ms < 30_000);
        machines.run_ms(STEP_MS);
    }
    println!("{dns:?}, database: {has_database}: passes {} ms after the healing", machines.now_ms - healed_ms);
}

#[test]
#[ignore = "suite sim: simulates four weeks"]
fn a_partition_of_a_week_fails_the_check_on_both_sides_through_restarts() {
    for (dns, has_database) in SETUPS.into_iter().chain([(Dns::Static, false)]) {
        split_for_a_week(dns, has_database);
    }
}

#[test]
fn six_minutes_after_30_deployments_on_fresh_disks_no_departed_member_is_left() {
    for (dns, has_database) in SETUPS {
        let mut machines = three_of(6, dns, has_database);
        let mut left_ms = BTreeMap::new();
        for deployment in 0..30 {
            // One machine after the other, or all new ones before the old ones stop.
            for batch in machines.running().chunks([1, 3][deployment % 2]) {
                for new in batch.iter().map(|old| (old + 3) % 6) {
                    machines.rename(new);
                    machines.erase_disk(new);
                    machines.start(new);
                }
                run_without_problems(&mut machines, 5_000);
                for old in batch {
                    left_ms.insert(machines.all[*old].hello.node_id.clone(), machines.now_ms);
                    machines.stop(*old);
                }
            }
            run_without_problems(&mut machines, 45_000);

            let members = machines.running().into_iter().flat_map(|index| machines.status(index).view.nodes);
            for member in members.filter(|member| member.state != MemberState::Alive) {
                let age_ms = machines.now_ms - left_ms[&member.node_id];
                assert!(
                    age_ms <= 300_000 && member.since_last_heard_ms.abs_diff(age_ms) <= 3_000,
                    "{age_ms}: {member:?}"
                );
            }
        }

        run_without_problems(&mut machines, 360_000 - 45_000);
        assert!(machines.running().into_iter().all(|index| machines.status(index).view.nodes.len() == 3));
        assert!(all_pass(&machines));
    }
}

fn run_without_problems(machines: &mut Machines, ms: u64) {
    for _ in 0..ms / STEP_MS {
        machines.run_ms(STEP_MS);
        for index in machines.running() {
            assert_eq!(machines.status(index).problems(), [], "{:?} at {} ms", machines.dns, machines.now_ms);
        }
    }
}

#[test]
fn a_removed_node_that_still_uses_the_database_is_expected_again() {
    let mut machines = three_of(3, Dns::OwnRegion, true);
    machines.split(2);
    machines.run_ms(20_000);
    machines.remove(0, "n02");
    machines.run_ms(20_000);
    assert!((0..3).all(|index| !machines.passes(index)));
}

#[test]
fn a_seed_that_never_answers_is_missing_until_its_address_is_removed() {
    let mut machines = three_of(4, Dns::Static, false);
    machines.run_ms(60_000);
    assert!(machines.status(1).problems()[0].1.ends_with("'tidegate cluster remove 10.0.0.4:8005'"));

    machines.remove(0, "10.0.0.4:8005");
    machines.stop(1);
    machines.erase_disk(1);
    machines.start(1);
    machines.run_ms(120_000);
    assert!(all_pass(&machines));
}
