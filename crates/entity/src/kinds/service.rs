//! The kind `services`: the upstream applications that requests are forwarded to.
//!
//! The shorthand `url` is split in the same way as Kong's URL library does it.
//!
//! No URL crate is used, because those reject or rewrite URLs that Kong accepts unchanged.

use serde_json::Value;

use crate::declare::fields::{CREATED_AT, ID, NAME, PROTOCOLS, TAGS, UPDATED_AT, timeout};
use crate::declare::format;
use crate::declare::{
    Check, Declaration, DocumentRule, Field, FieldMatch, FieldType, Literal, OnDelete, OnKeyConflict, RecordSchema,
    Replacement, Shorthand,
};
use crate::doc::{Doc, Reference};
use crate::kinds::{service_tags, setting_tags, streams};
use crate::syntax::url::UrlParts;

pub static DECLARATION: Declaration = Declaration {
    name: "services",
    path: Some("services"),
    nested_path: "services",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        NAME,
        Field::integer("retries").default(Literal::Int(5)).checks(&[Check::Between(0, 32767)]),
        Field::string("protocol").required().default(Literal::Str("http")).checks(&[Check::OneOf(PROTOCOLS)]),
        Field::string("host").required().checks(&[Check::Format(&format::HOST)]),
        Field::integer("port").required().default(Literal::Int(80)).checks(&[Check::Between(0, 65535)]),
        Field::string("path").checks(&[Check::Format(&format::PATH)]),
        timeout("connect_timeout"),
        timeout("write_timeout"),
        timeout("read_timeout"),
        TAGS,
        Field::foreign("client_certificate", "certificates", OnDelete::Restrict),
        Field::boolean("tls_verify"),
        Field::integer("tls_verify_depth").checks(&[Check::Between(0, 64)]),
        // As in Kong, nothing checks whether these certificates exist.
        Field::array("ca_certificates", &CA_CERTIFICATE),
        Field::boolean("enabled").required().default(Literal::Bool(true)),
        // A field of Kong 3.11: names that the upstream's certificate may have besides `host`.
        Field::record("tls_sans", &TLS_SANS).tidegate_only(),
    ],
    shorthands: &[Shorthand {
        name: "url",
        field_type: FieldType::String,
        replacement: Replacement::Expand(split_url),
    }],
    rules: &[
        DocumentRule::when(
            "protocol",
            FieldMatch::Is(Check::OneOf(&["tcp", "tls", "udp", "grpc", "grpcs"])),
            "path",
            FieldMatch::Null,
        ),
        only_with_tls("client_certificate"),
        only_with_tls("tls_verify"),
        only_with_tls("tls_verify_depth"),
        only_with_tls("ca_certificates"),
    ],
    on_key_conflict: OnKeyConflict::ClearKey,
    notices: Some(notices),
    tag_warnings: Some(|doc| setting_tags::misspelt(doc, "services")),
    ..Declaration::EMPTY
};

static TLS_SANS: RecordSchema =
    RecordSchema::of(&[Field::array("dnsnames", &Field::string("")), Field::array("uris", &Field::string(""))]);

static CA_CERTIFICATE: Field = Field::string("").checks(&[Check::Uuid]);

/// Returns the rule that `field` must be null unless the protocol is `https` or `tls`.
const fn only_with_tls(field: &'static str) -> DocumentRule {
    DocumentRule::when("protocol", FieldMatch::Is(Check::NotOneOf(&["https", "tls"])), field, FieldMatch::Null)
}

fn notices(service: &Doc) -> Vec<&'static str> {
    service_tags::warnings(service).chain(streams::service_notice(service)).collect()
}

/// Replaces `url` by `protocol`, `host`, `port` and `path`.
///
/// As in Kong, all four fields are written: a part that the URL lacks becomes null or the default. A text without any
/// delimiter becomes the path, which validation then rejects.
fn split_url(url: &Value, service: &mut Doc) {
    let url = UrlParts::split(url.as_str().unwrap_or_default());
    let by_port = if url.port == Some(443) { "https" } else { "http" };
    let protocol = url.scheme.unwrap_or(by_port);
    let port = url.port.unwrap_or(if protocol == "https" { 443 } else { 80 });
    service.insert("protocol".to_owned(), protocol.into());
    service.insert("host".to_owned(), url.host.into());
    service.insert("port".to_owned(), port.into());
    service.insert("path".to_owned(), url.path.into());
}

/// The fields of a service that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Service {
    pub id: uuid::Uuid,
    pub name: Option<String>,
    pub protocol: String,
    pub host: String,
    pub port: u16,
    pub path: Option<String>,
    pub retries: Option<u32>,
    pub connect_timeout: Option<u64>,
    pub write_timeout: Option<u64>,
    pub read_timeout: Option<u64>,
    pub tls_verify: Option<bool>,
    pub tls_verify_depth: Option<u32>,
    pub client_certificate: Option<Reference>,
    pub ca_certificates: Option<Vec<uuid::Uuid>>,
    pub tls_sans: Option<TlsSans>,
    pub enabled: bool,
}

/// Names that the upstream's TLS certificate may have in place of the service's `host`.
#[derive(Clone, Debug, Default, serde::Deserialize)]
pub struct TlsSans {
    pub dnsnames: Option<Vec<String>>,
    pub uris: Option<Vec<String>>,
}

impl TlsSans {
    pub fn is_empty(&self) -> bool {
        self.dnsnames.iter().chain(&self.uris).all(Vec::is_empty)
    }
}
