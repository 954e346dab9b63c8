//! Keeps the provider's documents on the node's disk, so that a node that starts while the provider is away has keys.

use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tidegate_base::durable_file;

use crate::openid_connect::provider::sources::ProviderDocuments;

/// Name of the folder in the node's `prefix`.
pub(crate) const FOLDER: &str = "openid-connect";
const FORMAT: u32 = 1;
/// Maximum number of files. Each change of a provider's addresses leaves one behind; the oldest are deleted.
const FILES_MAX: usize = 1_024;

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

/// Replaces the file in one step.
pub(crate) fn save(file: &Path, documents: ProviderDocuments) -> io::Result<()> {
    let folder = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::create_dir_all(folder)?;
    durable_file::replace(file, &serde_json::to_vec(&StoredDocuments { format: FORMAT, documents })?)?;
    let dated = |entry: fs::DirEntry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()));
    let mut files: Vec<_> = fs::read_dir(folder)?.flatten().filter_map(dated).collect();
    files.sort_unstable();
    files.iter().rev().skip(FILES_MAX).try_for_each(|(_, path)| fs::remove_file(path))
}
