//! Access keys for AWS.

use jiff::Timestamp;
use serde::Deserialize;

/// Time in seconds before their expiry at which credentials are replaced, so that no request arrives with expired ones.
pub(crate) const EXPIRY_MARGIN_S: i64 = 60;

/// An access key and its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsCredentials {
    pub access_key_id: String,
    pub(crate) secret_access_key: String,
    /// Sent together with temporary credentials; `None` for permanent ones.
    pub session_token: Option<String>,
    /// Unix time in seconds. `None`: the credentials do not expire.
    pub(crate) expires_at_s: Option<i64>,
}

/// Credentials as the metadata services and credential programs return them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CredentialDocument {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "SessionToken")]
    token: Option<String>,
    /// A time such as `2025-11-24T16:00:20Z`.
    expiration: Option<String>,
}

impl AwsCredentials {
    /// Returns keys that do not expire.
    pub fn keys(access_key_id: String, secret_access_key: String, session_token: Option<String>) -> Self {
        Self { access_key_id, secret_access_key, session_token, expires_at_s: None }
    }

    /// Returns the values that a signed request contains. AWS repeats them in its error about a wrong signature.
    pub fn sent_values(&self) -> impl Iterator<Item = &str> {
        self.session_token.as_deref().into_iter().chain([self.access_key_id.as_str()])
    }

    /// Parses the JSON document of a metadata service or a credential program.
    pub(crate) fn from_json(document: &[u8]) -> Result<Self, String> {
        // The reason does not quote the document, which can contain a secret.
        let document: CredentialDocument = serde_json::from_slice(document)
            .map_err(|error| format!("the document has no credentials at column {}", error.column()))?;
        let expires_at: Option<Timestamp> = document
            .expiration
            .map(|time| time.parse())
            .transpose()
            .map_err(|error| format!("the expiration of the credentials: {error}"))?;
        Ok(Self {
            access_key_id: document.access_key_id,
            secret_access_key: document.secret_access_key,
            session_token: document.token,
            expires_at_s: expires_at.map(Timestamp::as_second),
        })
    }
}
