//! The router flavors, and the declaration of routes that belongs to each.

use tidegate_entity::Kind;
use tidegate_entity::declare::check;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::declare::{Declaration, DocumentRule, Violation};
use tidegate_entity::doc::Doc;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::route;
use tidegate_entity::kinds::streams::has_stream_protocol;

use crate::router::compiled::{self, CompiledRule};
use crate::router::expression;
use crate::router::rule::{RouteRule, RouteRuleError};

/// Kong's `router_flavor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RouterFlavor {
    /// Routes have ordinary match fields, such as `paths`. The flavor `traditional` is this one with
    /// `RouteOrder::Traditional`.
    #[default]
    TraditionalCompatible,
    /// Routes have an expression or ordinary match fields.
    Expressions,
}

/// The rules that decide between the routes that match a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RouteOrder {
    /// The flavors `traditional_compatible` and `expressions`: the route with the highest priority wins.
    #[default]
    ByPriority,
    /// The flavor `traditional`; see [`crate::router::traditional`].
    Traditional,
}

/// The kind `routes` of the flavor `expressions`.
static EXPRESSION_ROUTES: Declaration = Declaration {
    rules: &[route::SNIS_NEED_TLS, route::NO_PCRE, VALID_EXPRESSION],
    tag_warnings: Some(warnings),
    ..route::WITH_EXPRESSIONS
};

const VALID_EXPRESSION: DocumentRule =
    DocumentRule::Custom { name: "", fields: &["expression", "priority", "protocols"], check: check_expression };

/// The fields that a route with an expression cannot have.
const ORDINARY_FIELDS: &[&str] = &["methods", "hosts", "paths", "headers", "snis", "sources", "destinations"];

impl RouterFlavor {
    /// Returns the kind `routes` with the fields and rules of this flavor.
    pub fn route_kind(self) -> Kind {
        match self {
            RouterFlavor::TraditionalCompatible => Kind::of(&route::WITHOUT_PCRE),
            RouterFlavor::Expressions => Kind::of(&EXPRESSION_ROUTES),
        }
    }
}

impl RouteOrder {
    /// Returns the order on a node with these declarations.
    pub fn of(plugins: &Plugins) -> Self {
        let is_traditional = std::ptr::eq(plugins.declared(Kind::ROUTES).declaration(), &route::TRADITIONAL);
        if is_traditional { Self::Traditional } else { Self::ByPriority }
    }

    /// Compiles a rule for a router with this order. `created_s` is the route's `created_at`.
    pub fn compile(self, rule: &RouteRule, created_s: i64) -> Result<CompiledRule, RouteRuleError> {
        match self {
            Self::ByPriority => compiled::compile(rule),
            Self::Traditional => compiled::compile_traditional(rule, created_s),
        }
    }
}

/// Returns the warnings of all flavors about a route, and the one about its expression.
fn warnings(route: &Doc) -> Vec<String> {
    let mut warnings = route::DECLARATION.tag_warnings.map(|ordinary| ordinary(route)).unwrap_or_default();
    warnings.extend(value_at(route, "expression").as_str().and_then(expression::spaces::warning));
    warnings
}

fn check_expression(route: &Doc) -> Vec<Violation> {
    let is_set = |field: &str| {
        let value = value_at(route, field);
        check::is_nonempty(value) && value.as_i64() != Some(0)
    };
    let has_ordinary_fields = ORDINARY_FIELDS.iter().any(|field| is_set(field));
    let fields = "'methods', 'hosts', 'paths', 'headers', 'snis', 'sources' or 'destinations'";
    let result = match value_at(route, "expression").as_str() {
        Some(_) if has_ordinary_fields => Err(format!("cannot set 'expression' with {fields} simultaneously")),
        Some(_) if is_set("regex_priority") => {
            Err("cannot set 'regex_priority' with 'expression' simultaneously".to_owned())
        }
        Some(text) => expression::validate(text, has_stream_protocol(route)),
        None if has_ordinary_fields && is_set("priority") => {
            Err(format!("cannot set 'priority' with {fields} simultaneously"))
        }
        None => Ok(()),
    };
    let error = result.err().map(|reason| Violation::Entity(format!("Router Expression failed validation: {reason}")));
    error.into_iter().collect()
}
