//! Keys and certificates with which a node proves that it belongs to the cluster. They come from a shared secret or
//! from files.
//!
//! With a secret, a node presents a certificate that it signed itself and that contains nothing but the node id. Both
//! nodes of a connection then prove that they know the secret (`proof`). So a client without the secret receives
//! nothing that depends on the secret.
//!
//! Nodes of earlier versions derive a certificate authority from the secret, and issue certificates with it. A node
//! also has such a certificate, but presents it only to peers that name this authority, and never names the authority
//! itself. Whoever can name it knows the secret, or has seen a handshake between nodes of earlier versions.
//!
//! Both kinds of certificates are valid until the year 9999. The secret protects the cluster, and an expiry would only
//! disconnect all nodes at once. Certificate files are optional, because operators have to store, distribute and renew
//! them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ED25519, SanType, SerialNumber, date_time_ymd,
};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use tidegate_core::listen::chain::trusted::TrustedCertificates;
use tidegate_entity::syntax::pem;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::transport::auth::derivation::{RootKey, invalid_input};
use crate::transport::auth::secret::ClusterSecret;

/// Start of an Ed25519 private key in PKCS#8 version 1 (RFC 8410). The 32 bytes of the key's seed follow.
const ED25519_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
/// Start of the URI `tidegate://CLUSTER/NODE` in certificates. In self-signed ones, CLUSTER is empty.
const URI_SCHEME: &str = "tidegate://";
/// Maximum length of a PEM file in bytes.
const FILE_LEN_MAX: u64 = 1 << 20;

/// Source of this node's keys and certificates.
#[derive(Clone)]
pub enum Identity {
    /// Shared secret of the cluster. Peers that know only the previous secret are accepted too.
    Secret { secret: ClusterSecret, previous: Option<ClusterSecret> },
    /// PEM files, reloaded when they change.
    Files { cert: PathBuf, key: PathBuf, authority: PathBuf },
}

/// Keys and certificates of this node, and the trusted authorities.
#[derive(Debug)]
pub struct Credentials {
    /// Certificates of this node. The first one is presented, unless the peer trusts only the issuer of another one.
    pub leaves: Vec<LeafCertificate>,
    /// Names and keys of the trusted certificate authorities.
    pub roots: RootCertStore,
    /// Accepted cluster ids: fingerprints of the authorities.
    pub cluster_ids: Vec<String>,
    /// Keys of the secret and of the previous secret, by which peers with a self-signed certificate have to prove that
    /// they belong to the cluster. Empty with certificate files: the authority alone identifies the cluster.
    pub exchange_keys: Vec<[u8; 32]>,
}

/// A certificate of this node with its key.
#[derive(Debug)]
pub struct LeafCertificate {
    /// Certificate chain with the private key.
    pub certified: Arc<CertifiedKey>,
    /// Name of the issuer in DER; empty if unknown.
    pub issuer: Vec<u8>,
}

/// Cluster and node that a certificate names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateName {
    /// Fingerprint of the authority; `None` in self-signed certificates, and in those from files that name only the
    /// node.
    pub cluster: Option<String>,
    pub node: String,
}

impl Credentials {
    /// Derives the credentials from the secret, or reads them from the files.
    pub fn load(identity: &Identity, node_id: &str) -> io::Result<Self> {
        Self::load_with_authorities(identity, node_id).map(|(credentials, _)| credentials)
    }

    /// Also returns the whole certificates of `roots`, which a verification needs.
    pub(crate) fn load_with_authorities(identity: &Identity, node_id: &str) -> io::Result<(Self, TrustedCertificates)> {
        match identity {
            Identity::Secret { secret, previous } => from_secret(secret, previous.as_ref(), node_id),
            Identity::Files { cert, key, authority } => from_files(cert, key, authority, node_id),
        }
    }

    /// Whether a peer has to prove that it knows the secret. Otherwise its certificate proves that it belongs to the
    /// cluster.
    pub fn requires_proof(&self, peer: &CertificateName) -> bool {
        peer.cluster.is_none() && !self.exchange_keys.is_empty()
    }
}

/// Returns the hash key of the rate-limit counters. It is the same on all nodes of a cluster, and differs between
/// clusters.
///
/// With files, it is derived from the certificate of the authority, which is not secret. Clients that have this
/// certificate can search for identifiers whose counters collide.
pub fn counter_key(identity: &Identity) -> io::Result<[u8; 16]> {
    match identity {
        Identity::Secret { secret, .. } => Ok(secret.counter_key()),
        Identity::Files { authority, .. } => {
            let first = certificates(authority)?.into_iter().next();
            Ok(RootKey::extract(&first.ok_or_else(no_authority)?).expand(&[b"counters"]))
        }
    }
}

