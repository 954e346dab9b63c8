//! The answer to `GET /debug/routes`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use uuid::Uuid;

use crate::answers::shared::NamedEntity;
use crate::answers::word::{Vocabulary, Word};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct RouteTable {
    /// The routes, in the order of their names.
    pub data: Vec<ListedRoute>,
    /// Number of all routes that the token sees, whatever the arguments select.
    pub total: usize,
    /// Number of those whose `access` is `open`.
    pub open: usize,
    /// Number of those whose `access` is `unknown`.
    pub unknown: usize,
    /// Path and query of the next page; null on the last page.
    pub next: Option<String>,
    /// The argument `offset` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub offset: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ListedRoute {
    /// The id of the route.
    pub id: Uuid,
    /// The name of the route.
    pub name: Option<String>,
    /// The service of the route.
    pub service: Option<NamedEntity>,
    /// The requests or streams that the route matches.
    pub matches: RouteMatches,
    /// `open` if no protection stops a client without a credential, `protected` if one does, `closed` if no request
    /// reaches a service, and `unknown` if custom code decides or the node does not serve the route.
    pub access: Word<RouteAccess>,
    /// Why the route has this `access`; null if one of `plugins` simply refuses strangers.
    pub reason: Option<String>,
    /// The requests that conditions exempt on a protected route, such as `http.path == '/health'`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub except: Option<String>,
    /// Whether a tag `intent:public` or `mirrors:ROUTE` states that the route is open on purpose.
    pub intended: bool,
    /// The first few routes whose protection a client evades through this one, unless a tag says that this is intended.
    pub exposes: Vec<RouteExposure>,
    /// The first few routes through which a client evades a protection of this one.
    pub exposed_by: Vec<RouteExposure>,
    /// For an open route, the headers in which other routes tell the same server who the client is, and which a client of
    /// this route can set itself.
    pub forgeable_headers: Vec<String>,
    /// Whether the search for these three lists stopped early, because it had too many routes to compare.
    pub review_incomplete: bool,
    /// The protections that run for a client without plugins of its own, in their order, and plugins that cannot run.
    pub plugins: Vec<RoutePlugin>,
    /// The protections of the route, of its service and of the gateway that do not run here. Each `remark` says why.
    pub inactive: Vec<RoutePlugin>,
    /// The protections that single consumers and groups have here.
    pub per_consumer: Vec<ConsumerPlugins>,
    /// What a token with a scope does not see of this route.
    pub note: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct RouteMatches {
    /// The protocols.
    pub protocols: Vec<String>,
    /// The methods; empty for all.
    pub methods: Vec<String>,
    /// The hosts; empty for all.
    pub hosts: Vec<String>,
    /// The paths; empty for all.
    pub paths: Vec<String>,
    /// The names of the headers that the route compares.
    pub headers: Vec<String>,
    /// The TLS server names.
    pub snis: Vec<String>,
    /// The addresses of clients, each as `IP`, `IP port N` or `port N`.
    pub sources: Vec<String>,
    /// The addresses of listeners, in the same form.
    pub destinations: Vec<String>,
    /// The expression.
    pub expression: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct RouteExposure {
    /// The other route; null if it is outside the scope of the token, as are the requests and the path then.
    pub route: Option<NamedEntity>,
    /// The name of the plugin that is evaded.
    pub plugin: String,
    /// False if a plugin computes the path of one of the routes, so that a hole can be neither shown nor ruled out.
    pub certain: bool,
    /// A request that evades the plugin, as `METHOD HOST/PATH`.
    pub example: Option<String>,
    /// A protected request that reaches the server like `example`; null if the other route outranks the protected one.
    pub like: Option<String>,
    /// The path with which both requests reach the server.
    pub path: Option<String>,
    /// What to change.
    pub fix: String,
}

/// Who reaches the service of a route, from the widest access to the narrowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteAccess {
    Open,
    Unknown,
    Protected,
    Closed,
}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct RoutePlugin {
    /// The id of the plugin entity.
    pub id: Uuid,
    /// The name of the plugin.
    pub name: String,
    /// What the plugin is for; null if it is no protection.
    pub kind: Option<Word<ProtectionKind>>,
    /// `global`, `service`, `route` or `route and service`.
    pub scope: String,
    /// What the instance enforces, in a few words.
    pub summary: Option<String>,
    /// Why any client can pass the instance, why it fails, or why it does not run.
    pub remark: Option<String>,
    /// The condition of the instance, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub condition: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct ConsumerPlugins {
    /// The name of the plugin.
    pub name: String,
    /// Number of its instances for single consumers.
    pub consumers: usize,
    /// Number of its instances for consumer groups.
    pub groups: usize,
}

impl RouteTable {
    /// Adds a route to the counts.
    pub fn count(&mut self, access: &Word<RouteAccess>) {
        self.total += 1;
        match access.known() {
            Some(RouteAccess::Open) => self.open += 1,
            Some(RouteAccess::Unknown) | None => self.unknown += 1,
            Some(RouteAccess::Protected | RouteAccess::Closed) => {}
        }
    }

    /// Returns the counts in words.
    pub fn sentence(&self) -> String {
        let verb = if self.open == 1 || self.total == 1 { "is" } else { "are" };
        let open = format!("{} of {} {verb} open", self.open, counted(self.total, "route"));
        match self.unknown {
            0 => format!("{open}."),
            unknown => format!("{open}, and {unknown} more may be."),
        }
    }
}

impl ListedRoute {
    /// Whether a stranger may reach the service, and no tag says that this is intended.
    pub fn is_open_by_mistake(&self) -> bool {
        !self.intended && self.access.known().is_none_or(|access| access <= RouteAccess::Unknown)
    }

    /// Whether a protection is evaded through this route or on it, or may be.
    pub fn has_hole(&self) -> bool {
        !self.exposes.is_empty() || !self.exposed_by.is_empty() || self.review_incomplete
    }

    /// Returns a text for each finding of the review.
    pub fn findings(&self) -> Vec<String> {
        let mut findings = Vec::from_iter(self.exposes.iter().map(|it| it.phrase("exposes")));
        findings.extend(self.exposed_by.iter().map(|it| it.phrase("exposed by")));
        if self.review_incomplete {
            findings.push("the search for holes stopped early, because it had too many routes to compare".to_owned());
        }
        if !self.forgeable_headers.is_empty() {
            let headers = self.forgeable_headers.join(", ");
            findings.push(format!("a client can forge {headers}: remove these headers with request-transformer"));
        }
        findings
    }
}

impl RouteExposure {
    fn phrase(&self, relation: &str) -> String {
        let Self { plugin, fix, .. } = self;
        let route = match &self.route {
            Some(route) => format!("the route '{}'", route.name.clone().unwrap_or_else(|| route.id.to_string())),
            None => "a route outside the scope".to_owned(),
        };
        if !self.certain {
            return format!(
                "perhaps {relation} {route}: a plugin computes the path, so a request may evade {plugin}; {fix}"
            );
        }
        let example = self.example.as_deref().unwrap_or("a request");
        match self.path.as_ref().zip(self.like.as_ref()) {
            Some((path, like)) => {
                format!("{relation} {route}: {example} evades {plugin} and arrives as {path}, like {like}; {fix}")
            }
            None => format!("{relation} {route}: {example} evades {plugin}; {fix}"),
        }
    }
}

impl RouteMatches {
    /// Returns a short text for each field that restricts the route, such as `GET, POST` or `header x-version`.
    pub fn conditions(&self) -> Vec<String> {
        let has = |protocol: &str| self.protocols.iter().any(|it| it == protocol);
        let is_usual = self.protocols.len() == 2 && has("http") && has("https");
        let lists = [
            ("", if is_usual { &[][..] } else { &self.protocols[..] }),
            ("", &self.methods[..]),
            ("", &self.hosts[..]),
            ("", &self.paths[..]),
            ("header ", &self.headers[..]),
            ("SNI ", &self.snis[..]),
            ("from ", &self.sources[..]),
            ("to ", &self.destinations[..]),
            ("", self.expression.as_slice()),
        ];
        let set = lists.into_iter().filter(|(_, values)| !values.is_empty());
        set.map(|(label, values)| format!("{label}{}", values.join(", "))).collect()
    }
}

impl ConsumerPlugins {
    /// Returns the counts in words: `separate instances for 120 consumers and 1 group`.
    pub fn phrase(&self) -> String {
        let counts = [(self.consumers, "consumer"), (self.groups, "group")].into_iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(count, noun)| counted(count, noun)));
        let instances = if self.consumers + self.groups == 1 { "a separate instance" } else { "separate instances" };
        format!("{instances} for {}", counts.join(" and "))
    }
}

impl Vocabulary for RouteAccess {
    const KNOWN: &[Self] = &[Self::Open, Self::Unknown, Self::Protected, Self::Closed];

    fn word(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Unknown => "unknown",
            Self::Protected => "protected",
            Self::Closed => "closed",
        }
    }
}

impl Vocabulary for ProtectionKind {
    const KNOWN: &[Self] = &[Self::Authentication, Self::Restriction, Self::Limit, Self::Code];

    fn word(self) -> &'static str {
        match self {
            Self::Authentication => "authentication",
            Self::Restriction => "restriction",
            Self::Limit => "limit",
            Self::Code => "code",
        }
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
