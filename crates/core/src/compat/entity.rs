//! The released names of the module that is now the crate `tidegate-entity`. This list is closed.

pub use tidegate_entity::{Change, Doc, Entity, Kind, Reference, StampedChange};

pub mod catalog {
    pub use tidegate_entity::catalog::{Catalog, CatalogPage, ListFilter, TagFilter, references, unique_keys};

    pub mod conflicts {
        pub use tidegate_entity::catalog::conflicts::{DanglingReference, EntitiesInForce, KeyConflict};
    }
    pub mod draft {
        pub use tidegate_entity::catalog::draft::{Draft, EntityEdit};
    }
    pub mod journal {
        pub use tidegate_entity::catalog::journal::JournalPosition;
    }
    pub mod lookup {
        pub use tidegate_entity::catalog::lookup::Lookup;
    }
}
pub mod declarative {
    pub use tidegate_entity::declarative::{
        ConfigErrors, JsonProblem, LoadedConfig, Outline, check, export, load, parse,
    };

    pub mod kong_import {
        pub use tidegate_entity::declarative::kong_import::{KongImport, RefusedRow, SkippedRows};
    }
}
pub mod declare {
    pub use tidegate_entity::declare::{
        Auto, Check, ChildList, CrossEntityCheck, Declaration, DeletionCheck, DescribedCheck, DocumentRule,
        EntityLookup, Field, FieldDeprecation, FieldMatch, FieldType, ForbiddenValue, HashSecrets, KindEndpoint,
        LinkedList, Literal, Nesting, OnDelete, OnKeyConflict, Override, PluginFields, ProposedWrite, RecordSchema,
        Replacement, Rewrite, Shorthand, StringFormat, Variant, Variants, Violation,
    };

    pub mod check {
        pub use tidegate_entity::declare::check::{REQUIRED, UNKNOWN, all, integer, is_nonempty, matches, one, uuid};
    }
    pub mod fields {
        pub use tidegate_entity::declare::fields::{
            CREATED_AT, ID, NAME, PROTOCOL, PROTOCOLS, TAGS, UPDATED_AT, timeout,
        };
    }
    pub mod format {
        pub use tidegate_entity::declare::format::{
            COOKIE_NAME, HEADER_NAME, HOST, HOST_WITH_OPTIONAL_PORT, HTTP_METHOD, IP_OR_CIDR, PATH, ROUTE_HEADER_NAME,
            ROUTE_HOST, ROUTER_PATH, SNI, TAG, UPSTREAM_NAME, URL, UTF8_NAME, WILDCARD_HOST,
        };
    }
    pub mod inert {
        pub use tidegate_entity::declare::inert::{InertFields, InertValues, is_blank};
    }
    pub mod rules {
        pub use tidegate_entity::declare::rules::{is_vault_reference, run, value_at};
    }
    pub mod violations {
        pub use tidegate_entity::declare::violations::{Violation, Violations};
    }
}
pub mod descriptions {
    pub use tidegate_entity::descriptions::{Descriptions, nested_fields, of_kind};
}
pub mod doc {
    pub use tidegate_entity::doc::{Doc, Reference};
}
pub mod history {
    pub use tidegate_entity::history::{of_replacement, placed, record, record_as, record_import};

    pub mod format {
        pub use tidegate_entity::history::format::{HistoryAuthor, HistoryEntry, StoredHistory};
    }
    pub mod going_back {
        pub use tidegate_entity::history::going_back::terms::{HistoryRefusal, HistoryTarget, NamedChange};
        pub use tidegate_entity::history::going_back::{GoingBack, LeftOutReason, WentBack};
    }
    pub mod lines {
        pub use tidegate_entity::history::lines::{ChangeLine, ChangeNames, of_edits};
    }
    pub mod retention {
        pub use tidegate_entity::history::retention::{HistoryLimits, size, trim};
    }
}
pub mod kind {
    pub use tidegate_entity::kind::Kind;

