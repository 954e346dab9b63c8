//! The priority of a matcher: which of two is tried first.
//!
//! Kong's code has an intended order and a different effective one. Two of its shifts count modulo 32, so the field
//! count, the header count, `regex_priority` and the length of the prefix are combined by OR into one 32-bit number,
//! below the bits for plain hosts and for a regex. With up to three match fields the effective order is used here,
//! because users see it. With four or five fields that number overflows and Kong fails, so the intended order is used.
//!
//! All matchers with four or five fields come before those with fewer, as in the intended order; so both parts form one
//! total order. Choosing one of the two orders for each pair of matchers would not be transitive, so it could not sort.

/// Matchers with a higher priority are tried first; of equal ones, those with the greater id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// Up to three of methods, hosts, paths, headers and snis are set.
    UpToThreeFields {
        plain_hosts: bool,
        regex: bool,
        /// Field count from bit 29, header count from bit 20, `regex_priority` from bit 19 and prefix length from bit
        /// 0, combined by OR.
        merged: u32,
        /// `regex_priority` if it is negative, else 0.
        ///
        /// In Kong a negative value overflows like a fourth field, and the route comes first. Here it comes after
        /// routes that have the same fields and headers and a `regex_priority` of 0 or more, since a lower value means
        /// a lower priority.
        negative_regex_priority: i64,
    },
    /// Four or five fields are set.
    FourOrMoreFields { fields: u8, plain_hosts: bool, headers: u8, regex: bool, regex_priority: i64, length: u32 },
    /// The route has an expression and this `priority`.
    Expression(u64),
}

/// Maximum `priority` of a route with an expression, as in Kong.
pub(crate) const EXPRESSION_PRIORITY_MAX: u64 = (1 << 46) - 1;

/// The properties of a matcher that determine its priority.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PriorityFactors {
    /// Number of fields that are set: methods, hosts, paths, headers and snis.
    pub fields: u8,
    /// Whether `hosts` is set and contains no wildcard.
    pub plain_hosts: bool,
    /// Number of header names.
    pub headers: usize,
    pub path: PathFactor,
}

/// The properties of a matcher's paths.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PathFactor {
    Absent,
    /// Length in bytes.
    Prefix(usize),
    /// The route's `regex_priority`.
    Regex(i64),
}

impl Priority {
    pub(crate) fn of(factors: PriorityFactors) -> Priority {
        const LENGTH_MAX: u32 = (1 << 19) - 1;
        let PriorityFactors { fields, plain_hosts, headers, path } = factors;
        let headers = u8::try_from(headers).unwrap_or(u8::MAX);
        let (regex, regex_priority, length) = match path {
            PathFactor::Absent => (false, 0, 0),
            PathFactor::Prefix(length) => (false, 0, u32::try_from(length).unwrap_or(LENGTH_MAX).min(LENGTH_MAX)),
            PathFactor::Regex(priority) => (true, priority, 0),
        };
        if fields > 3 {
            return Priority::FourOrMoreFields { fields, plain_hosts, headers, regex, regex_priority, length };
        }
        let merged =
            u32::from(fields) << 29 | u32::from(headers) << 20 | wrapped_regex_priority(regex_priority) | length;
        Priority::UpToThreeFields { plain_hosts, regex, merged, negative_regex_priority: regex_priority.min(0) }
    }

    /// Returns a number that orders like the priorities. Different priorities may have the same number if a
    /// `regex_priority` does not fit its bits.
    pub(crate) fn sort_key(self) -> u64 {
        match self {
            Priority::UpToThreeFields { plain_hosts, regex, merged, negative_regex_priority } => {
                u64::from(plain_hosts) << 62
                    | u64::from(regex) << 61
                    | u64::from(merged) << 29
                    | clamp_to_bits(negative_regex_priority, 29)
            }
            Priority::FourOrMoreFields { fields, plain_hosts, headers, regex, regex_priority, length } => {
                let fields = 1 << 63 | u64::from(fields & 7) << 60 | u64::from(plain_hosts) << 59;
                let kind = u64::from(headers) << 51 | u64::from(regex) << 50;
                fields | kind | clamp_to_bits(regex_priority, 31) << 19 | u64::from(length)
            }
            // The field count above is at most 5, so its first two bits are never both set.
            Priority::Expression(priority) => 0b111 << 61 | priority.min(EXPRESSION_PRIORITY_MAX),
        }
    }
}

