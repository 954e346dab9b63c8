//! Queries: a node asks a peer for data that only the peer has, such as its recent requests.
//!
//! The asking node opens a stream and sends one `Query`. The peer answers with `Report` frames until it has no more, or
//! until the asking node stops reading. A slow reader delays only its own answer, because nothing is queued beyond the
//! stream's window.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use quinn::{SendStream, VarInt};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Frame, Query, Report};
use tidegate_proto::kind::FrameKind;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::core::view::IN_PROGRESS_TOPIC;
use crate::transport::connections::PeerLink;
use crate::transport::framing::{self, FramingError};
use crate::transport::state::MeshState;
use crate::transport::transfers;

/// Maximum number of received reports that wait to be processed.
const WAITING_REPORTS_MAX: usize = 16;
/// Maximum time for which a query waits until others end.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// Priority of streams with reports, lower than that of the streams with configuration and counts.
const PRIORITY: i32 = -5;

/// Sends a query to the peer of `link`. The returned receiver gets the reports in order. It closes after the last one,
/// or when the connection breaks. Dropping it cancels the query.
pub fn ask(mesh: &Arc<MeshState>, link: Arc<PeerLink>, query: Query) -> mpsc::Receiver<Vec<u8>> {
    let (reports, receiver) = mpsc::channel(WAITING_REPORTS_MAX);
    let mesh = mesh.clone();
    mesh.tasks.clone().spawn(async move {
        let received = tokio::select! {
            received = receive(&mesh, &link, query, &reports) => received,
            () = reports.closed() => Ok(()),
            () = mesh.stop.cancelled() => Ok(()),
        };
        if let Err(FramingError::Violation(reason)) = received {
            mesh.close_for_violation(&link, CloseReason::Malformed, reason);
        }
    });
    receiver
}

async fn receive(
    mesh: &MeshState,
    link: &PeerLink,
    query: Query,
    reports: &mpsc::Sender<Vec<u8>>,
) -> Result<(), FramingError> {
    // The sending side stays open: peers of an earlier version wait for a frame that they know, and then give up.
    let (mut send, mut recv) = link.connection.open_bi().await.map_err(|_| FramingError::Disconnected)?;
    transfers::write(mesh, link, &mut send, &Frame::Query(query)).await?;
    while let Some(frame) = framing::next(&mut recv, FrameKind::Report.len_max(), &mesh.metrics).await? {
        let Frame::Report(report) = frame else { return Err(FramingError::Violation("unexpected")) };
        if reports.send(report.body).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Answers a query of a peer. If too many are answered already, the query waits until one ends, for at most
/// `PERMIT_TIMEOUT`, and then gets an empty answer.
pub async fn answer(mesh: &MeshState, link: &PeerLink, query: &Query, mut send: SendStream) {
    // Every peer may keep this query open. The limit on the streams of a connection bounds their number.
    let permits = u32::from(query.topic != IN_PROGRESS_TOPIC);
    let Ok(Ok(_permit)) = timeout(PERMIT_TIMEOUT, mesh.query_permits.acquire_many(permits)).await else {
        return drop(send.finish());
    };
    let mut reports = mesh.queries.answer(&query.topic, &query.arguments);
    let _ = send.set_priority(PRIORITY);
    let stopped = send.stopped();
    let answered = async {
        while let Some(body) = reports.next().await {
            let frame = Frame::Report(Report { body, extensions: Vec::new() });
            if transfers::write(mesh, link, &mut send, &frame).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = answered => drop(send.finish()),
        // The asking node cancelled the query, or this node stops.
        _ = stopped => drop(send.reset(VarInt::from_u32(0))),
        () = mesh.stop.cancelled() => drop(send.reset(VarInt::from_u32(0))),
    }
}
