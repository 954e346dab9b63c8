//! The status is true: `cluster status --check` fails while something needs an operator, and passes soon after it is
//! mended.

mod any_node;
mod machines;
mod operator;
mod sequences;

use crate::random::Seeds;
use crate::status::operator::Operator;

const MOVES: usize = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Law {
    /// The check fails on a node that lacks a link to a running or crashed node, if anything names that node.
    FaultsShow,
    /// With a working network, all running nodes are alive, and problems name only nodes whose end had no witness.
    NoFalseAlarm,
    /// After the commands in the problems of one node, the check passes on all.
    CommandsMend,
    /// Six minutes later, only the running nodes are listed.
    NothingPilesUp,
}

type Outcome = Result<(), (Law, String)>;

fn run(seed: u64, has_records: bool) -> Outcome {
    let mut operator = Operator::new(seed, has_records);
    let outcome = (0..MOVES).try_for_each(|_| operator.make_random_move()).and_then(|()| operator.finish());
    outcome.map_err(|(law, text)| (law, format!("{text}, after:\n  {}", operator.moves.join("\n  "))))
}

#[test]
fn the_status_is_true_under_random_moves() {
    let broken = Seeds::search(0..60).filter_map(|seed| Some((seed, run(seed, true).err()?)));
    let broken: Vec<_> =
        broken.take(3).map(|(seed, (law, text))| format!("SEED={seed} breaks {law:?}: {text}")).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
#[ignore = "suite sim: simulates clusters until one fails"]
fn the_search_finds_that_a_status_without_records_hides_a_long_partition() {
    let hides_partition = |(law, text): &(Law, String)| {
        *law == Law::FaultsShow && text.contains("cut off") && !text.contains("killed") && text.ends_with("hours pass")
    };
    let (seed, (_, text)) =
        (0..1_000).find_map(|seed| Some((seed, run(seed, false).err().filter(hides_partition)?))).unwrap();
    println!("seed {seed}: {text}");
}
