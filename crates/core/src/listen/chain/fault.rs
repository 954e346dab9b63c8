//! The reasons why a chain of certificates is refused.

use std::error::Error;

use rustls::{CertificateError, OtherError};

/// Why a chain of certificates is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChainFault {
    Unreadable,
    UnknownIssuer,
    NoRoot,
    WrongSignature,
    Expired,
    NotValidYet,
    /// A fault that no caller distinguishes, with its message.
    Other(&'static str),
}

impl ChainFault {
    pub const fn message(self) -> &'static str {
        match self {
            Self::Unreadable => "the certificate cannot be read",
            Self::UnknownIssuer => "the chain leads to no valid trusted authority",
            Self::NoRoot => "the chain ends at a trusted certificate that is not self-signed: trust its root too",
            Self::WrongSignature => "a signature is wrong, or its key is too short or of an unsupported type",
            Self::Expired => "a certificate has expired",
            Self::NotValidYet => "a certificate is not valid yet",
            Self::Other(message) => message,
        }
    }
}

/// The error selects the alert that ends the handshake.
impl From<ChainFault> for rustls::Error {
    fn from(fault: ChainFault) -> Self {
        Self::InvalidCertificate(match fault {
            ChainFault::Unreadable => CertificateError::BadEncoding,
            ChainFault::UnknownIssuer => CertificateError::UnknownIssuer,
            ChainFault::WrongSignature => CertificateError::BadSignature,
            ChainFault::Expired => CertificateError::Expired,
            ChainFault::NotValidYet => CertificateError::NotValidYet,
            ChainFault::NoRoot | ChainFault::Other(_) => {
                CertificateError::Other(OtherError(Box::<dyn Error + Send + Sync>::from(fault.message()).into()))
            }
        })
    }
}
