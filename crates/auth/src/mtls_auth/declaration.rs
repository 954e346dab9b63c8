//! The config of `mtls-auth`.

use serde::Deserialize;
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_plugin_kit::fields::{TEXT, flag, host, port};
use uuid::Uuid;

pub(super) static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "mtls-auth",
    priority: 1600,
    config: RecordSchema::of(&[
        Field::string("anonymous"),
        Field::array("consumer_by", &CONSUMER_FIELD).default(Literal::Strs(&["username", "custom_id"])),
        Field::array("ca_certificates", &ID).required().checks(&[Check::LenMin(1)]),
        Field::number("cache_ttl").required().default(Literal::Int(60)),
        flag("skip_consumer_lookup", false).required(),
        flag("allow_partial_chain", false).required(),
        Field::string("authenticated_group_by").default(Literal::Str("CN")).checks(&[Check::OneOf(&["CN", "DN"])]),
        Field::string("revocation_check_mode").default(Literal::Str("IGNORE_CA_ERROR")).checks(&[Check::OneOf(&[
            "SKIP",
            "IGNORE_CA_ERROR",
            "STRICT",
        ])]),
        Field::number("http_timeout").default(Literal::Int(TIMEOUT_MS)),
        Field::number("cert_cache_ttl").default(Literal::Int(LIST_TTL_MS)),
        flag("send_ca_dn", false),
        Field::string("default_consumer"),
        host("http_proxy_host"),
        port("http_proxy_port"),
        host("https_proxy_host"),
        port("https_proxy_port"),
        flag("ssl_verify", true),
        Field::array("san_dirname_matcher", &TEXT).default(Literal::Strs(&[])),
    ]),
    rules: &[
        DocumentRule::MutuallyRequired(&["config.http_proxy_host", "config.http_proxy_port"]),
        DocumentRule::MutuallyRequired(&["config.https_proxy_host", "config.https_proxy_port"]),
    ],
    scopes: PluginDeclaration::NO_CONSUMER,
    notices: &[
        ConfigNotice {
            field: "revocation_check_mode",
            when: FieldMatch::Eq("IGNORE_CA_ERROR"),
            text: "mtls-auth checks revocation by CRL only, not by OCSP: a revoked certificate passes unless it names \
                   a CRL that can be downloaded; set revocation_check_mode to STRICT to refuse it, or to SKIP",
        },
        ConfigNotice {
            field: "revocation_check_mode",
            when: FieldMatch::Eq("STRICT"),
            text: "mtls-auth checks revocation by CRL only, not by OCSP: with STRICT, a certificate is refused unless \
                   it names a CRL that can be downloaded",
        },
    ],
    ..PluginDeclaration::EMPTY
};

static CONSUMER_FIELD: Field = Field::string("").checks(&[Check::OneOf(&["username", "custom_id"])]);
static ID: Field = Field::string("").checks(&[Check::Uuid]);

/// Defaults of `http_timeout` and `cert_cache_ttl`.
pub(super) const TIMEOUT_MS: i64 = 30_000;
pub(super) const LIST_TTL_MS: i64 = 60_000;

/// A field that is not required can be null.
#[derive(Deserialize)]
pub(super) struct MtlsConfig {
    pub anonymous: Option<Box<str>>,
    pub consumer_by: Option<Vec<ConsumerField>>,
    pub ca_certificates: Vec<Uuid>,
    pub skip_consumer_lookup: bool,
    pub allow_partial_chain: bool,
    pub authenticated_group_by: Option<GroupSource>,
    pub revocation_check_mode: Option<RevocationMode>,
    pub http_timeout: Option<f64>,
    pub cert_cache_ttl: Option<f64>,
    pub send_ca_dn: Option<bool>,
    pub default_consumer: Option<Box<str>>,
    pub http_proxy_host: Option<String>,
    pub http_proxy_port: Option<u16>,
    pub https_proxy_host: Option<String>,
    pub https_proxy_port: Option<u16>,
    pub ssl_verify: Option<bool>,
    pub san_dirname_matcher: Option<Vec<String>>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ConsumerField {
    Username,
    CustomId,
}

/// The part of the subject that is the group for `acl`.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum GroupSource {
    Cn,
    Dn,
}

#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum RevocationMode {
    Skip,
    /// A certificate whose status is unknown passes.
    #[default]
    IgnoreCaError,
    Strict,
}
