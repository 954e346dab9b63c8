//! Downloads and keeps the revocation lists (CRLs) that verified certificates name.
//!
//! Requests share the download of a list, and wait for it only if there is no current one. After a failure, downloads
//! run in the background until one succeeds, so that an unreachable server delays requests only once. A delta list is
//! downloaded, kept and stored like a complete one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use http::header::LOCATION;
use tidegate_base::lock::Lock;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpProxy, HttpReply, Outbound, OutboundError};
use tidegate_core::plugin::tools::tasks::Tasks;
use tidegate_entity::syntax::path::normalise;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use x509_parser::num_bigint::BigUint;

use crate::mtls_auth::declaration::{LIST_TTL_MS, MtlsConfig, RevocationMode, TIMEOUT_MS};
use crate::mtls_auth::lists::{LIST_BYTES_MAX, ListFailure, RevocationList};
use crate::mtls_auth::source::{ListSource, Revocable};
use crate::mtls_auth::stored::ListFiles;

/// Maximum number of lists of an instance. The one whose download is oldest is evicted.
const LISTS_MAX: usize = 256;
/// Maximum number of redirects that are followed from one address.
const REDIRECTS_MAX: usize = 10;
/// Maximum pause after a failed download.
const RETRY_PAUSE_MS: u64 = 10_000;
/// Time for which requests wait for the successor of a current list that is overdue, as after a time without requests.
/// A near server responds in it, so that the first request already meets the revocations of that time.
const OVERDUE_WAIT: Duration = Duration::from_millis(250);

/// The lists of an instance, by `ListSource::id`.
#[derive(Default)]
pub(super) struct RevocationLists(Mutex<HashMap<Uuid, KeptList>>);

#[derive(Default)]
struct KeptList {
    list: Option<RevocationList>,
    /// What was downloaded since `list`, and cannot replace it.
    unusable: ListFailure,
    /// Unix time in milliseconds at which the last download began.
    downloaded_ms: u64,
    has_failed: bool,
    download: Option<RunningDownload>,
}

/// The tokens for which requests wait.
#[derive(Clone)]
struct RunningDownload {
    ended: CancellationToken,
    /// Cancelled when a current list is sufficient, and at the end.
    released: CancellationToken,
}

/// How an instance checks revocation.
pub(super) struct RevocationCheck {
    pub lists: Arc<RevocationLists>,
    mode: RevocationMode,
    ttl_ms: u64,
    client: Arc<ListClient>,
    files: Option<Arc<ListFiles>>,
    tasks: Arc<dyn Tasks>,
}

struct ListClient {
    outbound: Arc<dyn Outbound>,
    timeout: Duration,
    verifies_tls: bool,
    http_proxy: Option<Arc<HttpProxy>>,
    https_proxy: Option<Arc<HttpProxy>>,
}

/// The time of the request that has started a download, which goes on during the download.
#[derive(Clone, Copy)]
struct DownloadClock {
    start: Instant,
    start_ms: u64,
}

impl RevocationCheck {
    #[expect(clippy::cast_possible_truncation, reason = "fractions of milliseconds do not matter")]
    pub(super) fn new(config: &MtlsConfig, lists: Arc<RevocationLists>, tools: &Tools) -> Self {
        let ms = |value: Option<f64>, default: i64| value.map_or(default, |ms| ms as i64).max(0).unsigned_abs();
        let proxy = |host: &Option<String>, port: Option<u16>| {
            Some(Arc::new(HttpProxy { host: host.as_deref()?.into(), port: port?, authorization: None }))
        };
        let client = ListClient {
            outbound: Arc::clone(&tools.outbound),
            // A limit of 0 would fail each download, so that revoked certificates pass.
            timeout: Duration::from_millis(ms(config.http_timeout.filter(|ms| *ms >= 1.0), TIMEOUT_MS)),
            verifies_tls: config.ssl_verify != Some(false),
            http_proxy: proxy(&config.http_proxy_host, config.http_proxy_port),
            https_proxy: proxy(&config.https_proxy_host, config.https_proxy_port),
        };
        let mode = config.revocation_check_mode.unwrap_or_default();
        let ttl_ms = ms(config.cert_cache_ttl, LIST_TTL_MS);
        let files = tools.tasks.directory().map(|prefix| Arc::new(ListFiles::in_prefix(prefix)));
        Self { lists, mode, ttl_ms, client: Arc::new(client), files, tasks: Arc::clone(&tools.tasks) }
    }

