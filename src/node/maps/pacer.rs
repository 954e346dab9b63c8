//! Decides when a map is saved, pushed to the peers, and pulled from them. The time is an argument.
//!
//! A job runs as soon as it is needed, but never twice at once, and pauses after each run. So a single change is not
//! delayed, and many are coalesced. Jobs of different kinds do not wait for each other: a hanging disk delays no call.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The peers to pull from, by node id. Each has a number that changes when another pull is needed.
pub(in crate::node) type Sources = BTreeMap<String, u64>;

#[derive(Clone, Copy)]
pub(in crate::node) struct MapPace {
    /// Pause after a save.
    pub save_pause: Duration,
    /// Pause after a push, and between two pulls from one peer.
    pub call_pause: Duration,
    /// Minimum pause after a job has failed.
    pub retry_pause: Duration,
    /// Interval at which the sources are listed and the map is repaired.
    pub tick: Duration,
    /// Maximum number of concurrent pulls. After one pull, further peers usually have nothing more to send.
    pub pulls_max: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MapJob {
    Save,
    Push,
    Pull(String),
    Repair,
}

#[derive(Default)]
pub(super) struct MapPacer {
    jobs: BTreeMap<MapJob, JobState>,
    sources: Sources,
    repairs: usize,
}

#[derive(Default)]
struct JobState {
    is_needed: bool,
    is_running: bool,
    paused_until: Option<Instant>,
}

impl MapPace {
    pub(in crate::node) const DEFAULT: Self = Self {
        save_pause: Duration::from_secs(1),
        call_pause: Duration::from_secs(1),
        retry_pause: Duration::from_secs(1),
        tick: Duration::from_secs(60),
        pulls_max: 1,
    };
}

impl MapPacer {
    pub(super) fn need(&mut self, job: MapJob) {
        self.jobs.entry(job).or_default().is_needed = true;
    }

    /// Whether the jobs that follow a change are needed already, so that a further change needs no wake-up.
    pub(super) fn is_coalescing(&self) -> bool {
        [MapJob::Save, MapJob::Push].iter().all(|job| self.jobs.get(job).is_some_and(|state| state.is_needed))
    }

    /// Plans a pull from each new or changed source. A new source also gets a push without a pause.
    pub(super) fn set_sources(&mut self, sources: Sources) {
        for (peer, number) in &sources {
            let known = self.sources.get(peer).copied();
            if known != Some(*number) {
                self.need(MapJob::Pull(peer.clone()));
            }
            if known.is_none() {
                self.need(MapJob::Push);
                self.jobs.entry(MapJob::Push).or_default().paused_until = None;
            }
        }

        let is_obsolete = |job: &MapJob| matches!(job, MapJob::Pull(peer) if !sources.contains_key(peer));
        self.jobs.retain(|job, state| state.is_running || !is_obsolete(job));
        self.sources = sources;
    }

    /// Returns a job to start now: the one that has waited longest, so that failing peers cannot starve the others.
    pub(super) fn start_job(&mut self, pace: &MapPace, now: Instant) -> Option<MapJob> {
        let (_, job) = self.waiting(pace).min().filter(|(paused_until, _)| *paused_until <= Some(now))?;
        let job = job.clone();
        self.jobs.insert(job.clone(), JobState { is_running: true, ..JobState::default() });
        Some(job)
    }

    /// Records the end of a job. One that is not done is repeated.
    pub(super) fn end_job(&mut self, job: &MapJob, is_done: bool, pace: &MapPace, now: Instant) {
        let Some(state) = self.jobs.get_mut(job) else { return };
        let pause = match job {
            MapJob::Save => pace.save_pause,
            MapJob::Push | MapJob::Pull(_) => pace.call_pause,
            MapJob::Repair => Duration::ZERO,
        };

        state.is_running = false;
        state.is_needed |= !is_done;
        state.paused_until = Some(now + if is_done { pause } else { pause.max(pace.retry_pause) });
    }

    /// Returns the time at which the next pause of a needed job ends.
    pub(super) fn wake_at(&self, pace: &MapPace) -> Option<Instant> {
        self.waiting(pace).filter_map(|(paused_until, _)| paused_until).min()
    }

    /// Returns each source in turn.
    pub(super) fn next_repair_peer(&mut self) -> Option<String> {
        self.repairs = self.repairs.wrapping_add(1);
        self.sources.keys().nth(self.repairs.checked_rem(self.sources.len())?).cloned()
    }

