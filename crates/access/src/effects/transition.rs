//! The states before and after a write, and the bound on the work of comparing them.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::effects::harm::Harm;
use crate::scope::{ScopeView, service_of};
use crate::token::TokenScope;

/// Maximum number of comparisons for one write, during which other writes wait.
const COMPARISONS_MAX: usize = 50_000_000;
/// The number of comparisons that reading an entity or judging a move counts as. It also bounds the memory of a check.
pub(super) const STEP_COST: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WriteSide {
    Before,
    After,
}

/// The route and the service that select the plugins of a request. Without a route, it stands for any route that the
/// service may get.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Attachment {
    pub route: Option<Uuid>,
    pub service: Option<Uuid>,
}

pub(super) struct ScopedWrite<'a> {
    pub before: ScopeView<'a>,
    pub after: ScopeView<'a>,
    /// The order of routes on this node.
    pub order: RouteOrder,
    edits: &'a [EntityEdit],
    /// False if the writer has no scope, so that no entity is foreign.
    is_scoped: bool,
    comparisons: Cell<usize>,
}

impl<'a> ScopedWrite<'a> {
    pub(super) fn new(before: ScopeView<'a>, after: ScopeView<'a>, edits: &'a [EntityEdit]) -> Self {
        Self { before, after, order: RouteOrder::default(), edits, is_scoped: true, comparisons: Cell::new(0) }
    }

    pub(super) fn in_order(self, order: RouteOrder) -> Self {
        Self { order, ..self }
    }

    /// Returns a write by a token that may have no scope.
    pub(super) fn by(scope: Option<&'a TokenScope>, states: [&'a Draft<'a>; 2], edits: &'a [EntityEdit]) -> Self {
        static NO_SCOPE: LazyLock<TokenScope> = LazyLock::new(TokenScope::default);
        let [before, after] = states.map(|draft| ScopeView { scope: scope.unwrap_or(&*NO_SCOPE), draft, states: None });
        Self { is_scoped: scope.is_some(), ..Self::new(before, after, edits) }
    }

    pub(super) fn state(&self, side: WriteSide) -> &'a Draft<'a> {
        match side {
            WriteSide::Before => self.before.draft,
            WriteSide::After => self.after.draft,
        }
    }

    pub(super) fn edits(&self, kind: Kind) -> impl Iterator<Item = &'a EntityEdit> {
        self.edits.iter().filter(move |edit| edit.kind == kind)
    }

    pub(super) fn all_edits(&self) -> &'a [EntityEdit] {
        self.edits
    }

    /// Whether an entity was outside the scope before the write.
    pub(super) fn is_foreign(&self, kind: Kind, id: Uuid) -> bool {
        self.is_scoped && self.before.draft.get(kind, id).is_some_and(|entity| !self.before.contains(&entity))
    }

    pub(super) fn spend(&self, comparisons: usize) -> Result<(), Harm> {
        self.comparisons.set(self.comparisons.get().saturating_add(comparisons));
        if self.comparisons.get() > COMPARISONS_MAX { Err(Harm::TooLarge) } else { Ok(()) }
    }

    /// Returns the routes and services that the write has given other plugins, and the written routes.
    pub(super) fn written_attachments(&self) -> BTreeSet<Attachment> {
        let mut routes = BTreeSet::from_iter(self.edits(Kind::ROUTES).map(|edit| edit.id));
        let mut services = BTreeSet::new();
        for plugin in self.edits(Kind::PLUGINS).filter_map(|edit| edit.after.as_ref()) {
            let Attachment { route, service } = Attachment::of_plugin(&plugin.indexed_members());
            routes.extend(route);
            services.extend(service.filter(|_| route.is_none()));
        }

        let routes = routes.into_iter().filter_map(|id| self.after.draft.get(Kind::ROUTES, id));
        let of_services = services.into_iter().flat_map(|id| self.attachments_of(id));
        routes.map(|route| Attachment::of_route(&route)).chain(of_services).collect()
    }

    /// Returns a service and its routes after the write.
    pub(super) fn attachments_of(&self, service: Uuid) -> impl Iterator<Item = Attachment> {
        let routes = self.after.draft.children(Kind::ROUTES, "service", service).into_iter().map(|it| Some(it.id()));
        routes.chain([None]).map(move |route| Attachment { route, service: Some(service) })
    }

    /// Returns the attachment of a route. `None` if the router does not have it, for example because its service is disabled.
    pub(super) fn served(&self, side: WriteSide, route: Uuid) -> Option<Attachment> {
        let state = self.state(side);
        let attachment = Attachment::of_route(&*state.get(Kind::ROUTES, route)?);
        let service = attachment.service.and_then(|id| state.get(Kind::SERVICES, id));
        let is_disabled = service.is_some_and(|it| *value_at(&it.members(&["enabled"]), "enabled") == false);
        (!is_disabled).then_some(attachment)
    }

    /// Returns the served routes to which a plugin with this attachment applies after the write.
    pub(super) fn routes_within(&self, place: Attachment) -> impl Iterator<Item = Attachment> {
        let state = self.after.draft;
        let routes = match place {
            Attachment { route: Some(route), .. } => vec![route],
            Attachment { service: Some(id), .. } => {
                state.children(Kind::ROUTES, "service", id).iter().map(|route| route.id()).collect()
            }
            Attachment { .. } => state.visible(Kind::ROUTES).map(|route| route.id()).collect(),
        };
        routes.into_iter().filter_map(move |id| self.served(WriteSide::After, id)).filter(move |it| place.includes(*it))
    }

    /// Returns the attachment of the requests to which both of these apply after the write.
    pub(super) fn intersection(&self, one: Attachment, other: Attachment) -> Option<Attachment> {
        let narrower = match one.route.or(other.route) {
            Some(route) => Attachment::of_route(&*self.after.draft.get(Kind::ROUTES, route)?),
            None => Attachment { route: None, service: one.service.or(other.service) },
        };
        (one.includes(narrower) && other.includes(narrower)).then_some(narrower)
    }

    /// Returns what an attachment is compared with in the earlier state: its service, and its route if that existed.
    pub(super) fn precedents(&self, attachment: Attachment) -> Vec<Attachment> {
        let route = attachment.route.and_then(|id| self.before.draft.get(Kind::ROUTES, id));
        let service = Attachment { route: None, ..attachment };
        route.map(|route| Attachment::of_route(&route)).into_iter().chain([service]).collect()
    }
}

impl Attachment {
    pub(super) fn of_plugin(plugin: &Doc) -> Self {
        Self { route: linked(plugin, "route"), service: linked(plugin, "service") }
    }

    pub(super) fn of_route(route: &Entity) -> Self {
        Self { route: Some(route.id()), service: service_of(route) }
    }

    /// Whether a plugin with this attachment applies to the requests of `other`.
    pub(super) fn includes(self, other: Self) -> bool {
        (self.route.is_none() || self.route == other.route) && (self.service.is_none() || self.service == other.service)
    }
}

/// Returns the id in a foreign key.
pub(super) fn linked(doc: &Doc, field: &str) -> Option<Uuid> {
    doc.get(field)?.get("id")?.as_str()?.parse().ok()
}

/// Whether an edit creates or deletes its entity, or changes one of these members.
pub(super) fn changes(edit: &EntityEdit, members: &[&str]) -> bool {
    edit.before.as_ref().map(|it| it.members(members)) != edit.after.as_ref().map(|it| it.members(members))
}
