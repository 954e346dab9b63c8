//! Gives this node the credits and resets of rate limits that any node has received.
//!
//! With a store they are entities, which last and spread like all others. With `database = off`, each node keeps them
//! in a file, publishes their digest, and fetches those of a peer whose digest is another.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tidegate_admin::endpoints::usage::credits::store;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::durable_file;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::{Cluster, ClusterView, MemberState};
use tidegate_entity::{Entity, Kind};
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::usage::credits::CreditRecord;
use tidegate_proto::call::{Call, topics};
use tidegate_store::ledger::Ledger;
use tokio::time::sleep;

const CREDITS: Call<(), Vec<CreditRecord>> = topics::credits();
/// Key under which a node publishes the digest of its credits.
const DIGEST: &str = "credits";
/// Name of the file under the prefix.
const FILE: &str = "credits.json";
/// Time without changes after which expired credits are dropped.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum pause before a node without a store saves its credits and compares them with those of its peers again.
const EXCHANGE_PAUSE: Duration = Duration::from_secs(1);

/// Keeps the credits in `counters` complete.
pub(crate) struct CreditKeeper {
    node_id: String,
    counters: Arc<Counters>,
    /// `None`: the credits are entities.
    prefix: Option<PathBuf>,
    /// Digest of the credits that were written last.
    saved: u64,
    /// Whether the last write failed. Of consecutive failures, only the first is logged.
    is_failing: bool,
}

/// The records of the entities that were read last, by the digest of the entity.
#[derive(Default)]
struct ParsedEntities(HashMap<u128, Arc<CreditRecord>>);

impl ParsedEntities {
    /// Returns the records in the catalog. Parses only the new ones.
    fn read(&mut self, ledger: &Ledger) -> Vec<Arc<CreditRecord>> {
        let entities = ledger.read(|catalog| Vec::from_iter(catalog.all(Kind::LIMIT_CREDITS).cloned()));
        let parsed = |entity: &Arc<Entity>| {
            let digest = entity.digest();
            Some((digest, self.0.remove(&digest).or_else(|| entity.read().ok().map(Arc::new))?))
        };
        self.0 = entities.iter().filter_map(parsed).collect();
        self.0.values().cloned().collect()
    }
}

