//! Reports the changes that a restore or a failover of PostgreSQL has undone: lists them in the log, and saves the
//! replaced configuration under `prefix` as a file for `tidegate config db_import`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::node_files::NodeFile;
use tidegate_base::pace;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::write_watch::{self, HANG_TIME};
use tidegate_entity::{Entity, Kind, declarative};
use tidegate_plugins::bundled;
use tidegate_proto::Revision;
use tidegate_store::ledger::Ledger;
use tidegate_store::ledger::replacement::{Replacement, ReplacementEffect, differences};
use tidegate_store::local_snapshot::ForeignSnapshot;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio_util::sync::CancellationToken;

/// Start and end of the names of saved files. The time between them makes the names sort by age.
const FILE_NAME: (&str, &str) = ("replaced-", ".yml");
/// Maximum number of saved files, and of their bytes together: a tenth of the smallest volume. The oldest files are
/// removed, but never the newest.
const FILES_MAX: usize = 5;
const FILES_BYTES_MAX: u64 = 100_000_000;
/// Maximum number of entities that the log lists for one replacement. The file lists all.
const LOGGED_MAX: usize = 100;

static WRITER: LazyLock<FileWriter> = LazyLock::new(FileWriter::default);

/// The entities that a replacement has changed, with its effect on each.
type UndoneChanges = [(ReplacementEffect, Arc<Entity>)];

/// Records each write as progress, so that a long file does not count as a hanging write.
struct ProgressingFile<'a> {
    file: &'a mut File,
    path: &'a Path,
}

struct ReplacementWatch {
    ledger: Arc<Ledger>,
    prefix: PathBuf,
    moved_from: Option<ForeignSnapshot>,
    replacements: broadcast::Receiver<Arc<Replacement>>,
    stop: CancellationToken,
}

/// Reports each replacement from now on. `moved_from` is the last configuration that the node had from a database at
/// another address. It counts as replaced if the new database has an older revision.
pub fn start(ledger: &Arc<Ledger>, prefix: PathBuf, moved_from: Option<ForeignSnapshot>, supervisor: &Supervisor) {
    let (ledger, replacements, stop) = (ledger.clone(), ledger.replacements(), supervisor.stopping());
    let watch = ReplacementWatch { ledger, prefix, moved_from, replacements, stop };
    supervisor.spawn_graceful("undone changes", watch, |watch| Box::pin(run(watch)));
}

async fn run(ReplacementWatch { ledger, prefix, moved_from, replacements, stop }: &mut ReplacementWatch) {
    if let Some(foreign) = moved_from.take() {
        let loaded = async { ledger.revisions().wait_for(|revision| *revision != Revision::default()).await.is_ok() };
        if stop.run_until_cancelled(loaded).await == Some(true) {
            let ledger = ledger.clone();
            report(prefix.clone(), move || replacement_of(&foreign, &ledger)).await;
        }
    }
    loop {
        match stop.run_until_cancelled(replacements.recv()).await {
            Some(Ok(replacement)) => report(prefix.clone(), || Some(replacement)).await,
            Some(Err(RecvError::Lagged(count))) => {
                tracing::error!(count, "cannot save replaced configurations: the history changes too often");
            }
            Some(Err(RecvError::Closed)) | None => return,
        }
    }
}

/// Returns the move to another database as a replacement, if that database has an older revision.
fn replacement_of(moved_from: &ForeignSnapshot, ledger: &Ledger) -> Option<Arc<Replacement>> {
    let after = ledger.contents();
    let before = moved_from.load(ledger.known_entities())?;
    (after.revision < before.revision).then(|| Arc::new(Replacement { before, after }))
}

async fn report(prefix: PathBuf, replacement: impl FnOnce() -> Option<Arc<Replacement>> + Send + 'static) {
    let work = move || replacement().map(|replacement| save_and_log(&prefix, &replacement));
    if let Err(error) = pace::run_in_background(work).await {
        tracing::error!(%error, "cannot save the replaced configuration");
    }
}

fn save_and_log(prefix: &Path, replacement: &Arc<Replacement>) {
    let Replacement { before, after } = &**replacement;
    let mut undone = differences(&before.entities, &after.entities);
    undone.retain(|(_, entity)| !entity.kind().is_history() && entity.kind() != Kind::BILLING_ANCHORS);
    if undone.is_empty() {
        return;
    }

    let undone: Arc<UndoneChanges> = undone.into();
    let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let path = prefix.join(format!("{}{time}-{}{}", FILE_NAME.0, before.revision, FILE_NAME.1));
    let saved = save(path.clone(), replacement.clone(), undone.clone());
    for (effect, entity) in undone.iter().take(LOGGED_MAX) {
        tracing::warn!("undone change: {}", describe(*effect, entity));
    }

    let file = path.display();
    let entities = undone.len();
    let before = before.revision;
    let revision = after.revision;
    let has_reappeared = undone.iter().any(|(effect, _)| *effect == ReplacementEffect::Reappeared);
    let next_step = if has_reappeared { "; then delete the entities that reappeared" } else { "" };
    match saved {
        Ok(()) => tracing::warn!(
            entities,
            %before,
            %revision,
            "the database lacks changes that were in effect: {file} lists them and has the previous configuration; \
             `tidegate config db_import {file}` restores it{next_step}"
        ),
        Err(error) => tracing::error!(
            entities,
            %before,
            %revision,
            "the database lacks changes that were in effect, and the previous configuration is only in memory until \
             the node can write {file}: {error}"
        ),
    }
    if let Err(error) = remove_old_files(prefix) {
        tracing::warn!(%error, "cannot remove old replaced configurations from {}", prefix.display());
    }
}

