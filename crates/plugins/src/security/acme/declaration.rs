//! The config of `acme`.

use serde_json::Value;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{
    Check, DescribedCheck, DocumentRule, Field, FieldMatch, FieldType, Literal, RecordSchema, Shorthand,
};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_plugin_kit::fields::redis;
use tidegate_plugin_kit::fields::{flag, host, port};

pub(super) static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "acme",
    priority: 1705,
    config: RecordSchema::of(&[
        Field::string("account_email")
            .required()
            .checks(&[Check::Described(&DescribedCheck {
                members: &[("match", Literal::Str("%w*%p*@+%w*%.?%w*"))],
                check: |email| {
                    let email = email.as_str().unwrap_or_default();
                    if email.contains('@') { Ok(()) } else { Err(format!("invalid value: {email}")) }
                },
            })])
            .referenceable()
            .encrypted(),
        Field::record("account_key", &ACCOUNT_KEY),
        Field::string("api_uri")
            .default(Literal::Str("https://acme-v02.api.letsencrypt.org/directory"))
            .checks(&[Check::Format(&format::URL)]),
        flag("tos_accepted", false),
        Field::string("eab_kid").referenceable().encrypted(),
        Field::string("eab_hmac_key").referenceable().encrypted(),
        Field::string("cert_type").default(Literal::Str("rsa")).checks(&[Check::OneOf(&["rsa", "ecc"])]),
        Field::number("rsa_key_size").default(Literal::Int(4096)).checks(&[Check::OneOfInt(&[2048, 3072, 4096])]),
        Field::number("renew_threshold_days").default(Literal::Int(14)),
        Field::array("domains", &DOMAIN),
        flag("allow_any_domain", false),
        Field::number("fail_backoff_minutes").default(Literal::Int(5)),
        Field::string("storage")
            .default(Literal::Str("shm"))
            .checks(&[Check::OneOf(&["kong", "shm", "redis", "consul", "vault"])]),
        Field::record("storage_config", &STORAGE_CONFIG).required(),
        Field::string("preferred_chain"),
        flag("enable_ipv4_common_name", true),
        Field::string("profile").tidegate_only(),
    ]),
    rules: &[
        DocumentRule::Conditional {
            if_field: "config.api_uri",
            matches: FieldMatch::Is(Check::OneOf(&[
                "https://acme-v02.api.letsencrypt.org",
                "https://acme-staging-v02.api.letsencrypt.org",
            ])),
            then_field: "config.tos_accepted",
            then: FieldMatch::Bool(true),
            message: Some("terms of service must be accepted, see https://letsencrypt.org/repository/"),
        },
        DocumentRule::when(
            "config.storage",
            FieldMatch::Eq("redis"),
            "config.storage_config.redis.host",
            FieldMatch::Required,
        ),
        DocumentRule::when(
            "config.storage",
            FieldMatch::Eq("redis"),
            "config.storage_config.redis.port",
            FieldMatch::Required,
        ),
    ],
    scopes: PluginDeclaration::GLOBAL_ONLY,
    notices: &[
        ConfigNotice { field: "storage", when: FieldMatch::Eq("redis"), text: OWN_STORAGE },
        ConfigNotice { field: "storage", when: FieldMatch::Eq("consul"), text: OWN_STORAGE },
        ConfigNotice { field: "storage", when: FieldMatch::Eq("vault"), text: OWN_STORAGE },
        ConfigNotice {
            field: "account_key",
            when: FieldMatch::Required,
            text: "account_key of acme has no effect: the cluster creates an account with a key of its own",
        },
        ConfigNotice {
            field: "preferred_chain",
            when: FieldMatch::Required,
            text: "preferred_chain of acme has no effect: certificates have the default chain of the authority",
        },
    ],
    ..PluginDeclaration::EMPTY
};

const OWN_STORAGE: &str = "storage of acme has no effect: the cluster keeps accounts and certificates in its own store";

