//! The gateway process of one demo region: a node that stops when its stdin is closed.
//!
//! The kernel closes stdin when the demo process ends, even if it was killed and could send no signal. The node then
//! drains and deletes its files. The last region also deletes the demo's folder, with the files of regions that were
//! killed.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio_util::sync::CancellationToken;

use crate::cli::demo::FOLDER_PREFIX;
use crate::node::process::pid_file;
use crate::node::start;
use crate::settings::Settings;

/// Runs the node whose files are in `folder`, until a signal arrives or stdin is closed.
pub fn run(settings: Settings, folder: &Path) -> Result<(), String> {
    let leave = CancellationToken::new();
    let stdin_closed = Arc::new(AtomicBool::new(false));
    let cancel = leave.clone();
    let closed = stdin_closed.clone();
    let watch = move || {
        wait_until_stdin_closed();
        closed.store(true, Ordering::SeqCst);
        cancel.cancel();
    };
    thread::Builder::new()
        .name("stdin".to_owned())
        .spawn(watch)
        .map_err(|error| format!("cannot watch stdin: {error}"))?;
    let ended = start::run(settings, leave);
    if let Some(demo) = demo_of(folder).filter(|_| stdin_closed.load(Ordering::SeqCst)) {
        let _ = fs::remove_dir_all(folder);
        if !any_running(demo) {
            let _ = fs::remove_dir_all(demo);
        }
    }
    ended
}

/// Ignores all input until stdin is closed. An error counts as closed.
pub(super) fn wait_until_stdin_closed() {
    while matches!(std::io::stdin().read(&mut [0; 64]), Ok(1..)) {}
}

/// Returns the demo's folder that contains the region's `folder`. `None` if the name does not match, so that a wrong
/// argument never deletes other folders.
fn demo_of(folder: &Path) -> Option<&Path> {
    folder
        .parent()
        .filter(|demo| demo.file_name().is_some_and(|name| name.to_string_lossy().starts_with(FOLDER_PREFIX)))
}

fn any_running(demo: &Path) -> bool {
    let regions = fs::read_dir(demo).into_iter().flatten().flatten();
    regions.into_iter().any(|region| pid_file::running(&region.path()).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_folders_of_a_demo_are_removed() {
        let check = |folder: &str, expected: Option<&str>| {
            assert_eq!(demo_of(Path::new(folder)), expected.map(Path::new), "{folder}");
        };
        check("/tmp/tidegate-demo-0123/fra", Some("/tmp/tidegate-demo-0123"));
        check("/tmp/tidegate-demo-0123", None);
        check("tidegate-data", None);
        check("/", None);
        check("", None);
    }
}
