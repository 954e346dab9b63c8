//! Lets a deployment skip the merge if Kong's entities are those of the last import. PostgreSQL computes the hashes that
//! show this, so no entity is read.
//!
//! Settings, options and writes in tidegate need no hash: a deployment imports only rows that Kong has changed.

use std::sync::Arc;

use tidegate_base::clock::unix_ms;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_store::StoreError;
use tidegate_store::postgres::{ImportRecord, PostgresAccess, PostgresStore, RecordSupplement};

use crate::cli::import_kong::counts::EarlierCounts;
use crate::cli::import_kong::reading;

/// What is left to merge.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Backlog {
    Nothing,
    /// Tokens, sessions and ACME's storage.
    Issued,
    Configuration,
}

/// Compares Kong's tables with the record of the last import. If only counters have changed, imports them.
pub(super) async fn take(
    source: &PostgresAccess,
    store: &PostgresStore,
    plugins: &Plugins,
) -> Result<Backlog, StoreError> {
    let records = store.import_records();
    let tables = reading::open(source).await?;
    let digest = tables.digest().await?;
    if records.last_digest().await?.as_ref() != Some(&digest) {
        return Ok(Backlog::Configuration);
    }
    let fingerprint = &tables.fingerprint(unix_ms() / 1_000).await?;
    let Some(last) = records.last_fingerprint().await?.filter(|last| last.issued == fingerprint.issued) else {
        return Ok(Backlog::Issued);
    };
    if last.counters == fingerprint.counters {
        return Ok(Backlog::Nothing);
    }

    let kong = Arc::new(reading::plugins(&tables, plugins).await?);
    let number = records.last_number().await? + 1;
    let growth = EarlierCounts::load(store).await?.growth(&tables, &kong, number).await?;
    let record = ImportRecord {
        number,
        kong_schema: source.options.schema.as_deref().unwrap_or_default(),
        digest: Some(&digest),
        bases: &[],
        counts: &growth.counts,
        book: &growth.book,
    };
    records.attach_with(&record, RecordSupplement { fingerprint, kong, adopted: Vec::new() });
    records.finish(false).await?;
    Ok(Backlog::Nothing)
}
