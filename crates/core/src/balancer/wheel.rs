//! Order of turns of the algorithm `round-robin`.
//!
//! In one rotation, the number of turns of each address is in proportion to its weight, and the turns are spread
//! evenly. The order is not random as in Kong, because a random order sends several requests in a row to the same
//! address.

/// Maximum number of turns in one rotation. Greater weights are scaled down, but each address keeps at least one turn.
const TURNS_MAX: u64 = 65_536;

/// Returns the members in the order of their turns. `members`: each with its weight, which is above 0.
pub fn turns(members: &[(u32, u32)]) -> Box<[u32]> {
    let divisor = members.iter().fold(0, |divisor, (_, weight)| greatest_common_divisor(divisor, *weight)).max(1);
    let sum: u64 = members.iter().map(|(_, weight)| u64::from(weight / divisor)).sum();
    let turns_of = |weight: u32| {
        let weight = u64::from(weight / divisor);
        if sum <= TURNS_MAX { weight } else { (weight * TURNS_MAX / sum).max(1) }
    };
    let mut turns: Vec<(f64, u32)> = Vec::new();
    for (member, weight) in members {
        let count = turns_of(*weight);
        turns.extend((0..count).map(|turn| ((turn as f64 + 0.5) / count as f64, *member)));
    }
    turns.sort_by(|(position, _), (other, _)| position.total_cmp(other));
    turns.into_iter().map(|(_, member)| member).collect()
}

fn greatest_common_divisor(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

/// Position of one worker in a rotation. Unavailable addresses are skipped, and the others keep their order.
#[derive(Debug, Default)]
pub(super) struct Rotation {
    /// Positions of the available turns in the whole order; `None`: all are available.
    available: Option<Vec<u32>>,
    /// The next turn, as a position in `available`, or in the whole order if all are available.
    next: usize,
    /// Position in the whole order after the last turn.
    resume: usize,
}

impl Rotation {
    /// `start`: position of the first turn. It should differ between workers, so that they do not all begin with the
    /// same address.
    pub fn new(start: usize) -> Self {
        Self { available: None, next: start, resume: start }
    }

    /// Updates the set of available addresses. The rotation continues after the last turn.
    pub fn update(&mut self, turns: &[u32], is_available: impl Fn(u32) -> bool) {
        let available = (0_u32..).zip(turns).filter(|(_, member)| is_available(**member));
        let available: Vec<u32> = available.map(|(position, _)| position).collect();
        if available.len() == turns.len() {
            (self.available, self.next) = (None, self.resume);
        } else {
            self.next = available.partition_point(|position| (*position as usize) < self.resume);
            self.available = Some(available);
        }
    }

    /// Continues with the turn that has this number, counted over all rotations of the available addresses.
    pub fn seek(&mut self, turns: &[u32], turn: usize) {
        self.next = turn.checked_rem(self.available.as_ref().map_or(turns.len(), Vec::len)).unwrap_or(0);
    }

    /// Returns the member whose turn it is, among those that are accepted.
    pub fn next(&mut self, turns: &[u32], accepts: impl Fn(u32) -> bool) -> Option<u32> {
        let count = self.available.as_ref().map_or(turns.len(), Vec::len);
        for _ in 0..count {
            let at = if self.next < count { self.next } else { 0 };
            self.next = at + 1;
            let position = match &self.available {
                Some(available) => available.get(at).map_or(0, |position| *position as usize),
                None => at,
            };
            self.resume = position + 1;
            if let Some(member) = turns.get(position).filter(|member| accepts(**member)) {
                return Some(*member);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_have_turns_by_weight() {
        let check = |weights: &[u32], expected: &str| {
            let members: Vec<_> = (0..).zip(weights.iter().copied()).collect();
            let text: String = turns(&members).iter().map(|member| char::from(b'a' + *member as u8)).collect();
            assert_eq!(text, expected, "{weights:?}");
        };
        check(&[], "");
        check(&[100], "a");
        check(&[100, 100, 100], "abc");
        check(&[300, 100], "aaba");
        check(&[10, 20, 30], "cbacbc");
    }

    #[test]
    fn the_number_of_turns_is_bounded() {
        let count = turns(&[(0, 65_535), (1, 65_535), (2, 1)]).len() as u64;
        assert!((TURNS_MAX - 2..=TURNS_MAX + 1).contains(&count), "{count}");
    }

    #[test]
    fn unavailable_members_are_skipped_in_order() {
        let turns = [0, 1, 2, 3];
        let mut rotation = Rotation::new(1);
        let next = |rotation: &mut Rotation| rotation.next(&turns, |_| true);
        assert_eq!([next(&mut rotation), next(&mut rotation)], [Some(1), Some(2)]);
        rotation.update(&turns, |member| member != 3 && member != 0);
        assert_eq!([next(&mut rotation), next(&mut rotation), next(&mut rotation)], [Some(1), Some(2), Some(1)]);
        rotation.update(&turns, |_| true);
        assert_eq!([next(&mut rotation), next(&mut rotation)], [Some(2), Some(3)]);
        rotation.update(&turns, |_| false);
        assert_eq!(next(&mut rotation), None);
        rotation.update(&turns, |_| true);
        assert_eq!(next(&mut rotation), Some(0));
        assert_eq!(rotation.next(&turns, |member| member == 0), Some(0));
        assert_eq!(rotation.next(&turns, |_| false), None);
    }
}
