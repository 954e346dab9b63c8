//! Calls an ACME authority through the node's own HTTP client, with its resolver and its trusted certificates.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, CertificateIdentifier, Error, HttpClient, Problem};
use serde::Deserialize;
use serde_json::Value;
use tidegate_base::lock::Lock;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound};
use tidegate_plugins::security::issuance::config::authority_base;
use tidegate_snapshot::acme::ManagedCertificate;

/// Time limit for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is obeyed, in seconds. The limits of Let's Encrypt span a week.
const PAUSE_MAX_S: u64 = 8 * 86_400;

/// The client of one job.
#[derive(Clone)]
pub(super) struct AuthorityClient {
    outbound: Arc<dyn Outbound>,
    pause: Arc<Mutex<DemandedPause>>,
}

/// What the authority has demanded with `Retry-After`, in seconds.
#[derive(Clone, Copy, Default)]
pub(super) struct DemandedPause {
    /// The longest pause of a refusal.
    pub refusal_s: i64,
    /// Whether a refusal does not depend on the name, so that the jobs of other names would get it too.
    pub is_for_all: bool,
    /// The pause before the next look at an order, from the last successful response.
    pub poll_s: i64,
}

/// The authority is unreachable, busy or failing, so the same request may succeed later.
#[derive(Debug)]
pub(super) struct AuthorityAway(pub String);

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
    #[serde(default)]
    meta: Value,
}

impl AcmeDirectory {
    /// Checks that the authority offers a profile. One that knows no profiles would ignore it.
    pub(super) fn check_profile(&self, profile: &str) -> Result<(), String> {
        let offered = BTreeMap::<String, Value>::deserialize(&self.meta["profiles"]).unwrap_or_default();
        if offered.contains_key(profile) {
            return Ok(());
        }
        let choice = match Vec::from_iter(offered.into_keys()).join(", ") {
            names if names.is_empty() => "remove profile".to_owned(),
            names => format!("set profile to one of {names}"),
        };
        Err(format!("the authority does not offer the profile {profile:?}: {choice}"))
    }
}

impl AuthorityClient {
    pub(super) fn new(outbound: Arc<dyn Outbound>) -> Self {
        Self { outbound, pause: Arc::default() }
    }

    pub(super) fn pause(&self) -> DemandedPause {
        *self.pause.locked()
    }

    /// Forgets the demands, after they were obeyed.
    pub(super) fn end_pause(&self) {
        *self.pause.locked() = DemandedPause::default();
    }

    /// Records that the last failure does not depend on the name.
    pub(super) fn pause_all_names(&self) {
        self.pause.locked().is_for_all = true;
    }

    /// Fetches the directory at `api_uri`, or else below it, where Kong expects it.
    pub(super) async fn directory(&self, api_uri: &str) -> Result<AcmeDirectory, String> {
        let usual = format!("{}/directory", authority_base(api_uri));
        let mut found = self.directory_at(api_uri).await;
        if !matches!(found, Ok(Ok(_))) && api_uri != usual && self.pause().refusal_s == 0 {
            found = match self.directory_at(&usual).await {
                Ok(Err(_)) => found,
                other => other,
            };
        }
        let missing =
            |status| format!("the response with status {status} is no ACME directory: check the path of api_uri");
        let found = found.map_err(|AuthorityAway(reason)| reason).and_then(|found| found.map_err(missing));
        found.inspect_err(|_| self.pause_all_names())
    }

    /// Returns the window in which the authority suggests to renew a certificate, and the seconds until the next question.
    pub(super) async fn renewal_window(
        &self,
        directory: &AcmeDirectory,
        certificate: &ManagedCertificate,
    ) -> Result<(Option<(i64, i64)>, i64), String> {
        let Some(base) = &directory.renewal_info else { return Ok((None, 0)) };
        let id = CertificateIdentifier::try_from(&certificate.der)?;
        let reply = self.get(&format!("{}/{id}", base.trim_end_matches('/'))).await?;
        let answer: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let time =
            |name: &str| Some(answer["suggestedWindow"][name].as_str()?.parse::<jiff::Timestamp>().ok()?.as_second());
        let window = time("start").zip(time("end"));
        let window =
            window.ok_or_else(|| format!("the response with status {} has no window", reply.status.as_u16()))?;
        Ok((Some(window), retry_after_s(&reply)))
    }

    pub(super) async fn get(&self, url: &str) -> Result<HttpReply, String> {
        self.send(Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?).await
    }

    /// The inner error is the status of a response that is no directory.
    async fn directory_at(&self, url: &str) -> Result<Result<AcmeDirectory, u16>, AuthorityAway> {
        let reply = available(self.get(url).await)?;
        let directory = serde_json::from_slice(&reply.body).map_err(|_| reply.status.as_u16());
        Ok(directory.map(|directory| AcmeDirectory { url: url.to_owned(), ..directory }))
    }

    async fn send(&self, request: Request<Bytes>) -> Result<HttpReply, String> {
        let (head, body) = request.into_parts();
        let url = HttpUrl::parse(&head.uri.to_string(), true)?;
        let get = HttpCall::get(url.remote.clone(), url.target());
        let call = HttpCall { method: head.method, headers: head.headers, body, timeout: REQUEST_TIMEOUT, ..get };
        let reply = self.outbound.http(call).await.map_err(|error| error.to_string())?;
        let mut pause = self.pause.locked();
        if reply.status.is_success() {
            pause.poll_s = retry_after_s(&reply);
        } else {
            pause.refusal_s = pause.refusal_s.max(retry_after_s(&reply));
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
            // The other methods fetch the directory and nonces.
            let is_about_order = head.method == Method::POST;
            let reply = client.send(Request::from_parts(head, body.to_bytes())).await;
            if reply.as_ref().is_ok_and(|reply| match reply.status {
                StatusCode::TOO_MANY_REQUESTS => !is_about_order,
                status => status == StatusCode::SERVICE_UNAVAILABLE,
            }) {
                client.pause_all_names();
            }
            let reply = available(reply).map_err(|away| Error::Other(away.into()))?;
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
            *response.status_mut() = reply.status;
            *response.headers_mut() = reply.headers;
            Ok(response.into())
        })
    }
}

impl fmt::Display for AuthorityAway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for AuthorityAway {}

pub(super) fn described(problem: &Problem) -> String {
    let text = problem.to_string();
    format!("the authority reports{}", text.strip_prefix("API error").unwrap_or(&text))
}

/// Returns a reply unless its status reports a temporary failure.
fn available(reply: Result<HttpReply, String>) -> Result<HttpReply, AuthorityAway> {
    let reply = reply.map_err(AuthorityAway)?;
    if !reply.status.is_server_error() && reply.status != StatusCode::TOO_MANY_REQUESTS {
        return Ok(reply);
    }
    let problem = serde_json::from_slice::<Problem>(&reply.body).ok().filter(|problem| problem.r#type.is_some());
    let unavailable = || format!("the authority is unavailable: it responded with status {}", reply.status.as_u16());
    Err(AuthorityAway(problem.as_ref().map_or_else(unavailable, described)))
}

fn retry_after_s(reply: &HttpReply) -> i64 {
    // Rounded up, because a date has no fractions of a second.
    let pause = reply.retry_after(SystemTime::now());
    (pause.as_secs().min(PAUSE_MAX_S) + u64::from(pause.subsec_nanos() > 0)).cast_signed()
}
