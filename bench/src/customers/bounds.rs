//! Collects figures with their bounds, and prints them after the measurements.

#[derive(Default)]
pub struct Bounds {
    lines: Vec<String>,
    is_missed: bool,
}

impl Bounds {
    /// Records a number of bytes or a count, which `--check` requires to be at most `max`.
    pub fn require(&mut self, figure: &str, value: f64, max: f64) {
        let is_within = value <= max;
        let result = if is_within { "ok" } else { "EXCEEDED" };
        self.lines.push(format!("| {figure} | {} | {max} | {result} |", (value * 10.0).round() / 10.0));
        self.is_missed |= !is_within;
    }

    /// Records a figure of CPU time. It depends on the machine, so `--check` ignores it.
    pub fn compare(&mut self, figure: &str, value: f64, max: f64) {
        let result = if value <= max { "ok" } else { "above (not checked)" };
        self.lines.push(format!("| {figure} | {value:.2} | {max} | {result} |"));
    }

    /// Whether a required bound is missed.
    pub fn is_missed(&self) -> bool {
        self.is_missed
    }

    pub fn print(&self) {
        if !self.lines.is_empty() {
            println!("\n| figure | measured | at most | result |\n|---|--:|--:|---|\n{}", self.lines.join("\n"));
        }
    }
}
