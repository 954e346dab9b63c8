//! Who sends a request to the Admin API.

use std::net::IpAddr;

use http::request::Parts;

use crate::server::service::ClientIp;

#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub client: Option<IpAddr>,
}

impl Caller {
    pub(crate) const UNKNOWN: Self = Self { client: None };

    pub(crate) fn of(head: &Parts) -> Self {
        Self { client: head.extensions.get::<ClientIp>().map(|client| client.0) }
    }
}
