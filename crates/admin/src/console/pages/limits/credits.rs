//! The credits of the searched client or of all, and the form that revokes one.

use http::Method;
use maud::{Html, html};
use tidegate_entity::Kind;

use crate::answers::usage::{CreditPage, CreditRow, CreditState};
use crate::console::page::Outcome;
use crate::console::pages::limits::cells::{self, PATH};
use crate::console::pages::limits::search::ClientSearch;
use crate::console::parts::{self, Tone, segment, units};
use crate::console::visit::Visit;

/// Returns a page of credits, or nothing if there are none. The card of the usage shows what is wrong with a search.
pub(super) async fn card(visit: &Visit, client: &ClientSearch) -> Html {
    let target = client.link("/usage/credits", &[("size", Some("10")), ("offset", visit.argument("offset"))]);
    let Some(page) = visit.shared::<CreditPage>(&target).await.ok().filter(|page| !page.data.is_empty()) else {
        return html! {};
    };
    let mut columns = vec!["Client", "Applies to", "State", ">Amount", "Given", "Window ends"];
    columns.extend(visit.may_write().then_some(">Take back"));
    html! {
        section #credits .card.counters {
            h2 { "Credits" }
            (parts::table("Credits", &columns, html! { @for credit in &page.data { (row(visit, client, credit)) } }))
            @if let Some(offset) = &page.offset {
                nav.paging aria-label="Pages" { a href=(client.link(PATH, &[("offset", Some(offset))])) { "Older credits" } }
            }
        }
    }
}

pub(crate) async fn revoke(visit: &Visit, id: &str) -> Outcome {
    let answer = visit.call(Method::DELETE, &format!("/usage/credits/{}", segment(id)), None).await;
    Ok(match answer.ok() {
        Ok(_) => ClientSearch::back(visit).notice(Tone::Good, "The credit was revoked on all nodes."),
        Err(answer) => ClientSearch::back(visit).notice(Tone::Bad, answer.message()),
    })
}

fn row(visit: &Visit, client: &ClientSearch, credit: &CreditRow) -> Html {
    let counter = &credit.counter;
    let is_active = credit.state == CreditState::Active;
    let [limit_by, identifier] = [&counter.limit_by, &counter.identifier].map(|it| it.as_deref().unwrap_or_default());
    let plugin = counter.plugin.map(|plugin| cells::document(visit, Kind::PLUGINS, plugin.id)).unwrap_or_default();
    let question = format!("Revoke the credit of {}?", units::count(credit.amount));
    html! {
        tr id={ "credit-" (credit.id) } {
            th scope="row" { (cells::client(visit, limit_by, identifier, credit.user.as_deref())) }
            td { (cells::scope_of(visit, &plugin)) }
            td { (parts::badge(if is_active { Tone::Good } else { Tone::Neutral }, credit.state.as_str())) }
            td.num {
                strong { (units::count(credit.amount)) }
                span.below {
                    @if let Some(unit) = &counter.unit { (parts::name(unit)) " " }
                    @if let Some(period) = &counter.period { "per " (parts::name(period)) }
                }
            }
            @for at in [credit.created_at, counter.window_end] {
                td.minor.muted { @if let Some(at) = at { (parts::time(at.saturating_mul(1000))) } }
            }
            @if visit.may_write() {
                td.controls {
                    @if is_active {
                        form method="post" action={ (PATH) "/credits/" (credit.id) "/revoke" } data-confirm=(question) {
                            (visit.csrf_field()) (client.back_field())
                            button.small.danger { "Revoke" }
                        }
                    }
                }
            }
        }
    }
}
