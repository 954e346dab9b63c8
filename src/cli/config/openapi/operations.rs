//! Lists the operations of a document, each with what it inherits from its path and from the top level.

use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;

use crate::cli::config::openapi::document::{DocumentObject, DocumentPart};
use crate::cli::config::openapi::names::slug;
use crate::cli::config::openapi::plugins::{PLUGIN_PREFIX, StatedPlugin, most_specific};
use crate::cli::config::openapi::precedence::Strictness;
use crate::cli::config::openapi::remarks::Remarks;
use crate::cli::config::openapi::security::{KEY_AUTH, RouteGuard, SecurityRequirement, SecuritySchemes};
use crate::cli::config::openapi::servers::{ApiServer, UrlOption};
use crate::cli::config::openapi::template::PathTemplate;

/// Maximum number of operations. Their paths are compared in pairs.
const OPERATIONS_MAX: usize = 20_000;
const NAME_EXTENSION: &str = "x-kong-name";

const METHODS: [&str; 8] = ["get", "put", "post", "delete", "options", "head", "patch", "trace"];
const DOCUMENT_FIELDS: &str =
    "openapi info jsonSchemaDialect servers paths webhooks components security tags externalDocs $schema";
const PATH_FIELDS: &str = "summary description servers parameters get put post delete options head patch trace";
const OPERATION_FIELDS: &str = "tags summary description externalDocs operationId parameters requestBody responses \
                                callbacks deprecated security servers";

/// All that the translation needs of a document.
pub(super) struct DescribedApi<'d> {
    /// A valid name, with which those of all services and routes begin.
    pub name: String,
    /// The origin of the server at the top level, if it has a usable one.
    pub origin: Option<String>,
    /// The plugins at the top level.
    pub plugins: Vec<StatedPlugin<'d>>,
    pub operations: Vec<ApiOperation<'d>>,
}

pub(super) struct ApiOperation<'d> {
    pub part: DocumentPart<'d>,
    /// The method and the path as written, such as `GET /pets/{id}`. Unique in the document.
    pub label: String,
    /// A valid name, which other operations may have too.
    pub name: String,
    pub method: String,
    pub server: ApiServer,
    /// With the base path of the server.
    pub template: PathTemplate,
    /// The plugins of the operation, and then those of its path.
    pub plugins: Vec<StatedPlugin<'d>>,
    pub guard: RouteGuard,
    /// Whether the document states that it needs no credentials. A missing `security` states nothing.
    pub is_public: bool,
    pub strictness: Strictness,
}

/// The state of one pass through the paths.
struct Reader<'a, 'd> {
    url: Option<&'a UrlOption>,
    declarations: &'a Plugins,
    remarks: &'a mut Remarks,
    schemes: SecuritySchemes<'a, 'd>,
    /// An error matters only if an operation has no other server.
    server: Result<ApiServer, String>,
    security: Option<SecurityRequirement>,
    plugins: Vec<StatedPlugin<'d>>,
}

/// What the operations of a path inherit from it.
struct PathItem<'d> {
    path: &'d str,
    server: Option<ApiServer>,
    plugins: Vec<StatedPlugin<'d>>,
}

impl<'d> DescribedApi<'d> {
    pub(super) fn read(
        document: &DocumentPart<'d>,
        url: Option<&UrlOption>,
        declarations: &Plugins,
        remarks: &mut Remarks,
    ) -> Result<Self, String> {
        let root = document.object()?;
        root.name_unknown_fields(DOCUMENT_FIELDS, remarks);
        root.name_ignored_extensions(&[PLUGIN_PREFIX, NAME_EXTENSION], remarks);
        let paths = root.object("paths")?;
        paths.name_ignored_extensions(&[], remarks);

        let mut schemes = SecuritySchemes::new(&root);
        let server = ApiServer::of_document(&root, url, remarks);
        let security = schemes.requirement(&root, remarks)?;
        let plugins = StatedPlugin::all_of(&root, declarations, remarks)?;
        let mut reader = Reader { url, declarations, remarks, schemes, server, security, plugins };

        let mut operations = Vec::new();
        for (path, part) in paths.members.iter().filter(|(name, _)| !name.starts_with("x-")) {
            operations.extend(reader.operations_of(path, part)?);
            if operations.len() > OPERATIONS_MAX {
                return Err(part.error(format!("the document has more than {OPERATIONS_MAX} operations: split it")));
            }
        }
        if operations.is_empty() {
            return Err("at #/paths: the document has no operations, so there is nothing to route".to_owned());
        }

        let origin = reader.server.ok().map(|server| server.origin);
        Ok(Self { name: api_name(&root), origin, plugins: reader.plugins, operations })
    }
}

