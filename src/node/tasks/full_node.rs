//! Reports a problem while the proxy lacks CPU time, connections, memory or room for bodies.
//!
//! Closing idle connections for new ones is no problem, because no request fails or waits for that.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tidegate_base::clock;
use tidegate_base::problem_codes::{BUFFERING_FULL, NODE_FULL};
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::turns::request_threads::WAITS;
use tidegate_core::traffic::Traffic;
use tidegate_proxy::options::ProxyOptions;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of intervals for which the problem outlasts its cause. Fly.io reads the metrics every 15 s.
const INTERVALS: usize = 20;
/// A lack that fails no request is a problem if it occurs in this many of the intervals, and until it occurs in none.
const LASTING_INTERVALS: usize = 5;
const NO_ROOM_FOR_BODIES: &str = "long bodies find no room and are streamed, so slow clients occupy their services: put \
                                  prefix on a larger disk, which must be writable and no tmpfs, or free some space";

/// The limits of the proxy that the sentence names.
#[derive(Clone, Copy)]
struct ProxyLimits {
    connections: usize,
    sockets: usize,
}

/// Counts since the start of what was given up or delayed, by the resource that was lacking.
#[derive(Clone, Copy, Default)]
struct Losses {
    cpu: u64,
    connections: u64,
    sockets: u64,
    memory: u64,
    accept_pauses: u64,
    slow_rounds: u64,
    unbuffered: u64,
}

pub fn start(options: &ProxyOptions, traffic: &Arc<Traffic>, board: &Arc<ProblemBoard>, supervisor: &Supervisor) {
    let limits = ProxyLimits {
        connections: options.client_limits.connections_max,
        sockets: options.upstream.connections_max.saturating_mul(options.workers),
    };
    supervisor.spawn("full node", (limits, Arc::clone(traffic), Arc::clone(board)), |(limits, traffic, board)| {
        Box::pin(watch(*limits, traffic, board))
    });
}

async fn watch(limits: ProxyLimits, traffic: &Traffic, board: &ProblemBoard) {
    let mut samples = VecDeque::from([Losses::of(traffic); INTERVALS]);
    let (mut lags, mut lacks_room) = (false, false);
    loop {
        tokio::time::sleep(clock::until_next(SAMPLE_INTERVAL)).await;
        let now = Losses::of(traffic);
        let before = samples.pop_front().unwrap_or(now);
        samples.push_back(now);
        lags = lasts(&samples, |it| it.slow_rounds, lags);
        lacks_room = lasts(&samples, |it| it.unbuffered, lacks_room);
        board.update(NODE_FULL, sentence(before, now, lags, limits));
        board.update(BUFFERING_FULL, lacks_room.then(|| NO_ROOM_FOR_BODIES.to_owned()));
    }
}

/// Whether a count has grown in many of the intervals between the samples, or in any while the lack `has_lasted`.
fn lasts(samples: &VecDeque<Losses>, count: fn(&Losses) -> u64, has_lasted: bool) -> bool {
    let intervals = samples.iter().zip(samples.iter().skip(1));
    intervals.filter(|(start, end)| count(end) > count(start)).count() >= if has_lasted { 1 } else { LASTING_INTERVALS }
}

impl Losses {
    fn of(traffic: &Traffic) -> Self {
        let shed = traffic.shed();
        Self {
            cpu: shed.cpu.load(Relaxed) + WAITS.overdue.load(Relaxed),
            connections: shed.connections.load(Relaxed),
            sockets: shed.upstreams.load(Relaxed) + traffic.closed_for_upstreams.load(Relaxed),
            memory: shed.memory.load(Relaxed) + traffic.closed_for_memory.load(Relaxed),
            accept_pauses: shed.accept_pauses.load(Relaxed),
            slow_rounds: shed.slow_rounds.load(Relaxed) + WAITS.slow.load(Relaxed),
            unbuffered: traffic.unbuffered().requests.load(Relaxed) + traffic.unbuffered().responses.load(Relaxed),
        }
    }
}

