//! The single writes that build a configuration in a random order, edit it, and delete it again.

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::holes::configuration::{Apps, Condition, Configuration, RoutePath, SERVICE_PATHS, Scope, TAGS};

/// Number of edits between the last creation and the first deletion.
const EDITS: usize = 4;

pub struct Write {
    pub method: &'static str,
    pub path: String,
    pub body: Value,
    /// The configuration after the write.
    pub result: Configuration,
}

/// Returns writes from an empty configuration through `goal` to an empty one.
pub fn plan(random: &mut Random, goal: &Configuration, apps: &Apps) -> Vec<Write> {
    let mut writes = Vec::new();
    while let Some(write) = choose(creations(&result_of(&writes), goal, apps), random) {
        writes.push(write);
    }
    for _ in 0..EDITS {
        let choices = edits(random, &result_of(&writes), apps);
        writes.extend(choose(choices, random));
    }
    while let Some(write) = choose(deletions(&result_of(&writes)), random) {
        writes.push(write);
    }
    writes
}

fn result_of(writes: &[Write]) -> Configuration {
    writes.last().map(|write| write.result.clone()).unwrap_or_default()
}

fn choose(choices: Vec<Write>, random: &mut Random) -> Option<Write> {
    random.shuffled(choices).next()
}

impl Write {
    fn new(
        state: &Configuration,
        (method, path): (&'static str, &str),
        body: Value,
        change: impl FnOnce(&mut Configuration),
    ) -> Self {
        let mut result = state.clone();
        change(&mut result);
        Self { method, path: path.to_owned(), body, result }
    }
}

/// Returns the creations of those missing entities whose service or route exists.
fn creations(state: &Configuration, goal: &Configuration, apps: &Apps) -> Vec<Write> {
    let has_service = |name: &str| state.services.iter().any(|service| service.name == name);
    let has_route = |name: &str| state.routes.iter().any(|route| route.name == name);

    let mut writes = Vec::new();
    for service in goal.services.iter().filter(|service| !has_service(&service.name)) {
        let body = service.entity(apps);
        writes.push(Write::new(state, ("POST", "/services"), body, |it| it.services.push(service.clone())));
    }
    for route in goal.routes.iter().filter(|route| !has_route(&route.name) && has_service(&route.service)) {
        writes.push(Write::new(state, ("POST", "/routes"), route.entity(), |it| it.routes.push(route.clone())));
    }
    for login in goal.logins.iter().filter(|login| state.logins.iter().all(|other| other.id != login.id)) {
        let has_scope = match &login.scope {
            Scope::Global => true,
            Scope::Service(name) => has_service(name),
            Scope::Route(name) => has_route(name),
        };
        if has_scope {
            writes.push(Write::new(state, ("POST", "/plugins"), login.entity(), |it| it.logins.push(login.clone())));
        }
    }
    writes
}

/// Returns one edit of each sort.
fn edits(random: &mut Random, state: &Configuration, apps: &Apps) -> Vec<Write> {
    let mut writes = Vec::new();
    let mut patch = |path: &str, body: Value, change: &dyn Fn(&mut Configuration)| {
        writes.push(Write::new(state, ("PATCH", path), body, change));
    };

    let at = random.below(state.services.len());
    let service = &state.services[at];
    let place = format!("/services/{}", service.name);
    let path = random.pick(&SERVICE_PATHS);
    patch(&place, json!({ "path": path }), &|it| it.services[at].path = path);
    let app = 1 - service.app;
    patch(&place, json!({"port": apps[app].port()}), &|it| it.services[at].app = app);

    let at = random.below(state.routes.len());
    let route = &state.routes[at];
    let place = format!("/routes/{}", route.name);
    let strips = route.strip_path == Some(false);
    patch(&place, json!({ "strip_path": strips }), &|it| it.routes[at].strip_path = Some(strips));
    let path = RoutePath::generate(random);
    patch(&place, json!({"paths": [path.text]}), &|it| it.routes[at].paths = vec![path.clone()]);
    let tag = TAGS[usize::from(route.tag == TAGS[0])];
    patch(&place, json!({"tags": [tag]}), &|it| it.routes[at].tag = tag);
    if let Some(other) = state.services.iter().find(|other| other.name != route.service) {
        patch(&place, json!({"service": {"name": other.name}}), &|it| it.routes[at].service.clone_from(&other.name));
    }

    let at = random.below(state.logins.len());
    let login = &state.logins[at];
    let body = json!({"config": {"anonymous": (!login.has_anonymous).then_some("guest")}});
    patch(&format!("/plugins/{}", login.id), body, &|it| it.logins[at].has_anonymous = !login.has_anonymous);
    let condition = Condition::generate(random, &state.routes);
    let body = json!({"condition": condition.text});
    patch(&format!("/plugins/{}", login.id), body, &|it| it.logins[at].condition = Some(condition.clone()));
    writes
}

/// Returns the deletions of all entities, except services that have routes.
fn deletions(state: &Configuration) -> Vec<Write> {
    let mut writes = Vec::new();
    let mut delete = |path: String, change: &dyn Fn(&mut Configuration)| {
        writes.push(Write::new(state, ("DELETE", &path), Value::Null, change));
    };

    for (at, login) in state.logins.iter().enumerate() {
        delete(format!("/plugins/{}", login.id), &|it| _ = it.logins.remove(at));
    }
    for (at, route) in state.routes.iter().enumerate() {
        delete(format!("/routes/{}", route.name), &|it| {
            it.routes.remove(at);
            it.logins.retain(|login| login.scope != Scope::Route(route.name.clone()));
        });
    }
    for (at, service) in state.services.iter().enumerate() {
        if state.routes.iter().all(|route| route.service != service.name) {
            delete(format!("/services/{}", service.name), &|it| {
                it.services.remove(at);
                it.logins.retain(|login| login.scope != Scope::Service(service.name.clone()));
            });
        }
    }
    writes
}
