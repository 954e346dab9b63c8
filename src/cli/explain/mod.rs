//! `tidegate explain`: prints what the gateway would do with a request. A running node determines it.

mod batches;
mod findings;
mod kong_log;
pub(super) mod log_check;
mod report;

use tidegate_admin::answers::explanation::{ExplainedTarget, Explanation, HostOrTarget, RouteLoss};
use tidegate_admin::answers::shared::NamedEntity;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::ExplainOptions;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, on_one_line, print, printable};

pub(crate) async fn run(global: &GlobalOptions, options: &ExplainOptions) -> Result<(), String> {
    let first = options.method_or_url.as_deref().unwrap_or_default();
    let (method, url) = options.url.as_deref().map_or(("GET", first), |url| (first, url));
    let mut arguments = vec![("method", method), ("url", url)];
    arguments.extend(options.header.iter().map(|header| ("header", header.as_str())));
    for (name, value) in [("client_ip", &options.client_ip), ("consumer", &options.consumer)] {
        arguments.extend(value.as_deref().map(|value| (name, value)));
    }
    let node = SelectedNode::new(global, &options.remote)?;
    let live = node.admin()?.get("/debug/match", &arguments).await?;
    let explanation: Explanation = live.read()?;

    let mut staged = None;
    if let Some(name) = explanation.rollout.as_ref().and_then(|rollout| rollout.name.as_deref()) {
        arguments.push(("rollout", name));
        // The rollout may have ended meanwhile.
        staged = Some(node.admin()?.get("/debug/match", &arguments).await?).filter(|it| it.status.is_success());
    }

    print(&match staged {
        Some(staged) if options.json => live.json_with("with_rollout", staged.json()?)?,
        Some(staged) => format_both(&explanation, Some(&staged.read()?)),
        None => live.json_or(options.json, |live| format_both(live, None))?,
    });
    Ok(())
}

/// `staged`: the explanation for the clients of the running rollout.
fn format_both(live: &Explanation, staged: Option<&Explanation>) -> String {
    let text = format_explanation(live);
    let Some(rollout) = &live.rollout else { return text };
    let of_stage = match staged.map(format_explanation) {
        Some(staged) if staged == text => {
            "Its clients get the same route, plugins and targets, whose settings may differ.\n".to_owned()
        }
        Some(staged) => format!("Its clients get:\n\n{staged}"),
        None => String::new(),
    };
    format!("{text}\nNote: {}\n{of_stage}", printable(&rollout.message))
}

fn format_explanation(explanation: &Explanation) -> String {
    let mut text = String::new();
    let mut line = |label: &str, value: String| text += &format!("{label:<10} {value}\n");

    line("result", printable(&explanation.result));
    line("route", cell(&explanation.route.as_ref().map(entity)));
    line("service", cell(&explanation.service.as_ref().map(entity)));
    if let Some(consumer) = &explanation.consumer {
        line("consumer", entity(consumer));
    }
    if let Some(note) = &explanation.note {
        line("note", printable(note));
    }
    let running = explanation.plugins.iter().map(|plugin| ("plugin", plugin));
    for (label, plugin) in running.chain(explanation.skipped.iter().map(|plugin| ("skipped", plugin))) {
        line(label, format!("{} ({})", printable(&plugin.name), printable(&plugin.scope)));
        if let Some(condition) = &plugin.condition {
            line("condition", on_one_line(&condition.text));
            line("value", printable(&condition.phrase()));
        }
        for replaced in &plugin.replaces {
            line("replaces", format!("{} ({}) {}", printable(&plugin.name), printable(&replaced.scope), replaced.id));
        }
    }
    if let Some(cache) = &explanation.cache {
        line("cache", printable(cache));
    }

    if let Some(upstream) = &explanation.upstream {
        line("sent as", printable(&upstream.uri));
        line("selection", printable(&upstream.selection));
        for target in &upstream.targets {
            let (HostOrTarget::Host(address) | HostOrTarget::Target(ExplainedTarget { address, .. })) = target;
            line("target", printable(address));
        }
    }

    for candidate in &explanation.candidates {
        let reason = match &candidate.lost {
            RouteLoss::LowerPriority => "matches too, but has a lower priority".to_owned(),
            RouteLoss::ServiceDisabled => "matches, but its service is disabled".to_owned(),
            RouteLoss::Mismatch(field) => format!("{} do not match", printable(field)),
        };
        line("other", format!("{}: {reason}", entity(&candidate.route)));
    }
    text
}

/// Returns name and id of an entity.
fn entity(entity: &NamedEntity) -> String {
    match &entity.name {
        Some(name) => format!("{} ({})", printable(name), entity.id),
        None => entity.id.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_explanation_has_a_line_for_each_part() {
        let id = uuid::Uuid::from_u128;
        let document = json!({
            "result": "forwarded, unless a plugin responds",
            "route": { "id": id(1), "name": "r" }, "service": { "id": id(2), "name": null },
            "consumer": { "id": id(5), "name": "ann" }, "note": "by the key",
            "plugins": [{ "name": "cors", "scope": "global" }],
            "upstream": { "uri": "/x", "selection": "in turn by weight", "targets": [{ "address": "10.0.0.1:80" }, "h:1"] },
            "candidates": [{ "route": { "id": id(3) }, "lost": "priority" }, { "route": { "id": id(4) }, "lost": "hosts" }],
        });
        let expected = "\
result     forwarded, unless a plugin responds
route      r (1)
service    2
consumer   ann (5)
note       by the key
plugin     cors (global)
sent as    /x
selection  in turn by weight
target     10.0.0.1:80
target     h:1
other      3: matches too, but has a lower priority
other      4: hosts do not match
";
        let text = |document| format_explanation(&serde_json::from_value(document).unwrap());
        assert_eq!(text(document).replace("00000000-0000-0000-0000-00000000000", ""), expected);
        assert!(text(json!({ "result": "status 404", "route": null })).contains("route      -"));
    }
}
