//! Keeps revocation lists on the node's disk, so that a node that starts while their server is away knows them.
//!
//! A file has the bytes that the server sent, and is verified like a download. `ID.crl` is the list of a source, and
//! `ID.partial.crl` a later one that cannot replace it, such as a delta. All functions block.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tidegate_core::durable_file;
use x509_parser::num_bigint::BigUint;

use crate::auth::mtls_auth::lists::{LIST_BYTES_MAX, ListSource, RevocationList};

/// Name of the folder in the node's `prefix`.
const FOLDER: &str = "revocation-lists";
/// Maximum number of files, and their maximum total length in bytes. The oldest are deleted.
const FILES_MAX: usize = 1_024;
const TOTAL_BYTES_MAX: u64 = 256 << 20;
/// A stored list that is dated further ahead than this is ignored, because no correct one could replace it.
const AHEAD_MAX_S: i64 = 86_400;

/// The folder with the lists of all instances.
pub(super) struct ListFiles(PathBuf);

impl ListFiles {
    pub(super) fn in_prefix(prefix: &Path) -> Self {
        Self(prefix.join(FOLDER))
    }

    /// Returns the stored list, and the certificates in the partial one.
    pub(super) fn load(&self, source: &ListSource, now_s: i64) -> (Option<RevocationList>, HashSet<BigUint>) {
        let [whole, partial] = self.paths(source);
        let list = content(&whole).and_then(|body| verified(source, &whole, &body, now_s));
        let serials = content(&partial).map(|body| source.read(&body).map_or_else(|it| it.serials, |it| it.serials));
        (list, serials.unwrap_or_default())
    }

    /// Stores a download unless the stored list is newer. `issued_s` is `None` for a partial list.
    pub(super) fn save(&self, source: &ListSource, body: &[u8], issued_s: Option<i64>, now_s: i64) {
        let [whole, partial] = self.paths(source);
        let path = if issued_s.is_some() { &whole } else { &partial };
        let stored = content(path);
        let is_unchanged = stored.as_deref() == Some(body);
        let stored_s = || Some(verified(source, path, stored.as_deref()?, now_s)?.issued_s);
        if !is_unchanged && issued_s.is_some() && stored_s() > issued_s {
            return;
        }
        if !is_unchanged && let Err(error) = self.write(path, body) {
            tracing::warn!(%error, file = %path.display(), "mtls-auth: cannot save the CRL for the next start");
        } else if issued_s.is_some() {
            let _ = fs::remove_file(&partial);
        }
    }

    fn paths(&self, source: &ListSource) -> [PathBuf; 2] {
        ["crl", "partial.crl"].map(|extension| self.0.join(format!("{}.{extension}", source.id)))
    }

    fn write(&self, path: &Path, body: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        durable_file::replace(path, body)?;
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

fn verified(source: &ListSource, path: &Path, body: &[u8], now_s: i64) -> Option<RevocationList> {
    let reason = match source.read(body) {
        Ok(list) if list.issued_s <= now_s + AHEAD_MAX_S => return Some(list),
        Ok(_) => "its date is in the future".to_owned(),
        Err(failure) => failure.reason,
    };
    tracing::warn!(reason, file = %path.display(), "mtls-auth: the stored CRL is ignored");
    None
}
