//! The kept sums of a month give the same rows as its lines.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use tidegate_base::lock::Lock;

use crate::usage::report::{ReportQuery, ReportSelection, UsagePeriod};
use crate::usage::tests::{BY_CONSUMER, LoneNode, START_S};
use tidegate_counters::usage::entry::DAY_S;

const JANUARY_HOURS: u64 = 31 * 24;

/// Returns the start and the units of each day with usage.
fn days(period: &UsagePeriod) -> Vec<(u64, u64)> {
    let by_day = ReportQuery { step_s: Some(DAY_S), ..ReportQuery::default() };
    let rows = period.rows(&by_day.into(), None, 99).unwrap();
    rows.into_iter().map(|(place, sum)| (place.group.start_s, sum.counts.units)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn kept_sums_equal_those_of_the_lines(steps in prop::collection::vec((0..6u128, 2..DAY_S), 1..20)) {
        let mut node = LoneNode::start(Arc::default(), START_S);
        let by_consumer = ReportSelection::from(BY_CONSUMER);
        for (consumer, seconds) in steps {
            node.request(consumer, "ann");
            node.pass(seconds);
            let month = node.period(0..JANUARY_HOURS);
            // This period is no month, so its lines are read.
            let longer = node.period(0..JANUARY_HOURS + 24);
            prop_assert_eq!(days(&month), days(&longer));

            let mut rows = Vec::from_iter(longer.rows(&by_consumer, None, 99).unwrap());
            rows.sort_by_key(|(_, sum)| Reverse((sum.counts.units, sum.counts.requests)));
            let largest = BTreeSet::from_iter(rows.iter().take(2).map(|(place, _)| place.group.consumer));
            prop_assert_eq!(month.narrow_to_largest(&by_consumer, 2).unwrap().consumers, Some(largest));
        }
    }
}

#[test]
fn a_past_day_is_read_again_only_if_its_version_differs() {
    let (mut node, id) = LoneNode::after_one_day();
    let mut month = node.period(0..JANUARY_HOURS);
    assert_eq!(days(&month), [(START_S, 2)]);

    node.files.parts.locked().remove(&id);
    assert_eq!(days(&month), [(START_S, 2)]);
    month.parts[0].version += 1;
    assert!(month.narrow_to_largest(&BY_CONSUMER.into(), 1).is_err());
}
