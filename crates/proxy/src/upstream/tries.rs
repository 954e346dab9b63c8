//! Sends one request to an upstream, with retries.
//!
//! Each try goes to the next target and address, over an existing or a new connection, by HTTP/1.1 or HTTP/2. After the first response, there are
//! no more tries.

use std::cell::Cell;
use std::hint::cold_path;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::HeaderValue;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::trace::report::TryRecord;
use tokio::time::Instant;

use crate::cause_notes::CauseNotes;
#[doc(hidden)]
pub use crate::compat::send;
use crate::io::deadline::Deadline;
use crate::upstream::attempt::Attempt;
pub use crate::upstream::attempt::{RequestBody, UpstreamRequest};
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::download::Download;
use crate::upstream::failure::{UpstreamFailure, UpstreamTiming};
use crate::upstream::http2::request::Http2Request;
use crate::upstream::origin::{Origin, TargetSelection, TargetUse};
use crate::upstream::retry::{FailedTry, RetryDecision, TryProgress, decide_retry};
use crate::upstream::spooled_body::SpooledBody;

/// The only addresses of an upstream to which a request may be sent. Each is tried once at most.
pub(crate) struct ListedAddresses {
    /// The best first.
    pub addresses: Vec<SocketAddr>,
    /// Shortens the time limit for connecting.
    pub connect_timeout: Option<Duration>,
}

/// A response whose head was received.
pub struct UpstreamResponse {
    pub head: Box<ResponseHead>,
    /// Body of the response. The caller must first call `Download::begin` with the framing of the head.
    pub download: Download,
    pub timing: UpstreamTiming,
    pub target: TargetUse,
}

