//! The segment store: one file for each part that this node has, and the heads of all parts in memory.
//!
//! A *part* is the usage of one process on one day, and its *head* names the process, the day and the version. A file
//! has sorted blocks, followed by a *tail* of appended increments. A *rewrite* merges the tail into the blocks. A part
//! that was evicted to the database leaves a *stub*: a small file with the head, but without the usage
//! (`usage::eviction`).

mod stubs;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::usage::files::{BufferedFiles, PartSource, UsageFiles};
use crate::usage::head::{PartDetails, PartHead, PartId, PartRank, damage, is_damage};
use crate::usage::index::SegmentIndex;
use crate::usage::message::UsagePiece;
use crate::usage::month_sums::KeptSums;
use crate::usage::part::{PartChange, PartReader, PartWriter, WholePart};
use crate::usage::record::PartIncrement;

/// Number of days for which a part keeps hourly totals. After that they are summed up (folded) to save space.
pub const HOURLY_DAYS: u32 = 35;
/// A file is rewritten when its appended increments have this many times the bytes of its sorted blocks, but not below
/// `TAIL_LEN_MIN` bytes, and at `TAIL_LEN_MAX` at the latest. The ratio balances two costs: a rewrite reads all blocks,
/// and each page of a report reads all increments.
const TAIL_RATIO: usize = 4;
const TAIL_LEN_MIN: usize = 256 << 10;
const TAIL_LEN_MAX: usize = 1 << 20;
/// Maximum number, and maximum total bytes, of the recent increments kept in memory. A peer that is slightly behind
/// gets these in place of the whole part.
const RECENT_MAX: usize = 2_048;
const RECENT_LEN_MAX: usize = 8 << 20;
/// Work budget of one call of `erase_some`, in bytes rewritten. Searching a file is charged `SEARCH_LEN`, and rewriting
/// it is charged `WRITE_LEN` plus the length of its blocks.
const ERASURE_STEP_LEN: usize = 2 << 20;
const SEARCH_LEN: usize = 4 << 10;
const WRITE_LEN: usize = 16 << 10;

/// Ids of the parts whose files a report failed to read. `tidy` checks these files for damage.
pub(super) type Suspects = Arc<Mutex<BTreeSet<PartId>>>;

pub(super) struct SegmentStore {
    pub files: Arc<BufferedFiles>,
    stubs: Option<Arc<dyn UsageFiles>>,
    parts: BTreeMap<PartId, SegmentFile>,
    pub index: SegmentIndex,
    /// Ids of the usage files that are unreadable or missing. An id is removed when a peer or the database supplies an
    /// intact copy, or when the file's day expires.
    pub damaged: BTreeSet<PartId>,
    /// Ids of the evicted parts that the database lacked, or had only in an older version, when it last listed its
    /// parts.
    pub lost: BTreeSet<PartId>,
    pub suspects: Suspects,
    pub month_sums: KeptSums,
    recent: RecentIncrements,
    /// The error of the last write, if the data could not be buffered in memory either.
    pub failure: Option<String>,
    /// The error from listing the folder. While it is set, any file may be missing from `parts`.
    pub list_failure: Option<String>,
}

struct SegmentFile {
    head: PartHead,
    details: PartDetails,
    sorted_len: usize,
    /// Bytes of the increments; `None` if an incomplete write follows them.
    tail_len: Option<usize>,
    /// `Some` only for the stub of an evicted part: the Unix time in seconds from which some of its notes are obsolete,
    /// so that it can be rewritten without them.
    trim_s: Option<u64>,
}

/// An encoded increment, which takes the part `id` from version `after` to `version`.
#[derive(Clone)]
pub(super) struct EncodedIncrement {
    pub id: PartId,
    pub after: u64,
    pub version: u64,
    pub bytes: Vec<u8>,
}

/// The most recently stored increments, oldest first, and their total length in bytes.
#[derive(Default)]
struct RecentIncrements {
    increments: VecDeque<EncodedIncrement>,
    len: usize,
}

