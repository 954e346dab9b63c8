//! The fields of X.509 certificates, and their verification.

use mlua::{BString, IntoLua, Lua, Value};
use tidegate_base::clock;
use tidegate_core::listen::chain::fault::ChainFault;
use tidegate_core::listen::chain::path::ChainRules;
use tidegate_entity::syntax::pem;
use tidegate_entity::syntax::x509::name::{attribute_text, attribute_type};
use webpki::ALL_VERIFICATION_ALGS;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Name};

/// A certificate, which becomes a table of its fields in Lua.
pub(super) struct LuaCertificate(Vec<u8>);

/// Returns the certificates of a PEM text.
pub(super) fn read(text: BString) -> Result<Vec<LuaCertificate>, String> {
    let checked = |der: &[u8]| match X509Certificate::from_der(der) {
        Ok(_) => Ok(LuaCertificate(der.to_vec())),
        Err(error) => Err(format!("invalid certificate: {error}")),
    };
    pem::certificates(&text)?.iter().map(|der| checked(der)).collect()
}

/// Checks that a valid path leads from a certificate to one of those in a PEM text, for any purpose.
pub(super) fn verify((der, trusted): (BString, BString)) -> Result<bool, String> {
    let trusted = pem::certificates(&trusted)?;
    let rules = ChainRules::new(None, ALL_VERIFICATION_ALGS, clock::unix_s());
    rules.path(&der, &[], &Vec::from_iter(&trusted)).map_err(|fault| match fault {
        ChainFault::UnknownIssuer => "unable to get local issuer certificate",
        ChainFault::Expired | ChainFault::NotValidYet => "certificate has expired or is not yet valid",
        _ => fault.message(),
    })?;
    Ok(true)
}

impl IntoLua for LuaCertificate {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        let (_, certificate) = X509Certificate::from_der(&self.0).map_err(mlua::Error::runtime)?;
        let fields = lua.create_table()?;
        let byte_fields: [(&str, &[u8]); 5] = [
            ("der", &self.0),
            ("serial", certificate.raw_serial()),
            ("public_key", certificate.public_key().raw),
            ("signed_part", certificate.tbs_certificate.as_ref()),
            ("signature", &certificate.signature_value.data),
        ];
        for (name, bytes) in byte_fields {
            fields.set(name, lua.create_string(bytes)?)?;
        }
        fields.set("signature_name", oid2sn(&certificate.signature_algorithm.algorithm, oid_registry()).ok())?;
        fields.set("version", certificate.version().0.saturating_add(1))?;
        fields.set("not_before", certificate.validity().not_before.timestamp())?;
        fields.set("not_after", certificate.validity().not_after.timestamp())?;
        fields.set("is_ca", certificate.is_ca())?;
        fields.set("subject", attributes(certificate.subject()))?;
        fields.set("issuer", attributes(certificate.issuer()))?;
        fields.set("alt_names", alternative_names(&certificate))?;
        Ok(Value::Table(fields))
    }
}

/// Returns the type and the value of each attribute of a name, such as `CN` and `example.com`.
fn attributes(name: &X509Name<'_>) -> Vec<[String; 2]> {
    let pairs = name.iter_attributes().map(|attribute| {
        let kind = attribute_type(attribute).map_or_else(|| attribute.attr_type().to_id_string(), str::to_owned);
        [kind, attribute_text(attribute).unwrap_or_else(|| String::from_utf8_lossy(attribute.as_slice())).into_owned()]
    });
    pairs.collect()
}

/// Returns the type and the value of each alternative name of the subject.
fn alternative_names(certificate: &X509Certificate<'_>) -> Option<Vec<[String; 2]>> {
    let names = &certificate.subject_alternative_name().ok()??.value.general_names;
    let pair = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(["DNS".to_owned(), (*name).to_owned()]),
        GeneralName::RFC822Name(name) => Some(["email".to_owned(), (*name).to_owned()]),
        GeneralName::URI(name) => Some(["URI".to_owned(), (*name).to_owned()]),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(std::net::IpAddr::from);
            let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(std::net::IpAddr::from)).ok()?;
            Some(["IP".to_owned(), address.to_string()])
        }
        _ => None,
    };
    Some(names.iter().filter_map(pair).collect())
}
