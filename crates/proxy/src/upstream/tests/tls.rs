//! TLS connections to upstreams: certificate verification and server names.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, KeyUsagePurpose};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tidegate_core::listen::tls::stored_certificate::{ParsedCertificate, ParsedCertificates, StoredCertificate};
use tidegate_entity::kinds::service::TlsSans;
use tidegate_snapshot::upstream_tls::UpstreamTls;

use crate::upstream::tests::backend::{BackendConnection, OK, ScriptedBackend};
use crate::upstream::tests::*;

type Authority = CertifiedIssuer<'static, KeyPair>;

fn certificate_authority(issuer: Option<&Authority>) -> Authority {
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.distinguished_name.push(rcgen::DnType::CommonName, random_name());
    let key = KeyPair::generate().unwrap();
    match issuer {
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
    }
}

fn random_name() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// Presents a fixed certificate chain and records the server names that clients sent.
#[derive(Debug)]
struct RecordingResolver {
    key: Arc<CertifiedKey>,
    server_names: Mutex<Vec<Option<String>>>,
}

impl ResolvesServerCert for RecordingResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.server_names.lock().unwrap().push(hello.server_name().map(str::to_owned));
        Some(self.key.clone())
    }
}

async fn backend(name: &str, issuers: &[&Authority]) -> (ScriptedBackend, Arc<RecordingResolver>) {
    backend_with(CertificateParams::new([name.to_owned()]).unwrap(), issuers).await
}

async fn backend_with(params: CertificateParams, issuers: &[&Authority]) -> (ScriptedBackend, Arc<RecordingResolver>) {
    let key = KeyPair::generate().unwrap();
    let cert = match issuers.first() {
        None => params.self_signed(&key).unwrap(),
        Some(issuer) => params.signed_by(&key, issuer).unwrap(),
    };
    let chain = std::iter::once(cert.der().clone()).chain(issuers.iter().map(|issuer| issuer.der().clone()));
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let private = rustls::pki_types::PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let key = Arc::new(CertifiedKey::from_der(chain.collect(), private, &provider).unwrap());
    let resolver = Arc::new(RecordingResolver { key, server_names: Mutex::default() });
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(resolver.clone());
    (serve_ok(config).await, resolver)
}

async fn serve_ok(config: rustls::ServerConfig) -> ScriptedBackend {
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let serve = |_, mut connection: BackendConnection| async move { while connection.exchange(OK).await {} };
    ScriptedBackend::start_at("127.0.0.1:0", Some(acceptor), serve).await
}

fn connector_trusting(name: &str, root: Option<&Authority>) -> UpstreamConnector {
    let folder = tempfile::tempdir().unwrap();
    let bundle: Vec<PathBuf> = root
        .map(|root| {
            let path = folder.path().join("roots.pem");
            std::fs::write(&path, root.pem()).unwrap();
            path
        })
        .into_iter()
        .collect();
    let names = SharedNameCache::default();
    names.insert(name, &Ok(ResolvedAddresses::new([IpAddr::from([127, 0, 0, 1])], LONG)));
    UpstreamConnector::new(&UpstreamOptions { trusted_certificates: bundle, ..options() }, names, Rc::default())
        .unwrap()
}

fn tls_destination(host: &str, backend: &ScriptedBackend, verify: bool) -> Destination {
    tls_destination_with(host, backend, UpstreamTls::new((Some(verify), None), None, TlsSans::default(), None))
}

fn tls_destination_with(host: &str, backend: &ScriptedBackend, settings: UpstreamTls) -> Destination {
    let tls_settings = Some(Arc::new(settings));
    Destination { tls: true, tls_settings, ..destination_of(host, backend.address.port()) }
}

#[test]
fn untrusted_certificates_are_accepted_only_without_verification() {
    run(async {
        let root = certificate_authority(None);
        let trusted = backend("a.test", &[&root]).await.0;
        let other_name = backend("b.test", &[&root]).await.0;
        let self_signed = backend("a.test", &[]).await.0;
        let connector = connector_trusting("a.test", Some(&root));
        let table = [(&trusted, true), (&other_name, false), (&self_signed, false)];
        for (backend, acceptable) in table {
            let open = summary(&connector, &tls_destination("a.test", backend, false), request("GET")).await;
            assert_eq!(open, "200 ok tries=1");
            let strict = summary(&connector, &tls_destination("a.test", backend, true), request("GET")).await;
            assert_eq!(strict, if acceptable { "200 ok tries=1" } else { "bad response tries=1" });
        }
        let unknown = connector_trusting("a.test", None);
        let strict = summary(&unknown, &tls_destination("a.test", &trusted, true), request("GET")).await;
        assert_eq!(strict, "bad response tries=1");
    });
}

