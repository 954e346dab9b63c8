//! The authentication of clients at the token endpoint (RFC 6749 §2.3).

use std::net::IpAddr;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use tidegate_base::turns::request_threads::{SHORT_WORK, WorkError};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::decode;
use tidegate_entity::kinds::credentials::oauth2_credential::{ClientType, Oauth2Credential, verify_secret};

use crate::login::Login;
use crate::oauth2::error::{INVALID_CLIENT, OauthError};
use crate::oauth2::lookup::client_by_id;
use crate::oauth2::parameters::Parameters;
use crate::oauth2::server::AuthorizationServer;

/// The client id and the client secret in a request.
pub(super) struct ClientLogin {
    pub(super) id: Option<String>,
    /// The readings of the secret: none without a secret, and two if form decoding changes a secret from the header.
    pub(super) secrets: Vec<String>,
    /// Whether a header contained them instead of parameters. A wrong secret then gets status 401 instead of 400.
    pub(super) is_in_header: bool,
}

impl ClientLogin {
    /// Reads the parameters `client_id` and `client_secret`. If one of them is missing and the request has an
    /// authorization header, reads that header's `Basic` credentials instead.
    ///
    /// RFC 6749 §2.3.1 demands that clients form-encode both values in the header. Many do not, and Kong expects that
    /// they do not, so both readings are accepted.
    pub(super) fn of(server: &AuthorizationServer, exchange: &Exchange<'_>, parameters: &Parameters) -> Self {
        let text = |name| parameters.text(name).map(String::from);
        let header = exchange.header_values(&server.header_name).next();
        match header.filter(|_| !parameters.contains("client_id") || !parameters.contains("client_secret")) {
            Some(header) => {
                let login = Login::find_basic_or_user(header.as_bytes());
                let ids = login.iter().flat_map(|login| readings(login.user().as_bytes()));
                let mut known = ids.filter(|id| client_by_id(exchange.directory, Some(id)).is_some());
                let secrets = login.iter().flat_map(|login| readings(login.password())).collect();
                Self { id: known.next(), secrets, is_in_header: true }
            }
            None => Self { id: text("client_id"), secrets: Vec::from_iter(text("client_secret")), is_in_header: false },
        }
    }

    /// Checks the secret. `hash_matches`: the result of the function `hash_matches`; ignored if the client's secret is
    /// not stored as a hash.
    pub(super) fn check(&self, client: &Oauth2Credential, hash_matches: bool) -> Result<(), OauthError> {
        let secret = self.secrets.first().map_or("", String::as_str);
        let is_valid = match client.client_type {
            ClientType::Public if secret.trim().is_empty() => true,
            ClientType::Public => {
                let text = "client_secret is disallowed for public clients";
                return Err(OauthError::new("invalid_request", text));
            }
            ClientType::Confidential if client.hash_secret => hash_matches,
            ClientType::Confidential => client.client_secret.as_ref().is_some_and(|expected| {
                let is_expected =
                    |secret: &str| verify_slices_are_equal(secret.as_bytes(), expected.as_bytes()).is_ok();
                is_expected(secret) || self.secrets.get(1).is_some_and(|decoded| is_expected(decoded))
            }),
        };
        if is_valid { Ok(()) } else { Err(INVALID_CLIENT) }
    }
}

/// Returns a text as it is and, if that differs, form-decoded. Leaves out what is not UTF-8.
fn readings(text: &[u8]) -> impl Iterator<Item = String> {
    let decoded = Some(decode(text)).filter(|decoded| **decoded != *text);
    [Some(text.into()), decoded].into_iter().flatten().filter_map(|text| String::from_utf8(text.into_owned()).ok())
}

/// Whether one of `secrets` has this hash. Hashing one takes about 10 ms of CPU time, which would delay the other requests
/// of a worker.
pub(super) async fn hash_matches(client: IpAddr, secrets: Vec<String>, hash: String) -> Result<bool, WorkError> {
    SHORT_WORK.run(client, move || secrets.iter().any(|secret| verify_secret(secret, &hash))).await
}
