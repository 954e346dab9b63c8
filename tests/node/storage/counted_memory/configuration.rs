//! Random configurations. Each consists of a few parts, and a part is many entities of one sort with texts of their own.

use std::ops::Range;

use regex::Regex;
use serde_json::{Map, Value, json};
use tidegate_base::random::Random;
use tidegate_entity::declarative;
use tidegate_plugins::bundled::{self, PLUGINS};

use crate::plugins::reference::examples::PluginExample;

/// Their configurations are smaller than the others, so that a build without optimization loads them in seconds.
pub const DEFAULT_SEEDS: Range<u64> = 0..2;

/// Each matches `WORD`.
const PATTERNS: &[&str] = &[
    r"\w+",
    r"(?<id>\w+)",
    r"(?<id>[\w-]+)",
    r"\w{32}",
    r"[\w-]{1,64}",
    r"[^/]{1,100}",
    r"[\pL\d]+\b",
    r"[a-z0-9]{8}[^/]*",
];
const BACKTRACKING_PATTERNS: &[&str] = &[r"(?!internal)\w+", r"(?<id>[^/]+)(?<!\.php)", r"(\w)(?!\1)[^/]+"];
/// A segment of 32 characters, and one that is not ASCII.
const WORD: &str = "abcdefghijklmnopqrstuvwxyz012345";
const WIDE_WORD: &str = "abcdefghijklmnopqrstuvwxyzäöü中文5";

/// The plugins that a route can have, each with the config of its example.
pub struct ExamplePlugins(Vec<Value>);

pub struct Configuration {
    pub router_flavor: &'static str,
    /// Each must get 200. None is for the route of an example, whose plugin may call other hosts.
    pub targets: Vec<String>,
    /// Descriptions for a reader.
    pub parts: Vec<String>,
    url: String,
    routes: Vec<Value>,
    consumers: Vec<Value>,
    global_plugins: Vec<Value>,
    random: Random,
}

impl ExamplePlugins {
    pub fn read() -> Self {
        let reference = Regex::new(r"\{vault://[^}]*\}").unwrap();
        let declarations = bundled::declarations();
        let mut plugins = Vec::new();
        for name in PLUGINS.iter().map(|plugin| plugin.declaration.name) {
            let text = json!({ "name": name, "config": PluginExample::config_of(name) }).to_string();
            // With a colon, the secret can also stand for a whole header.
            let plugin: Value = serde_json::from_str(&reference.replace_all(&text, format!("x:{WORD}"))).unwrap();

            let file = json!({ "_format_version": "3.0", "routes": [{ "paths": ["/"], "plugins": [plugin] }] });
            match declarative::load(file.to_string().as_bytes(), &declarations, jiff::Timestamp::now().as_second()) {
                Ok(_) => plugins.push(plugin),
                Err(_) => println!("a route cannot have the example of {name}"),
            }
        }
        assert!(plugins.len() >= PLUGINS.len() * 9 / 10, "only {} examples take part", plugins.len());
        Self(plugins)
    }
}

impl Configuration {
    pub fn empty(url: &str) -> Self {
        Self {
            router_flavor: "traditional_compatible",
            targets: Vec::new(),
            parts: Vec::new(),
            url: url.to_owned(),
            routes: Vec::new(),
            consumers: Vec::new(),
            global_plugins: Vec::new(),
            random: Random(0),
        }
    }

    /// Consecutive seeds go through all examples, and through all other sorts of parts.
    pub fn random(seed: u64, url: &str, examples: &ExamplePlugins) -> Self {
        let sorts = [
            Self::add_regex_routes,
            Self::add_conditions,
            Self::add_plugin_patterns,
            Self::add_lua,
            Self::add_schemas,
            Self::add_consumer_conditions,
            Self::add_shared_plugins,
        ];
        let mut configuration = Self { random: Random(seed), ..Self::empty(url) };
        configuration.router_flavor =
            configuration.random.pick(&["traditional_compatible", "expressions", "traditional"]);

        let scale = if DEFAULT_SEEDS.contains(&seed) { 1 } else { 4 };
        let first = seed as usize % sorts.len();
        let second = (first + 1 + configuration.random.below(sorts.len() - 1)) % sorts.len();
        for sort in [first, second] {
            let count = configuration.random.between(20, 100) as usize * scale;
            sorts[sort](&mut configuration, count);
        }
        configuration.add_instances(&examples.0[seed as usize % examples.0.len()], scale);
        configuration
    }

    pub fn file(&self) -> Value {
        json!({
            "_format_version": "3.0",
            "services": [{ "url": self.url, "routes": self.routes }],
            "consumers": self.consumers,
            "plugins": self.global_plugins,
        })
    }

    fn add_instances(&mut self, plugin: &Value, scale: usize) {
        let count = self.random.between(100, 300) as usize * scale;
        self.parts.push(format!("{count} instances of {}", plugin["name"]));
        for _ in 0..count {
            self.routes.push(json!({ "paths": [self.next_prefix()], "plugins": [plugin] }));
        }
    }

