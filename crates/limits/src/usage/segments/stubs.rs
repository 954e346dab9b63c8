//! Evicts old parts, and finds the evicted parts that the database has lost. An evicted part is replaced with a *stub*:
//! a small file with its head and the notes that still apply, but without usage.

use std::io::{self, Cursor};

use crate::usage::files::UsageFiles;
use crate::usage::head::PartId;
use crate::usage::message::PartVersion;
use crate::usage::part::{PartChange, PartReader, WholePart};
use crate::usage::segments::{SegmentFile, SegmentStore};

impl SegmentStore {
    pub(in crate::usage) fn is_stub(&self, id: PartId) -> bool {
        self.parts.get(&id).is_some_and(SegmentFile::is_stub)
    }

    pub(in crate::usage) fn last_evicted_day(&self) -> Option<u32> {
        self.parts.iter().rfind(|(_, part)| part.is_stub()).map(|(id, _)| id.day)
    }

    /// Returns the parts before `before_day` that must be evicted to stay within `files_len_max` bytes, oldest first.
    /// Stubs and newer parts get the space first.
    pub(in crate::usage) fn surplus(&self, files_len_max: u64, before_day: u32) -> Vec<PartId> {
        let mut files_len: u64 = self.parts.values().filter(|part| part.is_stub()).map(SegmentFile::len).sum();
        let mut surplus = Vec::new();
        for (id, part) in self.parts.iter().rev().filter(|(_, part)| !part.is_stub()) {
            files_len += part.len();
            if files_len > files_len_max && id.day < before_day {
                surplus.push(*id);
            }
        }
        surplus.reverse();
        surplus
    }

    /// Replaces a part with its stub; the database must have the part. If the part is a stub already, removes its
    /// obsolete notes.
    pub(in crate::usage) fn evict(&mut self, id: PartId) -> io::Result<()> {
        let stub = self.rewritten(id, self.to_stub())?;
        self.replace_with_stub(stub)
    }

    /// Stores a part that the database has sent as a stub, unless the stored version is at least as new.
    pub(in crate::usage) fn take_stub(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(stub) = self.received(bytes, self.to_stub())? else { return Ok(()) };
        self.replace_with_stub(stub)
    }

    /// Sets `lost` to the evicted parts, from `first_day` on, of which the database has an older version or none.
    /// `stored` returns the database's version. Returns whether `lost` has gained a part.
    pub(in crate::usage) fn check_stubs(&mut self, first_day: u32, stored: impl Fn(PartId) -> PartVersion) -> bool {
        let earlier = std::mem::take(&mut self.lost);
        let parts = self.parts.range_mut(PartId { day: first_day, process: 0 }..);
        for (id, part) in parts.filter(|(_, part)| part.is_stub()) {
            let stored = stored(*id);
            // Another node, which has not evicted the part, may have folded its hours in the database.
            part.head.is_folded |= stored.is_folded;
            if stored.rank() < part.details.rank(&part.head) {
                self.lost.insert(*id);
            }
        }
        !self.lost.is_subset(&earlier)
    }

    pub(super) fn remove_stub(&self, id: PartId) -> io::Result<()> {
        self.stubs.as_ref().map_or(Ok(()), |stubs| stubs.remove(id))
    }

    fn to_stub(&self) -> PartChange {
        PartChange { stub_at_s: Some(self.index.terms.closed_s()), ..PartChange::default() }
    }

    /// Removes the file first, so that a full disk has room for the stub. After a crash between the two steps, the node
    /// fetches the part again.
    fn replace_with_stub(&mut self, WholePart { head, details, bytes }: WholePart) -> io::Result<()> {
        let id = head.id();
        let stubs = self.stubs.clone().ok_or(io::ErrorKind::Unsupported)?;
        let trim_s = Some(PartReader::new(Cursor::new(&bytes))?.first_notes_end_s());
        if !self.is_stub(id) {
            self.files.remove(id)?;
            self.parts.remove(&id);
        }

        self.note(stubs.replace(id, &bytes))?;
        self.damaged.remove(&id);
        self.parts.insert(id, SegmentFile { head, details, sorted_len: bytes.len(), tail_len: Some(0), trim_s });
        Ok(())
    }
}
