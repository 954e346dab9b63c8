//! Keeps the provider's documents on the node's disk, so that a node that starts while the provider is away has keys.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;

use crate::openid_connect::provider::sources::ProviderDocuments;

/// Name of the folder in the node's `prefix`.
pub(crate) const FOLDER: &str = "openid-connect";
const FORMAT: u32 = 1;
/// Maximum number of files. Each change of a provider's addresses leaves one behind; the oldest are deleted.
const FILES_MAX: usize = 1_024;
/// Maximum time for which new keys, and the requests that need them, wait for a disk that hangs.
const DISK_WAIT: Duration = Duration::from_secs(1);

static WRITER: LazyLock<FileWriter> = LazyLock::new(FileWriter::default);

#[derive(Serialize, Deserialize)]
struct StoredDocuments {
    format: u32,
    #[serde(flatten)]
    documents: ProviderDocuments,
}

/// Returns `None` if the file is missing, damaged or of another format.
pub(crate) fn load(file: &Path) -> Option<ProviderDocuments> {
    let stored = serde_json::from_slice::<StoredDocuments>(&fs::read(file).ok()?).ok();
    let documents = stored.filter(|stored| stored.format == FORMAT).map(|stored| stored.documents);
    if documents.is_none() {
        tracing::warn!("{} cannot be read and is ignored; the keys are fetched from the provider", file.display());
    }
    documents
}

/// Replaces the file in one step. A failed write is repeated.
pub(crate) async fn save(file: PathBuf, documents: ProviderDocuments) {
    let stored = StoredDocuments { format: FORMAT, documents };
    let _ = WRITER.submit(file.clone(), move || write(&file, &stored)).wait(DISK_WAIT).await;
}

fn write(file: &Path, stored: &StoredDocuments) -> io::Result<()> {
    durable_file::replace_in_folder(file, &serde_json::to_vec(stored)?)?;

    let folder = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let dated = |entry: fs::DirEntry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()));
    let mut files: Vec<_> = fs::read_dir(folder)?.flatten().filter_map(dated).collect();
    files.sort_unstable();
    files.iter().rev().skip(FILES_MAX).try_for_each(|(_, path)| fs::remove_file(path))
}
