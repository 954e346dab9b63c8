//! Lets a node without a database load its declarative file while it runs, in turn with `POST /config`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tidegate_base::pace;
use tidegate_proto::Revision;

use crate::endpoints::config::ConfigLoader;
use crate::handles::AdminHandles;

/// Maximum time to wait for the snapshot of a configuration.
const BUILD_MAX: Duration = Duration::from_secs(120);

/// Replaces the configuration by that of a file.
#[derive(Clone)]
pub struct ConfigFileLoader {
    loader: Arc<ConfigLoader>,
    handles: AdminHandles,
    /// The revision of the start, or of the last `load`.
    revision: Arc<Mutex<Revision>>,
}

impl ConfigFileLoader {
    pub(crate) fn new(loader: Arc<ConfigLoader>, handles: AdminHandles) -> Self {
        let revision = handles.ledger.read(|catalog| catalog.revision());
        Self { loader, handles, revision: Arc::new(Mutex::new(revision)) }
    }

    /// Whether a client has replaced the configuration since the start or the last `load`.
    pub fn is_replaced(&self) -> bool {
        self.handles.ledger.read(|catalog| catalog.revision()) != *self.revision.locked()
    }

    /// Checks and stores a configuration. The error is a report for the terminal; nothing has changed then.
    pub async fn load(&self, file: Vec<u8>) -> Result<(), String> {
        let this = self.clone();
        let load = async move { this.loader.load_file(&this.handles, &file).await };
        let revision = pace::run_async_in_background(load).await.map_err(|panic| panic.to_string())??;
        *self.revision.locked() = revision;
        Ok(())
    }

    /// Waits until requests use the loaded configuration, or a later one.
    pub async fn wait_until_live(&self) -> Result<(), String> {
        let revision = *self.revision.locked();
        let mut publications = self.handles.live.publications();
        let published = publications.wait_for(|(published, _)| *published >= revision);
        tokio::time::timeout(BUILD_MAX, published).await.map(drop).map_err(|_| {
            format!("the configuration is loaded, but not in use after {} s: see the error log", BUILD_MAX.as_secs())
        })
    }
}