    /// Starts the downloads that are due, and returns those for which the request has to wait.
    pub(super) fn refresh(&self, chain: &[Revocable], now_ms: u64) -> Vec<CancellationToken> {
        let download = |certificate: &Revocable| {
            self.refresh_list(certificate.source.as_ref()?, now_ms).or_else(|| self.refresh_delta(certificate, now_ms))
        };
        chain.iter().filter(|_| self.mode != RevocationMode::Skip).filter_map(download).collect()
    }

    /// Waits for the downloads of `refresh`, and then for the delta lists that the new lists name.
    pub(super) async fn wait(&self, downloads: Vec<CancellationToken>, chain: &[Revocable], now_ms: u64) {
        let clock = DownloadClock::starting_at(now_ms);
        join_all(downloads.into_iter().map(CancellationToken::cancelled_owned)).await;

        let deltas = chain.iter().filter_map(|certificate| self.refresh_delta(certificate, clock.now_ms()));
        join_all(deltas.map(CancellationToken::cancelled_owned)).await;
    }

    /// Returns the reason if a certificate of the chain is revoked, or may be in a list that cannot be read. With `STRICT`,
    /// each needs a current list.
    pub(super) fn verdict(&self, chain: &[Revocable], now_s: i64) -> Result<(), &'static str> {
        let is_strict = match self.mode {
            RevocationMode::Skip => return Ok(()),
            RevocationMode::IgnoreCaError => false,
            RevocationMode::Strict => true,
        };
        if is_strict && chain.first().is_none_or(|own| own.source.is_none()) {
            return Err("the certificate names no CRL, which STRICT requires");
        }

        let mut with_lists = chain.iter().filter(|certificate| certificate.source.is_some());
        with_lists.try_for_each(|certificate| check(&self.lists.0.locked(), certificate, is_strict, now_s))
    }

    fn refresh_delta(&self, certificate: &Revocable, now_ms: u64) -> Option<CancellationToken> {
        let source = Arc::clone(delta_source(&self.lists.0.locked(), certificate)?);
        self.refresh_list(&source, now_ms)
    }

    fn refresh_list(&self, source: &Arc<ListSource>, now_ms: u64) -> Option<CancellationToken> {
        let mut lists = self.lists.0.locked();
        if lists.len() >= LISTS_MAX && !lists.contains_key(&source.id) {
            let oldest = lists.iter().min_by_key(|(_, kept)| kept.downloaded_ms).map(|(id, _)| *id)?;
            lists.remove(&oldest);
        }
        let kept = lists.entry(source.id).or_default();
        let is_current = kept.is_current((now_ms / 1000).cast_signed());
        if kept.download.is_none() && kept.is_due(self.ttl_ms, now_ms) {
            let is_overdue = now_ms.saturating_sub(kept.downloaded_ms) >= self.ttl_ms.saturating_mul(2);
            kept.download = self.start_download(source, kept.downloaded_ms == 0, now_ms);
            kept.downloaded_ms = now_ms;
            if let Some(download) = kept.download.as_ref().filter(|_| is_current && !is_overdue) {
                download.released.cancel();
            }
        }
        let RunningDownload { ended, released } = kept.download.as_ref().filter(|_| !kept.has_failed)?;
        if released.is_cancelled() { (!is_current).then(|| ended.clone()) } else { Some(released.clone()) }
    }

    /// The first download of a list begins with the stored one. Returns `None` if the node is stopping.
    fn start_download(&self, source: &Arc<ListSource>, is_first: bool, now_ms: u64) -> Option<RunningDownload> {
        let client = Arc::clone(&self.client);
        let lists = Arc::clone(&self.lists);
        let source = Arc::clone(source);
        let files = self.files.clone();
        let ended = CancellationToken::new();
        let clock = DownloadClock::starting_at(now_ms);
        let running = RunningDownload { released: ended.child_token(), ended: ended.clone() };
        let guard = ended.drop_guard();
        let released = running.released.clone();
        let task = async move {
            if let Some(files) = files.clone().filter(|_| is_first) {
                let own = Arc::clone(&source);
                let stored = spawn_blocking(move || files.load(&own, clock.now_s())).await.unwrap_or_default();
                let mut lists = lists.0.locked();
                let kept = lists.entry(source.id).or_default();
                (kept.list, kept.unusable.serials) = stored;
            }
            let is_current = lists.0.locked().get(&source.id).is_some_and(|kept| kept.is_current(clock.now_s()));
            let mut download = std::pin::pin!(client.download(&source, clock));
            let (downloaded, body) = match tokio::time::timeout(OVERDUE_WAIT, &mut download).await {
                Ok(result) => result,
                Err(_) => {
                    if is_current {
                        released.cancel();
                    }
                    download.await
                }
            };
            let downloaded = downloaded.and_then(|list| lists.fitting_its_base(&source, list));
            let edition = downloaded.as_ref().ok().map(|list| list.edition.clone());
            lists.0.locked().entry(source.id).or_default().update(downloaded, clock.now_s());
            drop(guard);
            if let Some((files, body)) = files.zip(body) {
                files.save(Arc::clone(&source), body, edition, clock.now_s()).await;
            }
        };
        self.tasks.spawn("download of a CRL", Box::new(|_| Box::pin(task))).ok().map(|()| running)
    }
}

