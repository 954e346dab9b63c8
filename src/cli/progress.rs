//! A line on stderr that shows the current step of a long command and the elapsed time, if stderr is a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::cli::terminal::print;

/// Interval at which the line is drawn.
const TICK: Duration = Duration::from_millis(120);

/// The progress of a command. Dropping it removes the line.
pub(crate) struct StepProgress {
    line: ProgressBar,
    is_quiet: bool,
}

impl StepProgress {
    /// If `is_quiet`, neither the line nor the texts of `print` appear.
    pub(crate) fn new(is_quiet: bool) -> Self {
        let line = if is_quiet { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
        if let (false, Ok(style)) =
            (line.is_hidden(), ProgressStyle::with_template("{spinner} {elapsed:>3} {wide_msg}"))
        {
            line.set_style(style);
            line.enable_steady_tick(TICK);
        }
        Self { line, is_quiet }
    }

    /// Shows what the command is doing.
    pub(crate) fn step(&self, text: String) {
        self.line.set_message(text);
    }

    /// Prints to stdout, above the line.
    pub(crate) fn print(&self, text: &str) {
        if !self.is_quiet {
            self.print_problem(text);
        }
    }

    /// Prints to stdout, above the line, even if the command is quiet.
    pub(crate) fn print_problem(&self, text: &str) {
        self.line.suspend(|| print(text));
    }

    /// Prints to stdout if the line is not shown, so that a log has the progress, too.
    pub(crate) fn print_for_log(&self, text: &str) {
        if self.line.is_hidden() {
            self.print(text);
        }
    }
}

impl Drop for StepProgress {
    fn drop(&mut self) {
        self.line.finish_and_clear();
    }
}
