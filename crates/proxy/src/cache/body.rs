//! A body that a client reads from the memory of the cache, which therefore does not count as that of the client.
//!
//! While the body is arriving, it is copied at the pace of the service, and the client follows in the copy. If the client
//! leaves, the copy goes on. If the cache gives the copy up, the client gets its content and then the rest as usual.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tidegate_core::plugin::tools::response_cache::body_copy::BodyCopy;
use tidegate_core::plugin::tools::response_cache::statistics::BypassReason;

use crate::cache::detached::{DetachedFills, NoClient};
use crate::io::deadline::Deadline;
use crate::upstream::body_source::BodySource;
use crate::upstream::download::Download;
use crate::upstream::failure::ResponseFault;

/// Maximum number of bytes that are ready at once. Filters make a copy of them for each client.
const OFFERED_BYTES_MAX: usize = 128 << 10;

/// The methods are those of `Download`, which describes them. They are not inlined into the transfer of other bodies.
#[derive(Default)]
pub struct CachedBody {
    /// The running copy, and the number of its bytes that the client has consumed.
    copy: Option<(BodyCopy, usize)>,
    /// What the client has not consumed of a copy that has ended.
    rest: Bytes,
    /// Number of the unconsumed bytes that are ready. It does not grow with the copy, because a write may be under way.
    offered: usize,
    /// `None` for a stored body.
    download: Option<Download>,
    deadline: Deadline,
    trailers: Option<HeaderMap>,
    /// Why the download has failed. It follows `rest`.
    fault: Option<ResponseFault>,
    /// Continues the copy after the client has left.
    fills: Option<DetachedFills>,
}

impl CachedBody {
    pub fn stored(body: Bytes) -> Box<Self> {
        let mut stored = Box::<Self>::default();
        stored.rest = body;
        stored
    }

    /// `download` must have begun.
    pub fn arriving(download: Download, copy: BodyCopy, fills: Option<DetachedFills>) -> Box<Self> {
        let mut body = Box::<Self>::default();
        body.copy = Some((copy, 0));
        body.download = Some(download);
        body.fills = fills;
        body.copy_ready_data();
        body
    }

    /// Copies a body that no client reads.
    pub async fn copy_alone(download: Download, copy: BodyCopy) {
        let mut body = Self::arriving(download, copy, None);
        poll_fn(|cx| body.poll_copy(cx, &mut NoClient::default())).await;
    }

