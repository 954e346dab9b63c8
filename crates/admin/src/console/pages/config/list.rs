//! The overview of all kinds with a search through them, and the list of one kind.

use maud::{Html, html};
use tidegate_access::right::Right;
use tidegate_admin_http::query::link;
use tidegate_entity::Kind;
use tidegate_entity::descriptions::of_kind as description;
use uuid::Uuid;

use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::config::form::controls::sentence;
use crate::console::pages::config::kinds::{CONFIG_PATH, GROUPS, KindView};
use crate::console::pages::config::listing::EntityListing;
use crate::console::pages::config::progress::{read_only_notice, with_progress};
use crate::console::pages::config::stored::StoredEntities;
use crate::console::pages::config::{acme, leaked_key};
use crate::console::pages::paging::{Paging, search_form};
use crate::console::pages::protection;
use crate::console::parts::{self, units};
use crate::console::visit::Visit;

/// Number of entities of each kind that the search through all kinds shows.
const FOUND_PER_KIND: usize = 5;

/// `/console/config`
pub(super) async fn overview(visit: &Visit) -> Outcome {
    let content = match visit.argument("q") {
        Some(search) => found_in_all_kinds(visit, search).await?,
        // The entities of a scope have to be counted one by one.
        None if visit.caller.identity.scope().is_some() => visit.in_background(kinds).await?,
        None => kinds(visit),
    };
    let content = html! {
        (read_only_notice(visit))
        @if let Some(scope) = visit.caller.identity.scope() {
            p.hint {
                "Your token is limited to"
                @for (label, values) in [("tags", &scope.tags), ("hosts", &scope.hosts), ("paths", &scope.paths)] {
                    @if !values.is_empty() { " " (label) " " code { (parts::text(&values.join(", "))) } }
                }
                "."
            }
        }
        (search_form(visit, CONFIG_PATH, "Name, host, path, tag or id", &[]))
        (content)
    };
    let actions = html! {
        @if visit.may_configure() && visit.may_read(Right::ROUTING) {
            a.button href={ (CONFIG_PATH) "/routes/new" } { "New route" }
            a.button href={ (CONFIG_PATH) "/services/new" } { "New service" }
            a.button.primary href={ (CONFIG_PATH) "/publish" } { "Publish a service" }
        }
    };
    Ok(Page::new(Section::Configuration, "Configuration", content).actions(actions))
}

/// `/console/config/{kind}`. An argument with the name of a foreign key selects the entities that refer to its id.
pub(super) async fn of_kind(visit: &Visit, view: &'static KindView) -> Outcome {
    let stored = StoredEntities(visit);
    let path = view.list_path();
    let search = visit.argument("q");
    let parent = view.references().find_map(|(field, parent)| {
        visit.argument(field)?.parse::<Uuid>().ok().map(|id| (field, parent, id, id.to_string()))
    });
    let filter = parent.as_ref().map(|(field, .., id)| (*field, id.as_str()));
    let selected = parent.as_ref().map(|(field, _, id, _)| (*field, *id));
    let shown = |visit: &Visit, total| Paging::of(visit, total).positions();
    let listing = EntityListing::search(visit, view, selected, search.unwrap_or_default(), shown).await?;
    let paging = Paging::of(visit, listing.total);
    let arguments: Vec<_> = filter.iter().map(|(field, id)| (*field, Some(*id))).collect();
    let may_create = visit.may_configure() && visit.may_open(&format!("{path}/new"));
    let actions = html! {
        @if view.kind == Kind::SERVICES && may_create { a.button href={ (CONFIG_PATH) "/publish" } { "Publish a service" } }
        @if view.kind == Kind::ROUTES { (protection::button(visit)) }
        @if may_create {
            a.button.primary href=(link(&format!("{path}/new"), &arguments)) { "New " (view.singular) }
        }
    };
    let ordered = if view.kind == Kind::CERTIFICATES { acme::names(visit).await } else { Html::default() };
    let content = html! {
        (read_only_notice(visit))
        (ordered)
        (search_form(visit, &path, &format!("Search {}", view.several()), filter.as_slice()))
        @if view.kind == Kind::CONSUMERS || view.kind.has_hashable_key() { (leaked_key::form(visit)) }
        @if let Some((_, parent, id, _)) = &parent {
            p {
                "Only those of the " (parent.singular) " " (stored.link(parent.kind, *id)) ". "
                a href=(link(&path, &[("q", search)])) { "Show all " (view.several()) }
            }
        }
        @if listing.total > 0 {
            div.card { (listing.table(stored, "")) (paging.links(visit, &path)) }
        } @else if search.is_some() {
            (parts::empty("Nothing found", html! {
                "Try fewer words, or " a href=(path) { "list all " (view.several()) } "."
                @if view.kind.has_hashable_key() { " The search knows the last four characters of a key; for a whole key, use Find key." }
            }))
        } @else {
            (parts::empty(&format!("No {} yet", view.several()), html! {
                @if may_create { "Create the first one with the button above." }
                @else { "They appear here once the configuration has some." }
            }))
        }
    };
    let page = with_progress(visit, content, |content| Page::new(view.section(), view.plural, content)).await;
    let lead = sentence(description(view.kind.name, "").unwrap_or_default());
    Ok(page.parent("Configuration", CONFIG_PATH).lead(lead).actions(actions))
}

fn kinds(visit: &Visit) -> Html {
    let is_shown =
        |view: &&KindView| view.is_enabled(&visit.handles().plugins) && visit.may_read(Right::of_kind(view.kind));
    html! {
        @for (heading, views) in GROUPS.iter().filter(|(_, views)| views.iter().any(|view| is_shown(&view))) {
            section.kinds {
                h2 { (heading) }
                ul.tiles {
                    @for view in views.iter().filter(is_shown) {
                        @let count = StoredEntities(visit).count(view.kind);
                        li.tile {
                            div.head {
                                a href=(view.list_path()) { (view.plural) }
                                span.count.muted[count == 0] { (units::count(count as u64)) }
                            }
                            p.hint { (sentence(description(view.kind.name, "").unwrap_or_default())) }
                        }
                    }
                }
            }
        }
    }
}

async fn found_in_all_kinds(visit: &Visit, search: &str) -> Result<Html, ApiAnswer> {
    let views: Vec<_> = KindView::enabled(&visit.handles().plugins).collect();
    let mut listings = Vec::new();
    for view in views {
        listings.push(EntityListing::search(visit, view, None, search, |_, _| 0..FOUND_PER_KIND).await?);
    }
    listings.retain(|listing| listing.total > 0);
    Ok(html! {
        @for listing in &listings {
            @let all = link(&listing.view.list_path(), &[("q", Some(search))]);
            @let table = listing.excerpt(StoredEntities(visit), "", &all);
            (parts::card(listing.view.plural, table))
        }
        @if listings.is_empty() {
            (parts::empty("Nothing found", html! {
                "Try fewer words. Secrets and the configs of plugins are not searched."
            }))
        }
    })
}
