//! Decides which operation gets a request that fits several, and expresses the result as `regex_priority`.
//!
//! 1. An operation precedes those whose templates cover its own: `/users/me` precedes `/users/{id}`.
//! 2. Otherwise OpenAPI leaves open which one a service runs, as for `/users/{id}` and `/{kind}/me`. So the better
//!    protected operation precedes. The same goes for equal templates.
//! 3. Otherwise the operation with the first more concrete segment precedes.
//!
//! The first two rules can form a cycle of four or more operations. Then protection wins, and an operation is hidden.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use tidegate_base::order::Order;

use crate::document::template::{PathTemplate, is_literal};

/// The greatest `regex_priority` that the router keeps apart from the other parts of a route's priority.
const PRIORITY_MAX: usize = 1_023;
/// Maximum number of operations that share requests with one operation.
const RIVALS_MAX: usize = PRIORITY_MAX;

/// How well an operation is protected. Greater is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Strictness {
    pub is_closed: bool,
    pub authentications: usize,
    /// Number of other plugins that may keep clients out.
    pub restrictions: usize,
}

/// The requests that an operation claims.
#[derive(Clone, Copy)]
pub(super) struct RequestClaim<'a> {
    pub method: &'a str,
    pub template: &'a PathTemplate,
    pub strictness: Strictness,
}

#[derive(Clone, Copy)]
pub(super) enum ClaimRank {
    /// The `regex_priority` of the route: 0 unless it must precede another route.
    Priority(usize),
    /// The claim at this position gets all its requests.
    HiddenBy(usize),
}

/// Returns the rank of each claim. The error is the position of a claim that overlaps with too many others.
pub(super) fn rank(claims: &[RequestClaim<'_>]) -> Result<Vec<ClaimRank>, usize> {
    let keys = Vec::from_iter(claims.iter().map(|claim| Reverse((claim.template.specificity(), claim.strictness))));
    let mut positions = Vec::from_iter(0..claims.len());
    positions.order_by_key(|at| &keys[*at]);

    // Only claims with the same method and the same number of segments can share a request.
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for at in positions {
        groups.entry((claims[at].method, claims[at].template.segments().len())).or_default().push(at);
    }

    let mut ranks = vec![ClaimRank::Priority(0); claims.len()];
    for positions in groups.values() {
        let group = Group::new(positions.iter().map(|at| claims[*at]).collect()).map_err(|at| positions[at])?;
        for (at, rank) in positions.iter().zip(group.ranks()) {
            ranks[*at] = match rank {
                ClaimRank::Priority(priority) if priority > PRIORITY_MAX => return Err(*at),
                ClaimRank::Priority(_) => rank,
                ClaimRank::HiddenBy(other) => ClaimRank::HiddenBy(positions[other]),
            };
        }
    }
    Ok(ranks)
}

/// Claims that may share requests.
struct Group<'a> {
    /// The most specific first. Of equal templates, the strictest first.
    claims: Vec<RequestClaim<'a>>,
    /// For each claim, those with which it shares a request.
    rivals: Vec<Vec<usize>>,
}

impl<'a> Group<'a> {
    fn new(claims: Vec<RequestClaim<'a>>) -> Result<Self, usize> {
        // The claims by the position of a segment and its text, which is `None` if it has a parameter.
        let mut by_segment = HashMap::<(usize, Option<&str>), Vec<usize>>::new();
        for (at, claim) in claims.iter().enumerate() {
            for (position, segment) in claim.template.segments().iter().enumerate() {
                by_segment.entry((position, is_literal(segment).then_some(segment))).or_default().push(at);
            }
        }

        let all = Vec::from_iter(0..claims.len());
        let mut rivals = Vec::new();
        for (at, claim) in claims.iter().enumerate() {
            // A rival has the same text or a parameter in each segment, so the rarest text leaves the fewest to compare.
            let literals = claim.template.segments().iter().enumerate().filter(|(_, segment)| is_literal(segment));
            let having = |key| by_segment.get(&key).map_or(&[][..], Vec::as_slice);
            let fitting = literals.map(|(position, text)| [having((position, Some(text))), having((position, None))]);
            let candidates = fitting.min_by_key(|[same, open]| same.len() + open.len()).unwrap_or([&all, &[]]);

            let is_rival = |other: &usize| *other != at && claim.template.overlaps(claims[*other].template);
            let own = BTreeSet::from_iter(candidates.into_iter().flatten().copied().filter(is_rival));
            if own.len() > RIVALS_MAX {
                return Err(at);
            }
            rivals.push(Vec::from_iter(own));
        }
        Ok(Self { claims, rivals })
    }

    /// Gives each claim the lowest priority that exceeds those of its later rivals.
    fn ranks(&self) -> Vec<ClaimRank> {
        let mut ranks: Vec<Option<ClaimRank>> = vec![None; self.claims.len()];
        for at in self.order().into_iter().rev() {
            let mut priority = 0;
            let mut hidden_by = None;
            for &rival in &self.rivals[at] {
                match ranks[rival] {
                    Some(ClaimRank::Priority(later)) => priority = priority.max(later + 1),
                    None if self.covers(rival, at) => hidden_by = hidden_by.or(Some(rival)),
                    Some(ClaimRank::HiddenBy(_)) | None => {}
                }
            }
            ranks[at] = Some(hidden_by.map_or(ClaimRank::Priority(priority), ClaimRank::HiddenBy));
        }
        ranks.into_iter().flatten().collect()
    }

    /// Returns the order in which the router is to try the claims: a topological sort by `must_precede`.
    fn order(&self) -> Vec<usize> {
        let all = 0..self.claims.len();
        let predecessors = |at: usize| self.rivals[at].iter().filter(|rival| self.must_precede(**rival, at)).count();
        let mut waits_for = Vec::from_iter(all.clone().map(predecessors));
        let mut ready = BTreeSet::from_iter(all.clone().filter(|at| waits_for[*at] == 0));
        let strictest_first = |at: usize| (Reverse(self.claims[at].strictness), at);
        let mut remaining = BTreeSet::from_iter(all.map(strictest_first));

        let mut order = Vec::new();
        while let Some(&(_, strictest)) = remaining.first() {
            // If no claim is ready, there is a cycle.
            let next = ready.pop_first().unwrap_or(strictest);
            remaining.remove(&strictest_first(next));
            order.push(next);
            for &rival in self.rivals[next].iter().filter(|rival| self.must_precede(next, **rival)) {
                waits_for[rival] -= 1;
                if waits_for[rival] == 0 && remaining.contains(&strictest_first(rival)) {
                    ready.insert(rival);
                }
            }
        }
        order
    }

    /// Whether the first two rules put a claim before its rival.
    fn must_precede(&self, at: usize, rival: usize) -> bool {
        if self.covers(at.max(rival), at.min(rival)) {
            return at < rival;
        }
        self.claims[at].strictness > self.claims[rival].strictness
    }

    fn covers(&self, at: usize, other: usize) -> bool {
        self.claims[at].template.covers(self.claims[other].template)
    }
}
