//! Access rights of the files under a node's prefix.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::harness::fleet::SECRET;
use crate::harness::process::{Node, free_address};

/// Returns all files and directories in `folder`, and `folder` itself, with their access rights.
fn access_rights(folder: &Path) -> Vec<(PathBuf, u32)> {
    let (mut folders, mut found) = (vec![folder.to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        let paths = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
        for path in paths {
            // A node replaces some files while this function runs.
            let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
            if metadata.is_dir() {
                folders.push(path)
            } else {
                found.push((path, metadata.permissions().mode() & 0o777))
            }
        }
        let mode = fs::metadata(&folder).unwrap().permissions().mode() & 0o777;
        found.push((folder, mode));
    }
    found
}

#[test]
fn files_under_the_prefix_are_accessible_to_their_owner_only() {
    let mut node = Node::new([
        ("proxy_access_log", "logs/access.log"),
        ("cluster_secret", SECRET),
        ("cluster_listen", &free_address().to_string()),
    ]);
    // Files of an earlier version.
    for (path, mode) in [("logs", 0o755), ("logs/old.log", 0o644), ("strict.json", 0o666)] {
        let path = node.prefix().join(path);
        if mode == 0o755 {
            fs::create_dir(&path).unwrap()
        } else {
            fs::write(&path, "{}").unwrap()
        }
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    }
    fs::set_permissions(node.prefix(), Permissions::from_mode(0o755)).unwrap();
    node.start();
    node.wait_ready(std::time::Duration::from_secs(60));
    node.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
    let found = access_rights(node.prefix());
    for name in ["tidegate.redb", "node_id", "endpoint_key", "cluster_id", "incarnation", "access.log", "tidegate.pid"]
    {
        assert!(found.iter().any(|(path, _)| path.ends_with(name)), "no file {name}: {found:?}");
    }
    let shared: Vec<_> = found.iter().filter(|(_, mode)| mode & 0o077 != 0).collect();
    assert!(shared.is_empty(), "other users have access: {shared:?}");
}
