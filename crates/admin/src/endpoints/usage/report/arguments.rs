//! Parses and checks the query strings of reports and of statements.

use std::ops::Range;

use jiff::tz::Offset;
use jiff::{Timestamp, ToSpan};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::time::{Moment, MomentForm};
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_counters::usage::entry::{DAY_S, HOUR_S};
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_limits::usage::report::{ReportQuery, ReportSelection};
use uuid::Uuid;

use crate::customer_name::{self, AmbiguousName};
use crate::endpoints::usage::report::csv::CsvText;
use crate::endpoints::usage::report::customers::CustomerFilter;
use crate::endpoints::usage::selection::find_named;

const REPORT_NAMES: &[&str] =
    &["from", "to", "by", "consumer", "service", "route", "sort", "format", "text", "columns", "size", "offset"];
const STATEMENT_NAMES: &[&str] =
    &["at", "consumer", "plan", "limit", "ended_after", "format", "text", "size", "offset"];
const DIMENSIONS: [&str; 7] = ["consumer", "credential", "service", "route", "region", "day", "hour"];
/// The offsets of all time zones are multiples of this.
const QUARTER_HOUR_S: u64 = 900;

pub(super) struct ReportArguments {
    /// In Unix seconds.
    pub period: Range<u64>,
    pub selection: ReportSelection,
    pub customer: Option<CustomerFilter>,
    /// Whether only the rows with the most units are wanted.
    pub is_ranked: bool,
    /// `None` for JSON.
    pub csv: Option<CsvText>,
    pub has_all_columns: bool,
}

pub(super) struct StatementArguments {
    pub at_s: u64,
    /// Selects the periods that have ended between it and `at_s`.
    pub ended_after_s: Option<u64>,
    pub customer: Option<CustomerFilter>,
    pub plan: Option<String>,
    /// Whether `plan` names no present consumer group.
    pub is_plan_unknown: bool,
    pub limit: Option<String>,
    /// `None` for JSON.
    pub csv: Option<CsvText>,
}

impl ReportArguments {
    pub(super) fn parse(
        arguments: &QueryArguments,
        customer: Option<CustomerFilter>,
        draft: &Draft<'_>,
        now_s: u64,
    ) -> Result<Self, InvalidArgument> {
        check_names(arguments, REPORT_NAMES)?;
        let selection = selection(arguments, draft)?;
        let is_ranked = choice(arguments, "sort", &[("id", false), ("units", true)])?;
        let csv = csv(arguments)?;
        if is_ranked {
            reject(arguments, if csv.is_some() { &["sort"] } else { &["offset"] }, "sort=units has one page of JSON")?;
        }
        let has_all_columns = choice(arguments, "columns", &[("basic", false), ("all", true)])?;
        Ok(Self { period: period(arguments, now_s)?, selection, customer, is_ranked, csv, has_all_columns })
    }
}

impl StatementArguments {
    /// Returns the earliest time that the periods contain.
    pub(super) fn first_s(&self) -> u64 {
        self.ended_after_s.unwrap_or(self.at_s)
    }

    pub(super) fn parse(
        arguments: &QueryArguments,
        customer: Option<CustomerFilter>,
        draft: &Draft<'_>,
        now_s: u64,
    ) -> Result<Self, InvalidArgument> {
        check_names(arguments, STATEMENT_NAMES)?;
        let [plan, limit] = ["plan", "limit"].map(|name| arguments.first(name).map(str::to_owned));
        let at_s = time(arguments, "at", now_s)?.unwrap_or(now_s);
        let ended_after_s = time(arguments, "ended_after", now_s)?;
        if let Some(late) = ended_after_s.filter(|after_s| *after_s >= at_s).map(timestamp) {
            return Err(InvalidArgument::new("ended_after", &format!("{late} must be before at, {}", timestamp(at_s))));
        }
        let is_plan_unknown =
            plan.as_ref().is_some_and(|name| draft.by_key(Kind::CONSUMER_GROUPS, "name", name).is_none());
        Ok(Self { at_s, ended_after_s, customer, plan, is_plan_unknown, limit, csv: csv(arguments)? })
    }
}

