//! Access rights of the files under a node's prefix.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::harness::fleet::SECRET;
use crate::harness::process::{Node, START_LIMIT, free_address};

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
    // The output of the process would be a file of somebody else.
    node.limits = Some(format!("rm {}", node.log_path().display()));
    let mut node = node.into_ready();
    node.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
    check_private(&node);

    node.stop(START_LIMIT);
    open_to_all(node.prefix());
    check_private(&node.into_ready());
}

#[test]
fn the_files_and_folders_of_others_stay_as_they_are() {
    const OF_OTHERS: [&str; 9] = [
        ".kong_env",
        "nginx.conf",
        "client_body_temp/1",
        "logs/access.log",
        "pids/nginx.pid",
        "ssl/kong-default.crt",
        "usage/README.md",
        "src/counts",
        "replaced-routes.yml",
    ];
    let mut node = Node::started([("proxy_access_log", "logs/access.log")]);
    node.stop(START_LIMIT);
    let files = OF_OTHERS.map(|name| node.prefix().join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "theirs").unwrap();
    }
    open_to_all(node.prefix());

    let mut node = node.into_ready();
    node.stop(START_LIMIT);
    for (path, mode) in access_rights(node.prefix()) {
        let is_theirs = path == node.log_path() || files.iter().any(|file| file.starts_with(&path));
        assert!(if is_theirs { mode == 0o755 } else { mode & 0o077 == 0 }, "{}: {mode:o}", path.display());
    }
    assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["theirs"; 9]);
}

/// Gives all files the rights that a copy from a backup may have.
fn open_to_all(folder: &Path) {
    for (path, _) in access_rights(folder) {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
}

fn check_private(node: &Node) {
    let found = access_rights(node.prefix());
    for name in ["tidegate.redb", "node_id", "endpoint_key", "cluster_id", "incarnation", "access.log", "tidegate.pid"]
    {
        assert!(found.iter().any(|(path, _)| path.ends_with(name)), "no file {name}: {found:?}");
    }
    let shared: Vec<_> = found.iter().filter(|(_, mode)| mode & 0o077 != 0).collect();
    assert!(shared.is_empty(), "other users have access: {shared:?}");
}
