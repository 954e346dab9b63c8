//! Reloads the cluster's certificate files when they change. Open connections keep the old certificates.
//!
//! File system notifications are not used, because they miss some ways of replacing a file, and reading three small
//! files costs little.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::transport::auth::identity::Identity;
use crate::transport::endpoint::QuicConfigs;
use crate::transport::state::MeshState;

/// Interval at which the files are read and compared.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Reloads the files after each change, until the transport stops. Invalid files are logged once, and the old
/// certificates stay in use.
pub async fn reload_changed(mesh: &MeshState, identity: &Identity) {
    let Identity::Files { cert, key, authority } = identity else { return };
    let paths = [cert.as_path(), key.as_path(), authority.as_path()];
    let mut loaded = read_files(paths).await;
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = mesh.stop.cancelled() => return,
        }
        let current = read_files(paths).await;
        if current == loaded {
            continue;
        }
        loaded = current;
        match load(mesh, identity) {
            Ok(configs) => {
                mesh.endpoint.set_server_config(Some(configs.server.clone()));
                mesh.configs.store(Arc::new(configs));
                tracing::info!("cluster certificates reloaded");
            }
            Err(error) => tracing::error!(%error, "cannot reload cluster certificates: keeping the old ones"),
        }
    }
}

fn load(mesh: &MeshState, identity: &Identity) -> io::Result<QuicConfigs> {
    QuicConfigs::load(identity, &mesh.hello.node_id, mesh.segmentation_offload)
}

/// Returns the contents of the files; `None` for each that cannot be read.
async fn read_files(paths: [&Path; 3]) -> [Option<Vec<u8>>; 3] {
    let [cert, key, authority] = paths.map(tokio::fs::read);
    [cert.await.ok(), key.await.ok(), authority.await.ok()]
}
