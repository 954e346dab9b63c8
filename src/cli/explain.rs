//! `tidegate explain`: prints what the gateway would do with a request. A running node determines it.

use serde_json::Value;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::ExplainOptions;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{elements, json_or, print, printable};

pub(crate) async fn run(global: &GlobalOptions, options: &ExplainOptions) -> Result<(), String> {
    let first = options.method_or_url.as_str();
    let (method, url) = options.url.as_deref().map_or(("GET", first), |url| (first, url));
    let mut arguments = vec![("method", method), ("url", url)];
    arguments.extend(options.header.iter().map(|header| ("header", header.as_str())));
    for (name, value) in [("client_ip", &options.client_ip), ("consumer", &options.consumer)] {
        arguments.extend(value.as_deref().map(|value| (name, value)));
    }
    let response = SelectedNode::new(global, &options.remote)?.admin()?.get("/debug/match", &arguments).await?;
    print(&json_or(options.json, &response.json()?, format_explanation));
    Ok(())
}

/// Formats the response of `GET /debug/match`.
fn format_explanation(document: &Value) -> String {
    let mut text = format!("result     {}\n", printable(&document["result"]));
    for name in ["route", "service"] {
        text += &format!("{name:<10} {}\n", entity(&document[name]));
    }
    if !document["consumer"].is_null() {
        text += &format!("consumer   {}\n", entity(&document["consumer"]));
    }
    if !document["note"].is_null() {
        text += &format!("note       {}\n", printable(&document["note"]));
    }
    let list = |name: &str| elements(&document[name]);
    for plugin in list("plugins") {
        text += &format!("plugin     {} ({})\n", printable(&plugin["name"]), printable(&plugin["scope"]));
    }
    let upstream = &document["upstream"];
    if !upstream.is_null() {
        text += &format!("sent as    {}\n", printable(&upstream["uri"]));
        text += &format!("selection  {}\n", printable(&upstream["selection"]));
        for target in elements(&upstream["targets"]) {
            let address = if target.is_string() { printable(target) } else { printable(&target["address"]) };
            text += &format!("target     {address}\n");
        }
    }
    for candidate in list("candidates") {
        let reason = match candidate["lost"].as_str() {
            Some("priority") => "matches too, but has a lower priority".to_owned(),
            Some("service is disabled") => "matches, but its service is disabled".to_owned(),
            _ => format!("{} do not match", printable(&candidate["lost"])),
        };
        text += &format!("other      {}: {reason}\n", entity(&candidate["route"]));
    }
    text
}

/// Returns name and id of an entity.
fn entity(reference: &Value) -> String {
    match (reference["name"].as_str(), reference["id"].as_str()) {
        (Some(_), Some(_)) => format!("{} ({})", printable(&reference["name"]), printable(&reference["id"])),
        (None, Some(_)) => printable(&reference["id"]),
        _ => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_explanation_has_a_line_for_each_part() {
        let document = json!({
            "result": "forwarded, unless a plugin responds",
            "route": { "id": "1", "name": "r" }, "service": { "id": "2", "name": null },
            "consumer": { "id": "5", "name": "ann" }, "note": "by the key",
            "plugins": [{ "name": "cors", "scope": "global" }],
            "upstream": { "uri": "/x", "selection": "in turn by weight", "targets": [{ "address": "10.0.0.1:80" }, "h:1"] },
            "candidates": [{ "route": { "id": "3" }, "lost": "priority" }, { "route": { "id": "4" }, "lost": "hosts" }],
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
        assert_eq!(format_explanation(&document), expected);
        assert!(format_explanation(&json!({ "result": "status 404", "route": null })).contains("route      -"));
    }
}
