//! Recalls the long exchanges of aborted rollouts.
//!
//! An exchange can outlast its trial: the next stage may lack this region, and an abort can take a commit back.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tidegate_entity::rollout::StoredRollout;
use tidegate_proto::rollout::{RolloutMemory, RolloutState};
use tidegate_snapshot::trial::Trial;
use uuid::Uuid;

/// The trials that snapshots still refer to.
#[derive(Default)]
pub(super) struct Recalls {
    /// Each with whether its rollout was committed when it was last stored.
    trials: Vec<(Weak<Trial>, bool)>,
    states: BTreeMap<Uuid, RolloutState>,
}

impl Recalls {
    pub(super) fn follow(&mut self, rollouts: &[StoredRollout]) {
        self.states = rollouts.iter().map(|rollout| (rollout.id, rollout.course.state())).collect();
    }

    /// Adds the current trial, and recalls those of aborted rollouts.
    pub(super) fn settle(&mut self, current: Option<&Arc<Trial>>, memory: &RolloutMemory) {
        if let Some(current) = current.map(Arc::downgrade)
            && !self.trials.iter().any(|(known, _)| known.ptr_eq(&current))
        {
            self.trials.push((current, false));
        }

        self.trials.retain_mut(|(trial, was_committed)| {
            let Some(trial) = trial.upgrade() else { return false };
            let state = self.states.get(&trial.rollout);
            *was_committed = state.map_or(*was_committed, |state| *state == RolloutState::Committed);

            let is_running = state == Some(&RolloutState::Running) && !memory.aborts.contains_key(&trial.rollout);
            let goes_on = is_running || *was_committed;
            if !goes_on {
                trial.is_recalled.send_replace(true);
            }
            goes_on
        });
    }
}

#[test]
fn only_the_end_of_a_rollout_without_its_commit_recalls() {
    use RolloutState::{Aborted, Committed, Draft, Running};

    for (states, expected) in [
        (&[Some(Running)][..], false),
        (&[Some(Committed), None], false),
        (&[Some(Running), Some(Aborted)], true),
        (&[Some(Committed), Some(Aborted)], true),
        // A backup was restored.
        (&[Some(Draft)], true),
        (&[None], true),
    ] {
        let trial = Arc::new(Trial::new(Uuid::nil()));
        let mut recalls = Recalls { states: [(trial.rollout, Running)].into(), trials: Vec::new() };
        recalls.settle(Some(&trial), &RolloutMemory::default());
        trial.set_open(false);
        for state in states {
            recalls.states = state.iter().map(|state| (trial.rollout, *state)).collect();
            recalls.settle(None, &RolloutMemory::default());
        }
        assert_eq!(*trial.is_recalled.borrow(), expected, "{states:?}");
    }
}
