//! The page of all routes with the protections that apply to each.

use maud::{Html, html};
use tidegate_admin_http::query::link;

use crate::answers::route_table::{ListedRoute, RouteAccess, RoutePlugin, RouteTable};
use crate::console::page::{Outcome, Page, Section};
use crate::console::pages::paging::{Paging, search_form};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

const PATH: &str = "/console/protection";
const COLUMNS: &[&str] = &["Route", "Access", "Matches", "Service", "What applies"];

/// `/console/protection`
pub(crate) async fn show(visit: &Visit) -> Outcome {
    let search = visit.argument("q");
    let open = visit.argument("open").map(|_| "1");
    let offset = visit.argument("offset");
    let size = Paging::SIZE.to_string();
    let arguments = [("size", Some(size.as_str())), ("search", search), ("open", open), ("offset", offset)];
    let table = visit.get::<RouteTable>(&link("/debug/routes", &arguments)).await?;

    let href =
        |open: Option<&str>, offset: Option<&str>| link(PATH, &[("q", search), ("open", open), ("offset", offset)]);
    let tone = if table.open + table.unknown > 0 { Tone::Warn } else { Tone::Good };
    let content = html! {
        @if table.total > 0 { (parts::notice(tone, table.sentence())) }
        (search_form(visit, PATH, "Name, host or path", open.map(|value| ("open", value)).as_slice()))
        @if table.total == 0 {
            (parts::empty("No routes yet", html! { "They appear here once the configuration has some." }))
        } @else if table.data.is_empty() {
            (parts::empty("Nothing found", html! { a href=(PATH) { "List all routes" } }))
        } @else {
            div.card.wrapping.protection {
                @let rows = html! { @for route in &table.data { (row(route)) } };
                (parts::table("Routes and their protection", COLUMNS, rows))
                @if offset.is_some() || table.offset.is_some() {
                    nav.paging aria-label="Pages" {
                        @if offset.is_some() { a href=(href(open, None)) { "First" } }
                        @if let Some(next) = &table.offset { a href=(href(open, Some(next))) rel="next" { "Next" } }
                    }
                }
            }
        }
    };
    let tabs = [("All", href(None, None), open.is_none()), ("Open", href(Some("1"), None), open.is_some())];
    Ok(Page::new(Section::Configuration, "Protection of routes", content)
        .parent("Configuration", "/console/config")
        .lead("What applies to each route. A route is open if no plugin stops a client without a credential.")
        .actions(parts::tabs("Routes", &tabs)))
}

/// Returns a button that leads to the page, if the visitor may open it.
pub(super) fn button(visit: &Visit) -> Html {
    html! { @if visit.may_open(PATH) { a.button href=(PATH) { "Which routes are open?" } } }
}

/// Returns the access with a capital, to begin a sentence.
fn access_word(route: &ListedRoute) -> &'static str {
    match route.access.known() {
        Some(RouteAccess::Open) => "Open",
        Some(RouteAccess::Unknown) | None => "Unknown",
        Some(RouteAccess::Protected) => "Protected",
        Some(RouteAccess::Closed) => "Closed",
    }
}

fn row(route: &ListedRoute) -> Html {
    let (tone, word) = match route.access.known() {
        Some(RouteAccess::Open) if route.intended && !route.has_hole() => (Tone::Neutral, "Public"),
        Some(RouteAccess::Protected) if !route.exposed_by.is_empty() => (Tone::Bad, "Exposed"),
        Some(RouteAccess::Protected) if route.except.is_some() => (Tone::Good, "Protected, except"),
        Some(RouteAccess::Open) => (Tone::Bad, access_word(route)),
        Some(RouteAccess::Unknown) | None => (Tone::Warn, access_word(route)),
        Some(RouteAccess::Protected) => (Tone::Good, access_word(route)),
        Some(RouteAccess::Closed) => (Tone::Neutral, access_word(route)),
    };
    html! {
        tr {
            th scope="row" {
                a href={ "/console/config/routes/" (route.id) } {
                    (parts::name(route.name.as_deref().unwrap_or(&route.id.to_string())))
                }
            }
            td { (parts::badge(tone, word)) }
            td { @for condition in route.matches.conditions() { div { (parts::text(&condition)) } } }
            td.service {
                @if let Some(service) = &route.service {
                    a href={ "/console/config/services/" (service.id) } { (parts::entity_name(service)) }
                }
            }
            td.applies {
                @if let Some(except) = &route.except { div { strong { "Protected, except " } (parts::condition(except)) } }
                @if let Some(reason) = &route.reason { div { (access_word(route)) " because " (parts::text(reason)) } }
                @for finding in route.findings() { div { strong { (parts::sentence(&finding)) } } }
                @for plugin in &route.plugins { div { (described(plugin)) } }
                @for counts in &route.per_consumer { div { (parts::text(&counts.name)) ": " (counts.phrase()) } }
                @for plugin in &route.inactive { div.muted { "Not in effect: " (described(plugin)) } }
                @if let Some(note) = &route.note { div.muted { (parts::sentence(note)) } }
            }
        }
    }
}

fn described(plugin: &RoutePlugin) -> Html {
    html! {
        a href={ "/console/config/plugins/" (plugin.id) } { (parts::text(&plugin.name)) }
        " (" (plugin.scope) ")"
        @if let Some(summary) = &plugin.summary { ": " (parts::text(summary)) }
        @if let Some(text) = &plugin.condition { "; only if " (parts::condition(text)) }
        @if let Some(remark) = &plugin.remark { "; " (remark) }
    }
}
