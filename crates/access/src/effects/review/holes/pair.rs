//! Searches two routes of one server for a request to each, so that both requests arrive alike.
//!
//! The search guesses paths at the server from samples of both routes, and then guesses requests that lead there. A guess
//! counts only if the router and the forwarding code confirm it, so a wrong guess can only make the search miss a hole.

use tidegate_base::order::Order;
use tidegate_core::router::flavor::RouteOrder;

use crate::effects::harm::Harm;
use crate::effects::request_set::RequestSet;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::example::{ExampleRequest, hosts_for};
use crate::effects::review::finding::{Hole, HoleFix};
use crate::effects::review::holes::way::{Joining, Way};
use crate::effects::review::variants::{ANY_METHOD, normalised};
use crate::effects::transition::WriteSide::After;

/// What is tried after a sample of a route's paths, because a third route may have the sample itself.
const PATH_ENDS: [&str; 4] = ["", "/x", "/x/y", "x"];
/// Maximum number of the methods, and of the hosts of one route, that are tried.
const TRIED_MAX: usize = 6;

pub(super) struct RoutePair<'p> {
    pub analysis: &'p Analysis<'p>,
    /// The route with fewer protections.
    pub open: &'p Way,
    pub protected: &'p Way,
    /// Whether the open route may offer a narrower part of the protected paths.
    pub allows_exceptions: bool,
}

/// One path of a route, and how it is forwarded.
#[derive(Clone, Copy)]
struct Door<'w> {
    way: &'w Way,
    set: &'w RequestSet,
    joining: &'w Joining,
}

/// Tests the requests to the open and to the protected route, and their path at the server.
pub(super) type Wanted<'w> = &'w dyn Fn([&ExampleRequest; 2], &str) -> Result<bool, Harm>;

