//! The page Rollouts: the list, and one rollout with its changes, its `course`, and the forms that `start` and end it.

mod course;
mod evidence;
mod start;

use http::Method;
use maud::{Html, html};
use tidegate_admin_http::reply;
use tidegate_proto::rollout::RolloutState;

use crate::answers::rollouts::{RolloutList, RolloutSummary, RolloutView};
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::history::change_card;
use crate::console::pages::paging::Paging;
use crate::console::parts::{self, Tone, segment, units};
use crate::console::visit::Visit;

const PATH: &str = "/console/rollouts";

/// `/console/rollouts`
pub(crate) async fn list(visit: &Visit) -> Outcome {
    let rollouts = visit.get::<RolloutList>("/rollouts").await?;
    let rows = html! {
        @for rollout in &rollouts.data {
            tr id={ "rollout-" (rollout.id) } {
                th scope="row" { a href=(page_path(&rollout.name)) { (parts::name(&rollout.name)) } }
                td { (badge(rollout)) }
                td.nowrap { (units::counted(rollout.change_count as u64, "change")) }
                td.reason.muted { (parts::text(rollout.reason.as_deref().unwrap_or_default())) }
                td { (parts::name(&rollout.actor)) }
                td.muted { (parts::time(rollout.created_at * 1_000)) }
            }
        }
    };
    let content = html! {
        div #rollouts .card.wrapping data-live {
            @if rollouts.data.is_empty() {
                (parts::empty("No rollouts", html! { "Create one with the commands below." }))
            } @else {
                (parts::table("Rollouts, newest first", &["Rollout", "State", "Changes", "Reason", "Creator", "Created"], rows))
            }
        }
        (parts::card("Create a rollout", html! {
            p { "Writes with the header of a rollout go into it, and reach no request until you start or commit it." }
            pre { "tidegate rollout create NAME\ndeck gateway sync kong.yml --headers Tidegate-Rollout:NAME" }
        }))
    };
    let lead = "Try changes on some of the clients first. A rollout aborts by itself if requests begin to fail.";
    Ok(Page::new(Section::Rollouts, "Rollouts", content).lead(lead).live())
}

/// `/console/rollouts/{name}`. A POST has the field `action`.
pub(crate) async fn respond(visit: &Visit, name: &str) -> Outcome {
    let api_path = format!("/rollouts/{}", segment(name));
    let mut refusal = None;
    if visit.is_post() {
        match act(visit, &api_path, name).await {
            Ok(next) => return Ok(next),
            Err(answer) => refusal = Some(answer),
        }
    }
    let rollout = visit.get::<RolloutView>(&api_path).await?;
    let summary = &rollout.summary;
    let path = page_path(name);
    let map = course::map(visit, &rollout).await;
    let paging = Paging::of(visit, rollout.changes.len());
    let content = html! {
        @if let Some(answer) = &refusal { div role="alert" { (parts::notice(Tone::Bad, parts::text(answer.message()))) } }
        div #course .stack data-live {
            div #state .row.apart {
                div.row { (badge(summary)) span.muted { (origin(summary)) } }
                (buttons(visit, summary))
            }
            @if let Some(reason) = &summary.reason {
                @let tone = if summary.state == RolloutState::Aborted { Tone::Bad } else { Tone::Warn };
                div #reason { (parts::notice(tone, parts::text(&parts::sentence(reason)))) }
            }
            (parts::missing_nodes(&rollout.missing))
            (evidence::cautions(&rollout))
            @if !summary.stages.is_empty() {
                (evidence::of_changes(&rollout))
                (evidence::charged(&rollout))
                (map)
                div #figures .columns { (course::stages(&rollout)) (course::guard(&rollout)) }
            } @else if summary.state == RolloutState::Draft && summary.change_count > 0 && visit.may_configure() {
                (start::form(visit, &path))
            }
            div #changes .stack {
                @for change in paging.rows(&rollout.changes) { (change_card(visit, change, "Without the rollout", "With it")) }
                (paging.links(visit, &path))
                @if let hidden @ 1.. = summary.change_count.saturating_sub(rollout.changes.len()) {
                    p.muted { "Your token may not see " (units::counted(hidden as u64, "change")) "." }
                }
                @if summary.change_count == 0 {
                    div.card { (parts::empty("No changes", html! {
                        "Call the Admin API with the header " code { "Tidegate-Rollout: " (summary.name) } "."
                    })) }
                }
            }
        }
    };
    let page = Page::new(Section::Rollouts, &*summary.name, content).parent("Rollouts", PATH);
    // An update would replace the entries of a refused form.
    Ok(match refusal {
        Some(answer) => page.status(answer.status),
        None => page.live(),
    })
}

