//! The reader of all PEM text: certificates and keys in entities, settings and files.
//!
//! It reads what OpenSSL reads, and what pasting makes of it: several kinds of blocks in one text, a byte order mark,
//! any line ends or none, indentation, and `\n` written as two characters. Not the readers of rustls and x509-parser,
//! because each refuses some of these forms. Errors contain no part of the text, because it may be a private key.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::der_parser::asn1_rs::{Any, FromDer, Tag};

use crate::syntax::saved_text;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// Maximum length of a label in bytes. With a longer one, the dashes that end it are missing.
const LABEL_BYTES_MAX: usize = 40;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// A block of a PEM text, which is decoded only if it is needed.
pub(crate) struct PemBlock<'a> {
    /// The words after `BEGIN`.
    pub label: &'a str,
    /// The text before the block, which gives its line.
    before: &'a str,
    /// The text between the lines `BEGIN` and `END`. `None`: the line `END` is missing.
    body: Option<&'a str>,
}

/// Returns all certificates of a file, in their order. At least one is required.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = text_of(file);
    let found = blocks(&text).filter(PemBlock::is_certificate).map(|block| block.der().map(CertificateDer::from));
    let found: Vec<_> = found.collect::<Result<_, _>>()?;
    if found.is_empty() { Err(missing("certificate", &text)) } else { Ok(found) }
}

/// Returns the first private key of a file. As in OpenSSL, its encoding decides the form, and its label does not.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = text_of(file);
    let block = blocks(&text).find(PemBlock::is_private_key).ok_or_else(|| missing("private key", &text))?;
    if block.label.starts_with("ENCRYPTED") || block.body.is_some_and(|body| body.contains("Proc-Type:")) {
        return Err(block.error("is encrypted: remove the passphrase with 'openssl pkey'"));
    }
    let der = block.der()?;
    // All three forms are a sequence that begins with a version.
    let second_member = || {
        let (_, sequence) = Any::from_der(&der).ok()?;
        let (rest, version) = Any::from_der(sequence.data).ok()?;
        (version.tag() == Tag::Integer).then_some(Any::from_der(rest).ok()?.1.tag())
    };
    match second_member() {
        Some(Tag::Sequence) => Ok(PrivateKeyDer::Pkcs8(der.into())),
        Some(Tag::Integer) => Ok(PrivateKeyDer::Pkcs1(der.into())),
        Some(Tag::OctetString) => Ok(PrivateKeyDer::Sec1(der.into())),
        _ => Err(block.error("is not a private key in the form PKCS #8, PKCS #1 or SEC 1")),
    }
}

/// Whether the bytes contain the beginning of a PEM block.
pub fn is_pem(file: &[u8]) -> bool {
    text_of(file).contains(BEGIN)
}

/// Returns the blocks of a text. Text between them is ignored.
pub(crate) fn blocks(text: &str) -> impl Iterator<Item = PemBlock<'_>> {
    let starts = text.match_indices(BEGIN).map(|(at, _)| at);
    let ends = starts.clone().skip(1).chain([text.len()]);
    starts.zip(ends).filter_map(|(start, end)| {
        let (label, rest) = text[start + BEGIN.len()..end].split_once(DASHES)?;
        let body = rest.split_once(END).map(|(body, _)| body);
        (label.len() <= LABEL_BYTES_MAX).then(|| PemBlock { label: label.trim(), before: &text[..start], body })
    })
}

/// Returns the error for a text without the wanted kind of block. It says what the text has instead.
pub(crate) fn missing(wanted: &str, text: &str) -> String {
    match blocks(text).next() {
        Some(block) => format!("contains no {wanted}, but a PEM block {}", block.label.escape_debug()),
        None if text.trim().is_empty() => format!("contains no {wanted}: it is empty"),
        None => format!("contains no {wanted}: expected PEM text with a line -----BEGIN; convert DER with openssl"),
    }
}

impl PemBlock<'_> {
    pub(crate) fn is_certificate(&self) -> bool {
        matches!(self.label, "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE")
    }

    pub(crate) fn is_private_key(&self) -> bool {
        self.label.ends_with("PRIVATE KEY")
    }

    pub(crate) fn is_public_key(&self) -> bool {
        self.label.ends_with("PUBLIC KEY")
    }

    /// Returns the DER encoding in the block.
    pub(crate) fn der(&self) -> Result<Vec<u8>, String> {
        let body = self.body.ok_or_else(|| self.error("has no line -----END: the text is cut off"))?;
        let mut packed = body.replace("\\n", "").replace("\\r", "");
        packed.retain(|character| !character.is_whitespace());
        let mut der = BASE64.decode(packed).map_err(|_| self.error("is not valid base64"))?;
        if self.label == "TRUSTED CERTIFICATE" {
            // OpenSSL's trust settings follow the certificate.
            let rest = Any::from_der(&der).map_or(0, |(rest, _)| rest.len());
            der.truncate(der.len() - rest);
        }
        Ok(der)
    }

    fn error(&self, reason: &str) -> String {
        let line = self.before.matches('\n').count() + 1;
        format!("the PEM block {} in line {line} {reason}", self.label.escape_debug())
    }
}

