//! The plugins `request-transformer` and `request-transformer-advanced`: change the request for the upstream.
//!
//! The changes are made in the order path, method, headers, query, body; within each part in the order remove, rename,
//! replace, add, append, allow. Values can be templates, which read the request as it was before all changes. The advanced
//! plugin only has more fields: an allow list, paths into JSON, and the types of values.
//!
//! Departures from Kong: a body that cannot be edited, such as one of more than `BODY_BYTES_MAX`, can be refused (see
//! `body`). Changes of headers that frame the message, such as `Content-Length`, have no effect.

mod arguments;
mod body;
mod changes;
mod config;
mod declaration;
mod field_expression;
mod forwarding;
mod headers;
mod multipart;
mod template;

use std::sync::Arc;

use http::{Method, StatusCode};
use serde::Deserialize;
use tidegate_core::plugin::exchange::body_members::{MemberUse, MembersRead, RestrictedNames};
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::reach::{CODE, Reach, has_any};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_lua as lua;
use tidegate_lua::call::{LuaCall, LuaPhase};
use tidegate_plugin_kit::fields::split_pair;
use tidegate_plugin_kit::steps::refuse;
use uuid::Uuid;

use crate::transform::request_transformer::arguments::ArgumentList;
use crate::transform::request_transformer::body::BODY_BYTES_MAX;
use crate::transform::request_transformer::changes::MemberChanges;
use crate::transform::request_transformer::config::RequestTransformerConfig;
use crate::transform::request_transformer::headers::HeaderChanges;
use crate::transform::request_transformer::template::Template;

/// The definition of `request-transformer`.
pub static PLUGIN: PluginDefinition = PluginDefinition {
    declaration: &declaration::PLAIN,
    credentials: None,
    build: Some(|it| build(declaration::PLAIN.name, it)),
};

/// The definition of `request-transformer-advanced`.
pub(crate) static ADVANCED: PluginDefinition = PluginDefinition {
    declaration: &declaration::ADVANCED,
    credentials: None,
    build: Some(|it| build(declaration::ADVANCED.name, it)),
};

/// The facts about `request-transformer`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "transformation modify add remove set inject strip headers rewrite url uri",
    main_fields: &[],
    reach: Reach::ByConfig(runs_templates),
    secrets: SecretUse::AddsIf(sets_values),
    skips_streams: true,
    forwarding: Some(forwarding::FORWARDING),
    protection: None,
    counting: None,
};

/// The facts about `request-transformer-advanced`.
pub(crate) static ADVANCED_FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "transformation modify add remove set inject strip headers rewrite url uri upstream token",
    main_fields: &[],
    reach: Reach::ByConfig(runs_templates),
    secrets: SecretUse::AddsIf(sets_values),
    skips_streams: false,
    forwarding: Some(forwarding::FORWARDING),
    protection: None,
    counting: None,
};

/// An instance of one of the plugins.
struct RequestTransformer {
    name: &'static str,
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

/// Whether a text of a config would run Lua code: as a template, or as a pair whose value is one.
pub fn runs_lua(text: &str) -> bool {
    [text, split_pair(text).1].into_iter().any(template::needs_lua)
}

fn build(name: &'static str, build: BuildContext<'_>) -> BuildResult {
    let config = RequestTransformerConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let method = config.http_method.as_ref().map(|name| Method::from_bytes(name.as_bytes()));
    let plugin = RequestTransformer {
        name,
        path: config.replace.uri.as_deref().map(Template::new),
        method: method.transpose().map_err(|_| "http_method is not a method")?,
        headers: HeaderChanges::new(&config, name == declaration::ADVANCED.name)?,
        body: MemberChanges::of_body(&config)?,
        query: MemberChanges::of_query(&config)?,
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
        if self.body.restricts() || self.query.restricts() {
            MemberUse::RestrictsRequest(names)
        } else {
            MemberUse::None
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.transform(exchange).unwrap_or_else(|reason| Step::Fail(format!("{}: {reason}", self.name).into()))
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
        let headers = self.headers.values(&mut call)?;
        let body = self.body.values(&mut call)?;
        let query = self.query.values(&mut call)?;
        if let Some((template, path)) = self.path.as_ref().zip(path) {
            if template.adds_parent_segment(&path) {
                let message = "A value that becomes part of the path must not contain the segment '..'";
                return Ok(refuse(StatusCode::BAD_REQUEST, message));
            }
            // The error does not quote the path, which may have a secret.
            exchange.request_edits.set_path(&path).map_err(|_| "replace.uri does not begin with a slash")?;
        }
        if let Some(method) = &self.method {
            exchange.request_edits.method = Some(method.clone());
        }
        self.headers.apply(&headers, exchange);
        self.change_query(&query, &body, exchange);
        // `member_use` cannot name what these restrictions withhold.
        if self.body.has_allow_list() || self.body.restricted_paths().next().is_some() {
            exchange.extensions.insert(MembersRead);
        }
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
            self.body.apply(self.body.without_additions(body_values), &mut form);
            arguments.extend(form);
        }
        self.query.apply(values, &mut arguments);
        exchange.request_edits.query = Some(arguments.sorted().encode());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod advanced_tests;
/// Finds templates that do more than read a field of the request.
fn runs_templates(config: &serde_json::Value) -> Option<String> {
    has_any(config, &|value| value.as_str().is_some_and(runs_lua)).then(|| format!("{CODE} in a template"))
}

fn sets_values(config: ConfigView<'_>) -> bool {
    ["add", "append", "replace"].iter().any(|operation| has_any(config.value(operation), &|value| value.is_string()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