/// Declares `$old` as the deprecated name of the member `$first`, or `$first.$next`, of `storage_config.redis`.
macro_rules! alias {
    ($old:literal, $kind:expr, $first:literal $(, $next:literal)?) => {
        Shorthand::alias(
            $old,
            $kind,
            &[$first $(, $next)?],
            concat!(
                "acme: config.storage_config.redis.", $old,
                " is deprecated, please use config.storage_config.redis.", $first $(, ".", $next)?, " instead"
            ),
        )
    };
}

static STORAGE_CONFIG: RecordSchema = RecordSchema::of(&[
    Field::record("shm", &SHM).required(),
    Field::record("kong", &RecordSchema::EMPTY).required(),
    Field::record("redis", &REDIS).required(),
    Field::record("consul", &CONSUL).required(),
    Field::record("vault", &VAULT).required(),
]);

static VAULT: RecordSchema = RecordSchema::of(&[
    flag("https", false),
    host("host"),
    port("port"),
    Field::string("kv_path"),
    Field::number("timeout"),
    Field::string("token").referenceable(),
    flag("tls_verify", true),
    Field::string("tls_server_name"),
    Field::string("auth_method").default(Literal::Str("token")).checks(&[Check::OneOf(&["token", "kubernetes"])]),
    Field::string("auth_path"),
    Field::string("auth_role"),
    Field::string("jwt_path"),
]);

static CONSUL: RecordSchema = RecordSchema::of(&[
    flag("https", false),
    host("host"),
    port("port"),
    Field::string("kv_path"),
    Field::number("timeout"),
    Field::string("token").referenceable(),
]);

static REDIS: RecordSchema = RecordSchema {
    fields: &redis::fields_with(Field::record("extra_options", &EXTRA_OPTIONS).required()),
    shorthands: &[
        alias!("auth", FieldType::String, "password").checks(&[Check::LenMin(0)]),
        alias!("ssl_server_name", FieldType::String, "server_name"),
        alias!("namespace", FieldType::String, "extra_options", "namespace").checks(&[Check::LenMin(0)]),
        alias!("scan_count", FieldType::Integer, "extra_options", "scan_count"),
    ],
    ..RecordSchema::EMPTY
};

/// An element of `domains`: a domain name. Its first or last label may be the wildcard `*`.
static DOMAIN: Field = Field::string("").checks(&[Check::Described(&DescribedCheck {
    members: &[
        (
            "match_all",
            Literal::Records(&[&[
                ("err", Literal::Str("invalid wildcard: must have at most one wildcard")),
                ("pattern", Literal::Str("^[^*]*%*?[^*]*$")),
            ]]),
        ),
        (
            "match_any",
            Literal::Record(&[
                ("patterns", Literal::Strs(&["^%*%.", "%.%*$", "^[^*]*$"])),
                ("err", Literal::Str("invalid wildcard: must be placed at leftmost or rightmost label")),
            ]),
        ),
    ],
    check: |domain| (format::ROUTE_HOST.check)(domain.as_str().unwrap_or_default()),
})]);

/// Rejects a namespace that begins like the plugin's own Redis keys.
fn check_namespace(namespace: &Value) -> Result<(), String> {
    let reserved = ["kong_acme:renew_config:", "kong_acme:renew_last_run", "kong_acme:cert_key:"];
    let prefix = reserved.into_iter().find(|prefix| namespace.as_str().is_some_and(|text| text.starts_with(prefix)));
    prefix.map_or(Ok(()), |prefix| Err(format!("namespace can't be prefixed with reserved word: {prefix}")))
}

static EXTRA_OPTIONS: RecordSchema = RecordSchema::of(&[
    Field::string("namespace")
        .required()
        .default(Literal::Str(""))
        .checks(&[Check::LenMin(0), Check::Custom(check_namespace)]),
    Field::number("scan_count").default(Literal::Int(10)),
]);

/// Kong requires that nginx has a shared memory zone with this name. Tidegate has no such zones and accepts every name.
static SHM: RecordSchema = RecordSchema::of(&[Field::string("shm_name").default(Literal::Str("kong"))]);

static ACCOUNT_KEY: RecordSchema = RecordSchema::of(&[Field::string("key_id").required(), Field::string("key_set")]);
