//! The usage of one client, and the forms that reset it or give credit.

use http::{HeaderMap, Method};
use maud::{Html, html};
use serde_json::{Value, json};
use tidegate_access::right::Right;
use tidegate_admin_http::query::link;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::Kind;
use tidegate_limits::counter::Consistency;
use uuid::Uuid;

use crate::answers::counters::with_subject;
use crate::answers::diagnosis::ClientDiagnosis;
use crate::answers::usage::ConsumptionRow;
use crate::console::page::Outcome;
use crate::console::pages::limits::search::ClientSearch;
use crate::console::pages::limits::{cells, diagnosis};
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone, chart};
use crate::console::visit::Visit;
use crate::endpoints::usage::credits::IDEMPOTENCY_KEY;
use crate::team::TeamView;

/// Returns why a client is refused, and its counters on all nodes.
pub(super) async fn card(visit: &Visit, client: &ClientSearch) -> Html {
    let named = |(name, value): &(&str, String)| {
        let is_id = *name == "consumer" && value.parse::<Uuid>().is_ok();
        let id = is_id.then(|| visit.caller.find_consumer(&visit.handles().ledger, value).ok().flatten()).flatten();
        let consumer = id.map(|id| cells::document(visit, Kind::CONSUMERS, id)).unwrap_or_default();
        consumer["username"].as_str().or(consumer["custom_id"].as_str()).unwrap_or(value).to_owned()
    };
    let title = Vec::from_iter(client.0.iter().map(named)).join(", ");
    let found = visit.shared::<ClientDiagnosis>(&client.link("/usage/diagnosis", &[])).await;
    let user = found.iter().flat_map(|found| &found.data).find_map(|row| row.user.as_deref());
    let title = with_subject(&title, user);
    let is_blocked = found.as_ref().is_ok_and(|found| !found.blocks.is_empty());
    let content = match &found {
        Ok(found) => findings(visit, client, found),
        Err(answer) if answer.status == http::StatusCode::NOT_FOUND && matches!(client.0[..], [("consumer", _)]) => {
            parts::empty(
                "No consumer has this username or id",
                html! { "Check the spelling, or " a href=(link("/console/config/consumers", &[("q", Some(&title))])) { "search the consumers" } "." },
            )
        }
        Err(answer) => parts::notice(Tone::Warn, parts::text(answer.message())),
    };
    html! {
        section #usage .card.counters {
            div.row.apart {
                h2 { "Usage of " (parts::name(&title)) }
                @if !is_blocked { (block_button(visit, client, user)) }
            }
            (content)
        }
    }
}

