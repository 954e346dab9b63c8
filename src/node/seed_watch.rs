//! Reports why a node finds no peers, and keeps it from becoming ready while its seeds refuse it.
//!
//! Two nodes with different secrets refuse each other, and neither can tell which secret is right. These rules keep the
//! wrong node out without stopping the right ones:
//!
//! 1. Only the node's own attempts to connect count. Incoming handshakes can come from anybody.
//! 2. Admission is final. A node that has a peer, or that no seed refused at its start, stays ready.
//! 3. A node that was admitted with the same credentials before is admitted at once. The `prefix` records that.
//! 4. A node that is its own first seed is kept out only by two nodes. So one wrong node cannot keep a new cluster from
//!    starting.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tidegate_admin::readiness::Readiness;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::lock::Lock;
use tidegate_base::problem_codes;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_cluster::core::refusal::{HandshakeRefusal, RefusalCause};
use tidegate_cluster::core::view::{Cluster, SeedState};
use tidegate_cluster::membership::seeds::look_up;
use tidegate_cluster::transport::Identity;
use tidegate_store::ledger::Ledger;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::node::cluster;
use crate::node::process::identity;
use crate::settings::Settings;
use crate::settings::database::Database;

/// Interval between two lookups of the seeds' names, until the node has a peer.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time for which a node that could serve waits for the answers of its seeds; several distant round trips.
const ANSWER_WAIT: Duration = Duration::from_secs(3);
/// Time after which silent seeds are a problem.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Maximum number of silent seeds that the problem names.
const NAMED_MAX: usize = 3;

const WAITING: &str = "waiting for an answer of the seeds";

/// What a node with a mesh knows at its start.
pub struct SeedWatch {
    /// The configured seeds as `HOST:PORT`.
    seeds: Vec<String>,
    listen: SocketAddr,
    /// Time after which a node that nobody refuses is admitted.
    patience: Duration,
    prefix: PathBuf,
    /// Fingerprint of the settings that a handshake compares.
    credentials: String,
    was_admitted: bool,
    /// Code and sentence of the problem of a node without seeds that no other node connects to.
    isolation: Option<(&'static str, &'static str)>,
    problems: Arc<ProblemBoard>,
}

/// What the attempts of a node without peers have shown.
struct SeedContacts {
    /// The addresses of each seed; empty if its name was never resolved.
    resolved: Vec<Vec<SocketAddr>>,
    own_addresses: Vec<SocketAddr>,
    /// The addresses of nodes that have left or were removed.
    vacated: Vec<SocketAddr>,
    refusals: Vec<HandshakeRefusal>,
}

impl SeedWatch {
    /// Returns `None` for a node without a mesh, and reports if such a node has other settings of a cluster.
    pub fn new(settings: &Settings, identity: Option<&Identity>, ledger: &Ledger) -> Result<Option<Self>, String> {
        let options = &settings.cluster;
        let prefix = settings.node.prefix.clone();
        let problems = ledger.problems().clone();
        let (Some(listen), Some(identity)) = (options.listen, identity) else {
            if let Some((code, sentence)) = options.isolation() {
                problems.set(code, sentence);
            }
            return Ok(None);
        };
        let key = Uuid::from_bytes(cluster::counter_key(identity)?);
        let credentials = Uuid::new_v5(&key, settings.database.name().as_bytes()).to_string();
        let is_embedded = matches!(settings.database, Database::Embedded);
        let is_empty = ledger.vector().counts.is_empty();
        // Version 0.1.0 records no admission.
        let was_admitted = identity::admission(&prefix).map_or(is_embedded && !is_empty, |then| then == credentials);
        // A new node with the embedded store has nothing to serve before the timeout anyway.
        let patience =
            if is_embedded && is_empty { options.join_timeout } else { options.join_timeout.min(ANSWER_WAIT) };
        let seeds = cluster::seeds(options, listen.port());
        let isolation = options.isolation();
        Ok(Some(Self { seeds, listen, patience, prefix, credentials, was_admitted, isolation, problems }))
    }

    /// Starts to watch the seeds. `admitted` is cancelled when the node is admitted.
    pub fn start(
        self,
        cluster: Arc<dyn Cluster>,
        readiness: Arc<Readiness>,
        admitted: CancellationToken,
        supervisor: &Supervisor,
    ) {
        if self.was_admitted || self.seeds.is_empty() || self.patience.is_zero() {
            self.admit(&readiness, &admitted);
        } else {
            *readiness.join_obstacle.locked() = Some(WAITING.to_owned());
        }
        supervisor.spawn("seeds", (self, cluster, readiness, admitted), |(watch, cluster, readiness, admitted)| {
            Box::pin(watch.run(&**cluster, readiness, admitted))
        });
    }

