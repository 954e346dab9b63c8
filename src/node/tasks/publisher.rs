//! Builds a snapshot for each new revision of the catalog, and makes it the one that requests use.
//!
//! Only one task publishes snapshots. Revisions that arrive during a build are combined in the next one. Builds run on
//! a background thread, so they delay neither requests nor the Admin API. If a build fails, the previous snapshot stays
//! in use. Revocations do not wait for a long build (`revocations`).
//!
//! Even small changes are not built in the task itself, because compiling a large regex would delay heartbeats and
//! counts.

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::pace;
use tidegate_base::problem_codes::BUILD_FAILED;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_lua::node::LuaNode;
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::build::candidate::CandidateBuilder;
use tidegate_snapshot::compiled::{BuildError, Snapshot};
use tidegate_snapshot::live::{LiveSnapshot, PreviewRequest};
use tidegate_store::ledger::Ledger;
use tokio::sync::{mpsc, oneshot, watch};

use crate::node::limits::anchors::NodeAnchors;
use crate::node::rollouts::candidate::Candidates;
use crate::node::tasks::build_problem;
use crate::node::tasks::revocations::{self, RevocationBase, RevokedAhead};

/// Maximum number of problems per build that are logged individually.
const LOGGED_MAX: usize = 20;

/// Shortest and longest time between two looks for replaced snapshots whose requests have ended.
const FREEING_PAUSE_MIN: Duration = Duration::from_millis(10);
const FREEING_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Publishes snapshots of the catalog.
pub struct Publisher {
    ledger: Arc<Ledger>,
    live: Arc<LiveSnapshot>,
    builder: SnapshotBuilder,
    /// Up to where `builder` has read the catalog's changes; `None`: it has to read all entities.
    position: Option<JournalPosition>,
    /// Passed to the plugins when the snapshot is built.
    tools: Tools,
    unsupported: UnsupportedPlugins,
    router_flavor: RouterFlavor,
    route_order: RouteOrder,
    /// Region of this node.
    region: Arc<str>,
    /// Gets the changes of entities before their snapshot is published.
    lua: Option<Arc<LuaNode>>,
    /// Adds the second snapshot of a rollout.
    candidates: Option<Arc<Candidates>>,
    anchors: Option<Arc<NodeAnchors>>,
    previews: mpsc::Receiver<PreviewRequest>,
    /// Problems of the previous build, which are not logged again.
    logged: HashSet<String>,
    /// Revision of the current snapshot; `None` before the first.
    published: watch::Sender<Option<Revision>>,
}

/// The result of a build.
struct FinishedBuild {
    builder: SnapshotBuilder,
    position: JournalPosition,
    snapshot: Snapshot,
    problems: Vec<BuildError>,
    /// The sentence of `build_failed`.
    summary: Option<String>,
    /// CPU time of the build. Unlike elapsed time, it does not depend on the load of the machine.
    cpu_time: Duration,
}

impl FinishedBuild {
    /// `base` gets the previous build before this one begins, if this one can take long.
    fn build(
        ledger: &Ledger,
        (lua, candidates, anchors): (Option<&LuaNode>, Option<&Candidates>, Option<&NodeAnchors>),
        mut builder: SnapshotBuilder,
        previous: Option<JournalPosition>,
        base: Option<oneshot::Sender<RevocationBase>>,
    ) -> Self {
        let before = pace::thread_cpu_time();
        let (entities, position, revision, view) = ledger.read(|catalog| {
            let (entities, position) = catalog.in_force_since(previous.as_ref());
            (entities, position, catalog.revision(), catalog.view())
        });
        if let Some((base, previous)) = base.zip(previous)
            && compiles(&entities)
        {
            drop(base.send(RevocationBase::new(&builder, candidates, previous)));
        }
        let plan = candidates.and_then(|it| it.plan(&view, &entities));
        drop(view);
        let (mut snapshot, problems) = builder.update(entities, revision);
        if let Some(candidates) = candidates {
            snapshot = candidates.add(plan, &builder, snapshot);
        }
        if let Some(anchors) = anchors {
            anchors.follow(ledger);
        }
        if let Some(lua) = lua {
            lua.follow_entities();
        }
        let summary = build_problem::sentence(&problems, ledger);
        let cpu_time = pace::thread_cpu_time().saturating_sub(before);
        Self { builder, position, snapshot, problems, summary, cpu_time }
    }
}

