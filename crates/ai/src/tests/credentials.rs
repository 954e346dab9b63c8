//! The credentials that a provider gets. Services for tokens are scripts of `FakeTools`, so no socket is opened.

use std::sync::Arc;

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{KeyPair, RSA_PKCS1_2048_8192_SHA256, RsaKeyPair, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use serde_json::{Value, json};
use tidegate_core::plugin::diversion::Diversion;
use tidegate_core::plugin::tools::outbound::HttpCall;

use crate::model::auth::{Auth, CloudCredential};
use crate::model::options::Provider;
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with, reply};
use crate::testing::{ExchangeFixture, NOW_S};
use crate::tests::{CHAT, access, proxy, request, sent, target};

fn token_service(replies: &[(u16, &str)]) -> Arc<FakeTools> {
    let http = replies.iter().map(|(status, body)| Ok(reply(*status, body))).collect();
    FakeTools::new(ToolScript { http, ..ToolScript::default() })
}

fn calls(service: &FakeTools) -> Vec<HttpCall> {
    service
        .calls()
        .into_iter()
        .filter_map(|call| if let ToolCall::Http(call) = call { Some(call) } else { None })
        .collect()
}

/// Returns the credentials of a node with these environment variables.
fn auth(
    config: Value,
    provider: Provider,
    service: &Arc<FakeTools>,
    variables: &[(&str, &str)],
) -> Result<Auth, String> {
    let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
    let config = serde_json::from_value(config).unwrap();
    Auth::new(config, (provider, Some("eu-west-1")), &service.tools().outbound, &variable)
}

/// Returns the value of `Authorization` that the provider gets.
fn authorization(fixture: &mut ExchangeFixture) -> Option<String> {
    let Diversion { headers, .. } = fixture.exchange().extensions.remove().unwrap();
    match headers.iter().rfind(|(name, _)| *name == AUTHORIZATION) {
        Some((_, value)) => value.as_ref().map(|value| value.to_str().unwrap().to_owned()),
        None => fixture.header("authorization"),
    }
}

#[test]
fn a_service_account_signs_a_grant_and_its_token_reaches_vertex() {
    let (key, token_uri) = (RsaKeyPair::generate(KeySize::Rsa2048).unwrap(), "http://127.0.0.1:8/token");
    let der: Pkcs8V1Der<'_> = key.as_der().unwrap();
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(der.as_ref()));
    let file = json!({"client_email": "gateway@project.test", "private_key": pem, "token_uri": token_uri});
    let vertex = json!({"api_endpoint": "127.0.0.1:9", "project_id": "p", "location_id": "l"});
    let config = target(json!({
        "auth": {"gcp_use_service_account": true, "gcp_service_account_json": file.to_string()},
        "model": {"provider": "gemini", "options": {"gemini": vertex}},
    }));
    let service = token_service(&[(200, r#"{"access_token":"the-token","expires_in":3600}"#)]);
    let (plugin, mut fixture) = (build_with("ai-proxy", config, &service, None), request(CHAT));
    assert_eq!(access(&*plugin, &mut fixture), "continue");
    assert_eq!(sent(&fixture).0, "/v1/projects/p/locations/l/publishers/google/models/m:generateContent");
    assert_eq!(authorization(&mut fixture).as_deref(), Some("Bearer the-token"));

    let call = calls(&service).remove(0);
    let form: Vec<(String, String)> = form_urlencoded::parse(&call.body).into_owned().collect();
    assert_eq!((call.method.as_str(), call.remote.port, call.target.as_str()), ("POST", 8, "/token"));
    assert_eq!(
        [&form[0].0, &form[0].1, &form[1].0],
        ["grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion"]
    );
    let (message, signature) = form[1].1.rsplit_once('.').unwrap();
    let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key().as_ref());
    public.verify(message.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).unwrap()).unwrap();
    let claims = URL_SAFE_NO_PAD.decode(message.split_once('.').unwrap().1).unwrap();
    let scope = "https://www.googleapis.com/auth/cloud-platform";
    assert_eq!(
        serde_json::from_slice::<Value>(&claims).unwrap(),
        json!({"iss": "gateway@project.test", "scope": scope, "aud": token_uri, "iat": NOW_S, "exp": NOW_S + 3_600})
    );
}