/// Returns the secret for TLS session tickets. `None` with files, because their nodes have no common secret.
pub fn ticket_secret(identity: &Identity, cluster_id: &str) -> Option<[u8; 32]> {
    match identity {
        Identity::Secret { secret, .. } => Some(secret.ticket_secret(cluster_id)),
        Identity::Files { .. } => None,
    }
}

/// Returns the cluster and the node that a certificate names: by a URI `tidegate://CLUSTER/NODE`, or by its first DNS
/// name, which is then the node id.
pub fn certificate_name(certificate: &[u8]) -> Option<CertificateName> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let names = &parsed.subject_alternative_name().ok()??.value.general_names;
    let uri = names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => uri.strip_prefix(URI_SCHEME),
        _ => None,
    });
    if let Some(path) = uri {
        let (cluster, node) = path.split_once('/')?;
        let node = percent_decode_str(node).decode_utf8().ok()?.into_owned();
        return Some(CertificateName { cluster: (!cluster.is_empty()).then(|| cluster.to_owned()), node });
    }
    names.iter().find_map(|name| match name {
        GeneralName::DNSName(node) => Some(CertificateName { cluster: None, node: (*node).to_owned() }),
        _ => None,
    })
}

/// Returns the cryptography provider for all TLS configurations of the cluster.
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn from_secret(
    secret: &ClusterSecret,
    previous: Option<&ClusterSecret>,
    node_id: &str,
) -> io::Result<(Credentials, TrustedCertificates)> {
    let (certificate, key) = self_signed(node_id).map_err(io::Error::other)?;
    let own = LeafCertificate { certified: certified_key(vec![certificate], key)?, issuer: Vec::new() };
    let mut credentials = Credentials {
        leaves: vec![own],
        roots: RootCertStore::empty(),
        cluster_ids: Vec::new(),
        exchange_keys: Vec::new(),
    };
    let mut trusted = TrustedCertificates::none();
    for secret in std::iter::once(secret).chain(previous) {
        credentials.exchange_keys.push(secret.exchange_key);
        let root = add_authority(&mut credentials, &secret.plain_key, node_id)?;
        trusted.add([root]);
    }
    Ok((credentials, trusted))
}

fn self_signed(node_id: &str) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    let certificate = node_params("", node_id)?.self_signed(&key)?;
    Ok((certificate.der().clone(), PrivatePkcs8KeyDer::from(key.serialize_der()).into()))
}

/// Adds the authority that nodes of earlier versions derive from the secret, and a certificate that it issues for this
/// node. Returns the certificate of the authority.
fn add_authority(
    credentials: &mut Credentials,
    secret: &RootKey,
    node_id: &str,
) -> io::Result<CertificateDer<'static>> {
    let cluster = cluster_id_from(secret);
    let authority = authority(secret, &cluster).map_err(io::Error::other)?;
    let (certificate, key) = issue(&authority, &cluster, node_id).map_err(io::Error::other)?;
    let root = authority.der().clone();
    credentials.roots.add(root.clone()).map_err(io::Error::other)?;
    let issuer = credentials.roots.subjects().pop().map(|name| name.as_ref().to_vec()).unwrap_or_default();
    credentials.leaves.push(LeafCertificate { certified: certified_key(vec![certificate], key)?, issuer });
    credentials.cluster_ids.push(cluster);
    Ok(root)
}

/// Returns the authority that is derived from a secret. Its certificate is equal on all nodes, because Ed25519
/// signatures are deterministic and all fields are fixed.
fn authority(secret: &RootKey, cluster: &str) -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    let seed: [u8; 32] = secret.expand(&[b"authority"]);
    let mut params = certificate_params(&format!("tidegate cluster {cluster}"));
    params.serial_number = Some(SerialNumber::from(1u64));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    CertifiedIssuer::self_signed(params, ed25519(&seed)?)
}

/// Issues a certificate for a node with a new key.
fn issue(
    authority: &CertifiedIssuer<'static, KeyPair>,
    cluster: &str,
    node_id: &str,
) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    let certificate = node_params(cluster, node_id)?.signed_by(&key, authority)?;
    Ok((certificate.der().clone(), PrivatePkcs8KeyDer::from(key.serialize_der()).into()))
}

