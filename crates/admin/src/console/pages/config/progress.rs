//! Whether the configuration can be changed here, and which nodes have applied a change.

use std::time::Duration;

use http::StatusCode;
use maud::{Html, html};
use tidegate_admin_http::query::{encode_offset, link};
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::{Member, MemberState};
use tidegate_proto::{Revision, VersionVector};

use crate::console::page::{ApiAnswer, Page};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

/// Time for which the response to a write waits for all nodes. It covers a round trip around the world, so that the
/// next page usually shows the end of the progress.
const APPLY_WAIT: Duration = Duration::from_millis(500);

const DECLARATIVE: &str = "This node takes its configuration from a declarative file (database = off), so it cannot be \
    edited here. Change the file and load it with POST /config, or use database = embedded.";

/// Returns the error page for a visitor who cannot change the configuration.
pub(super) fn require_writable(visit: &Visit) -> Result<(), ApiAnswer> {
    match (visit.may_configure(), visit.may_write()) {
        (true, _) => Ok(()),
        (false, true) => Err(ApiAnswer::refusal(StatusCode::METHOD_NOT_ALLOWED, DECLARATIVE)),
        (false, false) => Err(ApiAnswer::refusal(StatusCode::FORBIDDEN, "the token may only read")),
    }
}

/// Says why a node with a declarative file has no buttons.
pub(super) fn read_only_notice(visit: &Visit) -> Html {
    html! { @if !visit.handles().ledger.store().writable() { (parts::notice(Tone::Neutral, DECLARATIVE)) } }
}

/// Leads to the page at `path`, which then shows the progress of the transactions that followed on `before`.
pub(super) async fn after_write(visit: &Visit, before: &VersionVector, path: &str, sentence: &str) -> Page {
    let handles = visit.handles();
    let mut written = handles.ledger.vector();
    let epoch = written.epoch;
    let revision = written.revision();
    written.counts.retain(|origin, count| epoch != before.epoch || *count > before.count(origin));
    let href = link(path, &[("saved", Some(&encode_offset(&(revision, &written.counts))))]);
    // The next page names the nodes that are late.
    let _ = handles.cluster.wait_until_applied(written, APPLY_WAIT).await;
    Page::redirect(&href).notice(Tone::Good, sentence)
}

/// Returns a page that begins with the progress of the write in the argument `saved`, if there is one.
pub(super) async fn with_progress(visit: &Visit, content: Html, page: impl FnOnce(Html) -> Page) -> Page {
    let Ok(Some((revision, counts))) = visit.query.decoded("saved") else { return page(content) };
    let Revision { epoch, .. } = revision;
    let written = VersionVector { epoch, counts };
    let cluster = &visit.handles().cluster;
    let is_here = visit.handles().ledger.vector().covers(&written) && visit.handles().live.is_in_effect(revision);
    let late = cluster.wait_until_applied(written, Duration::ZERO).await.err().unwrap_or_default();
    let view = cluster.view();
    let databases = cluster.database_relations();
    let state = |node: &Member| match node.state {
        _ if databases.get(&node.node_id) == Some(&DatabaseRelation::Other) => (Tone::Bad, "other database"),
        MemberState::Alive if late.contains(&node.node_id) || (node.node_id == view.me && !is_here) => {
            (Tone::Warn, "waiting")
        }
        MemberState::Alive => (Tone::Good, "applied"),
        MemberState::Suspect | MemberState::Dead | MemberState::Left => (Tone::Bad, "no contact"),
    };
    let nodes: Vec<&Member> = view.nodes.iter().filter(|node| node.state != MemberState::Left).collect();
    let applied = nodes.iter().filter(|node| matches!(state(node).0, Tone::Good)).count();
    let page = page(html! {
        section.card.rollout id="rollout" data-live {
            h2 aria-live="polite" { "Applied on " (applied) " of " (units::counted(nodes.len() as u64, "node")) }
            progress value=(applied) max=(nodes.len()) aria-label="Nodes that have applied the change" {}
            ul {
                @for node in &nodes {
                    @let (tone, word) = state(node);
                    li {
                        (parts::name(&node.node_id)) " "
                        @if node.region != node.node_id { span.muted { (parts::name(&node.region)) } " " }
                        (parts::badge(tone, word))
                    }
                }
            }
            @if applied < nodes.len() {
                p.hint { "The change is stored. A node without contact applies it when it returns." }
            }
        }
        (content)
    });
    if applied < nodes.len() { page.live() } else { page }
}
