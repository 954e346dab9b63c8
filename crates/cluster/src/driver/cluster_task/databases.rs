//! Runs `DatabaseComparison`: passes the state of this node's database to it, reads the database when a check is due,
//! and lets `Replica` exchange configuration only with the peers that use the same database.

use tidegate_base::problem_codes;
use tidegate_proto::frame::{Busy, Frame, Hello};
use tidegate_proto::{Revision, VersionVector};

use crate::core::databases::{DatabaseAction, DatabaseComparison, DatabaseRelation};
use crate::core::replica::{Replica, ReplicaInput};
use crate::driver::cluster_task::ClusterTask;
use crate::driver::database_watch::{DatabaseEvent, DatabaseWatch};

/// Time in ms after which a peer whose pull was refused may pull again. A comparison usually ends within this time.
const PULL_RETRY_MS: u32 = 250;
/// Time in ms after which a peer that is known to use another database may pull again.
const OTHER_PULL_RETRY_MS: u32 = 5_000;

/// Code and sentence of the problem that alive peers use another database. The sentence names no nodes, so that a move
/// of all nodes is logged once.
const OTHER_DATABASE: (&str, &str) = (
    problem_codes::OTHER_DATABASE,
    "some nodes use another database than this node, so they exchange no configuration with it: 'tidegate cluster \
     status' shows which; give all nodes the same database",
);

impl ClusterTask {
    pub(super) fn on_database_event(&mut self, event: DatabaseEvent) {
        self.refresh_own_database();
        match (event, &mut self.database) {
            (DatabaseEvent::Checked(check), _) => self.compare(|databases, own| databases.checked(check, own)),
            (DatabaseEvent::CheckFailed, Some(database)) => database.postpone_check(self.handle.now()),
            (DatabaseEvent::Changed | DatabaseEvent::CheckFailed, _) => {}
        }
    }

    /// Starts to exchange configuration with a new peer: at once without a database, else after the comparison.
    pub(super) fn connect_replica(&mut self, hello: &Hello) {
        if self.database.is_none() {
            self.open_replica(hello.node_id.clone());
        }
        self.compare(|databases, own| databases.connected(hello, own));
    }

    pub(super) fn disconnect_replica(&mut self, peer: &str) {
        self.compare(|databases, _| {
            databases.disconnected(peer);
            Vec::new()
        });
        self.close_replica(peer.to_owned());
    }

    /// Whether a peer is connected, but not known to use the same database.
    pub(super) fn is_left_out(&self, peer: &str) -> bool {
        self.relation(peer).is_some_and(|relation| relation != DatabaseRelation::Same)
    }

    /// Answers the pull of a peer with which this node exchanges no configuration.
    pub(super) fn refuse_pull(&self, peer: &str) {
        let is_other = self.relation(peer) == Some(DatabaseRelation::Other);
        let retry_after_ms = if is_other { OTHER_PULL_RETRY_MS } else { PULL_RETRY_MS };
        self.mesh().send(peer, &Frame::Busy(Busy { retry_after_ms, extensions: Vec::new() }));
    }

    /// Applies a change of this node's database. Called before anything is sent, so that no peer receives the contents
    /// of a new instance as those of the previous one.
    pub(super) fn refresh_own_database(&mut self) {
        let Some((own, has_rolled_back)) = self.database.as_mut().and_then(DatabaseWatch::take_change) else { return };
        if has_rolled_back {
            self.restart_replica(self.storage.vector());
        }
        self.compare(|databases, revision| databases.set_own(own, revision));
    }

    /// Lets `step` change the comparison, and performs the resulting actions. `step` gets the revision of this node.
    pub(super) fn compare(&mut self, step: impl FnOnce(&mut DatabaseComparison, Revision) -> Vec<DatabaseAction>) {
        if self.database.is_none() {
            return;
        }
        let revision = self.storage.vector().revision();
        let actions = self.handle.with_state(|state| Some(step(state.databases.as_mut()?, revision)));
        for action in actions.unwrap_or_default() {
            match action {
                DatabaseAction::Open(peer) => self.open_replica(peer),
                DatabaseAction::Close(peer) => self.close_replica(peer),
                DatabaseAction::Notify(peer) => self.handle.with_state(|state| state.members.notify(&peer)),
            }
        }
        self.start_due_check();
        self.handle.notify_changed();
    }

    /// Starts a check that had to wait, and updates the problem. The problem lasts while a comparison is open, so that
    /// a new connection does not repeat its log line.
    pub(super) fn tick_databases(&mut self) {
        self.start_due_check();
        let relations = self.handle.with_state(|state| {
            let is_uniform = state.databases.as_ref().is_none_or(DatabaseComparison::is_uniform);
            if is_uniform { Vec::new() } else { state.alive_relations(&state.members.view(self.handle.now_ms())) }
        });
        if relations.contains(&DatabaseRelation::Other) {
            self.handle.problems.set(OTHER_DATABASE.0, OTHER_DATABASE.1);
        } else if !relations.contains(&DatabaseRelation::Unknown) {
            self.handle.problems.clear(OTHER_DATABASE.0);
        }
    }

    fn relation(&self, peer: &str) -> Option<DatabaseRelation> {
        self.handle.with_state(|state| state.databases.as_ref()?.relation(peer))
    }

    fn start_due_check(&mut self) {
        let now = self.handle.now();
        if let Some(database) = self.database.as_mut().filter(|database| database.may_check(now))
            && let Some(check) = self.handle.with_state(|state| state.databases.as_ref()?.due_check())
        {
            database.start_check(check, self.storage.clone(), now);
        }
    }

    /// Discards the transactions that `Replica` keeps and the revisions that wait for their announcement, because a
    /// rollback has dropped some of them.
    fn restart_replica(&mut self, vector: VersionVector) {
        self.replica = Replica::new(vector.clone());
        self.announced.reset(vector);
        self.connected.iter().for_each(|peer| self.set_shares_database(peer, false));
        self.update_local_state();
    }

    fn open_replica(&mut self, peer: String) {
        self.handle.with_state(|state| state.positions.remove(&peer));
        self.set_shares_database(&peer, self.database.is_some());
        self.run_replica(ReplicaInput::Connected { peer });
    }

    fn close_replica(&mut self, peer: String) {
        self.set_shares_database(&peer, false);
        self.run_replica(ReplicaInput::Disconnected { peer });
    }

    fn set_shares_database(&self, peer: &str, shares: bool) {
        self.storage.set_shares_database(peer, shares);
        self.handle.with_state(|state| state.members.set_shares_database(peer, shares));
    }
}