    async fn run(&self, cluster: &dyn Cluster, readiness: &Readiness, admitted: &CancellationToken) {
        let mut changes = cluster.member_changes();
        self.watch_until_first_peer(cluster, readiness, admitted).await;
        self.problems.clear(problem_codes::SEEDS_UNREACHABLE);
        if let Some((code, _)) = self.isolation {
            self.problems.clear(code);
        }
        loop {
            self.problems.update(problem_codes::REFUSED, refusal_sentence(&cluster.refusals()));
            self.admit(readiness, admitted);
            changes.next().await;
        }
    }

    async fn watch_until_first_peer(&self, cluster: &dyn Cluster, readiness: &Readiness, admitted: &CancellationToken) {
        let started = Instant::now();
        let mut changes = cluster.member_changes();
        let mut resolved = vec![Vec::new(); self.seeds.len()];
        let mut next_lookup = started;
        loop {
            if Instant::now() >= next_lookup {
                let found = join_all(self.seeds.iter().map(|seed| look_up(vec![seed.clone()]))).await;
                for (known, found) in resolved.iter_mut().zip(found).filter(|(_, found)| !found.is_empty()) {
                    *known = found;
                }
                next_lookup = Instant::now() + LOOKUP_INTERVAL;
            }
            let now = Instant::now();
            // Read before the members: a connection removes the refusal of its address.
            let refusals = cluster.refusals();
            let nodes = cluster.view().nodes;
            let [me] = &nodes[..] else { return };
            let own_addresses = me.address.parse::<SocketAddr>().into_iter().chain([self.listen]).collect();
            let vacated = cluster.attendance().seeds_in(SeedState::Vacated).collect();
            let contacts = SeedContacts { resolved: resolved.clone(), own_addresses, vacated, refusals };
            self.problems.update(problem_codes::REFUSED, refusal_sentence(&contacts.refusals));
            let silence = contacts.silence_sentence(&self.seeds).filter(|_| started.elapsed() >= SILENCE_MAX);
            self.problems.update(problem_codes::SEEDS_UNREACHABLE, silence);
            if let Some((code, sentence)) = self.isolation.filter(|_| started.elapsed() >= SILENCE_MAX) {
                self.problems.set(code, sentence);
            }
            match contacts.obstacle(started.elapsed() >= self.patience) {
                Some(obstacle) if !admitted.is_cancelled() => *readiness.join_obstacle.locked() = Some(obstacle),
                Some(_) | None => self.admit(readiness, admitted),
            }
            let deadlines = [started + self.patience, started + SILENCE_MAX].into_iter().filter(|at| *at > now);
            let _ = tokio::time::timeout_at(deadlines.fold(next_lookup, Instant::min).into(), changes.next()).await;
        }
    }

    /// Admits the node, unless that has happened.
    fn admit(&self, readiness: &Readiness, admitted: &CancellationToken) {
        if admitted.is_cancelled() {
            return;
        }

        let prefix = self.prefix.clone();
        let credentials = self.credentials.clone();
        let write = move || identity::store_admission(&prefix, &credentials);
        let pending = FileWriter::default().submit(self.prefix.join("admitted"), write);
        let _ = tokio::task::block_in_place(|| pending.wait_blocking(HANG_TIME));

        *readiness.join_obstacle.locked() = None;
        admitted.cancel();
    }
}

impl SeedContacts {
    /// Returns why the node is not admitted. `is_overdue`: whether it has waited long enough for answers.
    fn obstacle(&self, is_overdue: bool) -> Option<String> {
        let first = self.resolved.first().and_then(|addresses| addresses.iter().min());
        let needed = if first.is_some_and(|first| self.is_own(first)) { 2 } else { 1 };
        // A node may have several addresses.
        let name = |refusal: &HandshakeRefusal| refusal.node_id.clone().unwrap_or_else(|| refusal.address.to_string());
        let refusers: BTreeSet<String> = by_others(&self.refusals).map(name).collect();
        if refusers.len() >= needed {
            return refusal_sentence(&self.refusals);
        }
        let others = self.resolved.iter().flatten().filter(|address| !self.is_own(address));
        let may_be_refused = others.count() >= needed || self.resolved.iter().any(Vec::is_empty);
        (may_be_refused && !is_overdue).then(|| WAITING.to_owned())
    }