#[test]
fn the_depth_limits_the_number_of_intermediate_certificates() {
    run(async {
        let root = certificate_authority(None);
        let upper = certificate_authority(Some(&root));
        let lower = certificate_authority(Some(&upper));
        let long = backend("a.test", &[&lower, &upper]).await.0;
        let short = backend("a.test", &[&upper]).await.0;
        let connector = connector_trusting("a.test", Some(&root));
        let table = [
            (&long, None, false),
            (&long, Some(1), false),
            (&long, Some(2), true),
            (&long, Some(1000), true),
            (&short, None, true),
            (&short, Some(0), false),
        ];
        for (backend, depth, acceptable) in table {
            let settings = UpstreamTls::new((Some(true), depth), None, TlsSans::default(), None);
            let destination = tls_destination_with("a.test", backend, settings);
            let outcome = summary(&connector, &destination, request("GET")).await;
            assert_eq!(outcome == "200 ok tries=1", acceptable, "depth {depth:?}: {outcome}");
        }
    });
}

#[test]
fn authorities_of_a_service_replace_those_of_the_node() {
    run(async {
        let (of_node, of_service) = (certificate_authority(None), certificate_authority(None));
        let connector = connector_trusting("a.test", Some(&of_node));
        let table = [(&of_node, None, true), (&of_service, None, false), (&of_node, Some(&of_service), false)];
        let table = table.into_iter().chain([(&of_service, Some(&of_service), true)]);
        for (issuer, trusted, acceptable) in table {
            let backend = backend("a.test", &[issuer]).await.0;
            let authorities = trusted.map(|authority| [authority.der().clone()].into());
            let settings = UpstreamTls::new((Some(true), None), authorities, TlsSans::default(), None);
            let outcome =
                summary(&connector, &tls_destination_with("a.test", &backend, settings), request("GET")).await;
            assert_eq!(outcome == "200 ok tries=1", acceptable, "{outcome}");
        }
    });
}

#[test]
fn a_trusted_certificate_needs_no_authority() {
    run(async {
        let mut params = CertificateParams::new(["a.test".to_owned()]).unwrap();
        // `openssl req -x509` creates such certificates.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let mut expired = params.clone();
        expired.not_after = rcgen::date_time_ymd(2020, 1, 1);
        for (params, host, acceptable) in
            [(&params, "a.test", true), (&params, "b.test", false), (&expired, "a.test", false)]
        {
            let (backend, resolver) = backend_with(params.clone(), &[]).await;
            let own = resolver.key.cert[0].clone();
            let settings = UpstreamTls::new((Some(true), None), Some([own].into()), TlsSans::default(), None);
            let connector = connector_trusting(host, None);
            let outcome = summary(&connector, &tls_destination_with(host, &backend, settings), request("GET")).await;
            assert_eq!(outcome == "200 ok tries=1", acceptable, "{host}: {outcome}");
        }
        let (backend, _) = backend_with(params, &[]).await;
        let untrusted = tls_destination("a.test", &backend, true);
        let failure =
            send_request(&connector_trusting("a.test", None), &untrusted, request("GET")).await.err().unwrap();
        assert!(failure.to_string().contains("UnknownIssuer"), "{failure}");
    });
}

#[test]
fn a_certificate_may_have_another_accepted_name_or_only_a_common_name() {
    run(async {
        let root = certificate_authority(None);
        let connector = connector_trusting("a.test", Some(&root));
        let with_names = |names: &[&str], common_name: &str| {
            let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
            let san = |name: &&str| match name.contains("://") {
                true => rcgen::SanType::URI((*name).try_into().unwrap()),
                false => rcgen::SanType::DnsName((*name).try_into().unwrap()),
            };
            params.subject_alt_names = names.iter().map(san).collect();
            params.distinguished_name.push(rcgen::DnType::CommonName, common_name);
            params
        };
        let sans = |dnsnames: &[&str], uris: &[&str]| {
            let owned = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect());
            TlsSans { dnsnames: owned(dnsnames), uris: owned(uris) }
        };
        let table = [
            (with_names(&["other.test"], "a.test"), sans(&[], &[]), false),
            (with_names(&["other.test"], ""), sans(&["b.test", "other.test"], &[]), true),
            (with_names(&["spiffe://x/a"], ""), sans(&[], &["spiffe://x/a"]), true),
            (with_names(&["spiffe://x/a"], ""), sans(&[], &["spiffe://x/b"]), false),
            (with_names(&[], "A.test"), TlsSans::default(), true),
            (with_names(&[], "*.test"), TlsSans::default(), true),
            (with_names(&[], "test"), TlsSans::default(), false),
        ];
        for (number, (params, names, acceptable)) in table.into_iter().enumerate() {
            let backend = backend_with(params, &[&root]).await.0;
            let settings = UpstreamTls::new((Some(true), None), None, names, None);
            let outcome =
                summary(&connector, &tls_destination_with("a.test", &backend, settings), request("GET")).await;
            assert_eq!(outcome == "200 ok tries=1", acceptable, "{number}: {outcome}");
        }
    });
}

