//! Warnings about instances of `quota` and `metering` that can apply to the same request, and disagree about
//! its price.
//!
//! Any consumer may join any group later, so memberships are not read. Two groups are taken for alternatives.

use std::collections::BTreeSet;

use serde_json::Value;
use uuid::Uuid;

use crate::declare::check;
use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::kinds::plugin::name::PluginName;

/// The plugins whose instances are compared.
pub(crate) const PLUGINS: [&str; 2] = [QUOTA, METERING];
const QUOTA: &str = "quota";
const METERING: &str = "metering";
const PRICE_OPTIONS: [&str; 2] = ["cost_header", "count_statuses"];
const PERIOD_OPTIONS: [&str; 2] = ["time_zone", "anchor"];
/// Maximum number of warnings about one instance; each is a header.
const WARNINGS_MAX: usize = 4;

/// Returns the name and the foreign keys of the entity with a kind and an id.
type Find<'a> = &'a dyn Fn(&str, Uuid) -> Option<Doc>;

pub(crate) struct ChargingInstances(pub Vec<ChargingInstance>);

/// An enabled instance that is no shadow.
pub(crate) struct ChargingInstance {
    id: Uuid,
    plugin: &'static str,
    /// With the label.
    name: String,
    route: Option<Uuid>,
    /// Its own, or that of its route.
    service: Option<Uuid>,
    consumer: Option<Uuid>,
    group: Option<Uuid>,
    /// Greater for the instance that runs.
    precedence: (usize, [bool; 4]),
    is_stacked: bool,
    limit_names: BTreeSet<String>,
    /// The values of `PRICE_OPTIONS` in lower case; empty if unset.
    options: [BTreeSet<String>; 2],
    /// The same for `PERIOD_OPTIONS`.
    calendar: [BTreeSet<String>; 2],
}

impl ChargingInstances {
    /// Returns the warnings about `own` and the instances that it takes precedence over.
    /// `is_mutual`: whether the instances that take precedence over `own` count too.
    pub(crate) fn compare(&self, own: &ChargingInstance, is_mutual: bool, find: Find<'_>) -> Vec<String> {
        let overlapping = self.0.iter().filter(|other| other.id != own.id && other.overlaps(own));
        let warnings = overlapping.flat_map(|other| {
            let name = |it: &ChargingInstance| match it.id == own.id {
                true => format!("this {}", it.name),
                false => it.describe(find),
            };
            match own.order() > other.order() {
                true => self.conflicts(own, other, &name),
                false if is_mutual => self.conflicts(other, own, &name),
                false => Vec::new(),
            }
        });
        warnings.take(WARNINGS_MAX).collect()
    }

    /// Describes what `second` loses where `first` applies too.
    fn conflicts(
        &self,
        first: &ChargingInstance,
        second: &ChargingInstance,
        name: &dyn Fn(&ChargingInstance) -> String,
    ) -> Vec<String> {
        let mut found = Vec::new();
        let replaces = first.replaces(second);
        for (at, option) in PRICE_OPTIONS.iter().enumerate() {
            let winning = &first.options[at];
            let losing = &second.options[at];
            for (one, other) in [(first, second), (second, first)] {
                let is_beside =
                    one.plugin == QUOTA && other.plugin == QUOTA && one.name != QUOTA && one.name != other.name;
                if is_beside && !one.options[at].is_empty() && other.options[at].is_empty() {
                    found.push(format!(
                        "the {option} of {} also decides what {} charges, because a request has one price: remove the \
                         option, or set it on metering if it is meant for both",
                        name(one),
                        name(other)
                    ));
                }
            }
            if losing.is_empty() || winning == losing {
                continue;
            }
            let supplies =
                |it: &ChargingInstance| it.plugin == METERING && it.options[at] == *losing && it.covers(first);
            if replaces && winning.is_empty() && first.plugin == QUOTA && !self.0.iter().any(supplies) {
                found.push(format!(
                    "{} replaces {}, and lacks its {option}: repeat the option, or set it on metering",
                    name(first),
                    name(second)
                ));
            } else if !replaces && !winning.is_empty() {
                found.push(format!(
                    "{} and {} differ in {option}, but a request has one price: set the option on only one",
                    name(first),
                    name(second)
                ));
            }
        }
        found
    }
}

