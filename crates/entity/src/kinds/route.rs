//! The kind `routes`: rules that assign requests to services. The protocols of a route determine which other fields it
//! can have.

use serde_json::Value;

use crate::declare::check;
use crate::declare::fields::{CREATED_AT, ID, NAME, PROTOCOL, TAGS, UPDATED_AT};
use crate::declare::format;
use crate::declare::rules;
use crate::declare::violations::Violations;
use crate::declare::{
    Check, Declaration, DocumentRule, Field, FieldMatch, ForbiddenValue, Literal, OnDelete, Override, RecordSchema,
    Variant, Variants, Violation,
};
use crate::doc::Doc;
use crate::kinds::{billing_tags, intent_tags, path_patterns};
use crate::syntax::bounded_regex::route::RouteRegex;
use crate::syntax::older_path;

/// The declaration for the routes of peers and of imports, which may come from any router flavor.
pub static DECLARATION: Declaration = Declaration { extended: Some(&EXTENDED), ..ORDINARY };

/// The declaration for the router flavor `traditional`, in which `path_handling` has an effect.
pub static TRADITIONAL: Declaration = Declaration {
    extended: Some(&EXTENDED),
    notices: Some(|route| billing_tags::cost_notice(route).into_iter().chain(intent_tags::notice(route)).collect()),
    ..ORDINARY
};

/// The declaration for the router flavor `traditional_compatible`.
pub static WITHOUT_PCRE: Declaration =
    Declaration { extended: Some(&EXTENDED), rules: &[SNIS_NEED_TLS, NO_PCRE], ..ORDINARY };

/// The same declaration as `WITH_EXPRESSIONS`, as a `static` to which `DECLARATION` can refer.
static EXTENDED: Declaration = WITH_EXPRESSIONS;

/// The declaration for the router flavor `expressions`, which also has `expression` and `priority`. The flavor adds the
/// rule that the expression is valid.
pub const WITH_EXPRESSIONS: Declaration = Declaration {
    fields: &FIELDS_WITH_EXPRESSION,
    variants: Variants::BySet { field: "protocols", variants: &[HTTP_OR_EXPRESSION, STREAM, GRPC_OR_EXPRESSION] },
    ..ORDINARY
};

/// The declaration of routes without expressions, on which the other declarations in this file are based.
const ORDINARY: Declaration = Declaration {
    name: "routes",
    path: Some("routes"),
    nested_path: "routes",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        CREATED_AT,
        UPDATED_AT,
        NAME,
        Field::set("protocols", &PROTOCOL)
            .required()
            .default(Literal::Strs(&["http", "https"]))
            .checks(&[Check::LenMin(1), Check::MutuallyExclusiveSubsets(PROTOCOL_SETS)]),
        Field::integer("https_redirect_status_code")
            .required()
            .default(Literal::Int(426))
            .checks(&[Check::OneOfInt(&[426, 301, 302, 307, 308])]),
        Field::boolean("strip_path").required().default(Literal::Bool(true)),
        Field::boolean("preserve_host").required().default(Literal::Bool(false)),
        Field::boolean("request_buffering").required().default(Literal::Bool(true)),
        Field::boolean("response_buffering").required().default(Literal::Bool(true)),
        TAGS,
        Field::foreign("service", "services", OnDelete::Restrict),
        Field::set("snis", &SNI),
        Field::set("sources", &ADDRESS),
        Field::set("destinations", &ADDRESS),
        Field::set("methods", &METHOD),
        Field::array("hosts", &HOST),
        Field::array("paths", &PATH),
        Field::map("headers", &HEADER_NAME, &HEADER_VALUES),
        Field::integer("regex_priority").default(Literal::Int(0)),
        Field::string("path_handling").default(Literal::Str("v0")).checks(&[Check::OneOf(&["v0", "v1"])]),
    ],
    rules: &[SNIS_NEED_TLS],
    variants: Variants::BySet { field: "protocols", variants: &[HTTP, STREAM, GRPC] },
    from_older_format: Some(convert_paths),
    notices: Some(notices),
    tag_warnings: Some(|route| {
        [path_patterns::warnings(route), billing_tags::misspelt_costs(route), intent_tags::misspelt(route)].concat()
    }),
    rewrite: Some(refuse_headers_without_values),
    ..Declaration::EMPTY
};

