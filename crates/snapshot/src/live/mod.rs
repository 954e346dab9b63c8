//! The snapshot that requests currently use. One task publishes snapshots, and workers read them.

mod health_marks;
pub mod service_version;
mod serving;
pub mod trial_exchanges;
pub mod wake_gate;

use std::net::IpAddr;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use arc_swap::cache::Cache;
use tidegate_base::lock::Lock;
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_core::plugin::directory::Directory;
use tidegate_entity::Change;
use tidegate_limits::escrow::reclaim::Reclaimer;
use tidegate_limits::usage::report::UsageArchive;
use tidegate_proto::Revision;
use tokio::sync::{mpsc, oneshot, watch};
use uuid::Uuid;

use crate::acme::AcmeLink;
use crate::compiled::Snapshot;
use crate::live::health_marks::WaitingMarks;
use crate::live::wake_gate::WakeGate;
use crate::trial::RolloutMember;

/// Holds the current snapshot; empty until the first configuration was built.
#[derive(Default)]
pub struct LiveSnapshot {
    current_snapshot: Arc<ArcSwapOption<Snapshot>>,
    /// Previous snapshots. They stay here until no request uses them, so that no worker is delayed by dropping a large
    /// one. `publish` and the caller of `take_unused` drop them then.
    previous: Mutex<Vec<Arc<Snapshot>>>,
    /// The directories that running requests may still use after `drop_customers`.
    dropped: Mutex<Vec<Weak<Directory>>>,
    /// The revision of the current snapshot, and the CPU time that building it took.
    published: watch::Sender<(Revision, Duration)>,
    /// The revision up to which the current snapshot has all revocations. During a long build it is ahead of `published`.
    revoked: watch::Sender<Revision>,
    /// Notified when a snapshot with other upstreams or targets is published.
    upstreams_changed: watch::Sender<()>,
    /// Locked while the snapshot is replaced, so that no mark is applied only to the previous one.
    waiting_marks: Mutex<WaitingMarks>,
    /// Notified when a mark of health was added.
    marked: watch::Sender<()>,
    /// Closed while the snapshot and the counts may be from before a suspension.
    pub wake_gate: Arc<WakeGate>,
    /// What the plugin `acme` keeps apart from the configuration.
    pub acme: AcmeLink,
    /// The usage that the plugin `metering` has recorded.
    pub usage: OnceLock<Weak<dyn UsageArchive>>,
    /// Issues the lost rights of strict limits again.
    pub reclaimer: OnceLock<Weak<dyn Reclaimer>>,
    /// The part of this node in rollouts.
    pub rollouts: OnceLock<Weak<dyn RolloutMember>>,
    /// Sends requests to the task that publishes snapshots.
    pub previews: OnceLock<mpsc::Sender<PreviewRequest>>,
}

/// Changes, and the channel that receives the current snapshot with them applied. That snapshot is never published.
pub type PreviewRequest = (Vec<Change>, oneshot::Sender<Snapshot>);

/// Maximum time that `LiveSnapshot::wait_for` waits. A build can fail or starve, and its writers still have to get a
/// response before a load balancer gives up, which many do after a minute.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(30);

/// A worker's access to the current snapshot. Handles that it returns count their references within the worker.
/// Requests do not clone an `Arc`, because all workers would then write to the same cache line.
pub struct SnapshotReader {
    cache: Cache<Arc<ArcSwapOption<Snapshot>>, Option<Arc<Snapshot>>>,
    handles: WorkerHandles,
}

#[derive(Default)]
struct WorkerHandles {
    /// The handle returned last. `None` during a rollout, so that the test for a new snapshot also finds a rollout.
    current: Option<SnapshotHandle>,
    /// While this node serves a rollout: the snapshot without its changes, and the one with them.
    of_trial: Option<[SnapshotHandle; 2]>,
}

/// A reference to a snapshot, for use within one worker.
#[derive(Clone)]
pub struct SnapshotHandle(pub(super) Rc<SharedSnapshot>);

