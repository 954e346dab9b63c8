//! The tools that the node provides to plugins: outbound calls, writing entities, and background tasks. All of them run
//! on the node's main runtime.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidegate_base::clock::unix_s;
use tidegate_base::supervisor::Supervisor;
use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use tidegate_core::plugin::tools::sessions::replica::SessionReplica;
use tidegate_core::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};
use tidegate_core::plugin::tools::{BODY_BUFFER_BYTES, NodeIdentity, Tools};
use tidegate_core::plugin::trace::sampling::TraceSettings;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::rollout::live_write;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{Intent, prepare, present};
use tidegate_entity::{Doc, Kind};
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::{Ledger, WriteError};
use tokio::runtime::Handle;
use uuid::Uuid;

use crate::node::outbound::NodeOutbound;

/// Returns the tools of this node, with no secrets, new metrics, an empty cache, and defaults for what depends on
/// settings. Call this on the main runtime.
pub fn of_node(
    node: NodeIdentity,
    prefix: PathBuf,
    outbound: NodeOutbound,
    entity_writer: LedgerEntityWriter,
    supervisor: Supervisor,
    sessions: Arc<SessionReplica>,
) -> Tools {
    let functions = outbound.for_functions();
    for (name, calls) in [("idle connections", &outbound), ("idle connections to functions", &functions)] {
        supervisor.spawn(name, calls.clone(), |calls| Box::pin(calls.close_idle()));
    }
    let tasks = NodeTasks { prefix, supervisor, sessions };
    Tools {
        node: Arc::new(node),
        functions: Arc::new(functions),
        outbound: Arc::new(outbound),
        body_buffer_bytes: BODY_BUFFER_BYTES,
        entity_writer: Arc::new(entity_writer),
        tasks: Arc::new(tasks),
        secrets: Arc::default(),
        lua: Arc::default(),
        tracing: TraceSettings::default(),
        log_feed: Arc::default(),
        exchange_metrics: Arc::default(),
        queues: Arc::default(),
        response_cache: Arc::default(),
    }
}

/// Starts background tasks that end when the node stops.
struct NodeTasks {
    prefix: PathBuf,
    supervisor: Supervisor,
    sessions: Arc<SessionReplica>,
}

impl Tasks for NodeTasks {
    fn spawn(&self, name: &'static str, task: BackgroundTask) -> Result<(), TasksEnded> {
        let stop = self.supervisor.stopping();
        if stop.is_cancelled() {
            return Err(TasksEnded);
        }
        self.supervisor.spawn_once(name, task(stop));
        Ok(())
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.prefix)
    }

    fn sessions(&self) -> Arc<SessionReplica> {
        self.sessions.clone()
    }
}

/// Writes entities through the ledger.
pub struct LedgerEntityWriter {
    runtime: Handle,
    shared: Arc<WriterState>,
}

#[derive(Clone)]
struct WriterState {
    ledger: Arc<Ledger>,
    live: Arc<LiveSnapshot>,
    plugins: Plugins,
    /// `None`: the writes get no entry in the history.
    author: Option<HistoryAuthor>,
}

impl LedgerEntityWriter {
    /// Writes on the current runtime. The ledger limits the number and the duration of writes.
    pub fn new(ledger: Arc<Ledger>, live: Arc<LiveSnapshot>, plugins: Plugins) -> Self {
        Self { runtime: Handle::current(), shared: Arc::new(WriterState { ledger, live, plugins, author: None }) }
    }

    /// Runs a write on the main runtime. The write completes even if the returned future is dropped.
    fn write<T: Send + 'static>(
        &self,
        write: impl Future<Output = Result<T, EntityWriteError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, EntityWriteError>> {
        let written = self.runtime.spawn(write);
        Box::pin(
            async move { written.await.unwrap_or_else(|error| Err(EntityWriteError::Unavailable(error.to_string()))) },
        )
    }