/// Returns `regex_priority` shifted as in Kong: 13 bits remain of it, so multiples of 8192 count as 0.
fn wrapped_regex_priority(regex_priority: i64) -> u32 {
    let kept = regex_priority.max(0) & 0x1FFF;
    u32::try_from(kept).unwrap_or_default() << 19
}

/// Converts a signed number to an unsigned one of `bits` bits that keeps the order. Numbers outside the range become
/// the lowest or the highest one.
fn clamp_to_bits(number: i64, bits: u32) -> u64 {
    let half = 1_i64 << (bits - 1);
    (number.clamp(-half, half - 1) + half).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const PATH: PathFactor = PathFactor::Prefix(2);

    fn priority(fields: u8, plain_hosts: bool, headers: usize, path: PathFactor) -> Priority {
        Priority::of(PriorityFactors { fields, plain_hosts, headers, path })
    }

    #[test]
    fn factors_are_compared_in_order() {
        let regex = PathFactor::Regex;
        for (case, first, second) in [
            ("four fields before three", priority(4, false, 0, PATH), priority(3, true, 9, regex(9))),
            ("five fields before four", priority(5, false, 1, PATH), priority(4, true, 9, regex(9))),
            ("plain hosts before fields", priority(1, true, 0, PathFactor::Absent), priority(3, false, 9, regex(9))),
            ("a regex before fields", priority(1, false, 0, regex(0)), priority(3, false, 9, PATH)),
            ("fields before headers", priority(3, false, 1, PATH), priority(2, false, 9, PATH)),
            ("headers before length", priority(2, false, 2, PATH), priority(2, false, 1, PathFactor::Prefix(400))),
            ("length", priority(1, false, 0, PathFactor::Prefix(3)), priority(1, false, 0, PATH)),
            ("regex_priority", priority(1, false, 0, regex(10)), priority(1, false, 0, regex(5))),
            ("a negative regex_priority last", priority(1, false, 0, regex(0)), priority(1, false, 0, regex(-1))),
            ("less negative first", priority(1, false, 0, regex(-1)), priority(1, false, 0, regex(-2))),
            ("negative still by fields", priority(2, false, 0, regex(-9)), priority(1, false, 0, regex(3))),
            ("of four: hosts, then headers", priority(4, false, 2, PATH), priority(4, false, 1, regex(9))),
            ("of four: a regex before length", priority(4, false, 1, regex(0)), priority(4, false, 1, PATH)),
        ] {
            assert!(first > second, "{case}");
        }
    }

    #[test]
    fn up_to_three_fields_overlap_as_in_kong() {
        let one = |regex_priority| priority(1, false, 0, PathFactor::Regex(regex_priority));
        let two = |regex_priority| priority(2, false, 0, PathFactor::Regex(regex_priority));
        assert_eq!(one(1024), one(0));
        assert_eq!(one(8192), one(0));
        assert_eq!(one(8192 + 7), one(7));
        assert!(two(1024) > two(0) && two(1024) == priority(3, false, 0, PathFactor::Regex(0)));
        assert!(one(1023) < two(0) && one(2048) > two(0));
    }

    proptest! {
        #[test]
        fn sort_keys_order_as_priorities_do(a in any_priority(), b in any_priority()) {
            prop_assert!(a <= b || a.sort_key() >= b.sort_key(), "{a:?} {b:?}");
            let fits = |priority: Priority| match priority {
                Priority::UpToThreeFields { negative_regex_priority: priority, .. }
                | Priority::FourOrMoreFields { regex_priority: priority, .. } => {
                    priority.abs() < 1 << 28
                }
                Priority::Expression(priority) => priority <= EXPRESSION_PRIORITY_MAX,
            };
            prop_assert!(a <= b || !fits(a) || !fits(b) || a.sort_key() > b.sort_key(), "{a:?} {b:?}");
        }
    }

    fn any_priority() -> impl Strategy<Value = Priority> {
        let number = || prop_oneof![-2..3_i64, Just(8192), any::<i64>()];
        let path = prop_oneof![
            Just(PathFactor::Absent),
            (0..4_usize).prop_map(PathFactor::Prefix),
            any::<usize>().prop_map(PathFactor::Prefix),
            number().prop_map(PathFactor::Regex),
        ];
        let ordinary = (1..6_u8, any::<bool>(), prop_oneof![0..3_usize, 250..300_usize], path)
            .prop_map(|(fields, plain_hosts, headers, path)| priority(fields, plain_hosts, headers, path));
        prop_oneof![4 => ordinary, 1 => (0..=EXPRESSION_PRIORITY_MAX).prop_map(Priority::Expression)]
    }
}
