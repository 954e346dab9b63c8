//! The form that starts a rollout. The Admin API checks its entries.

use maud::{Html, html};
use serde_json::{Value, json};

use crate::console::visit::Visit;

/// The fields of a stage, each with its label.
const FIELDS: [(&str, &str); 3] = [("regions", "Regions"), ("percent", "Percent"), ("seconds", "Seconds")];
/// The words of `accept`, each with its label.
const ACCEPTED: [(&str, &str); 2] = [
    ("untried", "Commit changes that too few requests have tried"),
    ("opening", "Commit changes that may open access"),
];
/// Number of stages in the form. Commands can have more.
const STAGES: usize = 3;
/// The entry that stands for every region.
const ALL: &str = "all";

/// Returns the form, with the posted entries if there are any. It suggests this node's region, and then all.
pub(super) fn form(visit: &Visit, action: &str) -> Html {
    let cluster = visit.handles().cluster.view();
    let own = cluster.nodes.iter().find(|node| node.node_id == cluster.me).map_or(ALL, |node| node.region.as_str());
    let suggested: [[&str; 3]; STAGES] = [[own, "100", "60"], [ALL, "100", "60"], ["", "100", "60"]];
    let is_posted = visit.field("action") == Some("start");
    html! {
        form #start .card.question method="post" action=(action) {
            (visit.csrf_field())
            h2 { "Start" }
            p.hint {
                "Each stage serves the changes to a percentage of the clients, chosen by client IP. Separate regions by commas, or enter "
                code { (ALL) } ". Seconds can have units, as in 1h30m. A stage without regions is left out. The rollout commits when each stage has shown that each change works."
            }
            @for (number, texts) in (1_usize..).zip(suggested) {
                div.stage role="group" aria-label={ "Stage " (number) } {
                    @for ((field, label), text) in FIELDS.into_iter().zip(texts) {
                        @let name = format!("{field}-{number}");
                        div.field {
                            label for=(name) { @if field == "regions" { "Stage " (number) ": regions" } @else { (label) } }
                            input id=(name) name=(name) inputmode=[(field == "percent").then_some("numeric")] autocapitalize="off"
                                spellcheck="false" value=(if is_posted { visit.field(&name).unwrap_or_default() } else { text });
                        }
                    }
                }
            }
            @for (word, label) in ACCEPTED {
                label.check { input type="checkbox" name=(word) checked[is_posted && visit.field(word).is_some()]; (label) }
            }
            div.row { button.primary name="action" value="start" { "Start" } }
        }
    }
}

/// Returns the body of `POST /rollouts/{name}/start`.
pub(super) fn body(visit: &Visit) -> Value {
    let stage = |number: usize| {
        let [regions, percent, seconds] = FIELDS.map(|(field, _)| visit.field(&format!("{field}-{number}")));
        let regions: Vec<&str> = regions?.split(',').map(str::trim).filter(|region| !region.is_empty()).collect();
        let regions = Some(regions).filter(|regions| regions[..] != [ALL]);
        // An empty share is an error, because the default would be all clients.
        Some(json!({ "regions": regions, "percent": percent.unwrap_or_default(), "seconds": seconds }))
    };
    let accepted = ACCEPTED.into_iter().map(|(word, _)| word).filter(|word| visit.field(word).is_some());
    json!({ "stages": Vec::from_iter((1..=STAGES).filter_map(stage)), "accept": Vec::from_iter(accepted) })
}
