//! Errors of the authorization server, in the form of RFC 6749 §5.2 and with Kong's texts.

use std::borrow::Cow;

use http::StatusCode;
use tidegate_entity::Doc;

/// An error that a client receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OauthError {
    /// The member `error` of the response.
    pub(super) code: &'static str,
    /// The member `error_description` of the response.
    pub(super) description: Cow<'static, str>,
}

pub(super) const INVALID_CLIENT: OauthError = OauthError::new("invalid_client", "Invalid client authentication");
pub(super) const INVALID_CODE: OauthError = OauthError::new("invalid_request", "Invalid code");
pub(super) const INVALID_REDIRECT_URI: OauthError = OauthError::new(
    "invalid_request",
    "Invalid redirect_uri that does not match with any redirect_uri created with the application",
);
pub(super) const STORE_UNAVAILABLE: OauthError =
    OauthError::new("temporarily_unavailable", "The token or code cannot be stored now; try again later");

impl OauthError {
    pub(super) const fn new(code: &'static str, description: &'static str) -> Self {
        Self { code, description: Cow::Borrowed(description) }
    }

    /// Returns the status of a response without a challenge.
    pub(super) fn status(&self) -> StatusCode {
        if *self == STORE_UNAVAILABLE { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::BAD_REQUEST }
    }

    /// Returns the members `error` and `error_description`.
    pub(super) fn members(&self) -> Doc {
        let description = self.description.clone().into_owned();
        Doc::from_iter([("error".to_owned(), self.code.into()), ("error_description".to_owned(), description.into())])
    }
}
