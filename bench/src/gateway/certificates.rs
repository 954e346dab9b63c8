//! Self-signed certificates for the gateways.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};

use crate::BenchResult;

const FILE: &str = "bench.pem";

/// Writes a certificate for `bench.test` and its key into one file in `folder`. Returns the file's path.
pub fn create(folder: &Path) -> BenchResult<PathBuf> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new(["bench.test".to_owned()])?.self_signed(&key)?;
    let path = folder.join(FILE);
    std::fs::write(&path, certificate.pem() + &key.serialize_pem())?;
    Ok(path)
}

/// Returns the configuration of an HTTP/2 client that trusts the certificate in `folder`.
pub fn http2_client(folder: &Path) -> BenchResult<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(folder.join(FILE))?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut config = versions.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Returns entities of a declarative configuration. All have the same RSA key of 2,048 bits, because creating a key
/// takes long.
pub fn entities(count: usize) -> BenchResult<Value> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256)?;
    let key_pem = key.serialize_pem();
    let entity = |number| {
        let name = format!("host-{number}.bench.test");
        let certificate = rcgen::CertificateParams::new([name.clone()])?.self_signed(&key)?;
        Ok(json!({"cert": certificate.pem(), "key": key_pem, "snis": [{"name": name}]}))
    };
    (0..count).map(entity).collect()
}
