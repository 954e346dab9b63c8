//! The customers of the simulated cluster, and their plans in its configuration.

use tidegate_limits::counter::strict::{CounterFamily, StrictSubject};
use tidegate_limits::counter::{AnyPeriod, Consistency, Counters, Period};
use uuid::Uuid;

use crate::node::EntityKey;

/// A limit with its policy and guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    pub limit: u64,
    pub consistency: Consistency,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Customer {
    /// Uses a tiny part of a monthly quota.
    Small,
    /// Uses up a daily quota.
    Large,
    /// Begins with the policy `local`.
    Local,
    /// Has a limit per second.
    Sudden,
    /// Has a strict limit per minute.
    Brief,
    /// Has a strict monthly quota.
    Strict,
    /// Has a strict monthly quota that never changes, and uses all of it at the end.
    Loyal,
    /// Has a sliding window of 10 s.
    Paced,
    /// Has a sliding window of an hour.
    Hourly,
}

impl Customer {
    pub const ALL: [Self; 9] = [
        Self::Small,
        Self::Large,
        Self::Local,
        Self::Sudden,
        Self::Brief,
        Self::Strict,
        Self::Loyal,
        Self::Paced,
        Self::Hourly,
    ];

    pub fn period(self) -> AnyPeriod {
        match self {
            Self::Small | Self::Local | Self::Strict | Self::Loyal => Period::Month.into(),
            Self::Large => Period::Day.into(),
            Self::Sudden => Period::Second.into(),
            Self::Brief => Period::Minute.into(),
            Self::Paced => AnyPeriod::sliding(10).unwrap(),
            Self::Hourly => AnyPeriod::sliding(3_600).unwrap(),
        }
    }

    pub fn first_plan(self) -> Plan {
        let (limit, consistency) = match self {
            Self::Small => (100_000, Consistency::Cluster),
            Self::Large | Self::Hourly => (300, Consistency::Cluster),
            Self::Local => (1_000, Consistency::Local),
            Self::Sudden | Self::Paced => (100, Consistency::Cluster),
            Self::Brief => (40, Consistency::Strict),
            Self::Strict => (90, Consistency::Strict),
            Self::Loyal => (300, Consistency::Strict),
        };
        Plan { limit, consistency }
    }

    pub fn family(self) -> CounterFamily {
        CounterFamily(1 + self as u64)
    }

    pub fn subject(self, counters: &Counters) -> StrictSubject {
        StrictSubject { hash: counters.subject(Uuid::nil(), Uuid::nil(), &[self as u8]), family: self.family() }
    }

    /// Returns the entity that has a changed plan.
    pub fn entity(self) -> EntityKey {
        ("plugins".to_owned(), [self as u8; 16])
    }
}

const CONSISTENCIES: [Consistency; 3] = [Consistency::Local, Consistency::Cluster, Consistency::Strict];

impl Plan {
    pub fn to_text(self) -> String {
        format!("{} {:?}", self.limit, self.consistency)
    }

    pub fn from_text(text: &str) -> Self {
        let (limit, name) = text.split_once(' ').unwrap();
        let consistency = CONSISTENCIES.into_iter().find(|it| format!("{it:?}") == name).unwrap();
        Self { limit: limit.parse().unwrap(), consistency }
    }
}