impl CreditKeeper {
    /// Reads the file of a node without a store.
    pub(crate) fn open(node_id: &str, counters: &Arc<Counters>, ledger: &Ledger, prefix: &Path) -> Self {
        let prefix = (!ledger.store().writable()).then(|| prefix.to_owned());
        let keeper =
            Self { node_id: node_id.to_owned(), counters: counters.clone(), prefix, saved: 0, is_failing: false };
        if let Some(file) = keeper.prefix.as_ref().map(|prefix| prefix.join(FILE)).filter(|file| file.exists()) {
            match std::fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
                Ok(credits) => keeper.merge(credits),
                Err(error) => tracing::warn!(file = %file.display(), %error, "cannot read the credits of rate limits"),
            }
        }
        keeper
    }

    pub(crate) fn start(self, ledger: &Arc<Ledger>, cluster: &Arc<dyn Cluster>, supervisor: &Supervisor) {
        if self.prefix.is_none() {
            return supervisor
                .spawn("credits", (self, ledger.clone()), |(keeper, ledger)| Box::pin(keeper.follow(ledger)));
        }
        supervisor.spawn_graceful(
            "credits",
            (self, ledger.clone(), cluster.clone(), supervisor.stopping()),
            |(keeper, ledger, cluster, stop)| {
                Box::pin(async {
                    stop.run_until_cancelled(keeper.exchange(ledger, &**cluster)).await;
                    keeper.save().await;
                })
            },
        );
    }

    /// Keeps the credits equal to the entities, also if the Admin API has added one that the store has lost since.
    async fn follow(&self, ledger: &Ledger) {
        let (credits, mut revisions) = (self.counters.credits(), ledger.revisions());
        let (mut entities, digest) = (ParsedEntities::default(), || ledger.read(|it| it.digest(Kind::LIMIT_CREDITS)));
        loop {
            let followed = digest();
            credits.follow(entities.read(ledger), &self.node_id, self.now_s());
            let change = async {
                while digest() == followed {
                    revisions.changed().await.ok()?;
                }
                Some(())
            };
            tokio::select! {
                Some(()) = change => {}
                () = credits.changed() => {}
                () = sleep(EXPIRE_INTERVAL) => {}
            }
        }
    }

    /// Saves and publishes the credits of this node. Adds those of peers, and of an export that is its configuration.
    async fn exchange(&mut self, ledger: &Ledger, cluster: &dyn Cluster) {
        let (mut published, mut fetched) = (0, BTreeMap::<String, String>::new());
        let (mut changes, mut revisions) = (cluster.member_changes(), ledger.revisions());
        let mut entities = ParsedEntities::default();
        loop {
            self.counters.credits().add(entities.read(ledger), &self.node_id, self.now_s());
            self.save().await;
            let digest = self.digest();
            if std::mem::replace(&mut published, digest) != digest {
                cluster.publish(DIGEST, published.to_string());
            }
            let peers = cluster.published(DIGEST);
            fetched.retain(|peer, digest| peers.get(peer) == Some(&*digest));
            for (peer, digest) in &peers {
                if !fetched.contains_key(peer) && *digest != self.digest().to_string() {
                    let Ok(credits) = cluster.call(CREDITS, peer, &()).await else { continue };
                    self.merge(credits);
                }
                fetched.insert(peer.clone(), digest.clone());
            }
            sleep(EXCHANGE_PAUSE).await;
            if !self.is_failing && fetched.len() == peers.len() {
                tokio::select! {
                    () = changes.next() => {}
                    Ok(()) = revisions.changed() => {}
                    () = self.counters.credits().changed() => {}
                    () = sleep(EXPIRE_INTERVAL) => {}
                }
            }
        }
    }

    /// Writes the file of a node without a store, if it lacks a change of the credits.
    async fn save(&mut self) {
        let Some(path) = self.prefix.as_ref().map(|prefix| prefix.join(FILE)) else { return };
        let (digest, counters) = (self.digest(), self.counters.clone());
        if self.saved == digest {
            return;
        }
        // The credits are read after an earlier write has ended, which a stop may have left running.
        let write = move || {
            durable_file::replace_with(&path, |file| file.write_all(json!(all(&counters)).to_string().as_bytes()))
        };
        match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
            Ok(_) => (self.saved, self.is_failing) = (digest, false),
            Err(error) => {
                if !std::mem::replace(&mut self.is_failing, true) {
                    tracing::warn!(file = FILE, %error, "cannot save the credits of rate limits: a restart may lose them");
                }
            }
        }
    }

    fn merge(&self, records: Vec<CreditRecord>) {
        self.counters.credits().add(records.into_iter().map(Arc::new), &self.node_id, self.now_s());
    }

    fn now_s(&self) -> u64 {
        self.counters.cluster_ms(unix_ms()) / 1000
    }

    fn digest(&self) -> u64 {
        self.counters.credits().digest()
    }
}

/// Gives a node that has continued the local counts of another one the resets of these counts. To be called when the
/// node has its counts, before it admits a request. The returned future stores the new resets.
pub(crate) fn take_over_resets(
    ledger: Arc<Ledger>,
    counters: &Counters,
    view: &ClusterView,
) -> impl Future<Output = ()> + use<> {
    let (credits, now_ms) = (counters.credits(), counters.cluster_ms(unix_ms()));
    credits.add(ParsedEntities::default().read(&ledger), &view.me, now_ms / 1000);
    let runs =
        |node_id: &str| view.nodes.iter().any(|node| node.node_id == node_id && node.state == MemberState::Alive);
    let own_count = |key: u64, start_s: u64| {
        let reading = counters.read_any(counters.find(key)?, now_ms)?;
        let mut counts = reading.previous.into_iter().chain([(reading.window, reading.own)]);
        counts.find(|(window, _)| window.start_s() == start_s).map(|(_, count)| count)
    };
    let resets = Vec::from_iter(credits.resets_to_take_over(&view.me, runs, own_count).into_iter().map(Into::into));
    credits.hold(&resets, &view.me, now_ms / 1000);
    async move {
        if store(&ledger, &resets, unix_s()).await.is_err() {
            tracing::warn!("cannot store the resets of the replaced node: they apply, but /usage does not show them");
        }
    }
}

pub(crate) fn add_handlers(counters: &Arc<Counters>, handlers: &mut Handlers) {
    handlers.on_read(CREDITS, counters, |counters, ()| all(counters));
}

fn all(counters: &Counters) -> Vec<CreditRecord> {
    counters.credits().records().into_iter().map(Arc::unwrap_or_clone).collect()
}