/// Decodes a file. Comments between the blocks may have any encoding.
fn text_of(file: &[u8]) -> std::borrow::Cow<'_, str> {
    saved_text::decode(file).unwrap_or_else(|_| String::from_utf8_lossy(file))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::syntax::x509::test_keys::{CA_CERTIFICATE, CA_KEY, EC_KEY, OLD_KEY, OLD_KEY_PKCS8};

    /// Returns the forms in which people save or paste a PEM text.
    fn forms(text: &str) -> Vec<Vec<u8>> {
        let line_ends = ["\r\n", "\r", " \n", "\n    ", "\n\t", "\n\n", " ", "", "\\n", "\\r\\n"];
        let mut forms: Vec<String> = line_ends.iter().map(|end| text.replace('\n', end)).collect();
        forms.extend([format!("\u{feff}{text}"), format!("\"{text}\""), text.replace('=', "")]);
        let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin1 = [b"subject=Z\xfcrich\n", text.as_bytes()].concat();
        forms.into_iter().map(String::into_bytes).chain([utf16, latin1]).collect()
    }

    #[test]
    fn all_forms_of_a_text_have_the_same_content() {
        let expected = (certificates(CA_CERTIFICATE.as_bytes()), private_key(CA_KEY.as_bytes()));
        assert!(expected.0.is_ok() && expected.1.is_ok());
        for text in [format!("{CA_KEY}{CA_CERTIFICATE}"), format!("{CA_CERTIFICATE}{CA_KEY}")] {
            for form in forms(&text) {
                assert_eq!((certificates(&form), private_key(&form)), expected, "{}", form.escape_ascii());
            }
        }
    }

    #[test]
    fn trust_settings_are_not_part_of_a_certificate() {
        let plain = certificates(CA_CERTIFICATE.as_bytes()).unwrap();
        let body = BASE64.encode([&plain[0][..], b"\x30\x00"].concat());
        let trusted = format!("-----BEGIN TRUSTED CERTIFICATE-----\n{body}\n-----END TRUSTED CERTIFICATE-----\n");
        assert_eq!(certificates(trusted.as_bytes()), Ok(plain));
    }

    #[test]
    fn the_encoding_of_a_key_decides_its_form() {
        for key in [OLD_KEY, OLD_KEY_PKCS8, EC_KEY] {
            let body = blocks(key).find(PemBlock::is_private_key).unwrap().body.unwrap();
            for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"] {
                let relabelled = format!("-----BEGIN {label}-----{body}-----END {label}-----");
                assert_eq!(private_key(relabelled.as_bytes()), private_key(key.as_bytes()));
            }
        }
        assert!(matches!(private_key(OLD_KEY.as_bytes()), Ok(PrivateKeyDer::Pkcs1(_))));
        assert!(matches!(private_key(OLD_KEY_PKCS8.as_bytes()), Ok(PrivateKeyDer::Pkcs8(_))));
    }

    #[test]
    fn errors_name_the_cause_and_the_line() {
        let check = |text: &str, expected: &str| assert_eq!(certificates(text.as_bytes()).unwrap_err(), expected);
        let cut = &CA_CERTIFICATE[..100];
        check(&format!("#\n{cut}"), "the PEM block CERTIFICATE in line 2 has no line -----END: the text is cut off");
        check(&CA_CERTIFICATE.replace("MII", "!II"), "the PEM block CERTIFICATE in line 1 is not valid base64");
        check(OLD_KEY_PKCS8, "contains no certificate, but a PEM block PRIVATE KEY");
        check("\n", "contains no certificate: it is empty");
        let encrypted = private_key(OLD_KEY_PKCS8.replace("PRIVATE", "ENCRYPTED PRIVATE").as_bytes()).unwrap_err();
        assert!(encrypted.ends_with("is encrypted: remove the passphrase with 'openssl pkey'"), "{encrypted}");
    }

    proptest::proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "(-----|BEGIN |END |PRIVATE KEY|CERTIFICATE|MA==|é|\n){0,12}") {
            let _ = (certificates(text.as_bytes()), private_key(text.as_bytes()));
        }
    }
}
