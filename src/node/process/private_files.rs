//! Access rights of the files under `prefix`. They contain credentials of consumers, keys and logs, so only the user
//! that the node runs as may read them.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::Mode;

/// Maximum number of files whose access rights are checked at a start. A node keeps fewer than 50; more of them mean
/// that `prefix` is used by other programs, too.
const FILES_MAX: usize = 10_000;
/// Mode bits of the group and of other users.
const OTHERS: u32 = 0o077;
/// Bit of directories such as `/tmp`, where all users create files.
const STICKY: u32 = 0o1000;

/// Lets only the user of this process access the files and directories that it creates from now on.
pub fn restrict_new_files() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Removes the access rights of other users from `prefix` and from everything in it. Symbolic links are not followed.
/// If that fails, returns a message for the log.
pub fn restrict_existing_files(prefix: &Path) -> Result<(), String> {
    let failed = |path: &Path, error: io::Error| {
        format!("cannot restrict the access rights of {}: {error}: other users may be able to read it", path.display())
    };
    let root = fs::canonicalize(prefix).map_err(|error| failed(prefix, error))?;
    let mode = fs::metadata(&root).map_err(|error| failed(prefix, error))?.mode();
    if mode & STICKY != 0 || root.parent().is_none() {
        return Err(format!(
            "prefix {} is used by other programs, so its access rights stay as they are: set prefix to a directory of \
             its own",
            prefix.display()
        ));
    }
    let (mut waiting, mut files) = (vec![root], 0);
    while let Some(path) = waiting.pop() {
        files += 1;
        if files + waiting.len() > FILES_MAX {
            return Err(format!(
                "more than {FILES_MAX} files in {}: restrict their access rights yourself",
                prefix.display()
            ));
        }
        match restrict(&path, &mut waiting) {
            // Files that were removed meanwhile, and those of other users, such as `lost+found` in a volume.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {}
            restricted => restricted.map_err(|error| failed(&path, error))?,
        }
    }
    Ok(())
}

/// Removes the access rights of other users from one file or directory, and adds the contents of a directory to
/// `waiting`.
fn restrict(path: &Path, waiting: &mut Vec<PathBuf>) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    let mode = found.mode() & 0o7777;
    if found.is_symlink() {
        return Ok(());
    }
    if found.is_dir() {
        for entry in fs::read_dir(path)?.take(FILES_MAX) {
            waiting.push(entry?.path());
        }
    }
    if mode & OTHERS == 0 { Ok(()) } else { fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn existing_files_lose_the_rights_of_other_users() {
        let (folder, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let prefix = folder.path();
        let (inner, store, log) = (prefix.join("logs"), prefix.join("tidegate.redb"), prefix.join("logs/access.log"));
        fs::create_dir(&inner).unwrap();
        for file in [&store, &log, &outside.path().join("target")] {
            fs::write(file, "x").unwrap();
            set_mode(file, 0o644);
        }
        std::os::unix::fs::symlink(outside.path().join("target"), prefix.join("link")).unwrap();
        set_mode(prefix, 0o755);
        set_mode(&inner, 0o775);
        restrict_existing_files(prefix).unwrap();
        assert_eq!([prefix, &inner, &store, &log].map(mode), [0o700, 0o700, 0o600, 0o600]);
        assert_eq!(mode(&outside.path().join("target")), 0o644, "links must not be followed");
    }

    #[test]
    fn a_directory_that_all_users_share_is_left_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        set_mode(folder.path(), 0o1777);
        let problem = restrict_existing_files(folder.path()).unwrap_err();
        assert!(problem.contains("set prefix to a directory of its own"), "{problem}");
        assert_eq!(mode(folder.path()), 0o1777);
    }
}
