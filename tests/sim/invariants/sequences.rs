//! Rare sequences of moves, which the seeds of a usual run do not contain.

use tidegate_limits::counter::Consistency;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::{Customer, Plan};
use crate::invariants::moves::{Action, DatabaseFault, DiskFault, Ending, Move, Restart};

/// `seed` selects the store, the nodes and the time. Each action is followed by a pause in ms.
#[track_caller]
fn breaks_no_invariant<const N: usize>(seed: u64, moves: [(Action, u64); N]) {
    let mut cluster = LimitCluster::new(seed);
    moves.into_iter().try_for_each(|(action, pause_ms)| cluster.make(&Move { action, pause_ms })).unwrap();
    cluster.finish().unwrap();
}

fn requests(customer: Customer, region: usize, count: u64, over_ms: u64) -> Action {
    Action::Requests { customer, region: Some(region), count, over_ms }
}

fn shared_limit(customer: Customer, limit: u64) -> Action {
    Action::Plan { customer, plan: Plan { limit, consistency: Consistency::Cluster } }
}

fn end(region: usize, ending: Ending) -> Action {
    Action::End { region, ending, restarts: false }
}

#[test]
fn a_node_that_stops_gives_no_rights_to_peers_that_have_ended() {
    let loyal = requests(Customer::Loyal, 4, 4, 0);
    breaks_no_invariant(1653, [(loyal, 0), (end(2, Ending::Stop), 0), (end(1, Ending::Crash), 0), (Action::Deploy, 0)]);
}

#[test]
fn a_new_node_takes_no_rights_before_it_can_open_their_windows() {
    let replace = |region| (Action::Replace { region, ending: Ending::Stop }, 0);
    let [a, b, c, d, e, f, g, h, i, j, k] = [4, 2, 2, 4, 1, 4, 2, 1, 1, 3, 1].map(replace);
    let brief = (Action::Requests { customer: Customer::Brief, region: None, count: 5, over_ms: 0 }, 0);
    breaks_no_invariant(10_071, [a, b, c, d, e, f, brief, g, h, i, j, k]);
}

#[test]
fn requests_of_a_node_whose_time_was_ahead_count_everywhere_when_their_window_begins() {
    let clock = |region, off_ms| Action::Clock { region, off_ms };
    let everywhere = |customer| Action::Requests { customer, region: None, count: 95, over_ms: 1_000 };
    breaks_no_invariant(
        14_687,
        [
            (clock(1, -60_000), 100),
            (clock(2, 60_000), 1_000),
            (Action::Partition { side: 10 }, 1_000),
            (Action::Partition { side: 14 }, 1_000),
            (requests(Customer::Hourly, 3, 5, 1_000), 6_000),
            (everywhere(Customer::Hourly), 0),
            (everywhere(Customer::Small), 22_000),
            (Action::Partition { side: 8 }, 19_000),
            (clock(2, 0), 6_000),
        ],
    );
}

#[test]
fn a_flood_in_one_region_keeps_no_room_in_later_windows() {
    let sudden = Customer::Sudden;
    breaks_no_invariant(
        695,
        [
            (end(0, Ending::Crash), 100),
            (shared_limit(sudden, 200), 0),
            (Action::Start { region: 4 }, 0),
            (shared_limit(sudden, 50), 0),
            (requests(sudden, 0, 5, 10_000), 0),
            (requests(sudden, 3, 95, 0), 0),
        ],
    );
}

#[test]
fn a_lone_request_that_waits_is_served() {
    let loyal = |count| Action::Requests { customer: Customer::Loyal, region: None, count, over_ms: 0 };
    breaks_no_invariant(
        4206,
        [
            (Action::Remove { region: 4 }, 100),
            (loyal(8), 100),
            (requests(Customer::Sudden, 1, 60, 0), 6_000),
            (loyal(4), 3_000),
            (requests(Customer::Loyal, 1, 12, 10_000), 3_000),
            (requests(Customer::Sudden, 4, 1, 0), 0),
        ],
    );
}

#[test]
fn a_limit_per_second_works_after_a_week_of_suspension() {
    let (sudden, week) = (Customer::Sudden, Action::Suspend { region: None, ms: 8 * 86_400_000 });
    let (first, steady) = (requests(sudden, 0, 1, 0), requests(sudden, 0, 30, 10_000));
    breaks_no_invariant(9045, [(first, 0), (week, 0), (steady, 16_000), (requests(sudden, 0, 60, 0), 0)]);
}

