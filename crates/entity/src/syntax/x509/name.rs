//! The distinguished names of certificates: their texts as OpenSSL prints them, and the form in which they are compared.

use std::borrow::Cow;
use std::fmt::Write;

use tidegate_base::hex::hex;
use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

/// OpenSSL's short names of attribute types: an arc, and the last number and the name of each type below it.
const TYPES: [(&str, &str); 7] = [
    (
        "2.5.4",
        "3=CN 4=SN 5=serialNumber 6=C 7=L 8=ST 9=street 10=O 11=OU 12=title 13=description 14=searchGuide \
         15=businessCategory 16=postalAddress 17=postalCode 18=postOfficeBox 19=physicalDeliveryOfficeName \
         20=telephoneNumber 21=telexNumber 22=teletexTerminalIdentifier 23=facsimileTelephoneNumber 24=x121Address \
         25=internationaliSDNNumber 26=registeredAddress 27=destinationIndicator 28=preferredDeliveryMethod \
         29=presentationAddress 30=supportedApplicationContext 31=member 32=owner 33=roleOccupant 34=seeAlso \
         35=userPassword 36=userCertificate 37=cACertificate 38=authorityRevocationList 39=certificateRevocationList \
         40=crossCertificatePair 41=name 42=GN 43=initials 44=generationQualifier 45=x500UniqueIdentifier \
         46=dnQualifier 47=enhancedSearchGuide 48=protocolInformation 49=distinguishedName 50=uniqueMember \
         51=houseIdentifier 52=supportedAlgorithms 53=deltaRevocationList 54=dmdName 65=pseudonym 72=role \
         97=organizationIdentifier 98=c3 99=n3 100=dnsName",
    ),
    (
        "0.9.2342.19200300.100.1",
        "1=UID 2=textEncodedORAddress 3=mail 4=info 5=favouriteDrink 6=roomNumber 7=photo 8=userClass 9=host \
         10=manager 11=documentIdentifier 12=documentTitle 13=documentVersion 14=documentAuthor 15=documentLocation \
         20=homeTelephoneNumber 21=secretary 22=otherMailbox 23=lastModifiedTime 24=lastModifiedBy 25=DC 26=aRecord \
         27=pilotAttributeType27 28=mXRecord 29=nSRecord 30=sOARecord 31=cNAMERecord 37=associatedDomain \
         38=associatedName 39=homePostalAddress 40=personalTitle 41=mobileTelephoneNumber 42=pagerTelephoneNumber \
         43=friendlyCountryName 44=uid 45=organizationalStatus 46=janetMailbox 47=mailPreferenceOption \
         48=buildingName 49=dSAQuality 50=singleLevelQuality 51=subtreeMinimumQuality 52=subtreeMaximumQuality \
         53=personalSignature 54=dITRedirect 55=audio 56=documentPublisher",
    ),
    (
        "1.2.840.113549.1.9",
        "1=emailAddress 2=unstructuredName 7=challengePassword 8=unstructuredAddress 20=friendlyName",
    ),
    ("1.3.6.1.4.1.311.60.2.1", "1=jurisdictionL 2=jurisdictionST 3=jurisdictionC"),
    (
        "1.3.6.1.5.5.7.9",
        "1=id-pda-dateOfBirth 2=id-pda-placeOfBirth 3=id-pda-gender 4=id-pda-countryOfCitizenship \
         5=id-pda-countryOfResidence",
    ),
    ("1.2.643.100", "1=OGRN 3=SNILS 5=OGRNIP"),
    ("1.2.643.3.131.1", "1=INN"),
];

/// A name without the differences that do not count: string types, the case of ASCII letters, and repeated spaces.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ComparableName(Vec<Vec<ComparableAttribute>>);

/// The type, and the text or else the encoded value.
type ComparableAttribute = (Vec<u8>, Result<String, Vec<u8>>);

