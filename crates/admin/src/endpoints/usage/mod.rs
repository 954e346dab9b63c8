//! `/usage` and `/consumers/{consumer}/usage`: how much of its limits a client has used on all nodes, and corrections
//! of that. Kong has no such endpoints.

pub(crate) mod credit_list;
pub mod credits;
pub(crate) mod current_limits;
pub(crate) mod diagnosis;
pub mod erasure;
mod probe;
pub(crate) mod reading;
pub(crate) mod report;
pub(crate) mod selection;
mod senders;
mod strict_credit;
mod team_limits;
mod token_users;
pub(crate) mod user_names;

use std::collections::BTreeSet;
use std::sync::Arc;

use http::HeaderMap;
use serde_json::{Value, json};
use tidegate_access::right::Right;
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_ms;
use tidegate_entity::Kind;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_limits::counter::consumption::credits::{CREDITS_MAX, Credit, CreditRecord, Credits};
use tidegate_limits::counter::{Consistency, Counters};

use crate::answers::usage::{ConsumptionList, ConsumptionRow, CreditedCounter};
use crate::caller::Caller;
use crate::endpoints::usage::credits::{CreditAuthor, CreditNote, IdempotencyKey};
use crate::endpoints::usage::probe::FoundMeter;
use crate::endpoints::usage::reading::{ConsumptionReading, RouteVerdicts};
use crate::endpoints::usage::selection::{ConsumptionArguments, ConsumptionError};
use crate::endpoints::usage::team_limits::TeamLimits;
use crate::endpoints::usage::token_users::is_in_use;
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;

/// Greatest credit. With it, a limit still fits the 40 bits of a count.
const AMOUNT_MAX: u64 = 1_000_000_000_000;
/// Number of credits and resets from which those of teams are refused, so that teams leave room for operators.
const TEAM_CREDITS_MAX: usize = CREDITS_MAX / 4 * 3;
/// Maximum number of counters that an error message lists.
const LISTED_MAX: usize = 8;
/// The attribute of counters that all members of a consumer group share.
const GROUP: &str = "consumer-group";

/// What a request does with the counters that it selects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConsumptionAction {
    Show,
    Reset,
    Credit,
}

/// Responds with the selected counters, after the correction if there is one. `consumer` is from the path.
pub(crate) async fn respond(
    handles: &AdminHandles,
    caller: &Caller,
    action: ConsumptionAction,
    consumer: Option<&str>,
    headers: &HeaderMap,
    request: AdminRequest<'_>,
) -> Reply {
    execute(handles, caller, action, consumer, headers, request).await.unwrap_or_else(ConsumptionError::reply)
}