fn notices(route: &Doc) -> Vec<&'static str> {
    let is_v1 = *rules::value_at(route, "path_handling") == "v1";
    let v1 = is_v1.then_some("path_handling v1 has no effect without router_flavor = traditional");
    v1.into_iter().chain(billing_tags::cost_notice(route)).chain(intent_tags::notice(route)).collect()
}

/// Rule that routes without TLS have no server names.
pub const SNIS_NEED_TLS: DocumentRule = DocumentRule::Conditional {
    if_field: "protocols",
    matches: FieldMatch::Each(Check::NotOneOf(&["grpcs", "https", "tls", "tls_passthrough"])),
    then_field: "snis",
    then: FieldMatch::Is(Check::LenEq(0)),
    message: Some("'snis' can only be set when 'protocols' is 'grpcs', 'https', 'tls' or 'tls_passthrough'"),
};

/// Rule that paths and headers have no syntax that Kong accepts only in the flavor `traditional`.
pub const NO_PCRE: DocumentRule = matcher_rule(refuse_pcre);

/// Number of fields that only the flavor `expressions` has.
const EXPRESSION_FIELDS: usize = 2;

static FIELDS_WITH_EXPRESSION: [Field; ORDINARY.fields.len() + EXPRESSION_FIELDS] = {
    let expression = Field::string("expression");
    let priority =
        Field::integer("priority").required().default(Literal::Int(0)).checks(&[Check::Between(0, 70_368_744_177_663)]);
    let mut fields = [expression; ORDINARY.fields.len() + EXPRESSION_FIELDS];
    let mut at = 0;
    while at < ORDINARY.fields.len() {
        fields[at] = ORDINARY.fields[at];
        at += 1;
    }
    fields[at + 1] = priority;
    fields
};

/// A route's protocols must all be from one of these sets.
const PROTOCOL_SETS: &[&[&str]] =
    &[&["http", "https"], &["tcp", "tls", "udp"], &["tls_passthrough"], &["grpc", "grpcs"]];

static SNI: Field = Field::string("").checks(&[Check::Format(&format::WILDCARD_HOST)]);
static METHOD: Field = Field::string("").checks(&[Check::Format(&format::HTTP_METHOD)]);
static HOST: Field = Field::string("").checks(&[Check::Format(&format::ROUTE_HOST)]);
static PATH: Field = Field::string("").checks(&[Check::Format(&format::ROUTER_PATH)]);
static HEADER_NAME: Field = Field::string("").checks(&[Check::Format(&format::ROUTE_HEADER_NAME)]);
static HEADER_VALUES: Field = Field::array("", &HEADER_VALUE);
static HEADER_VALUE: Field = Field::string("");
/// Element of `sources` and `destinations`.
static ADDRESS: Field = Field::record(
    "",
    &RecordSchema {
        fields: &[
            Field::string("ip").checks(&[Check::Format(&format::IP_OR_CIDR)]),
            Field::integer("port").checks(&[Check::Between(0, 65535)]),
        ],
        shorthands: &[],
        rules: &[DocumentRule::AtLeastOneOf(&["ip", "port"])],
    },
);

/// Restrictions for routes with the protocol `http` or `https`.
const HTTP: Variant = Variant {
    names: &["http", "https"],
    overrides: &[
        must_be_null("sources", "cannot set 'sources' when 'protocols' is 'http' or 'https'"),
        must_be_null("destinations", "cannot set 'destinations' when 'protocols' is 'http' or 'https'"),
    ],
    rules: &[matcher_rule(require_http_matcher), matcher_rule(check_header_patterns)],
};

/// `HTTP` in the flavor `expressions`, where HTTP routes can also have `sources` and `destinations`.
const HTTP_OR_EXPRESSION: Variant = Variant { overrides: &[], ..HTTP };