impl Publisher {
    pub fn new(
        ledger: Arc<Ledger>,
        live: Arc<LiveSnapshot>,
        tools: Tools,
        unsupported: UnsupportedPlugins,
        router_flavor: RouterFlavor,
        region: Arc<str>,
    ) -> Self {
        let logged = HashSet::new();
        let published = watch::Sender::new(None);
        let builder = SnapshotBuilder::new(tools.clone(), unsupported)
            .with_router_flavor(router_flavor)
            .with_region(region.clone());
        let (requests, previews) = mpsc::channel(1);
        let _ = live.previews.set(requests);
        Self {
            ledger,
            live,
            builder,
            position: None,
            tools,
            unsupported,
            router_flavor,
            route_order: RouteOrder::default(),
            region,
            lua: None,
            candidates: None,
            anchors: None,
            previews,
            logged,
            published,
        }
    }

    pub(crate) fn with_route_order(self, route_order: RouteOrder) -> Self {
        Self { builder: self.builder.with_route_order(route_order), route_order, ..self }
    }

    pub(in crate::node) fn with_lua(self, lua: Arc<LuaNode>) -> Self {
        Self { lua: Some(lua), ..self }
    }

    pub(in crate::node) fn with_candidates(self, candidates: Candidates) -> Self {
        Self { candidates: Some(Arc::new(candidates)), ..self }
    }

    pub(in crate::node) fn with_anchors(self, anchors: NodeAnchors) -> Self {
        Self { anchors: Some(Arc::new(anchors)), ..self }
    }

    /// Returns a channel with the revision of the current snapshot; `None` before the first.
    pub fn published(&self) -> watch::Receiver<Option<Revision>> {
        self.published.subscribe()
    }

    /// Builds and publishes the first snapshot on the calling thread. This should be the thread that loaded the
    /// configuration, so that the snapshot reuses the memory freed while loading. On another thread, a node with 10,000
    /// routes takes 20 % more memory, because the allocator keeps free memory per thread.
    ///
    /// Changes that arrive during the build are published as well before this returns: a node without a snapshot
    /// confirms changes to their writers at once, so they have to be in effect when the proxy opens.
    pub fn publish_first(&mut self) {
        self.publish_blocking();
        if self.published.borrow().is_some_and(|published| published != self.ledger.vector().revision()) {
            self.publish_blocking();
        }
    }

    /// Compiles the catalog on the calling thread, and publishes nothing. The next build then costs only the changes.
    pub(in crate::node) fn compile_ahead(&mut self) {
        let (ledger, builder, position) = self.take_builder();
        let built = FinishedBuild::build(&ledger, (self.lua.as_deref(), None, None), builder, position, None);
        self.builder = built.builder;
        self.position = Some(built.position);
    }

    /// Publishes the current revision if it is not live yet, and then every new one, until the ledger is dropped.
    pub async fn run(&mut self) {
        let live = Arc::clone(&self.live);
        tokio::select! {
            () = self.follow() => {}
            () = free_replaced(&live) => {}
        }
    }

    async fn follow(&mut self) {
        let mut revisions = self.ledger.revisions();
        let mut published_rollbacks = 0;
        loop {
            let revision = *revisions.borrow_and_update();
            let rollbacks = self.ledger.rollbacks();
            if *self.published.borrow() != Some(revision) || published_rollbacks != rollbacks {
                published_rollbacks = rollbacks;
                self.publish().await;
            }
            tokio::select! {
                changed = revisions.changed() => if changed.is_err() { return },
                Some(request) = self.previews.recv() => self.preview(request).await,
            }
        }
    }

    /// Answers with a snapshot that is never published. After a panic of its build there is no answer.
    async fn preview(&mut self, (changes, answer): PreviewRequest) {
        let live = self.builder.clone();
        let revision = self.published.borrow().unwrap_or_default();
        let build = move || CandidateBuilder::new(&live, changes).update(&live, Vec::new(), revision).0;
        if let Ok(snapshot) = pace::run_in_background(build).await {
            drop(answer.send(snapshot));
        }
    }

    fn publish_blocking(&mut self) {
        let (ledger, builder, position) = self.take_builder();
        let followers = (self.lua.as_deref(), self.candidates.as_deref(), self.anchors.as_deref());
        match catch_unwind(AssertUnwindSafe(|| FinishedBuild::build(&ledger, followers, builder, position, None))) {
            Ok(built) => self.publish_built(built),
            Err(_) => {
                tracing::error!("cannot build the configuration: the build panicked");
                self.ledger.problems().set(BUILD_FAILED, build_problem::PANICKED);
            }
        }
    }

