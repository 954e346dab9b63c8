//! Sets the disk budget of the usage persister, and lets reports read the evicted days from PostgreSQL.

use std::path::Path;
use std::sync::Arc;

use tidegate_limits::usage::eviction::{LineFilter, LineVisitor, StoredHead, UsageDatabase, UsageEviction};
use tidegate_limits::usage::head::PartId;
use tidegate_store::ledger::Ledger;
use tidegate_store::usage::UsageFolder;
use tokio::runtime::Handle;

use crate::settings::general::NodeSettings;

/// The default of `usage_max_size` in bytes. With it, the files of a node with 100,000 customers fill less than the 70 %
/// of 1 GB at which `fly.toml` extends the volume.
const FILES_LEN_DEFAULT: u64 = 300 << 20;
/// On a smaller disk, the default is its size divided by this.
const DISK_DIVISOR: u64 = 3;

struct BlockingDatabase {
    ledger: Arc<Ledger>,
    runtime: Handle,
}

pub(super) fn of(settings: &NodeSettings, ledger: &Arc<Ledger>) -> UsageEviction {
    let database = BlockingDatabase { ledger: ledger.clone(), runtime: Handle::current() };
    UsageEviction {
        files_len_max: settings.usage_len_max.unwrap_or_else(|| default_len(&settings.prefix)),
        stubs: Arc::new(UsageFolder::stubs(&settings.prefix)),
        database: ledger.store().usage_table().map(|_| Arc::new(database) as Arc<dyn UsageDatabase>),
    }
}

impl UsageDatabase for BlockingDatabase {
    fn read(&self, id: PartId, filter: &LineFilter, visit: LineVisitor<'_>) -> Result<Option<StoredHead>, String> {
        let Some(table) = self.ledger.store().usage_table() else { return Ok(None) };
        self.runtime.block_on(table.read_lines(id, filter, visit)).map_err(|error| error.to_string())
    }
}

fn default_len(prefix: &Path) -> u64 {
    let disk = rustix::fs::statvfs(prefix).ok().filter(|disk| disk.f_blocks > 0);
    let disk_len = disk.map_or(u64::MAX, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
    FILES_LEN_DEFAULT.min(disk_len / DISK_DIVISOR)
}