/// Restrictions for routes that forward TCP, TLS or UDP streams.
const STREAM: Variant = Variant {
    names: &["tcp", "tls", "udp", "tls_passthrough"],
    overrides: &[
        must_be_null("methods", "cannot set 'methods' when 'protocols' is 'tcp', 'tls', 'tls_passthrough' or 'udp'"),
        must_be_null("hosts", "cannot set 'hosts' when 'protocols' is 'tcp', 'tls', 'tls_passthrough' or 'udp'"),
        must_be_null("paths", "cannot set 'paths' when 'protocols' is 'tcp', 'tls', 'tls_passthrough' or 'udp'"),
        must_be_null("headers", "cannot set 'headers' when 'protocols' is 'tcp', 'tls', 'tls_passthrough' or 'udp'"),
    ],
    rules: &[matcher_rule(require_stream_matcher)],
};

/// Restrictions for routes with the protocol `grpc` or `grpcs`.
const GRPC: Variant = Variant {
    names: &["grpc", "grpcs"],
    overrides: &[
        NO_STRIP_PATH,
        NO_GRPC_METHODS,
        must_be_null("sources", "cannot set 'sources' when 'protocols' is 'grpc' or 'grpcs'"),
        must_be_null("destinations", "cannot set 'destinations' when 'protocols' is 'grpc' or 'grpcs'"),
    ],
    rules: &[matcher_rule(require_grpc_matcher), matcher_rule(check_header_patterns)],
};

/// `GRPC` in the flavor `expressions`.
const GRPC_OR_EXPRESSION: Variant = Variant { overrides: &[NO_STRIP_PATH, NO_GRPC_METHODS], ..GRPC };

const NO_STRIP_PATH: Override = Override {
    field: "strip_path",
    default: Some(Literal::Bool(false)),
    forbidden: ForbiddenValue::True,
    message: "cannot set 'strip_path' when 'protocols' is 'grpc' or 'grpcs'",
};

const NO_GRPC_METHODS: Override = must_be_null("methods", "cannot set 'methods' when 'protocols' is 'grpc' or 'grpcs'");

const fn must_be_null(field: &'static str, message: &'static str) -> Override {
    Override { field, default: None, forbidden: ForbiddenValue::NonNull, message }
}

/// Returns a rule that runs even if fields are invalid, and that `/schemas/*` does not list.
const fn matcher_rule(check: fn(&Doc) -> Vec<Violation>) -> DocumentRule {
    DocumentRule::Custom { name: "", fields: &[], check }
}

fn require_http_matcher(route: &Doc) -> Vec<Violation> {
    if has_protocol(route, "https") {
        return require_one(route, &["methods", "hosts", "headers", "paths", "snis"], "'https'");
    }
    require_one(route, &["methods", "hosts", "headers", "paths"], "'http'")
}

fn require_stream_matcher(route: &Doc) -> Vec<Violation> {
    let all = |known: &[&str]| protocols(route).all(|name| known.contains(&name));
    if all(&["tcp", "tls", "udp"]) {
        return require_one(route, &["sources", "destinations", "snis"], "'tcp', 'tls' or 'udp'");
    }
    if all(&["tls_passthrough"]) && !is_any_set(route, &["snis", EXPRESSION]) {
        return vec![Violation::Entity("must set snis when 'protocols' is 'tls_passthrough'".to_owned())];
    }
    Vec::new()
}

fn require_grpc_matcher(route: &Doc) -> Vec<Violation> {
    if has_protocol(route, "grpcs") {
        return require_one(route, &["hosts", "headers", "paths", "snis"], "'grpcs'");
    }
    require_one(route, &["hosts", "headers", "paths"], "'grpc'")
}

/// Checks the regular expressions in `headers`. As in Kong, the error is about the route as a whole.
fn check_header_patterns(route: &Doc) -> Vec<Violation> {
    let errors = header_patterns(route).filter_map(|pattern| {
        let error = RouteRegex::header(&pattern).err()?.into_reason();
        Some(Violation::Entity(format!("Router Expression failed validation: invalid regex: '{pattern}': {error}")))
    });
    errors.collect()
}

