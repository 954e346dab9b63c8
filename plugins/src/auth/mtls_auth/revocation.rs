//! Downloads and keeps the revocation lists (CRLs) that verified certificates name.
//!
//! Requests wait for the download of a list that is missing or due, and share it. After a failure, downloads run in the
//! background until one succeeds, so that an unreachable server delays requests only once.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use tidegate_core::lock::Lock;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpProxy, Outbound};
use tidegate_core::plugin::tools::tasks::Tasks;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use webpki::{ALL_VERIFICATION_ALGS, RawPublicKeyEntity};
use x509_parser::extensions::{DistributionPointName, ParsedExtension};
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer, GeneralName, X509Certificate, X509Extension};

use crate::auth::mtls_auth::declaration::{LIST_TTL_MS, MtlsConfig, RevocationMode, TIMEOUT_MS};

/// Maximum number of lists of an instance. The one whose download is oldest is evicted.
const LISTS_MAX: usize = 256;
/// Maximum length of a list in bytes, which is about 400,000 certificates.
const LIST_BYTES_MAX: usize = 16 << 20;
/// Maximum number of addresses at which one list is tried.
const ADDRESSES_MAX: usize = 3;
/// Maximum pause after a failed download.
const RETRY_PAUSE_MS: u64 = 10_000;

/// A certificate of a verified chain.
pub(super) struct Revocable {
    serial: BigUint,
    /// `None`: the certificate names no list with an HTTP address.
    source: Option<Arc<ListSource>>,
}

/// Where a list is, and what it must cover.
struct ListSource {
    /// Derived from the other fields.
    id: Uuid,
    urls: Vec<String>,
    issuer: CertificateDer<'static>,
    is_for_authority: bool,
}

/// The lists of an instance, by `ListSource::id`.
#[derive(Default)]
pub(super) struct RevocationLists(Mutex<HashMap<Uuid, KeptList>>);

#[derive(Default)]
struct KeptList {
    list: Option<RevocationList>,
    /// Unix time in milliseconds at which the last download began.
    downloaded_ms: u64,
    has_failed: bool,
    /// The running download. The token is cancelled at its end.
    download: Option<CancellationToken>,
}

struct RevocationList {
    serials: HashSet<BigUint>,
    issued_s: i64,
    /// Until when a certificate that is not listed counts as not revoked.
    next_update_s: i64,
}

/// How an instance checks revocation.
pub(super) struct RevocationCheck {
    pub lists: Arc<RevocationLists>,
    mode: RevocationMode,
    ttl_ms: u64,
    client: Arc<ListClient>,
    tasks: Arc<dyn Tasks>,
}

struct ListClient {
    outbound: Arc<dyn Outbound>,
    timeout: Duration,
    verifies_tls: bool,
    http_proxy: Option<Arc<HttpProxy>>,
    https_proxy: Option<Arc<HttpProxy>>,
}