/// The worker's reference to a snapshot that all workers share.
pub(super) struct SharedSnapshot(Arc<Snapshot>);

impl LiveSnapshot {
    /// Returns the current snapshot. For occasional use; workers use a `SnapshotReader`.
    pub fn load(&self) -> Option<Arc<Snapshot>> {
        self.current_snapshot.load_full()
    }

    /// Makes `snapshot` the current one, and drops previous ones that no request uses any more. `build_cpu_time` is the
    /// CPU time that building it took.
    pub fn publish(&self, snapshot: Arc<Snapshot>, build_cpu_time: Duration) {
        let upstreams_of =
            |it: &Snapshot| (Arc::as_ptr(&it.upstreams), it.candidate().map(|new| Arc::as_ptr(&new.upstreams)));
        let revision = snapshot.revision;
        let upstreams = upstreams_of(&snapshot);

        let mut waiting_marks = self.waiting_marks.locked();
        let has_other_upstreams = self.load().as_deref().map(upstreams_of) != Some(upstreams);
        if has_other_upstreams {
            waiting_marks.apply_to(&snapshot);
        }
        let replaced = self.current_snapshot.swap(Some(snapshot));
        drop(waiting_marks);
        if has_other_upstreams {
            self.upstreams_changed.send_replace(());
        }

        drop(self.take_unused());
        self.previous.locked().extend(replaced);
        self.revoked.send_replace(revision);
        self.published.send_replace((revision, build_cpu_time));
    }

    /// Announces that all revocations up to `revision` are in effect. `snapshot` is the current one with these
    /// revocations; `None` if the current one has them already.
    pub fn publish_revocations(&self, snapshot: Option<Snapshot>, revision: Revision) {
        if let Some(snapshot) = snapshot {
            let (_, build_cpu_time) = *self.published.borrow();
            self.publish(Arc::new(snapshot), build_cpu_time);
        }
        self.revoked.send_replace(revision);
    }

    /// Whether a replaced snapshot is still in memory.
    pub fn has_previous(&self) -> bool {
        !self.previous.locked().is_empty()
    }

    /// Returns the replaced snapshots that no request uses any more, for the caller to drop.
    pub fn take_unused(&self) -> Vec<Arc<Snapshot>> {
        let is_unused = |old: &mut Arc<Snapshot>| {
            Arc::strong_count(old) == 1 && old.candidate().is_none_or(|new| Arc::strong_count(new) == 1)
        };
        self.previous.locked().extract_if(.., is_unused).collect()
    }

    /// Drops all snapshots. Their plugins refer back to the node, so nothing else frees them.
    pub fn clear(&self) {
        self.current_snapshot.store(None);
        self.previous.locked().clear();
    }

    /// Replaces the current snapshot by one without consumers and credentials, in a process that gets no further request.
    pub fn drop_customers(&self) {
        let mut previous = self.previous.locked();
        let Some(current) = self.load().filter(|snapshot| snapshot.has_customers) else { return };
        let snapshots = previous.iter().chain([&current]).flat_map(|it| [Some(it), it.candidate()]).flatten();
        self.dropped.locked().extend(snapshots.map(|snapshot| Arc::downgrade(&snapshot.directory)));

        self.current_snapshot.store(Some(Arc::new(current.with_only(Directory::default()))));
        previous.clear();
    }

    /// Whether `drop_customers` was called, and no running request needs the customers any more.
    pub fn are_customers_unused(&self) -> bool {
        let is_dropped = self.load().is_some_and(|snapshot| !snapshot.has_customers);
        is_dropped && self.dropped.locked().iter().all(|directory| directory.strong_count() == 0)
    }

    /// Returns a channel that changes with each published snapshot.
    pub fn publications(&self) -> watch::Receiver<(Revision, Duration)> {
        self.published.subscribe()
    }

    /// Returns a channel that changes with each published snapshot that has other upstreams or targets.
    pub fn upstream_changes(&self) -> watch::Receiver<()> {
        self.upstreams_changed.subscribe()
    }

