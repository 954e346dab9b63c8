//! Items of earlier releases that the program no longer uses.

use std::io;
use std::sync::Arc;

use http::HeaderValue;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::plugin::trace::report::TryRecord;
use tidegate_core::traffic::Traffic;
use tidegate_limits::counter::Counters;
use tidegate_snapshot::live::LiveSnapshot;

use crate::cause_notes::CauseNotes;
use crate::io::deadline::Deadline;
use crate::io::write_buffer::WriteBuffer;
use crate::options::ProxyOptions;
use crate::upstream::body_source::BodySource;
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::failure::UpstreamFailure;
use crate::upstream::origin::Origin;
use crate::upstream::tries::{UpstreamRequest, UpstreamResponse, send_from};
use crate::{Proxy, ProxyExtras};

#[doc(hidden)]
impl Proxy {
    /// Like `start_with`, with the default options for bodies, and without streams or warm connections.
    pub fn start(
        options: ProxyOptions,
        live: Arc<LiveSnapshot>,
        counters: Arc<Counters>,
        traffic: Arc<Traffic>,
        probe_sharing: Arc<ProbeSharing>,
    ) -> io::Result<Self> {
        Self::start_with(options, ProxyExtras::default(), live, counters, traffic, probe_sharing)
    }
}

/// Sends a request by HTTP/1.1, with retries, and returns the response's head with a filled map. Must run in a
/// `LocalSet`. The write buffer is not used.
pub async fn send<W, B>(
    connector: &UpstreamConnector,
    origin: &Origin,
    request: &UpstreamRequest<'_, W>,
    source: &mut B,
    (_, deadline): (&mut WriteBuffer, &mut Deadline),
    log: Option<&mut Vec<TryRecord>>,
) -> Result<UpstreamResponse, UpstreamFailure>
where
    W: Fn(&mut Vec<u8>, &HeaderValue),
    B: BodySource,
{
    let log = (log, &CauseNotes::default());
    let mut response = send_from(connector, (origin, None), (request, None), (source, None), deadline, log).await?;
    response.head.header_map();
    Ok(response)
}
