//! What a pool needs to know about the requests to a server, to open a connection without one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidegate_core::balancer::address_health::AddressHealth;
use tidegate_core::entity::kinds::service_tags::KeepaliveTags;

/// How the service of a request uses a server.
#[derive(Clone, Copy)]
pub(in crate::upstream) struct ServerUse<'a> {
    pub tags: KeepaliveTags,
    pub connect_timeout: Duration,
    /// `None` if the server is no target of an upstream.
    pub health: Option<&'a Arc<AddressHealth>>,
}

/// What spares take over from the last request.
#[derive(Clone, Default)]
pub(in crate::upstream) struct SpareRecipe {
    pub connect_timeout: Duration,
    health: Option<Weak<AddressHealth>>,
}

impl SpareRecipe {
    #[inline]
    pub fn update(&mut self, usage: ServerUse<'_>) {
        self.connect_timeout = usage.connect_timeout;
        if self.health.as_ref().map(Weak::as_ptr) != usage.health.map(Arc::as_ptr) {
            self.health = usage.health.map(Arc::downgrade);
        }
    }

    /// Whether the balancer would send requests to the server.
    pub fn is_healthy(&self) -> bool {
        self.health.as_ref().is_none_or(|health| health.upgrade().is_some_and(|health| health.state().is_available()))
    }
}