/// Rejects unknown and repeated arguments, because an invoice would otherwise have other usage than was meant.
fn check_names(arguments: &QueryArguments, names: &[&'static str]) -> Result<(), InvalidArgument> {
    if let Some((name, _)) = arguments.pairs().iter().find(|(name, _)| !names.contains(&name.as_str())) {
        let message = format!("unknown argument '{}': use {}", shorten(name), names.join(", "));
        return Err(InvalidArgument { name: "", message });
    }
    match names.iter().find(|name| **name != "by" && arguments.all(name).count() > 1) {
        Some(name) => Err(InvalidArgument::new(name, "give it only once")),
        None => Ok(()),
    }
}

fn reject(arguments: &QueryArguments, names: &[&'static str], reason: &str) -> Result<(), InvalidArgument> {
    match names.iter().find(|name| arguments.first(name).is_some()) {
        Some(name) => Err(InvalidArgument::new(name, &format!("{reason}: leave it out"))),
        None => Ok(()),
    }
}

/// The first of `choices` is the default.
fn choice<T: Copy>(
    arguments: &QueryArguments,
    name: &'static str,
    choices: &[(&str, T)],
) -> Result<T, InvalidArgument> {
    let value = arguments.first(name).unwrap_or(choices[0].0);
    let chosen = choices.iter().find(|(word, _)| *word == value).map(|(_, chosen)| *chosen);
    chosen.ok_or_else(|| invalid(name, value, &Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(" or ")))
}

fn csv(arguments: &QueryArguments) -> Result<Option<CsvText>, InvalidArgument> {
    if choice(arguments, "format", &[("json", false), ("csv", true)])? {
        reject(arguments, &["size", "offset"], "a CSV has all rows")?;
        choice(arguments, "text", &CsvText::ALL).map(Some)
    } else {
        reject(arguments, &["text", "columns"], "it applies only to format=csv").map(|()| None)
    }
}

fn selection(arguments: &QueryArguments, draft: &Draft<'_>) -> Result<ReportSelection, InvalidArgument> {
    let by = arguments.all("by").chain(arguments.first("by").is_none().then_some("consumer"));
    let by: Vec<&str> = by.flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty()).collect();
    if let Some(unknown) = by.iter().find(|name| !DIMENSIONS.contains(name)) {
        return Err(invalid("by", unknown, &format!("one of {}", DIMENSIONS.join(", "))));
    }

    let mut selection = ReportSelection::from(ReportQuery {
        by_consumer: by.contains(&"consumer") || by.contains(&"credential"),
        by_credential: by.contains(&"credential"),
        by_service: by.contains(&"service"),
        by_region: by.contains(&"region"),
        step_s: by.contains(&"hour").then_some(HOUR_S).or(by.contains(&"day").then_some(DAY_S)),
        consumer: None,
        service: entity(arguments, "service", Kind::SERVICES, draft)?,
    });
    selection.by_route = by.contains(&"route");
    selection.route = entity(arguments, "route", Kind::ROUTES, draft)?;
    Ok(selection)
}

/// Returns the period, by default the current month.
fn period(arguments: &QueryArguments, now_s: u64) -> Result<Range<u64>, InvalidArgument> {
    let month = |unix_s: u64, months: i8| {
        let first = Offset::UTC.to_datetime(timestamp(unix_s)).date().first_of_month().saturating_add(months.months());
        Offset::UTC.to_timestamp(first.into()).map_or(unix_s, |start| start.as_second().unsigned_abs())
    };
    let from = moment(arguments, "from", now_s)?.map(bound);
    let to = moment(arguments, "to", now_s)?.map(bound);
    let from = from.unwrap_or_else(|| month(to.map_or(now_s, |to| to.saturating_sub(1)), 0));
    let period = from..to.unwrap_or_else(|| month(now_s.max(from), 1));
    if period.is_empty() { Err(empty_period(&period)) } else { Ok(period) }
}

pub(super) fn empty_period(period: &Range<u64>) -> InvalidArgument {
    let [from, to] = [period.start, period.end].map(timestamp);
    InvalidArgument::new("to", &format!("{to} must be in a later hour than from, {from}: usage is kept by the hour"))
}

fn moment(arguments: &QueryArguments, name: &'static str, now_s: u64) -> Result<Option<Moment>, InvalidArgument> {
    arguments.first(name).map(|text| Moment::parse(name, text, now_s.saturating_mul(1_000))).transpose()
}

fn time(arguments: &QueryArguments, name: &'static str, now_s: u64) -> Result<Option<u64>, InvalidArgument> {
    Ok(moment(arguments, name, now_s)?.map(|moment| moment.unix_ms / 1_000))
}

/// Returns a bound of a period in Unix seconds. 23:59 and 23:59:59 stand for midnight: rounded down, they would leave the
/// last hour off all invoices. A start moves like an end, so that periods with a common bound share no hour.
fn bound(moment: Moment) -> u64 {
    let unix_s = moment.unix_ms / 1_000;
    let next_s = unix_s.next_multiple_of(QUARTER_HOUR_S);
    let is_inclusive = moment.form != MomentForm::Relative && [1, 60].contains(&(next_s - unix_s));
    if is_inclusive { next_s } else { unix_s }
}

pub(crate) fn timestamp(unix_s: u64) -> Timestamp {
    i64::try_from(unix_s).ok().and_then(|seconds| Timestamp::from_second(seconds).ok()).unwrap_or(Timestamp::MAX)
}

/// An id needs no entity, because a deleted one keeps its usage.
fn entity(
    arguments: &QueryArguments,
    name: &'static str,
    kind: Kind,
    draft: &Draft<'_>,
) -> Result<Option<Uuid>, InvalidArgument> {
    let id = |key| find_named(kind, key, draft).or(key.parse().ok()).ok_or_else(|| unknown_name(name, key));
    arguments.first(name).map(id).transpose()
}

/// Returns the filter for the argument `consumer`.
pub(super) fn customer(arguments: &QueryArguments, draft: &Draft<'_>) -> Result<Option<CustomerFilter>, AmbiguousName> {
    let Some(key) = arguments.first("consumer") else { return Ok(None) };
    let found = customer_name::find(draft, key)?;
    let may_be_custom_id = found == draft.by_key(Kind::CONSUMERS, "custom_id", key).map(|consumer| consumer.id());
    Ok(Some(CustomerFilter { key: key.to_owned(), id: found.or(key.parse().ok()), may_be_custom_id }))
}

pub(super) fn unknown_name(name: &'static str, key: &str) -> InvalidArgument {
    invalid(name, key, &format!("the name of a {name}: use an existing name, or an id, also that of a deleted {name}"))
}

pub(super) fn invalid(name: &'static str, value: &str, allowed: &str) -> InvalidArgument {
    InvalidArgument { name, message: format!("{name}: '{}' is not {allowed}", shorten(value)) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_a_month_unless_it_has_bounds() {
        let now_s = Moment::parse("", "2028-02-29T10:30:00Z", 0).unwrap().unix_ms / 1_000;
        for (query, expected) in [
            ("", Ok("2028-02-01T00:00:00Z 2028-03-01T00:00:00Z")),
            ("to=2028-01", Ok("2027-12-01T00:00:00Z 2028-01-01T00:00:00Z")),
            ("from=2028-01-31&to=2028-02-01T00:00:00+01:00", Ok("2028-01-31T00:00:00Z 2028-01-31T23:00:00Z")),
            ("from=1800000000&to=2027-01-15T09:30", Ok("2027-01-15T08:00:00Z 2027-01-15T09:30:00Z")),
            ("from=7d&to=31m ago", Ok("2028-02-22T10:30:00Z 2028-02-29T09:59:00Z")),
            ("to=2028-01-31T23:59:59.999Z", Ok("2028-01-01T00:00:00Z 2028-02-01T00:00:00Z")),
            ("from=2027-12-31 23:59&to=2028-01-31T23:59:59+05:30", Ok("2028-01-01T00:00:00Z 2028-01-31T18:30:00Z")),
            ("from=2028-02-01&to=2028-02-01", Err("to")),
            ("from=2027-02-29", Err("from")),
            ("from=20280201", Err("from")),
            ("from=2028", Err("from")),
            ("from=1969-12-31", Err("from")),
            ("to=yesterday", Err("to")),
            ("to=", Err("to")),
        ] {
            let found = period(&QueryArguments::parse(Some(query)).unwrap(), now_s);
            let found = found.map(|it| format!("{} {}", timestamp(it.start), timestamp(it.end)));
            assert_eq!(found.as_deref().map_err(|error| error.name), expected, "{query}");
        }
    }
}
