//! Requests of a route that differ in the fields which some conditions read. Their values are the conditions' own constants.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::json;
use tidegate_core::router::RouteRule;
use tidegate_core::router::expression::outline::outline;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::Undecided;
use tidegate_entity::syntax::path;
use tidegate_entity::{Doc, Entity};

use crate::area::{RouteArea, host_covers};
use crate::effects::attached::AttachedPlugin;
use crate::effects::exemptions::parameter;
use crate::effects::labels::Labels;
use crate::effects::regex_paths;
use crate::effects::request_set::{MATCH_FIELDS, RequestSet};
use crate::effects::review::example::{ExampleRequest, hosts_for, needs_tls};

/// The methods that are tried if no route names any.
pub(super) const ANY_METHOD: [&str; 5] = ["GET", "POST", "DELETE", "PUT", "PATCH"];
/// Maximum number of the values of one field, and of all requests. Further ones are not tried.
const VALUES_MAX: usize = 48;
const REQUESTS_MAX: usize = 1_024;
/// Maximum number of the paths of a route that are tried.
const SETS_MAX: usize = 16;

pub(super) struct Variants<'a> {
    plugins: &'a [&'a AttachedPlugin],
    rule: RouteRule,
    sets: Vec<RequestSet>,
    needs_tls: bool,
}

/// How many of the ordinary requests of a route meet a plugin. These have any method, host and path, and nothing else that
/// a condition names.
#[derive(Clone, Copy, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coverage {
    Nothing,
    Part,
    All,
}

impl Coverage {
    pub(super) fn of(plugin: &AttachedPlugin, route: Option<&Entity>, labels: &Labels) -> Self {
        let of_result = |result| match result {
            Ok(false) => Self::Nothing,
            Err(Undecided::Unknown) => Self::Part,
            Ok(true) | Err(_) => Self::All,
        };
        let decided = of_result(plugin.runs(labels));
        if decided != Self::Part {
            return decided;
        }

        let is_ordinary = |field: &ConditionField| {
            matches!(field, ConditionField::Method | ConditionField::Host | ConditionField::Path)
        };
        let requests = Variants::new(route, &[plugin]).requests(&is_ordinary);
        // The preflights of browsers pass on purpose.
        let results = requests.iter().filter(|it| it.method != "OPTIONS").map(|it| of_result(it.meets(plugin, labels)));
        results.reduce(|one, other| if one == other { one } else { Self::Part }).unwrap_or(Self::Part)
    }
}