impl<'d> Reader<'_, 'd> {
    fn operations_of(&mut self, path: &'d str, part: &DocumentPart<'d>) -> Result<Vec<ApiOperation<'d>>, String> {
        if !part.bounded(path)?.starts_with('/') {
            return Err(part.error(format!("a path must begin with a slash: write '/{path}'")));
        }
        let object = part.object()?;
        if let Some(security) = object.stated("security") {
            return Err(security.error("a path cannot have 'security': move it to each of its operations"));
        }
        object.name_unknown_fields(PATH_FIELDS, self.remarks);
        object.name_ignored_extensions(&[PLUGIN_PREFIX], self.remarks);

        let server = ApiServer::of_override(&object, self.url, self.remarks)?;
        let plugins = StatedPlugin::all_of(&object, self.declarations, self.remarks)?;
        let item = PathItem { path, server, plugins };
        let operations = object.members.iter().filter(|(name, _)| METHODS.contains(name));
        operations.map(|(method, part)| self.operation(&item, method, part)).collect()
    }

    fn operation(
        &mut self,
        item: &PathItem<'d>,
        method: &str,
        part: &DocumentPart<'d>,
    ) -> Result<ApiOperation<'d>, String> {
        let object = part.object()?;
        object.name_unknown_fields(OPERATION_FIELDS, self.remarks);
        object.name_ignored_extensions(&[PLUGIN_PREFIX, NAME_EXTENSION], self.remarks);
        let name = stated_name(&object, "operationId").unwrap_or_else(|| slug(&format!("{method} {}", item.path)));
        let method = method.to_ascii_uppercase();
        let label = format!("{method} {}", item.path);

        let server = match ApiServer::of_override(&object, self.url, self.remarks)?.or_else(|| item.server.clone()) {
            Some(server) => server,
            None => self.server.clone()?,
        };
        let security = self.schemes.requirement(&object, self.remarks)?;
        let mut plugins = StatedPlugin::all_of(&object, self.declarations, self.remarks)?;
        plugins.extend(item.plugins.iter().cloned());

        let mut warn = |warning: &str| self.remarks.add(warning, &label);
        let template = PathTemplate::parse(&format!("{}{}", server.base_path, item.path), &mut warn);
        let template = template.map_err(|problem| part.error(problem))?;
        let running = most_specific(&Vec::from_iter(plugins.iter().chain(&self.plugins).filter(|plugin| plugin.runs)));
        let security = security.as_ref().or(self.security.as_ref());
        let guard = match security {
            Some(security) => security.guard(&running, &mut warn),
            None => RouteGuard::Nothing,
        };
        let strictness = strictness(&guard, &running);
        let is_public = security.is_some_and(|it| it.is_optional) && strictness.authentications == 0;
        let part = part.clone();
        Ok(ApiOperation { part, label, name, method, server, template, plugins, guard, is_public, strictness })
    }
}

fn strictness(guard: &RouteGuard, plugins: &[&StatedPlugin<'_>]) -> Strictness {
    let count = |kind| plugins.iter().filter(|plugin| plugin.enforces(kind)).count();
    let adds_key = matches!(guard, RouteGuard::Key(_)) && plugins.iter().all(|plugin| plugin.name != KEY_AUTH);
    Strictness {
        is_closed: matches!(guard, RouteGuard::Closed),
        authentications: count(ProtectionKind::Authentication) + usize::from(adds_key),
        restrictions: count(ProtectionKind::Restriction) + count(ProtectionKind::Code),
    }
}

fn api_name(root: &DocumentObject<'_>) -> String {
    let title = || stated_name(&root.object("info").ok()?, "title");
    stated_name(root, NAME_EXTENSION).or_else(title).map_or_else(|| "api".to_owned(), |name| name.to_lowercase())
}

/// Returns `x-kong-name` or else `field` as a valid name. Values that give no name are skipped.
fn stated_name(object: &DocumentObject<'_>, field: &str) -> Option<String> {
    let names = [NAME_EXTENSION, field].into_iter().filter_map(|field| object.text(field).ok().flatten());
    names.map(|name| slug(&name)).find(|name| name.contains(char::is_alphanumeric))
}
