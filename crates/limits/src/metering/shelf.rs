//! The parts that this node has: one file for each, and their heads in memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::metering::files::{BufferedFiles, PartSource, UsageFiles};
use crate::metering::message::UsagePiece;
use crate::metering::part::{Increment, PartHead, PartId, PartReader, PartWriter, damage, is_damage};

/// Number of days after which the hours of a day are folded into their sum.
pub const HOURLY_DAYS: u32 = 35;
/// A part is rewritten when its increments have this many times the bytes of its blocks, within these bounds. A rewrite
/// reads all blocks, and each page of a report reads all increments.
const TAIL_RATIO: usize = 4;
const TAIL_LEN_MIN: usize = 256 << 10;
const TAIL_LEN_MAX: usize = 1 << 20;
/// Maximum number and bytes of the increments that stay in memory for copies that are a little behind.
const RECENT_MAX: usize = 2_048;
const RECENT_LEN_MAX: usize = 8 << 20;

/// The parts that reports could not read.
pub(super) type Suspects = Arc<Mutex<BTreeSet<PartId>>>;

pub(super) struct Shelf {
    pub files: Arc<BufferedFiles>,
    parts: BTreeMap<PartId, ShelvedPart>,
    /// Ids of the usage files that are unreadable or missing. An id is removed when a peer or the database supplies an
    /// intact copy, or when the file's day expires.
    pub damaged: BTreeSet<PartId>,
    pub suspects: Suspects,
    recent: RecentIncrements,
    /// The error of the last write, if the data could not be buffered in memory either.
    pub failure: Option<String>,
    /// The error from listing the folder. While it is set, any file may be missing from `parts`.
    pub list_failure: Option<String>,
}

struct ShelvedPart {
    head: PartHead,
    sorted_len: usize,
    /// Bytes of the increments; `None` if an incomplete write follows them.
    tail_len: Option<usize>,
}

/// An increment that is encoded.
#[derive(Clone)]
pub(super) struct EncodedIncrement {
    pub id: PartId,
    pub after: u64,
    pub version: u64,
    pub bytes: Vec<u8>,
}

/// The oldest first.
#[derive(Default)]
struct RecentIncrements {
    increments: VecDeque<EncodedIncrement>,
    len: usize,
}

impl Shelf {
    pub(super) fn load(files: Arc<dyn UsageFiles>) -> Self {
        let mut shelf = Self {
            files: Arc::new(BufferedFiles::new(files)),
            parts: BTreeMap::new(),
            damaged: BTreeSet::new(),
            suspects: Suspects::default(),
            recent: RecentIncrements::default(),
            failure: None,
            list_failure: None,
        };
        shelf.scan();
        shelf
    }

    /// Reads the heads of all files, and sets `list_failure`.
    pub(super) fn scan(&mut self) {
        self.list_failure = self.read_heads().err().map(|error| error.to_string());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.damaged.is_empty()
    }

    pub(super) fn head(&self, id: PartId) -> Option<&PartHead> {
        self.parts.get(&id).map(|part| &part.head)
    }

    /// Returns the version of a part; 0 if there is none.
    pub(super) fn version(&self, id: PartId) -> u64 {
        self.head(id).map_or(0, |head| head.version)
    }

    /// Returns the heads from a day on, in the order of their ids.
    pub(super) fn heads(&self, day: u32) -> impl DoubleEndedIterator<Item = (PartId, &PartHead)> {
        self.parts.range(PartId { day, process: 0 }..).map(|(id, part)| (*id, &part.head))
    }

    /// Stores a piece if it is the next increment, or a greater copy. `is_durable`: whether to wait for the disk.
    pub(super) fn take(&mut self, piece: &UsagePiece, is_durable: bool) -> io::Result<()> {
        if piece.is_whole {
            let reader = PartReader::new(Cursor::new(&piece.bytes))?;
            if reader.head.version > self.version(reader.head.id()) {
                // Not the bytes as they are, because they are not checked.
                let (head, bytes) = reader.rewritten(None, false)?;
                self.replace(head, &bytes)?;
            }
            return Ok(());
        }
        let mut rest = &piece.bytes[..];
        let increment = Increment::decode(&mut rest)?;
        let id = increment.head.id();
        let after = increment.after;
        let version = increment.head.version;
        if after == self.version(id) {
            let bytes = piece.bytes[..piece.bytes.len() - rest.len()].to_vec();
            self.append(increment, &bytes, is_durable)?;
            self.recent.push(EncodedIncrement { id, after, version, bytes });
        }
        Ok(())
    }

