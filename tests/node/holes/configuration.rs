//! Small configurations as users write them, and their random generation.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tidegate_base::random::Random;
use uuid::Builder;

pub const SERVICE_PATHS: [Option<&str>; 10] =
    [None, None, None, None, None, Some("/"), Some("/api"), Some("/api/"), Some("/v1"), Some("/users")];
/// The paths from which prefixes and regular expressions are made.
const BASES: [&str; 10] =
    ["/api", "/api/users", "/api/admin", "/users", "/users/health", "/health", "/admin", "/docs", "/v1", "/v1/users"];
const HOSTS: [&[&str]; 4] = [&["shop.test"], &["api.shop.test"], &["shop.test", "api.shop.test"], &["*.shop.test"]];
const METHODS: [&[&str]; 4] = [&["GET"], &["POST"], &["GET", "POST"], &["POST", "DELETE"]];
pub const TAGS: [&str; 2] = ["open", "web"];
const PLUGINS: [&str; 2] = ["key-auth", "basic-auth"];

/// The addresses of the two apps.
pub type Apps = [SocketAddr; 2];

#[derive(Clone, Default)]
pub struct Configuration {
    pub services: Vec<Service>,
    pub routes: Vec<Route>,
    pub logins: Vec<Login>,
}

#[derive(Clone)]
pub struct Service {
    pub name: String,
    /// An index of [`Apps`].
    pub app: usize,
    pub path: Option<&'static str>,
}

#[derive(Clone)]
pub struct Route {
    /// Decides between routes of equal priority, so it follows from the seed.
    id: String,
    pub name: String,
    pub service: String,
    pub paths: Vec<RoutePath>,
    pub hosts: &'static [&'static str],
    pub methods: &'static [&'static str],
    /// `None` leaves the field out.
    pub strip_path: Option<bool>,
    regex_priority: Option<u8>,
    /// Conditions can name it.
    pub tag: &'static str,
}

#[derive(Clone)]
pub struct RoutePath {
    pub text: String,
    /// A short path that `text` matches.
    pub sample: String,
}

#[derive(Clone)]
pub struct Login {
    pub id: String,
    plugin: &'static str,
    pub scope: Scope,
    pub has_anonymous: bool,
    pub condition: Option<Condition>,
}

#[derive(Clone)]
pub struct Condition {
    pub text: String,
    /// The path that it names, which the probes must include.
    pub path: Option<String>,
}

#[derive(Clone, PartialEq)]
pub enum Scope {
    Global,
    Service(String),
    Route(String),
}

impl Configuration {
    pub fn generate(random: &mut Random) -> Self {
        let mut made = Self::default();
        for number in 0..random.between(1, 2) {
            let app = usize::from(number > 0 && random.chance(0.4));
            made.services.push(Service { name: format!("s{number}"), app, path: random.pick(&SERVICE_PATHS) });
        }

        // Many authors give all routes the same `strip_path`.
        let mixed = [None, Some(true), Some(false), Some(false)];
        let strip_paths = random.pick(&[&[None][..], &[Some(false)], &mixed, &mixed]);
        for number in 0..random.between(2, 4) {
            let service = made.services[random.below(made.services.len())].name.clone();
            made.routes.push(Route::generate(random, format!("r{number}"), service, strip_paths));
        }

        for _ in 0..random.pick(&[1, 1, 2, 3]) {
            let route = &made.routes[random.below(made.routes.len())];
            let scope = match random.below(10) {
                0 => Scope::Global,
                1..=3 => Scope::Service(route.service.clone()),
                _ => Scope::Route(route.name.clone()),
            };
            let plugin = PLUGINS[usize::from(random.chance(0.25))];
            // Mostly an exception from an earlier login.
            let has_anonymous = random.chance(if made.logins.is_empty() { 0.05 } else { 0.3 });
            if !made.logins.iter().any(|login| login.plugin == plugin && login.scope == scope) {
                made.logins.push(Login { id: random_id(random), plugin, scope, has_anonymous, condition: None });
            }
        }
        for login in &mut made.logins {
            login.condition = random.chance(0.5).then(|| Condition::generate(random, &made.routes));
        }
        made
    }

    /// Whether the most specific instance of some plugin has no anonymous consumer and no condition.
    pub fn protects(&self, route: &Route) -> bool {
        let scopes = [Scope::Route(route.name.clone()), Scope::Service(route.service.clone()), Scope::Global];
        PLUGINS.iter().any(|plugin| {
            let instance = |scope: &Scope| self.logins.iter().find(|it| it.plugin == *plugin && it.scope == *scope);
            scopes.iter().find_map(instance).is_some_and(|login| !login.has_anonymous && login.condition.is_none())
        })
    }

    /// Returns a declarative configuration, with the consumers that all cases share.
    pub fn file(&self, apps: &Apps) -> Value {
        let by_name = |mut entity: Value| {
            for field in ["service", "route"] {
                if let Some(reference) = entity.get_mut(field) {
                    *reference = reference["name"].take();
                }
            }
            entity
        };
        json!({
            "_format_version": "3.0",
            "services": Vec::from_iter(self.services.iter().map(|service| service.entity(apps))),
            "routes": Vec::from_iter(self.routes.iter().map(Route::entity).map(by_name)),
            "plugins": Vec::from_iter(self.logins.iter().map(Login::entity).map(by_name)),
            "consumers": [
                {"username": "guest"},
                {
                    "username": "ann",
                    "keyauth_credentials": [{"key": "ann"}],
                    "basicauth_credentials": [{"username": "ann", "password": "ann"}],
                },
            ],
        })
    }
}

