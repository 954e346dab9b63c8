//! Shows an ended exchange with its cause to operators who watch, and keeps it if it has failed.

use std::time::Duration;

use tidegate_core::plugin::chain::Selected;
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_core::plugin::exchange::validation_note::ValidationNote;
use tidegate_core::router::RequestOrigin;
use tidegate_core::traffic::cause::{RequestCause, Responder};
use tidegate_core::traffic::failures::FailureClass;
use tidegate_core::traffic::requests::{FinishedRequest, NamedId, RequestExtras};

use crate::cause_notes::{NotedAnswer, NotedReason};
use crate::exchange::finish::log_entry::redaction;
use crate::exchange::record::{CLIENT_CLOSED_REQUEST, ExchangeRecord};
use crate::exchange::request::admission::RequestHost;
use crate::exchange::request_view::host_name;

/// `repeats`: the number of requests with this route and status that the worker has ended in the second `now_s`.
#[inline(never)]
pub(super) fn report(record: &ExchangeRecord, duration: Duration, repeats: u32, now_s: u64) {
    let facts = &record.facts;
    let status = record.outcome();
    let answer = answer(record);
    let traffic = &facts.connection.worker.traffic;
    let failure = match status {
        // The other requests with its status are no failures.
        _ if matches!(answer.reason, NotedReason::Incomplete(_)) => Some((FailureClass::Error, 1)),
        500.. => Some((FailureClass::Error, repeats)),
        400.. if answer.by != Responder::Service => Some((FailureClass::Refusal, repeats)),
        _ => None,
    };
    let kept = failure.filter(|(class, repeats)| traffic.failures().admits(*class, *repeats, now_s));
    if kept.is_none() && !traffic.feed.is_watched() {
        return;
    }
    let plan = record.plugins.plan();
    let consumer = record.consumer();
    let request = FinishedRequest {
        time_ms: facts.now_ms,
        method: record.head.method.as_str(),
        host: &host_name(&record.head),
        target: &redaction(record).target(&record.head.target),
        status,
        duration,
        client_ip: facts.client_ip,
        route: plan.map(|plan| NamedId { id: plan.route_id, name: plan.route_name.as_deref() }),
        service: plan
            .and_then(|plan| plan.service.as_ref())
            .map(|service| NamedId { id: service.id, name: service.name.as_deref() }),
        consumer: consumer.map(|consumer| NamedId { id: consumer.id, name: consumer.username.as_deref() }),
        upstream: record.cause.last_address(),
        request_id: facts.id.as_str(),
    };
    let user = user(record);
    let extras = RequestExtras {
        rollout: record.plugins.snapshot().tried_rollout(),
        user: user.as_ref().map(|user| NamedId { id: user.credential().id, name: Some(user.subject()) }),
    };
    if let Some((class, _)) = kept {
        let user = extras.user.filter(|user| !facts.connection.worker.counters.users().is_erased(user.id));
        traffic.failures().keep_with(class, &request, RequestExtras { user, ..extras }, cause(record, &answer));
    }
    if traffic.feed.is_watched() {
        traffic.feed.report_with(&request, extras, &|| Some(cause(record, &answer)));
    }
}

fn user(record: &ExchangeRecord) -> Option<ExternalUser> {
    let state = record.plugins.state();
    ExternalUser::of(&state.extensions, state.credential).cloned()
}

/// Returns who has determined the status that the client got.
fn answer(record: &ExchangeRecord) -> NotedAnswer {
    let (by, plugin, reason) = match (record.cause.take_answer(), record.plugins.take::<Selected>()) {
        (Some(noted), None) => return noted,
        (Some(noted), plugin) => (Responder::Plugin, plugin, noted.reason),
        (None, Some(plugin)) => {
            (Responder::Plugin, Some(plugin), NotedReason::Text("the plugin has replaced the status".into()))
        }
        (None, None) if record.status() == CLIENT_CLOSED_REQUEST && record.timing.is_none() => {
            (Responder::Nobody, None, NotedReason::Text("the client's connection ended before the response".into()))
        }
        (None, None) => (Responder::Service, None, NotedReason::None),
    };
    NotedAnswer { by, plugin, reason }
}

fn cause(record: &ExchangeRecord, answer: &NotedAnswer) -> RequestCause {
    let redacted = || answer.reason.text().map(|reason| redaction(record).message(reason, &record.head));
    let reason = match answer.by {
        Responder::Gateway | Responder::Nobody => answer.reason.text(),
        Responder::Plugin => redacted(),
        Responder::Service => redacted().or_else(|| error_of_service(record)),
    };
    let reason = match (record.plugins.state().extensions.find::<ValidationNote>(), reason) {
        (Some(ValidationNote::Passed(note)), Some(reason)) => Some(format!("{reason}; {note}")),
        (Some(ValidationNote::Passed(note) | ValidationNote::Refused(note)), _) => Some(note.clone()),
        (_, reason) => reason,
    };

    let scheme = if record.is_https() { "https" } else { "http" };
    let named_port = RequestHost::of(&record.head).as_str().rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let port = named_port.unwrap_or(record.facts.connection.listener.port);
    let plugin = answer.plugin.and_then(|plugin| record.plugins.instance(plugin));
    record.cause.shown((scheme, port), (answer.by, plugin), reason)
}

fn error_of_service(record: &ExchangeRecord) -> Option<String> {
    match (record.cause.service_status()?, record.grpc_status) {
        (status @ 400.., _) => Some(format!("the service responded with status {status}")),
        (_, Some(status)) if status.http_status() != 200 => {
            Some(format!("the service ended the call with the gRPC status {}", status.name()))
        }
        _ => None,
    }
}