async fn execute(
    handles: &AdminHandles,
    caller: &Caller,
    action: ConsumptionAction,
    consumer: Option<&str>,
    headers: &HeaderMap,
    request: AdminRequest<'_>,
) -> Result<Reply, ConsumptionError> {
    let is_credit = action == ConsumptionAction::Credit;
    let arguments =
        ConsumptionArguments::new(&handles.ledger, request, consumer, if is_credit { &["amount"] } else { &[] })?;
    if action == ConsumptionAction::Show {
        return own_counters(handles, caller, &arguments).await.map(|(list, _)| typed::ok(list));
    }
    let amount = is_credit.then(|| amount(arguments.first("amount"))).transpose()?;
    let key = IdempotencyKey::of(caller, headers, &arguments)?;
    let team = TeamLimits::of(handles, caller, &arguments)?;
    if let Some(team) = team.as_ref().filter(|_| is_credit) {
        team.customer()?;
    }
    if let Some(key) = key
        && let Some(first) = credits::find(handles, key.id).await
    {
        let author = CreditAuthor::of_record(caller, &first);
        return credits::commit(handles, &author, vec![first], Some(key), None).await;
    }
    let mut meters = probe::search(handles, &arguments).await?;
    meters.retain(|found| team.as_ref().is_none_or(|team| team.shows(found)));
    let customer = credits::customer_of(handles, &arguments, &meters);
    meters = correctable(meters, &arguments)?;
    if let Some(team) = &team {
        meters = team.creditable(meters).await?;
    }
    let counters = handles.cluster.counters().ok_or_else(ConsumptionError::without_configuration)?;
    let now_ms = unix_ms();
    let (mut readings, missing) = reading::read(&*handles.cluster, counters, meters, now_ms).await;
    readings.retain(|reading| team.as_ref().is_none_or(|team| team.shows_reading(reading)));
    check_user(handles, &arguments, &readings, counters, now_ms)?;
    for reading in &mut readings {
        reading.new_rights = amount.unwrap_or(0);
    }
    // The answer to a correction is stored with it, where tokens that may not read plugins can read it.
    let rows = |credits: &Credits| ConsumptionList {
        data: readings.iter().map(|reading| shown_row(handles, team.as_ref(), reading, credits, false)).collect(),
        missing: missing.iter().cloned().collect(),
        id: None,
    };
    let Some((found, (counter, window))) = readings.first().and_then(|first| Some((&first.found, first.counter()?)))
    else {
        return Ok(typed::ok(rows(counters.credits())));
    };
    let credits_max = if team.is_some() { TEAM_CREDITS_MAX } else { CREDITS_MAX };
    let mut new = corrections(&readings, counters.credits(), amount, credits_max)?;
    let strict = readings.iter().map(|it| &it.found.meter).find(|meter| meter.consistency == Consistency::Strict);
    let rights = strict.zip(amount).map(|(meter, amount)| strict_credit::prepare(counters, meter, amount, now_ms));
    if let Some(key) = key {
        // A reset has any number of records, so its key gets one that gives nothing.
        if !is_credit {
            new.insert(0, Credit::new(counter, window, 0));
        }
        new.iter_mut().take(1).for_each(|credit| key.mark(credit, now_ms / 1000));
    }
    // The answer is stored with the correction, so it is made before.
    let mut records: Vec<Arc<CreditRecord>> = new.into_iter().map(Into::into).collect();
    let after = Credits::default();
    after.add(counters.credits().records().into_iter().chain(records.clone()), "", counters.cluster_ms(now_ms) / 1000);
    let id = records.first().filter(|_| is_credit).map(|record| record.credit.id);
    let answer = json!(ConsumptionList { id, ..rows(&after) });
    if let Some(record) = records.first_mut().filter(|_| is_credit || key.is_some()).map(Arc::make_mut) {
        let mut note = CreditNote::new(found, window, counters).answering(key, &answer);
        note.customer = customer;
        note.without_rights = rights.is_none();
        record.created_ms = Some(unix_ms());
        record.note = Some(json!(note).to_string());
    }
    let rights = rights.transpose()?.zip(records.first().cloned());
    let added = rights.map(|(rights, record)| strict_credit::add_once_stored(handles, counters, rights, record));
    let author = CreditAuthor { author: caller.author(), customer, counter: CreditedCounter::new(found, window) };
    let reply = credits::commit(handles, &author, records, key, Some(answer)).await?;
    if let Some(added) = added {
        added.await;
    }
    Ok(reply)
}

/// Returns the counters that belong to the selected client.
async fn own_counters(
    handles: &AdminHandles,
    caller: &Caller,
    arguments: &ConsumptionArguments,
) -> Result<(ConsumptionList, Vec<RouteVerdicts>), ConsumptionError> {
    let team = TeamLimits::of(handles, caller, arguments)?;
    let meters = probe::search(handles, arguments).await?;
    let check = |readings: &[_], counters: &_, now_ms| check_user(handles, arguments, readings, counters, now_ms);
    list_of(handles, caller, team.as_ref(), meters, check).await
}

/// Reads those of the `meters` that the caller sees. `check` gets the readings and their time, and may refuse them.
/// Also returns the verdicts of each row.
async fn list_of(
    handles: &AdminHandles,
    caller: &Caller,
    team: Option<&TeamLimits<'_>>,
    mut meters: Vec<FoundMeter>,
    check: impl FnOnce(&[ConsumptionReading], &Counters, u64) -> Result<(), ConsumptionError>,
) -> Result<(ConsumptionList, Vec<RouteVerdicts>), ConsumptionError> {
    meters.retain(|found| team.is_none_or(|team| team.shows(found)));
    let counters = handles.cluster.counters().ok_or_else(ConsumptionError::without_configuration)?;
    let now_ms = unix_ms();
    let (mut readings, missing) = reading::read(&*handles.cluster, counters, meters, now_ms).await;
    readings.retain(|reading| team.is_none_or(|team| team.shows_reading(reading)));
    check(&readings, counters, now_ms)?;

    let reads_plugins = caller.identity.has(Right::of_kind(Kind::PLUGINS), false);
    let row = |reading| shown_row(handles, team, reading, counters.credits(), reads_plugins);
    let mut data = Vec::from_iter(readings.iter().map(row));
    let verdicts = Vec::from_iter(readings.iter().map(|it| it.verdicts(counters.credits(), !missing.is_empty())));
    for (row, verdicts) in data.iter_mut().zip(&verdicts) {
        reading::add_verdicts(row, verdicts);
    }
    user_names::fill(handles, &mut data, |row| (Some(row.identifier.as_str()), &mut row.user)).await;
    // A team learns the name of a user only from requests to its routes.
    for row in data.iter_mut().filter(|row| team.is_some() && row.counted == 0) {
        row.user = None;
    }
    Ok((ConsumptionList { data, missing: missing.into_iter().collect(), id: None }, verdicts))
}

