//! Bounds the rollouts that have not ended, so that the forgotten drafts of some teams leave room for all others.

use tidegate_entity::rollout::OPEN_MAX;

/// Number of open rollouts of all tokens from which a team gets only its `ASSURED` ones.
const CROWDED: usize = 32;
const ASSURED: usize = 2;
/// Maximum number of open rollouts of all tokens. The last `OPEN_MAX` are for the role `admin`.
const ALL_MAX: usize = 144;

/// Returns why a token cannot create a rollout. `own` of `all` open ones are those of its team.
pub(super) fn lack(own: usize, all: usize, is_admin: bool) -> Option<String> {
    let own_max = if is_admin || all < CROWDED { OPEN_MAX } else { ASSURED };
    if own >= own_max {
        return Some(format!(
            "{own} rollouts of this token or its scope have not ended, and there is room for {own_max}: delete drafts that \
             'tidegate rollout list' shows"
        ));
    }

    let all_max = if is_admin { ALL_MAX } else { ALL_MAX - OPEN_MAX };
    (all >= all_max)
        .then(|| format!("{all} rollouts have not ended, which is the maximum: an operator can delete drafts"))
}

#[test]
fn teams_that_take_all_they_can_leave_room_for_others_and_for_operators() {
    let taken = |all: usize, is_admin| (0..).take_while(|own| lack(*own, all + own, is_admin).is_none()).count();
    let mut all = 0;
    for team in 0..100 {
        assert!(taken(all, false) >= 2 || team >= 50, "team {team}");
        all += taken(all, false);
        assert_eq!(taken(all, true), 16);
    }
    assert_eq!((all, taken(all + 16, true)), (128, 0));
}
