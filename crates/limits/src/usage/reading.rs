//! Reads the lines of usage that one page of a report needs.
//!
//! A page keeps only the first rows after the previous page's last row, so its memory does not grow with the period.
//! Rows and blocks are both sorted by consumer, so all pages together read each block about once. The lines of an
//! evicted part come from the database, which sends only the lines of the consumers that may be on the page.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::usage::erasures::ErasedCustomers;
use crate::usage::eviction::{LineFilter, LineVisitor, UsageDatabase};
use crate::usage::files::{PartSource, UsageFiles};
use crate::usage::finality::UsageStanding;
use crate::usage::head::{PartDetails, PartId, PartRank};
use crate::usage::message::PartVersion;
use crate::usage::month_sums::KeptSums;
use crate::usage::part::PartReader;
use crate::usage::segments::{SegmentStore, Suspects};
use tidegate_counters::usage::entry::UsageNames;
use tidegate_counters::usage::line::UsageLine;

/// The parts of a period, from which a report is read. Reading does not lock the persister, but it blocks, so it must
/// not run in an asynchronous task.
pub struct UsagePeriod {
    /// The range that is reported, in Unix seconds. Its bounds are whole hours or bounds of quota periods, and it
    /// excludes expired days.
    pub range: Range<u64>,
    pub standing: UsageStanding,
    /// Whether usage of the period that was asked for may have expired.
    pub has_expired: bool,
    /// The parts of the period's days, sorted by id.
    pub(super) parts: Vec<ListedPart>,
    pub(super) files: Arc<dyn UsageFiles>,
    pub(super) database: Option<Arc<dyn UsageDatabase>>,
    pub(super) suspects: Suspects,
    pub(super) erased: ErasedCustomers,
    pub(super) month_sums: KeptSums,
    /// The first day whose parts may still grow. The parts of earlier days seldom change, so their sums are cached.
    pub(super) first_open_day: u32,
}

pub(super) struct ListedPart {
    pub id: PartId,
    pub incarnation: u64,
    pub region: String,
    pub version: u64,
    pub is_folded: bool,
    pub is_evicted: bool,
    pub details: PartDetails,
}

/// A page of a report or of statements, to which lines of usage are still being added.
pub(super) trait OpenPage: Send {
    /// Returns the consumer ids to which a filter restricts the page, if any, and the least id that the page accepts.
    fn consumers(&self) -> (Option<&BTreeSet<Uuid>>, Uuid);

    /// Returns the greatest consumer id whose lines the page still accepts; `None` if it has no such bound yet.
    fn last_consumer(&self) -> Option<Uuid>;

    fn add(&mut self, line: &UsageLine);

    /// Called after the last line of a file, with the rank of the version that was read. That version may be newer than
    /// the one in `ListedPart`.
    fn end_file(&mut self, _rank: PartRank) {}
}

type FileReader = PartReader<Box<dyn PartSource>>;

/// The details of the part that was read if its hourly totals were summed up (folded); otherwise `None`.
pub(super) type FoldedDetails = Option<PartDetails>;

enum LineSource<'a> {
    File(Box<FileReader>),
    Database(&'a dyn UsageDatabase),
}

impl ListedPart {
    pub(super) fn of(segments: &SegmentStore, id: PartId) -> Option<Self> {
        let head = segments.head(id)?;
        Some(Self {
            id,
            incarnation: head.incarnation,
            region: head.region.clone(),
            version: head.version,
            is_folded: head.is_folded,
            is_evicted: segments.is_stub(id),
            details: segments.details(id)?.clone(),
        })
    }

    pub(super) fn rank(&self) -> PartRank {
        PartRank { version: self.version, has_details: self.details.are_complete }
    }

    /// Reads the lines of this part from the database. Fails if the database has an older version or none, because the
    /// sums would be too small.
    fn read_from(
        &self,
        database: &dyn UsageDatabase,
        filter: &LineFilter,
        visit: LineVisitor<'_>,
    ) -> Result<FoldedDetails, String> {
        let day = self.id.date();
        let stored = database.read(self.id, filter, visit).map_err(|error| {
            format!(
                "cannot read the usage of {day}, which this node has left to the database: {error}: ask again when the \
                 database answers, or ask for later days"
            )
        })?;
        match stored.filter(|(head, details)| details.rank(head) >= self.rank()) {
            Some((head, details)) => Ok(head.is_folded.then_some(details)),
            None => Err(format!("neither this node nor the database has all usage of {day}: ask again")),
        }
    }
}