    /// Returns what brings a copy of a part from the version `after` to that of the shelf. Empty if that cannot be read.
    pub(super) fn excerpt(&mut self, id: PartId, after: u64) -> Vec<UsagePiece> {
        let (pieces, reached) = follow(&self.recent.increments, id, after);
        if reached >= self.version(id) { pieces } else { Vec::from_iter(self.whole(id)) }
    }

    pub(super) fn whole(&mut self, id: PartId) -> Option<UsagePiece> {
        let (_, bytes) = self.rewritten(id, None, false).ok()?;
        Some(UsagePiece { bytes, is_whole: true })
    }

    /// Rewrites one part that is due, if there is one: to fold its hours, or because its increments have ended.
    pub(super) fn tidy(&mut self, today: u32) {
        for id in std::mem::take(&mut *self.suspects.clone().locked()) {
            // A report may have failed because the part has just expired.
            if self.parts.contains_key(&id) {
                let _ = self.rewritten(id, None, false);
            }
        }
        let is_old = |head: &PartHead| head.day.saturating_add(HOURLY_DAYS) < today;
        let due = self.parts.iter().find(|(_, ShelvedPart { head, tail_len, .. })| {
            let is_over = head.has_ended || head.day.saturating_add(1) < today || head.closed_s >= head.end_s();
            is_old(head) && !head.is_folded || is_over && *tail_len != Some(0)
        });
        if let Some((id, is_folding)) = due.map(|(id, part)| (*id, is_old(&part.head)))
            && let Ok((head, bytes)) = self.rewritten(id, None, is_folding)
        {
            let _ = self.replace(head, &bytes);
        }
    }

    /// Merges the increments of a part into its blocks. Damage at its end then no longer looks like an incomplete write.
    pub(super) fn seal(&mut self, id: PartId) {
        if self.parts.get(&id).is_some_and(|part| part.tail_len != Some(0))
            && let Ok((head, bytes)) = self.rewritten(id, None, false)
        {
            let _ = self.replace(head, &bytes);
        }
    }

    /// Removes the parts of the oldest day, if that is before `first_day`.
    pub(super) fn expire(&mut self, first_day: u32) {
        let ids = || self.parts.keys().chain(&self.damaged).copied();
        let oldest = ids().map(|id| id.day).min().filter(|day| *day < first_day);
        for id in Vec::from_iter(ids().filter(|id| Some(id.day) == oldest)) {
            if self.files.remove(id).is_ok() {
                self.parts.remove(&id);
                self.damaged.remove(&id);
            }
        }
    }

    fn read_heads(&mut self) -> io::Result<()> {
        let listed = BTreeSet::from_iter(self.files.list()?);
        let once_damaged = BTreeSet::from_iter(self.files.list_damaged()?);
        for id in listed.union(&once_damaged) {
            match self.read_head(*id, once_damaged.contains(id)) {
                Ok(part) => _ = self.parts.insert(*id, part),
                Err(error) => self.set_aside(*id, &error),
            }
        }
        Ok(())
    }

    fn read_head(&self, id: PartId, checks_blocks: bool) -> io::Result<ShelvedPart> {
        let mut reader = self.reader(id)?;
        if checks_blocks {
            for block in reader.blocks(Uuid::nil()) {
                block?;
            }
        }

        let tail_len = reader.increments(drop)?;
        Ok(ShelvedPart { sorted_len: reader.sorted_len() as usize, head: reader.head, tail_len })
    }

    fn append(&mut self, increment: Increment, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        let id = increment.head.id();
        let Some(part) = self.parts.get_mut(&id) else {
            let mut writer = PartWriter::default();
            writer.add_later(increment.entries);
            return self.replace(increment.head.clone(), &writer.finish(increment.head));
        };
        let tail_len_max = (TAIL_RATIO * part.sorted_len).clamp(TAIL_LEN_MIN, TAIL_LEN_MAX);
        let has_room = |len: &usize| *len < tail_len_max && !part.head.is_folded;
        if let Some(tail_len) = part.tail_len.take_if(|len| has_room(len))
            && self.files.append(id, bytes, is_durable).is_ok()
        {
            part.head = increment.head;
            part.tail_len = Some(tail_len + bytes.len());
            return self.note(Ok(()));
        }
        let (head, bytes) = self.rewritten(id, Some(increment), false)?;
        self.replace(head, &bytes)
    }