#[tokio::test]
async fn the_token_of_a_machine_is_kept_until_shortly_before_it_expires_and_an_error_is_not_kept() {
    let service = token_service(&[
        (400, r#"{"error":"invalid_grant","error_description":"account not found"}"#),
        (200, r#"{"access_token":"first","expires_in":600}"#),
        (200, r#"{"access_token":"second","expires_in":600}"#),
    ]);
    let variables = [("GCE_METADATA_HOST", "127.0.0.1:8")];
    let auth = auth(json!({"gcp_use_service_account": true}), Provider::Gemini, &service, &variables).unwrap();
    let failed = "no token from Google: status code 400: account not found";
    for (later_s, expected) in [(0, failed), (0, "Bearer first"), (539, "Bearer first"), (540, "Bearer second")] {
        let found = match auth.cloud_credential(NOW_S + later_s).unwrap().await {
            Ok(CloudCredential::Google(value)) => value.to_str().unwrap().to_owned(),
            Ok(CloudCredential::Aws(_)) => "keys of AWS".to_owned(),
            Err(reason) => reason,
        };
        assert_eq!(found, expected, "{later_s}");
    }
    let call = calls(&service).remove(0);
    assert_eq!(call.remote.authority(), "127.0.0.1:8");
    assert_eq!(call.target, "/computeMetadata/v1/instance/service-accounts/default/token");
    assert_eq!(call.headers["metadata-flavor"], "Google");
}

#[test]
fn the_error_for_a_broken_key_file_does_not_quote_it() {
    let variables = [("GCP_SERVICE_ACCOUNT", r#"{"private_key":"the-secret"}"#), ("GCE_METADATA_HOST", "127.0.0.1:8")];
    let error = auth(json!({"gcp_use_service_account": true}), Provider::Gemini, &token_service(&[]), &variables).err();
    assert_eq!(error.unwrap(), "gcp_service_account_json needs client_email, token_uri and an RSA private_key");
}

#[test]
fn the_signature_for_bedrock_is_that_of_botocore() {
    let model =
        json!({"provider": "bedrock", "name": "claude-v2:1", "options": {"bedrock": {"aws_region": "eu-west-1"}}});
    let mut fixture = request(r#"{"messages":[{"role":"user","content":[{"text":"Hi"}]}]}"#);
    assert_eq!(access(&*proxy(json!({"llm_format": "bedrock", "model": model})), &mut fixture), "continue");
    assert_eq!(sent(&fixture).0, "/model/claude-v2%3A1/converse");
    let expected = [
        "AWS4-HMAC-SHA256 Credential=id/20251124/eu-west-1/bedrock/aws4_request",
        "SignedHeaders=accept-encoding;content-length;content-type;host;x-amz-date",
        "Signature=e5ba6dc9ec3ced8bb8707386055af0c86e797ba9e6f76f5a24600dccab847450",
    ];
    assert_eq!(authorization(&mut fixture), Some(expected.join(", ")));
}

#[tokio::test]
async fn bedrock_takes_an_api_key_or_the_configured_keys_or_those_of_the_environment() {
    let keys =
        r#"{"AccessKeyId":"of-container","SecretAccessKey":"s","Token":"t","Expiration":"2030-01-01T00:00:00Z"}"#;
    let container =
        [("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:8/keys"), ("AWS_EC2_METADATA_DISABLED", "true")];
    let with_keys = [&container[..], &[("AWS_ACCESS_KEY_ID", "of-variable"), ("AWS_SECRET_ACCESS_KEY", "s")]].concat();
    for (config, variables, expected) in [
        (json!({"header_name": "authorization", "header_value": "Bearer key"}), &with_keys[..], None),
        (json!({"aws_access_key_id": "of-config", "aws_secret_access_key": "s"}), &with_keys[..], Some("of-config")),
        (json!({}), &with_keys[..], Some("of-variable")),
        (json!({}), &container[..], Some("of-container")),
    ] {
        let auth = auth(config, Provider::Bedrock, &token_service(&[(200, keys)]), variables).unwrap();
        let mut found = None;
        if let Some(credential) = auth.cloud_credential(NOW_S)
            && let CloudCredential::Aws(keys) = credential.await.unwrap()
        {
            found = Some(keys.access_key_id.clone());
        }
        assert_eq!(found.as_deref(), expected);
    }
}

#[test]
fn a_token_that_another_plugin_has_added_reaches_the_provider_only_with_allow_override() {
    for (allows, expected) in [(false, None), (true, Some("Bearer of-the-user"))] {
        let mut fixture = request(CHAT);
        fixture.request_edits.headers.set(&AUTHORIZATION, HeaderValue::from_static("Bearer of-the-user"));
        assert_eq!(access(&*proxy(json!({"auth": {"allow_override": allows}})), &mut fixture), "continue");
        assert_eq!(authorization(&mut fixture).as_deref(), expected);
    }
}