impl RevocationLists {
    /// Refuses a delta list that needs a newer complete list than the kept one: it lacks the revocations between them.
    fn fitting_its_base(&self, source: &ListSource, list: RevocationList) -> Result<RevocationList, ListFailure> {
        let lists = self.0.locked();
        let base = source.base.as_ref().and_then(|base| lists.get(&base.id)?.list.as_ref());
        if base.is_none_or(|base| list.extends(base)) {
            return Ok(list);
        }

        let reason = "it is a delta of a newer CRL than the downloaded one";
        tracing::error!(url = source.urls.join(" "), reason, "mtls-auth: cannot use the CRL");
        Err(ListFailure { serials: list.serials, ..ListFailure::new(reason) })
    }
}

impl DownloadClock {
    fn starting_at(start_ms: u64) -> Self {
        Self { start: Instant::now(), start_ms }
    }

    fn now_ms(self) -> u64 {
        self.start_ms.saturating_add(self.start.elapsed().as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// Rounded up, so that a list that its server signs for this download is not dated ahead.
    fn now_s(self) -> i64 {
        self.now_ms().div_ceil(1000).cast_signed()
    }
}

impl KeptList {
    fn contains(&self, serial: &BigUint) -> bool {
        self.list.as_ref().is_some_and(|list| list.serials.contains(serial)) || self.unusable.serials.contains(serial)
    }

    fn is_current(&self, now_s: i64) -> bool {
        self.list.as_ref().is_some_and(|list| list.next_update_s >= now_s)
    }

    fn is_due(&self, ttl_ms: u64, now_ms: u64) -> bool {
        let is_current = self.is_current((now_ms / 1000).cast_signed());
        let pause_ms = if is_current && !self.has_failed { ttl_ms } else { ttl_ms.min(RETRY_PAUSE_MS) };
        self.downloaded_ms == 0 || now_ms.abs_diff(self.downloaded_ms) >= pause_ms
    }

    /// Keeps the newer list, so that an old one cannot take a revocation back. The older one revokes too, because the
    /// date of the newer one may have been wrong.
    fn update(&mut self, downloaded: Result<RevocationList, ListFailure>, now_s: i64) {
        self.download = None;
        self.has_failed = downloaded.is_err();

        let kept = self.list.as_ref().map(|list| &list.edition).filter(|edition| edition.issued_s <= now_s);
        match downloaded {
            Ok(list) if kept.is_some_and(|kept| *kept > list.edition) => self.unusable.serials.extend(list.serials),
            Ok(list) => {
                self.list = Some(list);
                self.unusable = ListFailure::default();
            }
            Err(failure) if failure.serials.is_empty() => self.unusable.is_unreadable |= failure.is_unreadable,
            Err(failure) => self.unusable = failure,
        }
    }
}

impl ListClient {
    /// Also returns the body that is worth storing: the list, or else one that revokes certificates nevertheless.
    async fn download(
        &self,
        source: &Arc<ListSource>,
        clock: DownloadClock,
    ) -> (Result<RevocationList, ListFailure>, Option<Bytes>) {
        let mut failures = ListFailure::default();
        let mut partial = None;
        for url in &source.urls {
            let failure = match self.body_at(url).await {
                Ok(body) => match read(Arc::clone(source), body.clone(), clock.now_s()).await {
                    Ok(list) => return (Ok(list), Some(body)),
                    Err(failure) => {
                        partial = partial.or((!failure.serials.is_empty()).then_some(body));
                        failure
                    }
                },
                Err(failure) => failure,
            };
            tracing::error!(url, reason = failure.reason, "mtls-auth: cannot use the CRL");
            failures.merge(failure);
        }
        (Err(failures), partial)
    }

    async fn body_at(&self, url: &str) -> Result<Bytes, ListFailure> {
        // With redirects, a download takes no longer than one call can: a time limit to connect, and one for the reply.
        let reply = tokio::time::timeout(self.timeout.saturating_mul(2), self.follow(url)).await;
        let reply = reply.map_err(|_| ListFailure::new("timeout"))??;
        if !reply.status.is_success() {
            return Err(ListFailure::new(format!("the server responded with status {}", reply.status.as_u16())));
        }
        Ok(reply.body)
    }

    /// Returns the first reply that is no redirect. Any server may send the list, because its signature is checked.
    async fn follow(&self, url: &str) -> Result<HttpReply, ListFailure> {
        let mut url = url.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            let mut parts = HttpUrl::parse(&url, self.verifies_tls).map_err(ListFailure::new)?;
            let proxy = if parts.remote.is_encrypted() { &self.https_proxy } else { &self.http_proxy };
            parts.remote.proxy.clone_from(proxy);
            let timeout = self.timeout;
            let get = HttpCall::get(parts.remote.clone(), parts.target());
            let call = HttpCall { connect_timeout: timeout, timeout, body_max: LIST_BYTES_MAX, ..get };
            let reply = self.outbound.http(call).await.map_err(|error| match error {
                OutboundError::ReplyTooLarge { .. } => ListFailure::unreadable(error.to_string()),
                _ => ListFailure::new(error.to_string()),
            })?;
            match reply.headers.get(LOCATION).filter(|_| reply.status.is_redirection()) {
                Some(location) => url = resolved(&parts, &String::from_utf8_lossy(location.as_bytes())),
                None => return Ok(reply),
            }
        }
        Err(ListFailure::new(format!("the server redirects more than {REDIRECTS_MAX} times")))
    }
}

/// Checks one certificate that names a list.
fn check(
    lists: &HashMap<Uuid, KeptList>,
    certificate: &Revocable,
    is_strict: bool,
    now_s: i64,
) -> Result<(), &'static str> {
    let serial = &certificate.serial;
    let base = certificate.source.as_ref().and_then(|source| lists.get(&source.id));
    let delta_source = delta_source(lists, certificate);
    let delta = delta_source.and_then(|source| lists.get(&source.id));
    let pair = base.and_then(|kept| kept.list.as_ref()).zip(delta.and_then(|kept| kept.list.as_ref()));
    let pair = pair.filter(|(base, delta)| delta.extends(base) && delta.next_update_s >= now_s);

