//! The certificate that a client presented in its TLS handshake, and its parts as nginx's variables show them.

use std::cell::{Cell, RefCell};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use tidegate_base::hex::hex;
use tidegate_entity::syntax::x509::name::{legacy, rfc_2253};
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};

use crate::plugin::exchange::extensions::Extensions;

/// The characters that nginx escapes in a component of a URI.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Number of bytes of a certificate in one line of PEM.
const PEM_LINE_BYTES: usize = 48;

/// The certificates of a client's connection. The handshake has proved that the client has the key of the first one, and
/// nothing else: anybody may have issued it.
pub struct ClientCertificate {
    /// The client's own certificate.
    pub leaf: CertificateDer<'static>,
    /// The further certificates that the client sent.
    pub intermediates: Vec<CertificateDer<'static>>,
    /// The result of the latest verification on this connection, with the reason of a failure.
    pub verdict: Cell<Result<(), &'static str>>,
    /// Data that plugins keep for later requests of the connection.
    pub extensions: RefCell<Extensions>,
}

impl ClientCertificate {
    /// Returns `None` for an empty chain.
    pub fn new(chain: &[CertificateDer<'static>]) -> Option<Self> {
        let (leaf, intermediates) = chain.split_first()?;
        Some(Self {
            leaf: leaf.clone(),
            intermediates: intermediates.to_vec(),
            verdict: Cell::new(Err("not verified")),
            extensions: RefCell::default(),
        })
    }

    /// Returns the value of `$ssl_client_verify` for a TLS connection: `NONE`, `SUCCESS` or `FAILED:reason`.
    pub fn verify_status(certificate: Option<&Self>) -> String {
        match certificate.map(|certificate| certificate.verdict.get()) {
            None => "NONE".to_owned(),
            Some(Ok(())) => "SUCCESS".to_owned(),
            Some(Err(reason)) => format!("FAILED:{reason}"),
        }
    }

    /// Returns all certificates as PEM, the client's own first.
    pub fn chain_pem(&self) -> String {
        std::iter::once(&self.leaf).chain(&self.intermediates).map(|der| pem(der)).collect()
    }

    /// Returns the value of nginx's variable `$ssl_client_NAME`, such as `s_dn`. `now_s`: the Unix time.
    pub fn variable(&self, name: &str, now_s: i64) -> Option<String> {
        let (_, parsed) = X509Certificate::from_der(&self.leaf).ok()?;
        let start_s = parsed.validity().not_before.timestamp();
        let end_s = parsed.validity().not_after.timestamp();
        let time = |unix_s| Some(jiff::Timestamp::from_second(unix_s).ok()?.strftime("%b %e %T %Y GMT").to_string());
        Some(match name {
            "raw_cert" => pem(&self.leaf),
            "cert" => pem(&self.leaf).trim_end().replace('\n', "\n\t"),
            "escaped_cert" => utf8_percent_encode(&pem(&self.leaf), ESCAPED).to_string(),
            "fingerprint" => hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, &self.leaf).as_ref()),
            "serial" => hex(&parsed.serial.to_bytes_be()).to_uppercase(),
            "s_dn" => distinguished_name(parsed.subject()),
            "i_dn" => distinguished_name(parsed.issuer()),
            "s_dn_legacy" => legacy(parsed.subject()),
            "i_dn_legacy" => legacy(parsed.issuer()),
            "v_start" => time(start_s)?,
            "v_end" => time(end_s)?,
            "v_remain" => ((end_s - now_s).max(0) / 86_400).to_string(),
            _ => return None,
        })
    }
}

/// Returns a name in the form of RFC 4514, such as `CN=ann,O=Example`. The result is printable ASCII.
pub fn distinguished_name(name: &X509Name<'_>) -> String {
    rfc_2253(name)
}

fn pem(der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(PEM_LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn variables_have_the_forms_of_nginx() {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "Ä\n");
        params.distinguished_name.push(DnType::CommonName, "ann,O=other");
        (params.serial_number, params.not_after) = (Some(0x8a01.into()), date_time_ymd(2030, 1, 2));
        let issued = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let certificate = ClientCertificate::new(&[issued.der().clone()]).unwrap();
        let value = |name| certificate.variable(name, 1_893_283_200).unwrap();
        assert_eq!(value("s_dn"), r"CN=ann\,O=other,O=\C3\84\0A");
        assert_eq!(value("i_dn_legacy"), r"/O=\xC3\x84\x0A/CN=ann,O=other");
        assert_eq!([value("serial"), value("v_end"), value("v_remain")], ["8A01", "Jan  2 00:00:00 2030 GMT", "3"]);
        assert_eq!(value("raw_cert"), issued.pem());
        assert_eq!(ClientCertificate::verify_status(Some(&certificate)), "FAILED:not verified");
    }
}