fn node_params(cluster: &str, node_id: &str) -> Result<CertificateParams, rcgen::Error> {
    let uri = format!("{URI_SCHEME}{cluster}/{}", utf8_percent_encode(node_id, NON_ALPHANUMERIC));
    let mut params = certificate_params("tidegate node");
    params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

/// Returns certificate parameters with this common name and practically unlimited validity.
fn certificate_params(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(2000, 1, 1);
    params.not_after = date_time_ymd(9999, 1, 1);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn ed25519(seed: &[u8; 32]) -> Result<KeyPair, rcgen::Error> {
    let der = [&ED25519_PREFIX[..], seed].concat();
    KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(der), &PKCS_ED25519)
}

fn from_files(
    cert: &Path,
    key: &Path,
    authority: &Path,
    node_id: &str,
) -> io::Result<(Credentials, TrustedCertificates)> {
    let chain = certificates(cert)?;
    let leaf = chain.first().ok_or_else(|| invalid_input("cluster certificate file contains no certificate"))?;
    let name = certificate_name(leaf)
        .ok_or_else(|| invalid_input("cluster certificate names no node: add the node id as a DNS name"))?;
    if name.node != node_id {
        return Err(invalid_input(&format!(
            "cluster certificate is for node \"{}\", but this node is \"{node_id}\"",
            name.node
        )));
    }
    let key = pem::private_key(&read_file(key)?).map_err(|reason| file_error(key, &reason))?;
    let mut roots = RootCertStore::empty();
    let mut cluster_ids = Vec::new();
    let listed = certificates(authority)?;
    for root in &listed {
        cluster_ids.push(cluster_id_from(&RootKey::extract(root)));
        roots.add(root.clone()).map_err(io::Error::other)?;
    }
    if cluster_ids.is_empty() {
        return Err(no_authority());
    }
    let credentials = Credentials {
        leaves: vec![LeafCertificate { certified: certified_key(chain, key)?, issuer: Vec::new() }],
        roots,
        cluster_ids,
        exchange_keys: Vec::new(),
    };
    Ok((credentials, TrustedCertificates::from_iter(listed)))
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    pem::certificates(&read_file(path)?).map_err(|reason| file_error(path, &reason))
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let len = std::fs::metadata(path).map_err(|error| file_error(path, &error.to_string()))?.len();
    if len > FILE_LEN_MAX {
        return Err(file_error(path, "file longer than 1 MiB"));
    }
    std::fs::read(path).map_err(|error| file_error(path, &error.to_string()))
}

fn certified_key(chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> io::Result<Arc<CertifiedKey>> {
    CertifiedKey::from_der(chain, key, &crypto_provider()).map(Arc::new).map_err(io::Error::other)
}

fn cluster_id_from(key: &RootKey) -> String {
    let bytes: [u8; 8] = key.expand(&[b"cluster id"]);
    format!("{:016x}", u64::from_be_bytes(bytes))
}

fn no_authority() -> io::Error {
    invalid_input("cluster authority file contains no certificate")
}

fn file_error(path: &Path, reason: &str) -> io::Error {
    invalid_input(&format!("{}: {reason}", path.display()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn identity(secret: &str, previous: Option<&str>) -> Identity {
        Identity::Secret { secret: ClusterSecret::for_tests(secret), previous: previous.map(ClusterSecret::for_tests) }
    }

    fn credentials(secret: &str, previous: Option<&str>) -> Credentials {
        Credentials::load(&identity(secret, previous), "node one/ü").unwrap()
    }

    #[test]
    fn every_node_derives_the_same_authority() {
        let der = |secret: &str| {
            let secret = RootKey::extract(secret.as_bytes());
            authority(&secret, &cluster_id_from(&secret)).unwrap().der().to_vec()
        };
        assert_eq!(der("s"), der("s"));
        assert_ne!(der("s"), der("t"));
    }

    #[test]
    fn the_presented_certificate_names_only_the_node() {
        let credentials = credentials("s", None);
        let name = |leaf: &LeafCertificate| certificate_name(&leaf.certified.cert[0]).unwrap();
        let presented = name(&credentials.leaves[0]);
        assert_eq!(presented, CertificateName { cluster: None, node: "node one/ü".into() });
        assert!(credentials.requires_proof(&presented));
        let earlier = name(&credentials.leaves[1]);
        assert_eq!(earlier, CertificateName { cluster: Some(credentials.cluster_ids[0].clone()), ..presented });
        assert!(!credentials.requires_proof(&earlier));
    }

    #[test]
    fn during_a_rotation_both_secrets_are_accepted() {
        let (rotating, new, old) =
            (credentials("new", Some("old")), credentials("new", None), credentials("old", None));
        assert_eq!(rotating.cluster_ids, [&new.cluster_ids[..], &old.cluster_ids].concat());
        assert_eq!(rotating.exchange_keys, [new.exchange_keys, old.exchange_keys].concat());
        assert_eq!((rotating.leaves.len(), rotating.roots.len()), (3, 2));
    }

    #[test]
    fn clusters_have_different_counter_keys() {
        let key = |secret: &str, previous: Option<&str>| counter_key(&identity(secret, previous)).unwrap();
        assert_eq!(key("s", None), key("s", Some("t")));
        assert_ne!(key("s", None), key("t", None));
        let cheap: [u8; 16] = RootKey::extract(b"s").expand(&[b"counters"]);
        assert_ne!(key("s", None), cheap, "clients see hashes with this key");
    }
}
