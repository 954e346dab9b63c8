//! Runs fills of the cache that no client waits for, and the invalidations after writes that no client waits for.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::response::ResponseHead;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::interim::InterimAllowance;
use crate::shedding::waiting::BodyMemory;
use crate::upstream::body_source::{BodySource, ClientFault};

/// Maximum number of such fills on a worker. Further ones end with their clients.
const FILLS_MAX: usize = 64;
/// Each fill has a socket, so a worker runs one for at most this number of possible client connections.
const CONNECTIONS_PER_FILL: usize = 16;
/// Maximum time of a fill after its client has left.
const FILL_TIME_MAX: Duration = Duration::from_secs(60);
/// A write request without a response may still be executed, so its URL is invalidated repeatedly. A worker does that for
/// at most this many requests at a time; the URLs of further ones are invalidated only once.
const WRITES_MAX: usize = 256;

/// Limits the tasks of one worker that outlast their client: fills, and repeated invalidations.
#[derive(Clone)]
pub struct DetachedFills(Arc<Places>);

struct Places {
    fills: Arc<Semaphore>,
    writes: Arc<Semaphore>,
}

pub struct FillPlace(OwnedSemaphorePermit);

/// Stands for the client of a fill. The request has no body, or one in memory.
#[derive(Default)]
pub struct NoClient {
    pub has_fallback: bool,
    /// The memory of the real client's body.
    pub(crate) parked: Option<Rc<BodyMemory>>,
    pub allowance: InterimAllowance,
    /// The interim responses that `allowance` has admitted, for the real client.
    pub interim: Option<Rc<RefCell<Vec<ResponseHead>>>>,
}

impl DetachedFills {
    pub fn new(connections_max: usize) -> Self {
        let fills = Arc::new(Semaphore::new((connections_max / CONNECTIONS_PER_FILL).clamp(1, FILLS_MAX)));
        Self(Arc::new(Places { fills, writes: Arc::new(Semaphore::new(WRITES_MAX)) }))
    }

    pub fn reserve(&self) -> Option<FillPlace> {
        Arc::clone(&self.0.fills).try_acquire_owned().ok().map(FillPlace)
    }

    /// Runs the later invalidations for a write, if there is a place, in a task for which the worker's stop does not wait.
    pub(crate) fn follow_write(&self, invalidations: impl Future<Output = ()> + 'static) {
        let Ok(place) = Arc::clone(&self.0.writes).try_acquire_owned() else { return };
        tokio::task::spawn_local(async move {
            invalidations.await;
            drop(place);
        });
    }

    /// Refuses further tasks, because the worker stops.
    pub fn close(&self) {
        self.0.fills.close();
        self.0.writes.close();
    }
}

impl FillPlace {
    /// Runs a fill in a task for which the worker's stop does not wait.
    pub fn run(self, fill: impl Future<Output = ()> + 'static) {
        tokio::task::spawn_local(async move {
            let _ = timeout(FILL_TIME_MAX, fill).await;
            drop(self.0);
        });
    }
}

impl BodySource for NoClient {
    fn poll_data(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        Poll::Ready(Ok(()))
    }

    fn ready(&self) -> usize {
        0
    }

    fn slices<'a>(&'a self, _: &mut Slices<'a>) {}

    fn is_last(&self) -> bool {
        true
    }

    fn consume(&mut self, _: usize) {}

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        None
    }

    fn pass_interim(&mut self, _: &mut Context<'_>, head: &ResponseHead) {
        let (Some(queue), Some(admitted)) = (&self.interim, self.allowance.admit(head)) else { return };
        let mut copy = ResponseHead::default();
        copy.status = head.status;
        *copy.header_map() = admitted.into_parts().0.headers;
        queue.borrow_mut().push(copy);
    }

    fn has_fallback(&self) -> bool {
        self.has_fallback
    }

    fn fails_at(&mut self) -> Instant {
        Instant::now()
    }

    fn poll_disconnect(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}
