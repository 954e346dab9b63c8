//! The interface of a plugin that stands in for the service with stored responses.

use http::{HeaderMap, Method};
use uuid::Uuid;

/// What such a plugin does outside the exchanges of its routes.
pub trait StandIn {
    /// Whether a write outdates the responses of this instance.
    fn follows_writes(&self) -> bool;

    /// Whether a request with this method is a write on the routes of this instance.
    fn is_write(&self, method: &Method) -> bool {
        !method.is_safe()
    }

    /// Outdates the responses of all such instances for a URL.
    fn note_write(&self, host: &str, path: &[u8]);

    /// Returns for operators whether a request uses the stored responses, or why not.
    fn explain(&self, route: Option<Uuid>, method: &Method, path: &[u8], headers: &HeaderMap) -> String;
}
