//! The page of one entity: its values, what it refers to, and what refers to it.

use std::collections::HashMap;

use futures_util::future::join;
use maud::{Html, html};
use serde_json::Value;
use tidegate_access::secrets;
use tidegate_admin_http::query::link;
use tidegate_base::clock::unix_s;
use tidegate_base::order::Order;
use tidegate_entity::Kind;
use tidegate_entity::declare::rules::is_vault_reference;
use tidegate_entity::kinds::credentials::keyauth_credential::LAST_USED_AT;
use tidegate_entity::stored::api_key::hint_of;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::write::warnings;
use tidegate_plugins::descriptions::of_plugin;

use crate::console::page::{ApiAnswer, Outcome};
use crate::console::pages::config::certificate::CertificateFacts;
use crate::console::pages::config::form::controls::sentence;
use crate::console::pages::config::form::entries::text_of;
use crate::console::pages::config::form::leaves::{FormLeaf, MASK, leaves};
use crate::console::pages::config::form::model::FormControl;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::listing::{EntityListing, heading, last_use, marks, time};
use crate::console::pages::config::progress::{read_only_notice, with_progress};
use crate::console::pages::config::stored::{OpenedEntity, StoredEntities, page_below};
use crate::console::pages::config::{customer, route_cards};
use crate::console::pages::{limits, usage};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

/// Number of the entities of one kind that are listed on the page of the entity to which they refer.
const REFERRERS_SHOWN: usize = 10;

/// References that are no foreign keys: the field of services, the kind that it names, and the field that has the name.
const NAMED_BY_SERVICES: [(&str, Kind, &str); 2] =
    [("host", Kind::UPSTREAMS, "name"), ("ca_certificates", Kind::CA_CERTIFICATES, "id")];

/// `/console/config/{kind}/{id}`. With `?secrets=shown`, secrets are not masked.
pub(super) async fn show(visit: &Visit, view: &'static KindView, key: &str) -> Outcome {
    let stored = StoredEntities(visit);
    let entity = stored.open(view, key)?;
    let (keys, referrers) = referrers(visit, &entity).await?;
    let is_consumer = view.kind == Kind::CONSUMERS;
    let (limits, usage) = if is_consumer {
        join(limits::usage::of_consumer(visit, entity.id), usage::card(visit, entity.id)).await
    } else {
        Default::default()
    };
    let is_route = view.kind == Kind::ROUTES;
    let of_route = if is_route { route_cards::cards(visit, entity.id).await } else { Html::default() };
    let doc = &entity.doc;
    let plugins = &visit.handles().plugins;
    let content = html! {
        (read_only_notice(visit))
        @if is_route { (route_cards::notice(visit, entity.id)) }
        @for warning in doc.as_object().map(|doc| warnings(view.kind, doc, plugins)).unwrap_or_default() {
            (parts::notice(Tone::Warn, parts::text(&warning)))
        }
        @for (field, title) in [("cert", "Certificate"), ("cert_alt", "Second certificate")] {
            @if let Some(certificate) = CertificateFacts::of_field(field, &doc[field]) {
                (parts::card(title, certificate.facts(unix_s())))
            }
        }
        @if is_consumer {
            section.card aria-label="State and plan" {
                dl.facts {
                    dt { "State" } dd { (customer::state(stored, entity.id)) }
                    dt { "Plan" } dd { (customer::plan(stored, entity.id)) }
                }
            }
        }
        @if view.kind.has_hashable_key() { (key_facts(stored, &entity)) }
        (limits)
        (keys)
        (parts::card("Settings", settings(stored, &entity, visit.argument("secrets") == Some("shown"))))
        (usage)
        (of_route)
        (referrers)
    };
    let lead = html! {
        (heading(view.singular)) " " (marks(view, doc))
        @if let Some(about) = entity.plugin.and_then(|plugin| of_plugin(plugin.name, "")) { " · " (sentence(about)) }
        @for (text, href) in other_pages(&entity).into_iter().filter(|(_, href)| visit.may_open(href)) { " · " a href=(href) { (text) } }
    };
    let is_editable = !view.is_membership() && (view.kind != Kind::PLUGINS || entity.plugin.is_some());
    let actions = html! {
        @if visit.may_configure() && visit.may_open(&format!("{}/edit", entity.path())) {
            @if is_consumer && !customer::is_blocked(stored, entity.id) { (visit.block_button("consumer", &entity.id.to_string())) }
            @if view.kind.has_hashable_key() { a.button href={ (entity.path()) "/rotate" } { "Rotate" } }
            a.button.danger href={ (entity.path()) "/delete" } { (view.removal()) }
            @if is_editable { a.button.primary href={ (entity.path()) "/edit" } { "Edit" } }
        }
    };
    let page = with_progress(visit, content, |content| page_below(view, entity.title.clone(), content)).await;
    Ok(page.lead(lead).actions(actions))
}

