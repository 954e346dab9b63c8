//! Sends one request to an upstream, with retries.
//!
//! Each try goes to the next target and address, over an existing or a new connection, by HTTP/1.1 or HTTP/2.

use std::cell::Cell;
use std::hint::cold_path;
use std::net::SocketAddr;
use std::time::Duration;

use http::HeaderValue;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::trace::report::TryRecord;
use tokio::time::Instant;

use crate::cause_notes::CauseNotes;
#[doc(hidden)]
pub use crate::compat::send;
use crate::hint::rarely;
use crate::io::deadline::Deadline;
use crate::next_upstream::TryOutcome;
use crate::upstream::attempt::Attempt;
pub use crate::upstream::attempt::{RequestBody, UpstreamRequest};
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connect::is_refused;
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::download::Download;
use crate::upstream::failure::{UpstreamFailure, UpstreamTiming};
use crate::upstream::http2::request::Http2Request;
use crate::upstream::origin::{Origin, TargetSelection, TargetUse};
use crate::upstream::received_body::ReceivedBody;
use crate::upstream::retry::failed_try::FailedTry;
use crate::upstream::retry::request::{RequestRetries, RetryLimits};

/// Maximum time for finding out whether a server has stopped; enough for the longest round trip.
const STOP_CHECK_MAX: Duration = Duration::from_secs(1);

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

/// Sends a request, with retries, and returns when the head of the final response has arrived.
/// The `HeaderMap` of an HTTP/1 response is left empty.
///
/// - `http2`: if set, the request is sent by HTTP/2.
/// - `received`: the request's body or its start. If set, it is read from it before the client.
/// - `log`: gets a record of each try, if a plugin needs them.
///
/// Must run in a `LocalSet`, because it starts tasks that resolve names and close idle connections. Dropping the future
/// closes the connection.
pub(crate) async fn send_from<W, B>(
    connector: &UpstreamConnector,
    (origin, only): (&Origin, Option<&ListedAddresses>),
    (request, http2): (&UpstreamRequest<'_, W>, Option<&Http2Request<'_>>),
    (source, received): (&mut B, Option<&dyn ReceivedBody>),
    deadline: &mut Deadline,
    (mut log, notes): (Option<&mut Vec<TryRecord>>, &CauseNotes),
) -> Result<UpstreamResponse, UpstreamFailure>
where
    W: Fn(&mut Vec<u8>, &HeaderValue),
    B: BodySource,
{
    let mut targets = TargetSelection::among(origin, request.key, only.map(|only| &only.addresses[..]));
    let retries = only.map_or(origin.retries, |only| origin.retries.min(only.addresses.len().saturating_sub(1) as u32));
    let mut retries = RequestRetries::new(RetryLimits {
        method: request.method,
        rules: origin.request_rules(),
        retries,
        budget: &origin.retry_budget,
    });
    loop {
        let began = log.is_some().then(Instant::now);
        let selected = targets.next(&connector.names).await?;
        let target_chosen_at = Instant::now();
        notes.begin_try(selected.address, target_chosen_at.into_std());
        let tries = retries.begin_try(target_chosen_at.into_std());
        let has_sent = &Cell::new(false);
        let connect_timeout = only.and_then(|only| only.connect_timeout.as_ref());
        let mut attempt = Attempt {
            connector,
            origin,
            request,
            received,
            selected,
            usage: targets.server_use(),
            retries: &retries,
            deadline,
            connect_timeout,
            has_sent,
            is_under_way: &notes.is_under_way,
            connecting: None,
        };
        let outcome = match http2 {
            // Boxed for the same reason as below.
            _ if targets.has_locality() && retries.has_tries_left() => {
                Box::pin(attempt.run_until(http2, source, &|| targets.should_leave())).await
            }
            None => attempt.run_http1(source, target_chosen_at).await,
            // Boxed, because this future would enlarge that of every exchange.
            Some(http2) => Box::pin(attempt.run_http2(http2, source)).await,
        };
        let address = attempt.selected.address;
        let host = &attempt.selected.target.configured_host;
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
                let timing = timing(responded_at);
                let now = timing.responded_at;
                let mut is_retried = false;
                if rarely(status >= 400) && retries.allows(FailedTry::answered(status, attempt.has_whole_body()), now) {
                    is_retried = retries.charge(now);
                    retries.report(is_retried, &connector.traffic, notes, now);
                }

                let is_failure = is_retried || (status >= 500 && !retries.has_tries_left());
                record(responded_at, status, is_failure.then_some(TryFailureKind::Response));
                notes.responded(Some(status), now);
                let target = targets.end(status, timing.target_chosen_at, now);
                if is_retried {
                    notes.begin_again();
                    continue;
                }
                retries.end(status);
                return Ok(UpstreamResponse { head, download, timing, target });
            }
            Err(try_error) => try_error,
        };
        cold_path();
        let failed = try_error.failed_try;
        notes.has_failed_under_way.set(notes.has_failed_under_way.get() || has_sent.get());
        // A try that sent nothing ends with its attempt to connect. The access log recognises it by that.
        let failed_connect = attempt.connecting.filter(|_| !failed.was_sent());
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
        record(ended, if failed.is_timeout() { 504 } else { 502 }, Some(TryFailureKind::Connection));
        tracing::warn!(host = &**host, %address, tries, reason = &*try_error.reason, "request to upstream failed");

        let now = timing.responded_at;
        let is_allowed = retries.allows(failed, now) && !(failed.was_sent() && source.has_fallback());
        let mut is_retried = false;
        if is_allowed {
            is_retried = adds_no_load(failed, has_sent.get(), &targets)
                || retries.charge(now)
                // Boxed for the same reason as above.
                || (targets.has_untried() && Box::pin(has_stopped(connector, address, failed)).await);
            retries.report(is_retried, &connector.traffic, notes, now);
        }
        targets.report_failure(failed.is_timeout(), is_allowed);
        if !is_retried {
            return Err(match failed.is_timeout() {
                true => UpstreamFailure::Timeout { timing },
                false => UpstreamFailure::BadResponse { reason: try_error.reason, timing },
            });
        }
    }
}

/// Whether a retry needs no budget: the request leaves a region that has gone silent, or no server has worked on it.
/// Connecting again to an address that has just failed to accept does add load.
#[cold]
fn adds_no_load(failed: FailedTry, had_connection: bool, targets: &TargetSelection<'_>) -> bool {
    if failed.was_sent() {
        failed.is_timeout() && targets.has_locality() && targets.should_leave()
    } else {
        had_connection || targets.has_untried()
    }
}

/// Whether a try has failed because its server has stopped. All requests of that server then move to the others at once,
/// and they can be more than any budget.
async fn has_stopped(connector: &UpstreamConnector, address: SocketAddr, failed: FailedTry) -> bool {
    if failed.outcome != TryOutcome::Error {
        return false;
    }
    let Some(_permit) = connector.permit().await else { return false };
    is_refused(address, STOP_CHECK_MAX).await
}