impl UsagePeriod {
    /// Returns the customers that had `name` as their username or `custom_id`, each with the names in its last matching
    /// line.
    pub fn customers_named(&self, name: &str) -> Result<BTreeMap<Uuid, UsageNames>, String> {
        let mut found = BTreeMap::new();
        let mut search = |lines: Vec<UsageLine>| {
            for UsageLine { key, names, .. } in lines {
                let has_name = [&names.username, &names.custom_id].into_iter().flatten().any(|own| own == name);
                if has_name && !self.erased.contains(key.consumer) {
                    found.insert(key.consumer, names);
                }
            }
        };
        for part in &self.parts {
            match self.open(part)? {
                LineSource::File(mut reader) => {
                    search_file(&mut reader, name, &mut search).map_err(|error| self.unreadable(part, &error))?;
                }
                LineSource::Database(database) => {
                    part.read_from(database, &LineFilter::Named(name.to_owned()), &mut search)?;
                }
            }
        }
        Ok(found)
    }

    /// Returns the version of each part of the period.
    pub fn versions(&self) -> Vec<PartVersion> {
        self.parts.iter().map(|it| PartVersion::new(it.id, it.version).with_details(it.details.are_complete)).collect()
    }

    /// Adds to `page` the lines of `part` that may belong on it, from the file or, if the part is evicted, from the
    /// database.
    pub(super) fn fill(&self, part: &ListedPart, page: &mut impl OpenPage) -> Result<FoldedDetails, String> {
        let (only, first) = page.consumers();
        let only = only.cloned();
        match self.open(part)? {
            LineSource::File(mut reader) => {
                self.fill_from_file(&mut reader, only.as_ref(), page).map_err(|error| self.unreadable(part, &error))?;
                page.end_file(reader.details.rank(&reader.head));
                Ok(reader.head.is_folded.then_some(reader.details))
            }
            LineSource::Database(database) => {
                let last = page.last_consumer().unwrap_or(Uuid::max());
                let filter = only.clone().map_or(LineFilter::Between(first..=last), LineFilter::Among);
                part.read_from(database, &filter, &mut |lines| self.add(lines, only.as_ref(), page))
            }
        }
    }

    fn open(&self, part: &ListedPart) -> Result<LineSource<'_>, String> {
        let database = self.database.as_deref().map(LineSource::Database);
        if part.is_evicted {
            return database.ok_or_else(|| format!("the usage of {} is only in PostgreSQL", part.id.date()));
        }

        self.files.open(part.id).and_then(PartReader::new).map(Box::new).map(LineSource::File).or_else(|error| {
            let sentence = self.unreadable(part, &error);
            // The part may have been evicted since the report began.
            database.filter(|_| error.kind() == io::ErrorKind::NotFound).ok_or(sentence)
        })
    }

    /// Marks the file of a part for a check by the segment store, and returns the error for the report.
    fn unreadable(&self, part: &ListedPart, error: &io::Error) -> String {
        self.suspects.locked().insert(part.id);
        format!("cannot read the file usage/{}: {error}: ask again, or ask another node", part.id.file_name())
    }

    fn fill_from_file(
        &self,
        reader: &mut FileReader,
        only: Option<&BTreeSet<Uuid>>,
        page: &mut impl OpenPage,
    ) -> io::Result<()> {
        let blocks: Box<dyn Iterator<Item = _>> = match only {
            Some(consumers) => Box::new(reader.blocks_of(consumers)),
            None => Box::new(reader.blocks_from(page.consumers().1)),
        };
        for block in blocks {
            let block = block?;
            let last = block.last().map(|last| last.key.consumer);
            self.add(block, only, page);
            if page.last_consumer().is_some_and(|end| Some(end) < last) {
                break;
            }
        }
        reader.increments(|lines| self.add(lines, only, page)).map(drop)
    }

    fn add(&self, lines: Vec<UsageLine>, only: Option<&BTreeSet<Uuid>>, page: &mut impl OpenPage) {
        for mut line in lines {
            if only.is_none_or(|only| only.contains(&line.key.consumer)) {
                self.erased.apply(&mut line);
                page.add(&line);
            }
        }
    }
}

/// Calls `visit` with the lines of the blocks that contain `name`, and with the lines of all appended increments.
fn search_file(reader: &mut FileReader, name: &str, visit: LineVisitor<'_>) -> io::Result<()> {
    for block in reader.blocks_with_text(name) {
        visit(block?);
    }
    reader.increments(visit).map(drop)
}
