//! The environment variables of AWS, and the sources of credentials that they name.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::RemoteServer;

use crate::aws::credential_chain::{AmbientSources, ContainerEndpoint, CredentialSources};
use crate::aws::credentials::AwsCredentials;
use crate::aws::profile::{ProfileFiles, SESSION_NAME};
use crate::aws::token_service::AwsRole;

/// Address of the metadata service of EC2 instances.
const INSTANCE_METADATA_URL: &str = "http://169.254.169.254";
/// Address of the credentials endpoint of ECS containers.
const CONTAINER_HOST: &str = "169.254.170.2";
/// Addresses besides loopback to which the container's authorization token may be sent without TLS: the agents of ECS
/// and EKS.
const AGENT_ADDRESSES: [&str; 3] = [CONTAINER_HOST, "169.254.170.23", "fd00:ec2::23"];

/// The environment of the process. Tests replace it.
pub struct AwsEnvironment<'a> {
    /// Returns the value of an environment variable.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
}

impl AwsEnvironment<'_> {
    /// Returns the region; `None` if the environment does not name one.
    pub fn region(&self) -> Option<String> {
        self.variable("AWS_REGION").or_else(|| self.variable("AWS_DEFAULT_REGION"))
    }

    /// Returns the sources of credentials that the environment names. Keys in variables, if there are any, are the only
    /// source.
    pub fn sources(&self) -> CredentialSources {
        if let Some(keys) = self.keys("AWS").or_else(|| self.keys("AMAZON")) {
            return CredentialSources::Keys(keys);
        }
        CredentialSources::Ambient(Box::new(AmbientSources {
            profile: self.profile(),
            container: self.container(),
            web_identity: self.web_identity(),
            instance_metadata: self.instance_metadata(),
        }))
    }

    /// Returns the value of a variable that is set and not empty.
    fn variable(&self, name: &str) -> Option<String> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }

    fn keys(&self, prefix: &str) -> Option<AwsCredentials> {
        let variable = |name: &str| self.variable(&format!("{prefix}_{name}"));
        Some(AwsCredentials::keys(
            variable("ACCESS_KEY_ID")?,
            variable("SECRET_ACCESS_KEY")?,
            variable("SESSION_TOKEN"),
        ))
    }

    fn profile(&self) -> ProfileFiles {
        let path = |variable: &str, default: &str| {
            let own = self.variable(variable).map(PathBuf::from);
            own.or_else(|| Some(Path::new(&self.variable("HOME")?).join(default)))
        };
        ProfileFiles {
            name: self.variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned()),
            credentials: path("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
            config: path("AWS_CONFIG_FILE", ".aws/config"),
        }
    }

    fn container(&self) -> Result<Option<ContainerEndpoint>, String> {
        const RELATIVE: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
        const FULL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
        let relative = self.variable(RELATIVE).map(|path| (RELATIVE, format!("http://{CONTAINER_HOST}{path}")));
        let Some((name, url)) = relative.or_else(|| Some((FULL, self.variable(FULL)?))) else { return Ok(None) };
        let url = HttpUrl::parse(&url, true).map_err(|reason| format!("{name}: {reason}"))?;
        if !url.remote.is_encrypted() && !is_local(&url.remote.host) {
            return Err(format!("{name} needs https for the host {}", url.remote.host));
        }
        Ok(Some(ContainerEndpoint {
            url,
            authorization: self.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            authorization_file: self.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(PathBuf::from),
        }))
    }

    fn web_identity(&self) -> Option<(PathBuf, AwsRole)> {
        let token_file = self.variable("AWS_WEB_IDENTITY_TOKEN_FILE")?.into();
        let session_name = self.variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| SESSION_NAME.to_owned());
        Some((token_file, AwsRole { arn: self.variable("AWS_ROLE_ARN")?, session_name, external_id: None }))
    }

    fn instance_metadata(&self) -> Result<RemoteServer, String> {
        const ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        if self.variable("AWS_EC2_METADATA_DISABLED").is_some_and(|text| !text.eq_ignore_ascii_case("false")) {
            return Err("AWS_EC2_METADATA_DISABLED is set".to_owned());
        }
        let url = HttpUrl::parse(self.variable(ENDPOINT).as_deref().unwrap_or(INSTANCE_METADATA_URL), true);
        url.map(|url| url.remote).map_err(|reason| format!("{ENDPOINT}: {reason}"))
    }
}

/// Whether a host is the container itself or the agent on its machine.
fn is_local(host: &str) -> bool {
    let is_agent = |address: IpAddr| AGENT_ADDRESSES.iter().any(|agent| agent.parse() == Ok(address));
    host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|address: IpAddr| address.is_loopback() || is_agent(address))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Calls `read` with an environment that has these variables.
    fn with<T>(variables: &[(&str, &str)], read: impl FnOnce(&AwsEnvironment<'_>) -> T) -> T {
        read(&AwsEnvironment { variable: &|name| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned()) })
    }

    #[test]
    fn keys_in_variables_are_the_only_source() {
        let variables = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "s"), ("AMAZON_ACCESS_KEY_ID", "b")];
        let sources = |variables| with(variables, |it| it.sources());
        assert!(matches!(sources(&variables[..]), CredentialSources::Keys(keys) if keys.access_key_id == "a"));
        assert!(matches!(sources(&variables[1..]), CredentialSources::Ambient(_)), "half of a pair is not enough");
    }

    #[test]
    fn files_and_endpoints_have_the_defaults_of_aws() {
        let files = with(&[("HOME", "/h"), ("AWS_CONFIG_FILE", "/c")], |it| it.profile());
        assert_eq!((files.credentials, files.config), (Some("/h/.aws/credentials".into()), Some("/c".into())));
        let container = with(&[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/x")], |it| it.container());
        let url = container.unwrap().unwrap().url;
        assert_eq!((url.remote, &*url.path), (RemoteServer::plain("169.254.170.2", 80), "/v2/x"));
        assert_eq!(with(&[], |it| it.instance_metadata()), Ok(RemoteServer::plain("169.254.169.254", 80)));
    }

    #[test]
    fn tokens_are_sent_without_tls_only_to_the_machine_itself() {
        let check = |url: &str, accepted: bool| {
            let found = with(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", url)], |it| it.container());
            assert_eq!(found.is_ok(), accepted, "{url}");
        };
        for host in ["localhost:8080", "127.0.0.2", "[::1]:80", "169.254.170.2", "169.254.170.23", "[fd00:ec2:0::23]"] {
            check(&format!("http://{host}/c"), true);
        }
        check("https://a.test/c", true);
        check("http://a.test/c", false);
        check("http://[fd00:ec2::24]/c", false);
        check("ftp://localhost/c", false);
    }
}
