//! Finds the holes in which one route takes part.
//!
//! The index of arrivals sorts the routes of a server into classes with the same protections. So the search compares a
//! route with one member of each class, and then reads only the members of differing classes whose paths lie near its own.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::arrival_index::{RouteArrival, RouteClass};
use tidegate_entity::catalog::arrivals::Arrivals;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::syntax::condition::field::ConditionField;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::harm::Harm;
use crate::effects::labels;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::example::ExampleRequest;
use crate::effects::review::finding::Hole;
use crate::effects::review::holes::classes::locate;
use crate::effects::review::holes::pair::RoutePair;
use crate::effects::review::holes::servers::hosts_beside;
use crate::effects::review::holes::way::Way;
use crate::effects::review::passage::Passage;
use crate::effects::review::variants::Variants;
use crate::effects::transition::WriteSide::{self, After, Before};
use crate::effects::transition::{Attachment, STEP_COST};

/// Maximum number of the holes of one route in one role. A route that strips its path may have one with every other route.
const HOLES_MAX: usize = 3;

/// The part that a route has in a hole.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::effects::review) enum Role {
    Open,
    Protected,
}

/// Which holes a search reports.
#[derive(Clone, Copy, Default)]
pub(in crate::effects::review) struct Selection {
    /// Whether the tags of a route excuse no hole.
    pub ignores_tags: bool,
    /// Whether only holes count that let a request through which did not pass before the write.
    pub only_new: bool,
    /// Whether only the protections of others count, for a token with a scope.
    pub only_foreign: bool,
    /// Whether a pair counts that may have a hole, because a plugin computes the path of one of its routes.
    pub includes_possible: bool,
}

pub(in crate::effects::review) struct FoundHole {
    pub open: Uuid,
    pub protected: Uuid,
    pub lost: Rc<AttachedPlugin>,
    /// Whether the open route has no protection at all.
    pub is_wide_open: bool,
    pub evidence: Evidence,
}

pub(in crate::effects::review) enum Evidence {
    Arrivals(Box<Hole>),
    /// The open route takes this request of the protected one, and one of the two has an expression.
    Outranking(ExampleRequest),
    /// A plugin computes the path of one of the routes.
    None,
}

pub(in crate::effects::review) struct HoleSearch<'s> {
    analysis: &'s Analysis<'s>,
    pub(super) arrivals: Arrivals,
    /// The classes that share a server with those of a host and a port.
    neighbours: RefCell<BTreeMap<(u64, u16), Classes>>,
}

type Classes = Rc<[Class]>;

struct Class {
    key: RouteClass,
    /// That of one member.
    passage: Rc<Passage>,
    /// Whether `passage` holds for all members. Otherwise it depends on details that the index does not tell apart.
    is_uniform: bool,
}

/// A route, with what a stranger meets on it.
struct Member {
    way: Way,
    passage: Rc<Passage>,
}

impl<'s> HoleSearch<'s> {
    pub(in crate::effects::review) fn new(analysis: &'s Analysis<'s>) -> Self {
        Self { analysis, arrivals: analysis.write.after.draft.arrivals(locate), neighbours: RefCell::default() }
    }