impl Revocable {
    pub(super) fn new(certificate: &X509Certificate<'_>, issuer: &CertificateDer<'static>) -> Self {
        let points = certificate.iter_extensions().filter_map(|extension| match extension.parsed_extension() {
            ParsedExtension::CRLDistributionPoints(points) => Some(points),
            _ => None,
        });
        let names = points.flat_map(|points| points.iter()).filter_map(|point| point.distribution_point.as_ref());
        let urls = names.flat_map(urls_of).filter(|url| HttpUrl::parse(url, true).is_ok()).take(ADDRESSES_MAX);
        let (urls, is_for_authority) = (urls.map(str::to_owned).collect::<Vec<_>>(), certificate.is_ca());
        let source = (!urls.is_empty()).then(|| {
            let fields = [format!("{urls:?} {is_for_authority}").as_bytes(), issuer].concat();
            let id = Uuid::new_v5(&Uuid::NAMESPACE_URL, &fields);
            Arc::new(ListSource { id, urls, issuer: issuer.clone(), is_for_authority })
        });
        Self { serial: certificate.serial.clone(), source }
    }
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
        let (mode, ttl_ms) = (config.revocation_check_mode.unwrap_or_default(), ms(config.cert_cache_ttl, LIST_TTL_MS));
        Self { lists, mode, ttl_ms, client: Arc::new(client), tasks: Arc::clone(&tools.tasks) }
    }

    /// Starts the downloads that are due, and returns those for which the request has to wait.
    pub(super) fn refresh(&self, chain: &[Revocable], now_ms: u64) -> Vec<CancellationToken> {
        let sources = chain.iter().filter_map(|certificate| certificate.source.as_ref());
        let sources = sources.filter(|_| self.mode != RevocationMode::Skip);
        sources.filter_map(|source| self.refresh_list(source, now_ms)).collect()
    }

    /// Returns the reason if a certificate of the chain is revoked, or with `STRICT` may be.
    pub(super) fn verdict(&self, chain: &[Revocable], now_s: i64) -> Result<(), &'static str> {
        let is_strict = match self.mode {
            RevocationMode::Skip => return Ok(()),
            RevocationMode::IgnoreCaError => false,
            RevocationMode::Strict => true,
        };
        if is_strict && chain.first().is_none_or(|own| own.source.is_none()) {
            return Err("the certificate names no CRL, which STRICT requires");
        }
        for Revocable { serial, source } in chain {
            let Some(source) = source else { continue };
            let lists = self.lists.0.locked();
            let list = lists.get(&source.id).and_then(|kept| kept.list.as_ref());
            if list.is_some_and(|list| list.serials.contains(serial)) {
                return Err("certificate revoked");
            }
            if is_strict && list.is_none_or(|list| list.next_update_s < now_s) {
                return Err("there is no current CRL, which STRICT requires");
            }
        }
        Ok(())
    }

    fn refresh_list(&self, source: &Arc<ListSource>, now_ms: u64) -> Option<CancellationToken> {
        let mut lists = self.lists.0.locked();
        if lists.len() >= LISTS_MAX && !lists.contains_key(&source.id) {
            let oldest = lists.iter().min_by_key(|(_, kept)| kept.downloaded_ms).map(|(id, _)| *id)?;
            lists.remove(&oldest);
        }
        let kept = lists.entry(source.id).or_default();
        if kept.download.is_none() && kept.is_due(self.ttl_ms, now_ms) {
            (kept.download, kept.downloaded_ms) = (self.start_download(source), now_ms);
        }
        kept.download.clone().filter(|_| !kept.has_failed)
    }

    /// Returns `None` if the node is stopping.
    fn start_download(&self, source: &Arc<ListSource>) -> Option<CancellationToken> {
        let (client, lists, source) = (Arc::clone(&self.client), Arc::clone(&self.lists), Arc::clone(source));
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        let download = async move {
            let downloaded = client.download(&source).await;
            lists.0.locked().entry(source.id).or_default().update(downloaded);
            drop(guard);
        };
        self.tasks.spawn("download of a CRL", Box::new(|_| Box::pin(download))).ok().map(|()| ended)
    }
}

impl KeptList {
    fn is_due(&self, ttl_ms: u64, now_ms: u64) -> bool {
        let is_current = self.list.as_ref().is_some_and(|list| list.next_update_s >= (now_ms / 1000).cast_signed());
        let pause_ms = if is_current && !self.has_failed { ttl_ms } else { ttl_ms.min(RETRY_PAUSE_MS) };
        self.downloaded_ms == 0 || now_ms.saturating_sub(self.downloaded_ms) >= pause_ms
    }

    /// Keeps the newer list, so that an old one cannot take a revocation back.
    fn update(&mut self, downloaded: Option<RevocationList>) {
        (self.download, self.has_failed) = (None, downloaded.is_none());
        let issued_s = |list: &Option<RevocationList>| list.as_ref().map(|list| list.issued_s);
        if issued_s(&downloaded) >= issued_s(&self.list) {
            self.list = downloaded;
        }
    }
}

