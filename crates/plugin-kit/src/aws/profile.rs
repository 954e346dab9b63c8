//! Profiles in the credentials file and the config file of the AWS command line.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::aws::credentials::AwsCredentials;
use crate::aws::token_service::AwsRole;

/// Maximum number of roles that are assumed one after the other. It also ends cycles of `source_profile`.
const ROLES_MAX: usize = 8;

/// Default session name for assuming an AWS role.
pub(crate) const SESSION_NAME: &str = "tidegate";

/// The files, and the profile in them that is used.
pub(crate) struct ProfileFiles {
    pub(crate) name: String,
    pub(crate) credentials: Option<PathBuf>,
    pub(crate) config: Option<PathBuf>,
}

/// How a profile gets its credentials.
pub(crate) struct AwsProfile {
    pub(crate) origin: ProfileOrigin,
    /// The roles to assume in this order, beginning with the credentials of `origin`.
    pub(crate) roles: Vec<AwsRole>,
}

/// Where the first credentials of a profile come from.
pub(crate) enum ProfileOrigin {
    Keys(AwsCredentials),
    /// A command that prints credentials.
    Process(String),
    WebIdentity {
        token_file: PathBuf,
        role: AwsRole,
    },
    Container,
    InstanceMetadata,
}

impl ProfileFiles {
    /// Reads the files. Returns `None` if they are missing or the profile has no credentials.
    pub(crate) async fn read(&self) -> Result<Option<AwsProfile>, String> {
        let credentials = text(self.credentials.as_ref()).await;
        parse(&credentials, &text(self.config.as_ref()).await, &self.name)
    }
}

/// Returns the text of a file, which is empty if the file cannot be read.
async fn text(path: Option<&PathBuf>) -> String {
    let Some(path) = path else { return String::new() };
    String::from_utf8_lossy(&tokio::fs::read(path).await.unwrap_or_default()).into_owned()
}

/// Follows the profile `name` and its source profiles through the texts of both files.
fn parse(credentials: &str, config: &str, name: &str) -> Result<Option<AwsProfile>, String> {
    let mut name = name.to_owned();
    let mut roles = Vec::new();
    while roles.len() <= ROLES_MAX {
        let mut members = section(config, &format!("profile {name}"));
        if name == "default" {
            members.extend(section(config, &name));
        }
        members.extend(section(credentials, &name));
        let member = |key: &str| members.get(key).map(|value| (*value).to_owned());
        let keys = member("aws_access_key_id").zip(member("aws_secret_access_key"));
        let keys =
            keys.map(|(id, secret)| ProfileOrigin::Keys(AwsCredentials::keys(id, secret, member("aws_session_token"))));
        // The keys of a source profile take precedence over its role, so a profile can be its own source.
        let role = member("role_arn").filter(|_| roles.is_empty() || keys.is_none()).map(|arn| AwsRole {
            arn,
            session_name: member("role_session_name").unwrap_or_else(|| SESSION_NAME.to_owned()),
            external_id: member("external_id"),
        });
        let origin =
            match (role, member("source_profile"), member("credential_source"), member("web_identity_token_file")) {
                (Some(role), Some(source), ..) => {
                    roles.insert(0, role);
                    name = source;
                    continue;
                }
                (Some(role), None, Some(source), _) => {
                    roles.insert(0, role);
                    Some(named_origin(&source)?)
                }
                (Some(role), None, None, Some(file)) => Some(ProfileOrigin::WebIdentity {
                    token_file: file.into(),
                    role: AwsRole { external_id: None, ..role },
                }),
                _ => keys.or_else(|| member("credential_process").map(ProfileOrigin::Process)),
            };
        return match origin {
            Some(origin) => Ok(Some(AwsProfile { origin, roles })),
            None if members.keys().any(|key| key.starts_with("sso_")) => Err(format!(
                "'{name}' uses single sign-on, which is not supported: use another profile with \
                 'credential_process = aws configure export-credentials --profile {name}'"
            )),
            None if roles.is_empty() && !members.contains_key("role_arn") => Ok(None),
            None => Err(format!("'{name}' has no credentials with which a role can be assumed")),
        };
    }
    Err(format!("source_profile leads through more than {ROLES_MAX} profiles, or in a cycle"))
}

