//! The plugin `acl`: allows or denies consumers by group.
//!
//! The groups of a consumer come from its `acls` entities. With `include_consumer_groups`, an option of newer Kong
//! versions, the names of its consumer groups count as well, also those that a token names. `openid-connect` and Lua
//! functions can also assign groups to the request itself (`AuthenticatedGroups`). These replace the consumer's groups
//! if the request has no consumer or no credential, or with `always_use_authenticated_groups`.
//!
//! Several instances can run for a request, under different labels. Each admits or refuses by its own config, but all write
//! the same groups header. So an option that affects this header applies if any instance has it, whatever their order.

pub mod facts;

use foldhash::fast::RandomState;
use hashbrown::HashSet;
use http::{HeaderValue, StatusCode};
use serde::Deserialize;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, ClaimedGroups, GroupList};
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{DocumentRule, Field, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_plugin_kit::fields::{TEXT, flag};
use tidegate_plugin_kit::identity::{consumer_or_owner, remove_forged_headers};
use tidegate_plugin_kit::identity_names::{AUTHENTICATED_GROUPS, CONSUMER_GROUPS};
use tidegate_plugin_kit::steps::refuse;

/// The definition of `acl`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "acl",
    priority: 950,
    config: RecordSchema::of(&[
        Field::array("allow", &TEXT),
        Field::array("deny", &TEXT),
        flag("hide_groups_header", false).required(),
        flag("always_use_authenticated_groups", false).required(),
        Field::boolean("include_consumer_groups").tidegate_only(),
    ]),
    rules: &[
        DocumentRule::OnlyOneOf(&["config.allow", "config.deny"]),
        DocumentRule::AtLeastOneOf(&["config.allow", "config.deny"]),
    ],
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    allow: Option<Vec<Box<str>>>,
    deny: Option<Vec<Box<str>>>,
    hide_groups_header: bool,
    always_use_authenticated_groups: bool,
    #[serde(default)]
    include_consumer_groups: Option<bool>,
}

/// An instance of the plugin.
struct Acl {
    /// The groups in `allow` or `deny`.
    listed: HashSet<Box<str>, RandomState>,
    /// Whether `listed` comes from `allow`. Otherwise it comes from `deny`.
    is_allow_list: bool,
    hide_groups_header: bool,
    sources: GroupSources,
}

/// The options that select the groups of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
struct GroupSources {
    /// `always_use_authenticated_groups`.
    prefers_authenticated: bool,
    /// `include_consumer_groups`.
    includes_consumer_groups: bool,
}

/// Marks a request that has passed an instance with `hide_groups_header`.
struct HidesHeader;
/// Marks a request that has passed an instance with `always_use_authenticated_groups`.
struct PrefersAuthenticated;
/// Marks a request that has passed an instance with `include_consumer_groups`.
struct IncludesConsumerGroups;

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let deny = config.deny.filter(|groups| !groups.is_empty());
    Ok(Box::new(Acl {
        is_allow_list: deny.is_none(),
        listed: deny.or(config.allow).unwrap_or_default().into_iter().collect(),
        hide_groups_header: config.hide_groups_header,
        sources: GroupSources {
            prefers_authenticated: config.always_use_authenticated_groups,
            includes_consumer_groups: config.include_consumer_groups.unwrap_or(false),
        },
    }))
}

impl Plugin for Acl {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let is_hidden = is_on_in_any(exchange, HidesHeader, self.hide_groups_header);
        let of_header = GroupSources {
            prefers_authenticated: is_on_in_any(exchange, PrefersAuthenticated, self.sources.prefers_authenticated),
            includes_consumer_groups: is_on_in_any(
                exchange,
                IncludesConsumerGroups,
                self.sources.includes_consumer_groups,
            ),
        };

        let (header_name, groups) = self.sources.groups(exchange);
        let claimed =
            self.sources.includes_consumer_groups.then(|| exchange.extensions.find::<ClaimedGroups>()).flatten();
        let is_identified = consumer_or_owner(exchange).is_some() || groups.is_some() || claimed.is_some();
        let has_listed = |groups: &GroupList| groups.names().any(|name| self.listed.contains(name));
        let is_listed = groups.is_some_and(has_listed) || claimed.map(ClaimedGroups::names).is_some_and(has_listed);
        if !is_identified || is_listed != self.is_allow_list {
            let is_authenticated = groups.is_some() || exchange.credential.is_some();
            return match is_authenticated {
                true => refuse(StatusCode::FORBIDDEN, "You cannot consume this service"),
                false => refuse(StatusCode::UNAUTHORIZED, "Unauthorized"),
            };
        }

        let (header_name, groups) =
            if of_header == self.sources { (header_name, groups) } else { of_header.groups(exchange) };
        // This also removes group headers that the client sent, of either name.
        let header =
            (!is_hidden).then(|| groups.map_or(HeaderValue::from_static(""), |groups| groups.header().clone()));
        let other_name =
            if std::ptr::eq(header_name, &CONSUMER_GROUPS) { &AUTHENTICATED_GROUPS } else { &CONSUMER_GROUPS };
        exchange.request_edits.headers.set_trusted_spelled(header_name, header);
        exchange.request_edits.headers.set_trusted_spelled(other_name, None);
        // With groups from Lua code, no authentication plugin needs to have run.
        if exchange.consumer.is_none() {
            remove_forged_headers(exchange);
        }
        Step::Continue
    }
}

impl GroupSources {
    /// Returns the name of the header that passes the groups of a request to the upstream, and these groups.
    fn groups<'e>(self, exchange: &'e Exchange<'_>) -> (&'static StaticHeaderName, Option<&'e GroupList>) {
        let use_authenticated =
            exchange.consumer.is_none() || exchange.credential.is_none() || self.prefers_authenticated;
        let authenticated = use_authenticated.then(|| exchange.extensions.find::<AuthenticatedGroups>()).flatten();
        match (authenticated, consumer_or_owner(exchange)) {
            (Some(groups), _) => (&AUTHENTICATED_GROUPS, Some(&groups.0)),
            (None, Some(consumer)) => {
                (&CONSUMER_GROUPS, exchange.directory.groups.find(consumer, self.includes_consumer_groups))
            }
            (None, None) => (&CONSUMER_GROUPS, None),
        }
    }
}

/// Whether an option is on in this instance (`is_on`), or in one that has already run for the request.
///
/// Leaves `mark` in the request's extensions for later instances. A mark is zero-sized, so that allocates nothing.
fn is_on_in_any<M: 'static>(exchange: &mut Exchange<'_>, mark: M, is_on: bool) -> bool {
    if is_on {
        exchange.extensions.insert(mark);
    }
    is_on || exchange.extensions.find::<M>().is_some()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
