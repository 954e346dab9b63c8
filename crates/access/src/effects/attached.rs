//! The enabled plugins of routes and services in both states of a write, and their precedence. Each is read once.

use std::cell::{LazyCell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use serde_json::Value;
use tidegate_entity::catalog::search::PluginPlace::{self, Attached, Consumer, Global, Group};
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::counting::{PluginLayer, SharedCounters};
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::weakening::Weakening;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts};
use tidegate_entity::kinds::plugin::is_for_streams_only;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::kinds::setting_tags::PLUGIN_INTENT;
use tidegate_entity::kinds::streams::has_stream_protocol;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::bundled::{definition, runs_for_streams};
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::effects::harm::Harm;
use crate::effects::labels::{self, Labels, RelabelledClient};
use crate::effects::parsed_configs::config_of;
use crate::effects::transition::{Attachment, STEP_COST, ScopedWrite, WriteSide, linked};

/// Maximum number of instances that `narrower_than` reads for each kind of owner: routes and services, groups, and
/// consumers. It keeps a write fast when many consumers have an instance.
const NARROWER_READ_MAX: usize = 200;

pub(super) type AttachedPlugins = Rc<[Rc<AttachedPlugin>]>;

#[derive(Clone)]
pub(super) struct AttachedPlugin {
    pub entity: Arc<Entity>,
    pub name: String,
    pub facts: &'static PluginFacts,
    pub attachment: Attachment,
    pub audience: PluginAudience,
    pub is_foreign: bool,
    /// Whether it runs for requests, and for streams.
    pub traffic: [bool; 2],
    /// `None` also for a condition of a newer release, which fails each request and so lets none pass.
    pub condition: Option<Arc<PluginCondition>>,
    config: OnceCell<Arc<Value>>,
    layer: OnceCell<PluginLayer>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PluginAudience {
    All,
    Group(Uuid),
    Consumer(Uuid),
}

pub(super) struct PluginIndex<'a> {
    write: &'a ScopedWrite<'a>,
    by_owner: RefCell<BTreeMap<(WriteSide, &'static str, Uuid), AttachedPlugins>>,
    by_name: RefCell<BTreeMap<(WriteSide, PluginPlace, String), AttachedPlugins>>,
    /// The plugins for all consumers, by their route or else their service. `None` has the global ones.
    shared: RefCell<BTreeMap<(WriteSide, Option<Uuid>), AttachedPlugins>>,
    conditional: OnceCell<Vec<Rc<AttachedPlugin>>>,
}

impl AttachedPlugin {
    /// `None` if the plugin is disabled.
    pub(super) fn read(entity: &Arc<Entity>, is_foreign: bool) -> Option<Self> {
        let is_enabled = *value_at(&entity.members(&["enabled"]), "enabled") != false;
        is_enabled.then(|| Self::as_if_enabled(entity, is_foreign))
    }

    pub(super) fn as_if_enabled(entity: &Arc<Entity>, is_foreign: bool) -> Self {
        let doc = entity.members(&["name", "protocols", "route", "service", "consumer", "consumer_group"]);
        let name = value_at(&doc, "name").as_str().unwrap_or_default();
        let group = linked(&doc, "consumer_group").map(PluginAudience::Group);
        Self {
            entity: Arc::clone(entity),
            name: name.to_owned(),
            facts: installed::facts(name),
            attachment: Attachment::of_plugin(&doc),
            audience: group.or(linked(&doc, "consumer").map(PluginAudience::Consumer)).unwrap_or(PluginAudience::All),
            is_foreign,
            traffic: [!is_for_streams_only(&doc), runs_for_streams(&doc)],
            condition: entity.condition().ok().flatten(),
            config: OnceCell::new(),
            layer: OnceCell::new(),
        }
    }

    pub(super) fn config(&self) -> &Value {
        self.config.get_or_init(|| config_of(&self.entity))
    }

    /// Whether at most one of the two runs for a request. Shadows and stacked quotas run beside the ordinary instance.
    pub(super) fn competes_with(&self, other: &Self) -> bool {
        self.name == other.name && self.layer() == other.layer()
    }

