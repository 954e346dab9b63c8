//! The plugin `oas-validation`: checks requests against an OpenAPI document.
//!
//! Departures from Kong: it runs after logins and limits, so that strangers cannot spend its CPU time. It does not
//! validate responses.

use std::borrow::Cow;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde_json::Value;
use tidegate_base::memory::compilation;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::counting::NOTIFY_ONLY;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::flag;

use crate::api::reader::{BasePath, CompiledApi};
use crate::document::servers::checked_base_path;
use crate::plugins::compiled::{CompilePurpose, CompiledCache, TEXT_COPIES};
use crate::plugins::validation::{
    ALL_DETAILS_MAX, DETAILS_MAX, RequestValidation, RuleSource, ValidationPlugin, notify_loophole,
};
use crate::request::rules::CheckOptions;

/// Maximum length in bytes of `api_spec`. Each node stores it, and compiles it in about a second.
const SPEC_BYTES_MAX: usize = 8 << 20;
const DEFAULT_HEADERS: &str = "Host,Content-Type,User-Agent,Accept,Content-Length";

/// The definition of `oas-validation`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `oas-validation`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "openapi swagger specification contract validate schema malformed invalid",
    main_fields: &["api_spec", "include_base_path", "verbose_response", NOTIFY_ONLY],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |_| "requests that fit an OpenAPI document".to_owned(),
        loophole: notify_loophole,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Waiver(NOTIFY_ONLY),
            FieldRule::Check("validate_request_body"),
            FieldRule::Check("validate_request_uri_params"),
            FieldRule::Check("validate_request_query_params"),
            FieldRule::Check("validate_request_header_params"),
            FieldRule::Check("query_parameter_check"),
            FieldRule::Check("header_parameter_check"),
            FieldRule::Harmless(&["verbose_response", "collect_all_errors"]),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "oas-validation",
    priority: 840,
    config: RecordSchema::of(&[
        Field::string("api_spec").required(),
        flag("api_spec_encoded", true),
        flag("include_base_path", false),
        Field::string("custom_base_path").checks(&[Check::Custom(|path| base_path(path).map(drop))]),
        flag("validate_request_body", true),
        flag("validate_request_uri_params", true),
        flag("validate_request_query_params", true),
        flag("validate_request_header_params", true),
        flag("query_parameter_check", false),
        flag("header_parameter_check", false),
        Field::string("allowed_header_parameters").default(Literal::Str(DEFAULT_HEADERS)),
        flag("verbose_response", false),
        flag("collect_all_errors", false),
        flag(NOTIFY_ONLY, false),
        flag("validate_response_body", false).checks(&[Check::Custom(refuse_responses)]),
        flag("notify_only_response_body_validation_failure", false).checks(&[Check::Custom(refuse_responses)]),
    ]),
    rules: &[DocumentRule::Custom { name: "", fields: &["config"], check: document_violations }],
    ..PluginDeclaration::EMPTY
};

static COMPILED: CompiledCache<CompiledApi> = CompiledCache::new();

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = build.config;
    let is_on = |field: &str| config.get(field).is_some_and(|value| value == true);
    // Null is the default, so that it turns no check off.
    let is_off = |field: &str| config.get(field).is_some_and(|value| value == false);
    let allowed = config.get("allowed_header_parameters").and_then(Value::as_str).unwrap_or(DEFAULT_HEADERS);
    let allowed = allowed.split(',').map(|name| name.trim().to_ascii_lowercase());

    let options = CheckOptions {
        checks_body: !is_off("validate_request_body"),
        checks_path: !is_off("validate_request_uri_params"),
        checks_query: !is_off("validate_request_query_params"),
        checks_headers: !is_off("validate_request_header_params"),
        refuses_other_query: is_on("query_parameter_check"),
        other_headers: is_on("header_parameter_check").then(|| allowed.collect()),
        details_max: if is_on("collect_all_errors") { ALL_DETAILS_MAX } else { DETAILS_MAX },
    };
    let source = RuleSource::Document(compile(config, CompilePurpose::Build)?);
    Ok(Box::new(ValidationPlugin(Arc::new(RequestValidation::new(&build, DECLARATION.name, source, options)))))
}

fn compile(config: &Doc, purpose: CompilePurpose) -> Result<Arc<CompiledApi>, String> {
    let field = |name: &str| config.get(name).unwrap_or(&Value::Null);
    let stated = field("api_spec").as_str().unwrap_or_default();
    if stated.len() > SPEC_BYTES_MAX {
        let (size_mib, limit_mib) = (stated.len() as f64 / f64::from(1 << 20), SPEC_BYTES_MAX >> 20);
        let way_out = "write it as JSON without blanks, remove its examples and responses, or split it";
        return Err(format!("the document has {size_mib:.1} MiB, and may have {limit_mib}: {way_out}"));
    }

    let (base, base_key) = match field("custom_base_path") {
        _ if field("include_base_path") != true => (BasePath::None, "none"),
        custom @ Value::String(text) => (BasePath::Custom(base_path(custom)?), text.as_str()),
        _ => (BasePath::OfServers, "servers"),
    };
    // The flag is on by default, and decoding would damage a plain document. That always has a blank or a quote.
    let is_encoded = field("api_spec_encoded") != false && !stated.trim_end().contains([' ', '\n', '"']);
    COMPILED.get(&[stated, base_key, if is_encoded { "encoded" } else { "plain" }], purpose, || {
        compilation::reserve(stated.len() * (TEXT_COPIES + usize::from(is_encoded)))?;
        let decoded = || percent_decode_str(&stated.replace('+', " ")).collect();
        CompiledApi::of(&if is_encoded { Cow::Owned(decoded()) } else { Cow::Borrowed(stated.as_bytes()) }, &base)
    })
}

fn document_violations(entity: &Doc) -> Vec<Violation> {
    if compilation::is_deferred() {
        return Vec::new();
    }
    let config = entity.get("config").and_then(Value::as_object);
    let config = config.filter(|config| config.get("api_spec").is_some_and(Value::is_string));
    let problem = config.and_then(|config| compile(config, CompilePurpose::Check).err());
    problem.map(|problem| Violation::Field("config.api_spec", problem)).into_iter().collect()
}

fn base_path(value: &Value) -> Result<String, String> {
    match value.as_str().unwrap_or_default() {
        path if path.starts_with('/') => checked_base_path(path),
        path => Err(format!("a base path begins with a slash: write '/{path}'")),
    }
}

fn refuse_responses(value: &Value) -> Result<(), String> {
    if value == true { Err("tidegate does not validate responses: set false".to_owned()) } else { Ok(()) }
}
