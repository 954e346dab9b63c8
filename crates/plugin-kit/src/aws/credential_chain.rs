//! The sources of AWS credentials, in the order in which Kong tries them: the config of the plugin, the environment,
//! a profile in the shared files, the container's endpoint, a web identity, and the metadata service of the instance.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue, Method};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound, RemoteServer, secret_header_value};

use crate::aws::credential_process;
use crate::aws::credentials::{AwsCredentials, EXPIRY_MARGIN_S};
use crate::aws::profile::{AwsProfile, ProfileFiles, ProfileOrigin};
use crate::aws::token_service::{AwsRole, TokenService};

/// Time limit for one request to a metadata service. These services run on the same machine or next to it.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for the response with a session token. It is short, because a container never receives this response if
/// the instance has a hop limit of 1.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time in seconds after which keys are read from their file again, because other programs replace them.
const FILE_KEYS_REFRESH_S: i64 = 5;

static METADATA_TOKEN: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token");
static METADATA_TOKEN_TTL: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token-ttl-seconds");

/// Where credentials come from.
pub enum CredentialSources {
    /// Keys in the config of the plugin or in environment variables.
    Keys(AwsCredentials),
    Ambient(Box<AmbientSources>),
}

/// The sources on the machine and next to it, in the order in which they are tried.
pub struct AmbientSources {
    pub(crate) profile: ProfileFiles,
    /// An error ends the search, so that the container does not get the role of its host by mistake.
    pub(crate) container: Result<Option<ContainerEndpoint>, String>,
    /// A file with a token, which the token service exchanges for the credentials of the role.
    pub(crate) web_identity: Option<(PathBuf, AwsRole)>,
    /// The metadata service of the instance, or the reason why it is not used.
    pub(crate) instance_metadata: Result<RemoteServer, String>,
}

/// The endpoint that gives a container the credentials of its role.
pub(crate) struct ContainerEndpoint {
    pub(crate) url: HttpUrl,
    /// Value of the header `Authorization`.
    pub(crate) authorization: Option<String>,
    /// File with the value of `Authorization`, which changes over time. Takes precedence over `authorization`.
    pub(crate) authorization_file: Option<PathBuf>,
}

/// The sources of one plugin instance, and the role that it assumes with their credentials.
pub struct CredentialChain {
    pub sources: CredentialSources,
    pub role: Option<AwsRole>,
    pub token_service: TokenService,
    pub outbound: Arc<dyn Outbound>,
}

impl CredentialChain {
    /// Returns the credentials of the first source that has some, or those of the role that the plugin assumes with
    /// them. `now_s`: the current Unix time in seconds.
    pub(crate) async fn find(&self, now_s: u64) -> Result<AwsCredentials, String> {
        let own = match &self.sources {
            CredentialSources::Keys(keys) => keys.clone(),
            CredentialSources::Ambient(sources) => {
                let mut reasons = Vec::new();
                let found = self.first_credentials(sources, now_s, &mut reasons).await;
                let reasons = reasons.join("; ");
                if found.is_some() && !reasons.is_empty() {
                    tracing::warn!(reasons, "a source of AWS credentials failed, and a later one is used");
                }
                found.ok_or_else(|| format!("no AWS credentials found: {reasons}"))?
            }
        };
        match &self.role {
            Some(role) => self.token_service.assume_role(role, &own, now_s).await,
            None => Ok(own),
        }
    }

    /// Tries the sources in their order. Adds the errors of those that fail to `reasons`.
    async fn first_credentials(
        &self,
        sources: &AmbientSources,
        now_s: u64,
        reasons: &mut Vec<String>,
    ) -> Option<AwsCredentials> {
        match self.profile_credentials(sources, now_s).await {
            Ok(Some(found)) => return Some(found),
            Ok(None) => {}
            Err(reason) => reasons.push(format!("profile '{}': {reason}", sources.profile.name)),
        }
        let container = sources.container.as_ref().map_err(|reason| reasons.push(reason.clone())).ok()?;
        let mut keep = |found: Result<AwsCredentials, String>| found.map_err(|reason| reasons.push(reason)).ok();
        if let Some(endpoint) = container
            && let Some(found) = keep(self.container_credentials(endpoint).await)
        {
            return Some(found);
        }
        if let Some((token_file, role)) = &sources.web_identity
            && let Some(found) = keep(self.web_identity_credentials(token_file, role).await)
        {
            return Some(found);
        }
        keep(self.instance_credentials(sources).await)
    }