    fn put(&self, kind: Kind, id: Option<Uuid>, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        let shared = self.shared.clone();
        self.write(async move { shared.put(kind, id, doc).await })
    }
}

impl EntityWriter for LedgerEntityWriter {
    fn insert(&self, kind: Kind, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        self.put(kind, None, doc)
    }

    fn replace(&self, kind: Kind, id: Uuid, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        self.put(kind, Some(id), doc)
    }

    fn update(&self, kind: Kind, id: Uuid, changes: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        let shared = self.shared.clone();
        self.write(async move { shared.update(kind, id, changes).await })
    }

    fn delete(&self, kind: Kind, id: Uuid) -> BoxFuture<'static, Result<bool, EntityWriteError>> {
        let shared = self.shared.clone();
        self.write(async move { shared.commit(unix_s(), |draft| draft.delete(kind, id)).await })
    }

    fn on_behalf_of(&self, author: &HistoryAuthor) -> Option<Arc<dyn EntityWriter>> {
        let shared = WriterState { author: Some(author.clone()), ..WriterState::clone(&self.shared) };
        Some(Arc::new(Self { runtime: self.runtime.clone(), shared: Arc::new(shared) }))
    }
}

impl WriterState {
    /// Runs a transaction, and waits until this node uses its result.
    async fn commit<T: Send>(
        &self,
        now_s: i64,
        decide: impl Fn(&mut Draft<'_>) -> Result<T, Rejection> + Send + Sync,
    ) -> Result<T, EntityWriteError> {
        let written = self.ledger.write_from_anywhere(now_s, |draft| {
            let result = decide(draft)?;
            if let Some(author) = &self.author {
                live_write::record(draft, author);
            }
            Ok(result)
        });
        let (result, revision) = written.await.map_err(write_failed)?;
        self.live.wait_for(revision).await;
        Ok(result)
    }

    /// Creates an entity. With an id, replaces the existing entity with that id.
    async fn put(&self, kind: Kind, id: Option<Uuid>, doc: Doc) -> Result<Doc, EntityWriteError> {
        let now_s = unix_s();
        let written = self.commit(now_s, |draft| {
            let intent = if id.is_some() { Intent::Replace { id } } else { Intent::Insert };
            let checked = prepare(kind, doc.clone(), intent, draft, &self.plugins, now_s)?;
            if id.is_some() { draft.put(checked) } else { draft.insert(checked) }
        });
        let entity = written.await?;
        Ok(present(kind, entity.doc(), &self.plugins, now_s))
    }

    async fn update(&self, kind: Kind, id: Uuid, changes: Doc) -> Result<Doc, EntityWriteError> {
        let now_s = unix_s();
        let written = self.commit(now_s, |draft| {
            let not_found = || Rejection::NotFound { key: Doc::from_iter([("id".to_owned(), id.to_string().into())]) };
            let stored = draft.get(kind, id).ok_or_else(not_found)?.doc();
            let intent = Intent::Update { stored: &stored };
            let checked = prepare(kind, changes.clone(), intent, draft, &self.plugins, now_s)?;
            draft.put(checked)
        });
        let entity = written.await?;
        Ok(present(kind, entity.doc(), &self.plugins, now_s))
    }
}

fn write_failed(error: WriteError) -> EntityWriteError {
    match error {
        WriteError::Rejected(rejection) => EntityWriteError::Rejected(rejection),
        WriteError::Store(error) => EntityWriteError::Unavailable(error.to_string()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;
    use tidegate_plugins::bundled;
    use tidegate_store::Store;
    use tidegate_store::declarative::DeclarativeStore;
    use tidegate_store::embedded::EmbeddedStore;
    use tokio_util::sync::CancellationToken;

    use super::*;

    struct TestTools {
        tools: Tools,
        supervisor: Supervisor,
        _folder: tempfile::TempDir,
    }

    async fn test_tools(writable: bool) -> TestTools {
        let folder = tempfile::tempdir().unwrap();
        let store: Arc<dyn Store> = if writable {
            Arc::new(EmbeddedStore::open(folder.path(), "node").unwrap())
        } else {
            Arc::new(DeclarativeStore::open(folder.path(), None).0)
        };
        let contents = store.load().await.unwrap_or_default();
        let ledger = Arc::new(Ledger::new(store, contents));
        let supervisor = Supervisor::new(Arc::default());
        let outbound = NodeOutbound::new(Vec::new());
        let entity_writer = LedgerEntityWriter::new(ledger, Arc::default(), bundled::declarations());
        let (node, sessions) = (NodeIdentity::default(), Tools::none().tasks.sessions());
        let tools = of_node(node, folder.path().into(), outbound, entity_writer, supervisor.clone(), sessions);
        TestTools { tools, supervisor, _folder: folder }
    }

    fn doc(value: serde_json::Value) -> Doc {
        value.as_object().unwrap().clone()
    }

    #[tokio::test]
    async fn written_entities_are_validated() {
        let test_tools = test_tools(true).await;
        let entity_writer = &test_tools.tools.entity_writer;
        let bob = entity_writer.insert(Kind::CONSUMERS, doc(json!({"username": "bob"}))).await.unwrap();
        assert_eq!((&bob["username"], &bob["custom_id"]), (&json!("bob"), &json!(null)));
        let taken = entity_writer.insert(Kind::CONSUMERS, doc(json!({"username": "bob"}))).await;
        assert!(matches!(taken, Err(EntityWriteError::Rejected(Rejection::UniqueTaken { .. }))), "{taken:?}");
        let wrong = entity_writer.insert(Kind::CONSUMERS, doc(json!({"username": 7}))).await.unwrap_err();
        assert_eq!(wrong.to_string(), "the entity was refused: schema violation (username: expected a string)");
        let id: Uuid = bob["id"].as_str().unwrap().parse().unwrap();
        let renamed = entity_writer.replace(Kind::CONSUMERS, id, doc(json!({"username": "bill"}))).await.unwrap();
        assert_eq!((&renamed["username"], &renamed["id"]), (&json!("bill"), &bob["id"]));
        assert_eq!(entity_writer.delete(Kind::CONSUMERS, id).await, Ok(true));
        assert_eq!(entity_writer.delete(Kind::CONSUMERS, id).await, Ok(false));
    }

    #[tokio::test]
    async fn writes_fail_with_database_off() {
        let test_tools = test_tools(false).await;
        let refused = test_tools.tools.entity_writer.insert(Kind::CONSUMERS, doc(json!({"username": "bob"}))).await;
        assert!(matches!(refused, Err(EntityWriteError::Unavailable(_))), "{refused:?}");
    }

    #[tokio::test]
    async fn write_completes_after_its_future_is_dropped() {
        let test_tools = test_tools(true).await;
        let id = Uuid::from_u128(5);
        drop(test_tools.tools.entity_writer.replace(Kind::CONSUMERS, id, doc(json!({"username": "bob"}))));
        while test_tools.tools.entity_writer.delete(Kind::CONSUMERS, id).await != Ok(true) {}
    }

    #[tokio::test]
    async fn tasks_run_until_the_node_stops_and_survive_panics_of_others() {
        let test_tools = test_tools(true).await;
        let tasks = &test_tools.tools.tasks;
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let waits_for_stop = move |stop: CancellationToken| -> BoxFuture<'static, ()> {
            Box::pin(async move {
                stop.cancelled().await;
                let _ = sender.send(());
            })
        };
        tasks.spawn("waits_for_stop", Box::new(waits_for_stop)).unwrap();
        tasks.spawn("broken", Box::new(|_| Box::pin(async { panic!("a test") }))).unwrap();
        test_tools.supervisor.stop();
        test_tools.supervisor.wait().await;
        receiver.await.unwrap();
        assert_eq!(tasks.spawn("late", Box::new(|_| Box::pin(async {}))), Err(TasksEnded));
    }
}
