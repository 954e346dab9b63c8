//! `tidegate explain`: prints what the gateway would do with a request. The node in this prefix determines it.

use serde_json::Value;

use crate::cli::admin_request::get;
use crate::cli::command_line::Invocation;
use crate::cli::failure::CommandFailure;
use crate::cli::terminal::{print, printable};
use crate::settings::Settings;

pub fn run(invocation: &Invocation, settings: &Settings) -> Result<(), CommandFailure> {
    let (method, url) = match invocation.arguments.as_slice() {
        [url] => ("GET", url),
        [method, url] => (method.as_str(), url),
        _ => return Err("explain needs a URL, as in: tidegate explain GET https://example.com/path".to_owned().into()),
    };
    let mut arguments = vec![("method", method), ("url", url)];
    arguments.extend(invocation.all("--header").map(|header| ("header", header)));
    for (option, argument) in [("--client-ip", "client_ip"), ("--consumer", "consumer")] {
        arguments.extend(invocation.option(option).map(|value| (argument, value)));
    }
    print(&format_explanation(&get(settings, "/debug/match", &arguments)?));
    Ok(())
}

/// Formats the response of `GET /debug/match`.
fn format_explanation(document: &Value) -> String {
    let mut text = format!("result     {}\n", printable(&document["result"]));
    for name in ["route", "service"] {
        text += &format!("{name:<10} {}\n", entity(&document[name]));
    }
    let list = |name: &str| document[name].as_array().cloned().unwrap_or_default();
    for plugin in list("plugins") {
        text += &format!("plugin     {} ({})\n", printable(&plugin["name"]), printable(&plugin["scope"]));
    }
    let upstream = &document["upstream"];
    if !upstream.is_null() {
        text += &format!("sent as    {}\n", printable(&upstream["uri"]));
        text += &format!("selection  {}\n", printable(&upstream["selection"]));
        for target in upstream["targets"].as_array().into_iter().flatten() {
            let address = if target.is_string() { printable(target) } else { printable(&target["address"]) };
            text += &format!("target     {address}\n");
        }
    }
    for candidate in list("candidates") {
        let reason = match candidate["lost"].as_str() {
            Some("priority") => "matches too, but has a lower priority".to_owned(),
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
            "plugins": [{ "name": "cors", "scope": "global" }],
            "upstream": { "uri": "/x", "selection": "in turn by weight", "targets": [{ "address": "10.0.0.1:80" }, "h:1"] },
            "candidates": [{ "route": { "id": "3" }, "lost": "priority" }, { "route": { "id": "4" }, "lost": "hosts" }],
        });
        let expected = "\
result     forwarded, unless a plugin responds
route      r (1)
service    2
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
