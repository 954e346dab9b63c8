//! The frame around the pages, and the pages that need no session: sign-in, refusals, and the closed console.

use maud::{DOCTYPE, Html, html};

use crate::console::assets::{ICON, SCRIPT, STYLE};
use crate::console::page::{ApiAnswer, PageDocument, Section};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// The entries of the navigation, each with its label, its URL path, and the SVG path of its 16 by 16 icon.
const NAVIGATION: &[(Section, &str, &str, &str)] = &[
    (
        Section::Cluster,
        "Cluster",
        "/console",
        "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2c-3.5 3-3.5 9 0 12 3.5-3 3.5-9 0-12M2 8h12",
    ),
    (Section::Services, "Services", "/console/config/services", "M8 2l5.5 3v6L8 14l-5.5-3V5zM2.5 5 8 8l5.5-3M8 8v6"),
    (Section::Routes, "Routes", "/console/config/routes", "M2 8h4l4-4h4M6 8l4 4h4"),
    (
        Section::Consumers,
        "Consumers",
        "/console/config/consumers",
        "M8 2.5a2.75 2.75 0 1 0 0 5.5 2.75 2.75 0 0 0 0-5.5M3 13.5c.5-4.5 9.5-4.5 10 0",
    ),
    (Section::Limits, "Limits", "/console/limits", "M3.4 13a6 6 0 1 1 9.2 0M8 9.5l2.5-3"),
    (Section::Usage, "Usage", "/console/usage", "M3 13.5V9M8 13.5v-11M13 13.5V6"),
    (Section::Traffic, "Traffic", "/console/traffic", "M1.5 8h3l2-5 3 10 2-5h3"),
    (Section::Models, "Models", "/console/models", "M2.5 3h11v8h-6l-3 2.5V11h-2zM5.5 7h5"),
    (
        Section::Upstreams,
        "Upstreams",
        "/console/upstreams",
        "M2.5 2.5h11v4.5h-11zM2.5 9h11v4.5h-11zM5 4.75h.1M5 11.25h.1",
    ),
    (Section::Requests, "Live requests", "/console/requests", "M2 5h11l-2.5-2.5M14 11H3l2.5 2.5"),
    (Section::Explain, "Explain", "/console/explain", "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5 14 14"),
    (Section::Configuration, "Configuration", "/console/config", "M2 4h12M2 8h12M2 12h12M10.5 2.5v3M5 6.5v3M9 10.5v3"),
    (Section::Rollouts, "Rollouts", "/console/rollouts", "M2 13.5h4V10h4V6.5h4v-4"),
    (Section::History, "History", "/console/history", "M5.5 3 2.5 6l3 3M2.5 6h7.25a3.75 3.75 0 0 1 0 7.5H6"),
    (
        Section::Tokens,
        "Tokens",
        "/console/tokens",
        "M5 8a2.75 2.75 0 1 0 0 5.5A2.75 2.75 0 0 0 5 8M7 8.8l6-6.3M11 4.6l2 2",
    ),
];

/// Returns a page in the frame. `notice`: the result of the form that led here.
pub(super) fn framed(visit: &Visit, page: &PageDocument, notice: Option<&(Tone, String)>) -> Html {
    let main = html! {
        main #content .stack tabindex="-1" data-updates[page.is_live] {
            (heading(visit, page))
            @if let Some((tone, sentence)) = notice {
                div role="status" { (parts::notice(*tone, parts::text(sentence))) }
            }
            (page.content)
        }
    };
    let body = html! {
        @if visit.is_anonymous() {
            div.frame.alone { header.side { (brand()) } (main) }
        } @else {
            div.frame { (side(visit, page.section)) (main) }
        }
    };
    document(&page.title, body)
}

/// Returns the page for an error of the Admin API.
pub(super) fn error(answer: &ApiAnswer) -> PageDocument {
    let title = answer.status.canonical_reason().unwrap_or("Error");
    let content = html! {
        @if !answer.message().eq_ignore_ascii_case(title) {
            (parts::notice(Tone::Bad, parts::text(answer.message())))
        }
        p { "Go back, or open the " a href="/console" { "first page" } "." }
    };
    PageDocument { status: answer.status, ..PageDocument::new(title.to_owned(), content) }
}