    pub mod plugin_declaration {
        pub use tidegate_entity::kind::plugin_declaration::{
            ConfigNotice, ConfigReview, EntityReview, PluginDeclaration, Plugins, SchemaProgram, UnsupportedPlugins,
        };
    }
    pub mod unknown_kind {}
}
pub mod kinds {
    pub mod acme_storage {
        pub use tidegate_entity::kinds::acme_storage::DECLARATION;
    }
    pub mod automatic_weights {
        pub use tidegate_entity::kinds::automatic_weights::{AutomaticWeights, DECLARATION, ENTITY_ID};
    }
    pub mod billing_tags {
        pub use tidegate_entity::kinds::billing_tags::{COST_MAX, parse_cost};
    }
    pub mod ca_certificate {
        pub use tidegate_entity::kinds::ca_certificate::{CaCertificate, DECLARATION};
    }
    pub mod cache_purge {
        pub use tidegate_entity::kinds::cache_purge::{DECLARATION, TTL_S};
    }
    pub mod certificate {
        pub use tidegate_entity::kinds::certificate::{CertificatePairs, DECLARATION};
    }
    pub mod consumer {
        pub use tidegate_entity::kinds::consumer::{Consumer, DECLARATION};
    }
    pub mod consumer_group {
        pub use tidegate_entity::kinds::consumer_group::{ConsumerGroup, DECLARATION};
    }
    pub mod consumer_group_consumer {
        pub use tidegate_entity::kinds::consumer_group_consumer::{DECLARATION, GroupMembership};
    }
    pub mod credentials {
        pub mod acl {
            pub use tidegate_entity::kinds::credentials::acl::{AclMembership, DECLARATION};
        }
        pub mod admin_token {
            pub use tidegate_entity::kinds::credentials::admin_token::{DECLARATION, ROLES};
        }
        pub mod basicauth_credential {
            pub use tidegate_entity::kinds::credentials::basicauth_credential::{
                BasicauthCredential, DECLARATION, password_digest, password_hash,
            };
        }
        pub mod hmacauth_credential {
            pub use tidegate_entity::kinds::credentials::hmacauth_credential::{DECLARATION, HmacauthCredential};
        }
        pub mod jwt_secret {
            pub use tidegate_entity::kinds::credentials::jwt_secret::{DECLARATION, JwtSecret, public_key};
        }
        pub mod keyauth_credential {
            pub use tidegate_entity::kinds::credentials::keyauth_credential::{
                DECLARATION, HASH_KEY, KeyauthCredential, LAST_USED_AT, is_hashed, key_of,
            };
        }
        pub mod mtls_auth_credential {
            pub use tidegate_entity::kinds::credentials::mtls_auth_credential::{DECLARATION, MtlsAuthCredential};
        }
        pub mod oauth2_authorization_code {
            pub use tidegate_entity::kinds::credentials::oauth2_authorization_code::{
                DECLARATION, Oauth2AuthorizationCode,
            };
        }
        pub mod oauth2_credential {
            pub use tidegate_entity::kinds::credentials::oauth2_credential::{
                ClientType, DECLARATION, Oauth2Credential, verify_secret,
            };
        }
        pub mod oauth2_token {
            pub use tidegate_entity::kinds::credentials::oauth2_token::{DECLARATION, Oauth2Token};
        }
        pub mod session {
            pub use tidegate_entity::kinds::credentials::session::{DECLARATION, StoredSession};
        }
    }
    pub mod filter_chain {
        pub use tidegate_entity::kinds::filter_chain::DECLARATION;
    }
    pub mod key {
        pub use tidegate_entity::kinds::key::DECLARATION;
    }
    pub mod key_set {
        pub use tidegate_entity::kinds::key_set::DECLARATION;
    }
    pub mod plugin {
        pub use tidegate_entity::kinds::plugin::{DECLARATION, PluginInstance, is_for_streams_only};
    }
    pub mod route {
        pub use tidegate_entity::kinds::route::{DECLARATION, Route, RouteAddress, SNIS_NEED_TLS, WITH_EXPRESSIONS};
    }
    pub mod service {
        pub use tidegate_entity::kinds::service::{DECLARATION, Service, TlsSans};
    }
    pub mod service_tags {
        pub use tidegate_entity::kinds::service_tags::{KeepaliveTags, RegionTags, selects_http2};
    }
    pub mod sni {
        pub use tidegate_entity::kinds::sni::{DECLARATION, Sni};
    }
    pub mod streams {
        pub use tidegate_entity::kinds::streams::{
            ProxyProtocol, STREAM_MARKERS, STREAM_PROTOCOLS, has_stream_protocol, runs_for_streams,
        };
    }
    pub mod strict_weights {
        pub use tidegate_entity::kinds::strict_weights::{DECLARATION, NODES_MAX, StrictWeights};
    }
    pub mod target {
        pub use tidegate_entity::kinds::target::{DECLARATION, Target, normalised};
    }
    pub mod upstream {
        pub use tidegate_entity::kinds::upstream::{
            ActiveChecks, DECLARATION, HealthChecks, HealthyRule, PassiveChecks, UnhealthyRule, Upstream,
            tcp_checks_notice,
        };
    }
    pub mod upstream_tags {
        pub use tidegate_entity::kinds::upstream_tags::{LocalityTag, UpstreamTags};
    }
    pub mod vault {
        pub use tidegate_entity::kinds::vault::{DECLARATION, ENVIRONMENT, VAULTS, Vault, VaultConfig};
    }
}
pub mod rollout {
    pub use tidegate_entity::rollout::{OPEN_MAX, StoredRollout, abort_concerned, trim};