/// Returns what tells whether a key is the one in question, and whether somebody depends on it.
fn key_facts(stored: StoredEntities<'_>, key: &OpenedEntity) -> Html {
    let hint = stored.entity(key.view.kind, key.id).and_then(|entity| hint_of(&entity));
    html! {
        section.card aria-label="Owner and use" {
            dl.facts {
                dt { "Owner" }
                dd { @if let Some(id) = foreign_id(&key.doc["consumer"]) { (stored.link(Kind::CONSUMERS, id)) } }
                @if let Some(hint) = hint { dt { "Looks like" } dd.mono { (parts::name(&hint)) } }
                dt { "Last used" } dd { (last_use(&key.doc[LAST_USED_AT])) }
            }
        }
    }
}

/// Returns the values that are set, the most important first, and the names of the other fields.
fn settings(stored: StoredEntities<'_>, entity: &OpenedEntity, shows_secrets: bool) -> Html {
    let is_set =
        |leaf: &FormLeaf<'_>| !leaf.value.is_null() && leaf.value.as_array().is_none_or(|list| !list.is_empty());
    let (mut set, unset): (Vec<_>, Vec<_>) = leaves(&entity.form, &entity.doc).into_iter().partition(is_set);
    let leading = entity.view.leading;
    set.order_by_key(|leaf| leading.iter().position(|name| *name == leaf.path).unwrap_or(leading.len()));

    let doc = entity.doc.as_object().cloned().unwrap_or_default();
    let masked = Value::Object(secrets::masked(entity.view.kind, doc, &stored.0.handles().plugins));
    let masked: HashMap<_, _> = leaves(&entity.form, &masked).into_iter().map(|it| (it.path.clone(), it)).collect();
    // What stands for a value that has a secret.
    let substitute = |leaf: &FormLeaf<'_>| match masked.get(&leaf.path).filter(|_| !leaf.field.hides(leaf.value)) {
        Some(shown) if shown.value == leaf.value => None,
        Some(shown) => Some(value(stored, entity.view, shown)),
        None if is_vault_reference(leaf.value) => None,
        None => Some(html! { (MASK) }),
    };
    html! {
        dl.facts.settings {
            @for leaf in &set {
                dt.mono { (parts::text(&leaf.path)) }
                dd {
                    @match substitute(leaf) {
                        None => { (value(stored, entity.view, leaf)) },
                        Some(mask) if !stored.0.caller.sees_secrets(entity.view.kind) => { (mask) },
                        Some(_) if shows_secrets => {
                            (value(stored, entity.view, leaf)) " "
                            @if let Some(secret) = leaf.value.as_str() { (parts::copy_button(&leaf.path, secret)) " " }
                            a href=(entity.path()) { "Hide secrets" }
                        },
                        Some(mask) => {
                            (mask) " " a href={ (entity.path()) "?secrets=shown" } rel="nofollow" { "Show secrets" }
                        },
                    }
                }
            }
            dt.mono { "id" } dd.mono { (entity.id) }
            @for field in ["created_at", "updated_at", "last_used_at"] {
                @if !entity.doc[field].is_null() { dt.mono { (field) } dd { (time(&entity.doc[field])) } }
            }
        }
        @if !unset.is_empty() {
            details.unset {
                summary { "Not set: " (units::counted(unset.len() as u64, "field")) }
                p.mono.muted { (parts::text(&unset.iter().map(|leaf| &*leaf.path).collect::<Vec<_>>().join(", "))) }
            }
        }
    }
}

