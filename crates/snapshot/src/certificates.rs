//! Compiles certificates, their server names (SNIs) and certificate authorities.
//!
//! Certificates that TLS cannot use are valid entities, as in Kong: those with short RSA keys. They are reported when
//! they are compiled, and handshakes for their names fail.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_core::listen::tls::by_name::CertificatesByName;
use tidegate_core::listen::tls::certificate_set::sort_by_cost;
use tidegate_core::listen::tls::certified_key;
use tidegate_core::listen::tls::stored_certificate::{ParsedCertificate, ParsedCertificates, StoredCertificate};
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::Entity;
use tidegate_entity::kinds::ca_certificate::CaCertificate;
use tidegate_entity::kinds::certificate::CertificatePairs;
use tidegate_entity::kinds::sni::Sni;
use tidegate_entity::secrets::Secrets;
use tidegate_entity::syntax::{pem, x509};
use uuid::Uuid;

use crate::compile_cache::{CompileCache, CompileOutput};
use crate::secrets;

/// The compiled form of an SNI.
#[derive(Clone)]
pub(crate) struct CompiledSni {
    name: Box<str>,
    certificate: Uuid,
}

/// The id and the DER encoding of a certificate authority.
pub(crate) type CompiledAuthority = (Uuid, Arc<CertificateDer<'static>>);

/// Compiles a certificate. `cache`: keeps the certificates that were used last in parsed form.
pub(crate) fn certificate(
    entity: &Arc<Entity>,
    tools: &Tools,
    cache: &ParsedCertificates,
) -> CompileOutput<Arc<StoredCertificate>> {
    let read = |entity: &Entity, secrets: &Secrets| secrets::read_resolved::<CertificatePairs>(entity, secrets);
    let parsed = read(entity, &tools.secrets).and_then(|pairs| {
        warn_if_expired(entity.id(), &pairs.cert);
        parse(&pairs)
    });
    let (parsed, problem) = match parsed {
        Ok(parsed) => parsed,
        Err(reason) => return (None, Some(reason)),
    };
    let entity = Arc::clone(entity);
    let secrets = Arc::clone(&tools.secrets);
    let parse_again = move || Some(parse(&read(&entity, &secrets).ok()?).ok()?.0);
    (Some(StoredCertificate::new(&parsed, parse_again, cache)), problem)
}

/// Parses a certificate and its alternative. The second value is the reason why the alternative cannot be used.
fn parse(pairs: &CertificatePairs) -> Result<(ParsedCertificate, Option<Box<str>>), Box<str>> {
    let main = certified_key(pairs.cert.as_bytes(), pairs.key.as_bytes())
        .map_err(|reason| format!("TLS cannot use the certificate: {reason}"))?;
    let main = Arc::new(main);
    let mut set = vec![Arc::clone(&main)];
    let alternative = pairs.cert_alt.as_ref().zip(pairs.key_alt.as_ref());
    let alternative = alternative.map(|(cert, key)| certified_key(cert.as_bytes(), key.as_bytes())).transpose();
    let problem = match alternative {
        Ok(alternative) => {
            set.extend(alternative.map(Arc::new));
            None
        }
        Err(reason) => Some(format!("TLS cannot use the alternative certificate: {reason}").into()),
    };
    sort_by_cost(&mut set);
    Ok((ParsedCertificate { main, set }, problem))
}

/// Logs a warning about an expired certificate. It is served all the same: clients decide whether they accept it.
fn warn_if_expired(id: Uuid, cert: &str) {
    if x509::certificate(cert).is_ok_and(|certificate| certificate.not_after_s < unix_s()) {
        tracing::warn!(certificate = %id, "the certificate has expired: replace it");
    }
}

/// Compiles an SNI.
pub(crate) fn sni(entity: &Arc<Entity>, _: Option<&CompiledSni>, _: &Tools) -> CompileOutput<CompiledSni> {
    match entity.read::<Sni>() {
        Ok(sni) => (Some(CompiledSni { name: sni.name.into(), certificate: sni.certificate.id }), None),
        Err(reason) => (None, Some(reason)),
    }
}

/// Compiles a certificate authority to its DER encoding.
pub(crate) fn authority(
    entity: &Arc<Entity>,
    _: Option<&CompiledAuthority>,
    _: &Tools,
) -> CompileOutput<CompiledAuthority> {
    let authority: CaCertificate = match entity.read() {
        Ok(authority) => authority,
        Err(reason) => return (None, Some(reason)),
    };
    match pem::certificates(authority.cert.as_bytes()) {
        Ok(certificates) => (certificates.into_iter().next().map(|der| (entity.id(), Arc::new(der))), None),
        Err(reason) => (None, Some(reason.into())),
    }
}

/// Links server names to their certificates. The handshakes for a name whose certificate cannot be used fail: as in
/// Kong, they do not fall back to the default certificate.
pub(crate) fn by_name<'a>(
    names: impl Iterator<Item = &'a CompiledSni>,
    certificates: &CompileCache<Arc<StoredCertificate>>,
) -> CertificatesByName {
    let link = |sni: &CompiledSni| {
        pace::yield_point();
        (sni.name.clone(), certificates.get(sni.certificate).and_then(|item| item.compiled.clone()))
    };
    names.map(link).collect()
}