    async fn publish(&mut self) {
        let (ledger, builder, position) = self.take_builder();
        let lua = self.lua.clone();
        let candidates = self.candidates.clone();
        let anchors = self.anchors.clone();
        let (base_sender, base) = oneshot::channel();
        let build = move || {
            let followers = (lua.as_deref(), candidates.as_deref(), anchors.as_deref());
            FinishedBuild::build(&ledger, followers, builder, position, Some(base_sender))
        };

        let mut building = pin!(pace::run_in_background(build));
        let mut revoked = None;
        let built = tokio::select! {
            biased;
            built = &mut building => Some(built),
            () = revocations::publish_during_build(base, &self.ledger, &self.live, &mut revoked) => None,
        };
        let built = match built {
            Some(built) => built,
            None => building.await,
        };
        match built {
            Ok(built) => match revoked {
                Some(revoked) => self.publish_with_revocations(built, revoked),
                None => self.publish_built(built),
            },
            Err(error) => {
                tracing::error!(%error, "cannot build the configuration, keeping the previous one");
                self.ledger.problems().set(BUILD_FAILED, build_problem::PANICKED);
            }
        }
    }

    /// Takes the builder for one build. A successful build returns it with its cache; after a failure the next build
    /// starts without a cache.
    fn take_builder(&mut self) -> (Arc<Ledger>, SnapshotBuilder, Option<JournalPosition>) {
        let next = SnapshotBuilder::new(self.tools.clone(), self.unsupported)
            .with_router_flavor(self.router_flavor)
            .with_route_order(self.route_order)
            .with_region(self.region.clone());
        (self.ledger.clone(), std::mem::replace(&mut self.builder, next), self.position.take())
    }

    /// As `publish_built`, after revocations were published during the build.
    fn publish_with_revocations(&mut self, mut built: FinishedBuild, mut revoked: RevokedAhead) {
        let base = RevocationBase::new(&built.builder, self.candidates.as_deref(), built.position.clone());
        base.collect(&self.ledger, &mut revoked);
        if let Some(snapshot) = base.apply(&built.snapshot, &revoked) {
            built.snapshot = snapshot;
        }
        self.publish_built(built);
        self.live.publish_revocations(None, revoked.revision);
    }

    /// Makes a finished snapshot the current one, and reports the entities that could not be built.
    fn publish_built(&mut self, built: FinishedBuild) {
        let FinishedBuild { builder, position, snapshot, problems, summary, cpu_time } = built;
        self.builder = builder;
        self.position = Some(position);
        let revision = snapshot.revision;
        // First, so that the status is current when a write that waits for the snapshot returns.
        self.ledger.problems().update(BUILD_FAILED, summary);
        self.live.publish(Arc::new(snapshot), cpu_time);
        self.published.send_replace(Some(revision));
        tracing::debug!(%revision, problems = problems.len(), took_ms = cpu_time.as_millis(), "published a snapshot");
        self.log(&problems);
    }

    /// Logs the problems that the previous build did not have.
    fn log(&mut self, problems: &[BuildError]) {
        let describe = |problem: &BuildError| format!("{} {}: {}", problem.kind, problem.id, problem.reason);
        let problems: HashSet<String> = problems.iter().map(describe).collect();
        let new: Vec<_> = problems.difference(&self.logged).collect();
        for problem in new.iter().take(LOGGED_MAX) {
            tracing::error!("cannot serve {problem}");
        }
        if new.len() > LOGGED_MAX {
            tracing::error!("{} more entities of this configuration cannot be served", new.len() - LOGGED_MAX);
        }
        self.logged = problems;
    }
}

/// Whether a build gets other changes than those of customers, whose builds are quick.
fn compiles(entities: &EntitiesInForce) -> bool {
    match entities {
        EntitiesInForce::All(_) => true,
        EntitiesInForce::Changes(changes) => {
            changes.iter().any(|it| !it.kind.decides_access() && !it.kind.is_history())
        }
    }
}

