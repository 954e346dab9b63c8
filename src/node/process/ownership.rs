//! Explains failures that come from the owner of `prefix` or of a file in it.
//!
//! A node's files are private, so whatever root creates in the prefix of another user locks that user out. The errors of
//! the operating system name neither user.

use std::collections::VecDeque;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::Access;
use rustix::io::Errno;
use rustix::process::geteuid;

/// Maximum number of files that are examined. A node keeps fewer than 50.
const FILES_MAX: usize = 1_000;
const ROOT: u32 = 0;

/// Adds the cause and the way out to an error, if a file in `prefix` belongs to another user and denies access.
pub(crate) fn explain(prefix: &Path, error: String) -> String {
    let is_named = |path: &&PathBuf| error.contains(&*path.to_string_lossy());
    let is_about_prefix = error.contains(&*prefix.to_string_lossy());
    let unwritable = if is_about_prefix { foreign_files(prefix, Access::WRITE_OK) } else { Vec::new() };
    let unreadable = foreign_files(prefix, Access::READ_OK);
    let cause = unwritable.iter().rfind(is_named).or(unreadable.first()).or(unwritable.first());
    match cause.and_then(|path| sentence(prefix, path)) {
        Some(sentence) => format!("{error}; {sentence}"),
        None => error,
    }
}

/// Returns why this process cannot write to the directory `prefix`, if its owner is the cause.
pub(crate) fn unwritable(prefix: &Path) -> Option<String> {
    sentence(prefix, prefix).filter(|_| is_denied(prefix, Access::WRITE_OK))
}

/// Returns why this process cannot read `file` in `prefix`, if an owner is the cause.
pub(crate) fn unreadable(prefix: &Path, file: &Path) -> Option<String> {
    let existing = file.ancestors().find(|path| path.exists())?;
    sentence(prefix, existing).filter(|_| rustix::fs::access(file, Access::READ_OK) == Err(Errno::ACCESS))
}

/// Returns a warning for a process that is about to use the files in `prefix`.
pub(crate) fn warning(prefix: &Path) -> Option<String> {
    if !geteuid().is_root() {
        let path = foreign_files(prefix, Access::READ_OK).into_iter().next()?;
        return Some(format!("cannot read all files of the prefix: {}", sentence(prefix, &path)?));
    }
    let owner = fs::metadata(prefix).ok().map(|found| found.uid()).filter(|owner| *owner != ROOT)?;
    Some(format!(
        "tidegate runs as root, but the prefix {0} belongs to {1}, who cannot open the files that root creates there: \
         run tidegate as that user, or run 'chown -R {owner} {0}' afterwards",
        prefix.display(),
        user(owner)
    ))
}

/// Returns the files and directories of other users to which this process lacks `access`, the outer ones first. If the
/// prefix cannot be reached or does not exist, the nearest directory above it takes its place.
fn foreign_files(prefix: &Path, access: Access) -> Vec<PathBuf> {
    if !prefix.exists() {
        let above = std::path::absolute(prefix).ok();
        let above = above.and_then(|path| path.ancestors().find(|path| path.exists()).map(Path::to_owned));
        return Vec::from_iter(above.filter(|path| access == Access::WRITE_OK && is_denied(path, access)));
    }
    let mut waiting = VecDeque::from([prefix.to_owned()]);
    let mut found = Vec::new();
    for _ in 0..FILES_MAX {
        let Some(path) = waiting.pop_front() else { break };
        if path == prefix || !path.is_symlink() {
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            // The file system of a volume creates this directory for root.
            let entries = entries.filter(|entry| entry.file_name() != "lost+found");
            waiting.extend(entries.map(|entry| entry.path()).take(FILES_MAX.saturating_sub(waiting.len())));
        }
        if is_denied(&path, access) {
            found.push(path);
        }
    }
    found
}

fn is_denied(path: &Path, access: Access) -> bool {
    other_owner(path).is_some() && rustix::fs::access(path, access) == Err(Errno::ACCESS)
}

fn other_owner(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|found| found.uid()).filter(|owner| *owner != geteuid().as_raw())
}

/// Returns the sentence with the owner of `path`, the user of this process and the way out; `None` if they are the same.
fn sentence(prefix: &Path, path: &Path) -> Option<String> {
    let owner = other_owner(path)?;
    let me = geteuid().as_raw();
    let command = if path.starts_with(prefix) { "chown -R" } else { "install -d -o" };
    Some(format!(
        "{} belongs to {}, but tidegate runs as {}: run '{command} {me} {}' as root, or run tidegate as the owner",
        path.display(),
        user(owner),
        user(me),
        prefix.display()
    ))
}

/// Returns `user ID`, with the name if `/etc/passwd` has one.
fn user(id: u32) -> String {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let id = id.to_string();
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&id));
    line.and_then(|line| line.split(':').next()).map_or(format!("user {id}"), |name| format!("user {id} ({name})"))
}
