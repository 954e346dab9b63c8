//! The memory that connections or entities add to a node.

/// Memory of a node before and after `count` connections or entities were added, in kB.
pub struct MemoryGrowth {
    pub count: usize,
    pub before_kb: u64,
    pub after_kb: u64,
}

impl MemoryGrowth {
    pub fn print(&self, label: &str) {
        println!("{}", self.line(label));
    }

    /// Prints the memory with its limit in bytes per item. Returns whether it is within the limit.
    pub fn print_with_limit(&self, label: &str, bytes_max: f64) -> bool {
        let is_within_limit = self.bytes_each() <= bytes_max;
        println!("{}, at most {bytes_max:.0} B: {}", self.line(label), if is_within_limit { "ok" } else { "EXCEEDED" });
        is_within_limit
    }

    fn line(&self, label: &str) -> String {
        format!("{label:<44} {:>8} {:>9.1} MB {:>9.0} B each", self.count, mb(self.after_kb), self.bytes_each())
    }

    fn bytes_each(&self) -> f64 {
        self.after_kb.saturating_sub(self.before_kb) as f64 * 1024.0 / self.count.max(1) as f64
    }
}

pub fn mb(kb: u64) -> f64 {
    kb as f64 / 1024.0
}
