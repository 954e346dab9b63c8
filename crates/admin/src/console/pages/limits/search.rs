//! The search for a client, which takes all arguments of `/usage`.

use std::collections::BTreeSet;

use maud::{Html, html};
use tidegate_admin_http::query::{QueryArguments, link};
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::console::page::Page;
use crate::console::pages::limits::cells::{self, PATH};
use crate::console::visit::Visit;
use crate::endpoints::usage::current_limits::counted_header;
use crate::endpoints::usage::selection::{ClientIp, FILTERS, IDENTIFIERS, credential_kinds};

/// Maximum number of header names under which a text is searched.
const HEADERS_MAX: usize = 20;

/// The arguments of `/usage` that select the searched counters; none without a search.
pub(super) struct ClientSearch(pub Vec<(&'static str, String)>);

impl ClientSearch {
    /// Reads the fields of the search form.
    pub(super) fn of(visit: &Visit) -> Self {
        let mut search = Self::named_in(&visit.query);
        let typed = visit.argument("q").map(|text| meanings(visit, text)).unwrap_or_default();
        search.0.retain(|(name, _)| *name == "header" || typed.iter().all(|(other, _)| other != name));
        search.0.splice(..0, typed);
        search
    }

    pub(super) fn named_in(fields: &QueryArguments) -> Self {
        let values = |name: &'static str| fields.all(name).map(move |value| (name, value.trim().to_owned()));
        Self(IDENTIFIERS.into_iter().chain(FILTERS).flat_map(values).filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Returns `path` with these arguments and `more`.
    pub(super) fn link(&self, path: &str, more: &[(&str, Option<&str>)]) -> String {
        let own = self.0.iter().map(|(name, value)| (*name, Some(value.as_str())));
        link(path, &Vec::from_iter(own.chain(more.iter().copied())))
    }

    /// Returns the hidden field with which `back` leads to this search.
    pub(super) fn back_field(&self) -> Html {
        html! { input type="hidden" name="back" value=(self.link("", &[]).trim_start_matches('?')); }
    }

    /// Leads to the search from which a form was posted.
    pub(super) fn back(visit: &Visit) -> Page {
        let query = QueryArguments::parse(visit.field("back"));
        Page::redirect(&query.map_or_else(|_| PATH.to_owned(), |query| Self::named_in(&query).link(PATH, &[])))
    }
}

pub(super) fn form(visit: &Visit) -> Html {
    const LABEL: &str = "Consumer, IP address or header value";
    let names = || IDENTIFIERS.into_iter().chain(FILTERS);
    html! {
        form.stack.explain role="search" action=(PATH) {
            div.row {
                input.long type="search" name="q" value=[visit.argument("q")] aria-label=(LABEL) placeholder=(LABEL);
                button { "Show usage" }
            }
            details open[names().any(|name| visit.argument(name).is_some() && !["consumer", "ip"].contains(&name))] {
                summary { "Search by several fields" }
                div.options {
                    @for name in names() {
                        label.field {
                            (name)
                            input type="text" name=(name) value=[visit.argument(name)] autocapitalize="off"
                                spellcheck="false" placeholder=[(name == "header").then_some("NAME:VALUE")];
                        }
                    }
                }
            }
        }
    }
}

/// Returns the arguments that the text in the search field stands for.
fn meanings(visit: &Visit, text: &str) -> Vec<(&'static str, String)> {
    let exists = |kind: Kind| cells::exists(visit, kind, text);
    let is_id = text.parse::<Uuid>().is_ok();
    let name = match text {
        _ if exists(Kind::CONSUMERS) => "consumer",
        _ if ClientIp::parse(text).is_some() => "ip",
        // The further meanings would show which foreign entities and limits exist.
        _ if visit.caller.identity.scope().is_some() => "consumer",
        _ if is_id && credential_kinds().any(exists) => "credential",
        _ if exists(Kind::SERVICES) => "service",
        _ if exists(Kind::ROUTES) => "route",
        _ if text.starts_with('/') => "path",
        _ if is_recent_user(visit, text) => "consumer",
        _ if text.contains(':') => "header",
        _ => {
            let headers = Vec::from_iter(limiting_headers(visit).map(|name| ("header", format!("{name}:{text}"))));
            if !headers.is_empty() {
                return headers;
            }
            if is_id { "credential" } else { "consumer" }
        }
    };
    vec![(name, text.to_owned())]
}

fn is_recent_user(visit: &Visit, subject: &str) -> bool {
    visit.handles().cluster.counters().is_some_and(|counters| !counters.users().find(&[], Some(subject)).is_empty())
}

/// Returns the names of the headers by which limits count.
fn limiting_headers(visit: &Visit) -> impl Iterator<Item = String> {
    let plugins = visit
        .handles()
        .ledger
        .read(|catalog| Vec::from_iter(catalog.all(Kind::PLUGINS).filter(|plugin| plugin.contains("header")).cloned()));
    let names = plugins.iter().filter_map(|plugin| counted_header(&plugin.doc().into()).map(str::to_ascii_lowercase));
    BTreeSet::from_iter(names).into_iter().take(HEADERS_MAX)
}