    /// Whether both are instances of one plugin, whatever their labels.
    pub(super) fn is_same_plugin(&self, other: &Self) -> bool {
        parts_of(&self.name).plugin == parts_of(&other.name).plugin
    }

    pub(super) fn is_meant_to_replace(&self) -> bool {
        PLUGIN_INTENT.is_set_to(&self.entity.members(&["tags"]), "replace")
    }

    /// Whether the instance never runs. Its only effect is to replace another, so that is its purpose.
    pub(super) fn is_exemption(&self) -> bool {
        self.runs(&Labels::default()) == Ok(false)
    }

    /// Whether the instance exists to replace another. For everybody, a labelled one that never runs may only be turned off.
    pub(super) fn is_exception(&self) -> bool {
        let may_be_turned_off = self.audience == PluginAudience::All && parts_of(&self.name).label.is_some();
        (self.is_exemption() && !may_be_turned_off) || self.is_meant_to_replace()
    }

    pub(super) fn is_quota(&self) -> bool {
        self.facts.shared_counters(self.config()).iter().any(|it| matches!(it, SharedCounters::Quota { .. }))
    }

    /// Returns how this instance admits more than `other`, with which it competes.
    pub(super) fn weakening_of(&self, other: &Self) -> Option<Weakening> {
        if Arc::ptr_eq(&self.entity, &other.entity) {
            return None;
        }
        other.facts.weakening(other.config(), self.config())
    }

    /// Returns the fields that the condition reads.
    pub(super) fn tested_fields(&self) -> &[ConditionField] {
        self.condition.as_ref().map_or(&[], |condition| condition.fields())
    }

    pub(super) fn tests(&self, is_meant: fn(&ConditionField) -> bool) -> bool {
        self.tested_fields().iter().any(is_meant)
    }

    /// Returns the value of the condition, or true without one.
    pub(super) fn runs(&self, known: &dyn FieldSource) -> Result<bool, Undecided> {
        self.condition.as_ref().map_or(Ok(true), |it| it.holds_in_any_reading(known, &ConditionBudget::default()))
    }

    /// Whether this instance provably skips only requests that `other` skips too, each with its own labels.
    pub(super) fn covers(&self, other: &Self, [own, others]: [&Labels; 2]) -> bool {
        match (&self.condition, &other.condition) {
            (Some(new), Some(old)) => new.covers(old, [own, others], &ConditionBudget::default()),
            _ => matches!(self.runs(own), Ok(true) | Err(Undecided::Failed(_))),
        }
    }

    /// As `covers`, on all routes and whatever labels they get.
    pub(super) fn always_covers(&self, other: &Self) -> bool {
        self.covers(other, [&Labels::default(); 2])
    }

    /// Whether the turn of this instance may come before that of `other`.
    pub(super) fn may_precede(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|it| Some(definition(&it.name)?.declaration.priority));
        self.name != other.name && own.zip(others).is_none_or(|(own, others)| own >= others)
    }

    pub(super) fn is_login(&self) -> bool {
        self.facts.protection_kind() == Some(ProtectionKind::Authentication)
    }

    /// Whether the instance may find the consumer of a request.
    pub(super) fn may_identify(&self) -> bool {
        self.is_login() || self.facts.protection_kind() == Some(ProtectionKind::Code)
    }

    pub(super) fn is_custom(&self) -> bool {
        self.facts.category == PluginCategory::Custom
    }

    /// Returns the status with which the instance answers in place of the service, if that is its purpose.
    pub(super) fn fixed_status(&self) -> Option<u64> {
        self.config()["status_code"].as_u64()
    }

    pub(super) fn forwarded_path(&self) -> ForwardedPath {
        self.facts.forwarding.map_or(ForwardedPath::Unchanged, |it| (it.path)(self.config().into()))
    }

    /// As `forwarded_path`, if only some requests of a route meet the instance.
    pub(super) fn occasional_path(&self) -> ForwardedPath {
        match self.forwarded_path() {
            ForwardedPath::Fixed(_) | ForwardedPath::Unknown => ForwardedPath::Unknown,
            ForwardedPath::Unchanged | ForwardedPath::Answered | ForwardedPath::Diverted => ForwardedPath::Unchanged,
        }
    }

