//! TLS certificates of the listeners: selection by server name (SNI), and replacement while the node runs.
//!
//! rustls asks for a certificate in synchronous code, so the selection must not block. It is a lookup in immutable maps
//! that are replaced as a whole. Established connections keep their certificate. One `ServerConfig` serves all
//! certificates, so that session tickets remain valid after a reload.
//!
//! This module contains the default certificates, which come from the settings. Certificates for individual names are
//! entities: the proxy finds them in the current configuration (`by_name`).

pub mod by_name;
pub mod certificate_set;
mod clients;
pub mod options;
mod pem;
mod selfsigned;
mod session_tickets;
pub mod stored_certificate;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use tidegate_entity::syntax::pem::{certificates, private_key};

use crate::listen::tls::certificate_set::{CertificateSet, choose_for_client, sort_by_cost};
use crate::listen::tls::options::ServerTlsOptions;
use crate::listen::tls::session_tickets::SessionTickets;

pub use crate::listen::tls::clients::client_verifier;

/// The certificates of a group of listeners.
#[derive(Debug)]
pub struct Certificates {
    sources: CertificateSources,
    /// The node's directory, which contains the self-signed certificates.
    prefix: PathBuf,
    /// The group of listeners: `proxy`, `admin` or `status`.
    name: String,
    options: ServerTlsOptions,
    /// Used when no certificate matches the server name.
    default: ArcSwap<CertificateSet>,
    /// Shared by all listeners of the group, so that a client can resume a session on any of them.
    tickets: Arc<SessionTickets>,
}

/// Sources of the default certificates. Each item is a path, PEM text, or base64-encoded PEM.
#[derive(Clone, Debug, Default)]
pub struct CertificateSources {
    pub certs: Vec<String>,
    pub keys: Vec<String>,
}

impl Certificates {
    /// Loads the certificates in `sources`. Without any, uses the self-signed certificate under `prefix/ssl` and
    /// creates it if missing.
    ///
    /// `name` is the group of listeners: `proxy`, `admin` or `status`. It is part of the file name of the self-signed
    /// certificate, and selects the setting that errors name (`ssl_cert`, `admin_ssl_cert`, …).
    pub fn load(
        sources: &CertificateSources,
        prefix: &Path,
        name: &str,
        options: &ServerTlsOptions,
    ) -> Result<Arc<Self>, String> {
        Ok(Arc::new(Self {
            sources: sources.clone(),
            prefix: prefix.to_owned(),
            name: name.to_owned(),
            options: options.clone(),
            default: ArcSwap::from_pointee(read(sources, prefix, name)?),
            tickets: Arc::new(SessionTickets::new()?),
        }))
    }

    /// Reads the sources again. On an error, the current certificates stay in use.
    pub fn reload(&self) -> Result<(), String> {
        self.default.store(Arc::new(read(&self.sources, &self.prefix, &self.name)?));
        Ok(())
    }

    /// Sets the secret from which the keys of session tickets are derived. Until then, only this process accepts its
    /// tickets.
    pub fn set_ticket_secret(&self, secret: &[u8; 32]) {
        self.tickets.set_secret(secret);
    }

    /// Returns a rustls configuration in which `resolver` selects the certificates. `http2`: offer `h2` by ALPN.
    pub fn server_config_with(
        &self,
        resolver: Arc<dyn ResolvesServerCert>,
        http2: bool,
    ) -> Result<Arc<ServerConfig>, io::Error> {
        self.build_config(resolver, WebPkiClientVerifier::no_client_auth(), http2)
    }

    /// Returns a rustls configuration that uses these certificates. `clients` verifies those of clients.
    pub fn server_config_for(
        self: &Arc<Self>,
        clients: Arc<dyn ClientCertVerifier>,
        http2: bool,
    ) -> Result<Arc<ServerConfig>, io::Error> {
        self.build_config(self.clone(), clients, http2)
    }

