//! Finds running rollouts that come from a backup of PostgreSQL. Such a rollout may have ended since the backup.
//!
//! A node that had the later state starts a new epoch. A new node cannot, but it reads another instance of the database
//! than the one in which the rollout was started. A restart of the server changes the instance too, so a node that has
//! read both relies on the epoch.

use tidegate_base::clock::unix_ms;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::StoredRollout;
use tidegate_entity::rollout::notes::{self, StartingDatabase};
use tidegate_proto::rollout::{GuardFigures, RolloutAbort, RolloutQuery, RolloutState};
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

const OTHER_EPOCH: &str = "the database went back to a backup or a standby in which the rollout was running";
const OTHER_INSTANCE: &str =
    "the database was restored from a backup in which the rollout was running, or restarted before a new node joined";

pub(super) struct RestoreWatch {
    /// Unix time at which this process started.
    opened_ms: u64,
    running: Vec<(Uuid, StartingDatabase)>,
}

impl RestoreWatch {
    pub(super) fn new(opened_ms: u64) -> Self {
        Self { opened_ms, running: Vec::new() }
    }

    pub(super) fn follow(&mut self, rollouts: &[StoredRollout], draft: &Draft<'_>) {
        let watched = |rollout: &StoredRollout| {
            let start = rollout.course.start.as_ref().filter(|_| rollout.course.state() == RolloutState::Running)?;
            let database: StartingDatabase = notes::read(draft, rollout.id, notes::DATABASE)?;
            // The instance of a later start may be one that this process has yet to read.
            let instance = database.instance.filter(|_| start.at_ms < self.opened_ms);
            Some((rollout.id, StartingDatabase { instance, ..database }))
        };
        self.running = rollouts.iter().filter_map(watched).collect();
    }

    /// Returns the abort of each restored rollout. `epoch`: that of the catalog.
    pub(super) fn aborts(&self, epoch: u64, ledger: &Ledger) -> Vec<RolloutQuery> {
        let abort = |(rollout, started): &(Uuid, StartingDatabase)| {
            let current = ledger.store().instance();
            let reason = reason(*started, epoch, current, &ledger.database().borrow().instances)?.to_owned();
            // Peers that still use the replaced database keep a commit that it has.
            let abort =
                RolloutAbort { at_ms: unix_ms(), reason, overrides_commit: false, figures: GuardFigures::default() };
            Some(RolloutQuery { rollout: *rollout, abort: Some(abort), ..RolloutQuery::default() })
        };
        self.running.iter().filter_map(abort).collect()
    }
}

/// `current`: the instance that this process has read last. `earlier`: those that this node has read before.
fn reason(started: StartingDatabase, epoch: u64, current: Option<u64>, earlier: &[u64]) -> Option<&'static str> {
    if epoch > started.epoch {
        return Some(OTHER_EPOCH);
    }
    let instance = started.instance?;
    (current? != instance && !earlier.contains(&instance)).then_some(OTHER_INSTANCE)
}

#[test]
fn a_restart_of_the_database_is_no_restore_for_a_node_that_has_read_it_before() {
    let started = StartingDatabase { epoch: 1, instance: Some(7) };
    assert_eq!(reason(started, 1, None, &[]), None);
    assert_eq!(reason(started, 1, Some(7), &[]), None);
    assert_eq!(reason(started, 1, Some(8), &[8, 7]), None);
    assert_eq!(reason(started, 1, Some(8), &[8]), Some(OTHER_INSTANCE));
    assert_eq!(reason(started, 2, Some(8), &[8, 7]), Some(OTHER_EPOCH));
}
