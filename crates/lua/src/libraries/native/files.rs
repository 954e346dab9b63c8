//! What `lfs` needs and Lua's `io` lacks: the attributes of files, and folders.

use std::collections::BTreeMap;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;
use std::{env, fs};

use mlua::Either;

/// Returns the attributes of a file by their names in LuaFileSystem.
pub(super) fn attributes(
    (path, follows_links): (PathBuf, bool),
) -> Result<BTreeMap<&'static str, Either<f64, String>>, String> {
    let found = if follows_links { fs::metadata(&path) } else { fs::symlink_metadata(&path) };
    let found = found.map_err(|error| format!("cannot obtain information from file '{}': {error}", path.display()))?;
    let kind = found.file_type();
    let modes = [
        (kind.is_file(), "file"),
        (kind.is_dir(), "directory"),
        (kind.is_symlink(), "link"),
        (kind.is_socket(), "socket"),
        (kind.is_fifo(), "named pipe"),
        (kind.is_char_device(), "char device"),
        (kind.is_block_device(), "block device"),
    ];
    let mode = modes.into_iter().find_map(|(is_it, name)| is_it.then_some(name)).unwrap_or("other");
    let permission = |(at, letter): (usize, char)| if found.mode() & (0o400_u32 >> at) == 0 { '-' } else { letter };
    let texts = [("mode", mode.to_owned()), ("permissions", "rwxrwxrwx".char_indices().map(permission).collect())];
    let numbers = [
        ("size", found.size() as f64),
        ("access", found.atime() as f64),
        ("modification", found.mtime() as f64),
        ("change", found.ctime() as f64),
        ("dev", found.dev() as f64),
        ("ino", found.ino() as f64),
        ("nlink", found.nlink() as f64),
        ("uid", found.uid().into()),
        ("gid", found.gid().into()),
    ];
    let numbers = numbers.into_iter().map(|(name, number)| (name, Either::Left(number)));
    Ok(numbers.chain(texts.map(|(name, text)| (name, Either::Right(text)))).collect())
}

/// Returns the names in a folder, with `.` and `..`.
pub(super) fn entries(path: PathBuf) -> Result<Vec<PathBuf>, String> {
    let found = fs::read_dir(&path).map_err(|error| format!("cannot open {}: {error}", path.display()))?;
    Ok([".".into(), "..".into()].into_iter().chain(found.flatten().map(|entry| entry.file_name().into())).collect())
}

pub(super) fn current((): ()) -> Result<PathBuf, String> {
    env::current_dir().map_err(|error| error.to_string())
}

pub(super) fn create(path: PathBuf) -> Result<bool, String> {
    fs::create_dir(path).map(|()| true).map_err(|error| error.to_string())
}

pub(super) fn remove(path: PathBuf) -> Result<bool, String> {
    fs::remove_dir(path).map(|()| true).map_err(|error| error.to_string())
}
