//! The names for which an authority may issue certificates (RFC 5280 §4.2.1.10).
//!
//! A name that cannot be compared with a constraint of its type does not meet that constraint.

use std::borrow::Cow;
use std::net::IpAddr;

use tidegate_entity::syntax::x509::name::{ComparableName, attribute_text};
use x509_parser::asn1_rs::{Any, Class, Tag};
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, GeneralName, X509Certificate};

use crate::listen::chain::encoding::{UNREADABLE_EXTENSION, members};
use crate::listen::chain::extensions::ChainPurpose;

/// Maximum product of the numbers of a certificate's names and of an issuer's constraints.
const COMPARISONS_MAX: usize = 1 << 16;
/// The type of `otherName` that holds an e-mail address in UTF-8 (RFC 9598).
const UTF8_MAILBOX: &str = "1.3.6.1.5.5.7.8.9";

/// The name constraints of one authority.
#[derive(Default)]
pub struct IssuableNames<'a> {
    permitted: Vec<TypedName<'a>>,
    excluded: Vec<TypedName<'a>>,
}

/// A name, or the base of a constraint. The value is `None` if it cannot be read.
struct TypedName<'a> {
    /// The tag in `GeneralName`, and for an `otherName` its type.
    kind: (u32, Vec<u8>),
    value: Option<NameValue<'a>>,
}

enum NameValue<'a> {
    Mailbox(Cow<'a, str>),
    Host(Cow<'a, str>),
    Directory(ComparableName),
    Uri(&'a str),
    Address(Cow<'a, [u8]>),
}

impl<'a> IssuableNames<'a> {
    /// Not the extension as x509-parser reads it, because that drops a list of constraints with a damaged member.
    pub fn of(authority: &'a X509Certificate<'_>) -> Result<Self, &'static str> {
        let extension = authority.get_extension_unique(&OID_X509_EXT_NAME_CONSTRAINTS);
        let Some(extension) = extension.map_err(|_| UNREADABLE_EXTENSION)? else { return Ok(Self::default()) };
        Self::read(extension.value).ok_or(UNREADABLE_EXTENSION)
    }

    /// Whether a text may stand for an identity. Its form decides which constraints apply, not the type that the
    /// certificate gives it. None applies to a text such as `ann`.
    pub fn permits_text(&self, text: &str) -> bool {
        let value = match text.parse() {
            Ok(IpAddr::V4(address)) => NameValue::Address(address.octets().to_vec().into()),
            Ok(IpAddr::V6(address)) => NameValue::Address(address.octets().to_vec().into()),
            Err(_) if text.contains(':') && !text.contains(": ") => NameValue::Uri(text),
            Err(_) if text.contains('@') => NameValue::Mailbox(text.into()),
            Err(_) if is_host_name(text) => NameValue::Host(text.into()),
            Err(_) => return true,
        };
        self.permits(&value.into())
    }

    fn read(der: &'a [u8]) -> Option<Self> {
        let mut names = Self::default();
        let ([], sequence) = Any::from_der(der).ok()? else { return None };
        sequence.tag().assert_eq(Tag::Sequence).ok()?;
        for list in members(sequence.data)? {
            let bases = match (list.class(), list.tag()) {
                (Class::ContextSpecific, Tag(0)) => &mut names.permitted,
                (Class::ContextSpecific, Tag(1)) => &mut names.excluded,
                _ => return None,
            };
            for subtree in members(list.data)? {
                // Only the default may follow the base: a minimum of 0, and no maximum.
                let ([] | [0x80, 1, 0], base) = GeneralName::from_der(subtree.data).ok()? else { return None };
                bases.push(TypedName::of(&base));
            }
        }
        Some(names)
    }

    fn count(&self) -> usize {
        self.permitted.len() + self.excluded.len()
    }

    fn permits(&self, name: &TypedName<'_>) -> bool {
        let mut permitted = self.permitted.iter().filter(|base| base.kind == name.kind).peekable();
        let mut excluded = self.excluded.iter().filter(|base| base.kind == name.kind);
        (permitted.peek().is_none() || permitted.any(|base| base.covers(name) == Some(true)))
            && excluded.all(|base| base.covers(name) == Some(false) && !base.overlaps_wildcard(name))
    }
}

/// Checks the names of the first certificate of a path against the constraints of the authorities above it. Without an
/// alternative host name, these include the common names that have the form of one.
pub(super) fn check_leaf(
    leaf: &X509Certificate<'_>,
    purpose: Option<ChainPurpose>,
    above: &[IssuableNames<'_>],
) -> Result<(), &'static str> {
    check(above, || {
        let mut names = names_of(leaf)?;
        if names.iter().any(|name| matches!(name.value, Some(NameValue::Host(_)))) {
            return Some(names);
        }

        for attribute in leaf.subject().iter_common_name() {
            let text = text_without_nul(attribute)?;
            let is_wildcard = purpose == Some(ChainPurpose::Server) && text.starts_with("*.");
            if is_wildcard || is_host_name(&text) {
                names.push(NameValue::Host(text.into()).into());
            }
        }
        Some(names)
    })
}

/// Checks the names of an intermediate certificate against the constraints of the authorities above it.
pub(super) fn check_issuer(issuer: &X509Certificate<'_>, above: &[IssuableNames<'_>]) -> Result<(), &'static str> {
    check(above, || names_of(issuer))
}

