//! Creates the default certificate of listeners for which none is configured: self-signed, for `localhost`, stored
//! under `prefix/ssl`.
//!
//! Kong also creates an RSA certificate. Here there is only one with ECDSA, which all current clients support.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use rustls::sign::CertifiedKey;
use tidegate_base::durable_file;

use crate::listen::tls::pem;

/// Returns the certificate and key in `prefix/ssl/NAME-default.{crt,key}`. Creates both if either file is missing.
pub(super) fn load_or_create(prefix: &Path, name: &str) -> Result<CertifiedKey, String> {
    let folder = prefix.join("ssl");
    let cert_path = folder.join(format!("{name}-default.crt"));
    let key_path = folder.join(format!("{name}-default.key"));
    if !(cert_path.exists() && key_path.exists()) {
        let (cert, key) = create().map_err(|error| format!("cannot create a self-signed certificate: {error}"))?;
        // The key is the first, so that a certificate never exists without its key.
        for (path, text) in [(&key_path, key), (&cert_path, cert)] {
            store(&folder, path, &text)
                .map_err(|error| format!("cannot store the self-signed certificate in {}: {error}", path.display()))?;
        }
    }
    let read = |path: &Path| fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()));
    let (cert, key) = (read(&cert_path)?, read(&key_path)?);
    pem::parse_pair(&cert, &key).map_err(|why| format!("cannot use {}: {why}", cert_path.display()))
}

fn create() -> Result<(String, String), rcgen::Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()])?;
    params.distinguished_name.push(rcgen::DnType::CommonName, "localhost");
    params.not_after = rcgen::date_time_ymd(2046, 1, 1);
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

fn store(folder: &Path, path: &Path, text: &str) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    durable_file::replace(path, text.as_bytes())
}
