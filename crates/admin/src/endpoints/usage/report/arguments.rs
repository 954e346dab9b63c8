//! Parses and checks the query string of `GET /usage/report`.

use std::ops::Range;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{Timestamp, ToSpan};
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_limits::meter::entry::{DAY_S, HOUR_S};
use tidegate_limits::metering::report::ReportQuery;
use uuid::Uuid;

use crate::entities::address::EntityAddress;
use crate::message::query::QueryArguments;
use crate::message::typed::InvalidArgument;

const NAMES: [&str; 9] = ["from", "to", "by", "consumer", "service", "sort", "format", "size", "offset"];
const DIMENSIONS: [&str; 6] = ["consumer", "credential", "service", "region", "day", "hour"];

#[derive(Debug, PartialEq)]
pub(super) struct ReportArguments {
    /// Whole hours, in Unix seconds.
    pub period: Range<u64>,
    /// Whether `from` or `to` was within an hour.
    pub is_rounded: bool,
    pub query: ReportQuery,
    /// Whether only the rows with the most units are wanted.
    pub is_ranked: bool,
    pub is_csv: bool,
}

impl ReportArguments {
    /// Rejects unknown and repeated arguments, because an invoice would otherwise have other usage than was meant.
    pub(super) fn parse(arguments: &QueryArguments, draft: &Draft<'_>, now_s: u64) -> Result<Self, InvalidArgument> {
        if let Some((name, _)) = arguments.pairs().iter().find(|(name, _)| !NAMES.contains(&name.as_str())) {
            let message = format!("unknown argument '{}': use {}", shorten(name), NAMES.join(", "));
            return Err(InvalidArgument { name: "", message });
        }
        if let Some(name) = NAMES.into_iter().find(|name| *name != "by" && arguments.all(name).count() > 1) {
            return Err(InvalidArgument::new(name, "give it only once"));
        }
        let by = arguments.all("by").chain(arguments.first("by").is_none().then_some("consumer"));
        let by: Vec<&str> =
            by.flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty()).collect();
        if let Some(unknown) = by.iter().find(|name| !DIMENSIONS.contains(name)) {
            return Err(invalid("by", unknown, &format!("one of {}", DIMENSIONS.join(", "))));
        }
        let query = ReportQuery {
            by_consumer: by.contains(&"consumer") || by.contains(&"credential"),
            by_credential: by.contains(&"credential"),
            by_service: by.contains(&"service"),
            by_region: by.contains(&"region"),
            step_s: by.contains(&"hour").then_some(HOUR_S).or(by.contains(&"day").then_some(DAY_S)),
            consumer: entity(arguments, "consumer", Kind::CONSUMERS, draft)?,
            service: entity(arguments, "service", Kind::SERVICES, draft)?,
        };
        let choice = |name, [default, other]: [&str; 2]| match arguments.first(name).unwrap_or(default) {
            value if value == default || value == other => Ok(value == other),
            value => Err(invalid(name, value, &format!("{default} or {other}"))),
        };
        let is_ranked = choice("sort", ["id", "units"])?;
        let is_csv = choice("format", ["json", "csv"])?;
        let unused = [("size", is_csv), ("offset", is_csv || is_ranked), ("sort", is_csv && is_ranked)];
        if let Some((name, _)) =
            unused.into_iter().find(|(name, is_unused)| *is_unused && arguments.first(name).is_some())
        {
            return Err(InvalidArgument::new(name, "a CSV has all rows, and sort=units has one page: leave it out"));
        }
        let (period, is_rounded) = period(arguments, now_s)?;
        Ok(Self { period, is_rounded, query, is_ranked, is_csv })
    }
}

