//! `GET /debug/routes`: each route with the protections that apply to it, and whether it is open.
//!
//! The plugin chains of the snapshot say which instances run, and `PluginFacts` what each of them does. The path is not
//! below `/routes`, where every segment is the name of a route.

mod exemption;
mod plugins;
mod row;
mod source;
mod survey;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::StatusCode;
use serde_json::Value;
use tidegate_access::effects::review;
use tidegate_admin_http::query::{QueryArguments, encode_offset, link};
use tidegate_admin_http::reply::{self, ReplyResult};
use tidegate_admin_http::typed;
use tidegate_base::pace;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::installed;
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::compiled::BuildError;
use uuid::Uuid;

use crate::answers::route_table::{RouteAccess, RouteTable};
use crate::caller::Caller;
use crate::endpoints::route_table::source::EntitySource;
use crate::endpoints::route_table::survey::RouteSurvey;
use crate::handles::AdminHandles;

/// Number of characters of a name that decide the position of its route. The position is part of a URL.
const ORDERED_CHARS: usize = 100;
/// Number of routes that are reviewed together, while writes wait.
const REVIEWED_AT_ONCE: usize = 16;

/// The routes that a table lists.
struct RouteSelection {
    /// Whether only routes that are open, or may be, are listed.
    only_open: bool,
    /// A part of the name, a host, a path or the expression, in lower case.
    search: String,
    after: Option<RoutePosition>,
    size: usize,
}

/// The beginning of a route's name, and its id.
type RoutePosition = (String, Uuid);

/// Responds with one page of the table.
pub(crate) async fn list(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> ReplyResult {
    let selection = RouteSelection {
        only_open: query.is_on("open"),
        search: query.first("search").unwrap_or_default().to_lowercase(),
        after: query.offset()?,
        size: query.size()?,
    };
    handles.live.wait_for(handles.ledger.read(Catalog::revision)).await;
    let Some(snapshot) = handles.live.load() else {
        return Ok(reply::message(StatusCode::SERVICE_UNAVAILABLE, "the node has no configuration yet"));
    };

    let source = EntitySource::Node(Arc::clone(&handles.ledger), caller.clone());
    let work = move || table(&RouteSurvey::new(&snapshot, &source, &snapshot.broken_plugins), &selection);
    let mut table = match pace::run_in_background(work).await {
        Ok(table) => table,
        Err(panic) => return Ok(reply::unexpected(&panic)),
    };
    table.next = table.offset.as_deref().map(|offset| {
        let [size, open, search] = ["size", "open", "search"].map(|name| (name, query.first(name)));
        link("/debug/routes", &[size, open, search, ("offset", Some(offset))])
    });
    Ok(typed::ok(table))
}

/// Returns the whole table for the entities of a declarative file, and the routes and protections that `builder` cannot
/// compile. Such a protection is judged by its config, because a node may have the secret that this process lacks.
///
/// Only protections are built, so that no logging plugin opens its file.
pub fn of_file(entities: &[Arc<Entity>], mut builder: SnapshotBuilder) -> (RouteTable, Vec<BuildError>) {
    let is_protection = |plugin: &Entity| {
        plugin.text_member("name").is_some_and(|name| installed::facts(&name).protection_kind().is_some())
    };
    let built = entities.iter().filter(|entity| entity.kind() != Kind::PLUGINS || is_protection(entity));
    let (snapshot, mut errors) = builder.update(EntitiesInForce::All(built.cloned().collect()), Revision::new(1, 1));
    errors.retain(|error| [Kind::ROUTES, Kind::PLUGINS].contains(&error.kind));

    let all = RouteSelection { only_open: false, search: String::new(), after: None, size: usize::MAX };
    let none_broken = BTreeSet::new();
    let source = EntitySource::File(Box::new(Catalog::of(entities.iter().cloned(), Revision::default())));
    let table = table(&RouteSurvey::new(&snapshot, &source, &none_broken), &all);
    (table, errors)
}

/// Judges all routes for the counts, and keeps and describes only those of the page.
fn table(survey: &RouteSurvey<'_>, selection: &RouteSelection) -> RouteTable {
    let mut table = RouteTable::default();
    let mut page = BTreeMap::new();
    let mut has_more = false;
    for route in survey.source.all(Kind::ROUTES).into_iter().filter(|route| survey.source.shows(route)) {
        pace::yield_point();
        let verdict = verdict::of(survey, &route);
        table.count(&verdict.access.into());
        let position = position(&route);
        if selection.after.as_ref().is_none_or(|it| position > *it) && selection.includes(&route, verdict.access) {
            page.insert(position, (route, verdict));
        }
        if page.len() > selection.size {
            page.pop_last();
            has_more = true;
        }
    }
    if has_more {
        table.offset = page.last_key_value().map(|(position, _)| encode_offset(position));
    }

    let ids = Vec::from_iter(page.values().map(|(route, _)| route.id()));
    let reviews = ids.chunks(REVIEWED_AT_ONCE).flat_map(|routes| {
        survey.source.read(|draft| review::routes::of(draft, survey.snapshot, routes, survey.source.scope()))
    });
    let rows = page.into_values().zip(reviews);
    table.data = rows.map(|((route, verdict), review)| row::of(survey, &route, verdict, review)).collect();
    table
}

fn position(route: &Entity) -> RoutePosition {
    (route.text_member("name").unwrap_or_default().chars().take(ORDERED_CHARS).collect(), route.id())
}

impl RouteSelection {
    fn includes(&self, route: &Entity, access: RouteAccess) -> bool {
        (!self.only_open || access <= RouteAccess::Unknown) && (self.search.is_empty() || self.finds(route))
    }

    fn finds(&self, route: &Entity) -> bool {
        let fields = ["name", "expression", "hosts", "paths"];
        let members = route.members(&fields);
        let values = fields.into_iter().flat_map(|field| match value_at(&members, field) {
            Value::Array(list) => list.as_slice(),
            single => std::slice::from_ref(single),
        });
        values.filter_map(Value::as_str).any(|text| text.to_lowercase().contains(&self.search))
    }
}

#[cfg(test)]
mod tests;
