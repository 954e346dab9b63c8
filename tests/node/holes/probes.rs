//! The requests with which a configuration is searched for holes. They follow from its texts, and from no rule of forwarding.

use std::collections::BTreeSet;
use std::fmt;

use crate::holes::configuration::{Configuration, Route};

/// A host and a method that no route names.
const OTHER_HOST: &str = "other.test";
const OTHER_METHOD: &str = "PUT";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Request {
    pub method: String,
    pub host: String,
    pub path: String,
    pub headers: Vec<(String, String)>,
}

impl Request {
    /// Reads `METHOD HOST/PATH`, which ` with NAME: VALUE` may follow.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(" with ");
        let (method, url) = parts.next()?.split_once(' ')?;
        let (host, path) = url.split_at(url.find('/')?);
        let header = |part: &str| part.split_once(": ").map(|(name, value)| (name.to_owned(), value.to_owned()));
        let headers = parts.map(header).collect::<Option<_>>()?;
        Some(Self { method: method.to_owned(), host: host.to_owned(), path: path.to_owned(), headers })
    }
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}{}", self.method, self.host, self.path)?;
        self.headers.iter().try_for_each(|(name, value)| write!(out, " with {name}: {value}"))
    }
}

/// Returns requests for each route: its own paths, followed by every end of a path that an app might receive.
pub fn probes(configuration: &Configuration) -> BTreeSet<Request> {
    let conditions = Vec::from_iter(configuration.logins.iter().filter_map(|login| login.condition.as_ref()));
    let tested_paths = conditions.iter().filter_map(|condition| condition.path.as_deref());
    let samples = Vec::from_iter(configuration.routes.iter().flat_map(samples).chain(tested_paths));
    let tails = tails(configuration, &samples);

    let mut all_methods = BTreeSet::from_iter(configuration.routes.iter().flat_map(|it| it.methods.iter().copied()));
    if !all_methods.is_empty() || conditions.iter().any(|condition| condition.text.contains("method")) {
        all_methods.insert(OTHER_METHOD);
    }
    all_methods.insert("GET");

    let mut requests = BTreeSet::new();
    for route in &configuration.routes {
        // Under another route's host, a route without hosts only has more competitors.
        let hosts = if route.hosts.is_empty() { &[OTHER_HOST][..] } else { route.hosts };
        let paths = paths(route, &samples, &tails);
        for method in all_methods.iter().filter(|method| route.methods.is_empty() || route.methods.contains(method)) {
            for host in hosts {
                requests.extend(paths.iter().map(|path| Request {
                    method: (*method).to_owned(),
                    host: host.replace('*', "www"),
                    path: path.clone(),
                    headers: Vec::new(),
                }));
            }
        }
    }
    requests
}

fn samples(route: &Route) -> Vec<&str> {
    if route.paths.is_empty() { vec!["/"] } else { route.paths.iter().map(|path| path.sample.as_str()).collect() }
}

/// Returns all ends of the concatenations of a service's path, a route's path and a further segment.
fn tails(configuration: &Configuration, samples: &[&str]) -> BTreeSet<String> {
    // A prefix also matches within a segment, hence `x`.
    let mut tails = BTreeSet::from(["", "/", "x"].map(str::to_owned));
    for service in &configuration.services {
        for sample in samples.iter().chain(&[""]) {
            for last in ["", "/x"] {
                let whole = join(&join(service.path.unwrap_or_default(), sample), last);
                tails.extend(whole.match_indices('/').map(|(at, _)| whole[at..].to_owned()));
            }
        }
    }
    tails
}

fn paths(route: &Route, all_samples: &[&str], tails: &BTreeSet<String>) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for sample in samples(route) {
        paths.extend(tails.iter().map(|tail| join(sample, tail)));
    }
    // A regular expression also matches paths that do not begin with its sample.
    for regex in route.paths.iter().filter(|path| path.is_regex()) {
        paths.extend(tails.iter().filter(|tail| tail.starts_with('/')).cloned());
        paths.extend(all_samples.iter().map(|other| join(other, &regex.sample)));
    }
    paths
}

fn join(first: &str, second: &str) -> String {
    format!("{first}{second}").replace("//", "/")
}
