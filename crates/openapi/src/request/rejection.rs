//! Why a request is refused. Every word comes from the rules or from the gateway, and none from the request.

use std::fmt;

use http::StatusCode;
use tidegate_entity::syntax::excerpt::shorten;

#[derive(Debug)]
pub(crate) struct Rejection {
    /// Of the first error.
    pub kind: RejectionKind,
    /// The place and the reason of each error, such as `the body at /price must be at least 0`.
    pub details: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectionKind {
    Operation,
    Parameter,
    MediaType,
    Body,
    TooLarge,
}

impl Rejection {
    pub(crate) fn new(kind: RejectionKind, detail: impl Into<String>) -> Self {
        Self { kind, details: vec![detail.into()] }
    }
}

impl RejectionKind {
    pub(crate) fn status(self) -> StatusCode {
        if self == Self::TooLarge { StatusCode::PAYLOAD_TOO_LARGE } else { StatusCode::BAD_REQUEST }
    }

    /// Returns the message without details. Clients of Kong know the three about the schema and the type.
    pub(crate) fn summary(self) -> &'static str {
        match self {
            Self::Operation => "request matches no operation of the API",
            Self::Parameter => "request param doesn't conform to schema",
            Self::MediaType => "specified Content-Type is not allowed",
            Self::Body => "request body doesn't conform to schema",
            Self::TooLarge => "request is too large to be validated",
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.kind.summary())?;
        for (at, detail) in self.details.iter().enumerate() {
            write!(out, "{} {}", if at == 0 { ':' } else { ';' }, shorten(detail))?;
        }
        Ok(())
    }
}
