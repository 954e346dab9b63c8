//! Limits the memory that the heads and bodies of all requests to a listener take together.
//!
//! Each request has a `MemoryLease`, which grows while the body arrives. When the budget is used up, the request with
//! the largest incomplete body is ended, so that large uploads cannot block small ones. The `Content-Length` is not
//! reserved at the start, because a client that announces a large body and sends nothing would use up the budget.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use tidegate_base::lock::Lock;
use tokio_util::sync::CancellationToken;

/// The memory that the requests of a listener may take.
#[derive(Debug)]
pub struct MemoryBudget {
    bytes_max: usize,
    held: Mutex<HeldMemory>,
}

/// The memory that requests in progress currently take.
#[derive(Debug, Default)]
struct HeldMemory {
    /// Sum of `HeldRequest::bytes`.
    bytes: usize,
    next_id: u64,
    /// Requests in progress by lease id. A request that was ended to free memory is removed.
    requests: HashMap<u64, HeldRequest>,
}

#[derive(Debug, Default)]
struct HeldRequest {
    bytes: usize,
    /// Whether the body is complete. The request is then executed and cannot be ended.
    is_complete: bool,
    /// Cancelled to end the request.
    ended: CancellationToken,
}

/// The memory of one request; it is returned to the budget when the lease is dropped.
#[derive(Debug)]
pub(crate) struct MemoryLease {
    budget: Arc<MemoryBudget>,
    id: u64,
    ended: CancellationToken,
}

impl MemoryBudget {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, held: Mutex::default() })
    }

    pub(crate) fn lease(self: &Arc<Self>) -> MemoryLease {
        let mut held = self.lock();
        let id = held.next_id;
        held.next_id += 1;
        let request = HeldRequest::default();
        let ended = request.ended.clone();
        held.requests.insert(id, request);
        MemoryLease { budget: self.clone(), id, ended }
    }

    fn lock(&self) -> MutexGuard<'_, HeldMemory> {
        self.held.locked()
    }
}

impl MemoryLease {
    /// Adds `bytes` to the lease. While the budget is exceeded, ends the request with the largest incomplete body.
    /// Returns `false` if that is this request, or if this request was ended before; then it must be rejected.
    pub fn grow(&self, bytes: usize) -> bool {
        let mut held = self.budget.lock();
        let Some(request) = held.requests.get_mut(&self.id) else { return false };
        request.bytes += bytes;
        held.bytes += bytes;
        while held.bytes > self.budget.bytes_max {
            let uploads = held.requests.iter().filter(|(_, request)| !request.is_complete);
            let largest = uploads.max_by_key(|(_, request)| request.bytes).map(|(id, _)| *id);
            match largest.filter(|id| *id != self.id).and_then(|id| held.remove(id)) {
                Some(request) => request.ended.cancel(),
                None => return false,
            }
        }
        true
    }

    /// Marks the body as complete.
    pub fn complete(&self) {
        if let Some(request) = self.budget.lock().requests.get_mut(&self.id) {
            request.is_complete = true;
        }
    }

    /// Waits until this request is ended because others need its memory.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }
}

impl Drop for MemoryLease {
    fn drop(&mut self) {
        self.budget.lock().remove(self.id);
    }
}

impl HeldMemory {
    fn remove(&mut self, id: u64) -> Option<HeldRequest> {
        let request = self.requests.remove(&id)?;
        self.bytes -= request.bytes;
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_upload_ends_when_the_budget_is_used_up() {
        let budget = MemoryBudget::new(100);
        let (small, large, complete) = (budget.lease(), budget.lease(), budget.lease());
        assert!(small.grow(10) && large.grow(40) && complete.grow(45));
        complete.complete();
        assert!(small.grow(10));
        assert!(large.ended.is_cancelled() && !large.grow(1));
        assert!(!small.ended.is_cancelled() && !complete.ended.is_cancelled());
        assert!(!small.grow(60), "only completed requests are left to make room");
        drop((small, large, complete));
        let held = budget.lock();
        assert_eq!((held.bytes, held.requests.len()), (0, 0));
    }
}
