//! Corrects the `X-Forwarded-*` headers of requests that come through the proxy of Fly.io, and keeps clients from
//! steering that proxy when a service is behind it too. Reads the same headers where the gateway replaces that proxy.
//!
//! Fly's proxy has to be in `trusted_ips`, but it passes on the `X-Forwarded-*` headers of its clients. Only its own
//! headers, such as `Fly-Forwarded-Port`, are reliable. The head is corrected before the exchange starts, so the router,
//! plugins, logs and services all get the same values.

use http::{HeaderName, HeaderValue};
use tidegate_core::balancer::steering::Steering;
use tidegate_core::http1::fields::RequestFields;
use tidegate_core::http1::head_fields::{HeadFields, HeadFieldsMut};
use tidegate_core::http1::header_name::{NameSet, StaticHeaderName};
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_entity::syntax::fly_names::is_proxied;
use tidegate_snapshot::plan::ServiceBackend;

use crate::header_names::{
    FLY_CLIENT_IP, FLY_FORCE_INSTANCE, FLY_FORCE_REGION, FLY_FORWARDED_PORT, FLY_FORWARDED_PROTO, FLY_FORWARDED_SSL,
    FLY_PREFER_INSTANCE, FLY_PREFER_REGION, X_FORWARDED_HOST, X_FORWARDED_PATH, X_FORWARDED_PORT, X_FORWARDED_PREFIX,
    X_FORWARDED_PROTO, X_FORWARDED_SSL,
};

/// The headers with which a client makes Fly's proxy select a Machine.
const STEERING: &[&str] = &[
    "fly-force-instance-id",
    "fly-force-region",
    "fly-prefer-instance-id",
    "fly-prefer-region",
    "fly-replay-cache-control",
];

/// Maximum number of regions in one header. Further ones are ignored.
const REGIONS_MAX: usize = 40;

/// Returns where a request asks to be sent, after the edits of plugins; `None` if it does not ask.
pub(crate) fn steering(received: HeadFields<'_>, edits: &RequestEdits) -> Option<Steering> {
    let value = |name: &'static StaticHeaderName| {
        let value = edits.headers.field_values(received, &name.header).last()?;
        Some(String::from_utf8_lossy(value).to_ascii_lowercase()).filter(|value| !value.is_empty())
    };
    let regions = |list: String| list.split(',').take(REGIONS_MAX).map(|it| it.trim().to_owned()).collect::<Vec<_>>();
    let mut steering = Steering {
        preferred_regions: value(&FLY_PREFER_REGION).map(regions).unwrap_or_default(),
        preferred_instance: value(&FLY_PREFER_INSTANCE),
        forced_regions: value(&FLY_FORCE_REGION).map(regions).unwrap_or_default(),
        forced_instance: value(&FLY_FORCE_INSTANCE),
    };
    if steering == Steering::default() {
        return None;
    }

    // Fly's proxy has applied such a header to the Machines of the gateway, and the app may have none that fits.
    let chose_gateway = |name: &StaticHeaderName| {
        received.has(&FLY_CLIENT_IP.header) && !edits.headers.lines().any(|(edited, _)| *edited == name.header)
    };
    if chose_gateway(&FLY_FORCE_INSTANCE) {
        steering.forced_instance = None;
    }
    if chose_gateway(&FLY_FORCE_REGION) {
        steering.preferred_regions.append(&mut steering.forced_regions);
    }
    Some(steering)
}

/// Returns edits that also remove the client's `STEERING` headers, if it may have sent any and the backend is behind
/// Fly's proxy. They were meant for the hop to the gateway. Those that plugins have set stay.
#[inline]
pub(crate) fn without_steering(
    fields: &RequestFields,
    edits: &RequestEdits,
    backend: &ServiceBackend,
) -> Option<Box<RequestEdits>> {
    let may_steer = fields.bloom_filter & const { NameSet::new(STEERING).bloom_filter() } != 0;
    if may_steer { remove_steering(edits, backend) } else { None }
}

#[cold]
fn remove_steering(edits: &RequestEdits, backend: &ServiceBackend) -> Option<Box<RequestEdits>> {
    let is_behind_proxy = match backend {
        ServiceBackend::Host { host, .. } => is_proxied(host),
        ServiceBackend::Group(group) => group.targets.iter().any(|target| is_proxied(&target.host)),
    };
    let mut changed = is_behind_proxy.then(|| Box::new(edits.clone()))?;
    STEERING.iter().for_each(|name| changed.headers.remove(&HeaderName::from_static(name)));
    for (name, value) in edits.headers.lines().filter(|(name, _)| STEERING.contains(&name.as_str())) {
        changed.headers.append(name, value.clone());
    }
    Some(changed)
}

/// Whether this value of the setting `real_ip_header` means that the trusted peers are Fly's proxy, and that clients
/// connect to it directly. Behind a further proxy, `Fly-Client-IP` is the address of that proxy.
pub fn is_selected_by(real_ip_header: &HeaderName) -> bool {
    *real_ip_header == FLY_CLIENT_IP.header
}

/// Removes or replaces the headers that a client of Fly's proxy can choose. `fields`: the parsed fields of `headers`.
#[inline(never)]
pub fn correct_headers(headers: &mut HeadFieldsMut<'_>, fields: &mut RequestFields) {
    for name in [&X_FORWARDED_HOST, &X_FORWARDED_PATH, &X_FORWARDED_PREFIX] {
        if fields.may_have(name) {
            headers.remove(&name.header);
        }
    }
    if !copy(headers, fields, &FLY_FORWARDED_PORT, &X_FORWARDED_PORT) {
        headers.remove(&X_FORWARDED_PORT.header);
    }
    // Fly documents the targets of these two as its own, but not the sources. So a target without a source stays.
    copy(headers, fields, &FLY_FORWARDED_PROTO, &X_FORWARDED_PROTO);
    copy(headers, fields, &FLY_FORWARDED_SSL, &X_FORWARDED_SSL);
}

/// Makes the value of `from` the only value of `to`. Returns whether the request has `from`.
fn copy(
    headers: &mut HeadFieldsMut<'_>,
    fields: &mut RequestFields,
    from: &StaticHeaderName,
    to: &StaticHeaderName,
) -> bool {
    let Some(value) = headers.get().first(&from.header) else { return false };
    if !headers.get().values(&to.header).eq([value]) {
        let Ok(value) = HeaderValue::from_bytes(value) else { return false };
        headers.set(&to.header, &value);
        fields.bloom_filter |= to.bloom_bit;
    }
    true
}
