//! Lists the operations of a document, each with what it inherits from its path and from the top level.

use http::Method;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;

use crate::document::part::{DocumentObject, DocumentPart, OpenapiVersion};
use crate::document::paths::{DescribedPath, for_each_path};
use crate::document::remarks::Remarks;
use crate::document::servers::{ApiServer, UrlOption};
use crate::document::template::PathTemplate;
use crate::import::guard::RouteGuard;
use crate::import::names::slug;
use crate::import::options::ImportOptions;
use crate::import::plugins::{PLUGIN_PREFIX, StatedPlugin, most_specific};
use crate::import::precedence::Strictness;
use crate::import::security::{SecurityRequirement, SecuritySchemes};

const NAME_EXTENSION: &str = "x-kong-name";
/// The titles that frameworks and their templates give to a document, as names.
const DEFAULT_TITLES: &str = "api api-v1 api-docs api-documentation cats-example fastapi fastify-swagger generated-api \
                              laravel litestar-api my-api nestjs nestjs-api ninjaapi openapi-definition swagger-ui \
                              webapplication1 webapplication1-v1 your-project-api";

const DOCUMENT_FIELDS: &str =
    "openapi $self info jsonSchemaDialect servers paths webhooks components security tags externalDocs $schema";
const PATH_FIELDS: &str = "summary description servers parameters get put post delete options head patch trace";
const PATH_FIELDS_3_2: &str =
    "summary description servers parameters get put post delete options head patch trace query additionalOperations";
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
    /// Whether the operation or the document has a list `security`.
    pub states_security: bool,
    /// Whether the gateway is meant to let all clients pass.
    pub is_public: bool,
    pub strictness: Strictness,
}

/// The state of one pass through the paths.
struct Reader<'a, 'd> {
    url: Option<&'a UrlOption>,
    declarations: &'a Plugins,
    version: OpenapiVersion,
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
        options: &ImportOptions,
        declarations: &Plugins,
        remarks: &mut Remarks,
    ) -> Result<Self, String> {
        let root = document.object()?;
        root.name_unknown_fields(DOCUMENT_FIELDS, remarks);
        root.name_ignored_extensions(&[PLUGIN_PREFIX, NAME_EXTENSION], remarks);
        let paths = root.object("paths")?;
        paths.name_ignored_extensions(&[], remarks);

        let url = options.url.as_ref();
        let version = document.document.version;
        let mut schemes = SecuritySchemes::new(&root, &options.checkers, declarations);
        let server = ApiServer::of_document(&root, url, remarks);
        let security = schemes.requirement(&root, remarks)?;
        let plugins = StatedPlugin::all_of(&root, declarations, remarks)?;
        let mut reader = Reader { url, declarations, version, remarks, schemes, server, security, plugins };

        let mut operations = Vec::new();
        for_each_path(&paths, |path| reader.operations_of(&path).map(|of_path| operations.extend(of_path)))?;
        reader.schemes.check_all_used(reader.remarks)?;

        // Frameworks leave `security` out where it is empty, but an author may have forgotten it. So it counts as empty
        // only if the document has it elsewhere, and the operator has looked at its schemes.
        let states_any = operations.iter().any(|operation| operation.states_security);
        if states_any && !options.checkers.is_empty() {
            for operation in operations.iter_mut().filter(|operation| !operation.states_security) {
                operation.is_public = operation.strictness.authentications == 0;
            }
        }

        let name = options.name.clone().unwrap_or_else(|| api_name(&root, reader.remarks));
        let origin = reader.server.ok().map(|server| server.origin);
        Ok(Self { name, origin, plugins: reader.plugins, operations })
    }
}