impl Service {
    pub fn entity(&self, apps: &Apps) -> Value {
        json!({"name": self.name, "url": format!("http://{}{}", apps[self.app], self.path.unwrap_or_default())})
    }
}

impl Route {
    /// Whether prefixes of this route match a path, but each of them ends within a segment.
    pub fn splits_segment_of(&self, path: &str) -> bool {
        let splits = |prefix: &RoutePath| {
            let rest = path.strip_prefix(&prefix.text)?;
            Some(!(prefix.text.ends_with('/') || rest.is_empty() || rest.starts_with('/')))
        };
        self.paths.iter().filter_map(splits).reduce(|all, one| all && one).unwrap_or(false)
    }

    fn generate(random: &mut Random, name: String, service: String, strip_paths: &[Option<bool>]) -> Self {
        let hosts = if random.chance(0.2) { random.pick(&HOSTS) } else { &[] };
        let methods = if random.chance(0.25) { random.pick(&METHODS) } else { &[] };
        let count = if !hosts.is_empty() && random.chance(0.2) { 0 } else { 1 + usize::from(random.chance(0.15)) };
        let mut paths = Vec::from_iter((0..count).map(|_| RoutePath::generate(random)));
        paths.dedup_by(|one, other| one.text == other.text);

        let regex_priority = (paths.iter().any(RoutePath::is_regex) && random.chance(0.15)).then_some(1);
        let strip_path = random.pick(strip_paths);
        Self {
            id: random_id(random),
            name,
            service,
            paths,
            hosts,
            methods,
            strip_path,
            regex_priority,
            tag: random.pick(&TAGS),
        }
    }

    pub fn entity(&self) -> Value {
        let mut entity = json!({
            "id": self.id,
            "name": self.name,
            "service": {"name": self.service},
            "paths": Vec::from_iter(self.paths.iter().map(|path| &path.text)),
            "tags": [self.tag],
            "hosts": self.hosts,
            "methods": self.methods,
            "strip_path": self.strip_path,
            "regex_priority": self.regex_priority,
        });
        entity.as_object_mut().unwrap().retain(|_, value| !value.is_null() && *value != json!([]));
        entity
    }
}

impl RoutePath {
    pub fn generate(random: &mut Random) -> Self {
        let base = random.pick(&BASES);
        let (text, sample) = match random.below(26) {
            0 | 1 => ("/".to_owned(), "/".to_owned()),
            2 | 3 => (format!("{base}/"), format!("{base}/")),
            4 | 5 => (format!("~{base}$"), base.to_owned()),
            6 => (format!(r"~{base}/(?<id>\d+)$"), format!("{base}/7")),
            7 => (format!("~{base}/[^/]+$"), format!("{base}/7")),
            8 => (format!("~{base}/[^/]+/orders"), format!("{base}/7/orders")),
            9 => (format!("~{base}/.*"), format!("{base}/")),
            10 => (format!("~{base}(/|$)"), base.to_owned()),
            11 => (format!("~/(en|de){base}"), format!("/en{base}")),
            12 if random.chance(0.5) => (r"~/.*\.png$".to_owned(), "/a.png".to_owned()),
            12 => (r"~/v\d+/users".to_owned(), "/v2/users".to_owned()),
            _ => (base.to_owned(), base.to_owned()),
        };
        Self { text, sample }
    }

    pub fn is_regex(&self) -> bool {
        self.text.starts_with('~')
    }
}

impl Condition {
    pub fn generate(random: &mut Random, routes: &[Route]) -> Self {
        let route = &routes[random.below(routes.len())];
        let sample = route.paths.first().map_or("/", |path| &path.sample);
        let path = format!("{sample}{}", random.pick(&["", "/health"])).replace("//", "/");
        let text = match random.below(9) {
            0 => format!("route.name != '{}'", route.name),
            1 => format!("route.name == '{}'", route.name),
            2 => format!("service.name != '{}'", route.service),
            3 => "!('open' in route.tags)".to_owned(),
            4 => "http.method != 'GET'".to_owned(),
            5 => format!("route.name != '{}' || http.method != 'GET'", route.name),
            6 => format!("http.path != '{path}'"),
            7 => format!("!http.path.startsWith('{path}')"),
            _ => format!("http.path.startsWith('{path}')"),
        };
        Self { path: text.contains("http.path").then_some(path), text }
    }
}

impl Login {
    pub fn entity(&self) -> Value {
        let mut entity = json!({"id": self.id, "name": self.plugin});
        entity["condition"] = json!(self.condition.as_ref().map(|condition| &condition.text));
        match &self.scope {
            Scope::Global => {}
            Scope::Service(name) => entity["service"] = json!({ "name": name }),
            Scope::Route(name) => entity["route"] = json!({ "name": name }),
        }
        if self.has_anonymous {
            entity["config"] = json!({"anonymous": "guest"});
        }
        entity
    }
}

fn random_id(random: &mut Random) -> String {
    let bits = (u128::from(random.next_u64()) << 64) | u128::from(random.next_u64());
    Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string()
}
