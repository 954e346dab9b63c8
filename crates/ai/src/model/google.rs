//! Access tokens of a service account of Google Cloud, for Vertex AI.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound, secret_header_value};
use tidegate_plugin_kit::renewed::Renewed;

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
/// Time in seconds before its expiry at which a token is replaced.
const EXPIRY_MARGIN_S: u64 = 60;

/// Gets tokens, and keeps them until they expire.
pub(super) struct GoogleTokens {
    outbound: Arc<dyn Outbound>,
    /// Where tokens are requested.
    url: HttpUrl,
    /// `None`: the metadata service has the account of the machine.
    key: Option<(KeyFile, RsaKeyPair)>,
    authorization: Renewed<HeaderValue>,
}

#[derive(Deserialize)]
struct KeyFile {
    client_email: String,
    private_key: String,
    token_uri: String,
}

#[derive(Deserialize)]
struct TokenReply {
    access_token: String,
    expires_in: u64,
}

impl GoogleTokens {
    /// `key_file`: the text of the account's key file. Errors do not quote it.
    pub(super) fn new(
        key_file: Option<String>,
        outbound: Arc<dyn Outbound>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let key = key_file.or_else(|| variable("GCP_SERVICE_ACCOUNT")).map(|text| {
            read_key(&text).ok_or("gcp_service_account_json needs client_email, token_uri and an RSA private_key")
        });
        let key = key.transpose()?;
        let url = key.as_ref().map(|(file, _)| file.token_uri.clone()).unwrap_or_else(|| {
            let host = variable("GCE_METADATA_HOST").unwrap_or_else(|| "metadata.google.internal".to_owned());
            format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token")
        });
        Ok(Self { outbound, url: HttpUrl::parse(&url, true)?, key, authorization: Renewed::default() })
    }

    /// Returns the value of `Authorization`.
    pub(super) fn authorization(&self, now_s: u64) -> impl Future<Output = Result<HeaderValue, String>> + use<> {
        self.authorization.current(now_s, &|_| {
            let call = self.call(now_s);
            let outbound = Arc::clone(&self.outbound);
            Box::pin(async move {
                let reply = outbound.http(call?).await.map_err(|error| format!("no token from Google: {error}"))?;
                let token: TokenReply = serde_json::from_slice(&reply.body).map_err(|_| {
                    let error: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
                    let reason = error["error_description"].as_str().unwrap_or("the response has no token");
                    format!("no token from Google: status code {}: {reason:.200}", reply.status.as_u16())
                })?;
                let value = secret_header_value("the token", &format!("Bearer {}", token.access_token))?;
                Ok((value, now_s.saturating_add(token.expires_in.saturating_sub(EXPIRY_MARGIN_S))))
            })
        })
    }

    fn call(&self, now_s: u64) -> Result<HttpCall, String> {
        let mut call =
            HttpCall { keepalive: Duration::ZERO, ..HttpCall::get(self.url.remote.clone(), self.url.target()) };
        let Some((file, key)) = &self.key else {
            call.headers.insert("metadata-flavor", HeaderValue::from_static("Google"));
            return Ok(call);
        };
        let claims = json!({"iss": file.client_email, "scope": SCOPE, "aud": file.token_uri, "iat": now_s, "exp": now_s + 3_600});
        let parts =
            [json!({"alg": "RS256", "typ": "JWT"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = parts.join(".");
        let mut signature = vec![0; key.public_modulus_len()];
        key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature)
            .map_err(|_| "cannot sign with the key of the service account")?;
        let grant = "urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer";
        call.body = format!("grant_type={grant}&assertion={message}.{}", URL_SAFE_NO_PAD.encode(signature)).into();
        call.method = http::Method::POST;
        call.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        Ok(call)
    }
}

fn read_key(text: &str) -> Option<(KeyFile, RsaKeyPair)> {
    let file: KeyFile = serde_json::from_str(text).ok()?;
    let base64: String = file.private_key.lines().map(str::trim).filter(|line| !line.starts_with("-----")).collect();
    let key = RsaKeyPair::from_pkcs8(&STANDARD.decode(base64).ok()?).ok()?;
    Some((file, key))
}