impl<'d> Reader<'_, 'd> {
    fn operations_of(&mut self, described: &DescribedPath<'d>) -> Result<Vec<ApiOperation<'d>>, String> {
        let DescribedPath { path, object, operations } = described;
        if let Some(security) = object.stated("security") {
            return Err(security.error("a path cannot have 'security': move it to each of its operations"));
        }
        let fields = if self.version >= OpenapiVersion::V3_2 { PATH_FIELDS_3_2 } else { PATH_FIELDS };
        object.name_unknown_fields(fields, self.remarks);
        object.name_ignored_extensions(&[PLUGIN_PREFIX], self.remarks);

        let server = ApiServer::of_override(object, self.url, self.remarks)?;
        let plugins = StatedPlugin::all_of(object, self.declarations, self.remarks)?;
        let item = PathItem { path, server, plugins };
        operations.iter().map(|(method, part)| self.operation(&item, method, part)).collect()
    }

    fn operation(
        &mut self,
        item: &PathItem<'d>,
        method: &Method,
        part: &DocumentPart<'d>,
    ) -> Result<ApiOperation<'d>, String> {
        let object = part.object()?;
        object.name_unknown_fields(OPERATION_FIELDS, self.remarks);
        object.name_ignored_extensions(&[PLUGIN_PREFIX, NAME_EXTENSION], self.remarks);
        let method = method.to_string();
        let unnamed = || slug(&format!("{} {}", method.to_ascii_lowercase(), item.path));
        let name = stated_name(&object, "operationId").unwrap_or_else(unnamed);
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
            Some(security) => RouteGuard::of(security, &running, &mut warn),
            None => {
                let is_login = |plugin: &&StatedPlugin<'_>| plugin.enforces(ProtectionKind::Authentication);
                if let Some(StatedPlugin { name, .. }) = self.plugins.iter().find(is_login) {
                    warn(&format!(
                        "the top-level plugin {name} also locks these operations, which have no 'security': to leave \
                         them open, replace it by --security SCHEME={name}"
                    ));
                }
                RouteGuard::Nothing
            }
        };
        let strictness = strictness(&guard, &running);
        let is_open = security.is_some_and(|it| it.is_optional) || matches!(guard, RouteGuard::App);
        Ok(ApiOperation {
            part: part.clone(),
            label,
            name,
            method,
            server,
            template,
            plugins,
            guard,
            states_security: security.is_some(),
            is_public: is_open && strictness.authentications == 0,
            strictness,
        })
    }
}

fn strictness(guard: &RouteGuard, plugins: &[&StatedPlugin<'_>]) -> Strictness {
    let count = |kind| plugins.iter().filter(|plugin| plugin.enforces(kind)).count();
    let is_stated = |name: &str| plugins.iter().any(|it| it.name == name && it.loophole.is_none());
    let added = guard.plugin_names().filter(|name| !is_stated(name)).count();
    Strictness {
        is_closed: matches!(guard, RouteGuard::Closed),
        authentications: count(ProtectionKind::Authentication) + added,
        restrictions: count(ProtectionKind::Restriction) + count(ProtectionKind::Code),
    }
}

fn api_name(root: &DocumentObject<'_>, remarks: &mut Remarks) -> String {
    if let Some(name) = stated_name(root, NAME_EXTENSION) {
        return name.to_lowercase();
    }
    let title = root.object("info").ok().and_then(|info| stated_name(&info, "title"));
    let name = title.map_or_else(|| "api".to_owned(), |title| title.to_lowercase());
    if DEFAULT_TITLES.split(' ').any(|default| default == name) {
        let risk = "so another API with this title would replace this one";
        remarks
            .add(format!("the service is named '{name}' after a default title, {risk}: give --name"), "#/info/title");
    }
    name
}

/// Returns `x-kong-name` or else `field` as a valid name. Values that give no name are skipped.
fn stated_name(object: &DocumentObject<'_>, field: &str) -> Option<String> {
    let names = [NAME_EXTENSION, field].into_iter().filter_map(|field| object.text(field).ok().flatten());
    names.map(|name| slug(&name)).find(|name| name.contains(char::is_alphanumeric))
}
