//! What surrounds the counters of a client: the reasons for which it is refused, its expired keys and its refusals.

use maud::{Html, html};
use tidegate_admin_http::query::link;

use crate::answers::diagnosis::{ClientDiagnosis, ClientRefusal};
use crate::console::pages::request_rows::FAILURES_PATH;
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// Number of refusals on the page.
const REFUSALS_SHOWN: usize = 5;

pub(super) fn verdict(visit: &Visit, found: &ClientDiagnosis) -> Html {
    html! {
        (parts::missing_nodes(&found.missing))
        // The reasons begin with the blocks.
        @for (at, reason) in found.reasons.iter().enumerate() {
            (parts::notice(Tone::Bad, html! {
                (parts::text(reason))
                @if let Some(block) = found.blocks.get(at) {
                    @let href = format!("/console/config/blocks/{}/delete", block.id);
                    @if visit.may_configure() && visit.may_open(&href) { " " a href=(href) { "Lift the block" } }
                }
            }))
        }
        @for note in &found.notes { (parts::notice(Tone::Warn, parts::text(note))) }
    }
}

pub(super) fn details(visit: &Visit, found: &ClientDiagnosis) -> Html {
    html! {
        @for limit in &found.left_out {
            p.hint {
                "Not shown: " (parts::name(limit.plugin.instance_name.as_deref().unwrap_or(&limit.plugin.name)))
                ". To see its counter, add the " code { (limit.needs) } " to a search on the page Limits."
            }
        }
        @for key in &found.expired_keys {
            (parts::notice(Tone::Warn, html! {
                @match key.name.as_ref().or(key.key_hint.as_ref()) {
                    Some(title) => { "The API key " strong { (parts::name(title)) } }
                    None => { "An API key" }
                }
                " expired at " (parts::time(key.expires_at.unwrap_or_default().saturating_mul(1000))) "."
            }))
        }
        @if !found.refusals.is_empty() {
            h3 { "Latest refusals" }
            (parts::table("Latest refusals", &["Time", "Status", "Request", "Refused by", "Client IP"], html! {
                @for refusal in found.refusals.iter().take(REFUSALS_SHOWN) { (row(visit, refusal)) }
            }))
        }
    }
}

fn row(visit: &Visit, refusal: &ClientRefusal) -> Html {
    let href = link(FAILURES_PATH, &[("request_id", Some(&refusal.request_id))]);
    html! {
        tr {
            td.nowrap.muted { (parts::time(refusal.time_ms)) }
            td { (parts::badge(Tone::Warn, &refusal.status.to_string())) }
            td.mono { (visit.link(&href, parts::name(&format!("{} {}", refusal.method, refusal.uri)))) }
            td {
                @let name = parts::name(refusal.plugin.as_deref().unwrap_or("gateway"));
                @match refusal.plugin_id {
                    Some(id) => { (visit.link(&format!("/console/config/plugins/{id}"), name)) }
                    None => { (name) }
                }
                @if let Some(reason) = &refusal.reason { span.below { (parts::text(reason)) } }
            }
            td.mono { (refusal.client_ip) }
        }
    }
}
