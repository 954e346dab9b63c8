//! The right that each page needs. The dispatch, the navigation and the links between pages all follow from it.

use tidegate_access::right::Right;
use tidegate_entity::Kind;

/// Returns the right for the page with these segments after `/console`, and whether the page is a form that writes. Pages may
/// read the catalog for names, so the checks of the Admin API do not suffice.
pub(super) fn of_page(segments: &[&str]) -> (Right, bool) {
    match segments {
        ["config", "publish"] => (Right::ROUTING, true),
        ["config", name, rest @ ..] => {
            let kind = Kind::all().iter().copied().find(|kind| kind.name == *name || kind.path == Some(*name));
            (kind.map_or(Right::ANY, Right::of_kind), matches!(rest, ["new"] | [_, "edit" | "delete" | "rotate"]))
        }
        ["config" | "history" | "rollouts" | "usage", ..] => (Right::ANY, false),
        ["explain" | "protection" | "requests" | "traffic", ..] => (Right::TRAFFIC, false),
        ["limits"] | ["limits", "credit"] => (Right::ANY, false),
        ["limits", ..] => (Right::USAGE, false),
        ["tokens", ..] => (Right::ADMIN, false),
        _ => (Right::CLUSTER, false),
    }
}
