//! Arithmetic on lists of shares in *long* windows, which are those of an hour or longer.
//!
//! Each share applies to the windows that start within a range of time. A *span* is a range of start times in which no
//! share of a list begins or ends. The size of a share is measured in *places*; a whole limit has 2^20.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::counter::strict::InheritedShare;
use crate::counter::strict::share::Share;

/// Divides the time before `until_s` into spans within which none of these shares begins or ends.
pub(super) fn spans<'a>(shares: impl Iterator<Item = &'a InheritedShare>, until_s: u64) -> Vec<Range<u64>> {
    let ends = shares.map(InheritedShare::lasting_starts).flat_map(|starts| [starts.start, starts.end]);
    let ends: BTreeSet<u64> = ends.filter(|end_s| *end_s < until_s).chain([0, until_s]).collect();
    ends.iter().zip(ends.iter().skip(1)).map(|(from_s, until_s)| *from_s..*until_s).collect()
}

/// Returns the shares in the long windows that start at this time.
pub(super) fn shares_at(shares: &[InheritedShare], start_s: u64) -> impl Iterator<Item = Share> {
    let applying = shares.iter().filter(move |share| share.lasting_starts().contains(&start_s));
    applying.map(|share| Share::from_bounds(share.bounds))
}

/// Returns the total size, in places, of the shares in the long windows that start at `start_s`.
pub(super) fn places_at(shares: &[InheritedShare], start_s: u64) -> u32 {
    shares_at(shares, start_s).map(Share::places).fold(0, u32::saturating_add)
}

/// Removes shares with a total size of about `places` from `shares`, only within `span`, and returns them. A share is
/// split only into pieces of at least `places_min`, so that repeated cuts do not fragment the list without bound.
pub(super) fn cut(
    shares: &mut Vec<InheritedShare>,
    span: &Range<u64>,
    mut places: u32,
    places_min: u32,
) -> Vec<InheritedShare> {
    let mut taken = Vec::new();
    while places >= places_min.max(1) {
        let applying = shares.iter().enumerate().filter(|(_, share)| share.lasting_starts().contains(&span.start));
        let nearest = applying.min_by_key(|(_, share)| Share::from_bounds(share.bounds).places().abs_diff(places));
        let Some((at, _)) = nearest else { break };
        let share = shares.remove(at);
        shares.extend(share.within(0..span.start));
        shares.extend(share.within(span.end..u64::MAX));

        let (from, to) = Share::from_bounds(share.bounds).bounds();
        let middle = if from + places + places_min < to { from + places } else { to };
        let part =
            |bounds| InheritedShare { bounds: Share::from_bounds(bounds).bounds(), ..share }.within(span.clone());
        taken.extend(part((from, middle)));
        shares.extend(part((middle, to)).filter(|_| middle < to));
        places = places.saturating_sub(middle - from);
    }
    taken
}
