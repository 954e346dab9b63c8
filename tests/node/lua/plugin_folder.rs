//! Writes custom plugins to a temporary folder, and starts nodes that load them.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::process::Node;

/// A folder for `lua_package_path`.
pub struct PluginFolder {
    folder: TempDir,
    names: Vec<String>,
}

impl PluginFolder {
    pub fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), names: Vec::new() }
    }

    /// Adds a plugin with the priority 1000. `methods` is code that adds them to the table `Handler`, from line 2 of
    /// `handler.lua` on. `fields` are the entries of the list of the config's fields; they can use `typedefs`.
    pub fn with(self, name: &str, methods: &str, fields: &str) -> Self {
        let handler = format!("local Handler = {{ PRIORITY = 1000, VERSION = '1.0.0' }}\n{methods}\nreturn Handler\n");
        let schema = format!(
            "local typedefs = require 'kong.db.schema.typedefs'\n\
             return {{ name = '{name}', fields = {{ {{ config = {{ type = 'record', fields = {{ {fields} }} }} }} }} }}\n"
        );
        let mut folder = self
            .with_file(&format!("kong/plugins/{name}/handler.lua"), &handler)
            .with_file(&format!("kong/plugins/{name}/schema.lua"), &schema);
        folder.names.push(name.to_owned());
        folder
    }

    /// Adds a file at a path below the folder.
    pub fn with_file(self, path: &str, text: &str) -> Self {
        let file = self.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
        self
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the settings with which a node loads the bundled plugins and these.
    pub fn settings(&self) -> Vec<(String, String)> {
        vec![
            ("plugins".to_owned(), format!("bundled,{}", self.names.join(","))),
            ("lua_package_path".to_owned(), format!("{}/?.lua;;", self.path().display())),
        ]
    }

    /// Returns a node with the plugins and further settings, which is not started.
    pub fn node(&self, further: &[(&str, &str)]) -> Node {
        let further = further.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Node::new(self.settings().into_iter().chain(further))
    }

    /// As `node`, but the node serves.
    pub fn start(&self, further: &[(&str, &str)]) -> Node {
        let mut node = self.node(further);
        node.start_ready();
        node
    }
}

/// Creates the route `name` with the path `/name`, its service with `url`, and plugins by name and config.
pub fn add_route(node: &Node, name: &str, url: &str, plugins: &[(&str, Value)]) {
    node.admin_ok("POST", "/services", &json!({"name": name, "url": url}));
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"name": name, "paths": [format!("/{name}")]}));
    for (plugin, config) in plugins {
        node.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": plugin, "config": config}));
    }
}
