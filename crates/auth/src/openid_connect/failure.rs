//! Why a request is not admitted.

use std::borrow::Cow;

/// The texts are logged, and may be shown to the client. They contain no token, secret or claim but the issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AuthFailure {
    NoCredentials,
    /// The request has a token besides its credentials, or may have one.
    Ambiguous(&'static str),
    /// The credentials are not valid.
    Invalid(Cow<'static, str>),
    /// The credentials are valid, but do not permit the request.
    Forbidden(Cow<'static, str>),
    /// As `Forbidden`, because the token is for another audience.
    OtherAudience(Cow<'static, str>),
    /// The provider could not be asked, or the config does not fit it.
    Provider(String),
    /// Too many requests wait for the provider.
    Busy,
    /// The node that may have the tokens or the logout of a session does not answer.
    SessionAway,
}

impl AuthFailure {
    /// Whether the credentials were checked to the end.
    pub(crate) fn is_decided(&self) -> bool {
        matches!(self, Self::NoCredentials | Self::Invalid(_) | Self::Forbidden(_) | Self::OtherAudience(_))
    }
}

pub(crate) type AuthResult<T> = Result<T, AuthFailure>;

/// Returns `AuthFailure::Invalid` with `reason` unless the condition holds.
pub(crate) fn ensure(condition: bool, reason: &'static str) -> AuthResult<()> {
    if condition { Ok(()) } else { Err(AuthFailure::Invalid(reason.into())) }
}

/// Returns an issuer that comes from outside in a form for the log.
pub(crate) fn shown_issuer(issuer: &str) -> String {
    issuer.escape_debug().take(200).collect()
}

/// Returns an error code of OAuth, such as `invalid_grant`, if `text` has the form of one. Other text may repeat a token.
pub(crate) fn error_code(text: &str) -> &str {
    let is_code = (1..=40).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    if is_code { text } else { "no error code" }
}
