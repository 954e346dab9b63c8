//! Reads the lines of a period that one page of rows needs.
//!
//! A page keeps the smallest rows after a given one, so its memory does not depend on the period. Rows and blocks are both
//! sorted by consumer, so all pages together read each block about once.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::meter::entry::UsageNames;
use crate::meter::line::UsageLine;
use crate::metering::erasures::ErasedCustomers;
use crate::metering::files::{PartSource, UsageFiles};
use crate::metering::head::{PartDetails, PartId};
use crate::metering::message::PartVersion;
use crate::metering::part::PartReader;
use crate::metering::shelf::Suspects;
use crate::metering::standing::UsageStanding;

/// The parts of a period. Reading them needs no lock, and blocks.
pub struct UsagePeriod {
    /// Whole hours or the bounds of a quota's periods, in Unix seconds, without the days that have expired.
    pub range: Range<u64>,
    pub standing: UsageStanding,
    /// Whether usage of the period that was asked for may have expired.
    pub has_expired: bool,
    /// In ascending order.
    pub(super) parts: Vec<ListedPart>,
    pub(super) files: Arc<dyn UsageFiles>,
    pub(super) suspects: Suspects,
    pub(super) erased: ErasedCustomers,
}

pub(super) struct ListedPart {
    pub id: PartId,
    pub incarnation: u64,
    pub version: u64,
    pub is_folded: bool,
    pub details: PartDetails,
}

/// A page that is being summed.
pub(super) trait OpenPage {
    /// Returns the only consumers of the page, if there is a filter, and the first one that it may have.
    fn consumers(&self) -> (Option<&BTreeSet<Uuid>>, Uuid);

    /// Whether neither this consumer nor a greater one can be on the page.
    fn ends_before(&self, consumer: Uuid) -> bool;

    fn add(&mut self, line: &UsageLine);
}

pub(super) type FileReader = PartReader<Box<dyn PartSource>>;

impl UsagePeriod {
    /// Returns the customers that had this username or `custom_id`, each with its last such names.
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
            self.open(part, |mut reader| {
                for block in reader.blocks_with_text(name) {
                    search(block?);
                }
                reader.increments(&mut search).map(drop)
            })?;
        }
        Ok(found)
    }

    /// Returns the versions that another copy needs in order to have the same usage.
    pub fn versions(&self) -> Vec<PartVersion> {
        self.parts.iter().map(|it| PartVersion::new(it.id, it.version).with_details(it.details.are_complete)).collect()
    }

    pub(super) fn open(
        &self,
        part: &ListedPart,
        read: impl FnOnce(FileReader) -> io::Result<()>,
    ) -> Result<(), String> {
        self.files.open(part.id).and_then(PartReader::new).and_then(read).map_err(|error| {
            self.suspects.locked().insert(part.id);
            format!("cannot read the file usage/{}: {error}: ask again, or ask another node", part.id.file_name())
        })
    }

    /// Adds the lines of a part that may belong to a page.
    pub(super) fn fill<P: OpenPage>(&self, mut reader: FileReader, page: &mut P) -> io::Result<()> {
        let (only, first) = page.consumers();
        let only = only.cloned();
        let add = |page: &mut P, lines: Vec<UsageLine>| {
            for mut line in lines {
                if only.as_ref().is_none_or(|only| only.contains(&line.key.consumer)) {
                    self.erased.apply(&mut line);
                    page.add(&line);
                }
            }
        };

        let blocks: Box<dyn Iterator<Item = _>> = match &only {
            Some(consumers) => Box::new(reader.blocks_of(consumers)),
            None => Box::new(reader.blocks_from(first)),
        };
        for block in blocks {
            let block = block?;
            let last = block.last().map(|last| last.key.consumer);
            add(page, block);
            if last.is_some_and(|last| page.ends_before(last)) {
                break;
            }
        }
        reader.increments(|lines| add(page, lines)).map(drop)
    }
}
