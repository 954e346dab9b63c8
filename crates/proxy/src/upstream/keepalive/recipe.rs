//! What a pool needs to know about the requests to a server, to open a connection without one.

use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidegate_core::balancer::address_health::AddressHealth;
use tidegate_entity::kinds::service_tags::KeepaliveTags;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::live::service_version::ServiceVersion;

/// How the service of a request uses a server.
#[derive(Clone, Copy)]
pub(in crate::upstream) struct ServerUse<'a> {
    pub tags: KeepaliveTags,
    pub connect_timeout: Duration,
    pub service: &'a Rc<ServiceVersion>,
    /// `None` if the server is no target of an upstream.
    pub health: Option<&'a Arc<AddressHealth>>,
}

/// What spares take over from the last request.
#[derive(Clone, Default)]
pub(in crate::upstream) struct SpareRecipe {
    pub connect_timeout: Duration,
    /// The number in the tag of the service.
    pub spares_max: Option<u8>,
    service: Option<Rc<ServiceVersion>>,
    health: Option<Weak<AddressHealth>>,
}

impl SpareRecipe {
    #[inline]
    pub fn update(&mut self, usage: ServerUse<'_>) {
        self.connect_timeout = usage.connect_timeout;
        if !self.service.as_ref().is_some_and(|own| Rc::ptr_eq(own, usage.service)) {
            self.service = Some(Rc::clone(usage.service));
            self.spares_max = usage.tags.spares_max;
        }
        if self.health.as_ref().map(Weak::as_ptr) != usage.health.map(Arc::as_ptr) {
            self.health = usage.health.map(Arc::downgrade);
        }
    }

    /// Returns the service of the last request.
    pub fn service(&self) -> Option<&ServiceVersion> {
        self.service.as_deref()
    }

    /// Whether spares are still of use: the service of the last request is unchanged, and the server is healthy.
    pub fn is_valid_in(&self, snapshot: &Snapshot) -> bool {
        let is_available = |health: &Weak<AddressHealth>| health.upgrade().is_some_and(|it| it.state().is_available());
        self.service.as_ref().is_some_and(|service| service.is_in(snapshot))
            && self.health.as_ref().is_none_or(is_available)
    }
}