/// Sends a request, with the retries that `decide_retry` allows, and returns when the head of a response has arrived.
/// The `HeaderMap` of an HTTP/1 response is left empty.
///
/// - `http2`: if set, the request is sent by HTTP/2.
/// - `spooled`: a file with the request's body. If set, a `RequestBody::Length` is read from it, not from the client.
/// - `log`: gets a record of each try, if a plugin needs them.
///
/// Must run in a `LocalSet`, because it starts tasks that resolve names and close idle connections. Dropping the future
/// closes the connection.
pub(crate) async fn send_from<W, B>(
    connector: &UpstreamConnector,
    (origin, only): (&Origin, Option<&ListedAddresses>),
    (request, http2): (&UpstreamRequest<'_, W>, Option<&Http2Request<'_>>),
    (source, spooled): (&mut B, Option<&Rc<SpooledBody>>),
    deadline: &mut Deadline,
    (mut log, notes): (Option<&mut Vec<TryRecord>>, &CauseNotes),
) -> Result<UpstreamResponse, UpstreamFailure>
where
    W: Fn(&mut Vec<u8>, &HeaderValue),
    B: BodySource,
{
    let mut targets = TargetSelection::among(origin, request.key, only.map(|only| &only.addresses[..]));
    let retries = only.map_or(origin.retries, |only| origin.retries.min(only.addresses.len().saturating_sub(1) as u32));
    let mut tries = 0;
    loop {
        let began = log.is_some().then(Instant::now);
        let selected = targets.next(&connector.names).await?;
        let target_chosen_at = Instant::now();
        notes.begin_try(selected.address, target_chosen_at.into_std());
        tries += 1;
        if tries == 1 {
            origin.record_request(target_chosen_at.into_std());
        }
        let (has_sent, connect_timeout) = (&Cell::new(false), only.and_then(|only| only.connect_timeout.as_ref()));
        let mut attempt = Attempt {
            connector,
            origin,
            request,
            spooled,
            selected,
            usage: targets.server_use(),
            deadline,
            connect_timeout,
            has_sent,
            connecting: None,
        };
        let outcome = match http2 {
            // Boxed for the same reason as below.
            _ if targets.has_locality() && tries <= retries => {
                Box::pin(attempt.run_until(http2, source, &|| targets.should_leave())).await
            }
            None => attempt.run_http1(source, target_chosen_at).await,
            // Boxed, because this future would enlarge that of every exchange.
            Some(http2) => Box::pin(attempt.run_http2(http2, source)).await,
        };
        let (address, host) = (attempt.selected.address, &attempt.selected.target.configured_host);
        let mut record = |ended: Instant, status, failure| {
            if let Some((log, began)) = log.as_mut().zip(began) {
                log.push(TryRecord {
                    address,
                    host: host.clone(),
                    began: began.into_std(),
                    selected: target_chosen_at.into_std(),
                    connecting: attempt.connecting,
                    ended: ended.into_std(),
                    status,
                    failure,
                });
            }
        };
        let timing = |responded_at: Instant| UpstreamTiming {
            target_chosen_at: target_chosen_at.into_std(),
            responded_at: responded_at.into_std(),
            tries,
        };
        let try_error = match outcome {
            Ok((head, download, responded_at)) => {
                let status = head.status.as_u16();
                let is_failure = tries > retries && status > 499;
                record(responded_at, status, is_failure.then_some(TryFailureKind::Response));
                let timing = timing(responded_at);
                notes.responded(Some(status), timing.responded_at);
                let target = targets.end(status, timing.target_chosen_at, timing.responded_at);
                return Ok(UpstreamResponse { head, download, timing, target });
            }
            Err(try_error) => try_error,
        };
        cold_path();
        // A try that sent nothing ends with its attempt to connect. The access log recognises it by that.
        let failed_connect = attempt.connecting.filter(|_| try_error.failed_try.progress == TryProgress::NothingSent);
        let ended = failed_connect.map_or_else(Instant::now, |(_, ended)| ended.into());
        let timing = timing(ended);
        let note = |reason: &str| notes.failed(reason, timing.responded_at);
        if let Some(fault) = try_error.client_fault {
            if fault != ClientFault::Disconnected {
                note(&try_error.reason);
            }
            return Err(UpstreamFailure::Client(fault));
        }
        // The client chooses the deadline of a call, so its expiry is no failure of the target.
        if http2.and_then(Http2Request::deadline).is_some_and(|deadline| ended >= deadline) {
            note("no response before the deadline of the gRPC call");
            record(ended, 504, Some(TryFailureKind::Connection));
            return Err(UpstreamFailure::Timeout { timing });
        }
        note(&try_error.reason);
        record(ended, if try_error.failed_try.timeout { 504 } else { 502 }, Some(TryFailureKind::Connection));
        tracing::warn!(host = &**host, %address, tries, reason = &*try_error.reason, "request to upstream failed");
        let retries_left = retries.saturating_sub(tries - 1);
        let decision = decide_retry(request.method, try_error.resendable, try_error.failed_try, retries_left);
        // When an HTTP/2 target stops or a region goes silent, all requests move to the others. That adds no load, so
        // none needs the budget.
        let FailedTry { progress, timeout, .. } = try_error.failed_try;
        let is_moved = if timeout {
            targets.should_leave() && targets.has_locality()
        } else {
            http2.is_some() && progress == TryProgress::NothingSent
        };
        let is_over_budget =
            decision == RetryDecision::NextAddress && !is_moved && !origin.allow_retry(timing.responded_at);
        let traffic = &connector.traffic;
        let count = if is_over_budget { &traffic.refused_retries } else { &traffic.retries };
        count.fetch_add(u64::from(decision == RetryDecision::NextAddress), Relaxed);
        if is_over_budget {
            tracing::warn!(host = &**host, "request is not retried: too many requests to this service were retried");
        }
        let gives_up = decision == RetryDecision::GiveUp || is_over_budget;
        targets.report_failure(try_error.failed_try.timeout, !gives_up);
        if gives_up {
            return Err(match try_error.failed_try.timeout {
                true => UpstreamFailure::Timeout { timing },
                false => UpstreamFailure::BadResponse { reason: try_error.reason, timing },
            });
        }
    }
}
