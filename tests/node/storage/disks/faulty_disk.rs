//! Makes selected files of a node fail through `faults.c`, and checks what must hold for each file.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tidegate_base::node_files::{NODE_FILES, NodeFile};

use crate::harness::process::{Node, START_LIMIT};

/// Pause between two looks at a node, because many nodes wait for seconds.
const LOOK_PAUSE: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Full,
    ReadOnly,
    Hanging,
}

pub struct FaultyDisk<'a> {
    pub fault: Fault,
    files: Vec<&'static NodeFile>,
    library: &'a Path,
    /// The folder that the library reads, and into which it copies the files.
    control: TempDir,
    /// The selected files that existed before the fault.
    earlier: Vec<String>,
}

impl Fault {
    fn cause(self) -> &'static str {
        match self {
            Self::Full => "No space left on device",
            Self::ReadOnly => "Read-only file system",
            Self::Hanging => "no progress for",
        }
    }
}

impl<'a> FaultyDisk<'a> {
    pub fn new(fault: Fault, names: &[&str], library: &'a Path) -> Self {
        let files = NODE_FILES.iter().filter(|file| names.contains(&file.name)).collect();
        Self { fault, files, library, control: tempfile::tempdir().unwrap(), earlier: Vec::new() }
    }

    /// Returns a node that will start on this disk.
    pub fn attach(&self, mut node: Node) -> Node {
        node.limits = Some(format!("export LD_PRELOAD={:?} DISK_FAULTS={:?}", self.library, self.control.path()));
        node.change_setting("nginx_worker_processes", "1");
        node
    }

    /// Waits until the node has written each selected file.
    pub fn wait_for_files(&self, node: &mut Node) {
        for file in &self.files {
            wait_for_file(node, file.name);
        }
    }

    /// Begins the fault.
    pub fn fail(&mut self, node: &Node) {
        self.earlier = stored_files(node.prefix());
        self.earlier.retain(|name| self.files.iter().any(|file| has_pattern(name, file.name)));

        let patterns: String = self.files.iter().map(|file| format!("\n*/{}", file.name)).collect();
        fs::write(self.control.path().join("fault"), format!("{:?}{patterns}", self.fault)).unwrap();
    }

    /// Waits until problems name all selected files. The node must still serve, and the files keep their content.
    pub fn expect_problems(&self, node: &mut Node) {
        for file in &self.files {
            let names_file = |problem: &Value| {
                let sentence = problem["message"].as_str().unwrap();
                problem["code"] == file.problem.code
                    && sentence.contains(self.fault.cause())
                    && sentence.split('\'').any(|name| has_pattern(name, file.name))
            };
            wait(node, &format!("no problem names {}", file.name), |node| problems(node).iter().any(names_file));
        }

        assert_eq!(node.get(node.status, "/status/ready").unwrap().status, 200);
        assert_eq!(node.get(node.status, "/metrics").unwrap().status, 200);
        assert_eq!(node.status_of("/without-route"), 404);
        self.assert_content_is_kept(node);
    }

    /// Waits until the log names the selected file.
    pub fn expect_log(&self, node: &mut Node) {
        let name = self.files[0].name.trim_end_matches('*');
        let names_file = |line: &str| line.contains(name) && line.contains(self.fault.cause());
        wait(node, &format!("the log does not name {name}"), |node| node.log().lines().any(names_file));
    }

    pub fn expect_failed_start(&self, node: &mut Node) {
        self.expect_log(node);
        if self.fault != Fault::Hanging {
            assert_eq!(node.wait_for_exit(START_LIMIT), Some(1));
        }
        self.assert_content_is_kept(node);
    }

    /// Ends the fault.
    pub fn repair(&self) {
        fs::remove_file(self.control.path().join("fault")).unwrap();
    }

    /// Waits until the problems have ended. The node must have written only declared files.
    pub fn expect_recovery(&self, node: &mut Node) {
        let is_of_file = |problem: &Value| NODE_FILES.iter().any(|file| problem["code"] == file.problem.code);
        wait(node, "the problems do not end", |node| !problems(node).iter().any(is_of_file));

        for name in stored_files(node.prefix()) {
            let is_log = node.prefix().join(&name) == node.log_path();
            assert!(is_log || NodeFile::named(&name).is_some(), "declare {name} in NODE_FILES");
        }
    }

    /// Expects the problems, and that the node writes the files by itself after a repair.
    pub fn expect_problems_until_repair(&self, node: &mut Node) {
        self.expect_problems(node);
        self.repair();
        self.expect_recovery(node);
        self.wait_for_files(node);
    }

    fn assert_content_is_kept(&self, node: &Node) {
        // The records of an ended process have no value. Leases on a full disk are removed, so that requests pass.
        let may_be_lost = |name: &str| name.starts_with("pids/") || name == "leases" && self.fault == Fault::Full;
        for name in self.earlier.iter().filter(|name| !may_be_lost(name)) {
            let path = node.prefix().join(name);
            let earlier = fs::read(self.control.path().join(path.file_name().unwrap())).unwrap_or_default();
            assert!(fs::read(path).is_ok_and(|content| content.starts_with(&earlier)), "{name} has lost content");
        }
    }
}

pub fn problems(node: &Node) -> Vec<Value> {
    node.get(node.status, "/cluster").unwrap().json().unwrap()["problems"].as_array().unwrap().clone()
}

pub fn wait_for_file(node: &mut Node, pattern: &str) {
    let exists = |node: &Node| stored_files(node.prefix()).iter().any(|name| has_pattern(name, pattern));
    wait(node, &format!("{pattern} is not written"), exists);
}

pub fn wait(node: &mut Node, complaint: &str, condition: impl Fn(&Node) -> bool) {
    node.wait_for(complaint, START_LIMIT, |node| {
        let is_met = condition(node);
        if !is_met {
            sleep(LOOK_PAUSE);
        }
        is_met
    });
}

fn has_pattern(name: &str, pattern: &str) -> bool {
    NodeFile::named(name).is_some_and(|file| file.name == pattern)
}

/// Returns the paths of all files below a folder, without temporary and previous copies.
fn stored_files(folder: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            names.extend(stored_files(&entry.path()).iter().map(|inner| format!("{name}/{inner}")));
        } else if !name.ends_with(".new") && !name.ends_with(".previous") {
            names.push(name);
        }
    }
    names
}
