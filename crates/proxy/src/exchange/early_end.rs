//! The ends of an exchange before an upstream has responded.

use crate::exchange::local_response::LocalResponse;
use crate::exchange::request::admission::InvalidRequest;
use crate::shedding::shortage::Shortage;
use crate::upstream::body_source::ClientFault;

/// Why an exchange ended without a response from an upstream.
pub(super) enum EarlyEnd {
    /// The client gets this response, which the gateway generated.
    Respond(LocalResponse),
    /// The body has become longer than a plugin allows. As in Kong, the status is 417 after `Expect: 100-continue`.
    OverPluginLimit,
    /// The client has closed the connection, so no response is sent.
    ClientGone,
    /// The request was shed, and gets 503. The service may have received it, so it must not be sent again.
    Shed(Shortage),
}

impl From<LocalResponse> for EarlyEnd {
    #[cold]
    fn from(local: LocalResponse) -> Self {
        Self::Respond(local)
    }
}

impl From<InvalidRequest> for EarlyEnd {
    #[cold]
    fn from(reason: InvalidRequest) -> Self {
        Self::Respond(reason.into())
    }
}

impl From<ClientFault> for EarlyEnd {
    #[cold]
    fn from(fault: ClientFault) -> Self {
        match fault {
            ClientFault::Disconnected => Self::ClientGone,
            ClientFault::OverPluginLimit => Self::OverPluginLimit,
            fault => Self::Respond(fault.into()),
        }
    }
}
