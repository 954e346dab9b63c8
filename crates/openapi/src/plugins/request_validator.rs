//! The plugin `request-validator`: checks requests against the schemas of one route.
//!
//! Departures from Kong: it runs after logins and limits, applies the schema to forms too, and can only notify.

use std::sync::Arc;

use serde::Deserialize;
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
use tidegate_plugin_kit::fields::{TEXT, flag};

use crate::plugins::compiled::{CompilePurpose, CompiledCache, TEXT_COPIES};
use crate::plugins::validation::{DETAILS_MAX, RequestValidation, RuleSource, ValidationPlugin, notify_loophole};
use crate::request::rules::{CheckOptions, RequestRules};
use crate::route::reader::{FieldProblem, RouteSchemas};

/// The definition of `request-validator`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `request-validator`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "jsonschema validate validation payload malformed invalid",
    main_fields: &["body_schema", "version"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |_| "requests that fit a schema".to_owned(),
        loophole: notify_loophole,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Waiver(NOTIFY_ONLY),
            FieldRule::Accepted("allowed_content_types"),
            FieldRule::Check("content_type_parameter_validation"),
            FieldRule::Harmless(&["verbose_response"]),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "request-validator",
    priority: 841,
    config: RecordSchema::of(&[
        Field::string("body_schema"),
        Field::string("version").required().default(Literal::Str("kong")).checks(&[Check::OneOf(&[
            "kong",
            "draft4",
            "draft6",
            "draft7",
            "draft201909",
            "draft202012",
        ])]),
        Field::set("allowed_content_types", &TEXT).default(Literal::Strs(&["application/json"])),
        flag("content_type_parameter_validation", true),
        Field::array("parameter_schema", &Field::record("", &PARAMETER)),
        flag("verbose_response", false),
        Field::boolean(NOTIFY_ONLY).tidegate_only(),
    ]),
    rules: &[
        DocumentRule::AtLeastOneOf(&["config.body_schema", "config.parameter_schema"]),
        DocumentRule::Custom { name: "", fields: &["config"], check: schema_violations },
    ],
    ..PluginDeclaration::EMPTY
};

static PARAMETER: RecordSchema = RecordSchema::of(&[
    Field::string("in").required().checks(&[Check::OneOf(&["query", "header", "path", "cookie"])]),
    Field::string("name").required(),
    Field::boolean("required").required(),
    Field::string("style"),
    Field::boolean("explode"),
    Field::string("schema"),
]);

static COMPILED: CompiledCache<RequestRules> = CompiledCache::new();

fn build(build: BuildContext<'_>) -> BuildResult {
    let rules =
        compile(build.config, CompilePurpose::Build).map_err(|(field, problem)| format!("{field}: {problem}"))?;
    let options = CheckOptions {
        checks_body: true,
        checks_path: true,
        checks_query: true,
        checks_headers: true,
        refuses_other_query: false,
        other_headers: None,
        details_max: DETAILS_MAX,
    };
    let validation = RequestValidation::new(&build, DECLARATION.name, RuleSource::Route(rules), options);
    Ok(Box::new(ValidationPlugin(Arc::new(validation))))
}

fn compile(config: &Doc, purpose: CompilePurpose) -> Result<Arc<RequestRules>, FieldProblem> {
    let text = serde_json::to_string(config).unwrap_or_default();
    COMPILED.get(&[&text], purpose, || {
        // `text` and the deserialised schemas are two more copies.
        compilation::reserve(text.len() * (TEXT_COPIES + 2)).map_err(|shortage| ("config", String::from(shortage)))?;
        RouteSchemas::deserialize(config).map_err(|error| ("config", error.to_string()))?.compile()
    })
}

fn schema_violations(entity: &Doc) -> Vec<Violation> {
    if compilation::is_deferred() {
        return Vec::new();
    }
    // A field of the wrong type has its own violation.
    let config = entity.get("config").and_then(Value::as_object).filter(|it| RouteSchemas::deserialize(*it).is_ok());
    let problem = config.and_then(|config| compile(config, CompilePurpose::Check).err());
    problem.map(|(field, problem)| Violation::Field(field, problem)).into_iter().collect()
}
