//! What the proxy and the Admin API use of the node's task for the plugin `acme`.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use tidegate_entity::syntax::pem;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Connects the task to those that use it.
#[derive(Default)]
pub struct AcmeLink {
    /// The certificates that are not entities, because the store accepts no writes; by name.
    pub certificates: ArcSwap<HashMap<String, Arc<CertifiedKey>>>,
    pub orders: OnceLock<Weak<dyn AcmeOrders>>,
}

/// The operations of the Admin API. Names are in lower case.
pub trait AcmeOrders: Send + Sync {
    /// Returns the state of all names; `None` if the plugin is not enabled.
    fn report(self: Arc<Self>) -> BoxFuture<'static, Option<Arc<[NameReport]>>>;
    /// As `report`, without the changes that the task has not seen yet.
    fn latest_report(&self) -> Option<Arc<[NameReport]>>;
    /// Makes the cluster order a certificate, and waits for it.
    fn order(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<(), OrderRefusal>>;
    /// Makes the cluster ask for renewal information, and renew the certificates within `renew_threshold_days`.
    fn renew(self: Arc<Self>) -> BoxFuture<'static, ()>;
    /// Requests a challenge for a name as an authority would. The error is the reason why that failed.
    fn test_challenge(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<(), String>>;
}

/// Why a request for a certificate has no result.
pub enum OrderRefusal {
    /// The configuration does not permit the order.
    NotAllowed(String),
    Failed(String),
}

/// The state of a name. Times are Unix seconds.
pub struct NameReport {
    pub name: String,
    pub state: NameState,
    pub certificate: Option<ManagedCertificate>,
    pub next_attempt_s: Option<i64>,
    /// Number of orders that have failed in a row.
    pub failures: u32,
    pub last_error: Option<String>,
    /// The node that orders now, or else the one that has received the certificate.
    pub node: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NameState {
    Valid,
    /// There is no valid certificate, and no order has failed.
    Waiting,
    Ordering,
    Failing,
    /// A certificate of the operator serves the name.
    OwnCertificate,
    /// The config no longer allows the name.
    NotRenewed,
}

/// A certificate that the plugin has ordered.
#[derive(Clone)]
pub struct ManagedCertificate {
    pub der: CertificateDer<'static>,
    pub not_before_s: i64,
    pub not_after_s: i64,
}

impl AcmeLink {
    pub fn certificate(&self, server_name: &str) -> Option<Arc<CertifiedKey>> {
        let certificates = self.certificates.load();
        if certificates.is_empty() {
            return None;
        }
        certificates.get(&server_name.trim_end_matches('.').to_ascii_lowercase()).cloned()
    }

    pub fn orders(&self) -> Option<Arc<dyn AcmeOrders>> {
        self.orders.get()?.upgrade()
    }
}

impl ManagedCertificate {
    /// Reads the first certificate of a chain in PEM.
    pub fn read(chain: &str) -> Option<Self> {
        let der = pem::certificates(chain.as_bytes()).ok()?.into_iter().next()?;
        let validity = X509Certificate::from_der(&der).ok()?.1.validity().clone();
        Some(Self { not_before_s: validity.not_before.timestamp(), not_after_s: validity.not_after.timestamp(), der })
    }
}