    pub(super) fn identity_headers(&self) -> Vec<&str> {
        self.facts.forwarding.map(|it| (it.identity_headers)(self.config().into())).unwrap_or_default()
    }

    pub(super) fn removed_headers(&self) -> Vec<&str> {
        self.facts.forwarding.map(|it| (it.removed_headers)(self.config().into())).unwrap_or_default()
    }

    /// Of competing plugins, the one with the greater rank runs. Between groups of one rank, their names decide.
    pub(super) fn rank(&self) -> (u8, u8, bool) {
        let Attachment { route, service } = self.attachment;
        let audience = match self.audience {
            PluginAudience::All => 0,
            PluginAudience::Group(_) => 1,
            PluginAudience::Consumer(_) => 2,
        };
        let links = u8::from(route.is_some()) + u8::from(service.is_some()) + u8::from(audience > 0);
        (links, audience, route.is_some())
    }

    pub(super) fn layer(&self) -> &PluginLayer {
        self.layer.get_or_init(|| self.facts.layer(self.config()))
    }
}

impl PluginAudience {
    pub(super) fn of(client: &RelabelledClient<'_>) -> Self {
        client.consumer.map_or(Self::Group(client.edit.id), Self::Consumer)
    }
}

impl<'a> PluginIndex<'a> {
    pub(super) fn new(write: &'a ScopedWrite<'a>) -> Self {
        Self {
            write,
            by_owner: RefCell::default(),
            by_name: RefCell::default(),
            shared: RefCell::default(),
            conditional: OnceCell::new(),
        }
    }

    /// Returns the plugins of the route and the service, for any consumer.
    pub(super) fn at(&self, side: WriteSide, attachment: Attachment) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let of_route = self.of_owner(side, "route", attachment.route);
        let of_service = self.of_owner(side, "service", attachment.service);
        self.write.spend(of_route.len() + of_service.len())?;