    #[inline(never)]
    pub fn poll_data<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        client: &mut B,
    ) -> Poll<Result<(), ResponseFault>> {
        let copied = self.poll_copy(cx, client);
        self.offered = self.unconsumed().len().min(OFFERED_BYTES_MAX);
        if self.offered > 0 {
            return Poll::Ready(Ok(()));
        }
        ready!(copied);
        match (&self.fault, &mut self.download) {
            (Some(fault), _) => Poll::Ready(Err(fault.clone())),
            (None, Some(download)) if !download.is_ended() => download.poll_data(cx, client, &mut self.deadline),
            (None, _) => Poll::Ready(Ok(())),
        }
    }

    #[inline(never)]
    pub fn keep_moving<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) {
        let progress = |body: &Self| (body.copy.is_some(), body.unconsumed().len());
        let before = progress(self);
        let _ = self.poll_copy(cx, client);
        // The client may wait for the data that was just taken from the download.
        if self.offered == 0 && progress(self) != before {
            cx.waker().wake_by_ref();
        }
        if let Some(download) = &mut self.download {
            download.keep_moving(cx, client);
        }
    }

    pub fn download(&self) -> Option<&Download> {
        self.download.as_ref()
    }

    #[inline(never)]
    pub fn ready(&self) -> usize {
        self.direct().map_or(self.offered, Download::ready)
    }

    #[inline(never)]
    pub fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        match self.direct() {
            Some(download) => download.slices(into),
            None => into.push(&self.unconsumed()[..self.offered]),
        }
    }

    #[inline(never)]
    pub fn consume(&mut self, length: usize) {
        let is_direct = self.direct().is_some();
        match (&mut self.download, &mut self.copy) {
            (Some(download), _) if is_direct => return download.consume(length),
            (_, Some((_, consumed))) => *consumed += length,
            // Frees the memory.
            (_, None) if length == self.rest.len() => self.rest = Bytes::new(),
            (_, None) => self.rest.advance(length),
        }
        self.offered -= length;
    }

    #[inline(never)]
    pub fn is_last(&self) -> bool {
        let is_all_offered = self.is_all_in_memory() && self.offered == self.rest.len() && self.trailers.is_none();
        self.direct().map_or(is_all_offered && self.download().is_none_or(Download::is_last), Download::is_last)
    }

    #[inline(never)]
    pub fn is_ended(&self) -> bool {
        self.is_all_in_memory() && self.rest.is_empty()
    }

    #[inline(never)]
    pub fn remaining(&self) -> Option<u64> {
        let to_come = self.download().map_or(Some(0), Download::remaining)?;
        let is_known = self.copy.is_none() && self.trailers.is_none() && self.fault.is_none();
        is_known.then_some(to_come + self.rest.len() as u64)
    }

    pub fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take().or_else(|| self.download.as_mut()?.take_trailers())
    }

    /// Ready when the copy has ended.
    fn poll_copy<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) -> Poll<()> {
        while let (Some(_), Some(download)) = (&self.copy, &mut self.download) {
            match ready!(download.poll_data(cx, client, &mut self.deadline)) {
                Ok(()) => self.copy_ready_data(),
                Err(fault) => {
                    self.fault = Some(fault);
                    self.end_copy(|copy| copy.give_up(BypassReason::Failure));
                }
            }
        }
        Poll::Ready(())
    }

    fn copy_ready_data(&mut self) {
        let (Some((copy, _)), Some(download)) = (&mut self.copy, &mut self.download) else { return };
        let mut slices = Slices::new();
        download.slices(&mut slices);
        let length = slices.iter().map(|piece| piece.len()).sum();
        let appended = copy.append(&slices);
        drop(slices);
        if let Err(reason) = appended {
            return self.end_copy(|copy| copy.give_up(reason));
        }

        if length > 0 {
            download.consume(length);
        }
        if download.is_ended() {
            let trailers = download.take_trailers();
            self.trailers.clone_from(&trailers);
            self.end_copy(|copy| copy.finish(trailers));
        }
    }

    fn end_copy(&mut self, end: impl FnOnce(BodyCopy) -> Bytes) {
        if let Some((copy, consumed)) = self.copy.take() {
            self.rest = end(copy).slice(consumed..);
        }
    }

    fn unconsumed(&self) -> &[u8] {
        self.copy.as_ref().map_or(&self.rest, |(copy, consumed)| &copy.received()[*consumed..])
    }

    fn is_all_in_memory(&self) -> bool {
        self.copy.is_none() && self.fault.is_none() && self.download().is_none_or(Download::is_ended)
    }

    /// Removes the download if the client reads from it directly.
    pub fn take_direct(&mut self) -> Option<Download> {
        self.direct()?;
        self.download.take()
    }

    /// Returns the download while the client reads from it directly.
    pub fn direct(&self) -> Option<&Download> {
        let is_past_copy = self.copy.is_none() && self.rest.is_empty() && self.fault.is_none();
        self.download().filter(|download| is_past_copy && !download.is_ended())
    }
}

impl Drop for CachedBody {
    fn drop(&mut self) {
        if let Some((copy, _)) = self.copy.take()
            && let Some(download) = self.download.take().filter(Download::is_upload_finished)
            && let Some(place) = self.fills.as_ref().and_then(DetachedFills::reserve)
        {
            place.run(Self::copy_alone(download, copy));
        }
    }
}
