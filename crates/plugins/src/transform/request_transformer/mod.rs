//! The plugin `request-transformer`: changes the request for the upstream.
//!
//! The changes are made in the order path, method, headers, query, body; within each part in the order remove, rename,
//! replace, add, append. Values can be templates, which read the request as it was before all changes.
//!
//! Departures from Kong: a body that cannot be edited, such as one of more than `BODY_BYTES_MAX`, can be refused (see
//! `body`). Changes of headers that frame the message, such as `Content-Length`, have no effect.

mod arguments;
mod body;
mod changes;
mod config;
mod field_expression;
mod headers;
mod multipart;
mod template;

use std::sync::Arc;

use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::entity::declare::fields::PROTOCOLS;
use tidegate_core::entity::declare::format;
use tidegate_core::entity::declare::{Check, DescribedCheck, Field, Literal, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::exchange::body_members::{MemberUse, RestrictedNames};
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use uuid::Uuid;

use crate::fields::{IS_PAIR, RENAMED_HEADER, TEXT, check_header_name, list, split_pair};
use crate::lua;
use crate::lua::call::{LuaCall, LuaPhase};
use crate::steps::refuse;
use crate::transform::request_transformer::arguments::ArgumentList;
use crate::transform::request_transformer::body::BODY_BYTES_MAX;
use crate::transform::request_transformer::changes::{ChangeType, MemberChanges};
use crate::transform::request_transformer::config::{RequestParts, RequestTransformerConfig};
use crate::transform::request_transformer::headers::HeaderChanges;
use crate::transform::request_transformer::template::{Template, syntax_error};

/// The definition of `request-transformer`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "request-transformer",
    priority: 801,
    config: RecordSchema::of(&[
        Field::string("http_method").checks(&[Check::Described(&DescribedCheck {
            members: &[("match", Literal::Str("^%u+$"))],
            check: |method| (format::HTTP_METHOD.check)(method.as_str().unwrap_or_default()),
        })]),
        Field::record("remove", &REMOVE).required(),
        Field::record("rename", &RENAME).required(),
        Field::record("replace", &REPLACE).required(),
        Field::record("add", &ADD).required(),
        Field::record("append", &ADD).required(),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

static REMOVE: RecordSchema = RecordSchema::of(&[
    list("body", &TEXT),
    list("headers", &Field::string("").checks(&[Check::Custom(check_name_of_pair)])),
    list("querystring", &TEXT),
]);

static RENAME: RecordSchema = RecordSchema::of(&[BODY, list("headers", &RENAMED_HEADER), QUERYSTRING]);
static REPLACE: RecordSchema = RecordSchema::of(&[BODY, HEADERS, QUERYSTRING, URI]);
static ADD: RecordSchema = RecordSchema::of(&[BODY, HEADERS, QUERYSTRING]);

const BODY: Field = list("body", &TEMPLATE_PAIR);
const HEADERS: Field = list("headers", &Field::string("").checks(&[IS_PAIR, Check::Custom(check_header_pair)]));
const QUERYSTRING: Field = list("querystring", &TEMPLATE_PAIR);

const URI: Field = Field::string("uri");

/// A pair `NAME:VALUE` whose value may contain Lua expressions: `$(headers.host)`.
static TEMPLATE_PAIR: Field = Field::string("").checks(&[Check::Custom(check_template_pair)]);

/// Checks a header to remove. A value after its name is ignored.
fn check_name_of_pair(pair: &Value) -> Result<(), String> {
    check_header_name(split_pair(pair.as_str().unwrap_or_default()).0)
}

/// Checks the name of a header. As in Kong, a syntax error in the template of its value is not reported here, but fails
/// each request.
fn check_header_pair(pair: &Value) -> Result<(), String> {
    let (name, value) = split_pair(pair.as_str().unwrap_or_default());
    check_header_name(name)?;
    if Template::new(value).uses_lua() { lua::check_available() } else { Ok(()) }
}

fn check_template_pair(pair: &Value) -> Result<(), String> {
    let (name, value) = split_pair(pair.as_str().unwrap_or_default());
    if name.is_empty() || value.is_empty() {
        return Err(format!("key '{name}' has no value"));
    }
    match syntax_error(value) {
        Some(error) => Err(format!("value '{value}' is not in supported format, error:{error}")),
        None => Ok(()),
    }
}

/// An instance of the plugin.
struct RequestTransformer {
    /// Template of the upstream path.
    path: Option<Template>,
    /// The method for the upstream; `None`: that of the client's request.
    method: Option<Method>,
    headers: HeaderChanges,
    body: MemberChanges,
    query: MemberChanges,
    /// Id of this instance.
    id: Uuid,
    node: Arc<NodeIdentity>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = RequestTransformerConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let RequestTransformerConfig { remove, rename, replace, add, append, .. } = &config;
    let members = |part: fn(&RequestParts) -> &[String]| {
        MemberChanges::new([
            (ChangeType::Remove, part(remove)),
            (ChangeType::Rename, part(rename)),
            (ChangeType::Replace, part(replace)),
            (ChangeType::Add, part(add)),
            (ChangeType::Append, part(append)),
        ])
    };
    let method = config.http_method.as_ref().map(|name| Method::from_bytes(name.as_bytes()));
    let plugin = RequestTransformer {
        path: replace.uri.as_deref().map(Template::new),
        method: method.transpose().map_err(|_| "http_method is not a method")?,
        headers: HeaderChanges::new(&config)?,
        body: members(|parts| &parts.body)?,
        query: members(|parts| &parts.querystring)?,
        id: build.id,
        node: Arc::clone(&build.tools.node),
    };
    if plugin.uses_lua() {
        lua::check_available()?;
        build.tools.lua.check_enabled()?;
    }
    Ok(Box::new(plugin))
}

impl Plugin for RequestTransformer {
    fn phases(&self) -> Phases {
        let reads_body = !self.body.is_empty() || self.moves_form_to_query();
        Phases { request_body_max: if reads_body { BODY_BYTES_MAX } else { 0 }, ..Phases::default() }
    }

    fn member_use(&self) -> MemberUse {
        let [body, query] = [&self.body, &self.query].map(|it| it.restricted_names().map(str::to_owned).collect());
        let names = RestrictedNames { body, query };
        if names.body.is_empty() && names.query.is_empty() {
            MemberUse::None
        } else {
            MemberUse::RestrictsRequest(names)
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.transform(exchange).unwrap_or_else(|reason| Step::Fail(format!("request-transformer: {reason}").into()))
    }
}

impl RequestTransformer {
    /// Whether a template needs Lua.
    fn uses_lua(&self) -> bool {
        let path = self.path.as_ref().is_some_and(Template::uses_lua);
        path || self.headers.uses_lua() || self.body.uses_lua() || self.query.uses_lua()
    }

    /// Applies all changes. Fails without any change if a template fails.
    fn transform(&self, exchange: &mut Exchange<'_>) -> Result<Step, String> {
        // Templates read the request as it was before this plugin's changes.
        let mut call = LuaCall::new(exchange, LuaPhase::Access, &self.node, self.id);
        let path = self.path.as_ref().map(|path| path.render(&mut call)).transpose()?;
        let (headers, body) = (self.headers.values(&mut call)?, self.body.values(&mut call)?);
        let query = self.query.values(&mut call)?;
        if let Some((template, path)) = self.path.as_ref().zip(path) {
            if template.adds_parent_segment(&path) {
                let message = "A value that becomes part of the path must not contain the segment '..'";
                return Ok(refuse(StatusCode::BAD_REQUEST, message));
            }
            exchange.request_edits.set_path(&path)?;
        }
        if let Some(method) = &self.method {
            exchange.request_edits.method = Some(method.clone());
        }
        self.headers.apply(&headers, exchange);
        self.change_query(&query, &body, exchange);
        if !self.body.is_empty()
            && let Err(refusal) = body::change(&self.body, &body, exchange)
        {
            return Ok(Step::Respond(refusal.response()));
        }
        Ok(Step::Continue)
    }

    /// Whether the new method has no body, so that the fields of a form are sent in the query as well.
    fn moves_form_to_query(&self) -> bool {
        matches!(self.method, Some(Method::GET | Method::HEAD | Method::TRACE))
    }

    /// `values` and `body_values`: the rendered values of the changes of the query and of the body.
    fn change_query(&self, values: &[Vec<u8>], body_values: &[Vec<u8>], exchange: &mut Exchange<'_>) {
        let form = self.moves_form_to_query().then(|| body::form(exchange)).flatten();
        if self.query.is_empty() && form.is_none() {
            return;
        }
        let mut arguments = ArgumentList::parse(exchange.query());
        if let Some(mut form) = form {
            self.body.restrict(body_values, &mut form);
            arguments.extend(form);
        }
        self.query.apply(values, &mut arguments);
        exchange.request_edits.query = Some(arguments.sorted().encode());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
