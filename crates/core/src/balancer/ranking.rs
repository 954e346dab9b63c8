//! Addresses ordered by a score, for the algorithms that select the address with the lowest one.
//!
//! Each level has a heap, and the position of each address in its heap is stored. So selecting an address or changing a
//! score takes a few steps, even with many addresses. The heap contains the scores themselves, and each node has four
//! children, because a step costs little more than the cache lines that it reads.

/// Heap position of an address that is not available.
const ABSENT: u32 = u32::MAX;
/// Number of children of a heap node.
const CHILDREN: usize = 4;

/// An address in a heap. The fields are compared in this order: among equal scores, the address that was chosen longest
/// ago comes first, then the one with the lower position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The score as an integer; see `ordered`.
    score: i64,
    /// Value of `Ranking::choices` when the address was last chosen; 0: never.
    chosen: u64,
    /// Position in the pool.
    address: u32,
}

/// The available addresses of a pool by level. Addresses are positions in the pool.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    heaps: Vec<Vec<Rank>>,
    /// For each address, its level and its position in the heap of this level.
    places: Vec<(u32, u32)>,
    /// `Rank::chosen` of each address, also of those that are not available.
    chosen: Vec<u64>,
    /// Number of choices so far.
    choices: u64,
}

impl Ranking {
    /// Sets the available addresses and all scores. `levels`: the level of each address; `None`: not available.
    pub fn rebuild(&mut self, level_count: usize, levels: &[Option<u32>], score: impl Fn(usize) -> f64) {
        self.heaps.iter_mut().for_each(Vec::clear);
        self.heaps.resize_with(level_count, Vec::new);
        self.chosen.resize(levels.len(), 0);
        self.places.clear();
        self.places.resize(levels.len(), (0, ABSENT));
        for ((address, level), chosen) in (0_u32..).zip(levels).zip(&self.chosen) {
            if let Some(level) = level {
                let score = ordered(score(address as usize));
                self.heaps[*level as usize].push(Rank { score, chosen: *chosen, address });
            }
        }
        for (level, heap) in (0_u32..).zip(&mut self.heaps) {
            // A sorted list is a heap.
            heap.sort_unstable();
            for (at, rank) in (0_u32..).zip(&*heap) {
                self.places[rank.address as usize] = (level, at);
            }
        }
    }

    /// Removes all addresses and the record of past choices. Called when the pool has other addresses.
    pub fn clear(&mut self) {
        self.heaps.clear();
        self.places.clear();
        self.chosen.clear();
    }

    pub fn set_score(&mut self, address: usize, score: f64) {
        self.update(address, |rank| rank.score = ordered(score));
    }

    /// Returns the accepted address with the lowest score.
    pub fn first(&self, level: usize, accepts: impl Fn(u32) -> bool) -> Option<u32> {
        let mut best = None;
        search(self.heaps.get(level)?, 0, &accepts, &mut best);
        best.map(|rank| rank.address)
    }

    /// Records that `address` was chosen.
    pub fn choose(&mut self, address: usize) {
        self.choices += 1;
        let choices = self.choices;
        if let Some(chosen) = self.chosen.get_mut(address) {
            *chosen = choices;
        }
        self.update(address, |rank| rank.chosen = choices);
    }

    /// Changes the rank of an address, if the address is available, and moves it to its new place in the heap.
    fn update(&mut self, address: usize, change: impl Fn(&mut Rank)) {
        let Some((level, at)) = self.places.get(address).copied().filter(|(_, at)| *at != ABSENT) else { return };
        let heap = &mut self.heaps[level as usize];
        let mut at = at as usize;
        let mut rank = heap[at];
        change(&mut rank);
        let mut place = |heap: &mut Vec<Rank>, at: usize, rank: Rank| {
            heap[at] = rank;
            self.places[rank.address as usize].1 = at as u32;
        };
        while at > 0 && rank < heap[(at - 1) / CHILDREN] {
            let parent = (at - 1) / CHILDREN;
            place(heap, at, heap[parent]);
            at = parent;
        }
        while let Some((child, first)) = first_child(heap, at).filter(|(_, first)| *first < rank) {
            place(heap, at, first);
            at = child;
        }
        place(heap, at, rank);
    }
}

/// Returns the child that is ranked first, with its position in the heap.
fn first_child(heap: &[Rank], at: usize) -> Option<(usize, Rank)> {
    let start = CHILDREN * at + 1;
    let children = heap.get(start..heap.len().min(start + CHILDREN))?;
    (start..).zip(children.iter().copied()).min_by_key(|(_, rank)| *rank)
}

/// Searches the part of the heap below `at`. Everything below an accepted address is ranked after it, so the search
/// visits only addresses that are not accepted, and their children.
fn search(heap: &[Rank], at: usize, accepts: &impl Fn(u32) -> bool, best: &mut Option<Rank>) {
    let Some(rank) = heap.get(at).copied() else { return };
    if best.is_some_and(|best| best < rank) {
        return;
    }
    if accepts(rank.address) {
        *best = Some(rank);
        return;
    }
    (1..=CHILDREN).for_each(|child| search(heap, CHILDREN * at + child, accepts, best));
}

/// Returns an integer for a number, so that integers have the order of `f64::total_cmp`.
fn ordered(number: f64) -> i64 {
    let bits = number.to_bits() as i64;
    // Negative numbers have a sign bit, and are ordered by descending magnitude.
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_have_the_order_of_the_scores() {
        let numbers = [f64::NEG_INFINITY, -2.5, -1e-9, -0.0, 0.0, 1e-9, 1.0, 2.5, f64::INFINITY];
        assert!(numbers.map(ordered).is_sorted());
    }
}
