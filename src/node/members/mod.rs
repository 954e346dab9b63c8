//! Keeps the records of the members (`tidegate_cluster::core::member_record`) on the disk and in PostgreSQL.

mod conditions;
mod database;
mod departed;
mod file;

pub(super) use crate::node::members::database::read_stored;
pub(super) use crate::node::members::departed::departed;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::Value;
use tidegate_base::clock::unix_ms;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_cluster::core::member_record::MemberRecord;
use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tokio::time::{sleep, timeout};

use crate::node::cluster;
use crate::node::members::file::MemberFile;
use crate::settings::Settings;

/// Minimum time between two writes of the file.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// Maximum time between two writes, and so the error of the stored ages after a crash.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// The key under which a node publishes its memory and its volume.
pub(super) const CAPACITY_FACT: &str = "capacity";
/// The key under which a node publishes the id and the last `CAPACITY_FACT` of the smallest absent member.
pub(super) const ABSENT_FACT: &str = "absent_capacity";
/// Time after this process starts in which an absent member still limits the configuration. Gossip keeps a dead one as long.
const ABSENCE_MAX: Duration = Duration::from_mins(15);

/// The stores of the records.
pub(super) struct LastingMembers {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    file: MemberFile,
    /// The last result of `capacities`, at first from the disk.
    capacities: Mutex<BTreeMap<String, String>>,
    started_at: Instant,
    /// The addresses of peers that had left shortly before the last process ended.
    pub departed: Vec<SocketAddr>,
}

impl LastingMembers {
    /// Gives the cluster the records on the disk, and starts the tasks. `None` for a node without a mesh.
    pub(super) fn start(
        settings: &Settings,
        ledger: &Arc<Ledger>,
        cluster: &Arc<dyn Cluster>,
        supervisor: &Supervisor,
    ) -> Option<Arc<Self>> {
        let file = member_file(settings, cluster.view().me)?;
        let stored = file.load();
        let departed = stored.departed();
        let capacities = Mutex::new(stored.capacities.clone());
        cluster.merge_member_records(stored.into_records(unix_ms()));

        let members = Arc::new(Self {
            ledger: ledger.clone(),
            cluster: cluster.clone(),
            file,
            capacities,
            started_at: Instant::now(),
            departed,
        });
        supervisor.spawn("members on the disk", members.clone(), |members| Box::pin(members.keep_file()));
        supervisor.spawn("members in the database", members.clone(), |members| {
            Box::pin(database::keep(&members.ledger, &*members.cluster))
        });
        // In DB-less mode, each node has a configuration of its own.
        if ledger.store().writable() {
            supervisor.spawn("members that ignore conditions", members.clone(), |members| {
                Box::pin(conditions::watch(&members.ledger, &*members.cluster))
            });
        }
        Some(members)
    }

    /// Stores that this process leaves, for the nodes that do not run now. Waits at most `patience` for a hanging disk.
    pub(super) async fn store_departure(&self, patience: Duration) {
        self.cluster.record_departure();
        let records = self.cluster.member_records();
        let written = self.file.store(records.clone(), self.capacities()).wait(patience);
        let _ = tokio::join!(written, database::store_departure(&self.ledger, records));
    }

    /// Returns the latest known `CAPACITY_FACT` of each peer that has neither left nor been removed.
    pub(super) fn capacities(&self) -> BTreeMap<String, String> {
        let mut capacities = self.capacities.locked();
        let told = self.cluster.published(ABSENT_FACT).into_values();
        for (node_id, capacity) in told.filter_map(|text| serde_json::from_str::<(String, Value)>(&text).ok()) {
            capacities.entry(node_id).or_insert_with(|| capacity.to_string());
        }
        let published = self.cluster.published(CAPACITY_FACT);
        capacities.extend(published.clone());

        let records = self.cluster.member_records();
        capacities.retain(|node_id, _| match records.iter().find(|it| it.node_id == *node_id) {
            Some(record) => !record.has_ended(),
            // A peer that has died just before this node joined has no record here, so no removal would end it.
            None => published.contains_key(node_id) || self.counts_absent(),
        });
        capacities.clone()
    }

    /// Whether members that gossip has forgotten still limit the configuration.
    pub(super) fn counts_absent(&self) -> bool {
        self.started_at.elapsed() < ABSENCE_MAX
    }

    async fn keep_file(&self) {
        let mut changes = self.cluster.member_changes();
        loop {
            let version = self.cluster.member_records_version();
            let capacities = self.capacities();
            let _ = self.file.store(self.cluster.member_records(), capacities.clone()).wait(HANG_TIME).await;
            sleep(WRITE_PAUSE).await;

            let changed = async {
                while self.cluster.member_records_version() == version && self.capacities() == capacities {
                    changes.next().await;
                }
            };
            let _ = timeout(REFRESH_INTERVAL, changed).await;
        }
    }
}

/// Returns the records that the last process has left on the disk.
pub(crate) fn records_on_disk(settings: &Settings) -> Vec<MemberRecord> {
    // Only a writer needs the id of the node.
    let file = member_file(settings, String::new());
    file.map(|file| file.load().into_records(unix_ms())).unwrap_or_default()
}

/// `None` for a node without a mesh.
fn member_file(settings: &Settings, node_id: String) -> Option<MemberFile> {
    Some(MemberFile {
        seeds: cluster::seeds(&settings.cluster, settings.cluster.listen?.port()),
        path: settings.node.prefix.join("peers.json"),
        node_id,
        writer: FileWriter::default(),
    })
}