    pub(in crate::effects::review) fn holes(
        &self,
        route: Uuid,
        role: Role,
        selection: Selection,
    ) -> Result<Vec<FoundHole>, Harm> {
        let Some(arrival) = self.arrivals.of_route(route) else { return Ok(Vec::new()) };
        let classes = self.classes_beside(route, arrival.class)?;
        let Some(own_class) = classes.iter().find(|class| class.key == arrival.class) else { return Ok(Vec::new()) };
        self.analysis.write.spend(classes.len())?;
        let may_differ = |other: &&Class| {
            let [open, protected] = role.arrange(&own_class.passage, &other.passage);
            !own_class.is_uniform || !other.is_uniform || selection.admits(open, protected)
        };
        let rivals = Vec::from_iter(classes.iter().filter(may_differ));
        if rivals.is_empty() {
            return Ok(Vec::new());
        }

        let Some(own) = self.member(route, own_class)? else { return Ok(Vec::new()) };
        let obeys_tags = role == Role::Open && !selection.ignores_tags;
        if obeys_tags && own.way.intent.mirrors_all() {
            return Ok(Vec::new());
        }
        // A public route is an exception to all routes with a shorter beginning.
        let skips_wider = obeys_tags && own.way.intent.is_public;

        let mut holes = Vec::new();
        // With a condition on the path, a route can offer its own protected paths.
        if !own.way.tested_paths.is_empty() && own.passage.path == ForwardedPath::Unchanged {
            holes.extend(self.hole_between([&own; 2], selection)?);
        }
        let mut seen = BTreeSet::from([route]);
        for class in rivals {
            for other in self.near(class.key, arrival, skips_wider) {
                self.analysis.write.spend(1)?;
                if !seen.insert(other) {
                    continue;
                }
                let Some(other) = self.member(other, class)? else { continue };
                holes.extend(self.hole_between(role.arrange(&own, &other), selection)?);
                if holes.len() == HOLES_MAX {
                    return Ok(holes);
                }
            }
        }
        Ok(holes)
    }

    /// Returns the headers in which other routes tell the server of an open route who the client is, and that a client
    /// of this route can set itself.
    pub(in crate::effects::review) fn forgeable_headers(&self, route: Uuid) -> Result<Vec<String>, Harm> {
        let Some(arrival) = self.arrivals.of_route(route) else { return Ok(Vec::new()) };
        let own = self.passage(After, route)?;
        if !own.weakest().is_open() || !own.path.reaches_service() {
            return Ok(Vec::new());
        }

        // A login or a restriction removes its headers also from a request that skips it.
        let place = self.analysis.write.served(After, route).unwrap_or_default();
        let labels = labels::at(self.analysis.write, After, place);
        let mut removing = self.analysis.plugins.selected(After, place, PluginAudience::All)?;
        removing.retain(|it| it.facts.controls_access() || it.runs(&labels) == Ok(true));
        let mut known =
            Vec::from_iter(removing.iter().flat_map(|it| [it.identity_headers(), it.removed_headers()].concat()));
        let mut forgeable = Vec::new();
        let classes = self.classes_beside(route, arrival.class)?;
        let forwarding = classes.iter().filter(|class| class.passage.path.reaches_service());
        // The config of a foreign plugin is not for the caller to see.
        let plugins = forwarding.flat_map(|class| &class.passage.running).filter(|plugin| !plugin.is_foreign);
        for name in plugins.flat_map(|plugin| plugin.identity_headers()) {
            if !known.iter().any(|other| other.eq_ignore_ascii_case(name)) {
                known.push(name);
                forgeable.push(name.to_owned());
            }
        }
        Ok(forgeable)
    }