/// Returns the problem for the losses between two samples. `lags`: whether requests keep waiting for CPU time.
fn sentence(
    before: Losses,
    now: Losses,
    lags: bool,
    ProxyLimits { connections, sockets }: ProxyLimits,
) -> Option<String> {
    let mut causes = Vec::new();
    if let Some(count) = magnitude(now.cpu - before.cpu) {
        causes.push(format!("it lacks CPU time ({count} refused): limit the heaviest client, or add CPUs"));
    } else if lags {
        causes.push("it lacks CPU time (requests wait for it): limit the heaviest client, or add CPUs".to_owned());
    }
    if now.connections > before.connections || now.accept_pauses > before.accept_pauses {
        causes.push(format!("it lacks client connections ({connections}, or fewer with little memory)"));
    }
    if let Some(count) = magnitude(now.sockets - before.sockets) {
        causes.push(format!("it has used its {sockets} outgoing sockets ({count} refused or closed)"));
    }
    if let Some(count) = magnitude(now.memory - before.memory) {
        causes.push(format!(
            "its clients lack memory ({count} refused or closed): add memory, or raise client_memory_max if it is set"
        ));
    }

    let way_out =
        "Look for a slow service, many open streams or a heavy client with `tidegate tail --failures`, or add nodes";
    (!causes.is_empty()).then(|| format!("the node is full: {}. {way_out}", causes.join("; ")))
}

/// Rounds a count down to a power of ten, because each change of the sentence is logged.
fn magnitude(count: u64) -> Option<String> {
    Some(format!("{} or more", 10_u64.pow(count.checked_ilog10()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ProxyLimits = ProxyLimits { connections: 4_480, sockets: 4_000 };

    #[test]
    fn the_sentence_names_each_resource_with_new_losses() {
        let before = Losses { cpu: 7, connections: 7, sockets: 7, memory: 7, accept_pauses: 7, ..Losses::default() };
        assert_eq!(sentence(before, before, false, LIMITS), None);

        let cases = [
            (Losses { cpu: 2_500, ..before }, "CPU time (1000 or more refused)"),
            (Losses { connections: 8, ..before }, "client connections (4480,"),
            (Losses { accept_pauses: 8, ..before }, "client connections (4480,"),
            (Losses { sockets: 8, ..before }, "4000 outgoing sockets (1 or more"),
            (Losses { memory: 17, ..before }, "memory (10 or more"),
        ];
        for (now, expected) in cases {
            let sentence = sentence(before, now, false, LIMITS).unwrap();
            assert!(sentence.contains(expected) && !sentence.contains(';'), "{sentence}");
        }
    }

    #[test]
    fn a_lack_lasts_if_it_recurs_and_not_if_it_is_large() {
        let samples = |counts: [u64; 7]| counts.map(|unbuffered| Losses { unbuffered, ..Losses::default() }).into();
        let lasts = |counts, has_lasted| lasts(&samples(counts), |it| it.unbuffered, has_lasted);
        assert!(lasts([0, 1, 2, 2, 3, 4, 5], false) && !lasts([0, 900, 1_800, 1_800, 1_800, 1_801, 1_802], false));
        assert!(lasts([4, 5, 5, 5, 5, 5, 5], true) && !lasts([5; 7], true));
    }

    #[test]
    fn a_wait_for_a_background_thread_is_a_wait_for_cpu_time() {
        let before = Losses::of(&Traffic::default());
        WAITS.slow.fetch_add(1, Relaxed);
        assert!(Losses::of(&Traffic::default()).slow_rounds > before.slow_rounds);
    }

    #[test]
    fn closing_idle_connections_is_no_problem() {
        let traffic = Traffic::default();
        traffic.closed_idle.store(1_000, Relaxed);
        assert_eq!(sentence(Losses::default(), Losses::of(&traffic), false, LIMITS), None);
    }
}