impl<'a> Variants<'a> {
    /// `None` stands for a route that matches everything.
    pub(super) fn new(route: Option<&Entity>, plugins: &'a [&'a AttachedPlugin]) -> Self {
        let mut members = match route {
            Some(route) => route.members(&[MATCH_FIELDS, &["id"]].concat()),
            None => Doc::from_iter([("paths".to_owned(), json!(["/"])), ("protocols".to_owned(), json!(["http"]))]),
        };
        replace_expression(&mut members);
        Self {
            plugins,
            rule: RouteArea::of(&members).map(|area| area.rule).unwrap_or_default(),
            sets: RequestSet::of_route(&members, RouteOrder::ByPriority).take(SETS_MAX).collect(),
            needs_tls: needs_tls(&members),
        }
    }

    /// Aims at the requests that a second route matches too.
    pub(super) fn narrow_to(&mut self, route: &Entity) {
        let other = Self::new(Some(route), self.plugins);
        for (own, others) in [(&mut self.rule.hosts, other.rule.hosts), (&mut self.rule.methods, other.rule.methods)] {
            if own.is_empty() {
                *own = others;
            }
        }
        self.rule.headers.extend(other.rule.headers);
        self.sets.extend(other.sets);
    }

    /// Returns requests that the route probably matches, the plainest first.
    pub(super) fn requests(&self, is_varied: &dyn Fn(&ConditionField) -> bool) -> Vec<ExampleRequest> {
        let method = self.rule.methods.first().map_or("GET", String::as_str);
        let host = self.values(&ConditionField::Host).into_iter().next().unwrap_or_default();
        let plain = ExampleRequest::to(&self.rule, method, host, self.needs_tls);
        let requests = self.values(&ConditionField::Path).into_iter().map(|path| plain.with_path(path));
        self.vary(requests.collect(), &|field| *field != ConditionField::Path && is_varied(field))
    }

    /// Returns the `requests`, and then each with other values of the fields.
    pub(super) fn vary(
        &self,
        mut requests: Vec<ExampleRequest>,
        is_varied: &dyn Fn(&ConditionField) -> bool,
    ) -> Vec<ExampleRequest> {
        let fields = BTreeSet::from_iter(self.plugins.iter().flat_map(|it| it.tested_fields()));
        for field in fields.into_iter().filter(|field| is_varied(field)) {
            let count = requests.len();
            for value in self.values(field) {
                for at in 0..count.min(REQUESTS_MAX.saturating_sub(requests.len())) {
                    let varied = requests[at].with_field(field, value.clone());
                    if varied != requests[at] {
                        requests.push(varied);
                    }
                }
            }
        }
        requests
    }

    pub(super) fn values(&self, field: &ConditionField) -> Vec<String> {
        let mut texts = self.constants(field);
        let hosts = Vec::from_iter(self.rule.hosts.iter().map(String::as_str));
        match field {
            ConditionField::Path => texts = self.paths(&texts),
            ConditionField::Method if !self.rule.methods.is_empty() => texts.clone_from(&self.rule.methods),
            ConditionField::Method => {
                texts.retain(|it| *it == it.to_uppercase());
                texts.extend(ANY_METHOD.map(str::to_owned));
            }
            ConditionField::Host => {
                let named = texts.into_iter().map(|it| if it.starts_with('.') { format!("www{it}") } else { it });
                let matching = named.filter(|it| hosts.is_empty() || hosts.iter().any(|own| host_covers(own, it)));
                texts = hosts_for(&hosts).into_iter().chain(matching).collect();
            }
            ConditionField::Protocol => texts = vec!["https".to_owned()],
            ConditionField::SourceIp => texts.retain(|it| it.parse::<IpAddr>().is_ok()),
            _ if parameter(field).is_some() => texts.push("x".to_owned()),
            _ => {}
        }

        let mut seen = BTreeSet::new();
        texts.retain(|text| seen.insert(text.clone()));
        texts.truncate(VALUES_MAX);
        texts
    }

    /// Returns the texts with which the conditions compare a field, and matches of their patterns.
    fn constants(&self, field: &ConditionField) -> Vec<String> {
        let mut texts = Vec::new();
        for mentions in self.plugins.iter().filter_map(|it| Some(it.condition.as_ref()?.mentions(field))) {
            texts.extend(mentions.texts);
            for pattern in &mentions.patterns {
                texts.extend(regex_paths::samples(pattern, b""));
                if *field == ConditionField::Path {
                    texts.extend(self.sets.iter().flat_map(|set| regex_paths::samples(pattern, &set.literal)));
                }
            }
        }
        texts
    }

    /// A constant can be a whole path, its beginning, its end or a segment.
    fn paths(&self, constants: &[String]) -> Vec<String> {
        let samples = Vec::from_iter(self.sets.iter().flat_map(RequestSet::sample_paths));
        let whole = || samples.iter().chain(constants);
        let mut paths = Vec::from_iter(whole().cloned().chain(whole().map(|path| format!("{path}/x"))));
        for constant in constants {
            paths.extend(self.sets.iter().flat_map(|set| set.sample_paths_after(&format!("{constant}/x"))));
            paths.extend(samples.iter().map(|sample| format!("{sample}/{constant}")));
        }
        let may_match = |path: &String| self.sets.iter().any(|set| path.as_bytes().starts_with(&set.literal));
        paths.iter().map(|path| normalised(path)).filter(may_match).collect()
    }
}

/// Returns a path as the router gets it.
pub(super) fn normalised(path: &str) -> String {
    String::from_utf8_lossy(&path::normalise(format!("/{path}").as_bytes())).into_owned()
}

/// Replaces the expression among the members of a route by its outline. Returns whether there was one.
pub(super) fn replace_expression(route: &mut Doc) -> bool {
    let Some(rule) = value_at(route, "expression").as_str().and_then(outline) else { return false };
    let headers = Doc::from_iter(rule.headers.into_iter().map(|(name, values)| (name, json!(values))));
    route.remove("expression");
    for (field, values) in [("methods", rule.methods), ("hosts", rule.hosts), ("paths", rule.paths)] {
        route.insert(field.to_owned(), json!(values));
    }
    route.insert("headers".to_owned(), headers.into());
    true
}
