//! The search for credentials. All calls go to fake tools, and the metadata service is a loopback address or disabled.

use serde_json::json;
use tidegate_core::plugin::tools::outbound::{HttpReply, OutboundError};

use super::*;
use crate::testing::NOW_S;
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, config_with_defaults, reply};

/// Credentials of a metadata service that expire one hour after `NOW_S`.
const DOCUMENT: &str =
    r#"{"AccessKeyId": "id", "SecretAccessKey": "s", "Token": "t", "Expiration": "2025-11-24T17:00:20Z"}"#;
const ROLE_DOCUMENT: &str = "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ASIA</AccessKeyId>\
    <SecretAccessKey>s/+=</SecretAccessKey><SessionToken>t==</SessionToken>\
    <Expiration>2030-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>";

const NO_INSTANCE: (&str, &str) = ("AWS_EC2_METADATA_DISABLED", "true");
const INSTANCE: (&str, &str) = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1/");
const CONTAINER: (&str, &str) = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://[::1]:2/c");

/// The credentials of a plugin instance, and the tools that it calls.
struct Search {
    cache: CredentialCache,
    fake: Arc<FakeTools>,
}

impl Search {
    fn new(variables: &[(&str, &str)], role: Option<&str>, replies: &[Result<HttpReply, OutboundError>]) -> Self {
        let fake = FakeTools::new(ToolScript { http: replies.iter().cloned().collect(), ..ToolScript::default() });
        let config = json!({"aws_assume_role_arn": role, "aws_sts_endpoint_url": "http://127.0.0.1:3"});
        let config = Config::deserialize(&config_with_defaults("aws-lambda", config)).unwrap();
        let environment =
            AwsEnvironment { variable: &|name| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned()) };
        let chain = config.credential_chain("eu-west-1", &environment, &fake.tools().functions).unwrap();
        Self { cache: CredentialCache::new(chain), fake }
    }

    /// Returns the access key id at this number of seconds after `NOW_S`, or the error.
    async fn key_id(&self, later_s: u64) -> String {
        let found = self.cache.credentials(NOW_S + later_s).await;
        found.map_or_else(|reason| reason, |found| found.access_key_id.clone())
    }

    fn calls(&self) -> Vec<HttpCall> {
        self.fake
            .calls()
            .into_iter()
            .map(|call| if let ToolCall::Http(call) = call { call } else { panic!() })
            .collect()
    }

    /// Returns the calls as `METHOD SERVER TARGET`.
    fn requests(&self) -> Vec<String> {
        self.calls().iter().map(|call| format!("{} {} {}", call.method, call.remote, call.target)).collect()
    }
}

fn ok(body: &str) -> Result<HttpReply, OutboundError> {
    Ok(reply(200, body))
}

#[tokio::test]
async fn concurrent_requests_share_the_credentials_of_the_container() {
    let search = Search::new(&[CONTAINER, NO_INSTANCE], None, &[ok(DOCUMENT), ok(DOCUMENT)]);
    let (first, second) = (search.cache.credentials(NOW_S), search.cache.credentials(NOW_S));
    assert_eq!(first.await.unwrap().session_token.as_deref(), Some("t"));
    assert!(second.await.is_ok());
    assert_eq!((&*search.key_id(3_000).await, search.requests()), ("id", vec!["GET ::1:2 /c".to_owned()]));
    assert_eq!((&*search.key_id(3_550).await, search.calls().len()), ("id", 2), "replaced before they expire");
}

#[tokio::test]
async fn credentials_stay_in_use_until_they_expire_if_the_renewal_fails() {
    let search = Search::new(&[CONTAINER, NO_INSTANCE], None, &[ok(DOCUMENT), Ok(reply(500, "")), Ok(reply(500, ""))]);
    assert_eq!([search.key_id(0).await, search.key_id(3_550).await, search.key_id(3_551).await], ["id"; 3]);
    assert_eq!(search.calls().len(), 2, "not every request searches again");
    assert!(search.key_id(3_600).await.starts_with("no AWS credentials found: request to ::1:2 returned status"));
}

#[tokio::test]
async fn an_instance_gets_the_credentials_of_its_role_with_or_without_a_token() {
    let timeout = Err(OutboundError::Timeout { remote: String::new() });
    for (token, has_token) in [(ok("session"), true), (Ok(reply(403, "no")), false), (timeout, false)] {
        let search = Search::new(&[INSTANCE], None, &[token, ok("role\n"), ok(DOCUMENT)]);
        assert_eq!(search.key_id(0).await, "id");
        let roles = "GET 127.0.0.1:1 /latest/meta-data/iam/security-credentials/";
        assert_eq!(search.requests(), ["PUT 127.0.0.1:1 /latest/api/token", roles, &format!("{roles}role")]);
        assert_eq!(search.calls()[2].headers.contains_key("x-aws-ec2-metadata-token"), has_token);
    }
}

#[tokio::test]
async fn errors_name_the_source_and_contain_no_secret() {
    let check = async |variables: &[(&str, &str)], expected: &str| {
        let search = Search::new(variables, None, &[]);
        let error = search.key_id(0).await;
        assert!(error.contains(expected) && !error.contains("SECRET") && search.calls().is_empty(), "{error}");
    };
    check(&[NO_INSTANCE], "no AWS credentials found: AWS_EC2_METADATA_DISABLED is set").await;
    check(&[(CONTAINER.0, "http://a:SECRET@[::1]:x/"), INSTANCE], "FULL_URI: the URL cannot be called").await;
    check(&[CONTAINER, ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "SECRET\nx"), NO_INSTANCE], "cannot be sent").await;
}

#[tokio::test]
async fn a_role_is_assumed_with_the_credentials_that_were_found() {
    let variables = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "s"), NO_INSTANCE];
    let replies = [Ok(reply(403, "<Message>not you</Message>")), ok(ROLE_DOCUMENT)];
    let search = Search::new(&variables, Some("arn:aws:iam::1:role/r"), &replies);
    assert!(search.key_id(0).await.ends_with("returned status code 403: <Message>not you</Message>"));
    assert_eq!(search.key_id(0).await, "ASIA");
    assert_eq!(search.requests(), ["POST 127.0.0.1:3 /"; 2]);
}

#[tokio::test]
async fn changes_of_the_profile_take_effect() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |text: &str| std::fs::write(&file, text).unwrap();
    let keys = |name: &str, id: &str| format!("[{name}]\naws_access_key_id={id}\naws_secret_access_key=s\n");
    let variables = [("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap()), NO_INSTANCE];
    let search = Search::new(&variables, None, &[ok(ROLE_DOCUMENT)]);
    write(&keys("default", "old"));
    assert_eq!(search.key_id(0).await, "old");
    write(&keys("default", "new"));
    assert_eq!([search.key_id(1).await, search.key_id(100).await], ["old", "new"]);

    write(&(keys("base", "own") + "[default]\nrole_arn=r\nsource_profile=base\nexternal_id=e"));
    assert_eq!(search.key_id(200).await, "ASIA");
    let [call] = &search.calls()[..] else { panic!("not one call") };
    assert!(call.body.ends_with(b"&RoleArn=r&RoleSessionName=tidegate&ExternalId=e"), "{:?}", call.body);
    assert!(call.headers["authorization"].to_str().unwrap().contains("Credential=own/"));
}