    fn replace(&mut self, head: PartHead, bytes: &[u8]) -> io::Result<()> {
        let id = head.id();
        let written = self.files.replace(id, bytes);
        self.note(written)?;
        self.damaged.remove(&id);
        self.parts.insert(id, ShelvedPart { head, sorted_len: bytes.len(), tail_len: Some(0) });
        Ok(())
    }

    fn rewritten(&mut self, id: PartId, next: Option<Increment>, is_folding: bool) -> io::Result<(PartHead, Vec<u8>)> {
        let expected = next.as_ref().map_or(self.version(id), |next| next.head.version);
        let read = self.reader(id).and_then(|reader| reader.rewritten(next, is_folding));
        let read =
            read.and_then(|read| if read.0.version < expected { Err(damage("its end is lost")) } else { Ok(read) });
        read.inspect_err(|error| {
            if is_damage(error) || error.kind() == io::ErrorKind::NotFound {
                self.set_aside(id, error);
            }
        })
    }

    fn reader(&self, id: PartId) -> io::Result<PartReader<Box<dyn PartSource>>> {
        let reader = PartReader::new(self.files.open(id)?)?;
        if reader.head.id() == id { Ok(reader) } else { Err(damage("it has the name of another part")) }
    }

    /// Treats a part as absent, so that it is fetched again. Its day is not final until then.
    fn set_aside(&mut self, id: PartId, error: &io::Error) {
        tracing::warn!("cannot read the file usage/{}: {error}: fetching it from the other copies", id.file_name());
        self.parts.remove(&id);
        self.damaged.insert(id);

        if let Err(error) = self.files.keep_damaged(id) {
            tracing::warn!("cannot keep a copy of the file usage/{}: {error}", id.file_name());
        }
    }

    fn note(&mut self, written: io::Result<()>) -> io::Result<()> {
        self.failure = written.as_ref().err().map(ToString::to_string);
        written
    }
}

impl RecentIncrements {
    fn push(&mut self, increment: EncodedIncrement) {
        self.len += increment.bytes.len();
        self.increments.push_back(increment);
        while self.increments.len() > RECENT_MAX || self.len > RECENT_LEN_MAX {
            self.len -= self.increments.pop_front().map_or(self.len, |oldest| oldest.bytes.len());
        }
    }
}

impl PartId {
    /// Returns the name of the part's file, such as `2027-01-31.9f3c0d5e7a1b2c48`.
    pub fn file_name(self) -> String {
        let midnight = jiff::Timestamp::from_second(i64::from(self.day) * 86_400).unwrap_or(jiff::Timestamp::MAX);
        format!("{}.{:016x}", midnight.strftime("%F"), self.process)
    }

    /// The inverse of `file_name`.
    pub fn from_file_name(name: &str) -> Option<Self> {
        let (date, process) = name.split_once('.')?;
        let midnight: jiff::Timestamp = format!("{date}T00:00:00Z").parse().ok()?;
        let day = u32::try_from(midnight.as_second() / 86_400).ok()?;
        let process = u64::from_str_radix(process, 16).ok()?;
        Some(Self { day, process }).filter(|id| id.file_name() == name)
    }
}

/// Returns the increments of a part that follow a version without a gap, and the version that they reach.
pub(super) fn follow(increments: &VecDeque<EncodedIncrement>, id: PartId, mut after: u64) -> (Vec<UsagePiece>, u64) {
    let mut pieces = Vec::new();
    for increment in increments {
        if (increment.id, increment.after) == (id, after) {
            pieces.push(increment.piece());
            after = increment.version;
        }
    }
    (pieces, after)
}

impl EncodedIncrement {
    pub(super) fn piece(&self) -> UsagePiece {
        UsagePiece { bytes: self.bytes.clone(), is_whole: false }
    }
}
