//! Reports the tables of a Kong in the same database that have what the store lacks.
//!
//! A look follows a poll, so only the nodes that keep connections look. In a database without Kong, they look once.

use std::sync::Arc;
use std::time::Duration;

use tidegate_base::problem_codes::{KONG_CHANGED, KONG_NOT_IMPORTED};
use tidegate_base::supervisor::Supervisor;
use tidegate_store::KongDrift;
use tidegate_store::ledger::Ledger;
use tokio::time::{Instant, sleep, timeout};

/// The pause between two looks is this many polls, and at most `PAUSE_MAX`.
const PAUSE_POLLS: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A slow look lengthens the pause to this multiple of its duration, which bounds the load on the database.
const PAUSE_PER_DURATION: u32 = 10;
/// Time without a poll after which a node checks whether it still keeps connections.
const ROLE_INTERVAL: Duration = Duration::from_secs(15);

pub(in crate::node) fn start(ledger: &Arc<Ledger>, poll: Duration, supervisor: &Supervisor) {
    let pause = poll.saturating_mul(PAUSE_POLLS).min(PAUSE_MAX);
    supervisor.spawn("tables of Kong", (ledger.clone(), pause), |(ledger, pause)| Box::pin(run(ledger, *pause)));
}

/// Returns the code and the sentence of the problem, if there is one.
pub(crate) fn problem(drift: &KongDrift) -> Option<(&'static str, String)> {
    match drift {
        KongDrift::NoKong | KongDrift::Settled => None,
        KongDrift::NotImported(schema) => Some((
            KONG_NOT_IMPORTED,
            format!(
                "tidegate has no configuration, so all requests get 404, but the schema '{}' has the tables of Kong: \
                 run `tidegate migrations import-kong`",
                schema.escape_debug()
            ),
        )),
        KongDrift::Changed(schema) => Some((
            KONG_CHANGED,
            format!(
                "Kong's tables in the schema '{}' have changes that are not imported: list them with \
                 `tidegate migrations import-kong --dry-run`",
                schema.escape_debug()
            ),
        )),
    }
}

async fn run(ledger: &Ledger, pause: Duration) {
    let mut polls = ledger.polls();
    if polls.borrow().number > 0 {
        polls.mark_changed();
    }
    loop {
        if timeout(ROLE_INTERVAL, polls.changed()).await.is_err() {
            if !ledger.store().keeps_connections() {
                report(ledger, &KongDrift::Settled);
            }
            continue;
        }

        let begun = Instant::now();
        match ledger.store().kong_drift().await.inspect(|drift| report(ledger, drift)) {
            Ok(KongDrift::NoKong) => return std::future::pending().await,
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot compare the store with the tables of Kong"),
        }
        sleep(pause.max(begun.elapsed() * PAUSE_PER_DURATION)).await;
        polls.mark_unchanged();
    }
}

fn report(ledger: &Ledger, drift: &KongDrift) {
    for code in [KONG_CHANGED, KONG_NOT_IMPORTED] {
        let sentence = problem(drift).filter(|(found, _)| *found == code).map(|(_, sentence)| sentence);
        ledger.problems().update(code, sentence);
    }
}