    pub mod changes {
        pub use tidegate_entity::rollout::changes::{CHANGES_MAX, apply, count, digest, edits, label, states, store};
    }
    pub mod concerned {
        pub use tidegate_entity::rollout::concerned::routes;
    }
}
pub mod schema {
    pub use tidegate_entity::schema::{of_config, of_kind, of_plugin, of_required_record};
}
pub mod secrets {
    pub use tidegate_entity::secrets::Secrets;
}
pub mod stored {
    pub use tidegate_entity::stored::{Change, Entity, StampedChange};

    pub mod batch {
        pub use tidegate_entity::stored::batch::EntityBatch;
    }
    pub mod checked {
        pub use tidegate_entity::stored::checked::{Checked, expired};
    }
}
pub mod syntax {
    pub mod bounded_regex {
        pub use tidegate_entity::syntax::bounded_regex::{BoundedRegex, SearchBudget};

        pub mod pcre {
            pub use tidegate_entity::syntax::bounded_regex::pcre::{
                PatternError, PcrePattern, classify, is_linear, translate,
            };
        }
    }
    pub mod bounded_tree {
        pub use tidegate_entity::syntax::bounded_tree::{LIST_BYTES_PER_BYTE, TreeReader, repeated_member};
    }
    pub mod excerpt {
        pub use tidegate_entity::syntax::excerpt::{shorten, shorten_tree};
    }
    pub mod fly_names {
        pub use tidegate_entity::syntax::fly_names::{app_of, is_proxied};
    }
    pub mod fly_replay {
        pub use tidegate_entity::syntax::fly_replay::{Replay, json_without_caching};
    }
    pub mod invisible {
        pub use tidegate_entity::syntax::invisible::{name, reveal};
    }
    pub mod key_hash {
        pub use tidegate_entity::syntax::key_hash::{PREFIX, hash, is_stored_form, stored_form};
    }
    pub mod lua_table {
        pub use tidegate_entity::syntax::lua_table::{block, line, sorted};
    }
    pub mod misspelling {
        pub use tidegate_entity::syntax::misspelling::{distance, nearest};
    }
    pub mod path {
        pub use tidegate_entity::syntax::path::{
            decode_unreserved, escape, escape_into, is_rejected, needs_escapes, normalise,
        };
    }
    pub mod path_readings {
        pub use tidegate_entity::syntax::path_readings::{
            decoded_path, other_readings, request_path, without_dot_segment,
        };
    }
    pub mod pem {
        pub use tidegate_entity::syntax::pem::{certificates, private_key};
    }
    pub mod saved_text {
        pub use tidegate_entity::syntax::saved_text::{decode, read};
    }
    pub mod url {
        pub use tidegate_entity::syntax::url::UrlParts;
    }
    pub mod x509 {
        pub use tidegate_entity::syntax::x509::{
            CertificateSummary, PublicKeyValue, certificate, certificate_count, check_certificate, check_private_key,
            hex, private_key, public_key,
        };

        pub mod name {
            pub use tidegate_entity::syntax::x509::name::{ComparableName, attribute_text, attribute_type};
        }
        #[cfg(feature = "testing")]
        pub mod test_keys {
            pub use tidegate_entity::syntax::x509::test_keys::{
                CA_CERTIFICATE, CA_KEY, EC_CERTIFICATE, EC_KEY, ED25519_CERTIFICATE, ED25519_KEY,
                EXPIRED_CA_CERTIFICATE, OLD_CERTIFICATE, OLD_KEY, OLD_KEY_PKCS8, OLD_PUBLIC_KEY,
            };
        }
    }
}
pub mod validate {
    pub use tidegate_entity::validate::{EffectiveSchema, foreign_id, foreign_key, merge_and_check, validate_value};

    pub mod form {
        pub use tidegate_entity::validate::form::{ARGUMENTS_MAX, FormPairs, coerce, coerce_booleans, expand};
    }
    pub mod recheck {
        pub use tidegate_entity::validate::recheck::recheck;
    }
    pub mod rejection {
        pub use tidegate_entity::validate::rejection::Rejection;
    }
    pub mod shorthand {
        pub use tidegate_entity::validate::shorthand::{add_aliases, expand};
    }
}
pub mod write {
    pub use tidegate_entity::write::{
        Intent, input_warnings, link_warning, may_have_warnings, notices, prepare, prepare_standalone, present,
        present_for_export, random_secret, supported, warnings,
    };

    pub mod child_list {
        pub use tidegate_entity::write::child_list::{RequestedChildren, add, check, find_parent, replace, show, take};
    }
    pub mod foreign {
        pub use tidegate_entity::write::foreign::resolve;
    }
    pub mod placeholders {
        pub use tidegate_entity::write::placeholders::is_placeholder;
    }
}