#[test]
fn client_certificates_are_presented_and_separate_connections() {
    run(async {
        let root = certificate_authority(None);
        let client_certificate = || {
            let key = KeyPair::generate().unwrap();
            let cert = CertificateParams::new(["gateway".to_owned()]).unwrap().signed_by(&key, &root).unwrap();
            let certified =
                tidegate_core::listen::tls::certified_key(cert.pem().as_bytes(), key.serialize_pem().as_bytes());
            let main = Arc::new(certified.unwrap());
            let parsed = ParsedCertificate { set: vec![main.clone()], main };
            let again = parsed.clone();
            Some(StoredCertificate::new(&parsed, move || Some(again.clone()), &ParsedCertificates::default()))
        };
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(root.der().clone()).unwrap();
        let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let key = backend("a.test", &[]).await.1.key.clone();
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier.build().unwrap())
            .with_cert_resolver(Arc::new(RecordingResolver { key, server_names: Mutex::default() }));
        let backend = serve_ok(config).await;
        let connector = connector_trusting("a.test", None);
        let (one, other) = (client_certificate(), client_certificate());
        let table = [(&one, "200 ok tries=1", 1), (&one, "200 ok tries=1", 1), (&other, "200 ok tries=1", 2)];
        for (certificate, expected, connections) in table {
            let settings = UpstreamTls::new((None, None), None, TlsSans::default(), certificate.clone());
            let outcome =
                summary(&connector, &tls_destination_with("a.test", &backend, settings), request("GET")).await;
            assert_eq!((outcome.as_str(), backend.accepted.get()), (expected, connections));
        }
        let without = summary(&connector, &tls_destination("a.test", &backend, false), request("GET")).await;
        assert_eq!(without, "bad response tries=1");
    });
}

#[test]
fn the_server_name_follows_the_host_and_separates_connections() {
    run(async {
        let (backend, resolver) = backend("a.test", &[]).await;
        let connector = connector_trusting("a.test", None);
        let by_name = tls_destination("a.test", &backend, false);
        let by_address = tls_destination("127.0.0.1", &backend, false);
        let client = |host| TestRequest { host: Some(HeaderValue::from_static(host)), ..request("GET") };
        for _ in 0..2 {
            for (destination, outgoing) in [
                (&by_name, request("GET")),
                (&by_name, client("client.test:443")),
                (&by_address, request("GET")),
                (&by_address, client("client.test")),
            ] {
                assert_eq!(summary(&connector, destination, outgoing).await, "200 ok tries=1");
            }
        }
        let server_names = resolver.server_names.lock().unwrap().clone();
        assert_eq!(server_names, [Some("a.test".to_owned()), Some("client.test".to_owned()), None]);
    });
}

#[test]
fn failed_handshakes_are_retried_and_hanging_ones_time_out() {
    run(async {
        let plain =
            ScriptedBackend::start(
                |_, mut connection| async move { connection.write("HTTP/1.1 400 Bad\r\n\r\n").await },
            )
            .await;
        let connector = connector_trusting("a.test", None);
        let destination = Destination { retries: 1, ..tls_destination("a.test", &plain, false) };
        assert_eq!(summary(&connector, &destination, request("POST")).await, "bad response tries=2");

        let silent = ScriptedBackend::start(|_, mut connection| async move { connection.wait_for_close().await }).await;
        let destination =
            Destination { retries: 1, connect_timeout_ms: SHORT_MS, ..tls_destination("a.test", &silent, false) };
        assert_eq!(summary(&connector, &destination, request("POST")).await, "timeout tries=2");
    });
}

#[test]
fn an_unreadable_ca_file_is_named_in_the_error() {
    let bundle = PathBuf::from("/nowhere/roots.pem");
    let refused = UpstreamConnector::new(
        &UpstreamOptions { trusted_certificates: vec![bundle], ..options() },
        SharedNameCache::default(),
        Rc::default(),
    );
    let error = refused.err().unwrap().to_string();
    assert!(error.starts_with("cannot read certificates from /nowhere/roots.pem"), "{error}");
}
