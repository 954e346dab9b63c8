//! `/usage` and `/consumers/{consumer}/usage`: how much of its limits a client has used on all nodes, and corrections
//! of that. Kong has no such endpoints.

mod probe;
pub(crate) mod reading;
mod selection;

use std::collections::BTreeSet;

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_core::clock::{unix_ms, unix_s};
use tidegate_core::entity::Kind;
use tidegate_core::entity::catalog::draft::Draft;
use tidegate_core::entity::kind::plugin_declaration::Plugins;
use tidegate_core::entity::write::{Intent, prepare};
use tidegate_limits::counter::Consistency;
use tidegate_limits::counter::usage::credits::{CREDITS_MAX, Credit, Credits};
use tidegate_proto::Revision;
use tidegate_store::ledger::{Ledger, WriteError};

use crate::endpoints::usage::probe::{FoundMeter, MeterSearch};
use crate::endpoints::usage::reading::UsageReading;
use crate::endpoints::usage::selection::{UsageArguments, UsageError};
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::message::reply::{self, Reply};
use crate::message::typed::{self, ClusterRows};

/// Greatest credit. With it, a limit still fits the 40 bits of a count.
const AMOUNT_MAX: u64 = 1_000_000_000_000;
/// Maximum number of counters that an error message lists.
const LISTED_MAX: usize = 8;
/// The attribute of counters that all members of a consumer group share.
const GROUP: &str = "consumer-group";

/// What a request does with the counters that it selects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UsageAction {
    Show,
    Reset,
    Credit,
}

/// Responds with the selected counters, after the correction if there is one. `consumer` is from the path.
pub(crate) async fn respond(
    handles: &AdminHandles,
    action: UsageAction,
    consumer: Option<&str>,
    request: AdminRequest<'_>,
) -> Reply {
    match execute(handles, action, consumer, request).await {
        Ok(reply) => reply,
        Err(UsageError::Invalid(text)) => reply::bad_request(&text),
        Err(UsageError::Missing(text)) => reply::message(StatusCode::NOT_FOUND, &text),
    }
}

async fn execute(
    handles: &AdminHandles,
    action: UsageAction,
    consumer: Option<&str>,
    request: AdminRequest<'_>,
) -> Result<Reply, UsageError> {
    let is_credit = action == UsageAction::Credit;
    let arguments = UsageArguments::new(request, consumer, if is_credit { &["amount"] } else { &[] })?;
    let amount = is_credit.then(|| amount(arguments.first("amount"))).transpose()?;
    let (now_ms, now_s) = (unix_ms(), unix_s());
    let selection = handles.ledger.read(|catalog| arguments.select(&Draft::new(catalog, now_s)))?;
    let (Some(snapshot), Some(counters)) = (handles.live.load(), handles.cluster.counters()) else {
        return Ok(reply::message(StatusCode::SERVICE_UNAVAILABLE, "this node has no configuration: ask another"));
    };
    let names_plugin = selection.plugin.is_some();
    let search = MeterSearch { snapshot, counters: counters.clone(), selection, now_ms };
    let mut meters = match tokio::task::spawn_blocking(move || search.meters()).await {
        Ok(meters) => meters?,
        Err(error) => return Ok(reply::unexpected(&error)),
    };
    if action != UsageAction::Show {
        meters = correctable(meters, names_plugin)?;
    }
    let (readings, missing) = reading::read(&*handles.cluster, counters, meters, now_ms).await;
    let mut revision = None;
    if action != UsageAction::Show {
        let credits = corrections(&readings, counters.credits(), amount)?;
        match store(&handles.ledger, &credits, now_s).await {
            Ok(written) => revision = written,
            Err(error) => return Ok(reply::write_failed(error)),
        }
        counters.credits().merge(credits, &handles.queries.node_id, now_s.unsigned_abs());
    }
    let row = |reading: &UsageReading| {
        let plugin = handles.ledger.read(|catalog| catalog.get(Kind::PLUGINS, reading.found.plugin_id).cloned());
        reading.row(counters.credits(), &plugin.map_or(Value::Null, |plugin| plugin.doc().into()))
    };
    let reply = typed::ok(ClusterRows { data: readings.iter().map(row).collect(), missing: Vec::from_iter(missing) });
    Ok(revision.into_iter().fold(reply, reply::with_revision))
}

