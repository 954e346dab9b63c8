//! The custom plugins of this process.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;

use serde_json::Value;
use tidegate_base::order::Order;
use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, SchemaProgram};

use crate::custom::admin_route::AdminRoute;

static LOADED: OnceLock<Vec<&'static CustomPlugin>> = OnceLock::new();

/// A plugin in Lua that was loaded at the start.
pub struct CustomPlugin {
    pub declaration: PluginDeclaration,
    /// The handler's `VERSION`.
    pub version: String,
    /// The file of the handler.
    pub file: PathBuf,
    /// The response to `GET /schemas/plugins/{name}`.
    pub schema: Value,
    pub program: Box<dyn SchemaProgram>,
    /// The sentences about fields, by their dotted path in `config`.
    pub(super) descriptions: Vec<(String, &'static str)>,
    pub methods: Vec<HandlerMethod>,
    pub(super) admin_routes: Vec<AdminRoute>,
}

impl CustomPlugin {
    /// Returns the sentence about the field at the dotted `path` in `config`.
    pub fn description(&self, path: &str) -> Option<&'static str> {
        self.descriptions.iter().find(|(other, _)| other == path).map(|(_, sentence)| *sentence)
    }
}

/// A method that a handler can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandlerMethod {
    InitWorker,
    Configure,
    Rewrite,
    Access,
    Preread,
    Response,
    HeaderFilter,
    BodyFilter,
    Log,
}

impl HandlerMethod {
    /// All methods with their names in Lua, in the order of their numbers.
    pub const ALL: [(Self, &'static str); 9] = [
        (Self::InitWorker, "init_worker"),
        (Self::Configure, "configure"),
        (Self::Rewrite, "rewrite"),
        (Self::Access, "access"),
        (Self::Preread, "preread"),
        (Self::Response, "response"),
        (Self::HeaderFilter, "header_filter"),
        (Self::BodyFilter, "body_filter"),
        (Self::Log, "log"),
    ];
}

impl fmt::Debug for CustomPlugin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.declaration.name)
    }
}

/// Returns the custom plugins, in the order in which they run.
pub fn all() -> &'static [&'static CustomPlugin] {
    LOADED.get().map_or(&[], Vec::as_slice)
}

pub fn named(name: &str) -> Option<&'static CustomPlugin> {
    all().iter().copied().find(|plugin| plugin.declaration.name == name)
}

/// Sets the custom plugins to those that `load` returns, unless they are set already.
pub fn set_once<E>(load: impl FnOnce() -> Result<Vec<&'static CustomPlugin>, E>) -> Result<(), E> {
    if LOADED.get().is_none() {
        let mut plugins = load()?;
        plugins.order_by_key(|plugin| std::cmp::Reverse((plugin.declaration.priority, plugin.declaration.name)));
        LOADED.get_or_init(|| plugins);
    }
    Ok(())
}
