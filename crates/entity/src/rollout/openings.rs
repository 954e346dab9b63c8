//! Finds the changes that may let somebody in. No stage can rule that out: the stranger may come after it.
//!
//! `tidegate_access` finds those that do so by sending requests to another route.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use uuid::Uuid;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::declare::rules::value_at;
use crate::history::lines::name_of;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::Entity;
use crate::validate::foreign_id;

/// The plugins that refuse a request without a credential.
pub const AUTHENTICATION: &[&str] =
    &["key-auth", "basic-auth", "jwt", "openid-connect", "oidc", "oauth2", "hmac-auth", "ldap-auth", "mtls-auth"];
/// The other plugins whose purpose is to keep clients out.
const RESTRICTIONS: &[&str] =
    &["acl", "ip-restriction", "bot-detection", "standard-webhooks", "ai-prompt-guard", "request-termination"];
/// The plugins whose config is Lua code, in a member for each phase.
const FUNCTIONS: &[&str] = &["pre-function", "post-function"];
/// The only phase that runs after the response, and so can refuse nothing.
const LOG_PHASE: &str = "log";

/// The fields of these plugins that determine where they run.
const PLACE: &[&str] = &["name", "route", "service", "consumer", "consumer_group", "protocols"];
/// The members of the configs of bundled logins and restrictions that admit nobody: they say where a credential is, what
/// the service gets of it, or how a refusal looks.
const HARMLESS: &[&str] = &[
    "key_names",
    "key_in_header",
    "key_in_query",
    "key_in_body",
    "header_names",
    "cookie_names",
    "uri_param_names",
    "auth_header_name",
    "hide_credentials",
    "hide_groups_header",
    "realm",
    "status",
    "status_code",
    "message",
    "body",
    "content_type",
    "timeout",
    "keepalive",
];

/// Judges the changes of one rollout.
pub(super) struct AccessReview<'a> {
    /// The configuration without the changes.
    draft: &'a Draft<'a>,
    plugins: &'a Plugins,
    edits: HashMap<(Kind, Uuid), &'a EntityEdit>,
    /// The name, route and service of its enabled plugins that restrict access for all consumers.
    restrictions: HashSet<(String, Option<Uuid>, Option<Uuid>)>,
    /// The names and ids of the consumers that its logins give to strangers.
    anonymous: HashSet<String>,
}

/// Whether the purpose of the bundled plugin with this name is to restrict access.
pub fn restricts_access(plugin: &str) -> bool {
    AUTHENTICATION.contains(&plugin) || RESTRICTIONS.contains(&plugin)
}

/// Whether the entity of a plugin may keep clients out. All code that can run before the response is assumed to.
pub fn may_restrict_access(plugin: &Entity, plugins: &Plugins) -> bool {
    let members = plugin.indexed_members();
    let name = value_at(&members, "name").as_str().unwrap_or_default();
    if !FUNCTIONS.contains(&name) {
        return restricts_access(name) || plugins.is_opaque(name);
    }
    let members = plugin.members(&["config"]);
    let mut phases = value_at(&members, "config").as_object().into_iter().flatten();
    phases.any(|(phase, code)| phase != LOG_PHASE && code.as_array().is_some_and(|code| !code.is_empty()))
}

impl<'a> AccessReview<'a> {
    pub(super) fn new(draft: &'a Draft<'a>, edits: &'a [EntityEdit], plugins: &'a Plugins) -> Self {
        let mut restrictions = HashSet::new();
        let mut anonymous = HashSet::new();
        for doc in draft.peek_all(Kind::PLUGINS).filter_map(|plugin| restriction(plugin, plugins)) {
            anonymous.extend(doc["config"]["anonymous"].as_str().map(str::to_owned));
            if doc["consumer"].is_null() {
                let name = doc["name"].as_str().unwrap_or_default().to_owned();
                restrictions.insert((name, foreign_id(&doc["route"]), foreign_id(&doc["service"])));
            }
        }
        let edits = edits.iter().map(|edit| ((edit.kind, edit.id), edit)).collect();
        Self { draft, plugins, edits, restrictions, anonymous }
    }

    /// Returns how a change may open access, as the end of a sentence.
    pub(super) fn opening(&self, edit: &EntityEdit) -> Option<String> {
        match edit.kind {
            kind if kind == Kind::PLUGINS => self.of_plugin(edit),
            kind if kind == Kind::CONSUMERS && edit.before.is_none() && self.is_anonymous(edit.after.as_ref()?) => {
                Some("a login admits strangers as this consumer".into())
            }
            _ if self.belongs_to_new_consumer(edit) => None,
            kind if kind == Kind::ACLS && !self.loses_owner(edit) => Some("it changes the groups of a consumer".into()),
            kind if kind.is_credential() && edit.after.is_some() => Some("it writes a credential".into()),
            _ => None,
        }
    }

