//! Starts the custom plugins on a worker, and passes changes of their instances to them.

use std::sync::Arc;

use tidegate_lua::custom::{self, registry};
use tidegate_snapshot::live::LiveSnapshot;

/// Runs `init_worker` and `configure`. Call it on the worker's runtime, before the worker accepts connections.
pub(super) fn start(live: &Arc<LiveSnapshot>) {
    if registry::all().is_empty() {
        return;
    }
    let mut publications = live.publications();
    let live = Arc::clone(live);
    custom::start_worker(move || live.load()?.custom_instances.clone());
    tokio::task::spawn_local(async move {
        while publications.changed().await.is_ok() {
            custom::reconfigure_worker();
        }
    });
}
