//! Explains why strict limits may refuse requests before they are used up, and until when.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tidegate_base::problem_codes;

use crate::counter::strict::share::SHARE_PLACES;
use crate::counter::{AnyPeriod, Window};
use crate::escrow::status::StrictStatus;

/// Maximum number of nodes that a sentence names.
const NAMED_MAX: usize = 5;

/// What a node reports to its peers about its strict limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrictFacts {
    /// The node's term, the number with which automatic weights list it; `None` if it cannot follow them, because it
    /// does not replicate the configuration.
    pub term: Option<u64>,
    /// The size of the node's shares in the current window of each period, by `AnyPeriod::code`. A whole limit is
    /// `SHARE_PLACES`.
    pub held: BTreeMap<u32, u32>,
}

/// The state of strict limits on this node.
#[derive(Clone, Debug)]
pub struct StrictCondition {
    pub status: StrictStatus,
    pub is_automatic: bool,
    pub facts: StrictFacts,
    /// The periods of the configured strict limits.
    pub periods: Vec<AnyPeriod>,
    /// Sum of all shares in the weights, in places.
    pub assigned: u32,
    /// The nodes that the weights list, except stopped ones whose shares another node continues.
    pub listed: Vec<String>,
    /// Whether the node spends no permit, or opens no new window, until it knows that it was not removed.
    pub is_unconfirmed: bool,
    pub has_disk_failed: bool,
}

/// The information from outside the `Escrow` that the texts of the problems need.
pub struct Surroundings<'a> {
    pub me: &'a str,
    /// The connected peers, with their facts if they report any.
    pub peers: &'a BTreeMap<String, Option<StrictFacts>>,
    /// The end of the sentence "strict limits refuse all requests until …", for a node without weights: what is
    /// missing, and what the operator can do.
    pub without_weights: &'a str,
    pub now_s: u64,
}

impl StrictFacts {
    /// Returns the peers that a node which stops asks in turn to take its permits. Those with the least shares come
    /// first, because they may replace it. `rank`: the number of peers that stop too and have lower ids, so that nodes
    /// which stop together begin with different recipients.
    pub fn heirs(mut staying: Vec<(String, StrictFacts)>, rank: usize) -> Vec<String> {
        staying.sort_by_key(|(_, facts)| facts.held.values().copied().map(u64::from).sum::<u64>());
        let first = rank.checked_rem(staying.len()).unwrap_or(0);
        staying.rotate_left(first);
        staying.into_iter().map(|(peer, _)| peer).collect()
    }
}

