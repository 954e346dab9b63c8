//! What a client without a credential meets on a route, and what the plugins there do to the forwarded request.

use std::cell::LazyCell;
use std::rc::Rc;

use serde_json::Value;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::{Authentication, Code, Limit, Restriction};
use tidegate_entity::kind::plugin_facts::stranger::{AnonymousGroups, Stranger, StrangerFate};
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::Undecided;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::labels::{self, Labels};
use crate::effects::review::example::ExampleRequest;
use crate::effects::review::variants::Coverage;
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
    /// The protections above that only some requests meet, because of their conditions.
    partial: Vec<Rc<AttachedPlugin>>,
    /// The passage without these.
    weakest: Option<Box<Self>>,
}

impl Passage {
    pub(super) fn of(
        write: &ScopedWrite<'_>,
        plugins: &PluginIndex<'_>,
        side: WriteSide,
        route: Attachment,
    ) -> Result<Self, Harm> {
        let entity = route.route.and_then(|id| write.state(side).get(Kind::ROUTES, id));
        let coverage = |plugin: &AttachedPlugin, labels: &Labels| Coverage::of(plugin, entity.as_deref(), labels);
        let mut passage = Self::with(write, plugins, (side, route), &coverage)?;
        if !passage.partial.is_empty() {
            let least = |plugin: &AttachedPlugin, labels: &Labels| match coverage(plugin, labels) {
                Coverage::Part => Coverage::Nothing,
                whole => whole,
            };
            passage.weakest = Some(Box::new(Self::with(write, plugins, (side, route), &least)?));
        }
        Ok(passage)
    }

    /// Returns the passage of one request.
    pub(super) fn of_request(
        write: &ScopedWrite<'_>,
        plugins: &PluginIndex<'_>,
        (side, route): (WriteSide, Attachment),
        request: &ExampleRequest,
    ) -> Result<Self, Harm> {
        let coverage = |plugin: &AttachedPlugin, labels: &Labels| {
            if request.meets(plugin, labels) == Ok(false) { Coverage::Nothing } else { Coverage::All }
        };
        let mut passage = Self::with(write, plugins, (side, route), &coverage)?;

        let labels = passage.with_client(labels::at(write, side, route), write.state(side));
        let ends_request = |plugin: &Rc<AttachedPlugin>| match request.meets(plugin, &labels) {
            Ok(false) => false,
            Ok(true) | Err(Undecided::Unknown) => !plugin.forwarded_path().reaches_service(),
            Err(_) => true,
        };
        if passage.running.iter().any(ends_request) {
            passage.path = ForwardedPath::Answered;
        }
        Ok(passage)
    }

    /// `coverage` decides for the plugins that have a condition.
    fn with(
        write: &ScopedWrite<'_>,
        plugins: &PluginIndex<'_>,
        (side, route): (WriteSide, Attachment),
        coverage: &dyn Fn(&AttachedPlugin, &Labels) -> Coverage,
    ) -> Result<Self, Harm> {
        let state = write.state(side);
        let labels = LazyCell::new(|| labels::at(write, side, route));
        let always_runs = |plugin: &AttachedPlugin| plugin.condition.is_none() || plugin.runs(&*labels) == Ok(true);
        let running = plugins.running(side, route, PluginAudience::All)?;
        let path = running.iter().map(|it| if always_runs(it) { it.forwarded_path() } else { it.occasional_path() });
        let path = path.max().unwrap_or(ForwardedPath::Unchanged);
        let mut passage = Self {
            running: running.clone(),
            login: None,
            restrictions: Vec::new(),
            guest: None,
            path,
            partial: Vec::new(),
            weakest: None,
        };

        let mut stranger = Stranger::default();
        let mut login = None;
        let mut optional_login = None;
        for plugin in running.iter().filter(|it| it.is_login()) {
            match if always_runs(plugin) { Coverage::All } else { coverage(plugin, &labels) } {
                Coverage::Nothing => continue,
                Coverage::Part => passage.partial.push(Rc::clone(plugin)),
                Coverage::All => {}
            }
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
        passage.login = login.cloned();
        passage.guest = guest;
        for plugin in met.into_iter().filter(|plugin| restricts(plugin, &stranger)) {
            let is_for_guest = guest.is_some() && singles_out(&plugin);
            if !always_runs(&plugin) {
                // A fixed response for some requests retires or hides them. It admits no clients that a hole could mimic.
                if plugin.fixed_status().is_some() && !is_for_guest {
                    continue;
                }
                match coverage(&plugin, &passage.with_client(labels.clone(), state)) {
                    Coverage::Nothing => continue,
                    Coverage::Part => passage.partial.push(Rc::clone(&plugin)),
                    Coverage::All => {}
                }
            }
            // A plugin that refuses only the anonymous consumer makes the optional logins mandatory.
            if is_for_guest {
                passage.login = optional_login.map(|(login, _)| Rc::clone(login));
            } else {
                passage.restrictions.push(plugin);
            }
        }
        Ok(passage)
    }

    /// Adds what is known about a client that has passed the logins.
    fn with_client(&self, labels: Labels, state: &Draft<'_>) -> Labels {
        match self.guest {
            Some(guest) => labels::with_consumer(labels.without_login(), state, guest),
            None if self.login.is_none() => labels.without_login(),
            None => labels,
        }
    }

    pub(super) fn weakest(&self) -> &Self {
        self.weakest.as_deref().unwrap_or(self)
    }

    /// As `lacks`, for any two requests of the routes that have the same method and client.
    pub(super) fn may_lack<'o>(&self, other: &'o Self) -> Option<&'o Rc<AttachedPlugin>> {
        let [own, others] = [self, other].map(|passage| {
            passage.partial.iter().map(|it| (&it.name, it.condition.as_ref().map(|it| it.text()))).collect::<Vec<_>>()
        });
        let tests_target =
            |it: &Rc<AttachedPlugin>| it.tests(|field| matches!(field, ConditionField::Path | ConditionField::Host));
        // Both requests then skip the same plugins.
        if own == others && !self.partial.iter().any(tests_target) {
            return self.lacks(other).or_else(|| self.weakest().lacks(other.weakest()));
        }
        self.weakest().lacks(other)
    }

    pub(super) fn has_login(&self) -> bool {
        self.login.is_some()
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

/// Whether a plugin is there for certain consumers: by its scope, or as a fixed response with a condition on them.
pub(super) fn singles_out(plugin: &AttachedPlugin) -> bool {
    plugin.audience != PluginAudience::All
        || (plugin.tests(ConditionField::is_of_login) && plugin.fixed_status().is_some())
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
