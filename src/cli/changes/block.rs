//! `tidegate block`: blocks a client on all nodes, lists the blocks, and lifts them.

use http::StatusCode;
use ipnet::IpNet;
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_base::order::Order;
use tidegate_entity::kinds::block::{AddressRange, stray_bits_warning};
use uuid::Uuid;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::block::{BlockCommand, BlockOptions, BlockedClient};
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{expiry, pretty, print, printable, table};

const PATH: &str = "/blocks";
const WAIT: &str = "wait=all&timeout_ms=3000";

const WITHOUT_DATABASE: &str = "the node has no database, so its blocks are those in the list 'blocks' of the \
    declarative configuration: change that list on all nodes, and run 'tidegate reload'";

/// A block as the Admin API shows it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ShownBlock {
    id: Uuid,
    consumer: Option<ShownConsumer>,
    subject: Option<String>,
    issuer: Option<String>,
    ip: Option<String>,
    reason: Option<String>,
    /// Seconds until the block ends.
    ttl: Option<u64>,
    created_at: u64,
}

/// A consumer, or a reference to one, which has no names.
#[derive(Deserialize)]
struct ShownConsumer {
    id: Uuid,
    username: Option<String>,
    custom_id: Option<String>,
}

pub(crate) async fn run(
    global: &GlobalOptions,
    command: Option<BlockCommand>,
    options: &BlockOptions,
) -> Result<(), String> {
    match command {
        None => create(SelectedNode::new(global, &options.remote)?.admin()?, options).await,
        Some(BlockCommand::List { json, remote }) => list(SelectedNode::new(global, &remote)?.admin()?, json).await,
        Some(BlockCommand::Lift { id, client, remote }) => {
            lift(SelectedNode::new(global, &remote)?.admin()?, id, &client).await
        }
    }
}

async fn create(admin: &NodeClient, options: &BlockOptions) -> Result<(), String> {
    let BlockOptions { client, reason, duration_s, .. } = options;
    let blocked = printable(&described(client)?);
    let consumer = consumer_id(admin, client).await?.map(|id| json!({ "id": id }));
    let body = json!({
        "consumer": consumer, "subject": client.user, "issuer": client.issuer, "ip": client.ip,
        "reason": reason, "ttl": duration_s,
    });
    let response = written(admin.post(&format!("{PATH}?{WAIT}"), "application/json", body.to_string()).await?)?;

    let end = duration_s.map_or_else(|| "when you lift it".to_owned(), |left_s| expiry(Some(left_s)));
    let hint = namesake_hint(admin, client).await.unwrap_or_default();
    let confirmation = |block: &ShownBlock| format!("Blocked {blocked}. The block {} ends {end}.\n{hint}", block.id);
    print(&response.json_or(options.json, confirmation)?);
    Ok(())
}

/// Returns whom a new block refuses, such as `the consumer bob`.
fn described(client: &BlockedClient) -> Result<String, String> {
    match (&client.consumer, &client.user, &client.issuer) {
        (Some(name), ..) => Ok(format!("the consumer {name}")),
        (None, Some(subject), Some(issuer)) => Ok(format!("the user {subject} of {issuer}")),
        (None, Some(subject), None) => Ok(format!("the user {subject}")),
        (None, None, _) => described_addresses(client.ip.as_deref().unwrap_or_default()),
    }
}

/// Refuses a range with bits set after its prefix, because a mistyped prefix would block strangers.
fn described_addresses(text: &str) -> Result<String, String> {
    let Ok(range) = text.parse::<IpNet>() else { return Ok(format!("the address {text}")) };
    if let Some(warning) = stray_bits_warning(text) {
        return Err(warning);
    }
    Ok(format!("the range {range}, from {} to {}", range.network(), range.broadcast()))
}

/// Returns a line about the consumer whose username is in `--user`, if the caller can see one.
async fn namesake_hint(admin: &NodeClient, client: &BlockedClient) -> Option<String> {
    let subject = client.user.as_deref()?;
    let consumer = consumer_at(admin, subject).await.ok().flatten()?;
    let name = printable(&consumer.username.filter(|username| username == subject)?);
    Some(format!("A consumer has the username {name} too. To block that consumer, use --consumer {name}.\n"))
}

async fn list(admin: &NodeClient, is_json: bool) -> Result<(), String> {
    if is_json {
        print(&pretty(&json!({ "data": all::<Value>(admin).await? })));
        return Ok(());
    }

    let mut blocks: Vec<ShownBlock> = all(admin).await?;
    blocks.order_by_key(|block| block.created_at);
    let mut rows = Vec::new();
    for block in blocks {
        let client = printable(&client_of(admin, &block).await?);
        let reason = block.reason.unwrap_or_default().replace(char::is_whitespace, " ");
        rows.push([block.id.to_string(), client, expiry(block.ttl), printable(&reason)]);
    }
    print(&table(["ID", "CLIENT", "ENDS", "REASON"], 4, rows));
    Ok(())
}

