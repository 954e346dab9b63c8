//! Where the revocation lists of a certificate are: the complete list, and the delta list with the changes since then.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use uuid::Uuid;
use x509_parser::extensions::{CRLDistributionPoint, CRLDistributionPoints, DistributionPointName, ParsedExtension};
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Extension};

/// Maximum number of addresses at which one list is tried.
const ADDRESSES_MAX: usize = 3;
/// The encoded identifier 2.5.29.46 of the extension freshestCRL, which names a delta list.
const FRESHEST_CRL: [u8; 3] = [0x55, 29, 46];

/// A certificate of a verified chain.
pub(super) struct Revocable {
    pub serial: BigUint,
    /// `None`: the certificate names no list with an HTTP address.
    pub source: Option<Arc<ListSource>>,
    /// The delta list that the certificate itself names.
    pub delta: Option<Arc<ListSource>>,
    /// Whether the certificate names a list for all reasons of a revocation.
    pub covers_all_reasons: bool,
}

/// Where a list is, and what it must cover.
pub(super) struct ListSource {
    /// Derived from the other fields. The names of stored lists begin with it.
    pub id: Uuid,
    /// Empty for a delta list without an HTTP address.
    pub urls: Vec<String>,
    pub issuer: CertificateDer<'static>,
    pub is_for_authority: bool,
    /// For a delta list, the source of the complete one.
    pub base: Option<Arc<ListSource>>,
}

impl Revocable {
    pub(super) fn new(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> Self {
        let points = certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::CRLDistributionPoints(points) => Some(&points[..]),
            _ => None,
        });
        let points = points.unwrap_or_default();
        let for_all_reasons = http_urls(points.iter().filter(|point| point.reasons.is_none()));
        let covers_all_reasons = !for_all_reasons.is_empty();
        let urls = if covers_all_reasons { for_all_reasons } else { http_urls(points.iter()) };

        let source = (!urls.is_empty()).then(|| {
            let is_for_authority = certificate.is_ca();
            let fields = [format!("{urls:?} {is_for_authority}").as_bytes(), issuer.as_raw()].concat();
            let id = Uuid::new_v5(&Uuid::NAMESPACE_URL, &fields);
            Arc::new(ListSource { id, urls, issuer: issuer.as_raw().to_vec().into(), is_for_authority, base: None })
        });
        let delta = source.as_ref().and_then(|source| source.delta_in(certificate.extensions()));
        Self { serial: certificate.serial.clone(), source, delta, covers_all_reasons }
    }
}

impl ListSource {
    /// Returns the source of the delta list that the extensions of a certificate or of this source's list name.
    pub(super) fn delta_in(self: &Arc<Self>, extensions: &[X509Extension<'_>]) -> Option<Arc<Self>> {
        let extension = extensions.iter().find(|extension| extension.oid.as_bytes() == FRESHEST_CRL)?;
        let points = CRLDistributionPoints::from_der(extension.value);
        let urls = points.map(|(_, points)| http_urls(points.iter())).unwrap_or_default();
        Some(Arc::new(Self {
            id: Uuid::new_v5(&self.id, urls.join(" ").as_bytes()),
            urls,
            issuer: self.issuer.clone(),
            is_for_authority: self.is_for_authority,
            base: Some(Arc::clone(self)),
        }))
    }

    /// Whether a name has an address of this list, or of its complete one.
    pub(super) fn is_named(&self, name: &DistributionPointName<'_>) -> bool {
        urls_of(name).any(|url| self.urls.iter().any(|own| own == url))
            || self.base.as_ref().is_some_and(|base| base.is_named(name))
    }
}

fn http_urls<'a>(points: impl Iterator<Item = &'a CRLDistributionPoint<'a>>) -> Vec<String> {
    let urls = points.filter_map(|point| point.distribution_point.as_ref()).flat_map(urls_of);
    urls.filter(|url| HttpUrl::parse(url, true).is_ok()).take(ADDRESSES_MAX).map(str::to_owned).collect()
}

fn urls_of<'a>(name: &'a DistributionPointName<'a>) -> impl Iterator<Item = &'a str> {
    let names = match name {
        DistributionPointName::FullName(names) => names.as_slice(),
        DistributionPointName::NameRelativeToCRLIssuer(_) => &[],
    };
    names.iter().filter_map(|name| if let GeneralName::URI(url) = name { Some(*url) } else { None })
}