/// Returns the period, by default the current month, and whether it was rounded. A time in a past hour is rounded
/// down, so that no hour is billed in two consecutive periods.
fn period(arguments: &QueryArguments, now_s: u64) -> Result<(Range<u64>, bool), InvalidArgument> {
    const ALLOWED: &str = "a date such as 2027-01-31, a time such as 2027-01-31T23:00:00+01:00, or Unix seconds";
    let [from, to] = ["from", "to"].map(|name| {
        arguments.first(name).map(|text| parse_time(text).ok_or_else(|| invalid(name, text, ALLOWED))).transpose()
    });
    let month = |unix_s: u64, months: i8| {
        let first = Offset::UTC.to_datetime(timestamp(unix_s)).date().first_of_month().saturating_add(months.months());
        Offset::UTC.to_timestamp(first.into()).map_or(unix_s, |start| start.as_second().unsigned_abs())
    };
    let from = from?;
    let to = to?;
    let from = from.unwrap_or_else(|| month(to.map_or(now_s, |to| to.saturating_sub(1)), 0));
    let to = to.unwrap_or_else(|| month(now_s.max(from), 1));
    let hour_of = |unix_s: u64| unix_s - unix_s % HOUR_S;
    let hours = hour_of(from)..if to > hour_of(now_s) { to.next_multiple_of(HOUR_S) } else { hour_of(to) };
    if to <= from || hours.is_empty() {
        let from = timestamp(from);
        let to = timestamp(to);
        let reason = format!("{to} must be in a later hour than from, {from}: usage is kept by the hour");
        return Err(InvalidArgument::new("to", &reason));
    }
    Ok((hours.clone(), hours != (from..to)))
}

/// Returns Unix seconds. A time without an offset is in UTC, and a month stands for its first day.
fn parse_time(text: &str) -> Option<u64> {
    // Shorter numbers are more likely years, or dates without hyphens.
    let seconds = text.parse().ok().filter(|seconds| text.len() > 8 || *seconds == 0);
    let in_utc = |text: &str| {
        // The parser of dates would ignore an offset.
        let is_plain = text.get(10..).is_some_and(|time| !time.contains(['+', '-', '[']));
        Offset::UTC.to_timestamp(text.parse::<DateTime>().ok().filter(|_| is_plain)?).ok()
    };
    let time = match seconds {
        Some(seconds) => Timestamp::from_second(seconds).ok(),
        // A plus that is not encoded arrives as a space.
        None => [text, &text.replace(' ', "+")].into_iter().find_map(|text| text.parse().ok()),
    };
    let time = time.or_else(|| in_utc(text)).or_else(|| in_utc(&format!("{text}-01")))?;
    time.as_second().try_into().ok()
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
    let find = |key: &str| {
        let found = EntityAddress::parse(kind, key).ok().and_then(|address| address.find(kind, draft));
        let found = found.or_else(|| kind.lookup.iter().find_map(|field| draft.by_key(kind, field, key)));
        let allowed = format!("the name of a {name}: use an existing name, or an id, also that of a deleted {name}");
        found.map(|entity| entity.id()).or(key.parse().ok()).ok_or_else(|| invalid(name, key, &allowed))
    };
    arguments.first(name).map(find).transpose()
}

fn invalid(name: &'static str, value: &str, allowed: &str) -> InvalidArgument {
    InvalidArgument { name, message: format!("{name}: '{}' is not {allowed}", shorten(value)) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn periods_are_whole_hours() {
        let now_s = parse_time("2028-02-29T10:30:00Z").unwrap();
        for (query, expected) in [
            ("", Ok("2028-02-01T00:00:00Z 2028-03-01T00:00:00Z")),
            ("to=2028-01", Ok("2027-12-01T00:00:00Z 2028-01-01T00:00:00Z")),
            ("from=2028-01-31&to=2028-02-01T00:00:00+01:00", Ok("2028-01-31T00:00:00Z 2028-01-31T23:00:00Z")),
            ("from=1800000000&to=2027-01-15T09:30", Ok("2027-01-15T08:00:00Z 2027-01-15T09:00:00Z")),
            ("from=2028-02-29T10:20:00Z&to=2028-02-29T10:29:00Z", Ok("2028-02-29T10:00:00Z 2028-02-29T11:00:00Z")),
            ("from=2028-02-01&to=2028-02-01", Err("to")),
            ("from=2028-02-01T10:10&to=2028-02-01T10:50", Err("to")),
            ("from=2027-02-29", Err("from")),
            ("from=20280201", Err("from")),
            ("from=2028", Err("from")),
            ("from=1969-12-31", Err("from")),
            ("to=yesterday", Err("to")),
            ("to=", Err("to")),
        ] {
            let found = period(&QueryArguments::parse(Some(query)).unwrap(), now_s);
            let found = found.map(|(hours, _)| format!("{} {}", timestamp(hours.start), timestamp(hours.end)));
            assert_eq!(found.as_deref().map_err(|error| error.name), expected, "{query}");
        }
    }
}
