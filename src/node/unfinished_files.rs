//! Removes the files `NAME.new` that a crash has left in the prefix. Only the next replacement of `NAME` would remove
//! one otherwise. That may never come, so the file could keep a name after its erasure, or a revoked key.

use std::fs;
use std::path::Path;

use crate::node::handover::late_folder;
use crate::node::process::prefix_survey::PrefixSurvey;

/// The caller has just locked the prefix, so no node is writing these files. Errors are ignored, because the node
/// reports a prefix that it cannot write.
pub(crate) fn remove(prefix: &Path) {
    let Ok(root) = fs::metadata(prefix) else { return };
    // Skipped, because the old process of a zero-downtime restart may still write there. `late_folder` cleans up itself.
    let late_counts = prefix.join(late_folder::FOLDER);
    for path in PrefixSurvey::of(prefix, &root, &[]).files {
        if path.extension().is_some_and(|extension| extension == "new") && !path.starts_with(&late_counts) {
            let _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unfinished_files_of_the_node_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let unfinished = ["postgres.changes.new", "postgres.snapshot.previous.new", "usage/0123456789abcdef.new"];
        let others = ["postgres.changes", "counts.damaged", "notes.new", "late-counts/0123456789abcdef.new"];
        for name in unfinished.iter().chain(&others) {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }

        remove(folder.path());
        let exists = |name| folder.path().join(name).exists();
        assert_eq!(unfinished.map(exists), [false; 3]);
        assert_eq!(others.map(exists), [true; 4]);
    }
}
