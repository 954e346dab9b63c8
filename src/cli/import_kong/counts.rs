//! Turns Kong's counters into a count book.
//!
//! Each import is a process of its own that has ended, and counts only what Kong has added since the import before. Not
//! one process for all imports, because nodes fold an ended process and ignore its later totals.

use serde_json::Value;
use tidegate_base::clock::unix_ms;
use tidegate_entity::Doc;
use tidegate_entity::catalog::Catalog;
use tidegate_limits::checkpoint::{Checkpoint, CounterId, CountingProcess, HashKey, ProcessTable, Total};
use tidegate_limits::counter::{CounterOptions, Counters, Window};
use tidegate_plugins::traffic::kong_counters::KongLimits;
use tidegate_store::postgres::{ImportedCounts, KongTables, PostgresStore};
use tidegate_store::{Store, StoreError};

/// The counters of Kong that have grown since the last import.
pub(super) struct CountGrowth {
    pub counts: ImportedCounts,
    /// An encoded count book.
    pub book: Vec<u8>,
}

/// What the store has before an import.
#[derive(Default)]
pub(super) struct EarlierCounts {
    key: Option<HashKey>,
    counts: ImportedCounts,
}

impl EarlierCounts {
    pub(super) async fn load(store: &PostgresStore) -> Result<Self, StoreError> {
        let Some(table) = store.count_table() else { return Ok(Self::default()) };
        let books = table.load().await?.into_iter();
        let key = books.filter_map(|(_, bytes)| Checkpoint::decode(&mut &bytes[..]).ok()?.key).min();
        Ok(Self { key, counts: store.import_records().counts().await? })
    }

    /// Reads the counters for the import with this number.
    pub(super) async fn growth(
        self,
        tables: &KongTables,
        kong: &Catalog,
        number: u64,
    ) -> Result<CountGrowth, StoreError> {
        let now_ms = unix_ms();
        let now_s = now_ms / 1_000;
        // Nodes adopt the hash key with the smallest `created_ms`. A new key gets seconds there on purpose, so that it
        // wins over any key that a node has stored in a failed start before the import.
        let key = self.key.unwrap_or_else(|| HashKey { created_ms: now_s, bytes: CounterOptions::default().key });
        let hasher = Counters::new(CounterOptions { capacity: 1, key: key.bytes });
        let limits = KongLimits::of(kong);

        let mut processes = ProcessTable::default();
        let import = CountingProcess::new(&format!("kong-import-{number}"), 1, now_ms);
        let process = processes.insert(CountingProcess { ended_ms: now_ms, ..import });

        let mut counts = ImportedCounts::new();
        let mut totals = Vec::new();
        let receive = |row: Doc| {
            let value = row.get("value").and_then(Value::as_u64).unwrap_or(0);
            for continued in limits.counters(&row, &hasher).unwrap_or_default() {
                let window = Window::at(continued.period, now_s).any();
                let place = (continued.key, window.end_s());
                let count = value.saturating_sub(self.counts.get(&place).copied().unwrap_or(0));
                // Two spellings of an address are one counter, of which the book keeps the greater total.
                if count > 0 && counts.get(&place).is_none_or(|other| *other < value) {
                    counts.insert(place, value);
                    let counter = CounterId { key: continued.key, window, is_local: false };
                    totals.push(Total { counter, process, count, limit: continued.limit });
                }
            }
        };
        tables.read_counters(now_s, receive).await?;
        Ok(CountGrowth { counts, book: Checkpoint::new(Some(key), processes, totals).encode() })
    }
}