impl ListClient {
    async fn download(&self, source: &Arc<ListSource>) -> Option<RevocationList> {
        for url in &source.urls {
            match self.download_from(url, Arc::clone(source)).await {
                Ok(list) => return Some(list),
                Err(reason) => tracing::warn!(url, reason, "mtls-auth: cannot use the CRL"),
            }
        }
        None
    }

    async fn download_from(&self, url: &str, source: Arc<ListSource>) -> Result<RevocationList, String> {
        let mut url = HttpUrl::parse(url, self.verifies_tls)?;
        url.remote.proxy = if url.remote.is_encrypted() { self.https_proxy.clone() } else { self.http_proxy.clone() };
        let (timeout, get) = (self.timeout, HttpCall::get(url.remote.clone(), url.target()));
        let call = HttpCall { connect_timeout: timeout, timeout, body_max: LIST_BYTES_MAX, ..get };
        let reply = self.outbound.http(call).await.map_err(|error| error.to_string())?;
        if !reply.status.is_success() {
            return Err(format!("the server responded with status {}", reply.status.as_u16()));
        }
        let read = tokio::task::spawn_blocking(move || source.read(&reply.body)).await;
        Ok(read.map_err(|error| error.to_string())??)
    }
}

impl ListSource {
    /// Reads a list as DER or PEM, and checks that it is the issuer's list for this source.
    fn read(&self, body: &[u8]) -> Result<RevocationList, &'static str> {
        let pem = body.trim_ascii_start().starts_with(b"-----").then(|| x509_parser::pem::parse_x509_pem(body).ok());
        let der = pem.as_ref().and_then(Option::as_ref).map_or(body, |(_, pem)| &pem.contents);
        let (_, list) = CertificateRevocationList::from_der(der).map_err(|_| "the response is not a CRL")?;
        let (_, issuer) = X509Certificate::from_der(&self.issuer).map_err(|_| "the issuer cannot be read")?;
        if list.issuer().as_raw() != issuer.subject().as_raw()
            || !is_signed_by(&issuer, list.tbs_cert_list.as_ref(), &list.signature_value.data)
        {
            return Err("the issuer of the certificate has not signed it");
        }
        if !list.extensions().iter().all(|extension| self.is_covered(extension)) {
            return Err("it is a delta or indirect CRL, or covers other certificates");
        }
        Ok(RevocationList {
            serials: list.iter_revoked_certificates().map(|revoked| revoked.serial().clone()).collect(),
            issued_s: list.last_update().timestamp(),
            next_update_s: list.next_update().map_or(i64::MAX, |time| time.timestamp()),
        })
    }

    /// Whether a list with this extension has all revoked certificates of the source.
    fn is_covered(&self, extension: &X509Extension<'_>) -> bool {
        let ParsedExtension::IssuingDistributionPoint(scope) = extension.parsed_extension() else {
            return !extension.critical;
        };
        let is_named = |name| urls_of(name).any(|url| self.urls.iter().any(|own| own == url));
        let is_for_others =
            if self.is_for_authority { scope.only_contains_user_certs } else { scope.only_contains_ca_certs };
        scope.distribution_point.as_ref().is_none_or(is_named)
            && scope.only_some_reasons.is_none()
            && !(is_for_others || scope.indirect_crl || scope.only_contains_attribute_certs)
    }
}

/// Whether `signature` is one of `message` by the key of `issuer`, with any algorithm that webpki accepts.
pub(super) fn is_signed_by(issuer: &X509Certificate<'_>, message: &[u8], signature: &[u8]) -> bool {
    let key = SubjectPublicKeyInfoDer::from(issuer.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        ALL_VERIFICATION_ALGS.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

fn urls_of<'a>(name: &'a DistributionPointName<'a>) -> impl Iterator<Item = &'a str> {
    let names = match name {
        DistributionPointName::FullName(names) => names.as_slice(),
        DistributionPointName::NameRelativeToCRLIssuer(_) => &[],
    };
    names.iter().filter_map(|name| if let GeneralName::URI(url) = name { Some(*url) } else { None })
}