impl ComparableName {
    pub fn of(name: &X509Name<'_>) -> Self {
        let folded = |text: Cow<'_, str>| Vec::from_iter(text.split_ascii_whitespace()).join(" ").to_ascii_lowercase();
        let comparable = |attribute: &AttributeTypeAndValue<'_>| {
            let value = attribute_text(attribute).map(folded).ok_or_else(|| encoded(attribute));
            (attribute.attr_type().as_bytes().to_vec(), value)
        };
        let parts = name.iter().map(|part| {
            let mut attributes: Vec<_> = part.iter().map(comparable).collect();
            attributes.sort_unstable();
            attributes
        });
        Self(parts.collect())
    }

    /// Whether this name is `base` or lies below it.
    pub fn is_below(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

/// Returns the value of an attribute, such as the common name, as text; `None` unless it is a valid ASN.1 string.
pub fn attribute_text<'a>(attribute: &'a AttributeTypeAndValue<'_>) -> Option<Cow<'a, str>> {
    let bytes = attribute.as_slice();
    let text: String = match attribute.attr_value().tag() {
        Tag::Utf8String => return str::from_utf8(bytes).ok().map(Cow::Borrowed),
        Tag::NumericString | Tag::PrintableString | Tag::TeletexString | Tag::Ia5String | Tag::VisibleString => {
            bytes.iter().copied().map(char::from).collect()
        }
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).collect::<Result<_, _>>().ok()?
        }
        Tag::UniversalString => {
            let (units, []) = bytes.as_chunks() else { return None };
            units.iter().map(|unit| char::from_u32(u32::from_be_bytes(*unit))).collect::<Option<_>>()?
        }
        _ => return None,
    };
    Some(text.into())
}

/// Returns the short name of an attribute's type, such as `CN`.
pub fn attribute_type(attribute: &AttributeTypeAndValue<'_>) -> Option<&'static str> {
    let dotted = attribute.attr_type().to_id_string();
    let (arc, number) = dotted.rsplit_once('.')?;
    let (_, names) = TYPES.iter().find(|(known, _)| *known == arc)?;
    names.split(' ').find_map(|entry| entry.strip_prefix(number)?.strip_prefix('='))
}

/// Returns a name as `openssl x509 -nameopt RFC2253` does. Values are escaped, so that none passes for further attributes.
pub fn rfc_2253(name: &X509Name<'_>) -> String {
    let shown = |attribute: &AttributeTypeAndValue<'_>| {
        let text = attribute_type(attribute).and_then(|_| attribute_text(attribute));
        let value = text.map_or_else(|| format!("#{}", hex(&encoded(attribute)).to_uppercase()), |text| escaped(&text));
        format!("{}={value}", type_or_numbers(attribute))
    };
    let joined_backwards = |mut parts: Vec<String>, separator| {
        parts.reverse();
        parts.join(separator)
    };
    joined_backwards(name.iter().map(|part| joined_backwards(part.iter().map(shown).collect(), "+")).collect(), ",")
}

/// Returns a name as `openssl x509 -nameopt compat` does, such as `/O=Example/CN=ann`.
pub fn legacy(name: &X509Name<'_>) -> String {
    let mut text = String::new();
    for (at, attribute) in name.iter().flat_map(|part| part.iter().enumerate()) {
        let _ = write!(text, "{}{}=", if at == 0 { '/' } else { '+' }, type_or_numbers(attribute));
        for byte in attribute.as_slice().iter().copied() {
            let _ = match byte {
                b'/' | b'+' => write!(text, "\\{}", char::from(byte)),
                b' '..=b'~' => text.write_char(byte.into()),
                _ => write!(text, "\\x{byte:02X}"),
            };
        }
    }
    text
}

fn type_or_numbers(attribute: &AttributeTypeAndValue<'_>) -> Cow<'static, str> {
    attribute_type(attribute).map_or_else(|| attribute.attr_type().to_id_string().into(), Cow::Borrowed)
}

fn encoded(attribute: &AttributeTypeAndValue<'_>) -> Vec<u8> {
    attribute.attr_value().to_der_vec().unwrap_or_default()
}

fn escaped(value: &str) -> String {
    let mut text = String::new();
    for (at, byte) in value.bytes().enumerate() {
        let at_the_edge: &[u8] = match at {
            _ if at + 1 == value.len() => b" ",
            0 => b" #",
            _ => b"",
        };
        let _ = match byte {
            _ if b",+\"\\<>;".contains(&byte) || at_the_edge.contains(&byte) => write!(text, "\\{}", char::from(byte)),
            b' '..=b'~' => text.write_char(byte.into()),
            _ => write!(text, "\\{byte:02X}"),
        };
    }
    text
}