/// Frees each replaced snapshot soon after its last request has ended.
async fn free_replaced(live: &LiveSnapshot) {
    let mut publications = live.publications();
    while publications.changed().await.is_ok() {
        let mut pause = FREEING_PAUSE_MIN;
        while live.has_previous() {
            if tokio::time::timeout(pause, publications.changed()).await.is_ok() {
                pause = FREEING_PAUSE_MIN;
                continue;
            }
            let unused = live.take_unused();
            if !unused.is_empty() {
                let _ = pace::run_in_background(move || drop(unused)).await;
            }
            pause = FREEING_PAUSE_MAX.min(pause * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tidegate_base::memory::compilation;
    use tidegate_entity::{Change, Entity, Kind};
    use tidegate_store::declarative::DeclarativeStore;
    use tidegate_store::{StoreContents, StoreUpdates};
    use uuid::Uuid;

    use super::*;

    fn contents(number: u64) -> StoreContents {
        let text = r#"{"id":"00000000-0000-0000-0000-000000000001","username":"ann"}"#;
        let entities = vec![Arc::new(Entity::from_text(Kind::CONSUMERS, text).unwrap())];
        StoreContents { revision: Revision::new(1, number), entities, ..StoreContents::default() }
    }

    #[tokio::test]
    async fn latest_revision_is_published() {
        let folder = tempfile::tempdir().unwrap();
        let ledger = Arc::new(Ledger::new(Arc::new(DeclarativeStore::open(folder.path(), None).0), contents(1)));
        let live = Arc::new(LiveSnapshot::default());
        let (unsupported, flavor) = (UnsupportedPlugins::Refuse, RouterFlavor::default());
        let mut publisher =
            Publisher::new(ledger.clone(), live.clone(), Tools::none(), unsupported, flavor, "fra".into());
        let mut published = publisher.published();
        tokio::spawn(async move { publisher.run().await });
        published.wait_for(|revision| *revision == Some(Revision::new(1, 1))).await.unwrap();
        for number in 2..20 {
            ledger.apply_updates(StoreUpdates::Full(contents(number)));
        }
        published.wait_for(|revision| *revision == Some(Revision::new(1, 19))).await.unwrap();
        assert_eq!(live.load().unwrap().revision, Revision::new(1, 19));
    }

    #[tokio::test]
    async fn a_revocation_is_in_effect_during_a_compilation_and_stays_so() {
        let folder = tempfile::tempdir().unwrap();
        let ledger = Arc::new(Ledger::new(Arc::new(DeclarativeStore::open(folder.path(), None).0), contents(1)));
        let live = Arc::new(LiveSnapshot::default());
        let flavor = RouterFlavor::default();
        let mut publisher = Publisher::new(
            ledger.clone(),
            live.clone(),
            Tools::none(),
            UnsupportedPlugins::Refuse,
            flavor,
            "fra".into(),
        );
        let write = |number: u64, kind: Kind, id: u128, doc: Option<Value>| {
            let id = Uuid::from_u128(id);
            let entity = doc.map(|mut doc| {
                doc["id"] = json!(id);
                Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
            });
            let revision = Revision::new(1, number);
            ledger.apply_updates(StoreUpdates::Changes { changes: vec![Change { kind, id, entity }], revision });
            revision
        };
        let key = |key: &str| Some(json!({"key": key, "consumer": {"id": Uuid::from_u128(1)}}));
        let admits = |key| live.load().unwrap().directory.find_credential(Kind::KEYAUTH_CREDENTIALS, key).is_some();
        write(2, Kind::KEYAUTH_CREDENTIALS, 2, key("old"));
        write(3, Kind::KEYAUTH_CREDENTIALS, 3, key("edited"));
        publisher.publish().await;

        let (open, gate) = std::sync::mpsc::channel::<()>();
        let (hold, is_held) = oneshot::channel();
        std::thread::spawn(move || compilation::exclusively(|| (hold.send(()), gate.recv())));
        is_held.await.unwrap();
        let document = json!({"openapi": "3.1.0", "info": {"title": "a revocation waits for none"}, "paths": {}});
        let plugin = json!({"name": "oas-validation", "enabled": true, "config": {"api_spec": document.to_string()}});
        let with_plugin = write(4, Kind::PLUGINS, 4, Some(plugin));

        let meanwhile = async {
            assert!(live.wait_for_revocation(with_plugin).await);
            // The build may restrict what this key opens.
            write(5, Kind::KEYAUTH_CREDENTIALS, 3, key("new"));
            let revocation = write(6, Kind::KEYAUTH_CREDENTIALS, 2, None);
            assert!(live.wait_for_revocation(revocation).await && !live.is_in_effect(with_plugin));
            assert_eq!(["old", "edited", "new"].map(admits), [false, true, false]);

            // The key returns with its new credential, and not with the revoked one.
            let again = write(7, Kind::KEYAUTH_CREDENTIALS, 5, key("old"));
            assert!(live.wait_for_revocation(again).await && !admits("old"));
            drop(open);
        };
        tokio::join!(publisher.publish(), meanwhile);
        assert_eq!(live.load().unwrap().revision, with_plugin);
        assert_eq!(["old", "edited", "new"].map(admits), [false, true, false]);
        publisher.publish().await;
        assert_eq!(["old", "edited", "new"].map(admits), [true, false, true]);
    }
}