impl ChargingInstance {
    pub(crate) fn read(id: Uuid, doc: &Doc, find: Find<'_>) -> Option<Self> {
        let name = value_at(doc, "name").as_str()?;
        let plugin = PLUGINS.into_iter().find(|plugin| PluginName::split(name).plugin == *plugin)?;
        let config = value_at(doc, "config");
        if value_at(doc, "enabled") == false || config["shadow"] == true {
            return None;
        }

        let foreign_id = |reference: &Value| check::uuid(reference.get("id")?);
        let scope = ["consumer", "consumer_group", "route", "service"].map(|field| foreign_id(doc.get(field)?));
        let [consumer, group, route, service] = scope;
        let of_route = || foreign_id(find("routes", route?)?.get("service")?);
        let limits = config["limits"].as_array().into_iter().flatten();
        let names = limits.filter_map(|limit| limit["name"].as_str().or(limit["period"].as_str()));
        Some(Self {
            id,
            plugin,
            name: name.to_owned(),
            route,
            service: service.or_else(of_route),
            consumer,
            group,
            precedence: (scope.iter().flatten().count(), scope.map(|id| id.is_some())),
            is_stacked: config["stack"] == true,
            limit_names: names.map(str::to_owned).collect(),
            options: PRICE_OPTIONS.map(|option| values(&config[option])),
            calendar: PERIOD_OPTIONS.map(|option| values(&config[option])),
        })
    }

    /// Returns the warning about a write that gives an instance other counters, by its label or by its periods.
    pub(crate) fn restarted_counts(&self, before: &Self) -> Option<String> {
        let moved = self.calendar.iter().zip(&before.calendar).position(|(own, earlier)| own != earlier);
        let changed = if self.name == before.name { PERIOD_OPTIONS[moved?] } else { "label" };
        (self.plugin == before.plugin).then(|| format!(
            "another {changed} starts new counts and second statements, without the credits: to continue the running \
             periods, write the earlier value again"))
    }

    fn scope(&self) -> [Option<Uuid>; 4] {
        [self.consumer, self.group, self.route, self.service]
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.scope().into_iter().zip(other.scope()).all(|(own, other)| own.is_none() || other.is_none() || own == other)
    }

    /// Whether the scope contains that of `other`.
    fn covers(&self, other: &Self) -> bool {
        self.scope().into_iter().zip(other.scope()).all(|(own, other)| own.is_none() || own == other)
    }

    fn order(&self) -> impl Ord + use<> {
        (self.plugin == QUOTA, self.name == self.plugin, !self.is_stacked, self.precedence)
    }

    /// Whether only one of both runs.
    fn replaces(&self, other: &Self) -> bool {
        self.name == other.name
            && self.is_stacked == other.is_stacked
            && (!self.is_stacked || self.limit_names == other.limit_names)
    }

    fn describe(&self, find: Find<'_>) -> String {
        let kinds = ["consumers", "consumer_groups", "routes", "services"];
        let Some((kind, id)) = kinds.into_iter().zip(self.scope()).find_map(|(kind, id)| Some((kind, id?))) else {
            return format!("the global {}", self.name);
        };
        let members = find(kind, id).unwrap_or_default();
        let name = members.get("name").and_then(Value::as_str).map_or_else(|| id.to_string(), str::to_owned);
        format!("the {} of /{kind}/{name}", self.name)
    }
}

fn values(option: &Value) -> BTreeSet<String> {
    let values = option.as_array().map_or(std::slice::from_ref(option), Vec::as_slice);
    values.iter().filter(|value| !value.is_null()).map(|value| value.to_string().to_ascii_lowercase()).collect()
}