/// Fails for a user without counts. Its requests may count for a consumer, so rows of zeros would mislead.
fn check_user(
    handles: &AdminHandles,
    arguments: &ConsumptionArguments,
    readings: &[ConsumptionReading],
    counters: &Counters,
    now_ms: u64,
) -> Result<(), ConsumptionError> {
    let is_used = |it: &ConsumptionReading| it.has_counts() || is_in_use(counters, &it.found.meter, now_ms);
    let unused = arguments.user(&handles.ledger).filter(|_| !readings.iter().any(is_used));
    unused.map_or(Ok(()), |user| Err(ConsumptionError::unknown("consumer", &user)))
}

fn shown_row(
    handles: &AdminHandles,
    team: Option<&TeamLimits<'_>>,
    reading: &ConsumptionReading,
    credits: &Credits,
    with_condition: bool,
) -> ConsumptionRow {
    let plugin = handles.ledger.read(|catalog| catalog.get(Kind::PLUGINS, reading.found.plugin_id).cloned());
    let mut row = reading.row(credits, &plugin.map_or(Value::Null, |plugin| plugin.doc().into()));
    if !with_condition {
        row.plugin.condition = None;
    }
    if let Some(team) = team {
        team.redact(&mut row.plugin);
    }
    row
}

/// Returns the counters that a correction applies to. The counter of a consumer group is shared with other consumers,
/// so it is included only if the request names its plugin.
fn correctable(
    mut meters: Vec<FoundMeter>,
    arguments: &ConsumptionArguments,
) -> Result<Vec<FoundMeter>, ConsumptionError> {
    let names_plugin = arguments.first("plugin").is_some();
    meters.retain(|found| found.meter.period.is_some());
    let of_group = meters.extract_if(.., |found| !names_plugin && found.meter.limit_by == [GROUP]).last();
    if !meters.is_empty() {
        return Ok(meters);
    }
    Err(ConsumptionError::Missing(match (of_group, arguments.first("unit")) {
        (Some(FoundMeter { plugin_id, .. }), _) => format!(
            "only a consumer group counts such requests: to correct the counter of all its members, add \
             plugin={plugin_id}, or in a command --plugin {plugin_id}"
        ),
        (None, Some(unit)) => format!(
            "no rate limit counts such requests in the unit '{}': GET /usage lists the counters of a client with their units",
            shorten(unit)
        ),
        (None, None) => "no rate limit counts such requests: GET /usage lists the counters of a client".to_owned(),
    }))
}

fn amount(text: Option<&str>) -> Result<u64, ConsumptionError> {
    let text = text.ok_or_else(|| ConsumptionError::Invalid("amount: required, as in amount=100".into()))?;
    let amount = text.parse().ok().filter(|amount| (1..=AMOUNT_MAX).contains(amount));
    amount.ok_or_else(|| {
        ConsumptionError::Invalid(format!("amount: '{text}' is not a whole number from 1 to {AMOUNT_MAX}"))
    })
}

/// Returns the credits to store. With `amount`: one credit, for which the readings must be of one counter. Without
/// `amount`: a reset of each counter. Fails for a reset of a strict limit, and beyond `credits_max` credits.
fn corrections(
    readings: &[ConsumptionReading],
    credits: &Credits,
    amount: Option<u64>,
    credits_max: usize,
) -> Result<Vec<Credit>, ConsumptionError> {
    let refuse = |text: String| Err(ConsumptionError::Invalid(format!("nothing was changed: {text}")));
    let strict = readings.iter().find(|reading| reading.found.meter.consistency == Consistency::Strict);
    if let (Some(strict), None) = (strict, amount) {
        return refuse(format!(
            "the limit ({}) is strict, so it cannot be reset; give a credit, or select other limits with \
             plugin, service or route",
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
    if credits.records().len() + new.len() > credits_max {
        return refuse(format!(
            "current windows have the maximum of {credits_max} credits and resets; raise the limit"
        ));
    }
    Ok(new)
}

fn describe(reading: &ConsumptionReading) -> String {
    let found = &reading.found;
    let meter = &reading.found.meter;
    let period = meter.period.map(|period| period.to_string()).unwrap_or_default();
    let unit = meter.unit.as_ref().map(|unit| format!(", unit {unit}")).unwrap_or_default();
    format!("period {period}{unit}, {} {}, plugin {}", meter.limit_by.join("+"), meter.identifier, found.plugin_id)
}
