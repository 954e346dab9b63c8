//! Carries calls between nodes, each on a stream of its own.
//!
//! The caller sends one `Query`. The peer sends `Report` frames, and then finishes the stream, or resets it with the code
//! of an error. A slow reader delays only its own answer, because nothing is queued beyond the stream's window.
//!
//! A relay answers a call by making the same call on the next link of the route, and passes on its reports and its end. It
//! has no time limit of its own: the caller cancels, and that cancels each further link in turn.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::poll_fn;
use futures_util::{StreamExt, TryStreamExt};
use quinn::{SendStream, VarInt};
use tidegate_proto::call::{CallError, Extent, Priority};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Frame, Query, Report};
use tidegate_proto::kind::FrameKind;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tracing::{Instrument, Span};

use crate::core::routes::CallHop;
use crate::core::view::Reports;
use crate::transport::connections::PeerLink;
use crate::transport::framing::{self, FramingError};
use crate::transport::state::MeshState;
use crate::transport::transfers;

/// Maximum number of received reports that wait to be processed.
const WAITING_REPORTS_MAX: usize = 16;
/// Maximum time for which a relay tries to pass on one report. Meanwhile the unread rest of the answer takes up the window
/// of the next link, whose heartbeats must not wait so long that the link counts as broken.
const RELAY_STALL_MAX: Duration = Duration::from_secs(3);

/// The bounds of a call that this node makes.
#[derive(Clone, Copy)]
pub struct CallLimits {
    /// Time limit for the whole answer, and for each report.
    whole_max: Option<Duration>,
    silence_max: Duration,
    /// Maximum number of received reports that wait.
    waiting_max: usize,
}

impl CallLimits {
    pub const UNTIMED: Self = Self { whole_max: None, silence_max: Duration::MAX, waiting_max: WAITING_REPORTS_MAX };
    const RELAYED: Self = Self { waiting_max: 1, ..Self::UNTIMED };

    /// Returns the limits of a topic for a peer with this round trip.
    pub fn of(extent: Extent, rtt: Duration) -> Self {
        match extent {
            Extent::Finite { timeout, .. } => Self { whole_max: Some(timeout + 2 * rtt), ..Self::UNTIMED },
            Extent::Endless { silence_max: Some(limit) } => Self { silence_max: limit + 2 * rtt, ..Self::UNTIMED },
            Extent::Endless { silence_max: None } => Self::UNTIMED,
        }
    }
}

/// Sends a query to the peer of `link`. The returned receiver gets the reports in order, each converted by `convert`,
/// and then the error unless the answer is complete. Dropping it cancels the query.
pub fn ask<T: Send + 'static>(
    mesh: &Arc<MeshState>,
    link: Arc<PeerLink>,
    query: Query,
    limits: CallLimits,
    convert: fn(Result<Vec<u8>, CallError>) -> Option<T>,
) -> mpsc::Receiver<T> {
    let CallLimits { whole_max, silence_max, waiting_max } = limits;
    let (sender, receiver) = mpsc::channel(waiting_max);
    let mesh = mesh.clone();
    let span = span(&link, &query);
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

/// Answers a query of a peer, or relays it.
pub async fn answer(mesh: &Arc<MeshState>, link: &PeerLink, query: Query, mut send: SendStream) {
    let _ = send.set_priority(stream_priority(mesh.queries.priority(&query.topic)));
    let span = span(link, &query);
    let stopped = send.stopped();
    let answered = async {
        let hop = mesh.routes.load().next_hop(&query.extensions)?;
        let (mut reports, stall_max) = match hop {
            Some(hop) => (relay(mesh, hop, query)?, RELAY_STALL_MAX),
            None => (mesh.queries.serve(&query.topic, query.arguments), Duration::MAX),
        };
        while let Some(body) = reports.try_next().await? {
            let frame = Frame::Report(Report { body, extensions: Vec::new() });
            let written = timeout(stall_max, transfers::write(mesh, link, &mut send, &frame)).await;
            written.ok().and_then(Result::ok).ok_or(CallError::Lost)?;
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

/// Sends a query of a peer over the next link of its route, and returns the answer.
fn relay(mesh: &Arc<MeshState>, hop: CallHop, query: Query) -> Result<Reports, CallError> {
    let link = mesh.table().link(&hop.neighbour).ok_or(CallError::Busy)?;
    let permit = link.relay_permits.clone().try_acquire_owned().map_err(|_| CallError::Busy)?;
    let hold_permit = move |_: &_| _ = &permit;

    let mut reports = ask(mesh, link, Query { extensions: hop.extensions, ..query }, CallLimits::RELAYED, Some);
    Ok(poll_fn(move |cx| reports.poll_recv(cx)).inspect(hold_permit).boxed())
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
