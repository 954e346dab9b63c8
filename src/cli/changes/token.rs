//! `tidegate token`: creates, lists and deletes the named tokens of the Admin API.

use serde_json::{Value, json};

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::token::{NewTokenOptions, TokenCommand};
use crate::cli::client::NodeClient;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{elements, json_or, print, print_error, printable, table};

const PATH: &str = "/admin_tokens";

pub(crate) async fn run(global: &GlobalOptions, command: TokenCommand) -> Result<(), String> {
    match command {
        TokenCommand::Create(options) => create(SelectedNode::new(global, &options.remote)?.admin()?, &options).await,
        TokenCommand::List { json, remote } => list(SelectedNode::new(global, &remote)?.admin()?, json).await,
        TokenCommand::Delete { name, remote } => {
            let segment: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
            let node = SelectedNode::new(global, &remote)?;
            let response = node.admin()?.delete(&format!("{PATH}/{segment}?wait=all&timeout_ms=3000")).await?;
            if !response.status.is_success() {
                return Err(response.failure());
            }
            print("The token is deleted.\n");
            Ok(())
        }
    }
}

/// Prints only the secret to stdout, so that it can be written to a file.
async fn create(admin: &NodeClient, options: &NewTokenOptions) -> Result<(), String> {
    let NewTokenOptions { name, role, ttl, tag, host, path, .. } = options;
    let has_scope = [tag, host, path].iter().any(|list| !list.is_empty());
    let scope = has_scope.then(|| json!({ "tags": tag, "hosts": host, "paths": path }));
    let body = json!({ "name": name, "role": role, "ttl": ttl, "scope": scope });
    let token = admin.post(PATH, "application/json", body.to_string()).await?.json()?;
    if token["warning"].is_string() {
        print_error(&format!("Warning: {}\n", printable(&token["warning"])));
    }
    print(&json_or(options.json, &token, |token| format!("{}\n", printable(&token["token"]))));
    Ok(())
}

async fn list(admin: &NodeClient, is_json: bool) -> Result<(), String> {
    let (mut tokens, mut page) = (Vec::new(), admin.get(PATH, &[]).await?.json()?);
    loop {
        tokens.extend_from_slice(elements(&page["data"]));
        let Some(offset) = page["offset"].as_str() else { break };
        page = admin.get(PATH, &[("offset", offset)]).await?.json()?;
    }
    tokens.sort_by_cached_key(|token| printable(&token["name"]));
    let row = |token: &Value| [printable(&token["name"]), printable(&token["role"]), expiry(token), scope(token)];
    print(&json_or(is_json, &json!({ "data": tokens }), |all| {
        table(["NAME", "ROLE", "EXPIRES", "SCOPE"], 4, elements(&all["data"]).iter().map(row))
    }));
    Ok(())
}

fn expiry(token: &Value) -> String {
    match token["ttl"].as_u64() {
        None => "never".to_owned(),
        Some(left_s @ 0..7_200) => format!("in {} min", left_s.div_ceil(60)),
        Some(left_s @ 7_200..172_800) => format!("in {} h", left_s / 3_600),
        Some(left_s) => format!("in {} days", left_s / 86_400),
    }
}

fn scope(token: &Value) -> String {
    let limit = |name: &str| {
        let values: Vec<_> = elements(&token["scope"][name]).iter().map(printable).collect();
        (!values.is_empty()).then(|| format!("{name} {}", values.join(", ")))
    };
    let limits: Vec<_> = ["tags", "hosts", "paths"].into_iter().filter_map(limit).collect();
    if limits.is_empty() { "everything".to_owned() } else { limits.join("; ") }
}
