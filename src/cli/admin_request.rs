//! Sends requests to the Admin API of the node on this machine, for commands such as `tidegate explain`.

use std::net::SocketAddr;

use form_urlencoded::Serializer;
use serde_json::Value;

use crate::cli::failure::CommandFailure;
use crate::cli::local_http::{follow, local_address, request, token};
use crate::settings::Settings;

/// Returns the JSON response to a GET request with these query arguments.
pub fn get(settings: &Settings, path: &str, arguments: &[(&str, &str)]) -> Result<Value, CommandFailure> {
    let address = address(settings)?;
    let answer = request(address, "GET", &target(path, arguments), token(settings, true))
        .map_err(|error| format!("the Admin API at {address} does not respond: {error}"))?;
    let document: Value = serde_json::from_str(&answer.body).unwrap_or_default();
    match answer.status {
        200 => Ok(document),
        status => {
            let message = document["message"].as_str().unwrap_or(answer.body.trim()).to_owned();
            Err(format!("GET {path} failed with status {status}: {message}").into())
        }
    }
}

/// Calls `line` with each line of an endless response, until `line` returns `false` or the node stops.
pub fn follow_lines(
    settings: &Settings,
    path: &str,
    arguments: &[(&str, &str)],
    mut line: impl FnMut(&str) -> bool,
) -> Result<(), CommandFailure> {
    let address = address(settings)?;
    let mut message = None;
    let read = |text: &str| {
        // Only error responses are JSON.
        let document: Option<Value> = serde_json::from_str(text).ok();
        message = document.and_then(|document| Some(document.get("message")?.as_str()?.to_owned()));
        line(text)
    };
    let status = follow(address, &target(path, arguments), token(settings, true), read)
        .map_err(|error| format!("the Admin API at {address} does not respond: {error}"))?;
    match status {
        200 => Ok(()),
        status => Err(format!("GET {path} failed with status {status}: {}", message.unwrap_or_default()).into()),
    }
}

fn address(settings: &Settings) -> Result<SocketAddr, CommandFailure> {
    Ok(local_address(&settings.admin.listen).ok_or("admin_listen has no listener without TLS")?)
}

fn target(path: &str, arguments: &[(&str, &str)]) -> String {
    let query = Serializer::new(String::new()).extend_pairs(arguments).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}