    /// Returns the members of a class that may lead to the same path as a route with this arrival.
    fn near<'n>(
        &'n self,
        class: RouteClass,
        own: &'n RouteArrival,
        skips_wider: bool,
    ) -> impl Iterator<Item = Uuid> + 'n {
        own.beginnings.iter().flat_map(move |beginning| {
            let wider = self.arrivals.above(class, if skips_wider { b"" } else { beginning }, own.family);
            self.arrivals.below(class, beginning, own.family).chain(wider)
        })
    }

    fn classes_beside(&self, route: Uuid, class: RouteClass) -> Result<Classes, Harm> {
        if let Some(known) = self.neighbours.borrow().get(&(class.host, class.port)) {
            return Ok(Rc::clone(known));
        }
        let state = self.analysis.write.after.draft;
        let service = state.get(Kind::ROUTES, route).and_then(|it| state.get(Kind::SERVICES, it.reference("service")?));

        let mut classes = Vec::new();
        for (host, port) in service.iter().flat_map(|service| hosts_beside(state, service)) {
            self.analysis.write.spend(STEP_COST)?;
            for (key, member) in self.arrivals.classes(host, port) {
                let passage = Rc::new(self.passage(After, member)?);
                classes.push(Class { key, is_uniform: !self.depends_on_guest(&passage), passage });
            }
        }
        let classes = Classes::from(classes);
        self.neighbours.borrow_mut().insert((class.host, class.port), Rc::clone(&classes));
        Ok(classes)
    }

    /// Whether a route may treat its anonymous consumer differently from other routes with the same kinds of plugins.
    fn depends_on_guest(&self, passage: &Passage) -> bool {
        let Some(guest) = passage.guest else { return false };
        let is_local = |plugin: &Rc<AttachedPlugin>| {
            (plugin.attachment != Attachment::default() || plugin.condition.is_some())
                && plugin.facts.protection_kind() == Some(ProtectionKind::Restriction)
        };
        passage.running.iter().any(is_local)
            || self.analysis.plugins.personal(After, PluginAudience::Consumer(guest)).iter().any(is_local)
    }

    /// `None` if the route forwards no request.
    fn member(&self, route: Uuid, class: &Class) -> Result<Option<Member>, Harm> {
        let is_shared = class.is_uniform && !matches!(class.passage.path, ForwardedPath::Fixed(_));
        let passage = if is_shared { Rc::clone(&class.passage) } else { Rc::new(self.passage(After, route)?) };
        let Some(mut way) = Way::read(self.analysis.write, After, route, &passage.path)? else { return Ok(None) };
        let testing = Vec::from_iter(
            passage.running.iter().map(Rc::as_ref).filter(|it| it.tests(|field| *field == ConditionField::Path)),
        );
        if !testing.is_empty() {
            way.tested_paths = Variants::new(Some(&way.route), &testing).values(&ConditionField::Path);
        }
        Ok(Some(Member { way, passage }))
    }

    fn passage_of(&self, request: &ExampleRequest, side: WriteSide, route: Uuid) -> Result<Passage, Harm> {
        let write = self.analysis.write;
        Passage::of_request(
            write,
            &self.analysis.plugins,
            (side, write.served(side, route).unwrap_or_default()),
            request,
        )
    }

    /// Returns a protection that only the second of two requests meets, each on its own route.
    fn evaded(
        &self,
        routes: [Uuid; 2],
        [example, like]: [&ExampleRequest; 2],
    ) -> Result<Option<Rc<AttachedPlugin>>, Harm> {
        // Whoever exempts `/health` does not mean to protect `/health/`.
        if routes[0] == routes[1] && example.path.trim_end_matches('/') == like.path.trim_end_matches('/') {
            return Ok(None);
        }
        let open = self.passage_of(example, After, routes[0])?;
        if !open.path.reaches_service() {
            return Ok(None);
        }
        Ok(open.lacks(&self.passage_of(like, After, routes[1])?).cloned())
    }

    fn passage(&self, side: WriteSide, route: Uuid) -> Result<Passage, Harm> {
        let write = self.analysis.write;
        Passage::of(write, &self.analysis.plugins, side, write.served(side, route).unwrap_or_default())
    }

    fn hole_between(&self, [open, protected]: [&Member; 2], selection: Selection) -> Result<Option<FoundHole>, Harm> {
        let intent = &open.way.intent;
        let is_mirror = !selection.ignores_tags && intent.mirrors(&protected.way.route);
        if is_mirror || !selection.admits(&open.passage, &protected.passage) {
            return Ok(None);
        }

        let allows_exceptions = intent.is_public && !selection.ignores_tags;
        let pair = RoutePair { analysis: self.analysis, open: &open.way, protected: &protected.way, allows_exceptions };
        let routes = [open.way.id(), protected.way.id()];
        let is_wanted = |requests: [&ExampleRequest; 2], arrival: &str| {
            if selection.only_new && self.has_passed_before([open, protected], requests[0], arrival)? {
                return Ok(false);
            }
            Ok(self.evaded(routes, requests)?.is_some())
        };
        let has_expression = open.way.is_expression || protected.way.is_expression;
        // For a rollout or a scope, `moves` and `routing` assume the worst of an expression anyway.
        let outranking = if has_expression && !selection.only_new { pair.find_outranking()? } else { None };
        let evidence = match outranking {
            Some(request) if self.evaded(routes, [&request; 2])?.is_some() => Some(Evidence::Outranking(request)),
            _ if [open, protected].iter().any(|it| it.passage.path == ForwardedPath::Unknown) => {
                pair.may_overlap(open.passage.path != ForwardedPath::Unknown).then_some(Evidence::None)
            }
            _ => pair.find(&is_wanted)?.map(|hole| Evidence::Arrivals(Box::new(hole))),
        };
        let Some(evidence) = evidence else { return Ok(None) };

        // The passage of a class has the plugins of one of its members, so the finding needs that of this route.
        let lost = match &evidence {
            Evidence::Arrivals(hole) => self.evaded(routes, [&hole.example, &hole.like])?,
            Evidence::Outranking(request) => self.evaded(routes, [request; 2])?,
            Evidence::None => open.passage.may_lack(&self.passage(After, routes[1])?).cloned(),
        };
        let Some(lost) = lost else { return Ok(None) };
        if selection.only_foreign && !lost.is_foreign {
            return Ok(None);
        }
        Ok(Some(FoundHole {
            open: open.way.id(),
            protected: protected.way.id(),
            lost,
            is_wide_open: open.passage.is_open(),
            evidence,
        }))
    }

    /// Whether a request reached the same path at the same server before the write, and met no more protections.
    fn has_passed_before(
        &self,
        [open, protected]: [&Member; 2],
        request: &ExampleRequest,
        arrival: &str,
    ) -> Result<bool, Harm> {
        let write = self.analysis.write;
        let route = open.way.id();
        let Some(service) =
            write.served(Before, route).and_then(|it| write.before.draft.get(Kind::SERVICES, it.service?))
        else {
            return Ok(false);
        };
        let passage = self.passage_of(request, Before, route)?;
        let Some(way) = Way::read(write, Before, route, &passage.path)? else { return Ok(false) };

        let hosts = hosts_beside(write.before.draft, &service);
        let class = self.arrivals.of_route(protected.way.id()).map(|arrival| arrival.class);
        let has_server =
            class.is_some_and(|it| hosts.contains(&(it.host, None)) || hosts.contains(&(it.host, Some(it.port))));
        Ok(has_server
            && passage.path < ForwardedPath::Unknown
            && passage.is_within(&self.passage_of(request, After, route)?)
            && way.arrival(self.analysis, request)?.as_deref() == Some(arrival)
            && self.analysis.examples.gets(Before, route, request)?)
    }
}

impl Selection {
    /// Whether two routes need to be compared: `open` lacks a protection of `protected`, and both reach their service. A
    /// route whose path a plugin computes counts only with `includes_possible`.
    fn admits(self, open: &Passage, protected: &Passage) -> bool {
        let is_judged = match (&open.path).max(&protected.path) {
            ForwardedPath::Unchanged | ForwardedPath::Fixed(_) => true,
            ForwardedPath::Unknown => self.includes_possible,
            ForwardedPath::Answered | ForwardedPath::Diverted => false,
        };
        is_judged && open.may_lack(protected).is_some()
    }
}

impl Role {
    /// Returns the open and the protected one of two, of which `own` has this role.
    fn arrange<T>(self, own: T, other: T) -> [T; 2] {
        match self {
            Self::Open => [own, other],
            Self::Protected => [other, own],
        }
    }
}