#[test]
fn a_restart_keeps_the_previous_window_of_a_local_limit_apart() {
    let plan = Plan { limit: 600, consistency: Consistency::Local };
    breaks_no_invariant(
        4730,
        [
            (Action::Plan { customer: Customer::Hourly, plan }, 3_000),
            (requests(Customer::Hourly, 1, 5, 0), 200_000),
            (Action::Deploy, 0),
        ],
    );
}

#[test]
fn clocks_that_go_back_move_no_strict_requests_into_the_next_window() {
    let clock = |region, off_ms| Action::Clock { region, off_ms };
    breaks_no_invariant(
        253,
        [
            (clock(3, 300), 16_000),
            (clock(0, -60_000), 0),
            (Action::Requests { customer: Customer::Brief, region: None, count: 5, over_ms: 0 }, 0),
            (clock(1, -60_000), 0),
            (requests(Customer::Brief, 4, 30, 10_000), 6_000),
        ],
    );
}

#[test]
fn clocks_that_go_back_carry_no_strict_requests_into_the_previous_window() {
    let clock = |region| (Action::Clock { region, off_ms: -60_000 }, 0);
    let loyal = Action::Requests { customer: Customer::Loyal, region: None, count: 12, over_ms: 0 };
    breaks_no_invariant(
        19_348,
        [
            (Action::Database(DatabaseFault::Dump), 22_000),
            (loyal, 16_000),
            (requests(Customer::Brief, 0, 5, 0), 0),
            clock(2),
            clock(0),
            (shared_limit(Customer::Brief, 80), 1_000),
            (requests(Customer::Brief, 2, 60, 10_000), 0),
        ],
    );
}

#[test]
fn one_request_shares_the_local_counts_of_a_client_while_another_limit_of_the_period_stays_local() {
    let local = |customer| Action::Plan { customer, plan: Plan { limit: 1_000, consistency: Consistency::Local } };
    let everywhere = |count, over_ms| Action::Requests { customer: Customer::Local, region: None, count, over_ms };
    let mut cluster = LimitCluster::new(1);
    let mut totals_after = |actions: Vec<Action>| {
        actions.into_iter().try_for_each(|action| cluster.make(&Move { action, pause_ms: 12_000 })).unwrap();
        Vec::from_iter(cluster.running().into_iter().map(|node| cluster.usage(node, Customer::Local).total[0]))
    };
    let one = requests(Customer::Local, 0, 1, 0);
    let totals =
        totals_after(vec![local(Customer::Small), everywhere(30, 0), shared_limit(Customer::Local, 1_000), one]);
    assert!(totals.len() > 1 && totals.iter().all(|total| *total == 31), "{totals:?}");

    // The exchange ends when the limit is local again, also if the change comes under load.
    let totals =
        totals_after(vec![everywhere(100, 20_000), local(Customer::Local), everywhere(200, 20_000), Action::Calm]);
    assert!(totals.iter().all(|total| *total < 250), "{totals:?}");
}

#[test]
fn a_node_with_a_full_disk_keeps_the_usage_of_a_peer_that_is_replaced() {
    breaks_no_invariant(
        819,
        [
            (Action::Partition { side: 11 }, 0),
            (Action::Disk { region: 2, fault: DiskFault::Full }, 0),
            (Action::Requests { customer: Customer::Hourly, region: None, count: 95, over_ms: 10_000 }, 1_000),
            (Action::Replace { region: 4, ending: Ending::Stop }, 0),
        ],
    );
}

#[test]
fn a_database_that_is_replaced_after_a_long_downtime_gets_the_old_usage() {
    breaks_no_invariant(
        2064,
        [
            (Action::Slow { customer: Customer::Sudden, region: 1, ms: 60_000 }, 0),
            (Action::Downtime { ending: Ending::Stop, hours: 192 }, 100),
            (Action::Database(DatabaseFault::Moved), 0),
        ],
    );
}