    /// Returns the problem of a node whose seeds do not answer; `None` if one does, or if there is no other seed.
    fn silence_sentence(&self, seeds: &[String]) -> Option<String> {
        if by_others(&self.refusals).next().is_some() {
            return None;
        }
        let should_answer = |address: &SocketAddr| !self.is_own(address) && !self.vacated.contains(address);
        let cause = |(seed, addresses): (&String, &Vec<SocketAddr>)| match addresses.is_empty() {
            true => Some(format!("cannot resolve {seed}")),
            false => addresses.iter().any(should_answer).then(|| format!("no answer from {seed}")),
        };
        let causes: Vec<String> = seeds.iter().zip(&self.resolved).filter_map(cause).take(NAMED_MAX).collect();
        (!causes.is_empty()).then(|| {
            format!(
                "no seed responded in {} s, so this node runs alone: {}; check cluster_seeds, that the other nodes \
                 run, and that UDP reaches their cluster_listen",
                SILENCE_MAX.as_secs(),
                causes.join(", ")
            )
        })
    }

    fn is_own(&self, address: &SocketAddr) -> bool {
        let is_itself =
            |refusal: &HandshakeRefusal| refusal.address == *address && refusal.cause == RefusalCause::OwnAddress;
        self.own_addresses.contains(address) || self.refusals.iter().any(is_itself)
    }
}

fn by_others(refusals: &[HandshakeRefusal]) -> impl Iterator<Item = &HandshakeRefusal> {
    refusals.iter().filter(|refusal| refusal.cause != RefusalCause::OwnAddress)
}

/// Returns the problem of a node that others refuse. It names only the first of them, so that it is logged once.
fn refusal_sentence(refusals: &[HandshakeRefusal]) -> Option<String> {
    let HandshakeRefusal { address, cause, .. } = by_others(refusals).next()?;
    Some(format!("the node at {address} and this node refuse each other: {}", cause.advice()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    /// Returns the contacts of the node with the port 1. `refusals` are ports, each with the id of its node.
    fn contacts(seeds: &[&[u16]], refusals: &[(u16, &str)]) -> SeedContacts {
        let refusal = |(port, node_id): &(u16, &str)| HandshakeRefusal {
            address: address(*port),
            node_id: Some((*node_id).to_owned()),
            cause: if *node_id == "me" { RefusalCause::OwnAddress } else { RefusalCause::Credentials },
        };
        SeedContacts {
            resolved: seeds.iter().map(|ports| ports.iter().copied().map(address).collect()).collect(),
            own_addresses: vec![address(1)],
            vacated: Vec::new(),
            refusals: refusals.iter().map(refusal).collect(),
        }
    }

    #[test]
    fn one_refusal_keeps_a_node_out_unless_it_is_its_own_first_seed() {
        let is_kept_out =
            |seeds: &[&[u16]], refusals: &[(u16, &str)]| contacts(seeds, refusals).obstacle(true).is_some();
        assert!(is_kept_out(&[&[2]], &[(2, "b")]) && is_kept_out(&[&[2], &[1]], &[(2, "b")]));
        assert!(!is_kept_out(&[&[1], &[2], &[3]], &[(2, "b")]));
        assert!(!is_kept_out(&[&[3, 1, 2]], &[(2, "b")]), "the lowest address of a name is the first");
        assert!(!is_kept_out(&[&[9], &[2]], &[(9, "me"), (2, "b")]), "the first seed is another address of the node");
        assert!(!is_kept_out(&[&[1], &[2, 3]], &[(2, "b"), (3, "b")]), "one node has two addresses");
        assert!(is_kept_out(&[&[1], &[2], &[3]], &[(2, "b"), (3, "c")]));
        assert!(!is_kept_out(&[&[2], &[]], &[]));
    }

    #[test]
    fn a_node_waits_for_answers_only_if_they_could_keep_it_out() {
        let waits = |seeds: &[&[u16]]| contacts(seeds, &[]).obstacle(false).is_some();
        assert!(waits(&[&[2]]) && waits(&[&[]]) && waits(&[&[1], &[2], &[3]]));
        assert!(!waits(&[&[1]]) && !waits(&[&[1], &[2]]));
    }

    #[test]
    fn silent_and_unresolved_seeds_are_named() {
        let names = ["a:1", "b:2", "c:3"].map(str::to_owned);
        let sentence = contacts(&[&[1], &[], &[3]], &[]).silence_sentence(&names).unwrap();
        assert!(sentence.contains(": cannot resolve b:2, no answer from c:3; "), "{sentence}");
        assert_eq!(contacts(&[&[1], &[9]], &[(9, "me")]).silence_sentence(&names), None);
        assert_eq!(contacts(&[&[2], &[3]], &[(2, "b")]).silence_sentence(&names), None);
    }
}