async fn lift(admin: &NodeClient, id: Option<Uuid>, client: &BlockedClient) -> Result<(), String> {
    let consumer = consumer_id(admin, client).await?;
    let addresses = client.ip.as_deref().map(str::parse::<AddressRange>).transpose();
    let addresses = addresses.map_err(|error| printable(&error))?;
    let is_lifted = |block: &ShownBlock| {
        let has_issuer = client.issuer.is_none() || block.issuer == client.issuer;
        id == Some(block.id)
            || block.consumer.as_ref().is_some_and(|own| consumer == Some(own.id))
            || block.addresses().is_some_and(|own| addresses == Some(own))
            || (block.subject.is_some() && block.subject == client.user && has_issuer)
    };
    let (lifted, others): (Vec<ShownBlock>, Vec<_>) = all(admin).await?.into_iter().partition(is_lifted);

    let is_wider = |block: &&ShownBlock| block.addresses().zip(addresses).is_some_and(|(own, it)| own.contains(it));
    let wider = others.iter().find(is_wider).and_then(|block| block.ip.as_deref());
    let remainder = wider.map(|range| format!("the wider range {} is blocked", printable(range)));
    if lifted.is_empty() {
        let hint = remainder.unwrap_or_else(|| "'tidegate block list' shows all blocks".to_owned());
        return Err(format!("there is no such block: {hint}"));
    }

    for block in &lifted {
        written(admin.delete(&format!("{PATH}/{}?{WAIT}", block.id)).await?)?;
        print(&format!("Lifted the block {}.\n", block.id));
    }
    if let Some(remainder) = remainder {
        print(&format!("The address stays refused, because {remainder}.\n"));
    }
    Ok(())
}

impl ShownBlock {
    fn addresses(&self) -> Option<AddressRange> {
        self.ip.as_ref()?.parse().ok()
    }
}

async fn all<T: serde::de::DeserializeOwned>(admin: &NodeClient) -> Result<Vec<T>, String> {
    admin.list(PATH, &[("size", "1000")]).await
}

/// Returns the response to a write if it has succeeded, and prints its warnings.
fn written(response: NodeResponse) -> Result<NodeResponse, String> {
    match response.status {
        status if status.is_success() => Ok(response.warned()),
        StatusCode::METHOD_NOT_ALLOWED => Err(WITHOUT_DATABASE.to_owned()),
        StatusCode::NOT_FOUND => Err("the node runs an earlier version, which has no blocks: upgrade it".to_owned()),
        _ => Err(response.failure()),
    }
}

/// Returns the id of the consumer in `--consumer`. As in the Admin API, an id takes precedence over a name.
async fn consumer_id(admin: &NodeClient, client: &BlockedClient) -> Result<Option<Uuid>, String> {
    let Some(name) = client.consumer.as_deref() else { return Ok(None) };
    if name.is_empty() {
        return Err("--consumer is empty: give the username, custom_id or id of a consumer".to_owned());
    }
    let by_path = consumer_at(admin, name).await?.map(|consumer| consumer.id);
    if by_path.is_some() && by_path == name.parse().ok() {
        return Ok(by_path);
    }

    let by_custom_id: Vec<ShownConsumer> = admin.list("/consumers", &[("custom_id", name)]).await?;
    let name = printable(name);
    match (by_path, by_custom_id.first().map(|consumer| consumer.id)) {
        (Some(one), Some(other)) if one != other => Err(format!(
            "'{name}' is the username of the consumer {one} and the custom_id of {other}: name one by its id"
        )),
        (None, None) => Err(format!(
            "no consumer has the username, custom_id or id '{name}': for a user of an identity provider, use --user"
        )),
        (by_path, by_custom_id) => Ok(by_path.or(by_custom_id)),
    }
}

/// Returns the consumer with this id or username.
async fn consumer_at(admin: &NodeClient, key: &str) -> Result<Option<ShownConsumer>, String> {
    let segment = String::from_iter(form_urlencoded::byte_serialize(key.as_bytes())).replace('+', "%20");
    let response = admin.get(&format!("/consumers/{segment}"), &[]).await?;
    if response.status == StatusCode::NOT_FOUND { Ok(None) } else { response.read().map(Some) }
}

async fn client_of(admin: &NodeClient, block: &ShownBlock) -> Result<String, String> {
    Ok(match (&block.consumer, &block.subject, &block.issuer) {
        (Some(ShownConsumer { id, .. }), ..) => {
            let id = id.to_string();
            let name = consumer_at(admin, &id).await?.and_then(|consumer| consumer.username.or(consumer.custom_id));
            format!("consumer {}", name.unwrap_or(id))
        }
        (None, Some(subject), Some(issuer)) => format!("user {subject} of {issuer}"),
        (None, Some(subject), None) => format!("user {subject}"),
        (None, None, _) => format!("ip {}", block.ip.as_deref().unwrap_or_default()),
    })
}