/// As `card`, for the page of a consumer.
pub(crate) async fn of_consumer(visit: &Visit, consumer: Uuid) -> Html {
    let client = ClientSearch(vec![("consumer", consumer.to_string())]);
    let content = match visit.get::<ClientDiagnosis>(&client.link("/usage/diagnosis", &[])).await {
        Ok(found) => findings(visit, &client, &found),
        Err(answer) => parts::notice(Tone::Warn, parts::text(answer.message())),
    };
    html! { section #usage .card.counters { h2 { "Limits" } (content) } }
}

fn findings(visit: &Visit, client: &ClientSearch, found: &ClientDiagnosis) -> Html {
    html! {
        (diagnosis::verdict(visit, found))
        @if !found.data.is_empty() { (table(visit, "Usage", Some(client), &found.data)) }
        @if !found.shared.is_empty() {
            h3 { "Shared with other clients" }
            (table(visit, "Shared counters", None, &found.shared))
        }
        @if found.data.is_empty() && found.shared.is_empty() && found.left_out.is_empty() {
            (parts::empty("No limit counts the requests of this client", html! {
                "Add " code { "rate-limiting" } " to a route, a service or a consumer in the " (visit.link("/console/config/plugins", "plugins")) "."
            }))
        }
        (diagnosis::details(visit, found))
    }
}

/// Returns the button that blocks the client, if the search names a consumer, a user or addresses.
fn block_button(visit: &Visit, client: &ClientSearch, user: Option<&str>) -> Html {
    let button = client.0.iter().find_map(|(name, value)| match *name {
        "consumer" => {
            let id = visit.caller.find_consumer(&visit.handles().ledger, value).ok()?;
            Some(id.map_or_else(|| ("subject", user.unwrap_or(value).to_owned()), |id| ("consumer", id.to_string())))
        }
        "credential" => user.map(|subject| ("subject", subject.to_owned())),
        "ip" => Some(("ip", value.clone())),
        _ => None,
    });
    button.map(|(field, value)| visit.block_button(field, &value)).unwrap_or_default()
}

/// Executes a `reset` or a `credit`, and leads back to the client's usage.
pub(crate) async fn correct(visit: &Visit, action: &str) -> Outcome {
    let mut body = json!({});
    for (name, value) in ClientSearch::named_in(&visit.form).0 {
        match &mut body[name] {
            Value::Array(values) => values.push(value.into()),
            other => *other = json!([value]),
        }
    }
    let mut headers = HeaderMap::new();
    if let Some(amount) = visit.field("amount") {
        body["amount"] = amount.into();
        // A form that is sent twice gives one credit. The next form has another `seen`.
        let key = Uuid::new_v5(&Uuid::nil(), json!(visit.form.pairs()).to_string().as_bytes());
        let key = visit.field("seen").and(utf8_value(key.to_string()).ok());
        headers.extend(key.map(|key| (IDEMPOTENCY_KEY, key)));
    }
    let answer = visit.call_with(Method::POST, &format!("/usage/{action}"), headers, Some(&body)).await;
    let back = ClientSearch::back(visit);
    Ok(match (answer.ok(), visit.field("amount")) {
        (Ok(answer), Some(amount)) => {
            let place = if answer.body["data"][0]["policy"] == "local" { " on each node" } else { "" };
            back.notice(Tone::Good, &format!("A credit of {amount} applies{place} until the window ends."))
        }
        (Ok(_), None) => back.notice(Tone::Good, "The usage was reset on all nodes."),
        (Err(answer), _) => back.notice(Tone::Bad, answer.message()),
    })
}

/// `owner`: the client to which the counters belong, so that they can be corrected.
fn table(visit: &Visit, label: &str, owner: Option<&ClientSearch>, counters: &[ConsumptionRow]) -> Html {
    let corrected = owner.filter(|_| visit.may_write());
    let mut columns = vec!["Plugin", "Applies to", "Usage", ">Used", ">Share", "Window ends"];
    columns.extend(corrected.map(|_| ">Correct"));
    let team = TeamView::of(&visit.caller, &visit.handles().ledger);
    let rows = html! {
        @for row in counters {
            @let plugin = &row.plugin;
            @let allowed = row.limit.saturating_add(row.credit);
            @let key = format!("{:?}", (label, plugin.id, &row.identifier, &row.period, &row.unit));
            // The id keeps a typed amount with its counter when the rows change.
            tr id=(format!("usage-{:08x}", crc32fast::hash(key.as_bytes()))) {
                th scope="row" {
                    @let name = parts::name(plugin.instance_name.as_deref().unwrap_or(&plugin.name));
                    @if team.as_ref().is_none_or(|team| team.has(Kind::PLUGINS, plugin.id)) {
                        (visit.link(&format!("/console/config/plugins/{}", plugin.id), name))
                    } @else { (name) }
                    span.below { "by " (row.limit_by) @if owner.is_none() { " " (parts::name(&shared_by(visit, row))) } @if let Some(unit) = &row.unit { ", " (parts::name(unit)) } }
                    @if let Some(text) = &plugin.condition { p.hint.condition-note { "only if " (parts::condition(text)) } }
                }
                td { (cells::scope(visit, row.route, row.service)) }
                td.wide {
                    (chart::bar([(part(row.spent(), allowed), "accent")]))
                    span.below {
                        (units::count(row.room())) " left" @if row.policy == Consistency::Local { " on the busiest node" }
                        @if row.credit > 0 { ", " (units::count(row.credit)) " credited or reset" }
                        @if row.held > 0 { ", " (units::count(row.held)) " held by running requests" }
                        @if row.absent > 0 { ", " (units::count(row.absent)) " permits absent" }
                    }
                }
                (cells::usage((row.spent(), allowed), row.period.as_deref().zip(row.window_end), row.policy.known(), (row.shadow, row.soft)))
                @if let Some(client) = corrected { td.controls { @if row.period.is_some() { (corrections(visit, client, row)) } } }
            }
        }
    };
    parts::table(label, &columns, rows)
}

/// Returns what the clients of a shared counter have in common, with a service or a route by its name.
fn shared_by(visit: &Visit, row: &ConsumptionRow) -> String {
    let kind = Kind::named(&format!("{}s", row.limit_by)).filter(|_| visit.caller.identity.scope().is_none());
    let entity = kind.zip(row.identifier.parse().ok()).map(|(kind, id)| cells::document(visit, kind, id));
    entity.unwrap_or_default()["name"].as_str().unwrap_or(&row.identifier).to_owned()
}

/// Returns the forms for one counter. Their hidden fields select no other.
fn corrections(visit: &Visit, client: &ClientSearch, row: &ConsumptionRow) -> Html {
    // An identifier of several attributes is `NAME=VALUE, NAME=VALUE`.
    let attributes = row.identifier.split(", ").map(|part| part.split_once('=').unwrap_or((&row.limit_by, part)));
    let by_id =
        attributes.filter(|(name, id)| ["credential", "route", "service"].contains(name) && id.parse::<Uuid>().is_ok());
    let filters = [("period", &row.period), ("unit", &row.unit)];
    let filters = filters.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
    let plugin = row.plugin.id.to_string();
    let own = Vec::from_iter(filters.chain(by_id).chain([("plugin", plugin.as_str())]));
    let searched = client.0.iter().filter(|(name, _)| own.iter().all(|(other, _)| other != name));
    let fields = html! {
        (client.back_field())
        @for (name, value) in searched { input type="hidden" name=(name) value=(value); }
        @for (name, value) in &own { input type="hidden" name=(name) value=(value); }
    };
    let seen = visit.handles().cluster.counters().map(|counters| counters.credits().digest());
    let credit = html! {
        (fields)
        input type="hidden" name="seen" value=[seen];
        input.small type="number" name="amount" min="1" required aria-label="Amount of the credit" placeholder="Amount";
        button.small { "Credit" }
    };
    let question = format!(
        "Give {} back the {} that it has used, on all nodes? The whole limit of {} per {} is then available again.",
        with_subject(&row.identifier, row.user.as_deref()),
        units::count(row.spent()),
        units::count(row.limit),
        row.period.as_deref().unwrap_or_default()
    );
    html! {
        div.buttons {
            (visit.post_form("/console/limits/credit", credit))
            @if row.policy != Consistency::Strict && visit.may_read(Right::USAGE) {
                form method="post" action="/console/limits/reset" data-confirm=(parts::visible(&question)) {
                    (visit.csrf_field()) (fields) button.small.danger { "Reset" }
                }
            }
        }
    }
}