        let all = of_route.iter().chain(of_service.iter().filter(|it| it.attachment.route.is_none()));
        Ok(all.filter(|it| it.attachment.includes(attachment)).cloned().collect())
    }

    /// Returns the plugins whose foreign key `field` has this id.
    pub(super) fn of_owner(&self, side: WriteSide, field: &'static str, id: Option<Uuid>) -> AttachedPlugins {
        let Some(id) = id else { return Rc::default() };
        let read = || {
            let children = self.write.state(side).children(Kind::PLUGINS, field, id);
            children.iter().filter_map(|entity| self.read(entity)).collect()
        };
        Rc::clone(self.by_owner.borrow_mut().entry((side, field, id)).or_insert_with(read))
    }

    /// Returns the foreign plugins without a route and a service that `plugin` may outrank.
    pub(super) fn unattached_below(&self, plugin: &AttachedPlugin) -> Vec<Rc<AttachedPlugin>> {
        let (links, ..) = plugin.rank();
        let places: &[PluginPlace] = if links > 1 { &[Global, Group, Consumer] } else { &[Global] };
        let named = places.iter().flat_map(|place| self.named(WriteSide::Before, *place, &plugin.name).to_vec());
        named.filter(|it| it.is_foreign && it.attachment == Attachment::default()).collect()
    }

    pub(super) fn named(&self, side: WriteSide, place: PluginPlace, name: &str) -> AttachedPlugins {
        let read = || self.read_all(side, self.write.state(side).plugins_named(place, name)).into();
        Rc::clone(self.by_name.borrow_mut().entry((side, place, name.to_owned())).or_insert_with(read))
    }

    /// As `named`, with any label.
    pub(super) fn of_plugin(&self, side: WriteSide, place: PluginPlace, plugin: &str) -> Vec<Rc<AttachedPlugin>> {
        let names = self.write.state(side).plugin_names(place).into_iter();
        names.filter(|it| parts_of(it).plugin == plugin).flat_map(|it| self.named(side, place, it).to_vec()).collect()
    }

    /// As `of_plugin`, without the instances that have this very name.
    pub(super) fn with_other_labels(&self, side: WriteSide, place: PluginPlace, name: &str) -> Vec<Rc<AttachedPlugin>> {
        let names = self.write.state(side).plugin_names(place).into_iter();
        let others = names.filter(|it| *it != name && parts_of(it).plugin == parts_of(name).plugin);
        others.flat_map(|it| self.named(side, place, it).to_vec()).collect()
    }

    /// Returns the instances named `name` that would replace `plugin` after the write, if `plugin` had that name.
    pub(super) fn narrower_than(&self, plugin: &AttachedPlugin, name: &str) -> Vec<Rc<AttachedPlugin>> {
        let ids = [Attached, Group, Consumer]
            .into_iter()
            .flat_map(|place| self.write.after.draft.plugins_named(place, name).into_iter().take(NARROWER_READ_MAX));
        let mut all = self.read_all(WriteSide::After, ids);
        all.retain(|it| it.rank() > plugin.rank());
        all.retain(|it| self.write.intersection(it.attachment, plugin.attachment).is_some());
        all
    }

    /// Returns the exceptions among the instances that `narrower_than` finds.
    pub(super) fn exceptions_from(&self, plugin: &AttachedPlugin, name: &str) -> Vec<Rc<AttachedPlugin>> {
        self.narrower_than(plugin, name).into_iter().filter(|it| it.is_exception()).collect()
    }

    /// Returns the plugins for all consumers that apply to an attachment, also those that others replace there.
    pub(super) fn for_everybody(&self, side: WriteSide, attachment: Attachment) -> Vec<Rc<AttachedPlugin>> {
        let state = self.write.state(side);
        let mut plugins = Vec::new();
        for owner in [attachment.route, attachment.service, None].into_iter().collect::<BTreeSet<_>>() {
            let ids = || match owner {
                Some(owner) => state.plugins_attached_to(owner),
                None => state.plugin_names(Global).into_iter().flat_map(|it| state.plugins_named(Global, it)).collect(),
            };
            let mut cache = self.shared.borrow_mut();
            let of_owner = cache.entry((side, owner)).or_insert_with(|| self.read_all(side, ids()).into());
            plugins.extend(of_owner.iter().filter(|it| it.attachment.includes(attachment)).cloned());
        }
        plugins
    }

    /// As `for_everybody`, and with the `personal` plugins of an audience.
    pub(super) fn applicable(
        &self,
        side: WriteSide,
        attachment: Attachment,
        audience: PluginAudience,
    ) -> Vec<Rc<AttachedPlugin>> {
        let mut plugins = self.for_everybody(side, attachment);
        plugins.extend(self.personal(side, audience).into_iter().filter(|it| it.attachment.includes(attachment)));
        plugins
    }

    /// Returns the plugins of a group, or those of a consumer and its groups.
    pub(super) fn personal(&self, side: WriteSide, audience: PluginAudience) -> Vec<Rc<AttachedPlugin>> {
        let owners = match audience {
            PluginAudience::All => Vec::new(),
            PluginAudience::Group(group) => vec![("consumer_group", Some(group))],
            PluginAudience::Consumer(id) => {
                let memberships = self.write.state(side).children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer", id);
                let groups = memberships.iter().map(|it| ("consumer_group", it.reference("consumer_group")));
                groups.chain([("consumer", Some(id))]).collect()
            }
        };
        owners.into_iter().flat_map(|(field, id)| self.of_owner(side, field, id).to_vec()).collect()
    }

    /// Returns the plugins that have a condition after the write.
    pub(super) fn conditional(&self) -> &[Rc<AttachedPlugin>] {
        let ids = || self.write.after.draft.plugins_with_condition(&[Global, Attached, Group, Consumer]);
        self.conditional.get_or_init(|| self.read_all(WriteSide::After, ids()))
    }

    /// Returns the plugins whose condition may skip more requests of a client than before.
    pub(super) fn escaped_by(&self, client: &RelabelledClient<'_>) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let mut plugins = self.personal(WriteSide::After, PluginAudience::of(client));
        plugins.extend(self.conditional().iter().filter(|it| it.audience == PluginAudience::All).cloned());
        plugins.retain(|it| it.tests(ConditionField::is_of_login));
        self.write.spend(self.conditional().len() + STEP_COST * plugins.len())?;

        let [old, new] =
            [WriteSide::Before, WriteSide::After].map(|side| client.add_to(Labels::default(), self.write, side));
        plugins.retain(|it| !it.covers(it, [&new, &old]));
        Ok(plugins)
    }

    /// Returns the `selected` plugins, except those whose condition is false for all requests of the route.
    pub(super) fn running(
        &self,
        side: WriteSide,
        attachment: Attachment,
        audience: PluginAudience,
    ) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let labels = LazyCell::new(|| labels::at(self.write, side, attachment));
        let mut plugins = self.selected(side, attachment, audience)?;
        plugins.retain(|it| it.condition.is_none() || it.runs(&*labels) != Ok(false));
        Ok(plugins)
    }

    /// Returns those of the `eligible` plugins that no other replaces.
    pub(super) fn selected(
        &self,
        side: WriteSide,
        attachment: Attachment,
        audience: PluginAudience,
    ) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let all = self.eligible(side, attachment, audience)?;
        let is_replaced =
            |plugin: &AttachedPlugin| all.iter().any(|it| it.rank() > plugin.rank() && it.competes_with(plugin));
        Ok(all.iter().filter(|plugin| !is_replaced(plugin)).cloned().collect())
    }

    /// Returns those of the `applicable` plugins that can run for the requests or streams of a route.
    pub(super) fn eligible(
        &self,
        side: WriteSide,
        attachment: Attachment,
        audience: PluginAudience,
    ) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let route = attachment.route.and_then(|id| self.write.state(side).get(Kind::ROUTES, id));
        let is_stream = route.is_some_and(|route| has_stream_protocol(&route.members(&["protocols"])));
        let mut all = self.applicable(side, attachment, audience);
        all.retain(|plugin| plugin.traffic[usize::from(is_stream)]);
        self.write.spend(STEP_COST + all.len() * all.len())?;
        // Streams ignore conditions.
        if is_stream {
            for plugin in all.iter_mut().filter(|it| it.condition.is_some()) {
                Rc::make_mut(plugin).condition = None;
            }
        }
        Ok(all)
    }

    /// Returns the plugins for all consumers that compete with `plugin` on some route or service after the write.
    pub(super) fn rivals(&self, plugin: &AttachedPlugin) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
        let side = WriteSide::After;
        let mut rivals = match self.write.intersection(plugin.attachment, plugin.attachment) {
            Some(route) if route.route.is_some() => self.for_everybody(side, route),
            Some(_) => [Global, Attached].iter().flat_map(|it| self.named(side, *it, &plugin.name).to_vec()).collect(),
            None => Vec::new(),
        };
        self.write.spend(rivals.len())?;
        rivals.retain(|it| it.entity.id() != plugin.entity.id() && it.name == plugin.name);
        if plugin.attachment != Attachment::default() {
            rivals.retain(|it| self.write.intersection(it.attachment, plugin.attachment).is_some());
        }
        rivals.retain(|it| it.competes_with(plugin));
        Ok(rivals)
    }

    /// Returns the enabled ones among the plugins with these ids.
    pub(super) fn read_all(&self, side: WriteSide, ids: impl IntoIterator<Item = Uuid>) -> Vec<Rc<AttachedPlugin>> {
        let entities = ids.into_iter().filter_map(|id| self.write.state(side).get(Kind::PLUGINS, id));
        entities.filter_map(|entity| self.read(&entity)).collect()
    }

    /// `None` if the plugin is disabled.
    pub(super) fn read(&self, entity: &Arc<Entity>) -> Option<Rc<AttachedPlugin>> {
        AttachedPlugin::read(entity, self.write.is_foreign(Kind::PLUGINS, entity.id())).map(Rc::new)
    }
}

/// Returns the plugin and the label in a name. A dot in the name of a custom plugin begins no label.
pub(super) fn parts_of(name: &str) -> PluginName<'_> {
    let is_labelled = name.contains('.') && installed::bundled_definition(name).is_some();
    if is_labelled { PluginName::split(name) } else { PluginName { plugin: name, label: None } }
}
