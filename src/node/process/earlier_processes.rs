//! The processes that belong to a node besides its owner, and whose memory is part of the node's budget.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_base::memory::{self, processes};

#[derive(Default)]
pub(crate) struct EarlierProcesses(Mutex<ProcessList>);

#[derive(Default)]
struct ProcessList {
    /// The processes that finish their requests after a zero-downtime restart, oldest first. Each has the time since which
    /// this process owns the node beside it.
    draining: Vec<(u32, Instant)>,
    /// The first process of the node, which stays after it has drained.
    stand_in: Option<u32>,
    /// The process that has to close its connections, because the node needs the memory.
    ending: Option<u32>,
}

impl EarlierProcesses {
    pub(crate) fn set_stand_in(&self, process: Option<u32>) {
        self.0.locked().stand_in = process;
    }

    /// Replaces the ids of the draining processes, oldest first.
    pub(crate) fn set_draining(&self, ids: &[u32]) {
        let mut list = self.0.locked();
        ids.iter().copied().for_each(processes::add);
        list.draining.iter().map(|(id, _)| *id).filter(|id| !ids.contains(id)).for_each(processes::remove);

        let since = |id: u32| list.draining.iter().find(|(other, _)| *other == id).map_or_else(Instant::now, |it| it.1);
        list.draining = ids.iter().map(|id| (*id, since(*id))).collect();
        list.ending.take_if(|id| !ids.contains(id));
    }

    /// Returns the memory in bytes of the stand-in once it has drained. Until then, `processes` measures it.
    pub(crate) fn resting_bytes(&self) -> u64 {
        let list = self.0.locked();
        let resting = list.stand_in.filter(|stand_in| list.draining.iter().all(|(id, _)| id != stand_in));
        resting.map_or(0, memory::used_bytes_of)
    }

    /// Returns the time for which the oldest draining process has been beside this one; `None` if none drains.
    pub(crate) fn oldest_age(&self) -> Option<Duration> {
        self.0.locked().draining.first().map(|(_, since)| since.elapsed())
    }

    /// Makes the oldest draining process end, and returns its id. `None` if there is none, or if it is ending already.
    pub(crate) fn end_oldest(&self) -> Option<u32> {
        let mut list = self.0.locked();
        let (oldest, _) = *list.draining.first().filter(|_| list.ending.is_none())?;
        list.ending = Some(oldest);
        list.ending
    }

    pub(crate) fn ending(&self) -> Option<u32> {
        self.0.locked().ending
    }
}