    fn add_regex_routes(&mut self, count: usize) {
        let (pattern, count) = self.pick_pattern(count, self.router_flavor == "traditional");
        self.parts.push(format!("{count} routes with {pattern} in the flavor {}", self.router_flavor));
        for _ in 0..count {
            let prefix = self.next_prefix();
            self.targets.push(format!("{prefix}{WORD}"));
            // The flavor `traditional` compares bytes.
            if self.router_flavor != "traditional" {
                self.targets.push(format!("{prefix}{WIDE_WORD}"));
            }
            self.routes.push(match self.router_flavor {
                "expressions" => json!({ "expression": format!(r##"http.path ~ r#"{prefix}{pattern}$"#"##) }),
                _ => json!({ "paths": [format!("~{prefix}{pattern}$")] }),
            });
        }
    }

    fn add_conditions(&mut self, count: usize) {
        let pattern = self.random.pick(PATTERNS);
        self.parts.push(format!("{count} conditions with {pattern}"));
        for _ in 0..count {
            let prefix = self.next_prefix();
            let condition = format!("!http.path.matches(r'{prefix}{pattern}$') && http.method in ['GET', 'POST']");
            self.add_requested_route(&json!([{ "name": "request-termination", "condition": condition }]));
        }
    }

    fn add_plugin_patterns(&mut self, count: usize) {
        let (pattern, count) = self.pick_pattern(count, true);
        let (name, field) = self.random.pick(&[("bot-detection", "deny"), ("cors", "origins")]);
        self.parts.push(format!("{count} instances of {name} with {pattern}"));
        for _ in 0..count {
            let own = format!("https://a{}-{pattern}", self.routes.len());
            self.add_requested_route(&json!([{ "name": name, "config": { field: [own] } }]));
        }
    }

    fn add_lua(&mut self, count: usize) {
        let functions = self.random.pick(&[0, 10, 100]);
        self.parts.push(format!("{count} pieces of Lua code with {functions} functions"));
        for _ in 0..count {
            let number = self.routes.len();
            let function = |at| format!("t[{at}] = function(a) return a .. 'x{number}-{at}' end\n");
            let code = format!(
                "local t = {{}}\n{}kong.ctx.shared.t = {number}",
                String::from_iter((0..functions).map(function))
            );
            self.add_requested_route(&json!([{ "name": "pre-function", "config": { "access": [code] } }]));
        }
    }

    fn add_schemas(&mut self, count: usize) {
        let properties = self.random.pick(&[1, 5, 20]);
        self.parts.push(format!("{count} schemas with {properties} properties"));
        for _ in 0..count {
            let number = self.routes.len();
            let property = |at: usize| match at {
                0 => json!({ "type": "string", "pattern": format!(r"^a{number}[\w-]{{1,64}}$") }),
                _ => json!({ "type": "integer", "maximum": number + at }),
            };
            let members = Map::from_iter((0..properties).map(|at| (format!("p{at}"), property(at))));
            let schema = json!({ "type": "object", "properties": members }).to_string();
            let plugin =
                json!({ "name": "request-validator", "config": { "version": "draft7", "body_schema": schema } });
            self.routes.push(json!({ "paths": [self.next_prefix()], "plugins": [plugin] }));
        }
    }

    fn add_consumer_conditions(&mut self, count: usize) {
        self.parts.push(format!("{count} consumers with a condition on one of as many routes"));
        for number in 0..count {
            let plugin = json!({ "name": "request-termination", "condition": format!("route.name != 'r{number}'") });
            self.consumers.push(json!({ "username": format!("c{number}"), "plugins": [plugin] }));
            self.routes.push(json!({ "name": format!("r{number}"), "paths": [self.next_prefix()] }));
        }
    }

    /// Adds global plugins, of which each route with a plugin of its own has another list.
    fn add_shared_plugins(&mut self, count: usize) {
        self.parts.push(format!("{} global plugins", count / 8));
        for number in 0..count / 8 {
            let config = json!({ "add": { "headers": [format!("x-{number}:1")] } });
            let condition = format!("route.name != 'r{number}'");
            self.global_plugins.push(
                json!({ "name": format!("response-transformer.l{number}"), "config": config, "condition": condition }),
            );
        }
    }

    /// Returns a pattern, and how many of it to add. Those that backtrack are large.
    fn pick_pattern(&mut self, count: usize, may_backtrack: bool) -> (&'static str, usize) {
        if may_backtrack && self.random.chance(0.3) {
            (self.random.pick(BACKTRACKING_PATTERNS), count / 8)
        } else {
            (self.random.pick(PATTERNS), count)
        }
    }

    fn add_requested_route(&mut self, plugins: &Value) {
        let prefix = self.next_prefix();
        self.targets.extend([WORD, WIDE_WORD].map(|word| format!("{prefix}{word}")));
        self.routes.push(json!({ "paths": [prefix], "plugins": plugins }));
    }

    fn next_prefix(&self) -> String {
        format!("/a{}/", self.routes.len())
    }
}