/// Returns the result of the first attempt. After a failure, the write is repeated.
fn save(path: PathBuf, replacement: Arc<Replacement>, undone: Arc<UndoneChanges>) -> io::Result<()> {
    let pending = WRITER.submit(path.clone(), move || {
        pace::lower_priority();
        write_file(&path, |out| write_replaced(&replacement, &undone, out))
    });
    pending.wait_blocking(HANG_TIME)
}

fn write_replaced(replacement: &Replacement, undone: &UndoneChanges, mut out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "# The configuration at revision {}, which revision {} has replaced.\n\
         # `tidegate config db_import FILE` restores the removed and the reverted entities.\n\
         # An import deletes nothing: delete the entities that reappeared yourself.",
        replacement.before.revision, replacement.after.revision
    )?;
    for (effect, entity) in undone {
        writeln!(out, "# {}", describe(*effect, entity))?;
    }
    declarative::export_to(&replacement.before.entities, &bundled::declarations(), &mut out)
}

/// Creates or replaces a saved file with what `write` streams into it.
pub fn write_file(path: &Path, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let buffered = |file: &mut File| {
        let mut out = pace::yielding_writer(ProgressingFile { file, path });
        write(&mut out)?;
        out.flush()
    };
    durable_file::replace_with(path, buffered).map(drop)
}

impl Write for ProgressingFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write_watch::note_progress(self.path);
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns one line with the effect, the kind, the id and the name of an entity. Contains no credentials.
fn describe(effect: ReplacementEffect, entity: &Entity) -> String {
    let doc = entity.doc();
    let name = ["name", "username"].iter().find_map(|field| doc.get(*field)?.as_str());
    let name = name.map(|name| format!(" {name:?}")).unwrap_or_default();
    format!("{} {} {}{name}", effect.name(), entity.kind().name, entity.id())
}

/// Returns the names of the saved files, the oldest first.
pub fn saved_files(prefix: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(prefix)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut saved: Vec<String> =
        names.filter(|name| name.starts_with(FILE_NAME.0) && NodeFile::named(name).is_some()).collect();
    saved.sort_unstable();
    Ok(saved)
}

fn remove_old_files(prefix: &Path) -> io::Result<()> {
    let mut bytes = 0;
    for (newer, name) in saved_files(prefix)?.iter().rev().enumerate() {
        let path = prefix.join(name);
        bytes += path.metadata()?.len();
        if newer >= FILES_MAX || newer > 0 && bytes > FILES_BYTES_MAX {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_name_stays_within_its_line() {
        let text = json!({ "id": Uuid::nil(), "username": "a\nb\u{2028}\u{1b}" }).to_string();
        assert_eq!(
            describe(ReplacementEffect::Removed, &Entity::from_text(Kind::CONSUMERS, &text).unwrap()),
            r#"removed consumers 00000000-0000-0000-0000-000000000000 "a\nb\u{2028}\u{1b}""#
        );
    }

    #[test]
    fn the_saved_files_are_bounded_in_bytes_but_the_newest_stays() {
        let check = |megabytes: &[u64], expected: usize| {
            let prefix = tempfile::tempdir().unwrap();
            let name = |day: usize| format!("replaced-2026010{day}T000000Z-1.5.yml");
            for (day, len) in (1..).zip(megabytes) {
                File::create(prefix.path().join(name(day))).unwrap().set_len(len * 1_000_000).unwrap();
            }
            remove_old_files(prefix.path()).unwrap();
            let newest = (1..=megabytes.len()).skip(megabytes.len() - expected).map(name);
            assert_eq!(saved_files(prefix.path()).unwrap(), Vec::from_iter(newest));
        };
        check(&[1, 40, 40, 40], 2);
        check(&[1, 700], 1);
    }

    #[test]
    fn only_the_oldest_saved_files_are_removed() {
        let prefix = tempfile::tempdir().unwrap();
        let saved: Vec<String> = (1..=7).map(|day| format!("replaced-2026010{day}T000000Z-1.5.yml")).collect();
        for name in saved.iter().map(String::as_str).chain(["replaced-1.yml"]) {
            fs::write(prefix.path().join(name), "").unwrap();
        }
        remove_old_files(prefix.path()).unwrap();
        let kept: Vec<bool> = saved.iter().map(|name| prefix.path().join(name).exists()).collect();
        assert_eq!(kept, [false, false, true, true, true, true, true]);
        assert!(prefix.path().join("replaced-1.yml").exists());
    }
}
