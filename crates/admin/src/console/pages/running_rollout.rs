//! The notice about the running rollout, on the pages where someone looks for the cause of failures.

use maud::{Html, html};

use crate::answers::rollout_notice::RolloutNotice;
use crate::console::page::{Page, Section};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::rollouts::notice;

/// Puts the notice at the top of a page. The page Cluster has it among its live parts.
pub(crate) fn add_to(mut page: Page, visit: &Visit) -> Page {
    if let Page::Document(document) = &mut page
        && matches!(document.section, Some(Section::Requests | Section::Explain | Section::History))
        && let Some(rollout) = notice::running(visit.handles(), &visit.caller.identity)
    {
        document.content = html! { (banner(visit, &rollout)) (document.content) };
    }
    page
}

pub(super) fn banner(visit: &Visit, rollout: &RolloutNotice) -> Html {
    let content = html! {
        (parts::text(&parts::sentence(&rollout.message)))
        @if let Some(name) = rollout.name.as_ref().filter(|_| !visit.is_anonymous()) {
            " " a.nowrap href={ "/console/rollouts/" (parts::segment(name)) } { "Open the rollout" }
        }
    };
    html! { div #running-rollout { (parts::notice(Tone::Warn, content)) } }
}
