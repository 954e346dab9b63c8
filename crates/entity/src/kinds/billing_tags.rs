//! Parses the tags that `quota` and `metering` read.

use crate::doc::Doc;
use crate::kinds::setting_tags::{BILLING_DAY, COST, SettingTag, tags};

/// Maximum number of units of one request.
pub const COST_MAX: u64 = 1_000_000_000;
/// The names that stand for `cost`: itself, its plural, and slips of the fingers that are no other word.
const COST_SPELLINGS: [&str; 8] = ["cost", "costs", "cots", "csot", "ocst", "cst", "coost", "cosst"];

/// Parses a number of units: digits only, at most `COST_MAX`.
pub fn parse_cost(text: &str) -> Option<u64> {
    text.parse().ok().filter(|units| *units <= COST_MAX && !text.starts_with('+'))
}

/// Returns the warning about a tag `cost` of a route that has no effect.
pub(super) fn cost_notice(route: &Doc) -> Option<&'static str> {
    is_invalid(route, &COST, parse_cost).then_some(COST.warning)
}

/// Returns a warning for each tag of a route such as `cost=5`, `Cost:5` or `costs:5`. The usual distance between
/// words does not decide, because `host` and `post` are as near.
pub(super) fn misspelt_costs(route: &Doc) -> Vec<String> {
    let warning = |tag: &str| {
        let (name, value) = tag.split_once([':', '=']).filter(|_| !tag.starts_with(COST.prefix))?;
        let is_meant =
            COST_SPELLINGS.iter().any(|spelling| name.eq_ignore_ascii_case(spelling)) && parse_cost(value).is_some();
        is_meant.then(|| format!("the tag '{tag}' has no effect: did you mean '{}{value}'?", COST.prefix))
    };
    tags(route).filter_map(warning).collect()
}

/// Returns the warning about a tag `billing-day` of a consumer that has no effect.
pub(super) fn billing_day_notice(consumer: &Doc) -> Option<&'static str> {
    is_invalid(consumer, &BILLING_DAY, parse_day).then_some(BILLING_DAY.warning)
}

pub(crate) fn parse_day(text: &str) -> Option<u8> {
    u8::try_from(parse_cost(text)?).ok().filter(|day| (1..=31).contains(day))
}

fn is_invalid<T>(doc: &Doc, tag: &SettingTag, parse: fn(&str) -> Option<T>) -> bool {
    let mut values = tag.values(doc);
    values.next().is_some_and(|first| parse(first).is_none()) || values.next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_that_are_almost_a_cost_are_named() {
        let tags = serde_json::json!(["cost:1", "cost=40", "Cost:2", "costs:5", "cots:3", "host:1", "cost=centre"]);
        let expected = [
            "the tag 'cost=40' has no effect: did you mean 'cost:40'?",
            "the tag 'Cost:2' has no effect: did you mean 'cost:2'?",
            "the tag 'costs:5' has no effect: did you mean 'cost:5'?",
            "the tag 'cots:3' has no effect: did you mean 'cost:3'?",
        ];
        assert_eq!(misspelt_costs(&Doc::from_iter([("tags".to_owned(), tags)])), expected);
    }
}
