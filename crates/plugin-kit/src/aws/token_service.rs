//! The AWS Security Token Service (STS), which gives temporary credentials for a role.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use http::header::CONTENT_TYPE;
use jiff::Timestamp;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound, RemoteServer};

use crate::aws::credentials::AwsCredentials;
use crate::aws::signature::{SigningScope, sign};
use crate::refusal::without_secrets;

/// Version of the API that the requests use.
const API_VERSION: &str = "2011-06-15";
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of characters of the service's response that an error message contains.
const SHOWN_MAX: usize = 300;

/// A role whose credentials are requested.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsRole {
    pub arn: String,
    /// Identifies the session in the logs of AWS.
    pub session_name: String,
    /// The value that the trust policy of the role demands, if any.
    pub external_id: Option<String>,
}

/// A client of the service in one region.
pub struct TokenService {
    pub outbound: Arc<dyn Outbound>,
    pub remote: RemoteServer,
    /// Path of the requests, usually `/`.
    pub path: String,
    pub region: String,
}

impl TokenService {
    /// Returns credentials of a role. `own`: credentials of an identity that may assume the role. `now_s`: the current
    /// Unix time in seconds.
    pub(crate) async fn assume_role(
        &self,
        role: &AwsRole,
        own: &AwsCredentials,
        now_s: u64,
    ) -> Result<AwsCredentials, String> {
        let mut call = self.call("AssumeRole", role, None);
        sign(&mut call, own, SigningScope { region: &self.region, service: "sts" }, now_s)?;
        self.credentials(call, own.sent_values().chain([&*role.arn]).collect()).await
    }

    /// Returns credentials of a role that the holder of a web identity token may assume. The token takes the place of a
    /// signature.
    pub(crate) async fn assume_role_with_web_identity(
        &self,
        role: &AwsRole,
        token: &str,
    ) -> Result<AwsCredentials, String> {
        self.credentials(self.call("AssumeRoleWithWebIdentity", role, Some(token)), vec![token, &*role.arn]).await
    }

    fn call(&self, action: &str, role: &AwsRole, web_identity_token: Option<&str>) -> HttpCall {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([("Action", action), ("Version", API_VERSION)]);
        form.extend_pairs([("RoleArn", &role.arn), ("RoleSessionName", &role.session_name)]);
        form.extend_pairs(role.external_id.iter().map(|id| ("ExternalId", id)));
        form.extend_pairs(web_identity_token.map(|token| ("WebIdentityToken", token)));
        let mut call = HttpCall::post(self.remote.clone(), &*self.path, form.finish());
        call.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        HttpCall { connect_timeout: TIMEOUT, timeout: TIMEOUT, keepalive: Duration::ZERO, ..call }
    }

    /// `secrets`: the values of the call that an error must not repeat.
    async fn credentials(&self, call: HttpCall, secrets: Vec<&str>) -> Result<AwsCredentials, String> {
        let reply = self.outbound.http(call).await.map_err(|error| error.to_string())?;
        let body = String::from_utf8_lossy(&reply.body);
        if reply.status.as_u16() != 200 {
            let shown: String = without_secrets(&body, secrets).chars().take(SHOWN_MAX).collect();
            return Err(format!("request to {} returned status code {}: {shown}", self.remote, reply.status.as_u16()));
        }
        read_credentials(&body).ok_or_else(|| format!("the response of {} has no credentials", self.remote))
    }
}

/// Reads the credentials from the XML document of a response. They contain no characters that XML escapes.
fn read_credentials(document: &str) -> Option<AwsCredentials> {
    let element = |name: &str| {
        let (_, content) = document.split_once(&format!("<{name}>"))?;
        Some(content.split_once('<')?.0.trim().to_owned())
    };
    let expires_at: Timestamp = element("Expiration")?.parse().ok()?;
    Some(AwsCredentials {
        access_key_id: element("AccessKeyId")?,
        secret_access_key: element("SecretAccessKey")?,
        session_token: Some(element("SessionToken")?),
        expires_at_s: Some(expires_at.as_second()),
    })
}
