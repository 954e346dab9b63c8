//! Runs a process under callgrind, and counts the instructions of its threads between two dumps.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use tidegate_bench::{BenchResult, valgrind};

/// A process that runs under callgrind.
pub struct Callgrind {
    pid: u32,
    /// Common start of the paths of all dumps.
    prefix: PathBuf,
}

/// Instructions since the previous dump, by callgrind's thread number.
#[derive(Debug, PartialEq, Eq)]
pub struct InstructionCounts {
    /// Number of the dump, starting with 1.
    part: usize,
    threads: BTreeMap<u32, u64>,
}

/// Returns the words that run a command under callgrind.
pub fn tool(prefix: &Path) -> Vec<String> {
    let output = format!("--callgrind-out-file={}", prefix.display());
    valgrind::tool(&["--tool=callgrind", "--separate-threads=yes", &output])
}

impl Callgrind {
    pub fn of(pid: u32, prefix: PathBuf) -> Callgrind {
        Callgrind { pid, prefix }
    }

    /// Lets callgrind write a dump and returns its counts. Counting restarts at 0.
    pub fn dump(&self) -> BenchResult<InstructionCounts> {
        let parts = |read: &[InstructionCounts]| read.iter().map(|counts| counts.part).max().unwrap_or(0);
        let before = parts(&self.read()?);
        let output = Command::new("vgdb").arg(format!("--pid={}", self.pid)).arg("dump").output()?;
        if !output.status.success() {
            return Err(format!("vgdb: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
        let read = self.read()?;
        let last = parts(&read);
        if last <= before {
            return Err("callgrind wrote no dump".into());
        }
        read.into_iter().find(|counts| counts.part == last).ok_or_else(|| "callgrind wrote no dump".into())
    }

    /// Copies the profile of one thread from a dump, for `callgrind_annotate`.
    pub fn keep(&self, counts: &InstructionCounts, thread: u32, to: &Path) -> BenchResult<()> {
        if let Some(folder) = to.parent() {
            std::fs::create_dir_all(folder)?;
        }
        std::fs::copy(format!("{}.{}-{thread:02}", self.prefix.display(), counts.part), to)?;
        Ok(())
    }

    /// Reads all dumps that were written so far.
    fn read(&self) -> BenchResult<Vec<InstructionCounts>> {
        let mut parts: BTreeMap<usize, BTreeMap<u32, u64>> = BTreeMap::new();
        let folder = self.prefix.parent().unwrap_or(Path::new("."));
        for file in std::fs::read_dir(folder)? {
            let path = file?.path();
            let Some((part, thread)) = path.to_str().and_then(|path| numbers(path, &self.prefix)) else { continue };
            let total = total(&std::fs::read_to_string(&path)?).ok_or("a callgrind dump has no total")?;
            parts.entry(part).or_default().insert(thread, total);
        }
        Ok(parts.into_iter().map(|(part, threads)| InstructionCounts { part, threads }).collect())
    }
}

impl InstructionCounts {
    /// Returns the thread that has executed the most instructions.
    pub fn busiest(&self) -> Option<u32> {
        self.threads.iter().max_by_key(|(_, count)| **count).map(|(thread, _)| *thread)
    }

    /// Returns the instructions of a thread, or 0 if the dump does not contain it.
    pub fn of(&self, thread: u32) -> u64 {
        self.threads.get(&thread).copied().unwrap_or(0)
    }

    pub fn total(&self) -> u64 {
        self.threads.values().sum()
    }
}

/// Parses the numbers of dump and thread from the name of a file such as `counts.2-03`.
fn numbers(path: &str, prefix: &Path) -> Option<(usize, u32)> {
    let (part, thread) = path.strip_prefix(prefix.to_str()?)?.strip_prefix('.')?.split_once('-')?;
    Some((part.parse().ok()?, thread.parse().ok()?))
}

fn total(text: &str) -> Option<u64> {
    text.lines().rev().find_map(|line| line.strip_prefix("totals: ")?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_totals_of_dumps_are_parsed() {
        let prefix = Path::new("/tmp/a/counts");
        assert_eq!(numbers("/tmp/a/counts.12-03", prefix), Some((12, 3)));
        assert_eq!(numbers("/tmp/a/counts", prefix), None);
        assert_eq!(numbers("/tmp/a/log", prefix), None);
        assert_eq!(total("summary: 7\nfn=(0)\n16 3\n\ntotals: 1234\n"), Some(1234));
        // A simulation of caches adds columns.
        assert_eq!(total("totals: 1234 56 7\n"), Some(1234));
    }

    #[test]
    fn the_busiest_thread_has_most_instructions() {
        let counts = InstructionCounts { part: 1, threads: [(1, 5), (2, 9), (7, 3)].into() };
        assert_eq!((counts.busiest(), counts.of(7), counts.of(8), counts.total()), (Some(2), 3, 0, 17));
    }
}
