//! The random sequence of moves that a seed gives.
//!
//! Each seed has only some kinds of moves and some customers, so that the few have the room to meet. Half of the seeds
//! draw their kinds freely. The others play a *tournament*: the kinds are dealt into teams, and each pair of teams gets
//! one seed with a database and one without. So consecutive seeds combine every pair of kinds, however rare.

use tidegate_base::random::Random;
use tidegate_limits::counter::Consistency;

use crate::invariants::customers::{Customer, Plan};
use crate::invariants::moves::{Action, DatabaseFault, DiskFault, Ending, Move, REGIONS, Restart};

/// Number of kinds in a team of the tournament.
const TEAM_LEN: usize = 5;
const LONG_HOURS: [u64; 2] = [2, 8 * 24];

/// What a kind makes its move from.
struct Draw<'a> {
    random: &'a mut Random,
    customer: Customer,
    region: usize,
}

type Kind = fn(&mut Draw<'_>) -> Action;

/// The kinds of moves besides requests and reports. What a move needs to have an effect is its `preparation`.
const KINDS: &[Kind] = &[
    |it| Action::Flood { region: it.region },
    |it| Action::Hold { region: it.region },
    |it| Action::Start { region: it.region },
    |it| Action::End { region: it.region, ending: Ending::Stop, restarts: false },
    |it| Action::End { region: it.region, ending: Ending::Crash, restarts: false },
    |it| Action::End { region: it.region, ending: Ending::Stop, restarts: true },
    |it| Action::End { region: it.region, ending: Ending::Crash, restarts: true },
    |it| Action::Reload { region: it.region },
    |it| it.restarts(Restart::After(Ending::Stop)),
    |it| it.restarts(Restart::After(Ending::Crash)),
    |it| it.restarts(Restart::Reload),
    |it| Action::Turns { customer: it.customer, regions: it.regions(), rounds: 5, hours: it.random.pick(&[0, 2]) },
    |it| {
        let hours = it.random.pick(&LONG_HOURS);
        Action::LongCut { customer: it.customer, regions: it.regions(), restarts: it.random.chance(0.5), hours }
    },
    |it| Action::Remove { region: it.region },
    |it| Action::Replace { region: it.region, ending: Ending::Stop },
    |it| Action::Replace { region: it.region, ending: Ending::Crash },
    |_| Action::ReplaceAll { ending: Ending::Stop },
    |_| Action::ReplaceAll { ending: Ending::Crash },
    |_| Action::Deploy,
    |_| Action::Downtime { ending: Ending::Stop, hours: 0 },
    |_| Action::Downtime { ending: Ending::Crash, hours: 0 },
    |it| Action::Downtime { ending: Ending::Stop, hours: it.random.pick(&LONG_HOURS) },
    |it| Action::Downtime { ending: Ending::Crash, hours: it.random.pick(&LONG_HOURS) },
    |it| Action::Suspend { region: None, ms: it.random.pick(&LONG_HOURS) * 3_600_000 },
    |it| Action::Suspend { region: Some(it.region), ms: it.random.pick(&[3_000, 20_000]) },
    |it| Action::Disk { region: it.region, fault: DiskFault::Full },
    |it| Action::Disk { region: it.region, fault: DiskFault::Lost },
    |it| Action::Disk { region: it.region, fault: DiskFault::Old },
    |it| Action::Disk { region: it.region, fault: DiskFault::Forked },
    |it| Action::Partition { side: it.random.below(1 << (REGIONS - 1)) as u8 },
    |it| Action::Cut { region: it.region },
    |_| Action::Loss,
    |_| Action::Database(DatabaseFault::Down),
    |_| Action::Database(DatabaseFault::Up),
    |_| Action::Database(DatabaseFault::Restored),
    |_| Action::Database(DatabaseFault::Moved),
    |it| Action::Clock { region: it.region, off_ms: it.random.pick(&[-60_000, -2_000, 0, 300, 2_000, 60_000]) },
    |it| it.plan(Consistency::Local),
    |it| it.plan(Consistency::Cluster),
    |it| it.plan(Consistency::Strict),
    |_| Action::Secret,
    |it| Action::Credit { customer: it.changeable(), region: it.region, amount: it.random.between(1, 50) },
    |it| Action::Reset { customer: it.changeable(), region: it.region },
    |it| Action::Revoke { customer: it.changeable(), region: it.region },
    |it| Action::Reclaim { region: it.region },
    |_| Action::Calm,
    |_| Action::Idle,
];

/// Returns at least `count` moves, among which is each kind of the seed.
pub fn random_moves(seed: u64, count: usize) -> Vec<Move> {
    let mut random = Random(seed ^ 0x6d6f_7665);
    let kinds = kinds_of(seed, &mut random);
    let customers = Vec::from_iter((0..random.between(1, 4)).map(|_| random.pick(&Customer::ALL)));
    let mut unused = Vec::from_iter(random.shuffled(kinds.clone()));

    let mut moves: Vec<Move> = Vec::new();
    while moves.len() < count || !unused.is_empty() {
        let customer = random.pick(&customers);
        let region = random.below(REGIONS);
        let action = match random.below(20) {
            0 => Action::Slow { customer, region, ms: random.pick(&[3_000, 20_000, 60_000]) },
            1..=3 => Action::Report { region },
            4..=10 => requests(&mut random, customer),
            _ => {
                let repeated = random.pick(&kinds);
                let first = unused.pop();
                let action = first.unwrap_or(repeated)(&mut Draw { random: &mut random, customer, region });
                if first.is_none() && takes_minutes(&action) {
                    continue;
                }
                action
            }
        };
        if let Some(action) = preparation(&action) {
            moves.insert(random.below(moves.len() + 1), Move { action, pause_ms: 0 });
        }
        moves.push(Move { action, pause_ms: random.pick(&[0, 100, 1_000, 3_000, 6_000, 16_000]) });
    }
    moves
}

/// The lowest bit of a seed selects the store, and the next one the tournament.
fn kinds_of(seed: u64, random: &mut Random) -> Vec<Kind> {
    if seed & 2 == 0 {
        return (0..random.between(2, 12)).map(|_| random.pick(KINDS)).collect();
    }
    let teams = KINDS.len().div_ceil(TEAM_LEN);
    let games = Vec::from_iter((0..teams).flat_map(|one| (0..one).map(move |other| [one, other])));
    let game = games[(seed / 4 % games.len() as u64) as usize];

    // Each tournament has other teams, so that more than two kinds meet in ever new ways.
    let mut dealer = Random(seed / 4 / games.len() as u64);
    let dealt = dealer.shuffled(KINDS.to_vec()).enumerate();
    dealt.filter(|(at, _)| game.contains(&(at % teams))).map(|(_, kind)| kind).collect()
}

/// Returns the move without which `action` has no effect. It is made at some earlier time.
fn preparation(action: &Action) -> Option<Action> {
    let backup = |region| Action::Disk { region, fault: DiskFault::Backup };
    match *action {
        Action::Disk { region, fault: DiskFault::Old } => Some(backup(region)),
        Action::Disk { region, fault: DiskFault::Forked } => Some(backup((region + 1) % REGIONS)),
        Action::Database(DatabaseFault::Restored) => Some(Action::Database(DatabaseFault::Dump)),
        Action::Revoke { customer, region } => Some(Action::Credit { customer, region, amount: 10 }),
        _ => None,
    }
}

/// Whether a move takes as long to simulate as a whole seed without it. Such a move is not repeated.
fn takes_minutes(action: &Action) -> bool {
    matches!(action, Action::Idle | Action::LongCut { .. } | Action::Turns { .. })
}

fn requests(random: &mut Random, customer: Customer) -> Action {
    let region = random.chance(0.6).then(|| random.below(REGIONS));
    let count = if customer == Customer::Loyal { random.between(1, 12) } else { random.pick(&[1, 5, 30, 60, 95]) };
    Action::Requests { customer, region, count, over_ms: random.pick(&[0, 0, 1_000, 10_000]) }
}

impl Draw<'_> {
    fn changeable(&self) -> Customer {
        if self.customer == Customer::Loyal { Customer::Local } else { self.customer }
    }

    fn regions(&self) -> [usize; 2] {
        [self.region, self.region + 1]
    }

    fn restarts(&mut self, restart: Restart) -> Action {
        // Reloads are quick, so they can reach the number from which a node folds even in a cut.
        let rounds = self.random.pick(if restart == Restart::Reload { &[4, 5, 20] } else { &[1, 4, 5] });
        let is_cut = self.random.chance(0.5);
        Action::Restarts { customer: self.customer, regions: self.regions(), rounds, restart, is_cut }
    }

    fn plan(&mut self, consistency: Consistency) -> Action {
        let is_impossible = consistency == Consistency::Strict && self.changeable().period().is_sliding();
        let customer = if is_impossible { Customer::Large } else { self.changeable() };
        let limit = customer.first_plan().limit * self.random.pick(&[1, 2, 2, 4]) / 2;
        Action::Plan { customer, plan: Plan { limit, consistency } }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::invariants::MOVES;

    /// Number of consecutive seeds that combine all pairs. `tests/suites/steps.sh` runs as many each night.
    const NIGHT_SEEDS: u64 = 400;

    /// Returns the variants that make up a move, without its customer and its numbers.
    fn name(action: &Action) -> String {
        let mut text = format!("{action:?}");
        for customer in Customer::ALL {
            text = text.replace(&format!("customer: {customer:?}"), "");
        }
        let is_variant = |word: &&str| word.starts_with(char::is_uppercase) && !["Some", "None"].contains(word);
        let variants = Vec::from_iter(text.split(|it: char| !it.is_alphabetic()).filter(is_variant)).join(" ");
        match action {
            Action::End { restarts: true, .. } => variants + " and start",
            Action::Downtime { hours: 1.., .. } | Action::Suspend { region: None, .. } => variants + " for hours",
            _ => variants,
        }
    }

    fn names(seed: u64) -> BTreeSet<String> {
        let is_traffic =
            |action: &Action| matches!(action, Action::Requests { .. } | Action::Slow { .. } | Action::Report { .. });
        random_moves(seed, MOVES).iter().filter(|it| !is_traffic(&it.action)).map(|it| name(&it.action)).collect()
    }

    #[test]
    fn a_night_combines_every_pair_of_moves_with_each_store() {
        // A night begins at any seed. The two stores have the even and the odd seeds.
        for first in [0, 1, 1_798_000_090, 1_798_000_091] {
            let seeds = Vec::from_iter((first..first + NIGHT_SEEDS).step_by(2).map(names));
            let all = BTreeSet::from_iter(seeds.iter().flatten());
            assert!(all.len() >= KINDS.len(), "two kinds have the same name, or one never occurs: {all:?}");

            let pairs = all.iter().flat_map(|one| all.iter().map(move |other| (*one, *other)));
            let is_combined =
                |one: &String, other: &String| seeds.iter().any(|it| it.contains(one) && it.contains(other));
            let missing = Vec::from_iter(pairs.filter(|(one, other)| one < other && !is_combined(one, other)));
            assert!(missing.is_empty(), "the seeds from {first} never combine {missing:?}");
        }
    }
}
