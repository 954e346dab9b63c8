//! The arguments of a revert or a restore.

use serde_json::Value;
use tidegate_admin_http::query::{QueryArguments, is_on};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_base::clock::unix_ms;
use tidegate_entity::Doc;
use tidegate_entity::history::going_back::terms::{HistoryTarget, RestoreSelection};
use tidegate_entity::syntax::excerpt::shorten;

use crate::entities::AdminRequest;
use crate::history::list::{kind_named, no_entry};
use crate::history::time;

/// The arguments that the body may have in place of the query.
const ARGUMENTS: [&str; 8] = ["actor", "credentials", "customers", "dry_run", "expect", "kind", "tag", "to"];
/// Arguments of the query that look like a selection. If they were ignored like others, everything would go back.
const MISTAKEN: [&str; 7] = ["actors", "consumers", "customer", "entity", "keep_customers", "kinds", "tags"];

/// What a path asks for. The text is the id of an entry.
#[derive(Clone, Copy)]
pub(crate) enum WayBack<'a> {
    Revert(&'a str),
    Restore(&'a str),
    RestoreTime,
}

pub(super) struct ReturnArguments {
    pub target: HistoryTarget,
    pub selection: RestoreSelection,
    pub with_credentials: bool,
    pub is_dry_run: bool,
    pub expected: Option<String>,
}

impl ReturnArguments {
    /// An unknown member of the body is an error, because a misspelt `dry_run` would take effect.
    pub(super) fn parse(way: WayBack<'_>, request: AdminRequest<'_>) -> Result<Self, Reply> {
        let query = request.query;
        let body = request.body.into_doc();
        let mistaken = query.pairs().iter().map(|(name, _)| name).find(|name| MISTAKEN.contains(&name.as_str()));
        if let Some(name) = body.keys().find(|name| !ARGUMENTS.contains(&name.as_str())).or(mistaken) {
            return Err(reply::bad_request(&format!("'{name}' is not one of {}", ARGUMENTS.join(", "))));
        }
        let text = |name: &str| {
            let sent = body.get(name).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            sent.or_else(|| query.first(name).map(str::to_owned))
        };
        let flag = |name: &'static str| match text(name) {
            Some(text) if is_on(&text) => Ok(true),
            Some(text) if !["0", "false", "off", "no"].contains(&text.to_ascii_lowercase().as_str()) => {
                Err(InvalidArgument::new(name, &format!("'{text}' is not true or false")).reply())
            }
            Some(_) | None => Ok(false),
        };
        let invalid_to = |reason| Err(InvalidArgument::new("to", reason).reply());
        let target = match (way, text("to")) {
            (WayBack::Revert(id), None) => HistoryTarget::Revert(id.parse().map_err(|_| no_entry(id))?),
            (WayBack::Restore(id), None) => HistoryTarget::Restore(id.parse().map_err(|_| no_entry(id))?),
            (WayBack::RestoreTime, Some(to)) => {
                HistoryTarget::RestoreTime(time::of_restore(&to, unix_ms()).map_err(InvalidArgument::reply)?)
            }
            (WayBack::RestoreTime, None) => return invalid_to("required, as in to=10m"),
            (WayBack::Revert(_) | WayBack::Restore(_), Some(_)) => {
                return invalid_to("name an entry or a time, not both");
            }
        };
        let mut selection = selection(&query, &body).map_err(InvalidArgument::reply)?;
        selection.keeps_customers = text("customers").is_some() && !flag("customers")?;
        if matches!(way, WayBack::Revert(_)) && selection != RestoreSelection::default() {
            return Err(reply::bad_request(
                "a revert undoes a whole entry: only a restore takes tag, kind, actor and customers",
            ));
        }
        let is_dry_run = flag("dry_run")? || query.is_on("dry_run");
        Ok(Self { target, selection, with_credentials: flag("credentials")?, is_dry_run, expected: text("expect") })
    }

    /// Returns the member `action` of the new entry.
    pub(super) fn action(&self) -> String {
        let mut action = match self.target {
            HistoryTarget::Revert(id) => format!("revert {id}"),
            HistoryTarget::Restore(id) => format!("restore {id}"),
            HistoryTarget::RestoreTime(time_ms) => format!("restore {}", time::text_of(time_ms)),
        };
        let RestoreSelection { tags, kinds, actors, keeps_customers, .. } = &self.selection;
        let kinds = kinds.iter().map(ToString::to_string).collect();
        for (name, values) in [("tag", tags), ("kind", &kinds), ("actor", actors)] {
            if !values.is_empty() {
                action += &format!(" {name}={}", shorten(&values.join(",")));
            }
        }
        action.extend(keeps_customers.then_some(" without customers"));
        action.extend(self.with_credentials.then_some(" with credentials"));
        action
    }
}

fn selection(query: &QueryArguments, body: &Doc) -> Result<RestoreSelection, InvalidArgument> {
    let mut selection = RestoreSelection::default();
    selection.tags = list("tag", query, body)?;
    selection.actors = list("actor", query, body)?;
    selection.kinds = list("kind", query, body)?.iter().map(|name| kind_named(name)).collect::<Result<_, _>>()?;
    Ok(selection)
}

/// Returns the values of an argument, which may be repeated or separated by commas.
fn list(name: &'static str, query: &QueryArguments, body: &Doc) -> Result<Vec<String>, InvalidArgument> {
    let sent = match body.get(name) {
        Some(Value::Array(values)) if !values.is_empty() => values.iter().collect(),
        other => Vec::from_iter(other),
    };
    let texts = sent.into_iter().map(|value| value.as_str().unwrap_or_default()).chain(query.all(name));
    let values = Vec::from_iter(texts.flat_map(|text| text.split(',')).map(|value| value.trim().to_owned()));
    if values.iter().any(String::is_empty) {
        return Err(InvalidArgument::new(name, "give a name, or leave the argument out to select all"));
    }
    Ok(values)
}
