//! The declaration of `openid-connect`: the schema of Kong Enterprise 3.15, with the old names of 3.9.

pub(crate) mod fields;
mod records;
pub(crate) mod unsupported;

use tidegate_entity::declare::{DocumentRule, FieldMatch, RecordSchema};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};

pub(crate) static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "openid-connect",
    priority: 1050,
    config: RecordSchema { shorthands: records::OLD_NAMES, ..RecordSchema::of(fields::FIELDS) },
    rules: &[DocumentRule::Custom { name: "", fields: &[], check: unsupported::violations }],
    scopes: PluginDeclaration::NO_CONSUMER,
    notices: &[
        ConfigNotice {
            field: "verify_signature",
            when: FieldMatch::Bool(false),
            text: "verify_signature is false, so anybody can write a token that passes",
        },
        ConfigNotice {
            field: "verify_claims",
            when: FieldMatch::Bool(false),
            text: "verify_claims is false, so tokens without an expiry pass, and without issuers_allowed those of any issuer",
        },
        ConfigNotice {
            field: "ssl_verify",
            when: FieldMatch::Bool(false),
            text: "ssl_verify is false, so whoever intercepts the calls to the provider can supply its keys",
        },
        ConfigNotice {
            field: "cluster_cache_strategy",
            when: FieldMatch::Eq("redis"),
            text: "cluster_cache_strategy has no effect: each node caches the answers of the provider by itself",
        },
    ],
    ..PluginDeclaration::EMPTY
};
