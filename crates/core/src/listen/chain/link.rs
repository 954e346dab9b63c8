//! One certificate of a chain, and whether another one has issued it.

use rustls::pki_types::SignatureVerificationAlgorithm;
use tidegate_entity::syntax::x509::name::ComparableName;
use x509_parser::asn1_rs::{Any, Oid};
use x509_parser::extensions::{AuthorityKeyIdentifier, GeneralName, KeyIdentifier, ParsedExtension};
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::prelude::{AlgorithmIdentifier, FromDer, X509Certificate};
use x509_parser::signature_algorithm::RsaSsaPssParams;

use crate::listen::chain::fault::ChainFault;
use crate::listen::chain::signatures::{is_signed_by, parse};

pub(super) struct ChainLink<'a> {
    pub certificate: X509Certificate<'a>,
    pub subject: ComparableName,
    pub issuer: ComparableName,
    /// Whether the operator has listed the certificate as trusted. Otherwise the peer has sent it.
    pub is_listed: bool,
}

impl<'a> ChainLink<'a> {
    pub(super) fn read(der: &'a [u8], is_listed: bool) -> Option<Self> {
        let certificate = parse(der).ok()?;
        let subject = ComparableName::of(certificate.subject());
        let issuer = ComparableName::of(certificate.issuer());
        Some(Self { certificate, subject, issuer, is_listed })
    }

    /// Whether the issuer has the name of the subject, as when an authority certifies its own new key.
    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether the certificate names itself as its issuer. Its signature proves nothing, and is not verified.
    pub(super) fn is_root(&self) -> bool {
        self.names_as_issuer(self)
    }

    pub(super) fn is_same_holder(&self, other: &Self) -> bool {
        self.certificate.public_key().raw == other.certificate.public_key().raw && self.subject == other.subject
    }

    /// Whether `other` has the name of the issuer, and contradicts no part of the authority key identifier.
    pub(super) fn names_as_issuer(&self, other: &Self) -> bool {
        self.issuer == other.subject && self.authority_id().is_none_or(|id| other.is_identified_by(id))
    }

    pub(super) fn check_signature(
        &self,
        issuer: &Self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), ChainFault> {
        let X509Certificate { tbs_certificate: content, signature_algorithm, signature_value, .. } = &self.certificate;
        if content.signature != *signature_algorithm || signature_value.unused_bits != 0 {
            return Err(ChainFault::Other("the signature of a certificate cannot be read"));
        }

        let named: Vec<_> = algorithms.iter().copied().filter(|it| is_named(*it, signature_algorithm)).collect();
        if named.is_empty() {
            return Err(ChainFault::Other("a signature has an unsupported algorithm, such as SHA-1"));
        }

        match is_signed_by(&issuer.certificate, content.as_ref(), &signature_value.data, &named) {
            true => Ok(()),
            false => Err(ChainFault::WrongSignature),
        }
    }

    fn is_identified_by(&self, id: &AuthorityKeyIdentifier<'_>) -> bool {
        let issuer = id.authority_cert_issuer.iter().flatten().find_map(|name| match name {
            GeneralName::DirectoryName(name) => Some(ComparableName::of(name)),
            _ => None,
        });
        id.key_identifier.as_ref().zip(self.key_id()).is_none_or(|(named, own)| named.0 == own.0)
            && id.authority_cert_serial.is_none_or(|serial| serial == self.certificate.raw_serial())
            && issuer.is_none_or(|issuer| issuer == self.issuer)
    }

    fn authority_id(&self) -> Option<&AuthorityKeyIdentifier<'_>> {
        self.certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => Some(id),
            _ => None,
        })
    }

    fn key_id(&self) -> Option<&KeyIdentifier<'_>> {
        self.certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id),
            _ => None,
        })
    }
}

/// Whether `name` stands for an algorithm. The bytes are not compared, because parameters have several encodings.
fn is_named(algorithm: &dyn SignatureVerificationAlgorithm, name: &AlgorithmIdentifier<'_>) -> bool {
    let own = algorithm.signature_alg_id();
    let Ok((parameters, oid)) = Oid::from_der(own.as_ref()) else { return false };
    let has_same_padding = || {
        let own = Any::from_der(parameters).ok().and_then(|(_, parameters)| pss_padding(&parameters));
        own == name.parameters.as_ref().and_then(pss_padding)
    };
    oid == name.algorithm && (oid != OID_PKCS1_RSASSAPSS || has_same_padding())
}

/// Returns the hash, the hash of the mask, and the length of the salt.
fn pss_padding(parameters: &Any<'_>) -> Option<(Vec<u8>, Vec<u8>, u32)> {
    let parameters = RsaSsaPssParams::try_from(parameters).ok()?;
    let hash = parameters.hash_algorithm()?.algorithm.as_bytes().to_vec();
    let mask_hash = parameters.mask_gen_algorithm().ok()?.hash.as_bytes().to_vec();
    Some((hash, mask_hash, parameters.salt_length()))
}
