//! Records the times of the gateway's own steps of one exchange.
//!
//! Whether a trace is reported becomes known late: when the tracing plugins run `access`. Until then, the steps are
//! recorded in memory that is reused for later exchanges, so an exchange that is not reported allocates nothing here.
//! If no plugin of the configuration traces, nothing is recorded and no clock is read.

use std::time::Instant;

use crate::plugin::values::trace_ids::TraceId;

/// Maximum number of steps; further ones are not recorded. No chain of the bundled plugins has so many.
const STEPS_MAX: usize = 256;

/// The times of one exchange.
#[derive(Debug, Default)]
pub struct TraceRecorder {
    state: RecorderState,
    steps: Vec<TracedStep<usize>>,
    /// The trace to which the exchange belongs, whether it is reported or not.
    pub trace_id: Option<TraceId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RecorderState {
    /// Nothing is recorded.
    #[default]
    Off,
    /// Steps are recorded, but no plugin has decided to report the trace.
    Undecided,
    /// A plugin reports the trace.
    Kept,
}

/// A part of an exchange with its start and end. `P` identifies plugins: while steps are recorded, by their position in
/// the chain; in reports, by their name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TracedStep<P> {
    pub part: ExchangePart<P>,
    pub started: Instant,
    /// `None`: the part has not ended. It is the last one if the client closed the connection.
    pub ended: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExchangePart<P> {
    /// All plugins of a phase.
    Phase(TracedPhase),
    /// One plugin in a phase.
    Plugin(TracedPhase, P),
    /// The search for the route.
    Router,
}

/// The phases whose times are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TracedPhase {
    Rewrite,
    Access,
    HeaderFilter,
}

impl TracedStep<usize> {
    /// Returns the step with the name of its plugin instead of the position.
    pub fn named<'a>(&self, name: impl Fn(TracedPhase, usize) -> &'a str) -> TracedStep<&'a str> {
        let part = match self.part {
            ExchangePart::Phase(phase) => ExchangePart::Phase(phase),
            ExchangePart::Plugin(phase, position) => ExchangePart::Plugin(phase, name(phase, position)),
            ExchangePart::Router => ExchangePart::Router,
        };
        TracedStep { part, started: self.started, ended: self.ended }
    }
}

impl TraceRecorder {
    /// Returns a recorder that only knows the trace.
    pub fn of_trace(trace_id: Option<TraceId>) -> Self {
        Self { trace_id, ..Self::default() }
    }

    /// Starts the recording of an exchange.
    pub fn start(&mut self) {
        self.state = RecorderState::Undecided;
    }

    /// Ends the recording. The steps are discarded.
    pub fn stop(&mut self) {
        self.state = RecorderState::Off;
    }

    /// Records that a plugin will report the trace.
    pub fn keep(&mut self) {
        self.state = RecorderState::Kept;
    }

    /// Ends the recording, unless a plugin will report the trace.
    pub fn stop_unless_kept(&mut self) {
        if self.state == RecorderState::Undecided {
            self.stop();
        }
    }

    pub fn is_recording(&self) -> bool {
        self.state != RecorderState::Off
    }

    /// Returns the id of the trace if a plugin reports it.
    pub fn reported_trace(&self) -> Option<TraceId> {
        self.trace_id.filter(|_| self.state == RecorderState::Kept)
    }

    /// Records the start of a part. Parts can be nested.
    #[inline]
    pub fn begin(&mut self, part: ExchangePart<usize>) {
        if self.is_recording() {
            self.record_start(part);
        }
    }

    #[cold]
    fn record_start(&mut self, part: ExchangePart<usize>) {
        if self.steps.len() < STEPS_MAX {
            self.steps.push(TracedStep { part, started: Instant::now(), ended: None });
        }
    }

    /// Records the end of the part that was begun last and has not ended.
    #[inline]
    pub fn end(&mut self) {
        if self.is_recording() {
            self.record_end();
        }
    }

    #[cold]
    fn record_end(&mut self) {
        if let Some(step) = self.steps.iter_mut().rev().find(|step| step.ended.is_none()) {
            step.ended = Some(Instant::now());
        }
    }

    /// Returns the steps in the order of their starts.
    pub fn steps(&self) -> &[TracedStep<usize>] {
        &self.steps
    }

    /// Prepares the recorder for another exchange.
    pub fn clear(&mut self) {
        self.state = RecorderState::Off;
        self.trace_id = None;
        self.steps.clear();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn parts_can_be_nested() {
        let mut recorder = TraceRecorder::default();
        recorder.begin(ExchangePart::Router);
        assert_eq!(recorder.steps(), []);
        recorder.start();
        recorder.begin(ExchangePart::Phase(TracedPhase::Access));
        for plugin in 0..2 {
            recorder.begin(ExchangePart::Plugin(TracedPhase::Access, plugin));
            recorder.end();
        }
        recorder.end();
        recorder.begin(ExchangePart::Router);
        let ends: Vec<_> = recorder.steps().iter().map(|step| step.ended).collect();
        assert!(ends[0] > ends[2] && ends[2] > ends[1] && ends[1].is_some() && ends[3].is_none(), "{ends:?}");
    }

    #[test]
    fn only_kept_traces_are_reported() {
        let mut recorder = TraceRecorder::of_trace(Some(TraceId(1)));
        recorder.start();
        assert_eq!(recorder.reported_trace(), None);
        recorder.keep();
        recorder.stop_unless_kept();
        assert_eq!(recorder.reported_trace(), Some(TraceId(1)));
        recorder.clear();
        assert!(!recorder.is_recording());
    }
}