fn check<'a>(
    above: &[IssuableNames<'_>],
    names: impl FnOnce() -> Option<Vec<TypedName<'a>>>,
) -> Result<(), &'static str> {
    if above.iter().all(|issuable| issuable.count() == 0) {
        return Ok(());
    }

    let names = names().ok_or("a subject cannot be compared with the name constraints of its issuer")?;
    for issuable in above {
        if names.len() * issuable.count() > COMPARISONS_MAX {
            return Err("a certificate has too many names for the name constraints of its issuer");
        }
        if !names.iter().all(|name| issuable.permits(name)) {
            return Err("an issuer may not issue certificates for this name");
        }
    }
    Ok(())
}

/// Returns the alternative names, the subject, and its e-mail addresses; `None` if such an address is malformed.
fn names_of<'a>(certificate: &'a X509Certificate<'_>) -> Option<Vec<TypedName<'a>>> {
    let extension = certificate.subject_alternative_name().ok()?;
    let alternatives = extension.map(|extension| &extension.value.general_names[..]).unwrap_or_default();
    let mut names: Vec<_> = alternatives.iter().map(TypedName::of).collect();

    let subject = certificate.subject();
    if subject.iter().next().is_some() {
        names.push(NameValue::Directory(ComparableName::of(subject)).into());
    }
    for address in subject.iter_email() {
        address.attr_value().tag().assert_eq(Tag::Ia5String).ok()?;
        names.push(NameValue::Mailbox(text_without_nul(address)?.into()).into());
    }
    Some(names)
}

/// Returns a text without the NUL bytes that some authorities append; `None` if it has one elsewhere.
fn text_without_nul(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let text = attribute_text(attribute)?;
    let text = text.trim_end_matches('\0');
    (!text.contains('\0')).then(|| text.to_owned())
}

impl<'a> TypedName<'a> {
    fn of(name: &GeneralName<'a>) -> Self {
        let opaque = |tag, kind: &[u8]| Self { kind: (tag, kind.to_vec()), value: None };
        match name {
            GeneralName::RFC822Name(text) => NameValue::Mailbox((*text).into()).into(),
            GeneralName::DNSName(text) => NameValue::Host((*text).into()).into(),
            GeneralName::DirectoryName(name) => NameValue::Directory(ComparableName::of(name)).into(),
            GeneralName::URI(text) => NameValue::Uri(text).into(),
            GeneralName::IPAddress(bytes) => NameValue::Address((*bytes).into()).into(),
            GeneralName::OtherName(kind, value) if kind.to_id_string() == UTF8_MAILBOX => {
                let text = Any::from_der(value).and_then(|(_, tagged)| Any::from_der(tagged.data));
                NameValue::Mailbox(String::from_utf8_lossy(text.map_or(&[], |(_, text)| text.data))).into()
            }
            GeneralName::OtherName(kind, _) => opaque(0, kind.as_bytes()),
            GeneralName::X400Address(_) => opaque(3, &[]),
            GeneralName::EDIPartyName(_) => opaque(5, &[]),
            GeneralName::RegisteredID(_) => opaque(8, &[]),
            GeneralName::Invalid(tag, _) => opaque(tag.0, &[]),
        }
    }

