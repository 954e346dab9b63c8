//! Frees a node for another process, and drains its requests afterwards.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{OptionFuture, join};
use tidegate_base::clock::unix_ms;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::{file_writer, write_watch};
use tidegate_core::listen::held_sockets;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_lua::node::LuaNode;
use tidegate_proxy::Proxy;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::node::handover::late_sender::{LateSender, SEND_INTERVAL};
use crate::node::start::running::{ADMIN_DRAIN_MAX, CLEANUP_TIMEOUT, Node, disk_timeout};
use crate::node::tasks::failing_files;

/// Time for which the proxy still accepts connections, but keeps none alive. Meanwhile the last connections of the Admin
/// API send their requests.
const NOTICE: Duration = Duration::from_millis(250);
/// Time limit for giving the peers their last entries. The successor has them on the disk.
const PEERS_MAX: Duration = Duration::from_millis(500);
/// Time limit for saving everything.
const SAVE_MAX: Duration = Duration::from_secs(30);
const WRITE_CHECK_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct ReleasedNode {
    pub draining: DrainingProcess,
    /// After an error, this process may still write to the prefix.
    pub saved: io::Result<()>,
    /// When the proxy has stopped accepting connections.
    pub paused_at: Instant,
    /// As in `InheritedState`.
    pub left_ms: u64,
}

/// What remains of a released node: its running requests.
pub(super) struct DrainingProcess {
    proxy: Option<Proxy>,
    prefix: PathBuf,
    limit: Duration,
    live: Arc<LiveSnapshot>,
    ledger: Arc<Ledger>,
    lua: Arc<LuaNode>,
    cache: Arc<ResponseCache>,
    plugin_tasks: Supervisor,
    late: Option<LateSender>,
}

impl Node {
    /// Stops accepting connections, and saves everything in the prefix. No step waits for a peer once the proxy pauses.
    /// `answers_questions`: whether the next owner decides the limits of the requests that still run here.
    pub(super) async fn release(self, answers_questions: bool) -> ReleasedNode {
        let limit = self.settings.restart_drain_timeout;
        self.counts.prepare_retirement().await;
        let _ = timeout(PEERS_MAX, join(self.maps.hand_over(), self.rollouts.hand_over())).await;

        held_sockets::set_paused(true);
        if let Some(proxy) = &self.proxy {
            proxy.announce_successor();
            sleep(NOTICE).await;
        }
        self.admin.drain(ADMIN_DRAIN_MAX.min(limit)).await;
        let paused_at = Instant::now();
        if let Some(proxy) = &self.proxy {
            proxy.hand_over(limit).await;
        }

        if answers_questions {
            self.counters.leave_decisions_to_successor();
        }
        self.strict.leave_on_disk().await;
        let left_ms = unix_ms();
        let _ = timeout(CLEANUP_TIMEOUT, self.cluster.leave_for_successor()).await;
        self.calls.close();
        self.supervisor.stop();

        let mut late = None;
        let saving = async {
            self.supervisor.wait().await;
            let (counts, ()) = join(self.counts.retire(), self.ledger.store().release()).await;
            let counts = counts.ok_or_else(|| io::Error::other("the counts are not saved"))?;
            late.insert(LateSender::new(self.late.clone(), counts)?).send().await?;
            while write_watch::is_writing() || !file_writer::are_all_done() {
                sleep(WRITE_CHECK_INTERVAL).await;
            }
            Ok(())
        };
        let saved = timeout(SAVE_MAX, saving).await;
        let saved = saved.unwrap_or_else(|_| Err(io::Error::other("the node cannot save its files: check the disk")));
        let draining = DrainingProcess {
            proxy: self.proxy,
            prefix: self.settings.node.prefix,
            limit,
            live: self.live,
            ledger: self.ledger,
            lua: self.lua,
            cache: self.late.cache,
            plugin_tasks: self.plugin_tasks,
            late,
        };
        ReleasedNode { draining, saved, paused_at, left_ms }
    }
}

impl DrainingProcess {
    /// Completes the running requests, unless `abort` is cancelled, and sends their counts to the node.
    pub(super) async fn drain(mut self, abort: CancellationToken) {
        let file_watch = failing_files::log_without_node(&self.prefix);
        let must_end = self.late.as_ref().map(|late| late.must_end.clone()).unwrap_or_default();
        let requests = self.proxy.take().map(|proxy| proxy.drain_until(self.limit, must_end.cancelled()));
        let beside_requests = async {
            join(OptionFuture::from(self.late.as_ref().map(LateSender::exchange)), self.free_memory()).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            _ = abort.run_until_cancelled(OptionFuture::from(requests)) => {}
            () = beside_requests => {}
        }

        let sent = async {
            let Some(late) = &self.late else { return };
            abort.run_until_cancelled(late.await_last_answers()).await;
            while late.send().await.is_err() {
                sleep(SEND_INTERVAL).await;
            }
        };
        if timeout(SAVE_MAX, sent).await.is_err() {
            tracing::error!(
                "cannot write the counts and the usage of the last requests, so they are lost: check the disk"
            );
        }
        file_watch.stop();

        self.plugin_tasks.stop();
        let _ = timeout(disk_timeout(), self.plugin_tasks.wait()).await;
        self.live.clear();
    }

    /// Frees the cached responses at once, and the configuration when no running request needs it any more.
    async fn free_memory(&self) {
        let cache = self.cache.clone();
        let _ = spawn_blocking(move || cache.set_room(0)).await;

        while !self.live.are_customers_unused() {
            sleep(SEND_INTERVAL).await;
        }
        self.ledger.drop_entities().await;
        self.lua.reload_entities();
    }
}
