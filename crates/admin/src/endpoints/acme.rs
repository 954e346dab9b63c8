//! The endpoints of the plugin `acme`: Kong's `/acme` and `/acme/certificates`, and `/acme/names`.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_snapshot::acme::{NameReport, OrderRefusal};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::answers::acme::{AcmeName, AcmeNames};
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;

/// Handles `POST /acme`, which orders a certificate for one name, and `PATCH /acme`, which starts renewals.
pub(crate) async fn act(handles: &AdminHandles, request: AdminRequest<'_>) -> Reply {
    let orders = handles.live.acme.orders();
    if request.method == Method::PATCH {
        drop(orders.map(|orders| tokio::spawn(orders.renew())));
        return reply::message(StatusCode::ACCEPTED, "Renewal process started successfully");
    }
    let (Some(orders), Some(_)) = (orders, report(handles).await) else { return reply::not_found() };
    let mut arguments = request.body.into_doc();
    let mut argument = |name: &str| arguments.remove(name).or_else(|| request.query.first(name).map(Value::from));
    let is_test = argument("test_http_challenge_flow").is_some_and(|value| value == true || value == "true");
    let Some(Value::String(host)) = argument("host") else {
        return reply::bad_request("host must be provided and containing a single domain");
    };
    if host.contains(':') {
        return reply::bad_request("port is not allowed in host");
    }
    let name = host.to_ascii_lowercase();
    if is_test {
        return match orders.test_challenge(name).await {
            Ok(()) => reply::message(StatusCode::OK, &format!("sanity test for host {host} passed")),
            Err(reason) => reply::bad_request(&format!("problem found running sanity check for {host}: {reason}")),
        };
    }
    let (status, reason) = match orders.order(name).await {
        Ok(()) => return reply::message(StatusCode::CREATED, &format!("certificate for host {host} is created")),
        Err(OrderRefusal::NotAllowed(reason)) => (StatusCode::BAD_REQUEST, reason),
        Err(OrderRefusal::Failed(reason)) => (StatusCode::INTERNAL_SERVER_ERROR, reason),
    };
    reply::message(status, &format!("failed to update certificate: {reason}"))
}

/// `GET /acme/certificates`
pub(crate) async fn certificates(handles: &AdminHandles, query: &QueryArguments, now_s: i64) -> Reply {
    let Some(report) = report(handles).await else { return reply::not_found() };
    let only_invalid = query.first("invalid_only").is_some_and(|value| value != "false");
    let shown = report.iter().filter_map(|name| certificate_of(name, now_s));
    reply::ok(&json!({"data": shown.filter(|shown| !only_invalid || shown["valid"] == false).collect::<Vec<_>>()}))
}

/// `GET /acme/certificates/{host}`
pub(crate) async fn certificate(handles: &AdminHandles, host: &str, now_s: i64) -> Reply {
    let Some(report) = report(handles).await else { return reply::not_found() };
    let name = report.iter().find(|name| name.name.eq_ignore_ascii_case(host));
    match name.and_then(|name| certificate_of(name, now_s)) {
        Some(shown) => reply::ok(&json!({"data": shown})),
        // Kong's text lacks the space.
        None => reply::message(StatusCode::NOT_FOUND, &format!("Certificate for host {host}not found in storage")),
    }
}

/// `GET /acme/names`
pub(crate) async fn names(handles: &AdminHandles) -> Reply {
    let report = report(handles).await.unwrap_or_default();
    let shown = |name: &NameReport| AcmeName {
        host: name.name.clone(),
        state: name.state,
        expires_at: name.certificate.as_ref().map(|certificate| certificate.not_after_s),
        next_attempt_at: name.next_attempt_s,
        failures: name.failures,
        last_error: name.last_error.clone(),
        node: name.node.clone(),
    };
    typed::ok(AcmeNames { data: report.iter().map(shown).collect() })
}

async fn report(handles: &AdminHandles) -> Option<Arc<[NameReport]>> {
    handles.live.acme.orders()?.report().await
}

/// Returns the certificate of a name in Kong's format.
fn certificate_of(name: &NameReport, now_s: i64) -> Option<Value> {
    let certificate = name.certificate.as_ref()?;
    let (_, parsed) = X509Certificate::from_der(&certificate.der).ok()?;
    let pairs = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(":");
    let time = |unix_s| Some(jiff::Timestamp::from_second(unix_s).ok()?.strftime("%F %T").to_string());
    Some(json!({
        "digest": pairs(digest(&SHA1_FOR_LEGACY_USE_ONLY, &certificate.der).as_ref()),
        "host": name.name,
        "issuer_cn": parsed.issuer().iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default(),
        "not_before": time(certificate.not_before_s)?,
        "not_after": time(certificate.not_after_s)?,
        "valid": (certificate.not_before_s..certificate.not_after_s).contains(&now_s),
        "serial_number": pairs(&parsed.serial.to_bytes_be()),
        "pubkey_type": oid2sn(&parsed.public_key().algorithm.algorithm, oid_registry()).unwrap_or_default(),
        "next_attempt_at": name.next_attempt_s,
        "last_error": name.last_error,
    }))
}