    /// Whether this base covers a name; `None` if they cannot be compared.
    fn covers(&self, name: &TypedName<'_>) -> Option<bool> {
        match (self.value.as_ref()?, name.value.as_ref()?) {
            (NameValue::Host(base), NameValue::Host(host)) => {
                has_labels(host.strip_prefix("*.").unwrap_or(host)).then(|| is_in_domain(host, base))
            }
            (NameValue::Mailbox(base), NameValue::Mailbox(address)) => {
                let (user, host) = address.rsplit_once('@')?;
                let (own_user, own_host) = base.rsplit_once('@').unwrap_or(("", base));
                Some(is_at_host(host, own_host)? && (own_user.is_empty() || own_user == user))
            }
            (NameValue::Uri(base), NameValue::Uri(uri)) => {
                let authority = uri.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
                let (host, port) = authority.split_once(':').unwrap_or((authority, ""));
                is_at_host(host, base).filter(|_| port.bytes().all(|byte| byte.is_ascii_digit()))
            }
            (NameValue::Directory(base), NameValue::Directory(name)) => Some(name.is_below(base)),
            (NameValue::Address(range), NameValue::Address(address)) => {
                let (network, mask) = range.split_at(range.len() / 2);
                let mut bytes = address.iter().zip(network).zip(mask);
                let is_inside = bytes.all(|((own, network), mask)| (own ^ network) & mask == 0);
                matches!((range.len(), address.len()), (8 | 32, 4 | 16))
                    .then_some(is_inside && network.len() == address.len())
            }
            _ => None,
        }
    }

    /// Whether `name` has a wildcard that matches the host of this base.
    fn overlaps_wildcard(&self, name: &TypedName<'_>) -> bool {
        let (Some(NameValue::Host(base)), Some(NameValue::Host(host))) = (&self.value, &name.value) else {
            return false;
        };
        host.strip_prefix("*.").zip(base.split_once('.')).is_some_and(|(own, (_, rest))| own.eq_ignore_ascii_case(rest))
    }
}

impl<'a> From<NameValue<'a>> for TypedName<'a> {
    fn from(value: NameValue<'a>) -> Self {
        let tag = match value {
            NameValue::Mailbox(_) => 1,
            NameValue::Host(_) => 2,
            NameValue::Directory(_) => 4,
            NameValue::Uri(_) => 6,
            NameValue::Address(_) => 7,
        };
        Self { kind: (tag, Vec::new()), value: Some(value) }
    }
}

fn has_labels(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    host.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}

/// Whether a text has the form of a host name with several labels.
fn is_host_name(text: &str) -> bool {
    text.contains('.') && has_labels(text) && !text.split('.').any(|it| it.starts_with('-') || it.ends_with('-'))
}

/// Whether `host` is `domain` or lies below it. A domain that begins with a dot covers only the hosts below it.
fn is_in_domain(host: &str, domain: &str) -> bool {
    let Some(start) = host.len().checked_sub(domain.len()) else { return false };
    let (rest, end) = host.as_bytes().split_at(start);
    let is_boundary = rest.is_empty() || rest.ends_with(b".") || domain.is_empty() || domain.starts_with('.');
    is_boundary && end.eq_ignore_ascii_case(domain.as_bytes())
}

/// Whether `host` matches `base`: `a.test` matches only itself, and `.a.test` its subdomains. `None` if `host` is no
/// host name.
fn is_at_host(host: &str, base: &str) -> Option<bool> {
    has_labels(host)
        .then(|| if base.starts_with('.') { is_in_domain(host, base) } else { host.eq_ignore_ascii_case(base) })
}