fn refuse_pcre(route: &Doc) -> Vec<Violation> {
    let paths = rules::value_at(route, "paths").as_array().into_iter().flatten();
    let paths = paths.filter_map(|path| Some(path.as_str()?.strip_prefix('~')?.to_owned()));
    let errors = paths.chain(header_patterns(route)).filter_map(|pattern| {
        let reason = RouteRegex::need_for_pcre(&pattern)?;
        Some(Violation::Entity(format!(
            "Router Expression failed validation: invalid regex: '{pattern}': {reason} in this router flavor: change \
             the regex, or set router_flavor = traditional"
        )))
    });
    errors.collect()
}

/// Returns the regular expressions in `headers`. The router compares header values in lower case, so it compiles the
/// patterns in lower case.
fn header_patterns(route: &Doc) -> impl Iterator<Item = String> {
    let lists = rules::value_at(route, "headers").as_object().into_iter().flat_map(|headers| headers.values());
    let values = lists.flat_map(|values| values.as_array().into_iter().flatten());
    values.filter_map(|value| Some(value.as_str()?.strip_prefix("~*")?.to_ascii_lowercase()))
}

/// Refuses a header with an empty list of values. Not a rule, because stored routes may have such a header.
fn refuse_headers_without_values(sent: &mut Doc, _: Option<&Doc>) -> Result<(), Violations> {
    let mut headers = rules::value_at(sent, "headers").as_object().into_iter().flatten();
    let Some((name, _)) = headers.find(|(_, values)| values.as_array().is_some_and(Vec::is_empty)) else {
        return Ok(());
    };
    let text =
        format!("Router Expression failed validation: header '{name}' has no values: add one, or remove the header");
    Err(Violations { entity: vec![text], fields: Doc::new() })
}

/// The field that routes have only in the router flavor `expressions`.
const EXPRESSION: &str = "expression";

/// Returns a violation when all of `fields`, and the expression if the flavor has expressions, are null or empty.
fn require_one(route: &Doc, fields: &[&str], protocols: &str) -> Vec<Violation> {
    let expression = route.contains_key(EXPRESSION).then_some(EXPRESSION);
    let fields: Vec<&str> = fields.iter().copied().chain(expression).collect();
    if is_any_set(route, &fields) {
        return Vec::new();
    }
    vec![Violation::Entity(format!("must set one of '{}' when 'protocols' is {protocols}", fields.join("', '")))]
}

fn is_any_set(route: &Doc, fields: &[&str]) -> bool {
    fields.iter().any(|field| check::is_nonempty(rules::value_at(route, field)))
}

fn has_protocol(route: &Doc, protocol: &str) -> bool {
    protocols(route).any(|name| name == protocol)
}

fn protocols(route: &Doc) -> impl Iterator<Item = &str> {
    rules::value_at(route, "protocols").as_array().into_iter().flatten().filter_map(|name| name.as_str())
}

/// Converts the `paths` of a declarative file before version 3.0.
fn convert_paths(route: &mut Doc) {
    for path in route.get_mut("paths").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Value::String(text) = path {
            *text = older_path::convert(text);
        }
    }
}

/// The fields of a route that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct Route {
    pub id: uuid::Uuid,
    pub name: Option<String>,
    pub protocols: Vec<String>,
    pub methods: Option<Vec<String>>,
    pub hosts: Option<Vec<String>>,
    pub paths: Option<Vec<String>>,
    pub headers: Option<std::collections::BTreeMap<String, Vec<String>>>,
    pub snis: Option<Vec<String>>,
    pub https_redirect_status_code: u16,
    pub strip_path: bool,
    pub preserve_host: bool,
    pub request_buffering: bool,
    pub regex_priority: Option<i64>,
    pub path_handling: Option<String>,
    #[serde(default)]
    pub sources: Option<Vec<RouteAddress>>,
    #[serde(default)]
    pub destinations: Option<Vec<RouteAddress>>,
    /// Only in the router flavor `expressions`.
    #[serde(default)]
    pub expression: Option<String>,
    #[serde(default)]
    pub priority: u64,
    #[serde(default)]
    pub service: Option<crate::doc::Reference>,
}

/// An element of `sources` or `destinations`; at least one member is set.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct RouteAddress {
    /// An address, or a network such as `10.0.0.0/8`.
    pub ip: Option<String>,
    pub port: Option<u16>,
}
