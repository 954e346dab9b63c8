//! The search for the usage of one client, and the forms that reset it or give credit.

use std::net::IpAddr;

use http::Method;
use maud::{Markup, html};
use serde_json::Value;
use tidegate_limits::counter::Consistency;
use uuid::Uuid;

use crate::console::page::{Outcome, Page};
use crate::console::pages::limits::cells::{self, PATH};
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone, chart};
use crate::console::visit::Visit;
use crate::endpoints::usage::reading::UsageRow;
use crate::message::query::link;
use crate::message::typed::ClusterRows;

/// The fields of the forms, which are the arguments of `POST /usage/reset` and `POST /usage/credit`.
const FIELDS: [&str; 9] = ["consumer", "ip", "credential", "plugin", "route", "service", "period", "unit", "amount"];

/// The argument of `/usage` that names the searched client, and its value.
type Client<'a> = (&'static str, &'a str);

/// Returns the client that the query names. The search field takes addresses as well as consumers.
pub(super) fn searched(visit: &Visit) -> Option<Client<'_>> {
    let typed = visit.argument("q").map(|text| (if text.parse::<IpAddr>().is_ok() { "ip" } else { "consumer" }, text));
    typed.or_else(|| ["consumer", "ip"].into_iter().find_map(|name| Some((name, visit.argument(name)?))))
}

pub(super) fn search_form(client: Option<Client<'_>>) -> Markup {
    html! {
        form.row role="search" action=(PATH) {
            input.long type="search" name="q" value=[client.map(|(_, key)| key)]
                aria-label="Consumer or IP address" placeholder="Consumer or IP address";
            button { "Show usage" }
        }
    }
}

/// Returns the counters of a client on all nodes.
pub(super) async fn card(visit: &Visit, client: Client<'_>) -> Markup {
    let content = match visit.shared::<ClusterRows<UsageRow>>(&link("/usage", &[(client.0, Some(client.1))])).await {
        Ok(usage) if usage.data.is_empty() => parts::empty(
            "No limit counts the requests of this client",
            html! { "Add " code { "rate-limiting" } " to a route, a service or a consumer in the " a href="/console/config/plugins" { "plugins" } "." },
        ),
        Ok(usage) => html! { (parts::missing_nodes(&usage.missing)) (table(visit, client, &usage.data)) },
        Err(answer) if answer.status == http::StatusCode::NOT_FOUND => parts::empty(
            "No consumer has this username or id",
            html! { "Check the spelling, or " a href=(link("/console/config/consumers", &[("q", Some(client.1))])) { "search the consumers" } "." },
        ),
        Err(answer) => parts::notice(Tone::Warn, parts::text(answer.message())),
    };
    html! { section #usage .card.counters { h2 { "Usage of " (parts::name(client.1)) } (content) } }
}

/// Executes a `reset` or a `credit`, and leads back to the client's usage.
pub(crate) async fn correct(visit: &Visit, action: &str) -> Outcome {
    let fields = FIELDS.into_iter().filter_map(|name| Some((name, visit.field(name)?)));
    let answer = visit.call(Method::POST, &format!("/usage/{action}"), Some(&Value::from_iter(fields))).await;
    let back = Page::redirect(&link(PATH, &["consumer", "ip"].map(|name| (name, visit.field(name)))));
    Ok(match (answer.ok(), visit.field("amount")) {
        (Ok(_), Some(amount)) => {
            back.notice(Tone::Good, &format!("A credit of {amount} applies until the window ends."))
        }
        (Ok(_), None) => back.notice(Tone::Good, "The usage was reset on all nodes."),
        (Err(answer), _) => back.notice(Tone::Bad, answer.message()),
    })
}

fn table(visit: &Visit, client: Client<'_>, counters: &[UsageRow]) -> Markup {
    let mut columns = vec!["Plugin", "Applies to", "Usage", ">Used", ">Share", "Window ends"];
    columns.extend(visit.may_write().then_some(">Correct"));
    let rows = html! {
        @for row in counters {
            @let (plugin, is_strict) = (&row.plugin, row.policy == Consistency::Strict);
            @let key = format!("{:?}", (plugin.id, &row.identifier, &row.period, &row.unit));
            // The id keeps a typed amount with its counter when the rows change.
            tr id=(format!("usage-{:08x}", crc32fast::hash(key.as_bytes()))) {
                th scope="row" {
                    a href={ "/console/config/plugins/" (plugin.id) } {
                        (parts::name(plugin.instance_name.as_deref().unwrap_or(&plugin.name)))
                    }
                    span.below { "by " (row.limit_by) @if let Some(unit) = &row.unit { ", " (parts::name(unit)) } }
                }
                td { (cells::scope(visit, row.route, row.service)) }
                td.wide {
                    (chart::bar([(part(row.used, row.limit), "accent")]))
                    span.below {
                        (units::count(row.remaining)) " left"
                        @if row.credit > 0 { ", " (units::count(row.credit)) " credited or reset" }
                    }
                }
                (cells::usage(row.used, row.limit, row.period.as_deref().zip(row.window_end), is_strict))
                @if visit.may_write() { td.controls { @if !is_strict && row.period.is_some() { (corrections(visit, client, row)) } } }
            }
        }
    };
    parts::table("Usage", &columns, rows)
}

/// Returns the forms for one counter. Their hidden fields select no other.
fn corrections(visit: &Visit, client: Client<'_>, row: &UsageRow) -> Markup {
    // An identifier of several attributes is `NAME=VALUE, NAME=VALUE`.
    let attributes = row.identifier.split(", ").map(|part| part.split_once('=').unwrap_or((&row.limit_by, part)));
    let by_id =
        attributes.filter(|(name, id)| ["credential", "route", "service"].contains(name) && id.parse::<Uuid>().is_ok());
    let filters = [("period", &row.period), ("unit", &row.unit)];
    let filters = filters.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
    let fields = html! {
        input type="hidden" name=(client.0) value=(client.1);
        input type="hidden" name="plugin" value=(row.plugin.id);
        @for (name, value) in filters.chain(by_id) { input type="hidden" name=(name) value=(value); }
    };
    let credit = html! {
        (fields)
        input.small type="number" name="amount" min="1" required aria-label="Amount of the credit" placeholder="Amount";
        button.small { "Credit" }
    };
    html! {
        div.buttons {
            (visit.post_form("/console/limits/credit", credit))
            (visit.post_form("/console/limits/reset", html! { (fields) button.small { "Reset" } }))
        }
    }
}
