//! The state and the plan of a consumer, for its page and for lists.

use maud::{Html, html};
use tidegate_access::right::Right;
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::console::pages::config::stored::StoredEntities;
use crate::console::parts::{self, Tone};
use crate::endpoints::usage::selection::credential_kinds;

pub(super) fn is_blocked(stored: StoredEntities<'_>, consumer: Uuid) -> bool {
    !stored.of_consumer(Kind::BLOCKS, consumer).is_empty()
}

pub(super) fn state(stored: StoredEntities<'_>, consumer: Uuid) -> Html {
    if is_blocked(stored, consumer) {
        parts::badge(Tone::Bad, "Blocked")
    } else if credential_kinds().all(|kind| stored.of_consumer(kind, consumer).is_empty()) {
        parts::badge(Tone::Neutral, "No credential")
    } else {
        parts::badge(Tone::Good, "Active")
    }
}

/// Returns links to the consumer groups, whose plugins are the plans.
pub(super) fn plan(stored: StoredEntities<'_>, consumer: Uuid) -> Html {
    let memberships = stored.of_consumer(Kind::CONSUMER_GROUP_CONSUMERS, consumer);
    html! {
        div.values {
            @for group in memberships.iter().filter_map(|it| it.reference("consumer_group")) {
                span { (stored.link(Kind::CONSUMER_GROUPS, group)) } " "
            }
            @if memberships.len() > 1 { span.muted { "If several set the same limit, the first by name applies." } }
            @if memberships.is_empty() && stored.0.may_read(Right::of_kind(Kind::CONSUMER_GROUPS)) { span.muted { "No group" } }
        }
    }
}