impl StrictCondition {
    /// Returns the code of each possible problem, with its sentence if it exists now.
    pub fn problems(&self, around: &Surroundings<'_>) -> [(&'static str, Option<String>); 4] {
        self.problems_among(around, &[])
    }

    /// As `problems`. `running` has the ids of the alive nodes, also of those whose permits cannot reach this node. No
    /// sentence advises to start or remove one of them.
    pub fn problems_among(&self, around: &Surroundings<'_>, running: &[String]) -> [(&'static str, Option<String>); 4] {
        let is_in_use = !self.periods.is_empty();
        let disk = "strict limits may refuse requests, and a crash loses their permits, until the files strict.json and \
                    leases can be written: check the space and the permissions of the prefix";
        let unconfirmed = "this node may have been removed while it did not run, so strict limits refuse all requests \
                           until it reaches the database or a peer, and requests in new windows until it reaches the \
                           database or most nodes";
        [
            (problem_codes::STRICT_WEIGHTS, self.of_weights(around, running)),
            (problem_codes::STRICT_DISK, self.has_disk_failed.then(|| disk.to_owned())),
            (problem_codes::STRICT_UNCONFIRMED, self.is_unconfirmed.then(|| unconfirmed.to_owned())),
            (problem_codes::STRICT_RIGHTS_MISSING, self.missing_permits(around, running)),
        ]
        .map(|(code, sentence)| (code, sentence.filter(|_| is_in_use)))
    }

    fn of_weights(&self, around: &Surroundings<'_>, running: &[String]) -> Option<String> {
        Some(match &self.status {
            StrictStatus::Standalone | StrictStatus::Active { .. } => return None,
            StrictStatus::Skewed => "strict limits refuse all requests until the clock of this node differs by less \
                                     than 500 ms from those of its peers: synchronize it"
                .to_owned(),
            StrictStatus::NoWeights => format!("strict limits refuse all requests until {}", around.without_weights),
            StrictStatus::NewDisk { epoch } => format!(
                "this node has no share of strict limits until the epoch of the strict_weights is greater than \
                 {epoch}, because its disk is new: increase the epoch"
            ),
            StrictStatus::MissingNode { node, .. } if running.contains(node) => format!(
                "new strict weights are not applied until they name the node {node}, which had a share and runs: {}",
                if self.is_automatic { "check its disk and its links" } else { "add it to the strict_weights" }
            ),
            StrictStatus::MissingNode { node, .. } => format!(
                "new strict weights are not applied until they name the node {node}, which had a share: start it, or \
                 if it will never run again, {}",
                self.removal_of(&[node])
            ),
            StrictStatus::Waiting { nodes, .. } => {
                let others = nodes.iter().filter(|node| *node != around.me);
                let (alive, absent): (Vec<&String>, Vec<&String>) = others.partition(|node| running.contains(node));
                let way_out = if !absent.is_empty() {
                    let which = if alive.is_empty() { "each".to_owned() } else { names(absent.iter().copied()) };
                    format!("start {which}, or if it will never run again, {}", self.removal_of(&absent))
                } else if alive.is_empty() {
                    "check its disk and the database".to_owned()
                } else {
                    format!("check their disks, the database, and {}", links(around.me, &alive))
                };
                let subject = subject(nodes.iter());
                format!("a part of each strict limit cannot be used until {subject} confirmed the weights: {way_out}")
            }
        })
    }

    /// Returns a sentence if the connected nodes together have less than the whole of a limit in its current window.
    fn missing_permits(&self, around: &Surroundings<'_>, running: &[String]) -> Option<String> {
        // Peers of another version do not report their shares.
        let peers: Option<Vec<&StrictFacts>> = around.peers.values().map(Option::as_ref).collect();
        let all: Vec<&StrictFacts> = peers?.into_iter().chain([&self.facts]).collect();
        let held = |period: AnyPeriod| -> u64 {
            all.iter().filter_map(|facts| facts.held.get(&period.code())).map(|places| u64::from(*places)).sum()
        };
        let is_short = |period: &AnyPeriod| held(*period) < u64::from(self.assigned);
        let mut short: Vec<AnyPeriod> = self.periods.iter().copied().filter(is_short).collect();
        short.sort_by_key(|period| period.length_s());
        let period = *short.last()?;
        let part = shortage(&short, |period| held(period) * 100 / u64::from(SHARE_PLACES));

        let is_absent = |node: &&String| *node != around.me && !around.peers.contains_key(*node);
        let (distant, absent): (Vec<&String>, Vec<&String>) =
            self.listed.iter().filter(is_absent).partition(|node| running.contains(node));
        if !absent.is_empty() {
            let remove = self.removal_of(&absent);
            return Some(format!(
                "{part} until {} returned with the rest: if a node will never run again, {remove}",
                subject(absent.into_iter())
            ));
        }
        if !distant.is_empty() {
            return Some(format!(
                "{part} until the rest can reach this node: its holders run, but permits pass through at most one other \
                 node, so let UDP pass on {}",
                links(around.me, &distant)
            ));
        }
        let until = match i64::try_from(Window::at(period, around.now_s).end_s()).map(Timestamp::from_second) {
            Ok(Ok(end)) if period.length_s() >= 60 => format!("until {}", end.strftime("%Y-%m-%d %H:%M:%S UTC")),
            _ => "for a few seconds".to_owned(),
        };
        let until = if short.len() > 1 { format!("{until} at most") } else { until };
        let way_out = match (period.is_lasting(), self.is_automatic) {
            (false, _) => "",
            (true, true) => ". Start a node with that disk, or else run 'tidegate limits reclaim'",
            (true, false) => ". To admit more, give a client a credit with 'tidegate limits credit'",
        };
        Some(format!(
            "{part} {until}: the rest belongs to a node that was removed, lost its disk, was killed without leases, \
             or has stopped without a peer and the database; or the window began before the weights{way_out}"
        ))
    }

    /// Returns the advice that tells an operator how to take these nodes out of the weights.
    fn removal_of(&self, nodes: &[&String]) -> String {
        if !self.is_automatic {
            return "list it in 'gone'".to_owned();
        }
        let commands = nodes.iter().take(NAMED_MAX).map(|node| format!("'tidegate cluster remove {node}'"));
        format!("run {}", commands.collect::<Vec<_>>().join(", "))
    }
}

/// Returns "strict limits per day and per month admit only 50 to 75 % of their requests".
fn shortage(periods: &[AnyPeriod], percent_of: impl Fn(AnyPeriod) -> u64) -> String {
    let percents = periods.iter().copied().map(percent_of);
    let (least, most) = percents.fold((u64::MAX, 0), |(least, most), percent| (percent.min(least), percent.max(most)));
    let percent = if least == most { least.to_string() } else { format!("{least} to {most}") };
    let periods: Vec<String> = periods.iter().map(|period| format!("per {period}")).collect();
    format!("strict limits {} admit only {percent} % of their requests", periods.join(" and "))
}

/// Returns "the node a has" or "the nodes a, b have".
fn subject<'a>(nodes: impl ExactSizeIterator<Item = &'a String>) -> String {
    match nodes.len() {
        1 => format!("the node {} has", names(nodes)),
        _ => format!("the nodes {} have", names(nodes)),
    }
}

/// Returns "the link between a and b" or "the links between a and each of b, c".
fn links(me: &str, peers: &[&String]) -> String {
    match peers {
        [peer] => format!("the link between {me} and {peer}"),
        _ => format!("the links between {me} and each of {}", names(peers.iter().copied())),
    }
}

/// Returns "a, b", or "a, b and 3 more" if there are too many.
fn names<'a>(nodes: impl ExactSizeIterator<Item = &'a String>) -> String {
    let count = nodes.len();
    let names = nodes.take(NAMED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match count {
        ..=NAMED_MAX => names,
        _ => format!("{names} and {} more", count - NAMED_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::Period;

    #[test]
    fn a_shortage_names_every_period_that_it_concerns() {
        let [day, month] = [Period::Day, Period::Month].map(AnyPeriod::from);
        assert_eq!(shortage(&[day], |_| 75), "strict limits per day admit only 75 % of their requests");
        assert_eq!(
            shortage(&[day, month], |period| if period == day { 75 } else { 50 }),
            "strict limits per day and per month admit only 50 to 75 % of their requests"
        );
    }
}