    /// Returns the marks of health that a later process has to apply, each with the id of its upstream.
    pub fn marks_in_force(&self) -> Vec<(Uuid, ManualHealth)> {
        let waiting = self.waiting_marks.locked();
        let mut marks = Vec::from_iter(waiting.iter());
        let Some(snapshot) = self.load() else { return marks };
        for group in snapshot.upstreams.iter() {
            marks.extend(group.pool.manual_changes_in_force().into_iter().map(|mark| (group.id, mark)));
        }
        marks
    }

    /// Returns a channel that changes when a mark of health was added.
    pub fn mark_changes(&self) -> watch::Receiver<()> {
        self.marked.subscribe()
    }

    /// Whether no new request uses a configuration from before `revision`. Without a snapshot, the proxy is closed.
    pub fn is_in_effect(&self, revision: Revision) -> bool {
        self.current_snapshot.load().as_ref().is_none_or(|snapshot| snapshot.revision >= revision)
    }

    /// Waits until `revision` is in effect, for at most `WAIT_MAX`. `is_in_effect` then shows the outcome.
    pub async fn wait_for(&self, revision: Revision) {
        let mut published = self.published.subscribe();
        if self.is_in_effect(revision) {
            return;
        }
        let is_published = published.wait_for(|(published_revision, _)| *published_revision >= revision);
        let _ = tokio::time::timeout(WAIT_MAX, is_published).await;
    }

    /// Like `wait_for`, for a write that only revokes (`only_revoke`). Returns whether it is in effect.
    pub async fn wait_for_revocation(&self, revision: Revision) -> bool {
        let mut revoked = self.revoked.subscribe();
        if self.is_in_effect(revision) {
            return true;
        }
        tokio::time::timeout(WAIT_MAX, revoked.wait_for(|revoked| *revoked >= revision)).await.is_ok()
    }

    /// Returns a reader for one worker.
    pub fn reader(&self) -> SnapshotReader {
        SnapshotReader { cache: Cache::new(Arc::clone(&self.current_snapshot)), handles: WorkerHandles::default() }
    }
}

impl SnapshotReader {
    /// Returns the current snapshot. A request keeps the handle until it ends.
    pub fn load(&mut self) -> Option<SnapshotHandle> {
        self.load_for(|| None)
    }

    /// Like `load`, for a request of a client. `client` returns its address, and is rarely called unless a rollout runs.
    #[inline]
    pub fn load_for(&mut self, client: impl FnOnce() -> Option<IpAddr>) -> Option<SnapshotHandle> {
        let newest = self.cache.load().as_ref()?;
        match &self.handles.current {
            Some(current) if current.is_of(newest) => Some(current.clone()),
            _ => Some(self.handles.select(newest, client())),
        }
    }
}

impl WorkerHandles {
    #[cold]
    fn select(&mut self, newest: &Arc<Snapshot>, client: Option<IpAddr>) -> SnapshotHandle {
        let handle = |snapshot: &Arc<Snapshot>| SnapshotHandle(Rc::new(SharedSnapshot(Arc::clone(snapshot))));
        self.of_trial.take_if(|[old, _]| !old.is_of(newest));
        self.current = None;
        let Some(candidate) = newest.candidate() else { return self.current.insert(handle(newest)).clone() };
        let [old, new] = self.of_trial.get_or_insert_with(|| [handle(newest), handle(candidate)]);
        if client.is_some_and(|client| newest.selects(client)) { new.clone() } else { old.clone() }
    }
}

impl SnapshotHandle {
    /// Returns a handle of the same routes and plugins, with only the customers of `directory`.
    #[must_use]
    pub fn with_only(&self, directory: Directory) -> Self {
        Self(Rc::new(SharedSnapshot(Arc::new(self.0.0.with_only(directory)))))
    }

    #[inline]
    fn is_of(&self, snapshot: &Arc<Snapshot>) -> bool {
        Arc::ptr_eq(&self.0.0, snapshot)
    }
}

impl Deref for SnapshotHandle {
    type Target = Snapshot;

    #[inline]
    fn deref(&self) -> &Snapshot {
        &self.0.0
    }
}