    /// Returns the credentials of the profile; `None` if it configures none.
    async fn profile_credentials(
        &self,
        sources: &AmbientSources,
        now_s: u64,
    ) -> Result<Option<AwsCredentials>, String> {
        let Some(AwsProfile { origin, roles }) = sources.profile.read().await? else { return Ok(None) };
        let mut credentials = match origin {
            ProfileOrigin::Keys(keys) => AwsCredentials {
                expires_at_s: Some(now_s.cast_signed() + FILE_KEYS_REFRESH_S + EXPIRY_MARGIN_S),
                ..keys
            },
            ProfileOrigin::Process(command) => credential_process::credentials(command).await?,
            ProfileOrigin::WebIdentity { token_file, role } => {
                self.web_identity_credentials(&token_file, &role).await?
            }
            ProfileOrigin::Container => {
                let endpoint = sources.container.as_ref()?.as_ref();
                self.container_credentials(endpoint.ok_or("the environment names no container endpoint")?).await?
            }
            ProfileOrigin::InstanceMetadata => self.instance_credentials(sources).await?,
        };
        for role in &roles {
            credentials = self.token_service.assume_role(role, &credentials, now_s).await?;
        }
        Ok(Some(credentials))
    }

    async fn container_credentials(&self, endpoint: &ContainerEndpoint) -> Result<AwsCredentials, String> {
        let mut call = metadata_call(endpoint.url.remote.clone(), endpoint.url.target());
        let token = match &endpoint.authorization_file {
            Some(file) => Some(read_token(file).await?),
            None => endpoint.authorization.clone(),
        };
        if let Some(token) = token {
            call.headers
                .insert(AUTHORIZATION, secret_header_value("the authorization token of the container", &token)?);
        }
        AwsCredentials::from_json(self.text(call).await?.as_bytes())
    }

    async fn web_identity_credentials(&self, token_file: &Path, role: &AwsRole) -> Result<AwsCredentials, String> {
        self.token_service.assume_role_with_web_identity(role, &read_token(token_file).await?).await
    }

    /// Requests the credentials of the instance's role. Version 2 of the service's protocol requires a session token.
    /// If the service gives none or does not respond, the requests are sent without, as in version 1.
    async fn instance_credentials(&self, sources: &AmbientSources) -> Result<AwsCredentials, String> {
        const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
        let service = sources.instance_metadata.as_ref()?;
        let call = |target: &str| metadata_call(service.clone(), target);
        let mut request = HttpCall { method: Method::PUT, timeout: TOKEN_TIMEOUT, ..call("/latest/api/token") };
        request.headers.insert(METADATA_TOKEN_TTL.clone(), HeaderValue::from_static("300"));
        let reply = self.outbound.http(request).await.ok().filter(|reply| reply.status.is_success());
        let token = reply.and_then(|reply| HeaderValue::from_bytes(&reply.body).ok());
        let get = |target: &str| {
            let mut call = call(target);
            call.headers.extend(token.clone().map(|token| (METADATA_TOKEN.clone(), token)));
            self.text(call)
        };
        let role = get(ROLES).await?;
        AwsCredentials::from_json(get(&[ROLES, role.trim()].concat()).await?.as_bytes())
    }

    /// Returns the body of a response with status 200.
    async fn text(&self, call: HttpCall) -> Result<String, String> {
        let server = call.remote.to_string();
        let reply = self.outbound.http(call).await.map_err(|error| error.to_string())?;
        if reply.status.as_u16() != 200 {
            return Err(format!("request to {server} returned status code {}", reply.status.as_u16()));
        }
        String::from_utf8(reply.body.into()).map_err(|_| format!("the response of {server} is not text"))
    }
}

fn metadata_call(remote: RemoteServer, target: impl Into<String>) -> HttpCall {
    let connect_timeout = METADATA_TIMEOUT;
    let timeout = METADATA_TIMEOUT;
    HttpCall { connect_timeout, timeout, keepalive: Duration::ZERO, ..HttpCall::get(remote, target) }
}

async fn read_token(file: &Path) -> Result<String, String> {
    let text = tokio::fs::read_to_string(file).await;
    text.map(|text| text.trim().to_owned()).map_err(|error| format!("cannot read {}: {error}", file.display()))
}