/// Returns the form that asks for the token. `next`: the page to open afterwards.
pub(super) fn sign_in(next: &str, has_failed: bool) -> Html {
    let form = html! {
        form.stack method="post" action="/console/sign-in" {
            input type="hidden" name="next" value=(next);
            div.field {
                label for="token" { "Admin token" }
                input #token type="password" name="token" required autofocus autocomplete="current-password"
                    aria-invalid=[has_failed.then_some("true")] aria-describedby="token-hint";
                @if has_failed {
                    p #token-hint .error { "The token is not valid. Check it, and try again." }
                } @else {
                    p #token-hint .hint {
                        "A named token, the value of " code { "admin_token" } ", or that of " code { "admin_token_readonly" } " to only look."
                    }
                }
            }
            button.primary { "Sign in" }
        }
    };
    gate("Sign in", form)
}

/// Returns the page of a console that shows nothing because no token is set.
pub(super) fn closed() -> Html {
    let content = html! {
        p { "The console can change the whole gateway, so on this address it opens only with a token. Set one, and restart the node:" }
        pre { "export TIDEGATE_ADMIN_TOKEN=$(openssl rand -hex 32)" }
        p.hint {
            "Or set " code { "admin_token" } " in the configuration file. Clients of the Admin API then need the token, too."
        }
    };
    gate("The console needs a token", content)
}

/// Returns the page for a request that was not executed.
pub(super) fn refused(reason: &str) -> Html {
    gate("Nothing was changed", html! { p { (reason) } p { a href="/console" { "Open the console" } } })
}

fn gate(title: &str, content: Html) -> Html {
    document(title, html! { main.gate { (brand()) div.card.stack { h1 { (title) } (content) } } })
}

fn document(title: &str, body: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (parts::visible(title)) " · tidegate" }
                link rel="icon" href=(ICON.href);
                link rel="stylesheet" href=(STYLE.href);
                script type="module" src=(SCRIPT.href) {}
            }
            body { (body) }
        }
    }
}

fn brand() -> Html {
    html! { span.brand { img src=(ICON.href) alt="" width="24" height="24"; "tidegate" } }
}

fn side(visit: &Visit, current: Option<Section>) -> Html {
    let node = &visit.handles().queries;
    let is_readable = |(_, _, href, _): &(Section, &str, &str, &str)| visit.may_open(href);
    html! {
        header.side {
            a.skip href="#content" { "Skip to the content" }
            (brand())
            nav aria-label="Console" {
                @for (section, name, href, symbol) in NAVIGATION.iter().copied().filter(is_readable) {
                    a href=(href) aria-current=[(current == Some(section)).then_some("page")] {
                        svg viewBox="0 0 16 16" aria-hidden="true" { path d=(symbol) {} }
                        (name)
                    }
                }
            }
            div.whoami {
                p.origin { "Node " (parts::name(&node.node_id)) br; "tidegate " (env!("CARGO_PKG_VERSION")) }
                @if let Some(token) = visit.caller.identity.token() {
                    p.origin { "Token " (parts::name(&token.name)) br; "Role " (token.role.name()) @if token.scope.is_some() { ", with a scope" } }
                }
                @if !visit.may_write() { span.tag { "Read-only" } }
                @if visit.session.has_cookie {
                    form method="post" action="/console/sign-out" { (visit.csrf_field()) button.small { "Sign out" } }
                }
            }
        }
    }
}

fn heading(visit: &Visit, page: &PageDocument) -> Html {
    html! {
        div.heading {
            div.titles {
                @if !page.parents.is_empty() {
                    nav.parents aria-label="Pages above" {
                        @for (name, href) in &page.parents { a href=(href) { (parts::name(name)) } }
                    }
                }
                h1 { (parts::name(&page.title)) }
                @if let Some(lead) = &page.lead { p.lead { (lead) } }
            }
            div.row {
                span #connection role="status" {}
                @if !visit.is_anonymous() { button.small type="button" data-pause hidden { "Pause" } }
                @if let Some(actions) = &page.actions { (actions) }
            }
        }
    }
}
