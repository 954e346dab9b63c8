//! Carries calls between nodes, each on a stream of its own.
//!
//! The caller sends one `Query`. The peer sends `Report` frames, and then finishes the stream, or resets it with the code
//! of an error. A slow reader delays only its own answer, because nothing is queued beyond the stream's window.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use quinn::{SendStream, VarInt};
use tidegate_proto::call::{CallError, Extent, Priority};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Frame, Query, Report};
use tidegate_proto::kind::FrameKind;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tracing::{Instrument, Span};

use crate::transport::connections::PeerLink;
use crate::transport::framing::{self, FramingError};
use crate::transport::state::MeshState;
use crate::transport::transfers;

/// Maximum number of received reports that wait to be processed.
const WAITING_REPORTS_MAX: usize = 16;

/// Sends a query to the peer of `link`. The returned receiver gets the reports in order, each converted by `convert`,
/// and then the error unless the answer is complete. Dropping it cancels the query.
pub fn ask<T: Send + 'static>(
    mesh: &Arc<MeshState>,
    link: Arc<PeerLink>,
    query: Query,
    extent: Extent,
    convert: fn(Result<Vec<u8>, CallError>) -> Option<T>,
) -> mpsc::Receiver<T> {
    let (sender, receiver) = mpsc::channel(WAITING_REPORTS_MAX);
    let mesh = mesh.clone();
    let span = span(&link, &query);
    let trips = 2 * link.connection.rtt();
    let (whole_max, silence_max) = match extent {
        Extent::Finite { timeout, .. } => (Some(timeout + trips), Duration::MAX),
        Extent::Endless { silence_max } => (None, silence_max.map_or(Duration::MAX, |limit| limit + trips)),
    };
    let tasks = mesh.tasks.clone();
    let call = async move {
        let deliver = async |report| {
            if let Some(item) = convert(report) {
                let _ = sender.send(item).await;
            }
        };
        let received = async {
            // The sending side stays open: peers of an earlier version wait for a frame that they know, and then give up.
            let (mut send, mut recv) = link.connection.open_bi().await.map_err(|_| FramingError::Disconnected)?;
            transfers::write(&mesh, &link, &mut send, &Frame::Query(query)).await?;
            loop {
                match timeout(silence_max, framing::next(&mut recv, FrameKind::Report.len_max(), &mesh.metrics)).await {
                    Ok(Ok(Some(Frame::Report(report)))) => deliver(Ok(report.body)).await,
                    Ok(Ok(Some(_))) => return Err(FramingError::Violation("unexpected")),
                    Ok(Ok(None)) => return Ok(()),
                    Ok(Err(error)) => return Err(error),
                    Err(_) => return Err(FramingError::Disconnected),
                }
            }
        };
        let overdue = async { if let Some(limit) = whole_max { sleep(limit).await } else { pending().await } };
        let error = tokio::select! {
            biased;
            () = sender.closed() => return,
            received = received => match received {
                Ok(()) => return,
                Err(FramingError::Reset(code)) => CallError::from_code(code),
                Err(FramingError::Disconnected) => CallError::Lost,
                Err(FramingError::Violation(reason)) => {
                    mesh.close_for_violation(&link, CloseReason::Malformed, reason);
                    CallError::Lost
                }
            },
            () = overdue => CallError::Lost,
            () = mesh.stop.cancelled() => CallError::Lost,
        };
        tracing::debug!("the call has failed: {error}");
        deliver(Err(error)).await;
    };
    tasks.spawn(call.instrument(span));
    receiver
}

/// Answers a query of a peer.
pub async fn answer(mesh: &MeshState, link: &PeerLink, query: Query, mut send: SendStream) {
    let _ = send.set_priority(stream_priority(mesh.queries.priority(&query.topic)));
    let span = span(link, &query);
    let stopped = send.stopped();
    let answered = async {
        let mut reports = mesh.queries.serve(&query.topic, query.arguments);
        while let Some(body) = reports.try_next().await? {
            let frame = Frame::Report(Report { body, extensions: Vec::new() });
            transfers::write(mesh, link, &mut send, &frame).await.map_err(|_| CallError::Lost)?;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = answered.instrument(span) => result,
        // The caller has cancelled the call, or this node stops.
        _ = stopped => Err(CallError::Lost),
        () = mesh.stop.cancelled() => Err(CallError::Lost),
    };
    let _ = match result {
        Ok(()) => send.finish(),
        Err(error) => send.reset(VarInt::from_u32(error.code())),
    };
}

/// Returns a priority below that of counts, and above that of a transfer of the whole configuration.
fn stream_priority(priority: Priority) -> i32 {
    match priority {
        Priority::Urgent => -3,
        Priority::Normal => -5,
        Priority::Display => -7,
    }
}

/// The span has the highest level, so that it exists for log lines of every level.
fn span(link: &PeerLink, query: &Query) -> Span {
    tracing::error_span!("call", topic = query.topic, with = link.hello.node_id)
}