/// Executes a posted form, and returns the redirect that follows. It has no notice of success, which would stay while
/// the state changes.
async fn act(visit: &Visit, api_path: &str, name: &str) -> Result<Page, ApiAnswer> {
    let action = match visit.field("action") {
        Some(action @ ("start" | "commit" | "abort")) => action,
        Some("delete") => {
            visit.call(Method::DELETE, api_path, None).await.ok()?;
            return Ok(Page::redirect(PATH).notice(Tone::Good, "The rollout was deleted."));
        }
        _ => return Err(ApiAnswer::not_found()),
    };
    let body = (action == "start").then(|| start::body(visit));
    let answer = visit.call(Method::POST, &format!("{api_path}/{action}"), body.as_ref()).await.ok()?;
    let warnings = Vec::from_iter(reply::notices(&answer.headers).map(parts::sentence)).join(" ");
    let next = Page::redirect(&page_path(name));
    Ok(if warnings.is_empty() { next } else { next.notice(Tone::Warn, &warnings) })
}

fn buttons(visit: &Visit, rollout: &RolloutSummary) -> Html {
    // The id keeps an update from giving a button another meaning.
    let button = |action: &str, text: &str, question: Option<&str>| {
        html! {
            form id=(action) method="post" action=(page_path(&rollout.name)) data-confirm=[question] {
                (visit.csrf_field())
                button.danger[action != "commit"] name="action" value=(action) { (text) }
            }
        }
    };
    let has_ended = rollout.state.known().is_none_or(RolloutState::has_ended);
    let commit = "Commit the rollout? Its changes then apply to all clients in all regions at once, without the guard.";
    html! {
        @if visit.may_configure() {
            div.row {
                @if rollout.state == RolloutState::Running {
                    (button("abort", "Abort", None))
                } @else {
                    (button("delete", "Delete", Some("Delete the rollout? The configuration stays as it is now.")))
                }
                @if !has_ended && rollout.change_count > 0 { (button("commit", "Commit now", Some(commit))) }
            }
        }
    }
}

fn badge(rollout: &RolloutSummary) -> Html {
    match rollout.state.known() {
        Some(RolloutState::Draft) => parts::badge(Tone::Neutral, "Draft"),
        Some(RolloutState::Running) => parts::badge(
            Tone::Warn,
            &format!("Running stage {} of {}", rollout.stage.unwrap_or(1), rollout.stages.len()),
        ),
        Some(RolloutState::Committed) => parts::badge(Tone::Good, "Committed"),
        Some(RolloutState::Aborted) => parts::badge(Tone::Bad, "Aborted"),
        None => html! { (units::UNKNOWN) },
    }
}

fn origin(rollout: &RolloutSummary) -> Html {
    html! {
        (units::counted(rollout.change_count as u64, "change")) " by " (parts::name(&rollout.actor))
        " · created " (parts::time(rollout.created_at * 1_000))
        @if let Some(ended_at) = rollout.ended_at { " · ended " (parts::time(ended_at * 1_000)) }
    }
}

fn page_path(name: &str) -> String {
    format!("{PATH}/{}", segment(name))
}