fn value(stored: StoredEntities<'_>, view: &KindView, leaf: &FormLeaf<'_>) -> Html {
    let named = NAMED_BY_SERVICES.into_iter().find(|(field, ..)| view.kind == Kind::SERVICES && *field == leaf.path);
    let scalar = |value: &Value| {
        let text = text_of(value);
        match named.and_then(|(_, kind, _)| stored.find(kind, &text)) {
            Some(other) => stored.link(other.kind(), other.id()),
            None if text.contains('\n') => {
                html! { div.lines { @for line in text.lines() { div { (parts::text(line)) } } } }
            }
            None if text.is_empty() => html! { span.muted { "empty" } },
            None => parts::text(&text),
        }
    };
    match (&leaf.field.control, leaf.value) {
        (FormControl::Reference(kind), key) => foreign_id(key).map(|id| stored.link(*kind, id)).unwrap_or_default(),
        (FormControl::Record(_), _) => html! { "set" },
        (_, Value::Array(elements)) => {
            html! { div.values { @for element in elements { span.tag { (scalar(element)) } " " } } }
        }
        (_, ttl) if leaf.path == "ttl" => html! { "expires in " (units::span(ttl.as_u64().unwrap_or_default())) },
        (_, other) => scalar(other),
    }
}

/// Renders the entities that refer to `entity`, grouped by kind, with buttons to create further ones. Returns the API
/// keys apart, because they lead the page of a consumer.
async fn referrers(visit: &Visit, entity: &OpenedEntity) -> Result<(Html, Html), ApiAnswer> {
    let stored = StoredEntities(visit);
    let id = entity.id.to_string();
    let views = KindView::enabled(&visit.handles().plugins);
    let field_of = |view: &KindView| Some(view.references().find(|(_, parent)| parent.kind == entity.view.kind)?.0);
    let children: Vec<(&'static KindView, &'static str)> =
        views.filter_map(|view| Some((view, field_of(view)?))).collect();
    let mut listings = Vec::new();
    for &(view, field) in &children {
        let listing =
            EntityListing::search(visit, view, Some((field, entity.id)), "", |_, _| 0..REFERRERS_SHOWN).await?;
        listings.push((listing, field, link(&view.list_path(), &[(field, Some(&id))])));
    }
    listings.extend(services_naming(stored, entity));
    listings.retain(|(listing, ..)| listing.total > 0);
    let cards = |of_keys: bool| {
        html! {
            @for (listing, field, all) in listings.iter().filter(|(listing, ..)| listing.view.kind.has_hashable_key() == of_keys) {
                (parts::card(listing.view.plural, listing.excerpt(stored, field, all)))
            }
        }
    };
    let others = html! {
        (cards(false))
        @if visit.may_configure() && !children.is_empty() {
            div.row {
                // Clients get their tokens from the plugin.
                @for (view, field) in children.iter().filter(|(view, _)| view.kind != Kind::OAUTH2_TOKENS) {
                    @let href = link(&format!("{}/new", view.list_path()), &[(field, Some(&id))]);
                    @if visit.may_open(&href) { a.button.small href=(href) { "Add " (view.singular) } }
                }
            }
        }
    };
    Ok((cards(true), others))
}

/// Returns the services that name an upstream or a CA certificate, their field, and the link to all of them.
fn services_naming(stored: StoredEntities<'_>, entity: &OpenedEntity) -> Option<(EntityListing, &'static str, String)> {
    let (field, _, key) = NAMED_BY_SERVICES.into_iter().find(|(_, kind, _)| *kind == entity.view.kind)?;
    let view = KindView::of(Kind::SERVICES)?;
    let name = entity.doc[key].as_str()?;
    let mut services = stored.all(view.kind);
    let names = |value: &Value| value == name || value.as_array().is_some_and(|ids| ids.iter().any(|id| id == name));
    services.retain(|service| service.contains(name) && service.doc().get(field).is_some_and(names));
    Some((EntityListing::of(view, &services, 0..REFERRERS_SHOWN), field, link(&view.list_path(), &[("q", Some(name))])))
}

/// Returns links to what the other pages of the console show about an entity.
fn other_pages(entity: &OpenedEntity) -> Vec<(&'static str, String)> {
    let id = entity.id;
    let requests = |filter: &str| ("Live requests", format!("/console/requests?{filter}={id}"));
    let failures = |filter: &str| ("Last failures", format!("/console/requests/failures?{filter}={id}"));
    match entity.view.kind.name {
        "routes" => vec![("Traffic", format!("/console/traffic/{id}")), requests("route"), failures("route")],
        "services" => vec![requests("service"), failures("service")],
        "consumers" => vec![
            ("Usage of limits", format!("/console/limits?consumer={id}")),
            requests("consumer"),
            ("History", format!("/console/history?entity={id}")),
        ],
        "upstreams" => vec![("Health", format!("/console/upstreams/{id}"))],
        _ => Vec::new(),
    }
}
