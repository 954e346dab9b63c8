//! Responses in JSON whose length grows with the configuration. A background thread writes them while they are sent.
//!
//! The thread waits for the client, so it must hold no lock. It reads from pointers to the entities of one revision.

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_base::pace;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

/// Number of bytes that are sent at a time. A shorter response is sent whole, with its length.
const PART_BYTES: usize = 256 * 1024;
/// Time after which a response is aborted if the client has not read a part, so that other responses get their turn.
const STALL_LIMIT: Duration = Duration::from_secs(60);

/// Limits how many long responses are written at once. Each needs a thread, and a pointer for each of its entities.
static TURNS: Semaphore = Semaphore::const_new(4);

/// Permission to write one long response. Only a few are written at a time; see `TURNS`.
pub(crate) struct LongReply(Option<SemaphorePermit<'static>>);

enum Part {
    /// More parts follow.
    Inner(Bytes),
    Last(Bytes),
}

/// Collects written bytes into parts, and waits until the connection takes each.
struct PartWriter {
    buffer: Vec<u8>,
    parts: mpsc::Sender<Part>,
    runtime: Handle,
}

impl LongReply {
    /// Waits for a turn. Collect the entities of the response afterwards, so that waiting requests take no memory.
    pub(crate) async fn begin() -> Self {
        Self(TURNS.acquire().await.ok())
    }

    /// Responds with status 200 and the JSON that `write` writes. If `write` fails, the response is aborted.
    pub(crate) async fn send(self, write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Reply {
        let (parts, mut written) = mpsc::channel(1);
        let mut out = PartWriter { buffer: Vec::new(), parts, runtime: Handle::current() };
        tokio::task::spawn_blocking(move || {
            let _turn = self.0;
            pace::lower_priority();
            if let Err(error) = write(&mut out).and_then(|()| out.send(Part::Last)) {
                tracing::debug!(%error, "Admin API: a long response ends early");
            }
        });

        let first = match written.recv().await {
            Some(Part::Inner(first)) => first,
            Some(Part::Last(whole)) => return reply::serialised(whole),
            None => return reply::unexpected(&"the response could not be written"),
        };
        let rest = stream::unfold(Some(written), async |written| {
            let mut written = written?;
            Some(match written.recv().await {
                Some(Part::Inner(part)) => (Ok(part), Some(written)),
                Some(Part::Last(part)) => (Ok(part), None),
                None => (Err("the client reads too slowly, or the response could not be written".to_owned()), None),
            })
        });
        let mut reply = reply::serialised(Bytes::new());
        reply.extensions_mut().insert(ReplyStream::finite(stream::iter([Ok(first)]).chain(rest).boxed()));
        reply
    }
}

impl PartWriter {
    fn send(&mut self, part: fn(Bytes) -> Part) -> io::Result<()> {
        let part = part(std::mem::take(&mut self.buffer).into());
        let sent = self.runtime.block_on(self.parts.send_timeout(part, STALL_LIMIT));
        sent.map_err(|error| io::Error::other(error.to_string()))
    }
}

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_BYTES {
            self.send(Part::Inner)?;
        }
        let len = bytes.len().min(PART_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the body of a response with `len` bytes, and whether it was streamed.
    async fn received(len: usize) -> (Vec<u8>, bool) {
        let reply = LongReply::begin().await.send(move |out| out.write_all(&vec![b'1'; len])).await;
        match reply.extensions().get::<ReplyStream>().and_then(ReplyStream::take) {
            Some(parts) => (parts.collect::<Vec<_>>().await.concat(), true),
            None => (reply.body().to_vec(), false),
        }
    }

    #[tokio::test]
    async fn only_responses_of_several_parts_are_streamed() {
        for len in [0, 1, PART_BYTES, PART_BYTES + 1, 3 * PART_BYTES] {
            let (body, is_streamed) = received(len).await;
            assert_eq!((body.len(), is_streamed), (len, len > PART_BYTES));
        }
    }

    #[tokio::test]
    async fn a_client_that_leaves_frees_its_turn() {
        for _ in 0..10 {
            let endless = |out: &mut dyn Write| io::copy(&mut io::repeat(b' '), out).map(drop);
            drop(LongReply::begin().await.send(endless).await);
        }
    }
}
