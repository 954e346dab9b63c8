//! The rules of a chain that webpki leaves out: key usages, the extensions of the trusted authority, and name
//! constraints for names outside of the alternative names. The verdicts are those of `openssl verify -purpose sslclient`.

use std::net::IpAddr;

use x509_parser::extensions::{GeneralSubtree, NameConstraints, ParsedExtension};
use x509_parser::prelude::{GeneralName, X509Certificate};

pub(super) const NO_CLIENT_AUTH: &str = "a certificate lacks the extended key usage clientAuth";
pub(super) const NO_AUTHORITY: &str = "an issuer may not issue certificates";
pub(super) const FOREIGN_NAME: &str = "an issuer may not issue certificates for this name";
pub(super) const UNKNOWN_EXTENSION: &str = "a certificate has an unknown critical extension";
const UNREADABLE_EXTENSION: &str = "an extension of a certificate cannot be read";

/// Checks a chain whose signatures are verified. The client's certificate is the first, and the trusted one the last.
pub(super) fn check(chain: &[X509Certificate<'_>]) -> Result<(), &'static str> {
    let Some((client, issuers)) = chain.split_first() else { return Ok(()) };
    check_client(client)?;
    // Certificates that only replace the key of an authority do not count (RFC 5280 §6.1.4 l).
    let mut authorities_below = 0;
    for issuer in issuers {
        check_issuer(issuer, authorities_below)?;
        authorities_below += u32::from(issuer.subject().as_raw() != issuer.issuer().as_raw());
    }
    check_subject(client, issuers)
}

/// Whether the issuers may issue certificates for a name. Its form decides which constraints apply, not the type that the
/// certificate gives it, because consumers are found by the text alone.
pub(super) fn permits_name(issuers: &[X509Certificate<'_>], name: &str) -> bool {
    let octets = match name.parse() {
        Ok(IpAddr::V4(address)) => address.octets().to_vec(),
        Ok(IpAddr::V6(address)) => address.octets().to_vec(),
        Err(_) if name.contains('@') && !name.contains(':') => return permits_address(issuers, name),
        Err(_) => return permits_host(issuers, name),
    };
    permits(issuers, |base| {
        let GeneralName::IPAddress(range) = base else { return None };
        let (network, mask) = range.split_at(range.len() / 2);
        let mut bytes = octets.iter().zip(network).zip(mask);
        Some(network.len() == octets.len() && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0))
    })
}

/// A name that lacks the form of a host name with several labels, such as `ann`, is always permitted.
fn permits_host(issuers: &[X509Certificate<'_>], name: &str) -> bool {
    let is_label = |label: &str| {
        let has_characters = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        has_characters && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
    };
    let covers = |base: &GeneralName<'_>| match base {
        GeneralName::DNSName(domain) => Some(is_in_domain(name, domain)),
        _ => None,
    };
    !(name.contains('.') && name.split('.').all(is_label)) || permits(issuers, covers)
}

fn check_client(client: &X509Certificate<'_>) -> Result<(), &'static str> {
    let usage = client.key_usage().map_err(|_| UNREADABLE_EXTENSION)?;
    if usage.is_some_and(|usage| !usage.value.digital_signature() && !usage.value.key_agreement()) {
        return Err("the certificate lacks the key usage digitalSignature");
    }
    let is_for_others = |extension: &ParsedExtension<'_>| match extension {
        ParsedExtension::NSCertType(kind) => !kind.ssl_client(),
        _ => false,
    };
    match client.extensions().iter().any(|extension| is_for_others(extension.parsed_extension())) {
        true => Err("the certificate's nsCertType lacks client"),
        false => Ok(()),
    }
}

fn check_issuer(issuer: &X509Certificate<'_>, authorities_below: u32) -> Result<(), &'static str> {
    issuer.name_constraints().map_err(|_| UNREADABLE_EXTENSION)?;
    if issuer.key_usage().map_err(|_| UNREADABLE_EXTENSION)?.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err("an issuer lacks the key usage keyCertSign");
    }
    if issuer.extended_key_usage().map_err(|_| UNREADABLE_EXTENSION)?.is_some_and(|usage| !usage.value.client_auth) {
        return Err(NO_CLIENT_AUTH);
    }
    match issuer.basic_constraints().map_err(|_| UNREADABLE_EXTENSION)?.map(|found| found.value) {
        Some(basic) if !basic.ca => return Err(NO_AUTHORITY),
        Some(basic) if basic.path_len_constraint.is_some_and(|len_max| authorities_below > len_max) => {
            return Err("the chain is longer than the path length of an issuer allows");
        }
        Some(_) | None => {}
    }
    let mut critical = issuer.extensions().iter().filter(|extension| extension.critical);
    match critical.any(|extension| extension.parsed_extension().unsupported()) {
        true => Err(UNKNOWN_EXTENSION),
        false => Ok(()),
    }
}

/// Applies name constraints to the e-mail addresses in the subject, and to its common names unless an alternative name
/// is a host name.
fn check_subject(client: &X509Certificate<'_>, issuers: &[X509Certificate<'_>]) -> Result<(), &'static str> {
    let alternatives = client.subject_alternative_name().map_err(|_| UNREADABLE_EXTENSION)?;
    let mut alternatives = alternatives.iter().flat_map(|extension| &extension.value.general_names);
    let has_host = alternatives.any(|name| matches!(name, GeneralName::DNSName(_)));
    // Without its zero bytes, a host name has the same bytes in all string types.
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace('\0', "");
    let subject = client.subject();
    let has_own_hosts =
        has_host || subject.iter_common_name().all(|name| permits_host(issuers, &text(name.as_slice())));
    let has_own_addresses = subject.iter_email().all(|address| permits_address(issuers, &text(address.as_slice())));
    if has_own_hosts && has_own_addresses { Ok(()) } else { Err(FOREIGN_NAME) }
}

fn permits_address(issuers: &[X509Certificate<'_>], address: &str) -> bool {
    let (user, host) = address.rsplit_once('@').unwrap_or_default();
    permits(issuers, |base| {
        let GeneralName::RFC822Name(base) = base else { return None };
        Some(match base.rsplit_once('@') {
            Some((own_user, own_host)) => own_user == user && own_host.eq_ignore_ascii_case(host),
            None => base.eq_ignore_ascii_case(host) || (base.starts_with('.') && is_in_domain(host, base)),
        })
    })
}

/// Whether a name meets the constraints of all issuers. `covers` returns whether the base of a constraint covers the
/// name; `None` for a base of another type.
fn permits(issuers: &[X509Certificate<'_>], covers: impl Fn(&GeneralName<'_>) -> Option<bool>) -> bool {
    let results = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| -> Vec<bool> {
        subtrees.iter().flatten().filter_map(|subtree| covers(&subtree.base)).collect()
    };
    let is_met = |constraints: &NameConstraints<'_>| {
        let permitted = results(&constraints.permitted_subtrees);
        (permitted.is_empty() || permitted.contains(&true)) && !results(&constraints.excluded_subtrees).contains(&true)
    };
    issuers.iter().all(|issuer| issuer.name_constraints().is_ok_and(|found| found.is_none_or(|it| is_met(it.value))))
}

/// Whether `host` is `domain` or lies below it. A domain that begins with a dot covers only the hosts below it.
fn is_in_domain(host: &str, domain: &str) -> bool {
    let (host, domain) = (host.to_ascii_lowercase(), domain.to_ascii_lowercase());
    let is_boundary = |rest: &str| rest.is_empty() || rest.ends_with('.') || domain.starts_with('.');
    domain.is_empty() || host.strip_suffix(&domain).is_some_and(is_boundary)
}
