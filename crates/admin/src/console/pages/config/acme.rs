//! The names of the plugin `acme`, above the list of certificates.

use maud::{Markup, html};
use serde_json::Value;

use crate::console::parts::{self, Tone, items, string};
use crate::console::visit::Visit;

/// Number of names that the table shows.
const NAMES_MAX: usize = 100;

/// Returns a table of the names, the failing ones first; nothing if there are none.
pub(super) async fn names(visit: &Visit) -> Markup {
    let answer = visit.get("/acme/names").await.unwrap_or_default();
    let mut names: Vec<&Value> = items(&answer["data"]).iter().collect();
    names.sort_by_key(|name| name["last_error"].is_null());
    let time = |unix_s: &Value| unix_s.as_u64().map(|unix_s| parts::time(unix_s.saturating_mul(1_000)));
    let rows = html! {
        @for name in names.iter().take(NAMES_MAX) {
            tr {
                td { (parts::name(string(&name["host"]))) }
                td { (badge(string(&name["state"]))) }
                @for member in ["expires_at", "next_attempt_at"] {
                    td { @if let Some(time) = time(&name[member]) { (time) } @else { "–" } }
                }
                td { (parts::name(string(&name["node"]))) }
            }
            @if let Some(error) = name["last_error"].as_str() {
                tr.continued { td.hint colspan="5" { "Last error: " (parts::text(error)) } }
            }
        }
    };
    let table = html! {
        (parts::table("Names of ACME", &["Name", "State", "Expires", "Next order", "Node"], rows))
        @if names.len() > NAMES_MAX {
            p.hint { "These are " (NAMES_MAX) " of " (names.len()) " names. " code { "GET /acme/names" } " lists all." }
        }
    };
    html! { @if !names.is_empty() { (parts::card("Ordered by ACME", table)) } }
}

fn badge(state: &str) -> Markup {
    let (tone, text) = match state {
        "valid" => (Tone::Good, "Valid"),
        "own_certificate" => (Tone::Good, "Your certificate"),
        "ordering" => (Tone::Warn, "Ordering"),
        "waiting" => (Tone::Warn, "Waiting"),
        "not_renewed" => (Tone::Warn, "Not renewed"),
        _ => (Tone::Bad, "Failing"),
    };
    parts::badge(tone, text)
}