    /// Returns a rustls configuration. `resolver` selects the certificates, and `clients` verifies those of clients.
    pub fn build_config(
        &self,
        resolver: Arc<dyn ResolvesServerCert>,
        clients: Arc<dyn ClientCertVerifier>,
        http2: bool,
    ) -> Result<Arc<ServerConfig>, io::Error> {
        let asks_clients = clients.offer_client_auth();
        let mut config = ServerConfig::builder_with_provider(self.options.provider())
            .with_protocol_versions(&self.options.versions())
            .map_err(io::Error::other)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(resolver);
        config.ignore_client_order = self.options.prefer_server_order;
        // A client that resumes a session presents no certificate, so an expired one would stay in use.
        if asks_clients {
            config.session_storage = Arc::new(NoServerSessionStorage {});
        } else if self.options.session_tickets {
            config.ticketer = self.tickets.clone();
        }
        // One ticket per connection is enough: a client that opens several connections gets several tickets.
        config.send_tls13_tickets = usize::from(!asks_clients);
        config.alpn_protocols =
            if http2 { vec![b"h2".to_vec(), b"http/1.1".to_vec()] } else { vec![b"http/1.1".to_vec()] };
        Ok(Arc::new(config))
    }
}

impl ResolvesServerCert for Certificates {
    /// Returns the default certificate.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        choose_for_client(&self.default.load(), hello.signature_schemes())
    }
}

/// Loads the first certificate in `sources`. `property`: start of the setting names in errors, such as `admin_`.
pub fn load_first(sources: &CertificateSources, property: &str) -> Result<Option<Arc<CertifiedKey>>, String> {
    let first = sources.certs.first().zip(sources.keys.first());
    first.map(|(cert, key)| read_pair(cert, key, property).map(Arc::new)).transpose()
}

/// Returns the reasons why certificates in `sources` cannot be loaded. `property` is as for `load_first`.
pub fn problems(sources: &CertificateSources, property: &str) -> Vec<String> {
    sources.certs.iter().zip(&sources.keys).filter_map(|(cert, key)| read_pair(cert, key, property).err()).collect()
}

/// Parses a certificate chain and its private key, both as PEM.
pub fn certified_key(cert: &[u8], key: &[u8]) -> Result<CertifiedKey, String> {
    pem::parse_pair(cert, key)
}

/// Loads the certificates in `sources`, or the self-signed one if there are none.
fn read(sources: &CertificateSources, prefix: &Path, name: &str) -> Result<CertificateSet, String> {
    if sources.certs.is_empty() && sources.keys.is_empty() {
        return Ok(vec![Arc::new(selfsigned::load_or_create(prefix, name)?)]);
    }
    let property = match name {
        "proxy" => String::new(),
        other => format!("{other}_"),
    };
    check_counts(sources, &property)?;
    let pairs = sources.certs.iter().zip(&sources.keys);
    let mut chain = pairs
        .map(|(cert, key)| read_pair(cert, key, &property).map(Arc::new))
        .collect::<Result<CertificateSet, String>>()?;
    sort_by_cost(&mut chain);
    Ok(chain)
}

fn check_counts(sources: &CertificateSources, property: &str) -> Result<(), String> {
    match (sources.certs.len(), sources.keys.len()) {
        (_, 0) => Err(format!("{property}ssl_cert_key must be specified")),
        (0, _) => Err(format!("{property}ssl_cert must be specified")),
        (certs, keys) if certs != keys => Err(format!(
            "{property}ssl_cert was specified {certs} times while {property}ssl_cert_key was specified {keys} times"
        )),
        _ => Ok(()),
    }
}

