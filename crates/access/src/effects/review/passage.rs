//! What a client without a credential meets on a route, and what the plugins there do to the forwarded request.

use std::rc::Rc;

use serde_json::Value;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::{Authentication, Code, Limit, Restriction};
use tidegate_entity::kind::plugin_facts::stranger::{AnonymousGroups, Stranger, StrangerFate};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::transition::{Attachment, ScopedWrite, WriteSide};

/// The ends of the names that Lua code has for the statuses 401 and 403.
const REFUSAL_NAMES: [&str; 2] = ["UNAUTHORIZED", "FORBIDDEN"];

/// The plugins that a request without a credential meets on one route, and which of them refuse it.
pub(super) struct Passage {
    /// The plugins that run for a client without a consumer.
    pub running: Vec<Rc<AttachedPlugin>>,
    /// A login that refuses the client. Which kind of credential it asks for does not matter.
    login: Option<Rc<AttachedPlugin>>,
    /// The other plugins that refuse the client.
    restrictions: Vec<Rc<AttachedPlugin>>,
    /// The anonymous consumer as whom the client passes the logins.
    pub guest: Option<Uuid>,
    pub path: ForwardedPath,
}

impl Passage {
    pub(super) fn of(
        write: &ScopedWrite<'_>,
        plugins: &PluginIndex<'_>,
        side: WriteSide,
        route: Attachment,
    ) -> Result<Self, Harm> {
        let state = write.state(side);
        let running = plugins.running(side, route, PluginAudience::All)?;
        let path = running.iter().map(|it| it.forwarded_path()).max().unwrap_or(ForwardedPath::Unchanged);

        let mut stranger = Stranger::default();
        let mut login = None;
        let mut optional_login = None;
        for plugin in running.iter().filter(|it| it.facts.protection_kind() == Some(Authentication)) {
            match plugin.facts.fate_of(&stranger, plugin.config()) {
                StrangerFate::Passes | StrangerFate::Undecided => {}
                StrangerFate::Refused | StrangerFate::NobodyPasses => login = Some(plugin),
                // Without its anonymous consumer, a login responds with status 500.
                StrangerFate::PassesAs(key) => match guest_named(state, &key).filter(|id| !is_blocked(state, *id)) {
                    Some(guest) => optional_login = Some((plugin, guest)),
                    None => login = Some(plugin),
                },
            }
        }

        let guest = if login.is_none() { optional_login.map(|(_, guest)| guest) } else { None };
        stranger.consumer = guest.map(|guest| groups_of(state, guest));
        let met = match guest {
            Some(guest) => plugins.running(side, route, PluginAudience::Consumer(guest))?,
            None => running.clone(),
        };
        let mut restrictions = Vec::from_iter(met.into_iter().filter(|plugin| restricts(plugin, &stranger)));
        // A plugin that refuses only the anonymous consumer makes the optional logins mandatory.
        if restrictions.iter().any(|it| it.audience != PluginAudience::All) {
            restrictions.retain(|it| it.audience == PluginAudience::All);
            login = optional_login.map(|(plugin, _)| plugin);
        }
        let login = login.cloned();
        Ok(Self { running, login, restrictions, guest, path })
    }

    pub(super) fn is_open(&self) -> bool {
        self.login.is_none() && self.restrictions.is_empty()
    }

    /// Returns a protection that only `other` has, if `other` is strictly better protected. `None` if each route has a
    /// protection of its own: the two are then alternatives, like a login for the internet and an IP list for the office.
    pub(super) fn lacks<'o>(&self, other: &'o Self) -> Option<&'o Rc<AttachedPlugin>> {
        if !self.is_within(other) {
            return None;
        }
        // A restriction such as `acl` may be there to refuse the anonymous consumer.
        let needs_credential = self.login.is_some() || (self.guest.is_some() && !self.restrictions.is_empty());
        if !needs_credential && other.login.is_some() {
            return other.login.as_ref();
        }
        other.restrictions.iter().find(|it| !self.has_restriction(&it.name))
    }

    /// Whether `other` has each protection of this passage.
    pub(super) fn is_within(&self, other: &Self) -> bool {
        (self.login.is_none() || other.login.is_some())
            && self.restrictions.iter().all(|it| other.has_restriction(&it.name))
    }

    fn has_restriction(&self, name: &str) -> bool {
        self.restrictions.iter().any(|it| it.name == name)
    }
}

/// Whether a plugin other than a login refuses a stranger.
pub(super) fn restricts(plugin: &AttachedPlugin, stranger: &Stranger) -> bool {
    match plugin.facts.protection_kind() {
        Some(Restriction) => plugin.facts.fate_of(stranger, plugin.config()) != StrangerFate::Passes,
        Some(Code) => plugin.facts.loophole(plugin.config()).is_none() && (plugin.is_custom() || refusals(plugin) > 0),
        Some(Authentication | Limit) | None => false,
    }
}

/// Returns how often the Lua code in a config names a status from 400 to 499.
pub(super) fn refusals(plugin: &AttachedPlugin) -> usize {
    if !plugin.facts.has_functions() {
        return 0;
    }
    let phases = ConfigView::from(plugin.config()).0;
    let functions = phases.values().filter_map(Value::as_array).flatten().filter_map(Value::as_str);
    let words = functions.flat_map(|code| code.split(|character: char| !character.is_ascii_alphanumeric()));
    words.filter(|word| matches!(word.parse::<u16>(), Ok(400..500)) || REFUSAL_NAMES.contains(word)).count()
}

/// Returns the consumer that the value of `config.anonymous` names.
pub(super) fn guest_named(state: &Draft<'_>, key: &str) -> Option<Uuid> {
    let by_id = key.parse().ok().and_then(|id| state.get(Kind::CONSUMERS, id));
    Some(by_id.or_else(|| state.by_key(Kind::CONSUMERS, "username", key))?.id())
}

/// Whether a consumer has a block without an end. Any other block ends without a write, and so without a warning.
pub(super) fn is_blocked(state: &Draft<'_>, consumer: Uuid) -> bool {
    state.children(Kind::BLOCKS, "consumer", consumer).iter().any(|block| !has_end(block))
}

pub(super) fn has_end(block: &Entity) -> bool {
    !value_at(&block.doc(), "expires_at").is_null()
}

fn groups_of(state: &Draft<'_>, consumer: Uuid) -> AnonymousGroups {
    let acls = state.children(Kind::ACLS, "consumer", consumer);
    let of_acls = Vec::from_iter(acls.iter().filter_map(|acl| Some(acl.text_member("group")?.into_owned())));
    let memberships = state.children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer", consumer);
    let groups = memberships.iter().filter_map(|it| state.get(Kind::CONSUMER_GROUPS, it.reference("consumer_group")?));
    let names = groups.filter_map(|group| Some(group.text_member("name")?.into_owned()));
    AnonymousGroups { all: of_acls.iter().cloned().chain(names).collect(), of_acls }
}
