//! The facts about `ip-restriction`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpAdd;
use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, allowed_and_denied};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::security::ip_restriction::AddressRules;

/// The facts about `ip-restriction`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "blocking banning whitelist blacklist blocklist firewall waf cidr subnet range vpn office abuse",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Restriction,
        summary: |config| allowed_and_denied(config, "allow", "deny"),
        loophole: |config| rules_of(config).filter(admits_all_of_ipv4).map(|_| "all IPv4 addresses are allowed"),
        stranger: |config, _| match rules_of(config).is_none_or(|rules| admits_unlisted(&rules)) {
            true => StrangerFate::Passes,
            false => StrangerFate::Refused,
        },
        rules: &[FieldRule::Custom(&["allow", "deny"], newly_admitted), FieldRule::Harmless(&["status", "message"])],
    }),
    counting: None,
};

/// The first addresses of IPv4 and of IPv6, and the first after those that are mapped from IPv4.
const FAMILY_STARTS: [IpAddr; 3] =
    [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::from_bits(1 << 48))];

fn rules_of(config: ConfigView<'_>) -> Option<AddressRules> {
    AddressRules::new(&config.read()?).ok()
}

fn admits_all_of_ipv4(rules: &AddressRules) -> bool {
    let admits_all = boundaries(rules).chain(FAMILY_STARTS).filter(IpAddr::is_ipv4).all(|it| rules.admits(it));
    admits_all && rules.deny.v6.is_empty()
}

/// Whether all addresses of IPv4 or of IPv6 are allowed, and not all of them are denied.
fn admits_unlisted(rules: &AddressRules) -> bool {
    let is_allowed = |address| rules.allow.as_ref().is_none_or(|allow| allow.contains(address));
    [true, false].into_iter().any(|is_ipv4| {
        let all = boundaries(rules).chain(FAMILY_STARTS).map(|it| it.to_canonical());
        let of_family = Vec::from_iter(all.filter(|it| it.is_ipv4() == is_ipv4));
        of_family.iter().copied().all(is_allowed) && of_family.iter().any(|it| rules.admits(*it))
    })
}

/// Both configs decide alike from one boundary to the next, so the boundaries stand for all addresses.
fn newly_admitted(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let [Some(old), Some(new)] = [old, new].map(rules_of) else { return Some(Weakening::undecided("allow")) };
    let mut candidates = boundaries(&new).chain(boundaries(&old)).chain(FAMILY_STARTS).map(|it| it.to_canonical());
    let address = candidates.find(|address| new.admits(*address) && !old.admits(*address))?;
    Some(if old.allow.is_some() && new.allow.is_none() {
        Weakening::certain("allow", "the allow list is gone")
    } else if old.deny.contains(address) {
        Weakening::certain("deny", format!("address {address} is no longer denied"))
    } else {
        Weakening::certain("allow", format!("address {address} is now allowed"))
    })
}

/// Returns the first address of each network, and the first one after it.
fn boundaries(rules: &AddressRules) -> impl Iterator<Item = IpAddr> {
    rules.allow.iter().chain([&rules.deny]).flat_map(|set| {
        let v4 = set.v4.iter().flat_map(|it| [it.network(), it.broadcast().saturating_add(1)]);
        let v6 = set.v6.iter().flat_map(|it| [it.network(), it.broadcast().saturating_add(1)]);
        v4.map(IpAddr::V4).chain(v6.map(IpAddr::V6))
    })
}
