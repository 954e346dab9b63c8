//! Reports the files of a node that cannot be written, each under the problem that its declaration names.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::node_files::{DiskProblem, NodeFile};
use crate::problems::ProblemBoard;
use crate::write_watch::{self, HANG_TIME, WriteFault};

/// Minimum time between two updates of the board.
const INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the problems of the files in `prefix` current. Never returns, and never accesses the disk.
///
/// `if_denied` is the way out if access is denied, where the caller knows a better one than the usual.
pub async fn report(prefix: &Path, board: &ProblemBoard, if_denied: Option<&str>) {
    let mut changes = write_watch::changes();
    loop {
        changes.mark_unchanged();
        let faults = write_watch::faults(prefix, Instant::now());
        for problem in DiskProblem::ALL {
            board.update(problem.code, sentence(problem, &faults, if_denied));
        }

        if !write_watch::is_writing() {
            let _ = changes.changed().await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the sentence of `problem`, if one of its files has a fault. Names one file for each declaration.
fn sentence(problem: DiskProblem, faults: &BTreeMap<PathBuf, WriteFault>, if_denied: Option<&str>) -> Option<String> {
    let mut named = Vec::new();
    let mut by_fault = BTreeMap::<WriteFault, Vec<String>>::new();
    for (path, fault) in faults {
        let name = path.to_string_lossy();
        let file = NodeFile::named(&name).or_else(|| NodeFile::in_folder(&name));
        let pattern = file.map(|file| file.name);
        if file.map_or(DiskProblem::PREFIX, |file| file.problem) == problem && !named.contains(&pattern) {
            named.push(pattern);
            by_fault.entry(*fault).or_default().push(format!("'{name}'"));
        }
    }

    let way_out = way_out(*by_fault.keys().next()?, if_denied);
    let files =
        Vec::from_iter(by_fault.iter().map(|(fault, names)| format!("{} ({})", names.join(", "), cause(*fault))));
    Some(format!("this node cannot write {} in its prefix, so {}: {way_out}", files.join(" and "), problem.risk))
}

/// Not the text of the error, which may contain paths: clients without a token can read problems.
fn cause(fault: WriteFault) -> String {
    match fault {
        WriteFault::Hanging => format!("no progress for {} s", HANG_TIME.as_secs()),
        WriteFault::Failed { os_code: Some(code), .. } => io::Error::from_raw_os_error(code).to_string(),
        WriteFault::Failed { kind, os_code: None } => kind.to_string(),
    }
}

fn way_out(fault: WriteFault, if_denied: Option<&str>) -> &str {
    let WriteFault::Failed { kind, .. } = fault else { return "check the volume, which hangs or is overloaded" };
    match kind {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free some space",
        io::ErrorKind::ReadOnlyFilesystem => "make the volume writable",
        io::ErrorKind::PermissionDenied => if_denied.unwrap_or("check the owner and the permissions of the prefix"),
        _ => "check the files and the volume",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_names_its_files_with_their_causes() {
        let full = WriteFault::Failed { kind: io::ErrorKind::StorageFull, os_code: None };
        let faults = [
            ("acme.json", full),
            ("key-uses", WriteFault::Hanging),
            ("undeclared", full),
            ("usage/0000000000000001", full),
            ("usage/0000000000000002", full),
        ];
        let faults = BTreeMap::from(faults.map(|(name, fault)| (PathBuf::from(name), fault)));
        let of = |problem| sentence(problem, &faults, None);

        let files = "'key-uses' (no progress for 5 s) and 'acme.json', 'undeclared' (no storage space) in its prefix";
        assert!(of(DiskProblem::PREFIX).unwrap().contains(files));
        assert_eq!(
            of(DiskProblem::USAGE).unwrap(),
            "this node cannot write 'usage/0000000000000001' (no storage space) in its prefix, so reports of usage may \
             be incomplete: free some space"
        );
        assert_eq!(of(DiskProblem::COUNTS), None);
    }
}
