//! Decides for which requests of a stranger a condition skips its instance.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_entity::syntax::condition::wording::RequestSet;

/// No list names the address of a stranger. These two are from ranges that no network uses.
const STRANGER_IPS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(247, 93, 18, 61)), IpAddr::V6(Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0x5d3d))];

pub(super) struct Exemption {
    /// The requests without a credential that skip the instance.
    pub requests: RequestSet,
    /// Whether a stranger can send one of them. Otherwise they come only from listed addresses.
    pub is_for_strangers: bool,
}

impl Exemption {
    pub(super) const NONE: Self = Self { requests: RequestSet::NONE, is_for_strangers: false };
    pub(super) const ALL: Self = Self { requests: RequestSet::ALL, is_for_strangers: true };

    /// `methods`: those that the requests can have; empty for all.
    pub(super) fn of<'a>(condition: &PluginCondition, mut known: KnownFields<'a>, methods: &[&'a str]) -> Self {
        let with_method = |method: &'a str| known.clone().with(ConditionField::Method, ConditionValue::text(method));
        let by_method = Vec::from_iter(methods.iter().map(|method| condition.exception(&with_method(method))));
        // If all methods have the same exception, any of them stands for the others.
        if let Some(method) = methods.first()
            && by_method.iter().all(|requests| *requests == by_method[0])
        {
            known = with_method(method);
        }

        let from = |ip| condition.exception(&known.clone().with(ConditionField::SourceIp, ConditionValue::Address(ip)));
        let of_strangers = STRANGER_IPS.map(from);
        if of_strangers.iter().any(RequestSet::is_all) {
            return Self::ALL;
        }
        Self { requests: condition.exception(&known), is_for_strangers: !of_strangers.iter().all(RequestSet::is_none) }
    }
}