#[test]
fn nodes_whose_connection_outlasts_a_long_suspension_hear_each_other() {
    breaks_no_invariant(
        3252,
        [
            (requests(Customer::Sudden, 4, 30, 0), 0),
            (Action::End { region: 0, ending: Ending::Stop, restarts: true }, 16_000),
            (Action::Requests { customer: Customer::Small, region: None, count: 5, over_ms: 0 }, 0),
            (Action::Suspend { region: None, ms: 7_200_000 }, 0),
            (requests(Customer::Small, 3, 95, 0), 0),
        ],
    );
}

#[test]
fn peers_that_were_suspended_for_a_week_do_not_count_as_ended() {
    let everywhere = |customer, over_ms| Action::Requests { customer, region: None, count: 5, over_ms };
    breaks_no_invariant(
        1198,
        [
            (everywhere(Customer::Loyal, 10_000), 16_000),
            (everywhere(Customer::Paced, 0), 0),
            (Action::Suspend { region: None, ms: 8 * 86_400_000 }, 0),
            (Action::Idle, 0),
            (requests(Customer::Loyal, 2, 10, 0), 0),
        ],
    );
}

/// Seeds of three nodes in the middle of a month, with the embedded store and with a database.
const EMBEDDED: u64 = 1;
const WITH_DATABASE: u64 = 6;

fn restarts_in_a_cut(rounds: u64, restart: Restart) -> Action {
    Action::Restarts { customer: Customer::Large, regions: [2, 0], rounds, restart, is_cut: true }
}

#[test]
fn restarts_on_both_sides_of_a_cut_lose_no_count() {
    for restart in [Restart::After(Ending::Stop), Restart::Reload] {
        breaks_no_invariant(EMBEDDED, [(restarts_in_a_cut(4, restart), 0)]);
    }
}

#[test]
fn restarts_on_both_sides_of_a_cut_lose_no_count_while_the_database_is_down() {
    let down = Action::Database(DatabaseFault::Down);
    breaks_no_invariant(WITH_DATABASE, [(down, 0), (restarts_in_a_cut(4, Restart::Reload), 0)]);
}

#[test]
fn so_many_reloads_that_both_sides_of_a_cut_fold_lose_no_count() {
    breaks_no_invariant(EMBEDDED, [(restarts_in_a_cut(24, Restart::Reload), 0)]);
}

#[test]
fn reloads_behind_a_cut_make_no_other_node_count_twice() {
    let everywhere = Action::Requests { customer: Customer::Large, region: None, count: 150, over_ms: 1_000 };
    breaks_no_invariant(WITH_DATABASE, [(everywhere, 0), (restarts_in_a_cut(5, Restart::Reload), 6_000)]);
}

#[test]
fn nodes_that_wake_in_turns_lose_no_count() {
    for seed in [EMBEDDED, WITH_DATABASE] {
        breaks_no_invariant(
            seed,
            [(Action::Turns { customer: Customer::Small, regions: [0, 1], rounds: 5, hours: 2 }, 0)],
        );
    }
}

#[test]
fn a_long_cut_loses_no_count_and_doubles_none() {
    for (restarts, hours) in [(true, 2), (false, 8 * 24)] {
        let cut = Action::LongCut { customer: Customer::Small, regions: [2, 0], restarts, hours };
        breaks_no_invariant(EMBEDDED, [(cut, 0)]);
    }
}

#[test]
fn a_node_that_restarts_in_a_cut_with_an_old_disk_loses_no_count() {
    let disk = |fault| (Action::Disk { region: 2, fault }, 12_000);
    let reloads = |is_cut| {
        let restart = Restart::Reload;
        (Action::Restarts { customer: Customer::Small, regions: [2, 0], rounds: 5, restart, is_cut }, 20_000)
    };
    let cut = (Action::Partition { side: 1 << 2 }, 0);
    breaks_no_invariant(
        EMBEDDED,
        [reloads(false), disk(DiskFault::Backup), reloads(false), cut, disk(DiskFault::Old), reloads(true)],
    );
}

#[test]
fn a_plan_that_changes_right_before_a_downtime_is_in_the_daily_statement() {
    let (customer, plan) = (Customer::Large, Plan { limit: 600, consistency: Consistency::Local });
    breaks_no_invariant(
        10_136,
        [
            (Action::Requests { customer, region: None, count: 5, over_ms: 0 }, 0),
            (Action::Plan { customer, plan }, 0),
            (Action::Downtime { ending: Ending::Stop, hours: 0 }, 0),
        ],
    );
}