    /// Returns the jobs that wait for nothing but the end of their pause.
    fn waiting(&self, pace: &MapPace) -> impl Iterator<Item = (Option<Instant>, &MapJob)> {
        let is_pull = |job: &MapJob| matches!(job, MapJob::Pull(_));
        let may_pull =
            self.jobs.iter().filter(|(job, state)| state.is_running && is_pull(job)).count() < pace.pulls_max;

        self.jobs
            .iter()
            .filter(move |(job, state)| state.is_needed && !state.is_running && (may_pull || !is_pull(job)))
            .map(|(job, state)| (state.paused_until, job))
    }
}

#[cfg(test)]
mod tests {
    use super::MapJob::{Push, Save};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const PACE: MapPace = MapPace { retry_pause: Duration::from_secs(5), ..MapPace::DEFAULT };

    fn pull(peer: &str) -> MapJob {
        MapJob::Pull(peer.to_owned())
    }

    fn sources(peers: &[(&str, u64)]) -> Sources {
        peers.iter().map(|(peer, number)| ((*peer).to_owned(), *number)).collect()
    }

    fn started(pacer: &mut MapPacer, now: Instant) -> Vec<MapJob> {
        std::iter::from_fn(|| pacer.start_job(&PACE, now)).collect()
    }

    #[test]
    fn the_first_change_is_saved_at_once_and_further_ones_together() {
        let mut pacer = MapPacer::default();
        let now = Instant::now();
        pacer.need(Save);
        assert_eq!(started(&mut pacer, now), [Save]);

        pacer.need(Save);
        pacer.need(Save);
        pacer.end_job(&Save, true, &PACE, now);
        assert_eq!(started(&mut pacer, now), []);
        assert_eq!(started(&mut pacer, now + SECOND), [Save]);

        pacer.end_job(&Save, true, &PACE, now + SECOND);
        assert_eq!(pacer.wake_at(&PACE), None);
    }

    #[test]
    fn a_failed_push_is_repeated_while_a_save_hangs() {
        let mut pacer = MapPacer::default();
        let now = Instant::now();
        pacer.need(Push);
        pacer.need(Save);
        assert!(pacer.is_coalescing());
        assert_eq!(started(&mut pacer, now), [Save, Push]);

        pacer.end_job(&Push, false, &PACE, now);
        pacer.need(Save);
        assert_eq!(pacer.wake_at(&PACE), Some(now + PACE.retry_pause));
        assert_eq!(started(&mut pacer, now + PACE.retry_pause), [Push]);
        assert!(!pacer.is_coalescing());
    }

    #[test]
    fn a_source_is_pulled_again_when_it_changes_or_returns() {
        let mut pacer = MapPacer::default();
        let mut now = Instant::now();
        for (peers, expected) in [
            (sources(&[("a", 1)]), vec![Push, pull("a")]),
            (sources(&[("a", 1)]), vec![]),
            (sources(&[("a", 2)]), vec![pull("a")]),
            (sources(&[]), vec![]),
            (sources(&[("a", 2)]), vec![Push, pull("a")]),
        ] {
            pacer.set_sources(peers);
            assert_eq!(started(&mut pacer, now), expected);
            for job in expected {
                pacer.end_job(&job, true, &PACE, now);
            }
            now += SECOND;
        }
    }

    #[test]
    fn failing_sources_take_turns_until_they_leave() {
        let mut pacer = MapPacer::default();
        let mut now = Instant::now();
        pacer.set_sources(sources(&[("a", 1), ("b", 1), ("c", 1)]));
        assert_eq!(pacer.start_job(&PACE, now), Some(Push));

        for peer in ["a", "b", "c", "a"] {
            assert_eq!(started(&mut pacer, now), [pull(peer)]);
            assert_eq!(pacer.wake_at(&PACE), None);
            now += 10 * SECOND;
            pacer.end_job(&pull(peer), false, &PACE, now);
        }

        pacer.set_sources(Sources::new());
        assert_eq!(pacer.wake_at(&PACE), None);
    }

    #[test]
    fn repairs_reach_every_source() {
        let mut pacer = MapPacer::default();
        assert_eq!(pacer.next_repair_peer(), None);

        pacer.set_sources(sources(&[("a", 1), ("b", 1)]));
        assert_eq!([(); 3].map(|()| pacer.next_repair_peer().unwrap_or_default()), ["a", "b", "a"]);
    }
}
