//! Access rights of the files under `prefix`. They contain credentials of consumers, keys and logs, so only the user
//! that the node runs as may read them.
//!
//! New files are private from their creation. Existing ones are restricted at each start, because a copy from a backup
//! may have wider permissions.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::fs::Mode;

use crate::node::process::prefix_survey::PrefixSurvey;

/// Mode bits of the group and of other users.
const OTHERS: u32 = 0o077;
const WRITABLE_BY_ALL: u32 = 0o002;

/// Lets only the user of this process access the files and directories that it creates from now on.
pub fn restrict_new_files() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Removes the access rights of other users from the node's files in `prefix`. If there are no other files, also from its
/// folders and `logs`. Symbolic links are not followed. The error is a message for the log.
pub fn restrict_existing_files(prefix: &Path, logs: &[&Path]) -> Result<(), String> {
    let failed = |path: &Path, error: io::Error| {
        format!("cannot restrict the permissions of {}: {error}: other users may be able to read it", path.display())
    };
    let root = fs::metadata(prefix).map_err(|error| failed(prefix, error))?;
    let mut survey = PrefixSurvey::of(prefix, &root, logs);
    if !survey.is_shared {
        survey.files.append(&mut survey.folders_and_logs);
    }

    let mut result = Ok(());
    for path in &survey.files {
        if let Err(error) = restrict(path) {
            result = Err(failed(path, error));
        }
    }

    if survey.is_shared && root.mode() & WRITABLE_BY_ALL != 0 {
        return Err(format!(
            "all users can write to the prefix {}: set prefix to a directory of its own",
            prefix.display()
        ));
    }
    result
}

fn restrict(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.mode() & 0o7777;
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
        set_mode(prefix, 0o755);
        set_mode(&inner, 0o775);
        restrict_existing_files(prefix, &[&log]).unwrap();
        assert_eq!([prefix, &inner, &store, &log].map(mode), [0o700, 0o700, 0o600, 0o600]);

        std::os::unix::fs::symlink(outside.path().join("target"), prefix.join("counts")).unwrap();
        restrict_existing_files(prefix, &[]).unwrap();
        assert_eq!(mode(&outside.path().join("target")), 0o644, "links must not be followed");
    }

    #[test]
    fn a_directory_that_all_users_share_is_left_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        set_mode(folder.path(), 0o1777);
        let problem = restrict_existing_files(folder.path(), &[]).unwrap_err();
        assert!(problem.contains("set prefix to a directory of its own"), "{problem}");
        assert_eq!(mode(folder.path()), 0o1777);
    }
}
