//! The example of each plugin, which the reference shows as `curl` commands and as a declarative file.
//!
//! A folder whose `descriptions.txt` describes plugins also has an `examples.yml`, with an entry for each of them:
//!
//! ```yaml
//! cors:
//!   purpose: What the example achieves, in Markdown.
//!   file: |
//!     plugins:
//!       - name: cors
//!   notes: Optional Markdown that follows the example.
//!   guides:
//!     Text of a link: path of a page from the root of the repository
//! ```
//!
//! `file` is a whole declarative file without `_format_version`, and the commands are derived from it. The commands of
//! a page run on one node, so its examples need different names for their services, routes and consumers. No example
//! may make a node connect to a public host.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use regex::Regex;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tidegate_entity::declarative;
use tidegate_plugins::bundled::PLUGINS;

use crate::harness::manual::{files_in, read};
use crate::harness::process::{Node, free_address};
use crate::plugins::reference::curl_commands::{ADMIN_ADDRESS, Creation, creations};
use crate::plugins::reference::{code_list, list_in_words};

/// Fields whose values differ between two nodes that were given the same entity.
const GENERATED_FIELDS: &[&str] = &["id", "created_at", "updated_at", "cache_tokens_salt"];

/// An entry of an `examples.yml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PluginExample {
    purpose: String,
    file: String,
    notes: Option<String>,
    #[serde(default)]
    guides: Map<String, Value>,
    /// Path of the `examples.yml` from the root of the repository.
    #[serde(skip)]
    pub source: String,
}

impl PluginExample {
    /// Returns the examples of all folders, by the name of the plugin.
    pub fn all() -> BTreeMap<String, Self> {
        let mut examples = BTreeMap::new();
        for source in files_in("crates").into_iter().filter(|path| path.ends_with("/examples.yml")) {
            let entries = declarative::parse(read(&source).as_bytes());
            for (name, entry) in entries.unwrap_or_else(|errors| panic!("{source}: {errors:?}")) {
                let example: Self = serde_json::from_value(entry).unwrap_or_else(|error| panic!("{name}: {error}"));
                let earlier = examples.insert(name, Self { source: source.clone(), ..example });
                assert!(earlier.is_none(), "{source} repeats an example");
            }
        }
        examples
    }

    /// Returns the config of the first instance of a plugin in its example.
    pub fn config_of(plugin: &str) -> Map<String, Value> {
        fn find<'a>(plugin: &str, value: &'a Value) -> Option<&'a Map<String, Value>> {
            match value {
                Value::Object(entity) if value["name"] == plugin && entity.contains_key("config") => {
                    entity["config"].as_object()
                }
                Value::Object(entity) => entity.values().find_map(|member| find(plugin, member)),
                Value::Array(entities) => entities.iter().find_map(|entity| find(plugin, entity)),
                _ => None,
            }
        }
        let file = Value::Object(declarative::parse(Self::all()[plugin].file.as_bytes()).unwrap());
        find(plugin, &file).cloned().unwrap_or_default()
    }

    /// Returns the example for a page in docs/reference/plugins.
    pub fn markdown(&self) -> String {
        let commands: String = self.creations().iter().map(|creation| creation.command() + "\n").collect();
        let mut text = format!("**Example.** {}\n\n```sh\n{commands}```\n\n", self.purpose);
        text += &format!("The same as a declarative file:\n\n```yaml\n{}```\n", self.whole_file());

        for paragraph in [self.about_secrets(), self.notes.clone(), self.links_to_guides()].into_iter().flatten() {
            text += &format!("\n{paragraph}\n");
        }
        text
    }

    fn whole_file(&self) -> String {
        format!("_format_version: \"3.0\"\n{}", self.file)
    }

    fn creations(&self) -> Vec<Creation> {
        creations(&declarative::parse(self.file.as_bytes()).unwrap())
    }

    /// Returns a sentence that names the environment variables to which the example refers.
    fn about_secrets(&self) -> Option<String> {
        let reference = Regex::new(r"\{vault://env/([a-z0-9-]+)\}").unwrap();
        let names = reference.captures_iter(&self.file).map(|found| found[1].to_uppercase().replace('-', "_"));
        let variables = Vec::from_iter(BTreeSet::from_iter(names).iter().map(|name| code_list([name])));
        let noun = match variables.len() {
            0 => return None,
            1 => "secret in the environment variable",
            _ => "secrets in the environment variables",
        };
        Some(format!("Start each node with the {noun} {}.", list_in_words(&variables, "and")))
    }

    fn links_to_guides(&self) -> Option<String> {
        let link = |(title, page): (&String, &Value)| {
            format!("[{title}]({})", page.as_str().unwrap().replacen("docs/", "../../", 1))
        };
        let links = Vec::from_iter(self.guides.iter().map(link));
        (!links.is_empty()).then(|| format!("See also: {}.", links.join(", ")))
    }
}