    let is_released = pair.is_some_and(|(base, delta)| delta.releases(serial, base));
    let is_in_base =
        |kept: &KeptList| if is_released { kept.unusable.serials.contains(serial) } else { kept.contains(serial) };
    if base.is_some_and(is_in_base) || delta.is_some_and(|kept| kept.contains(serial)) {
        return Err("certificate revoked");
    }
    if base.iter().chain(&delta).any(|kept| kept.unusable.is_unreadable && !kept.is_current(now_s)) {
        return Err("the CRL is damaged or too long");
    }

    if !is_strict {
        Ok(())
    } else if !certificate.covers_all_reasons {
        Err("the certificate names no CRL for all reasons of a revocation, which STRICT requires")
    } else if !base.is_some_and(|kept| kept.is_current(now_s)) {
        Err("there is no current CRL, which STRICT requires")
    } else if delta_source.is_some() && pair.is_none() {
        Err("there is no current delta CRL at an HTTP address, which STRICT requires if one is named")
    } else {
        Ok(())
    }
}

/// Returns the source of the delta list that the kept list or else the certificate names; if possible, one with addresses.
fn delta_source<'a>(lists: &'a HashMap<Uuid, KeptList>, certificate: &'a Revocable) -> Option<&'a Arc<ListSource>> {
    let of_list = lists.get(&certificate.source.as_ref()?.id).and_then(|kept| kept.list.as_ref()?.delta.as_ref());
    of_list.into_iter().chain(&certificate.delta).min_by_key(|source| source.urls.is_empty())
}

async fn read(source: Arc<ListSource>, body: Bytes, now_s: i64) -> Result<RevocationList, ListFailure> {
    spawn_blocking(move || source.read(&body, now_s))
        .await
        .map_err(|error| ListFailure::unreadable(error.to_string()))?
}

/// Returns the URL that a `Location` refers to (RFC 3986 §5.2).
fn resolved(base: &HttpUrl, location: &str) -> String {
    let scheme = if base.remote.is_encrypted() { "https" } else { "http" };
    let (reference, query) = location.split_at(location.find(['?', '#']).unwrap_or(location.len()));
    let path = match reference {
        _ if reference.split('/').next().is_some_and(|first| first.contains(':')) => return location.to_owned(),
        _ if reference.starts_with("//") => return format!("{scheme}:{location}"),
        _ if reference.starts_with('/') => reference.to_owned(),
        "" => base.path.clone(),
        _ => {
            let folder = base.path.rsplit_once('/').map_or("", |(folder, _)| folder);
            String::from_utf8_lossy(&normalise(format!("{folder}/{reference}").as_bytes())).into_owned()
        }
    };
    format!("{scheme}://{}{path}{query}", base.remote.authority())
}