    fn of_plugin(&self, edit: &EntityEdit) -> Option<String> {
        let [before, after] = [&edit.before, &edit.after].map(|state| restriction(state.as_ref()?, self.plugins));
        match (before, after) {
            (None, None) => None,
            (None, Some(after)) => {
                self.replaces_wider(&after).then(|| "it replaces a plugin with a wider scope".into())
            }
            (Some(_), None) => (!self.loses_owner(edit)).then(|| "it ends a login or a restriction".into()),
            (Some(before), Some(after)) => {
                if let Some(field) = PLACE.iter().find(|field| before[**field] != after[**field]) {
                    return Some(format!("it changes {field}, and so where the plugin runs"));
                }
                let harmless = self.harmless_members(after["name"].as_str().unwrap_or_default());
                let mut members = [&before, &after].into_iter().filter_map(|doc| doc["config"].as_object()).flatten();
                let differs = |name: &str| before["config"][name] != after["config"][name];
                let (name, _) = members.find(|(name, _)| differs(name) && !harmless.contains(&name.as_str()))?;
                Some(format!("it changes config.{name}"))
            }
        }
    }

    fn harmless_members(&self, plugin: &str) -> &'static [&'static str] {
        match plugin {
            _ if self.plugins.is_opaque(plugin) => &[],
            _ if FUNCTIONS.contains(&plugin) => &[LOG_PHASE],
            _ => HARMLESS,
        }
    }

    fn is_anonymous(&self, consumer: &Entity) -> bool {
        let members = consumer.indexed_members();
        self.anonymous.contains(&consumer.id().to_string())
            || name_of(&members).is_some_and(|it| self.anonymous.contains(it))
    }

    /// The credentials and groups of a new customer change nobody else's rights.
    fn belongs_to_new_consumer(&self, edit: &EntityEdit) -> bool {
        let created = edit.after.as_ref().filter(|_| edit.before.is_none());
        let owner = created.and_then(|entity| foreign_id(value_at(&entity.indexed_members(), "consumer")));
        owner.and_then(|id| self.edits.get(&(Kind::CONSUMERS, id))).is_some_and(|owner| owner.before.is_none())
    }

    /// Whether a plugin that begins to apply takes the place of another one, which may be stricter.
    fn replaces_wider(&self, plugin: &Value) -> bool {
        let route = foreign_id(&plugin["route"]);
        let of_route = || match self.edits.get(&(Kind::ROUTES, route?)) {
            Some(edit) => service_of(edit.after.as_ref()?),
            None => service_of(&*self.draft.get(Kind::ROUTES, route?)?),
        };
        let service = foreign_id(&plugin["service"]).or_else(of_route);
        // The plugin of a consumer takes precedence over those of routes and services.
        let is_personal = !plugin["consumer"].is_null() || !plugin["consumer_group"].is_null();
        let covers =
            |other: Option<Uuid>, own: Option<Uuid>| other.is_none() || other == own || (is_personal && own.is_none());
        let mut others = self.restrictions.iter().filter(|(name, ..)| plugin["name"] == *name);
        others.any(|(_, other_route, other_service)| covers(*other_route, route) && covers(*other_service, service))
    }

    /// Whether an entity is deleted together with the one that it belongs to.
    fn loses_owner(&self, edit: &EntityEdit) -> bool {
        let Some(members) = edit.before.as_ref().filter(|_| edit.after.is_none()).map(|it| it.indexed_members()) else {
            return false;
        };
        let owners = [("route", Kind::ROUTES), ("service", Kind::SERVICES), ("consumer", Kind::CONSUMERS)];
        let edit_of = |(field, kind)| self.edits.get(&(kind, foreign_id(value_at(&members, field))?));
        owners.into_iter().filter_map(edit_of).any(|owner| owner.after.is_none())
    }
}

/// Returns the document of a plugin if it is enabled and may restrict access.
fn restriction(plugin: &Entity, plugins: &Plugins) -> Option<Value> {
    may_restrict_access(plugin, plugins).then(|| Value::Object(plugin.doc())).filter(|doc| doc["enabled"] != false)
}

fn service_of(route: &Entity) -> Option<Uuid> {
    foreign_id(value_at(&route.indexed_members(), "service"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kind::plugin_declaration::PluginDeclaration;

    #[test]
    fn all_code_that_can_refuse_is_assumed_to() {
        static CORS: PluginDeclaration = PluginDeclaration { name: "cors", ..PluginDeclaration::EMPTY };
        for (name, config, expected) in [
            ("cors", json!({}), false),
            ("own-login", json!({}), true),
            ("post-function", json!({"header_filter": ["return"]}), true),
            ("post-function", json!({"access": [], "log": ["return"]}), false),
        ] {
            let doc = json!({"id": Uuid::nil(), "name": name, "config": config});
            let plugin = Entity::from_doc(Kind::PLUGINS, doc.as_object().unwrap()).unwrap();
            assert_eq!(may_restrict_access(&plugin, &Plugins::new([&CORS])), expected, "{doc}");
        }
    }
}