#[test]
fn each_plugin_has_a_valid_example_beside_its_descriptions() {
    let examples = PluginExample::all();
    let declared = BTreeSet::from_iter(PLUGINS.iter().map(|plugin| plugin.declaration.name));
    assert_eq!(
        BTreeSet::from_iter(examples.keys().map(String::as_str)),
        declared,
        "examples.yml must have all plugins"
    );

    let plugins = tidegate_plugins::bundled::declarations();
    for (name, example) in &examples {
        let descriptions = read(&example.source.replace("examples.yml", "descriptions.txt"));
        assert!(descriptions.contains(&format!("\n[{name}] ")), "{name} does not belong into {}", example.source);
        assert!(example.file.contains(&format!("- name: {name}\n")), "the example of {name} does not use it");

        let loaded = declarative::load(example.whole_file().as_bytes(), &plugins, jiff::Timestamp::now().as_second());
        assert!(loaded.is_ok(), "{name}: {loaded:?}");
    }
}

#[test]
fn the_commands_and_the_file_of_each_example_give_the_same_entities() {
    // No server answers, so the host names of the examples lead nowhere.
    let resolver = free_address().to_string();
    let with_commands = Node::started([("dns_resolver", resolver.as_str()), ("database", "embedded")]);
    let with_file = Node::started([
        ("dns_resolver", resolver.as_str()),
        ("database", "off"),
        // A node without a database is ready only when it has an entity.
        ("declarative_config_string", r#"{"_format_version": "3.0", "consumers": [{"username": "ann"}]}"#),
    ]);

    for (name, example) in PluginExample::all() {
        with_file.admin_ok("POST", "/config", &json!({ "config": example.whole_file() }));
        let creations = example.creations();
        let created = Vec::from_iter(creations.iter().map(|creation| execute(creation, &with_commands)));

        for Creation { path, .. } in &creations {
            assert_eq!(listed(&with_commands, path), listed(&with_file, path), "{name}: {path}");
        }
        for path in created.iter().rev() {
            with_commands.admin_ok("DELETE", path, &Value::Null);
        }
    }
}

/// Runs the command as the reference shows it, and returns the path of the new entity.
fn execute(creation: &Creation, node: &Node) -> String {
    let command = creation.command().replacen(ADMIN_ADDRESS, &node.admin.to_string(), 1);
    let output = Command::new("sh").args(["-c", &command]).env_clear().output().unwrap();
    let entity: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{command}: {output:?}"));
    let id = entity["id"].as_str().unwrap_or_else(|| panic!("{command}: {entity}"));
    format!("{}/{id}", creation.path)
}

/// Returns the entities that `GET path` lists, in a form that two nodes can compare: sorted, and without `GENERATED_FIELDS`.
fn listed(node: &Node, path: &str) -> Vec<String> {
    let mut page = node.read(path);
    remove_generated(&mut page);
    let mut entities = Vec::from_iter(page["data"].as_array().unwrap().iter().map(Value::to_string));
    entities.sort();
    entities
}

fn remove_generated(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !GENERATED_FIELDS.contains(&name.as_str()));
            fields.sort_keys();
            fields.values_mut().for_each(remove_generated);
        }
        Value::Array(elements) => elements.iter_mut().for_each(remove_generated),
        _ => {}
    }
}