fn read_pair(cert: &str, key: &str, property: &str) -> Result<CertifiedKey, String> {
    let chain = pem::fetch(cert)
        .and_then(|text| certificates(&text))
        .map_err(|why| format!("{property}ssl_cert: failed loading certificate from {}: {why}", pem::redacted(cert)))?;
    let private = pem::fetch(key)
        .and_then(|text| private_key(&text))
        .map_err(|why| format!("{property}ssl_cert_key: failed loading key from {}: {why}", pem::redacted(key)))?;
    pem::certified_key(chain, private)
        .map_err(|why| format!("{property}ssl_cert: failed loading certificate from {}: {why}", pem::redacted(cert)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use base64::Engine;
    use rustls::pki_types::ServerName;
    use rustls::{
        ClientConnection, HandshakeKind, ProtocolVersion, ServerConnection, SignatureAlgorithm, SignatureScheme,
    };

    use super::*;
    use crate::listen::tls::options::TLS12_SUITES;
    use crate::listen::tls::tests::client::{config, handshake, try_handshake};

    /// Returns a self-signed certificate for `name` and its key, as PEM.
    fn self_signed(name: &str, algorithm: &'static rcgen::SignatureAlgorithm) -> (String, String) {
        let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
        let cert = rcgen::CertificateParams::new([name.to_owned()]).unwrap().self_signed(&key).unwrap();
        (cert.pem(), key.serialize_pem())
    }

    fn ecdsa(name: &str) -> (String, String) {
        self_signed(name, &rcgen::PKCS_ECDSA_P256_SHA256)
    }

    fn sources(pairs: &[(String, String)]) -> CertificateSources {
        CertificateSources {
            certs: pairs.iter().map(|(cert, _)| cert.clone()).collect(),
            keys: pairs.iter().map(|(_, key)| key.clone()).collect(),
        }
    }

    fn load(pairs: &[(String, String)]) -> Arc<Certificates> {
        load_with(pairs, &ServerTlsOptions::default())
    }

    fn load_with(pairs: &[(String, String)], options: &ServerTlsOptions) -> Arc<Certificates> {
        Certificates::load(&sources(pairs), Path::new("unused"), "proxy", options).unwrap()
    }

    fn load_error(certs: &[&str], keys: &[&str], name: &str) -> String {
        let owned = |items: &[&str]| items.iter().map(|item| (*item).to_owned()).collect();
        let sources = CertificateSources { certs: owned(certs), keys: owned(keys) };
        Certificates::load(&sources, Path::new("unused"), name, &ServerTlsOptions::default()).unwrap_err()
    }

    #[test]
    fn a_missing_certificate_or_key_is_named_in_the_error() {
        let (cert, key) = ecdsa("a.test");
        assert_eq!(load_error(&[&cert], &[], "proxy"), "ssl_cert_key must be specified");
        assert_eq!(load_error(&[], &[&key], "admin"), "admin_ssl_cert must be specified");
        assert_eq!(
            load_error(&[&cert, &cert], &[&key], "status"),
            "status_ssl_cert was specified 2 times while status_ssl_cert_key was specified 1 times"
        );
        let missing = load_error(&["/nowhere/a.crt"], &[&key], "proxy");
        assert!(missing.starts_with("ssl_cert: failed loading certificate from /nowhere/a.crt"), "{missing}");
    }

    #[test]
    fn a_mismatched_key_is_rejected_and_never_shown() {
        let (cert, _) = ecdsa("a.test");
        let (_, key) = ecdsa("b.test");
        let mismatch = load_error(&[&cert], &[&key], "proxy");
        assert!(mismatch.contains("does not belong"), "{mismatch}");
        let broken = load_error(&[&cert], &["-----BEGIN PRIVATE KEY-----\nc2VjcmV0"], "proxy");
        assert!(broken.starts_with("ssl_cert_key: failed loading key from"), "{broken}");
        assert!(!broken.contains("c2VjcmV0"), "{broken}");
    }

    #[test]
    fn paths_pem_text_and_base64_are_all_read() {
        let (cert, key) = ecdsa("a.test");
        let folder = tempfile::tempdir().unwrap();
        let (cert_path, key_path) = (folder.path().join("a.crt"), folder.path().join("a.key"));
        std::fs::write(&cert_path, &cert).unwrap();
        std::fs::write(&key_path, &key).unwrap();
        let coded = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
        let as_path = (cert_path.display().to_string(), key_path.display().to_string());
        for pair in [(cert.clone(), key.clone()), (coded(&cert), coded(&key)), as_path] {
            assert_eq!(handshake(&load(&[pair]), false).name, "a.test");
        }
    }

    #[test]
    fn the_key_type_depends_on_the_clients_signature_schemes() {
        let chain = load(&[self_signed("rsa.test", &rcgen::PKCS_RSA_SHA256), ecdsa("ecdsa.test")]).default.load_full();
        let names = |schemes: &[SignatureScheme]| choose_for_client(&chain, schemes).unwrap().key.algorithm();
        assert_eq!(names(&[SignatureScheme::RSA_PSS_SHA256]), SignatureAlgorithm::RSA);
        let both = [SignatureScheme::RSA_PSS_SHA256, SignatureScheme::ECDSA_NISTP256_SHA256];
        assert_eq!(names(&both), SignatureAlgorithm::ECDSA);
    }

    #[test]
    fn h2_is_offered_only_if_enabled() {
        let certificates = load(&[ecdsa("a.test")]);
        assert_eq!(handshake(&certificates, true).alpn.as_deref(), Some(&b"h2"[..]));
        assert_eq!(handshake(&certificates, false).alpn.as_deref(), Some(&b"http/1.1"[..]));
    }

    #[test]
    fn a_session_is_resumed_on_every_node_with_the_same_secret() {
        let pair = [ecdsa("a.test")];
        for versions in [&[&rustls::version::TLS12][..], &[&rustls::version::TLS13]] {
            let nodes = [load(&pair), load(&pair), load(&pair)];
            nodes[..2].iter().for_each(|node| node.set_ticket_secret(&[1; 32]));
            let client = config(versions);
            let is_resumed = |node: usize| try_handshake(&nodes[node], false, &client).unwrap().is_resumed;
            assert_eq!([0, 1, 0, 2].map(is_resumed), [false, true, true, false], "{versions:?}");
        }
        let off = load_with(&pair, &ServerTlsOptions { session_tickets: false, ..ServerTlsOptions::default() });
        let client = config(rustls::ALL_VERSIONS);
        assert!((0..2).all(|_| !try_handshake(&off, false, &client).unwrap().is_resumed));
    }

    #[test]
    fn only_enabled_versions_and_cipher_suites_are_accepted() {
        let default = ServerTlsOptions::default();
        let only_13 = ServerTlsOptions { tls12_suites: Vec::new(), ..default.clone() };
        let only_12 = ServerTlsOptions { tls13: false, only_nist_curves: true, ..default.clone() };
        let for_rsa = ServerTlsOptions { tls12_suites: vec![TLS12_SUITES[3].1], ..default.clone() };
        let (v12, v13) = (&rustls::version::TLS12, &rustls::version::TLS13);
        let table = [(default, true, true), (only_13, false, true), (only_12, true, false), (for_rsa, false, true)];
        for (options, accepts_12, accepts_13) in table {
            let certificates = load_with(&[ecdsa("a.test")], &options);
            let accepts = |version| try_handshake(&certificates, false, &config(&[version])).is_ok();
            assert_eq!((accepts(v12), accepts(v13)), (accepts_12, accepts_13), "{options:?}");
        }
    }

    #[test]
    fn the_self_signed_certificate_is_created_once() {
        let folder = tempfile::tempdir().unwrap();
        let load = || {
            let (sources, options) = (CertificateSources::default(), ServerTlsOptions::default());
            Certificates::load(&sources, folder.path(), "admin", &options).unwrap()
        };
        let (first, second) = (load(), load());
        assert_eq!(handshake(&first, false), handshake(&second, false));
        let mode = std::os::unix::fs::PermissionsExt::mode(
            &std::fs::metadata(folder.path().join("ssl/admin-default.key")).unwrap().permissions(),
        );
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn reload_uses_the_new_file_and_ignores_an_invalid_one() {
        let folder = tempfile::tempdir().unwrap();
        let (cert_path, key_path) = (folder.path().join("a.crt"), folder.path().join("a.key"));
        let write = |(cert, key): (String, String)| {
            std::fs::write(&cert_path, cert).unwrap();
            std::fs::write(&key_path, key).unwrap();
        };
        write(ecdsa("old.test"));
        let certificates = load(&[(cert_path.display().to_string(), key_path.display().to_string())]);
        write(ecdsa("new.test"));
        certificates.reload().unwrap();
        assert_eq!(handshake(&certificates, false).name, "new.test");
        write(("no certificate".to_owned(), String::new()));
        certificates.reload().unwrap_err();
        assert_eq!(handshake(&certificates, false).name, "new.test");
    }

    /// Performs TLS handshakes in memory and returns what the client received.
    mod client {
        use super::*;
        use crate::listen::no_verification::NoCertificateVerification;

        #[derive(Debug, PartialEq, Eq)]
        pub(super) struct HandshakeResult {
            pub(super) name: String,
            pub(super) alpn: Option<Vec<u8>>,
            pub(super) cert: Vec<u8>,
            pub(super) version: ProtocolVersion,
            pub(super) is_resumed: bool,
        }

        pub(super) fn handshake(certificates: &Arc<Certificates>, http2: bool) -> HandshakeResult {
            try_handshake(certificates, http2, &config(rustls::ALL_VERSIONS)).unwrap()
        }

        /// Performs a handshake and sends one byte, after which the client has its session ticket.
        pub(super) fn try_handshake(
            certificates: &Arc<Certificates>,
            http2: bool,
            config: &Arc<rustls::ClientConfig>,
        ) -> Result<HandshakeResult, rustls::Error> {
            let mut server = ServerConnection::new(certificates.server_config(http2).unwrap())?;
            let name = ServerName::try_from("client.test").unwrap();
            let mut client = ClientConnection::new(config.clone(), name)?;
            while client.is_handshaking() || server.is_handshaking() || server.wants_write() {
                let mut wire = Vec::new();
                client.write_tls(&mut wire).unwrap();
                server.read_tls(&mut wire.as_slice()).unwrap();
                server.process_new_packets()?;
                wire.clear();
                server.write_tls(&mut wire).unwrap();
                client.read_tls(&mut wire.as_slice()).unwrap();
                client.process_new_packets()?;
            }
            let cert = client.peer_certificates().unwrap()[0].to_vec();
            Ok(HandshakeResult {
                name: subject_name(&cert),
                alpn: client.alpn_protocol().map(<[u8]>::to_vec),
                cert,
                version: client.protocol_version().unwrap(),
                is_resumed: client.handshake_kind() == Some(HandshakeKind::Resumed),
            })
        }

        pub(super) fn config(versions: &[&'static rustls::SupportedProtocolVersion]) -> Arc<rustls::ClientConfig> {
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let mut config = rustls::ClientConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(versions)
                .unwrap()
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(NoCertificateVerification::new(provider)))
                .with_no_client_auth();
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            Arc::new(config)
        }

        /// Returns the DNS name of a certificate that this module created. Searches for its tag in the DER encoding.
        fn subject_name(cert: &[u8]) -> String {
            let oid = [0x55, 0x1d, 0x11];
            let at = cert.windows(3).position(|window| window == oid).unwrap();
            let tagged = &cert[at..][cert[at..].iter().position(|byte| *byte == 0x82).unwrap()..];
            String::from_utf8(tagged[2..2 + usize::from(tagged[1])].to_vec()).unwrap()
        }
    }
}
