//! Answers of the Admin API that all browsers share, so that ten of them ask the cluster as often as one.
//!
//! An answer is reused for a time that grows with the CPU time that it took. So a large cluster updates its figures less
//! often, instead of spending more on them.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tidegate_admin_http::typed::TypedBody;
use tidegate_base::lock::Lock;
use tidegate_base::pace::thread_cpu_time;
use tokio::time::Instant;

use crate::background;
use crate::console::page::ApiAnswer;

/// Minimum time for which an answer is reused; a little less than the interval of live pages.
const REUSE_MIN: Duration = Duration::from_millis(1_800);
/// Maximum time for which an answer is reused.
const REUSE_MAX: Duration = Duration::from_secs(60);
/// Maximum age of an answer that is shown while the next one is on its way. It exceeds `REUSE_MAX` by the time of a slow read.
const AGE_MAX: Duration = Duration::from_secs(90);
/// An answer is reused for this multiple of its CPU time, so each path takes at most 0.17 % of a core.
const REUSE_PER_CPU_TIME: u32 = 600;
/// Estimate of the CPU time that the question to one node takes on the thread of the connections, where it is not measured.
const CPU_TIME_PER_NODE: Duration = Duration::from_micros(200);
/// Maximum number of kept answers. A further one drops all others.
const PATHS_MAX: usize = 64;

pub(super) type SharedAnswer = Result<TypedBody, ApiAnswer>;

/// An answer, and the number of nodes that were asked for it.
type Fetched = (SharedAnswer, usize);

/// The latest answers by path and query.
#[derive(Default)]
pub(super) struct SharedReads(Mutex<HashMap<String, SharedRead>>);

/// The answers for one path.
#[derive(Clone)]
pub(super) struct SharedRead {
    /// The newest answer, which may still be on its way, and the end of its reuse.
    current: Shared<BoxFuture<'static, (SharedAnswer, Instant)>>,
    previous: Option<SharedAnswer>,
    started: Instant,
}

impl SharedReads {
    /// Returns the answers for a path. Runs `fetch` as a task unless an answer can be reused or is on its way.
    pub(super) fn read(&self, path: &str, fetch: BoxFuture<'static, Fetched>) -> SharedRead {
        let mut reads = self.0.locked();
        let now = Instant::now();
        reads.retain(|_, read| now < read.started + AGE_MAX);
        let previous = match reads.get(path).map(|read| (read, read.current.peek())) {
            Some((_, Some((answer, until)))) if *until <= now => Some(answer.clone()),
            Some((read, _)) => return read.clone(),
            None => None,
        };
        if reads.len() >= PATHS_MAX {
            reads.clear();
        }
        let read = SharedRead { current: measured(fetch).boxed().shared(), previous, started: now };
        tokio::spawn(read.current.clone());
        reads.insert(path.to_owned(), read.clone());
        read
    }

    /// Drops all answers, so that the next page shows the effect of a write.
    pub(super) fn clear(&self) {
        self.0.locked().clear();
    }
}

impl SharedRead {
    pub(super) async fn current(self) -> SharedAnswer {
        self.current.await.0
    }

    /// Returns the current answer if it arrives within `limit`, and else the one before it.
    pub(super) async fn within(self, limit: Duration) -> Option<SharedAnswer> {
        if limit.is_zero() {
            // Polling would send the queries now, before the page.
            return self.current.peek().map_or(self.previous, |(answer, _)| Some(answer.clone()));
        }
        tokio::time::timeout(limit, self.current).await.map_or(self.previous, |(answer, _)| Some(answer))
    }
}

async fn measured(fetch: impl Future<Output = Fetched>) -> (SharedAnswer, Instant) {
    let mut fetch = pin!(background::with_cpu_time(fetch));
    let mut cpu_time = Duration::ZERO;
    let ((answer, nodes), in_background) = std::future::poll_fn(|context| {
        let before = thread_cpu_time();
        let polled = fetch.as_mut().poll(context);
        cpu_time += thread_cpu_time().saturating_sub(before);
        polled
    })
    .await;
    cpu_time += in_background + CPU_TIME_PER_NODE * nodes as u32;
    (answer, Instant::now() + (cpu_time * REUSE_PER_CPU_TIME).clamp(REUSE_MIN, REUSE_MAX))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn answer_is_reused_and_shown_until_the_next_one_arrives() {
        let reads = SharedReads::default();
        let read = |number: u64| {
            let fetch =
                tokio::time::sleep(Duration::from_secs(1)).map(move |()| (Ok(Arc::new(number) as TypedBody), 1));
            reads.read("/cluster", fetch.boxed())
        };
        let number = |answer: SharedAnswer| *answer.unwrap().downcast::<u64>().unwrap();
        assert!(read(1).within(Duration::ZERO).await.is_none());
        assert_eq!(number(read(2).current().await), 1);
        assert_eq!(number(read(3).current().await), 1);
        tokio::time::advance(REUSE_MAX / 2).await;
        assert_eq!(number(read(4).within(Duration::ZERO).await.unwrap()), 1);
        assert_eq!(number(read(5).current().await), 4);
        reads.clear();
        assert_eq!(number(read(6).current().await), 6);
    }
}
