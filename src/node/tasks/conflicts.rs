//! Keeps the problem `conflicts` up to date. Only the embedded store accepts writes that contradict each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::problem_codes::CONFLICTS;
use tidegate_base::supervisor::Supervisor;
use tidegate_entity::catalog::conflicts::ConflictWatch;
use tidegate_store::ledger::Ledger;

/// Time between two steps, in which writes can take the lock of the catalog.
const PAUSE: Duration = Duration::from_millis(20);

pub fn start(ledger: &Arc<Ledger>, supervisor: &Supervisor) {
    supervisor.spawn("conflicts", Arc::clone(ledger), |ledger| Box::pin(run(ledger)));
}

async fn run(ledger: &Ledger) {
    let mut revisions = ledger.revisions();
    let mut watch = ConflictWatch::default();
    loop {
        let (is_current, keys) = ledger.read(|catalog| (watch.step(catalog), ConflictWatch::contested_keys(catalog)));
        ledger.problems().update(CONFLICTS, sentence(&keys, &watch.dangling()));
        tokio::time::sleep(PAUSE).await;
        if is_current && revisions.changed().await.is_err() {
            return;
        }
    }
}

/// Names only kinds and numbers, because clients without a token can read the sentence.
fn sentence(keys: &BTreeMap<&str, usize>, dangling: &BTreeMap<&str, usize>) -> Option<String> {
    let mut clauses = Vec::new();
    for (what, counts) in [("duplicate names or keys", keys), ("references to deleted entities", dangling)] {
        if !counts.is_empty() {
            let counts = Vec::from_iter(counts.iter().map(|(kind, count)| format!("{count} in {kind}")));
            clauses.push(format!("{what} ({})", counts.join(", ")));
        }
    }
    let way_out = "list the entities with GET /cluster/conflicts, and rename, correct or delete them by their ids";
    (!clauses.is_empty()).then(|| format!("concurrent writes have left {}: {way_out}", clauses.join(" and ")))
}