impl SegmentStore {
    /// Opens the store, and reads the heads of all files. `me` is the initial head of this process.
    pub(super) fn load(files: Arc<dyn UsageFiles>, stubs: Option<Arc<dyn UsageFiles>>, me: &PartHead) -> Self {
        let mut segments = Self {
            files: Arc::new(BufferedFiles::new(files)),
            stubs,
            parts: BTreeMap::new(),
            index: SegmentIndex::default(),
            damaged: BTreeSet::new(),
            lost: BTreeSet::new(),
            suspects: Suspects::default(),
            month_sums: KeptSums::default(),
            recent: RecentIncrements::default(),
            failure: None,
            list_failure: None,
        };
        segments.index.terms.close(me.closed_s);
        segments.scan();

        let own = segments.parts.values().filter(|part| part.head.node_id == me.node_id);
        if let Some(latest) = own.max_by_key(|part| (part.head.incarnation, part.head.day)) {
            segments.index.erasures.resume(latest.details.erasures);
        }
        segments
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

    pub(super) fn details(&self, id: PartId) -> Option<&PartDetails> {
        self.parts.get(&id).map(|part| &part.details)
    }

    pub(super) fn rank(&self, id: PartId) -> PartRank {
        self.parts.get(&id).map(|part| part.details.rank(&part.head)).unwrap_or_default()
    }

    /// Returns the id and rank of each part from `day` on. Omits evicted parts that the database has lost, so that a
    /// comparison with a peer that still has them shows a difference.
    pub(super) fn ranks(&self, day: u32) -> impl Iterator<Item = (PartId, PartRank)> {
        let parts = self.parts.range(PartId { day, process: 0 }..).filter(|(id, _)| !self.lost.contains(id));
        parts.map(|(id, part)| (*id, part.details.rank(&part.head)))
    }

    /// Whether a copy of the part with this rank should replace the stored one. For an evicted part that the database
    /// has lost, an equal rank is enough.
    pub(super) fn wants(&self, id: PartId, rank: PartRank) -> bool {
        if self.lost.contains(&id) { rank >= self.rank(id) } else { rank > self.rank(id) }
    }

    /// Stores a piece if it is the next increment of its part, or a whole part that is newer than the stored one. With
    /// `is_durable`, waits until the disk has it.
    pub(super) fn take(&mut self, piece: &UsagePiece, is_durable: bool) -> io::Result<()> {
        if piece.is_whole { self.take_whole(&piece.bytes) } else { self.take_increment(&piece.bytes, is_durable) }
    }

    /// Returns the pieces that update a copy of a part from the version `after` to the stored version. Empty if they
    /// cannot be read.
    pub(super) fn excerpt(&mut self, id: PartId, after: u64) -> Vec<UsagePiece> {
        let (pieces, reached) = follow(&self.recent.increments, id, after);
        if reached >= self.version(id) { pieces } else { Vec::from_iter(self.whole(id)) }
    }

    pub(super) fn whole(&mut self, id: PartId) -> Option<UsagePiece> {
        self.parts.get(&id).filter(|part| !part.is_stub())?;
        let bytes = self.rewritten(id, PartChange::default()).ok()?.bytes;
        Some(UsagePiece { bytes, is_whole: true })
    }

    /// Checks the files that reports failed to read. Then rewrites at most one file: to fold the hours of an old part,
    /// to compact a part that no longer grows, or to drop obsolete notes from a stub.
    pub(super) fn tidy(&mut self, today: u32) {
        for id in std::mem::take(&mut *self.suspects.clone().locked()) {
            // A report may have failed because the part has just expired.
            if self.parts.contains_key(&id) {
                let _ = self.rewritten(id, PartChange::default());
            }
        }
        let is_old = |head: &PartHead| head.day.saturating_add(HOURLY_DAYS) < today;
        let due = self.parts.iter().find(|(_, SegmentFile { head, tail_len, trim_s, .. })| {
            if let Some(trim_s) = trim_s {
                return *trim_s <= self.index.terms.closed_s();
            }
            let is_over = head.has_ended || head.day.saturating_add(1) < today || head.closed_s >= head.end_s();
            is_old(head) && !head.is_folded || is_over && *tail_len != Some(0)
        });
        if let Some((&id, part)) = due {
            let folds_at = is_old(&part.head).then_some(self.index.cuts);
            let _ = self.rewrite(id, PartChange { folds_at, ..PartChange::default() });
        }
    }

    /// Merges the appended increments of a part into its sorted blocks. Later damage at the end of the file is then
    /// detected, and not mistaken for an append that a crash cut short.
    pub(super) fn seal(&mut self, id: PartId) {
        if self.parts.get(&id).is_some_and(|part| part.tail_len != Some(0)) {
            let _ = self.rewrite(id, PartChange::default());
        }
    }

    /// Removes the names of erased customers from the next few files.
    pub(super) fn erase_some(&mut self) -> io::Result<()> {
        let mut work_len = 0;
        while !self.index.erasures.pending.is_empty() && work_len < ERASURE_STEP_LEN {
            let Some((&id, part)) = self.parts.range(self.index.erasures.next_part..).next() else {
                return self.finish_erasure();
            };
            work_len += SEARCH_LEN;
            if part.tail_len != Some(0) || self.has_erased_names(id).unwrap_or(true) {
                work_len += WRITE_LEN + part.sorted_len;
                self.rewrite(id, PartChange::default())?;
            }
            self.index.erasures.next_part = id.next();
        }
        Ok(())
    }

    /// Removes the parts of the oldest day, if that is before `first_day`.
    pub(super) fn expire(&mut self, first_day: u32) {
        let ids = || self.parts.keys().chain(&self.damaged).copied();
        let oldest = ids().map(|id| id.day).min().filter(|day| *day < first_day);
        for id in Vec::from_iter(ids().filter(|id| Some(id.day) == oldest)) {
            if self.files.remove(id).and_then(|()| self.remove_stub(id)).is_ok() {
                self.parts.remove(&id);
                self.lost.remove(&id);
                self.damaged.remove(&id);
            }
        }
        self.index.expire(oldest.unwrap_or(first_day));
    }

    fn take_whole(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(whole) = self.received(bytes, PartChange::default())? else { return Ok(()) };
        self.replace(whole)
    }

    /// Validates a whole part from a peer or the database, adds it to the index, and returns it with `change` applied.
    /// `None` if the stored part is at least as new.
    fn received(&mut self, bytes: &[u8], change: PartChange) -> io::Result<Option<WholePart>> {
        let reader = PartReader::new(Cursor::new(bytes))?;
        if !self.wants(reader.head.id(), reader.details.rank(&reader.head)) {
            return Ok(None);
        }

        // The received bytes are untrusted, so the part is decoded and encoded again before it is stored.
        let whole = reader.rewritten(change, &self.index.erasures.all)?;
        self.index.read(&mut PartReader::new(Cursor::new(&whole.bytes))?)?;
        self.recent.remove(whole.head.id());
        Ok(Some(whole))
    }

    fn take_increment(&mut self, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        let mut rest = bytes;
        let mut increment = PartIncrement::decode(&mut rest)?;
        let id = increment.head.id();
        let after = increment.after;
        let version = increment.head.version;
        if after != self.version(id) || self.is_stub(id) {
            return Ok(());
        }

        self.index.add_day(id.day, &increment.details);
        self.index.add_lines(id.day, &increment.lines);
        let mut had_names = false;
        for line in &mut increment.lines {
            had_names |= self.index.erasures.all.apply(line);
        }

        let bytes = if had_names { increment.clone().encode() } else { bytes[..bytes.len() - rest.len()].to_vec() };
        self.append(increment, &bytes, is_durable)?;
        self.recent.push(EncodedIncrement { id, after, version, bytes });
        Ok(())
    }

    fn has_erased_names(&self, id: PartId) -> io::Result<bool> {
        let erasures = &self.index.erasures;
        for block in self.reader(id)?.blocks_of(&erasures.pending) {
            if block?.iter_mut().any(|line| erasures.all.apply(line)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes the backups of damaged files, which may contain erased names, and marks the pending erasures as done.
    /// Does nothing while a file is damaged or unsaved, because the disk may then still have the names.
    fn finish_erasure(&mut self) -> io::Result<()> {
        if !self.damaged.is_empty() || self.files.failure().is_some() {
            return Ok(());
        }
        for id in self.files.list_damaged()? {
            self.files.remove_damaged(id)?;
        }
        self.index.erasures.pending.clear();
        Ok(())
    }

    fn read_heads(&mut self) -> io::Result<()> {
        let listed = BTreeSet::from_iter(self.files.list()?);
        let once_damaged = BTreeSet::from_iter(self.files.list_damaged()?);
        let stubs = BTreeSet::from_iter(self.stubs.as_ref().map_or(Ok(Vec::new()), |stubs| stubs.list())?);
        // A part can have both a file and a stub after a rollback: a release without eviction fetches evicted parts
        // again.
        for id in stubs.intersection(&listed) {
            let _ = self.remove_stub(*id);
        }

        for id in &(&listed | &stubs) | &once_damaged {
            let is_stub = stubs.contains(&id) && !listed.contains(&id);
            match self.read_head(id, is_stub, once_damaged.contains(&id)) {
                Ok(part) => _ = self.parts.insert(id, part),
                Err(error) => self.set_aside(id, &error),
            }
        }
        Ok(())
    }

    fn read_head(&mut self, id: PartId, is_stub: bool, checks_blocks: bool) -> io::Result<SegmentFile> {
        let mut reader = self.open(id, is_stub)?;
        if checks_blocks {
            for block in reader.blocks_from(Uuid::nil()) {
                block?;
            }
        }

        let tail_len = self.index.read(&mut reader)?;
        let trim_s = is_stub.then(|| reader.first_notes_end_s());
        let PartReader { head, details, sorted_len, .. } = reader;
        Ok(SegmentFile { head, details, sorted_len: sorted_len as usize, tail_len, trim_s })
    }

    fn append(&mut self, increment: PartIncrement, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        let id = increment.head.id();
        let Some(part) = self.parts.get_mut(&id) else {
            let mut writer = PartWriter::default();
            writer.add_unsorted(increment.lines);
            return self.replace(writer.into_whole(increment.head, increment.details));
        };
        let tail_len_max = (TAIL_RATIO * part.sorted_len).clamp(TAIL_LEN_MIN, TAIL_LEN_MAX);
        let has_room = |len: &usize| *len < tail_len_max && !part.head.is_folded;
        if let Some(tail_len) = part.tail_len.take_if(|len| has_room(len))
            && self.files.append(id, bytes, is_durable).is_ok()
        {
            part.head = increment.head;
            part.details.follow(increment.details);
            part.tail_len = Some(tail_len + bytes.len());
            return self.note(Ok(()));
        }
        self.rewrite(id, PartChange { next: Some(increment), ..PartChange::default() })
    }

    fn rewrite(&mut self, id: PartId, change: PartChange) -> io::Result<()> {
        if self.is_stub(id) {
            return self.evict(id);
        }
        let whole = self.rewritten(id, change)?;
        self.replace(whole)
    }

    fn replace(&mut self, WholePart { head, details, bytes }: WholePart) -> io::Result<()> {
        let id = head.id();
        let written = self.files.replace(id, &bytes);
        self.note(written)?;
        self.lost.remove(&id);
        let may_have_stub = self.damaged.remove(&id) || self.is_stub(id);
        if may_have_stub && self.files.failure().is_none() {
            let _ = self.remove_stub(id);
        }
        self.parts.insert(id, SegmentFile { head, details, sorted_len: bytes.len(), tail_len: Some(0), trim_s: None });
        Ok(())
    }

    fn rewritten(&mut self, id: PartId, change: PartChange) -> io::Result<WholePart> {
        let expected = change.next.as_ref().map_or(self.version(id), |next| next.head.version);
        let read = self.reader(id).and_then(|reader| reader.rewritten(change, &self.index.erasures.all));
        let read =
            read.and_then(|read| if read.head.version < expected { Err(damage("its end is lost")) } else { Ok(read) });
        read.inspect_err(|error| {
            if is_damage(error) || error.kind() == io::ErrorKind::NotFound {
                self.set_aside(id, error);
            }
        })
    }

    fn reader(&self, id: PartId) -> io::Result<PartReader<Box<dyn PartSource>>> {
        self.open(id, self.is_stub(id))
    }

    fn open(&self, id: PartId, is_stub: bool) -> io::Result<PartReader<Box<dyn PartSource>>> {
        let source = match &self.stubs {
            Some(stubs) if is_stub => stubs.open(id)?,
            Some(_) | None => self.files.open(id)?,
        };
        let reader = PartReader::new(source)?;
        if reader.head.id() == id { Ok(reader) } else { Err(damage("it has the name of another part")) }
    }

    /// Marks the file of a part as damaged, and treats the part as absent, so that it is fetched again. Reports on its
    /// day are not final until then.
    fn set_aside(&mut self, id: PartId, error: &io::Error) {
        tracing::warn!("cannot read the file usage/{}: {error}: fetching it from the other copies", id.file_name());
        self.parts.remove(&id);
        self.lost.remove(&id);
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

impl SegmentFile {
    fn is_stub(&self) -> bool {
        self.trim_s.is_some()
    }

    fn len(&self) -> u64 {
        (self.sorted_len + self.tail_len.unwrap_or(0)) as u64
    }
}

impl RecentIncrements {
    fn remove(&mut self, id: PartId) {
        self.increments.retain(|increment| increment.id != id);
        self.len = self.increments.iter().map(|increment| increment.bytes.len()).sum();
    }

    fn push(&mut self, increment: EncodedIncrement) {
        self.len += increment.bytes.len();
        self.increments.push_back(increment);
        while self.increments.len() > RECENT_MAX || self.len > RECENT_LEN_MAX {
            self.len -= self.increments.pop_front().map_or(self.len, |oldest| oldest.bytes.len());
        }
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