/// Parses the value of `credential_source`.
fn named_origin(source: &str) -> Result<ProfileOrigin, String> {
    match source {
        "EcsContainer" => Ok(ProfileOrigin::Container),
        "Ec2InstanceMetadata" => Ok(ProfileOrigin::InstanceMetadata),
        // With keys in the environment, no profile is read.
        _ => Err(format!("credential_source '{source}' has no credentials: use EcsContainer or Ec2InstanceMetadata")),
    }
}

/// Returns the members of the section `[TITLE]` that are not empty, with their names in lower case.
fn section<'a>(text: &'a str, title: &str) -> BTreeMap<String, &'a str> {
    let is_title = |line: &str| {
        let found = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        found.is_some_and(|(found, _)| found.split_whitespace().eq(title.split_whitespace()))
    };
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let lines = lines.skip_while(|line| !is_title(line)).skip(1).take_while(|line| !line.starts_with('['));
    let members = lines.filter_map(|line| line.split_once('=')).filter(|(_, value)| !value.is_empty());
    members.map(|(name, value)| (name.trim().to_ascii_lowercase(), value.trim())).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const CREDENTIALS: &str = "\u{feff}[default] # mine\r\nAWS_ACCESS_KEY_ID = d\r\naws_secret_access_key = s\r\n\
        [own]\naws_access_key_id=o\naws_secret_access_key=s\n[half]\naws_session_token = t";
    const CONFIG: &str = "[default]\nregion = x\n[profile  keys]\naws_access_key_id=c\naws_secret_access_key=s\n\
        [profile own]\nrole_arn=r0\nsource_profile=own\n\
        [profile one]\nrole_arn=r1\nsource_profile=default\n[profile two]\nrole_arn=r2\nsource_profile=one\n\
        [profile program]\ncredential_process = get --a=b\n[profile web]\nrole_arn=r3\nweb_identity_token_file=/t\n\
        [profile ec2]\nrole_arn=r4\ncredential_source=Ec2InstanceMetadata\n\
        [profile cycle]\nrole_arn=r\nsource_profile=cycle\n[profile lost]\nrole_arn=r\nsource_profile=gone\n\
        [profile sso]\nsso_session=s";

    /// Returns the origin and the roles of a profile, or the error.
    fn describe(name: &str) -> String {
        let AwsProfile { origin, roles } = match parse(CREDENTIALS, CONFIG, name) {
            Ok(Some(profile)) => profile,
            Ok(None) => return "none".to_owned(),
            Err(reason) => return reason,
        };
        let origin = match origin {
            ProfileOrigin::Keys(keys) => keys.access_key_id,
            ProfileOrigin::Process(command) => command,
            ProfileOrigin::WebIdentity { token_file, role } => format!("{} {}", token_file.display(), role.arn),
            ProfileOrigin::Container => "container".to_owned(),
            ProfileOrigin::InstanceMetadata => "instance".to_owned(),
        };
        roles.iter().fold(origin, |text, role| format!("{text}, {}", role.arn))
    }

    #[test]
    fn profiles_have_an_origin_and_roles() {
        for (name, expected) in [
            ("default", "d"),
            ("keys", "c"),
            ("half", "none"),
            ("missing", "none"),
            ("own", "o, r0"),
            ("two", "d, r1, r2"),
            ("program", "get --a=b"),
            ("web", "/t r3"),
            ("ec2", "instance, r4"),
            ("cycle", "source_profile leads through more than 8 profiles, or in a cycle"),
            ("lost", "'gone' has no credentials with which a role can be assumed"),
        ] {
            assert_eq!(describe(name), expected, "{name}");
        }
        assert!(describe("sso").starts_with("'sso' uses single sign-on, which is not supported: use another profile"));
    }
}
