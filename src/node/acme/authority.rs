//! Calls an ACME authority through the node's own HTTP client, with its resolver and its trusted certificates.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, CertificateIdentifier, Error, HttpClient};
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound};
use tidegate_snapshot::acme::ManagedCertificate;

/// Time limit for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is obeyed, in seconds. The limits of Let's Encrypt span a week.
const PAUSE_MAX_S: u64 = 8 * 86_400;

/// The client of one job.
#[derive(Clone)]
pub(super) struct AuthorityClient {
    outbound: Arc<dyn Outbound>,
    /// The longest `Retry-After` of a refusal.
    pause_s: Arc<AtomicU64>,
}

/// The directory of an authority.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AcmeDirectory {
    #[serde(skip)]
    pub url: String,
    /// Required, so that other documents do not pass for a directory.
    #[serde(rename = "newOrder")]
    _new_order: String,
    pub renewal_info: Option<String>,
}

impl AuthorityClient {
    pub(super) fn new(outbound: Arc<dyn Outbound>) -> Self {
        Self { outbound, pause_s: Arc::default() }
    }

    /// Returns the pause that the authority has asked for, or 0.
    pub(super) fn pause_s(&self) -> i64 {
        self.pause_s.load(Ordering::Relaxed).cast_signed()
    }

    /// Fetches the directory at `api_uri`, or else below it, where Kong expects it.
    pub(super) async fn directory(&self, api_uri: &str) -> Result<AcmeDirectory, String> {
        let usual = format!("{}/directory", api_uri.trim_end_matches('/').trim_end_matches("/directory"));
        match self.directory_at(api_uri.to_owned()).await {
            Err(reason) if api_uri != usual && self.pause_s() == 0 => {
                self.directory_at(usual).await.map_err(|_| reason)
            }
            result => result,
        }
    }

    /// Returns the window in which the authority suggests to renew a certificate, and the seconds until the next question.
    pub(super) async fn renewal_window(
        &self,
        api_uri: &str,
        certificate: &ManagedCertificate,
    ) -> Result<(Option<(i64, i64)>, i64), String> {
        let Some(base) = self.directory(api_uri).await?.renewal_info else { return Ok((None, 0)) };
        let id = CertificateIdentifier::try_from(&certificate.der)?;
        let reply = self.get(&format!("{}/{id}", base.trim_end_matches('/'))).await?;
        let answer: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let time =
            |name: &str| Some(answer["suggestedWindow"][name].as_str()?.parse::<jiff::Timestamp>().ok()?.as_second());
        let window = time("start").zip(time("end"));
        let window =
            window.ok_or_else(|| format!("the response with status {} has no window", reply.status.as_u16()))?;
        Ok((Some(window), retry_after_s(&reply).cast_signed()))
    }

    pub(super) async fn get(&self, url: &str) -> Result<HttpReply, String> {
        self.send(Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?).await
    }

    async fn directory_at(&self, url: String) -> Result<AcmeDirectory, String> {
        let reply = self.get(&url).await?;
        let status = reply.status.as_u16();
        let missing = |_| format!("the response with status {status} is no ACME directory: check the path of api_uri");
        let directory: AcmeDirectory = serde_json::from_slice(&reply.body).map_err(missing)?;
        Ok(AcmeDirectory { url, ..directory })
    }

    async fn send(&self, request: Request<Bytes>) -> Result<HttpReply, String> {
        let (head, body) = request.into_parts();
        let url = HttpUrl::parse(&head.uri.to_string(), true)?;
        let get = HttpCall::get(url.remote.clone(), url.target());
        let call = HttpCall { method: head.method, headers: head.headers, body, timeout: REQUEST_TIMEOUT, ..get };
        let reply = self.outbound.http(call).await.map_err(|error| error.to_string())?;
        if !reply.status.is_success() {
            self.pause_s.fetch_max(retry_after_s(&reply), Ordering::Relaxed);
        }
        Ok(reply)
    }
}

impl HttpClient for AuthorityClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let client = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let reply = client.send(Request::from_parts(head, body.to_bytes())).await;
            let reply = reply.map_err(|reason| Error::Other(reason.into()))?;
            let is_json = reply
                .headers
                .get(CONTENT_TYPE)
                .is_some_and(|value| value.as_bytes().windows(4).any(|part| part == b"json"));
            if !reply.status.is_success() && !is_json {
                return Err(Error::Other(
                    format!("the authority responded with status {}", reply.status.as_u16()).into(),
                ));
            }
            let mut response = Response::new(Full::new(reply.body));
            (*response.status_mut(), *response.headers_mut()) = (reply.status, reply.headers);
            Ok(response.into())
        })
    }
}

fn retry_after_s(reply: &HttpReply) -> u64 {
    reply.retry_after(SystemTime::now()).as_secs().min(PAUSE_MAX_S)
}
