//! The names of the plugin `acme`, above the list of certificates.

use maud::{Html, html};
use tidegate_access::right::Right;
use tidegate_base::order::Order;
use tidegate_snapshot::acme::NameState;

use crate::answers::acme::AcmeNames;
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// Number of names that the table shows.
const NAMES_MAX: usize = 100;

/// Returns a table of the names, the failing ones first; nothing if there are none.
pub(super) async fn names(visit: &Visit) -> Html {
    if !visit.may_read(Right::CLUSTER) {
        return Html::default();
    }
    let answer = match visit.get::<AcmeNames>("/acme/names").await {
        Ok(answer) => answer,
        Err(error) => return parts::notice(Tone::Bad, parts::text(error.message())),
    };
    let mut names: Vec<_> = answer.data.iter().collect();
    names.order_by_key(|name| name.last_error.is_none());
    let rows = html! {
        @for name in names.iter().take(NAMES_MAX) {
            tr {
                td { (parts::name(&name.host)) }
                td { (badge(name.state)) }
                @for unix_s in [name.expires_at, name.next_attempt_at] {
                    td { @if let Some(unix_s) = unix_s { (parts::time(unix_s.unsigned_abs().saturating_mul(1_000))) } @else { "–" } }
                }
                td { (parts::name(name.node.as_deref().unwrap_or_default())) }
            }
            @if let Some(error) = &name.last_error {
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

fn badge(state: NameState) -> Html {
    let (tone, text) = match state {
        NameState::Valid => (Tone::Good, "Valid"),
        NameState::OwnCertificate => (Tone::Good, "Your certificate"),
        NameState::Ordering => (Tone::Warn, "Ordering"),
        NameState::Waiting => (Tone::Warn, "Waiting"),
        NameState::NotRenewed => (Tone::Warn, "Not renewed"),
        NameState::Failing => (Tone::Bad, "Failing"),
    };
    parts::badge(tone, text)
}