/// Returns the counters that a correction applies to. The counter of a consumer group is shared with other consumers,
/// so it is included only if the request names its plugin.
fn correctable(mut meters: Vec<FoundMeter>, names_plugin: bool) -> Result<Vec<FoundMeter>, UsageError> {
    meters.retain(|found| found.meter.period.is_some());
    let of_group = meters.extract_if(.., |found| !names_plugin && found.meter.limit_by == [GROUP]).last();
    if !meters.is_empty() {
        return Ok(meters);
    }
    Err(UsageError::Missing(match of_group {
        Some(FoundMeter { plugin_id, .. }) => format!(
            "only a consumer group counts such requests: to correct the counter of all its members, add \
             plugin={plugin_id}, or in a command --plugin {plugin_id}"
        ),
        None => "no rate limit counts such requests: GET /usage lists the counters of a client".to_owned(),
    }))
}

fn amount(text: Option<&str>) -> Result<u64, UsageError> {
    let text = text.ok_or_else(|| UsageError::Invalid("amount: required, as in amount=100".into()))?;
    let amount = text.parse().ok().filter(|amount| (1..=AMOUNT_MAX).contains(amount));
    amount.ok_or_else(|| UsageError::Invalid(format!("amount: '{text}' is not a whole number from 1 to {AMOUNT_MAX}")))
}

/// Returns the credits to store. With `amount`: one credit, for which the readings must be of one counter. Without
/// `amount`: a reset of each counter. Fails if a limit is strict, or if there would be more than `CREDITS_MAX` credits.
fn corrections(readings: &[UsageReading], credits: &Credits, amount: Option<u64>) -> Result<Vec<Credit>, UsageError> {
    let refuse = |text: String| Err(UsageError::Invalid(format!("nothing was changed: {text}")));
    if let Some(strict) = readings.iter().find(|reading| reading.found.meter.consistency == Consistency::Strict) {
        return refuse(format!(
            "the limit ({}) is strict, so it never admits more than is configured; raise it, or select other \
             limits with plugin, service or route",
            describe(strict)
        ));
    }
    // Several plugin instances may use one counter.
    let mut keys = BTreeSet::new();
    let distinct: Vec<_> =
        readings.iter().filter(|reading| keys.insert(reading.counter().map(|(key, _)| key))).collect();
    let new: Vec<_> = match (amount, &distinct[..]) {
        (None, _) => distinct.iter().flat_map(|reading| reading.resets(credits)).collect(),
        (Some(amount), [only]) => Vec::from_iter(only.counter().map(|(key, window)| Credit::new(key, window, amount))),
        (Some(_), _) => {
            let listed: Vec<_> = distinct.iter().copied().take(LISTED_MAX).map(describe).collect();
            return refuse(format!(
                "a credit is for one counter, but {} match; add period, plugin, unit or credential ({})",
                distinct.len(),
                listed.join("; ")
            ));
        }
    };
    if credits.with_all(|all| all.len()) + new.len() > CREDITS_MAX {
        return refuse(format!(
            "current windows have the maximum of {CREDITS_MAX} credits and resets; raise the limit"
        ));
    }
    Ok(new)
}

fn describe(reading: &UsageReading) -> String {
    let (found, meter) = (&reading.found, &reading.found.meter);
    let period = meter.period.map(|period| period.to_string()).unwrap_or_default();
    let unit = meter.unit.as_ref().map(|unit| format!(", unit {unit}")).unwrap_or_default();
    format!("period {period}{unit}, {} {}, plugin {}", meter.limit_by.join("+"), meter.identifier, found.plugin_id)
}

/// Stores credits. Returns the revision if they became entities; without a store, `node::limits::credits` saves them and
/// passes them on.
pub async fn store(ledger: &Ledger, credits: &[Credit], now_s: i64) -> Result<Option<Revision>, WriteError> {
    if !ledger.store().writable() || credits.is_empty() {
        return Ok(None);
    }
    let written = ledger.write_from_anywhere(now_s, |draft| {
        let plugins = Plugins::default();
        for credit in credits {
            let mut doc = json!(credit).as_object().cloned().unwrap_or_default();
            doc.insert("ttl".to_owned(), credit.until.saturating_sub(now_s.unsigned_abs()).max(1).into());
            let checked = prepare(Kind::LIMIT_CREDITS, doc, Intent::Insert, draft, &plugins, now_s)?;
            draft.insert(checked)?;
        }
        Ok(())
    });
    Ok(Some(written.await?.1))
}
