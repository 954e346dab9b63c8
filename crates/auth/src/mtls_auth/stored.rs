//! Keeps revocation lists on the node's disk, so that a node that starts while their server is away knows them.
//!
//! A file has the bytes that the server sent, and is verified like a download. `ID.crl` is the list of a source,
//! `ID.partial.crl` a later download that cannot replace it, such as one that is dated ahead, and `ID.older.crl` a later
//! download with an earlier date.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::write_watch::{self, HANG_TIME};
use x509_parser::num_bigint::BigUint;

use crate::mtls_auth::lists::{LIST_BYTES_MAX, ListEdition, RevocationList};
use crate::mtls_auth::source::ListSource;

/// Name of the folder in the node's `prefix`.
const FOLDER: &str = "revocation-lists";
/// Maximum number of files, and their maximum total length in bytes. The oldest are deleted.
const FILES_MAX: usize = 1_024;
const TOTAL_BYTES_MAX: u64 = 256 << 20;

static WRITER: LazyLock<FileWriter> = LazyLock::new(FileWriter::default);

/// The folder with the lists of all instances.
pub(super) struct ListFiles(PathBuf);

impl ListFiles {
    pub(super) fn in_prefix(prefix: &Path) -> Self {
        Self(prefix.join(FOLDER))
    }

    /// Returns the stored list, and the certificates in the files that cannot serve as that list. Blocks.
    pub(super) fn load(&self, source: &Arc<ListSource>, now_s: i64) -> (Option<RevocationList>, HashSet<BigUint>) {
        let [whole, others @ ..] = self.paths(source);
        let mut serials = HashSet::new();
        for body in others.iter().filter_map(|path| content(path)) {
            serials.extend(source.read(&body, now_s).map_or_else(|it| it.serials, |it| it.serials));
        }

        match content(&whole).map(|body| source.read(&body, now_s)).transpose() {
            Ok(list) => (list, serials),
            Err(failure) => {
                tracing::warn!(reason = failure.reason, file = %whole.display(), "mtls-auth: cannot use the stored CRL");
                serials.extend(failure.serials);
                (None, serials)
            }
        }
    }

    /// Stores a download, and repeats a failed write. `edition` is `None` for a partial list.
    pub(super) async fn save(
        self: Arc<Self>,
        source: Arc<ListSource>,
        body: Bytes,
        edition: Option<ListEdition>,
        now_s: i64,
    ) {
        let [whole, ..] = self.paths(&source);
        let write = move || self.store(&source, &body, edition.as_ref(), now_s);
        let _ = WRITER.submit(whole, write).wait(HANG_TIME).await;
    }

    fn store(
        &self,
        source: &Arc<ListSource>,
        body: &[u8],
        edition: Option<&ListEdition>,
        now_s: i64,
    ) -> io::Result<()> {
        let [whole, partial, older] = self.paths(source);
        let other_list = || source.read(&content(&whole).filter(|stored| stored != body)?, now_s).ok();
        let path = match edition {
            None => &partial,
            Some(edition) if other_list().is_some_and(|stored| stored.edition > *edition) => &older,
            Some(_) => &whole,
        };

        if content(path).as_deref() != Some(body) {
            self.write(path, body)?;
        }
        for other in [&partial, &older] {
            if *path == whole {
                let _ = durable_file::remove(other);
            }
            // The failed write of an earlier download is not repeated.
            write_watch::dismiss(other);
        }
        Ok(())
    }

    fn paths(&self, source: &ListSource) -> [PathBuf; 3] {
        ["crl", "partial.crl", "older.crl"].map(|extension| self.0.join(format!("{}.{extension}", source.id)))
    }

    fn write(&self, path: &Path, body: &[u8]) -> io::Result<()> {
        durable_file::replace_in_folder(path, body)?;
        let described = |entry: fs::DirEntry| {
            let metadata = entry.metadata().ok()?;
            Some((entry.path() == path, metadata.modified().ok()?, metadata.len(), entry.path()))
        };
        let mut files: Vec<_> = fs::read_dir(&self.0)?.flatten().filter_map(described).collect();
        files.sort_unstable();
        let mut total_bytes = 0;
        for (newer_files, (.., bytes, path)) in files.iter().rev().enumerate() {
            total_bytes += bytes;
            if newer_files >= FILES_MAX || total_bytes > TOTAL_BYTES_MAX {
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }
}

fn content(path: &Path) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    match File::open(path).and_then(|file| file.take(LIST_BYTES_MAX as u64).read_to_end(&mut body)) {
        Ok(_) => return Some(body),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%error, file = %path.display(), "mtls-auth: cannot read the stored CRL"),
    }
    None
}