impl RoutePair<'_> {
    pub(super) fn find(&self, is_wanted: Wanted<'_>) -> Result<Option<Hole>, Harm> {
        let methods = self.common_methods();
        if methods.is_empty() {
            return Ok(None);
        }
        for doors in self.suspects([&self.open.joining, &self.protected.joining], self.allows_exceptions)? {
            for method in &methods {
                if let Some(hole) = self.find_between(doors, method, is_wanted)? {
                    return Ok(Some(hole));
                }
            }
        }
        Ok(None)
    }

    /// Whether there may be a hole, if a plugin computes the path of one of the routes. `is_open_known` if that is the
    /// protected one.
    pub(super) fn may_overlap(&self, is_open_known: bool) -> bool {
        let leads_below_root = |set: &RequestSet| !self.open.joining.beginning(&set.literal).is_empty();
        let is_exception = self.allows_exceptions && is_open_known && self.open.paths.iter().all(leads_below_root);
        !is_exception && !self.common_methods().is_empty()
    }

    /// Returns a request that the protected route matches, and that the open one takes although its path is shorter or the
    /// same. `route_traps` finds these by the ranks of routes, which a route with an expression does not have.
    pub(super) fn find_outranking(&self) -> Result<Option<ExampleRequest>, Harm> {
        let [open, protected] = [self.open, self.protected];
        let has_same_clients = open.rule.hosts == protected.rule.hosts && open.rule.methods == protected.rule.methods;
        for (wide, own) in open.paths.iter().flat_map(|wide| protected.paths.iter().map(move |own| (wide, own))) {
            self.analysis.write.spend(1)?;
            if !wide.can_share_path(own)
                || !(wide.is_shorter_than(own) || (has_same_clients && wide.has_same_path(own)))
            {
                continue;
            }
            let doors = [(protected, own), (open, wide)].map(|(way, set)| Door { way, set, joining: &way.joining });
            let paths = [own.sample_paths(), wide.sample_paths_within(own)].concat();
            for method in self.common_methods() {
                let clients = [doors[0].clients(doors[1], method), doors[1].clients(doors[0], method)].concat();
                for request in paths.iter().flat_map(|path| clients.iter().map(|it| it.with_path(normalised(path)))) {
                    if protected.arrival(self.analysis, &request)?.is_some()
                        && self.analysis.examples.gets(After, open.id(), &request)?
                    {
                        return Ok(Some(request));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Leaves out `OPTIONS`, because a route for it lets the preflights of browsers pass on purpose.
    fn common_methods(&self) -> Vec<&str> {
        let lists = [&self.open.rule.methods, &self.protected.rule.methods];
        let Some(named) = lists.into_iter().find(|list| !list.is_empty()) else { return ANY_METHOD.into() };
        let is_common = |method: &&String| lists.iter().all(|list| list.is_empty() || list.contains(*method));
        named.iter().filter(is_common).map(String::as_str).filter(|it| *it != "OPTIONS").take(TRIED_MAX).collect()
    }

    /// Returns the pairs of an open and a protected path that may lead to the same path at the server.
    fn suspects<'d>(&'d self, joinings: [&'d Joining; 2], allows_exceptions: bool) -> Result<Vec<[Door<'d>; 2]>, Harm> {
        let doors = |way: &'d Way, joining: &'d Joining| {
            Vec::from_iter(way.paths.iter().map(|set| Door { way, set, joining }).map(|door| (door, door.beginning())))
        };
        let protected = doors(self.protected, joinings[1]);
        let mut suspects = Vec::new();
        for (open, own) in doors(self.open, joinings[0]) {
            self.analysis.write.spend(protected.len())?;
            for (guarded, other) in &protected {
                let overlaps = own.starts_with(other) || other.starts_with(&own);
                if overlaps && !(allows_exceptions && open.is_narrower(*guarded)) && !self.is_divided(open, *guarded) {
                    suspects.push([open, *guarded]);
                }
            }
        }
        Ok(suspects)
    }

    /// Whether the router gives each path that both doors match to only one of them. If both forward a path alike, a hole
    /// needs hosts or headers with which a client can choose either route.
    fn is_divided(&self, one: Door<'_>, other: Door<'_>) -> bool {
        let always_wins = |winner: Door<'_>, loser: Door<'_>| {
            let has_ranks = self.analysis.write.order == RouteOrder::ByPriority && !loser.way.is_expression;
            has_ranks && winner.set.rank > loser.set.rank && winner.way.admits_clients_of(loser.way)
        };
        let have_same_clients = || one.way.admits_clients_of(other.way) && other.way.admits_clients_of(one.way);
        one.forwards_like(other) && (have_same_clients() || always_wins(one, other) || always_wins(other, one))
    }

    fn find_between(&self, doors: [Door<'_>; 2], method: &str, is_wanted: Wanted<'_>) -> Result<Option<Hole>, Harm> {
        let [open, protected] = doors;
        let clients = [open.clients(protected, method), protected.clients(open, method)];
        for arrival in self.arrivals(doors, &clients)? {
            // A stranger may use any trick. The protected request must be an ordinary one, or the hole would be imaginary.
            let strangers = self.requests_to(open, &clients[0], &open.paths_towards(&arrival, true), &arrival)?;
            if strangers.is_empty() {
                continue;
            }
            let users =
                self.requests_to(protected, &clients[1], &protected.paths_towards(&arrival, false), &arrival)?;
            for like in users {
                if self.analysis.examples.gets(After, self.protected.id(), &like)?
                    && let Some(example) =
                        self.first_routed(self.open, &strangers, &|it| is_wanted([it, &like], &arrival))?
                {
                    let whole_paths = doors.map(|door| door.whole_path());
                    return Ok(Some(Hole { example, like, arrival, fix: self.fix(doors)?, whole_paths }));
                }
            }
        }
        Ok(None)
    }

    /// Returns paths at the server that one of the doors leads to, the most telling first.
    fn arrivals(
        &self,
        [open, protected]: [Door<'_>; 2],
        clients: &[Vec<ExampleRequest>; 2],
    ) -> Result<Vec<String>, Harm> {
        let sides = [(protected, &clients[1]), (open, &clients[0])];
        let mut arrivals = Vec::new();
        for (door, clients) in sides {
            let samples = door.set.sample_paths();
            let paths = PATH_ENDS.iter().flat_map(|end| samples.iter().map(move |sample| format!("{sample}{end}")));
            self.add_arrivals(&mut arrivals, door, clients, paths.chain(door.way.tested_paths.iter().cloned()))?;
        }

        // A regex may match only after the path of the other door, as `/.*\.png` does after `/admin`.
        let known = Vec::from_iter(arrivals.iter().cloned().chain([open.beginning(), protected.beginning()]));
        for (door, clients) in sides.into_iter().filter(|(door, _)| door.joining.keeps_path(door.set)) {
            let stem = door.joining.stem();
            let tails = known.iter().filter_map(|arrival| arrival.strip_prefix(&stem));
            self.add_arrivals(&mut arrivals, door, clients, tails.flat_map(|tail| door.set.sample_paths_after(tail)))?;
        }

        // That two routes both lead to the root says little about the paths below it.
        let root = open.joining.stem();
        arrivals.order_by_key(|arrival| arrival.trim_end_matches('/') == root);
        Ok(arrivals)
    }

    fn add_arrivals(
        &self,
        arrivals: &mut Vec<String>,
        door: Door<'_>,
        clients: &[ExampleRequest],
        paths: impl Iterator<Item = String>,
    ) -> Result<(), Harm> {
        for path in paths {
            for client in clients {
                let Some(arrival) = door.way.arrival(self.analysis, &client.with_path(normalised(&path)))? else {
                    continue;
                };
                if !arrivals.contains(&arrival) {
                    arrivals.push(arrival);
                }
                break;
            }
        }
        Ok(())
    }

    /// Returns the requests with these paths that reach `arrival` if the route of `door` gets them.
    fn requests_to(
        &self,
        door: Door<'_>,
        clients: &[ExampleRequest],
        paths: &[String],
        arrival: &str,
    ) -> Result<Vec<ExampleRequest>, Harm> {
        let mut requests = Vec::new();
        for request in paths.iter().flat_map(|path| clients.iter().map(|client| client.with_path(path.clone()))) {
            if door.way.arrival(self.analysis, &request)?.as_deref() == Some(arrival) {
                requests.push(request);
            }
        }
        Ok(requests)
    }

    /// Returns the first of the `requests` that the router gives to `way`, and that passes a test.
    fn first_routed(
        &self,
        way: &Way,
        requests: &[ExampleRequest],
        is_wanted: &dyn Fn(&ExampleRequest) -> Result<bool, Harm>,
    ) -> Result<Option<ExampleRequest>, Harm> {
        for request in requests {
            if self.analysis.examples.gets(After, way.id(), request)? && is_wanted(request)? {
                return Ok(Some(request.clone()));
            }
        }
        Ok(None)
    }

    /// Returns the smallest change after which the two routes have no hole.
    fn fix(&self, [open, protected]: [Door<'_>; 2]) -> Result<HoleFix, Harm> {
        if self.open.id() == self.protected.id() {
            return Ok(HoleFix::KeepOpenPath);
        }
        if open.beginning().len() > protected.beginning().len() {
            return Ok(HoleFix::Declare);
        }

        let [own, other] = [open, protected].map(|door| door.joining.unstripped());
        for (joinings, allows_exceptions, fix) in [
            ([&own, protected.joining], self.allows_exceptions, HoleFix::KeepOpenPath),
            ([&own, protected.joining], true, HoleFix::KeepOpenPathAndDeclare),
            ([open.joining, protected.joining], true, HoleFix::Declare),
            ([open.joining, &other], self.allows_exceptions, HoleFix::KeepProtectedPath),
            ([&own, &other], self.allows_exceptions, HoleFix::KeepBothPaths),
        ] {
            if self.suspects(joinings, allows_exceptions)?.is_empty() {
                return Ok(fix);
            }
        }
        let is_part = open.forwards_like(protected) && protected.is_narrower(open);
        Ok(if is_part { HoleFix::SameClients } else { HoleFix::Protect })
    }
}

impl Door<'_> {
    fn beginning(self) -> String {
        self.joining.beginning(&self.set.literal)
    }

    /// Returns a path that the server would receive without `strip_path`.
    fn whole_path(self) -> String {
        let sample = self.set.sample_paths().into_iter().next().unwrap_or_default();
        self.joining.unstripped().beginning(sample.as_bytes())
    }

    /// Whether this door leads to only a part of the paths that `other` leads to, given that they overlap.
    fn is_narrower(self, other: Self) -> bool {
        let has_one_arrival = |door: Self| door.joining.has_one_arrival(door.set);
        self.beginning().len() > other.beginning().len() || (has_one_arrival(self) && !has_one_arrival(other))
    }

    /// Whether two requests arrive alike exactly if they have the same path.
    fn forwards_like(self, other: Self) -> bool {
        self.joining.keeps_path(self.set) && other.joining.keeps_path(other.set) && self.joining.is_like(other.joining)
    }

    /// Returns requests without a path, for each host that is tried. Hosts that the route of `rival` lacks come first.
    fn clients(self, rival: Self, method: &str) -> Vec<ExampleRequest> {
        let rule = &self.way.rule;
        let mut patterns = Vec::from_iter(rule.hosts.iter().map(String::as_str));
        patterns.order_by_key(|host| rival.way.has_host(host));
        patterns.truncate(TRIED_MAX);
        hosts_for(&patterns)
            .into_iter()
            .map(|host| ExampleRequest::to(rule, method, host, self.way.needs_tls))
            .collect()
    }

    /// Returns paths of requests that may reach `arrival`. A prefix also matches in the middle of a segment, so that
    /// `/docs` forwards `/docsadmin` as `/admin`. Such paths are included if `splits_segments`.
    fn paths_towards(self, arrival: &str, splits_segments: bool) -> Vec<String> {
        let Some(tail) = arrival.strip_prefix(&self.joining.stem()) else { return Vec::new() };
        if self.joining.keeps_path(self.set) {
            return vec![normalised(tail)];
        }

        let mut tails = vec![tail];
        if splits_segments || tail == "/" {
            tails.extend(tail.strip_prefix('/'));
        }
        // Longer paths may reach the stem too: if a plugin replaces them, or if a regex such as `/a/.*` strips them whole.
        if matches!(tail, "" | "/") {
            tails.extend(["/x", "/x/"]);
        }
        let samples = self.set.sample_paths();
        let paths =
            tails.iter().flat_map(|tail| samples.iter().map(move |sample| normalised(&format!("{sample}{tail}"))));
        paths.chain(self.way.tested_paths.iter().cloned()).collect()
    }
}
