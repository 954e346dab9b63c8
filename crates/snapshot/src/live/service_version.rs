//! Detects that a service was changed or deleted, so that the proxy stops opening spare connections for it.

use std::ptr;
use std::sync::{Arc, Weak};

use tidegate_core::listen::tls::stored_certificate::StoredCertificate;
use tidegate_entity::Entity;
use uuid::Uuid;

use crate::compiled::Snapshot;
use crate::plan::{Destination, ServiceBackend};
use crate::upstream_group::UpstreamGroup;

/// Identifies the service, upstream and client certificate that a request used, so that a later change is detected.
///
/// The references are weak: they serve for comparisons, and must not keep an old configuration alive.
pub struct ServiceVersion {
    id: Uuid,
    entity: Weak<Entity>,
    group: Option<Weak<UpstreamGroup>>,
    client_certificate: Option<Weak<StoredCertificate>>,
    host: Option<Box<str>>,
}

impl ServiceVersion {
    /// Records the versions that `destination` refers to. A plugin may have given it another target.
    pub fn of(destination: &Destination) -> Self {
        Self {
            id: destination.id,
            entity: Arc::downgrade(&destination.entity),
            group: group(destination).map(Arc::downgrade),
            client_certificate: client_certificate(destination).map(Arc::downgrade),
            host: match &destination.backend {
                ServiceBackend::Host { host, .. } => Some(host.trim_matches(['[', ']']).to_ascii_lowercase().into()),
                ServiceBackend::Group(_) => None,
            },
        }
    }

    /// Returns the name in lower case or the IP address to which requests go; `None` if they go to an upstream.
    pub fn host(&self) -> Option<&str> {
        self.host.as_deref()
    }

    /// Returns the upstream to which requests go, if it still exists.
    pub fn upstream(&self) -> Option<Arc<UpstreamGroup>> {
        self.group.as_ref()?.upgrade()
    }

    /// Whether all three are unchanged in `snapshot`, or in the configuration that it is rolling out.
    pub fn is_in(&self, snapshot: &Snapshot) -> bool {
        let is_same = |current: &Arc<Destination>| {
            // A plugin may have selected another upstream.
            let is_listed =
                |own: Arc<UpstreamGroup>| [group(current), snapshot.upstreams.get(own.id)].contains(&Some(&own));
            let certificate = client_certificate(current).map(Arc::as_ptr);
            ptr::eq(self.entity.as_ptr(), &*current.entity)
                && self.group.as_ref().is_none_or(|own| own.upgrade().is_some_and(is_listed))
                && self.client_certificate.as_ref().is_none_or(|own| certificate == Some(own.as_ptr()))
        };
        snapshot.destinations.get(&self.id).is_some_and(is_same)
            || snapshot.candidate().is_some_and(|new| self.is_in(new))
    }
}

fn group(destination: &Destination) -> Option<&Arc<UpstreamGroup>> {
    match &destination.backend {
        ServiceBackend::Group(group) => Some(group),
        ServiceBackend::Host { .. } => None,
    }
}

fn client_certificate(destination: &Destination) -> Option<&Arc<StoredCertificate>> {
    destination.tls_settings.as_ref()?.client_certificate.as_ref()
}
